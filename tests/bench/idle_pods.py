"""Measures the processor time and memory that the pod on each node of a real cluster uses while nothing happens.

``make bench-costs ARGS="--parts pods"``. Each contender gets a cluster of three nodes, one after the other.
Writes build/bench/idle-pods.md and .json.
"""

import contextlib
import hmac
import json
import tempfile
import time
from functools import partial
from pathlib import Path
from statistics import mean

from bench import results
from bench.cluster_contenders import Kubecarp, MetalLB
from bench.machine import machine
from lab.clusters.image import released_image
from lab.clusters.pod_network import PodNetwork
from lab.clusters.processor_time import containers_of, memory_mb, used_s
from lab.clusters.real_cluster import READY_S, RealCluster
from lab.hosts.namespace import wait_until
from lab.programs import own_clock
from lab.released import LAST_RELEASE, LAST_VERSION, unpack
from lab.traffic.web_server import ask
from tools.programs import build

CONTENDERS = ("kubecarp", LAST_VERSION, "MetalLB")
CASES = ((20, "Cluster"), (20, "Local"), (100, "Local"))
"""The number of Services, and their traffic policy. With ``Local``, each Service has a group of its own."""
SETTLE_S = 45.0
"""A new group moves to its preferred node after 30 s, so a cluster is not idle before that."""
WATCH_S = 30.0
_POOL = "10.77.0.100-10.77.0.199"


class Released(Kubecarp):
    """The chart and the image of the release in the folder ``tree``."""

    def __init__(self, tree):
        self._tree = tree

    def images(self):
        return [released_image(self._tree)]

    def install(self, cluster):
        cluster.install(chart=self._tree / "charts/kubecarp")
        self.add_pool(cluster)


class _WithOwnClocks(PodNetwork):
    launcher = own_clock.COMMAND


def serve(cluster, contender, policies):
    """Apply a Service for each of these traffic policies, and wait until each answers."""
    addresses = [f"10.77.0.{100 + number}" for number in range(len(policies))]
    for number, (address, policy) in enumerate(zip(addresses, policies, strict=True)):
        cluster.apply(contender.service(f"web-{number}", address, externalTrafficPolicy=policy))
    for address in addresses:
        wait_until(partial(ask, cluster, address), READY_S, f"{address} answers", 0.5)


def run_reference(seconds):
    """Wake up fifty times a second for a fixed piece of work, and return the processor time that this takes.

    On a virtual machine, that cost varies by a quarter from one minute to the next, and so do all other figures.
    """
    began_s = time.thread_time()
    ends_at = time.monotonic() + seconds
    while time.monotonic() < ends_at:
        time.sleep(0.02)
        hmac.digest(b"key", json.dumps(sorted(map(str, range(100)))).encode(), "sha256")
    return time.thread_time() - began_s


def millicores(cluster, seconds=WATCH_S):
    """Return what each container of the pod uses, as the mean of the nodes, and what the reference uses."""
    nodes = [containers_of(node) for node in cluster.nodes.values()]

    def so_far_s():
        return {name: mean(used_s(node[name]) for node in nodes) for name in nodes[0]}

    before = so_far_s()
    began = time.monotonic()
    reference_s = run_reference(seconds)
    elapsed_s = time.monotonic() - began
    used = {name: total_s - before[name] for name, total_s in so_far_s().items()} | {"reference": reference_s}
    return {name: round(one_s / elapsed_s * 1000, 1) for name, one_s in used.items()}


def pod_memory_mb(cluster):
    """Return the memory of the pod, as the mean of the nodes."""
    return mean(sum(map(memory_mb, containers_of(node).values())) for node in cluster.nodes.values())


@contextlib.contextmanager
def cluster_of(name):
    """Yield a cluster in which this contender and the web servers run, and the contender."""
    with tempfile.TemporaryDirectory(prefix="kubecarp-bench-") as folder:
        contender = {"kubecarp": Kubecarp, "MetalLB": MetalLB}.get(
            name, lambda: Released(unpack(LAST_RELEASE, Path(folder)))
        )()
        contender.pool = _POOL
        build(*contender.programs)
        with contextlib.closing(
            RealCluster(packages=False, images=contender.images(), network=_WithOwnClocks())
        ) as cluster:
            contender.prepare(cluster)
            yield cluster, contender


def table(document):
    """A row for each case, and a column for each contender."""

    def cell(case):
        used = {name: one for name, one in case.items() if name not in ("reference", "MB")}
        parts = ", ".join(f"{name} {one:.0f}m" for name, one in sorted(used.items()))
        return f"{sum(used.values()):.0f}m ({parts}; reference {case['reference']:.1f}m), {case['MB']:.0f} MB"

    measured = document["contenders"]
    rows = [
        [f"{count} Services with {policy}", *(cell(cases[place]) for cases in measured.values())]
        for place, (count, policy) in enumerate(CASES)
    ]
    return results.markdown(["idle pod", *measured], rows)


def run(contenders=CONTENDERS):
    """Measure every case with these contenders, and print the table."""
    document = {"machine": machine("make bench-costs"), "contenders": {}}
    for name in contenders:
        cases = document["contenders"][name] = []
        with cluster_of(name) as (cluster, contender):
            for count, policy in CASES:
                print(f"{name}: {count} Services with {policy}", flush=True)
                serve(cluster, contender, [policy] * count)
                time.sleep(SETTLE_S)
                cases.append(millicores(cluster) | {"MB": pod_memory_mb(cluster)})
                if name != "MetalLB":
                    groups = cluster.api.list("kubecarp.io/v1alpha1/CarpGroup")
                    moves = sum(group["status"].get("transitions", 1) - 1 for group in groups)
                    print(f"{name}: its {len(groups)} groups have moved {moves} times", flush=True)
                results.save("idle-pods", document)
    results.save("idle-pods", document, table)
    print(table(document))
