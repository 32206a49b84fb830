"""Measures detour.markPods with 100 nodes and 10 000 pods, in a real API server.

`make bench-scale ARGS=--marks` writes build/bench/scale-marks.md.

The operator has the rights and the admission policy of the chart. The benchmark writes the reports of the nodes itself.
"""

import contextlib
import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench import results
from chart.helm import CHART, RELEASE, Helm
from lab.hosts.namespace import wait_until
from lab.kube.control_plane import LOCAL_SERVER, ControlPlane
from lab.kube.marks import add_nodes, add_ready_pod, add_service, marked_pods, report, wait_marking
from lab.kube.operator_process import NAMESPACE, Operator
from lab.kube.pki import kubeconfig

NODES = [f"node-{number}" for number in range(100)]
DYING = NODES[:3]
PODS, PODS_OF_A_DYING_NODE, SERVICES = 10_000, 110, 1000
WAIT_FOR_DECISION_S = 1.0
LONG_S = 300.0


def main():
    with contextlib.closing(ControlPlane()) as plane:
        helm = Helm("helm4", plane.directory, plane)
        helm.run(
            "install",
            RELEASE,
            str(CHART),
            "--namespace",
            NAMESPACE,
            "--create-namespace",
            values={"detour": {"markPods": True}},
        )
        plane.api.forget_kinds()
        add_nodes(plane, NODES)
        add_pods(plane)
        token = plane.token("kubecarp-operator", NAMESPACE)
        credentials = kubeconfig(plane.directory / "operator", LOCAL_SERVER, plane.ca, {"token": token})
        figures = measure(plane, Operator(plane, credentials, plane.directory))
    results.save("scale-marks", figures, page)
    print(page(figures))
    return 0


def add_pods(plane):
    """Neighbors in the list of places are in different Services, so each Service has pods on several nodes."""
    places = [node for node in DYING for _ in range(PODS_OF_A_DYING_NODE)]
    living = NODES[len(DYING) :]
    places += [living[number % len(living)] for number in range(PODS - len(places))]

    def add(service):
        with contextlib.closing(plane._client(plane._admin_files)) as api:
            pods = [add_ready_pod(api, f"pod-{number}", places[number]) for number in range(service, PODS, SERVICES)]
            add_service(api, f"service-{service}", pods)

    with ThreadPoolExecutor(8) as threads:
        list(threads.map(add, range(SERVICES)))


def measure(plane, operator):
    operator.start("--no-leader-election").settle(timeout_s=LONG_S)
    figures = {"cores": os.cpu_count(), "without_mb": operator.memory_kb() / 1024}
    operator.stop()
    operator.start("--no-leader-election", "--mark-pods")
    try:
        wait_marking(operator)
        operator.settle(timeout_s=LONG_S)
        figures["idle_mb"] = operator.memory_kb() / 1024
        figures["deaths"] = [one_death(plane, operator, host) for host in DYING]
        figures["peak_mb"] = peak_mb(operator)
    finally:
        operator.stop()
    return figures


def one_death(plane, operator, host):
    """The clock starts before the report that makes the majority. The other reports arrive while the operator works."""

    def written():
        return operator.figures()['carp_operator_pod_marks_total{result="ok"}']

    voters = [node for node in NODES if node != host]
    too_few = len(voters) // 2
    before = written()
    report(plane.api, voters[:too_few], host)
    cpu_s = operator.cpu_s()
    began_s = time.monotonic()
    with ThreadPoolExecutor(1) as thread:
        thread.submit(report, plane.api, voters[too_few:], host)
        wait_until(lambda: written() - before == PODS_OF_A_DYING_NODE, LONG_S, "the pods are marked", 0.05)
        seconds = time.monotonic() - began_s - WAIT_FOR_DECISION_S
    death = {"seconds": seconds, "cpu_s": operator.cpu_s() - cpu_s, "load": os.getloadavg()[0]}
    assert len(marked_pods(plane.api, fieldSelector=f"spec.nodeName={host}")) == PODS_OF_A_DYING_NODE
    report(plane.api, voters)
    operator.settle(timeout_s=LONG_S)
    return death


def peak_mb(operator):
    lines = Path(f"/proc/{operator.pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmHWM:")) / 1024


def page(figures):
    def each(key):
        return ", ".join(f"{death[key]:.2f}" for death in figures["deaths"])

    return f"""\
# Marking the pods of a dead node

The cluster has {len(NODES)} nodes, and {PODS} pods in {SERVICES} Services.
The operator decides a second after the last report that it needs.

| what we measured | result |
|---|---|
| from the decision until {PODS_OF_A_DYING_NODE} pods are marked, for {len(DYING)} nodes | {each("seconds")} s |
| processor time of the operator for each of them | {each("cpu_s")} s |
| load of the machine, on {figures["cores"]} cores | {each("load")} |
| memory of the operator without markPods (RSS) | {figures["without_mb"]:.0f} MB |
| with it, before the first decision | {figures["idle_mb"]:.0f} MB |
| with it, at most | {figures["peak_mb"]:.0f} MB |
"""
