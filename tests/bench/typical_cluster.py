"""Measures what a typical cluster pays in all while nothing happens: three nodes with ten Services.

``make bench-costs ARGS="--parts typical"``. Unlike the part ``pods``, this one adds up the nodes, and includes the
operator or MetalLB's controller. For kubecarp and its last release, it also measures the outages after the rest, and
the cost while pods are replaced. Writes build/bench/typical-cluster.md and .json.
"""

import os
import random
import signal
import threading
import time
from functools import partial
from statistics import median

from bench import results
from bench.idle_pods import SETTLE_S, cluster_of, run_reference, serve
from bench.machine import machine
from lab.clusters.processor_time import containers_of, memory_mb, programs_of, used_s, wake_ups
from lab.hosts.namespace import wait_until
from lab.traffic.web_server import ask, web_server

POLICIES = ("Local",) * 2 + ("Cluster",) * 8
"""The traffic policy of each Service."""
WATCH_S = 60.0
_ADDRESS = "10.77.0.102"
_FAULTS = 5
_BETWEEN_FAULTS_S = 15.0
_REPLACE_S = 2.0


def measure(cluster):
    """Return what all processes of each program use together, and the millicores of the reference loop."""
    programs = programs_of(cluster)
    before = {name: (used_s(pids), wake_ups(pids)) for name, pids in programs.items()}
    began = time.monotonic()
    reference_s = run_reference(WATCH_S)
    elapsed_s = time.monotonic() - began
    used = {
        name: {
            "processes": len(pids),
            "millicores": (used_s(pids) - before[name][0]) / elapsed_s * 1000,
            "wake_ups_per_s": (wake_ups(pids) - before[name][1]) / elapsed_s,
            "MB": memory_mb(pids),
        }
        for name, pids in sorted(programs.items())
    }
    return {"programs": used, "reference_millicores": reference_s / elapsed_s * 1000}


def outages_ms(cluster, fault):
    """Return the outage that pings see in each of a few faults of the master."""
    outages = []
    for _ in range(_FAULTS):
        (master,) = cluster.holders(_ADDRESS)
        with cluster.prober(_ADDRESS) as prober:
            prober.wait_answering()
            time.sleep(0.2 * random.random())  # The fault comes at any moment between two adverts.
            undo = fault(cluster, cluster[master])
            time.sleep(4)
            outages.append(round(prober.stop().longest_ms))
        undo()
        time.sleep(_BETWEEN_FAULTS_S)
    return outages


def _die(cluster, node):
    cluster.lab.cut(node.host)
    return partial(cluster.lab.heal, node.host)


def _hang(_cluster, node):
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
        time.sleep(SETTLE_S)
        return measure(cluster)
    finally:
        ended.set()
        thread.join()


def table(document):
    """A row for each program, and one with the sum for each contender."""
    figures = ("processes", "millicores", "wake_ups_per_s", "MB")
    rows = []
    for contender, measured in document["contenders"].items():
        programs = measured["programs"]
        total = {figure: sum(one[figure] for one in programs.values()) for figure in figures}
        reference = f"{measured['reference_millicores']:.1f}"
        for name, one in (programs | {"all": total}).items():
            rows.append([f"{contender}: {name}", *(f"{one[figure]:.0f}" for figure in figures), reference])
    columns = ["program", "processes", "millicores", "wake-ups a second", "MB", "millicores of the reference"]
    return results.markdown(columns, rows)


def run(contenders, rest_s=0.0):
    """Measure each contender in a cluster of its own, and print the table. The first death follows ``rest_s``."""
    document = {"machine": machine("make bench-costs"), "contenders": {}, "outages_ms": {}}
    for name in contenders:
        with cluster_of(name) as (cluster, contender):
            print(f"{name}: {len(POLICIES)} Services", flush=True)
            serve(cluster, contender, POLICIES)
            time.sleep(max(SETTLE_S, rest_s - WATCH_S))
            document["contenders"][name] = measure(cluster)
            if name != "MetalLB":
                for title, fault in (("a node dies", _die), ("a daemon hangs", _hang)):
                    outages = document["outages_ms"][f"{name}, {title}"] = outages_ms(cluster, fault)
                    print(f"{name}, {title}: median {median(outages)} ms of {outages}", flush=True)
                document["contenders"][f"{name} while pods change"] = measure_while_pods_change(cluster, contender)
            results.save("typical-cluster", document)
    results.save("typical-cluster", document, table)
    print(table(document))
