"""Measures what a typical cluster pays in all while nothing happens: three nodes with ten Services.

``make bench-costs ARGS="--parts typical"``. The speed of a virtual machine changes from minute to minute. So MetalLB
runs in the same cluster, once at its defaults and once at its shortest timers, each with ten Services of its own. All
three are measured in the same seconds, and in the same deaths of nodes.
Writes build/bench/typical-cluster.md and .json.
"""

import os
import random
import signal
import threading
import time
from collections import defaultdict
from functools import partial
from itertools import pairwise
from pathlib import Path
from statistics import median

from bench import results
from bench.idle_pods import SETTLE_S, cluster_of, serve
from bench.machine import machine
from bench.metallb_beside import PEERS
from lab.clusters.processor_time import containers_of, kernel_s, memory_mb, programs_of, used_s, wake_ups
from lab.clusters.real_cluster import READY_S
from lab.hosts.namespace import wait_until
from lab.hosts.short_faults import dead
from lab.traffic.losses import CONNECT_S, first_connections
from lab.traffic.web_server import ask, web_server

POLICIES = ("Local",) * 2 + ("Cluster",) * 8
"""The traffic policy of each Service."""
RUNS = 5
WATCH_S = 20.0
_OURS = "kubecarp"
_ADDRESSES = [f"10.77.0.{100 + number}" for number in range(len(POLICIES))]
_ADDRESS = _ADDRESSES[2]
_BETWEEN_FAULTS_S = 15.0
_REPLACE_S = 2.0


def _programs_by_contender(cluster):
    found = defaultdict(lambda: defaultdict(list))
    for program, pids in sorted(programs_of(cluster).items()):
        for pid in pids:
            words = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
            owner = next((peer.name for peer in PEERS if peer.class_option in words), _OURS)
            found[owner][program].append(pid)
    return found


def measure(cluster):
    """Return what each program of each contender uses in the same seconds, summed over the nodes."""
    programs = {
        (owner, name): pids for owner, own in _programs_by_contender(cluster).items() for name, pids in own.items()
    }
    before = {key: (used_s(pids), wake_ups(pids)) for key, pids in programs.items()}
    began = time.monotonic()
    time.sleep(WATCH_S)
    after = {key: (used_s(pids), wake_ups(pids)) for key, pids in programs.items()}
    elapsed_s = time.monotonic() - began
    used = defaultdict(dict)
    for (owner, name), pids in programs.items():
        used[owner][name] = {
            "millicores": (after[owner, name][0] - before[owner, name][0]) / elapsed_s * 1000,
            "wake_ups_per_s": (after[owner, name][1] - before[owner, name][1]) / elapsed_s,
            "MB": memory_mb(pids),
        }
    return used


def kernel_millicores():
    """Return a few samples of the time that the kernel spends outside of all programs."""
    samples = []
    for _ in range(RUNS):
        before_s, began = kernel_s(), time.monotonic()
        time.sleep(WATCH_S / 4)
        samples.append((kernel_s() - before_s) / (time.monotonic() - began) * 1000)
    return samples


def death_ms(cluster, addresses):
    """Let the master of most of our addresses die. Return after how long all addresses of each contender work."""
    everything = [address for own in addresses.values() for address in own]
    wait_until(lambda: all(ask(cluster, one) for one in everything), READY_S, "all Services answer", 0.5)
    (master,) = cluster.holders(_ADDRESS)
    time.sleep(random.random())  # The death comes at any moment between two adverts.
    with dead(cluster.lab, cluster[master].host) as died:
        connected = cluster.client.namespace.call(first_connections, everything)
        time.sleep(max(0.0, died + 4.5 - time.monotonic()))
    time.sleep(_BETWEEN_FAULTS_S)
    return {
        name: round(1000 * (max(connected.get(one, died + CONNECT_S) for one in own) - died))
        for name, own in addresses.items()
    }


def hang_ms(cluster):
    """Return the outage that pings see when the master's daemon hangs."""
    (master,) = cluster.holders(_ADDRESS)
    with cluster.prober(_ADDRESS) as prober:
        prober.wait_answering()
        time.sleep(random.random())
        undo = _hang(cluster[master])
        time.sleep(4)
        outage_ms = round(prober.stop().longest_ms)
    undo()
    time.sleep(_BETWEEN_FAULTS_S)
    return outage_ms


def _hang(node):
    daemon = max(containers_of(node)["sidecar"], key=lambda pid: memory_mb([pid]))  # The other one is its guardian.
    os.kill(daemon, signal.SIGSTOP)
    return partial(os.kill, daemon, signal.SIGCONT)


def measure_while_pods_change(cluster, contender):
    """Like ``measure``, while one of the six pods of a further Service is replaced every two seconds."""
    labels = {"app": "changing"}
    template = web_server()["spec"]["template"] | {"metadata": {"labels": labels}}
    spec = {"replicas": 6, "selector": {"matchLabels": labels}, "template": template}
    metadata = {"name": "changing", "namespace": "default"}
    service = contender.service("changing", "10.77.0.120")
    service["spec"]["selector"] = labels
    cluster.apply({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}, service)
    wait_until(partial(ask, cluster, "10.77.0.120"), 120, "the Service answers", 0.5)
    ended = threading.Event()

    def replace_pods():
        while not ended.wait(_REPLACE_S):
            pods = [pod["metadata"] for pod in cluster.api.list("v1/Pod", "default", labelSelector="app=changing")]
            oldest = min(
                (pod for pod in pods if "deletionTimestamp" not in pod), key=lambda pod: pod["creationTimestamp"]
            )
            cluster.api.delete("v1/Pod", oldest["name"], "default")

    thread = threading.Thread(target=replace_pods)
    thread.start()
    try:
        time.sleep(WATCH_S)
        return [measure(cluster) for _ in range(RUNS)]
    finally:
        ended.set()
        thread.join()


def _total(run, owner, figure="millicores"):
    return sum(program[figure] for program in run[owner].values())


def _spread(values, digits=0):
    values = list(values)
    return f"{median(values):.{digits}f} ({min(values):.{digits}f} to {max(values):.{digits}f})"


def _rows(release, measured):
    idle, kernel = measured["idle"], measured["kernel_millicores"]
    for before, owner in pairwise(kernel):
        yield [
            release if owner == _OURS else f"{owner} beside {release}",
            _spread(_total(run, owner) for run in idle),
            _spread((_total(run, owner) / _total(run, PEERS[0].name) for run in idle), 1),
            f"{median(kernel[owner]) - median(kernel[before]):.0f}",
            f"{_total(idle[-1], owner, 'MB'):.0f}",
            f"{median(_total(run, owner, 'wake_ups_per_s') for run in idle):.0f}",
            _spread(_total(run, owner) for run in measured["pods_change"]),
            _spread(death[owner] for death in measured["death_ms"]),
            _spread(measured["hang_ms"]) if owner == _OURS else "",
        ]


def table(document):
    """A row for each contender. A cell has the median of the runs, and their range."""
    columns = [
        "contender", "millicores", "multiple of MetalLB", "further millicores in the kernel", "MB", "wake-ups a second",
        "millicores while pods change", "ms after a death", "ms after a hang",
    ]  # fmt: skip
    rows = [row for release, measured in document["releases"].items() for row in _rows(release, measured)]
    return results.markdown(columns, rows)


def _measure_release(cluster, contender, rest_s):
    # The kernel does not say for whom it works. So each contender is charged what its arrival adds.
    kernel = {"nobody": kernel_millicores()}
    addresses = {_OURS: _ADDRESSES} | {peer.name: peer.addresses(len(POLICIES)) for peer in PEERS}
    for name, one in {_OURS: contender, **{peer.name: peer for peer in PEERS}}.items():
        print(f"{name}: {len(POLICIES)} Services", flush=True)
        one.prepare(cluster)
        serve(cluster, one, POLICIES, addresses[name])
        time.sleep(SETTLE_S if name == _OURS else WATCH_S / 2)
        kernel[name] = kernel_millicores()
    idle = [measure(cluster) for _ in range(RUNS)]
    time.sleep(rest_s)
    return {
        "kernel_millicores": kernel,
        "idle": idle,
        "hang_ms": [hang_ms(cluster) for _ in range(RUNS)],
        "death_ms": [death_ms(cluster, addresses) for _ in range(RUNS)],
        "pods_change": measure_while_pods_change(cluster, contender),
    }


def run(contenders, rest_s=0.0):
    """Measure each release of kubecarp in a cluster of its own, and print the table. The faults follow ``rest_s``."""
    document = {"machine": machine("make bench-costs"), "releases": {}}
    for name in contenders:
        if name != "MetalLB":
            with cluster_of(name, beside=PEERS) as (cluster, contender):
                document["releases"][name] = _measure_release(cluster, contender, rest_s)
            results.save("typical-cluster", document)
    results.save("typical-cluster", document, table)
    print(table(document))
