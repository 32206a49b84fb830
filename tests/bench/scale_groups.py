"""Measures the operator with 1000 groups on 100 nodes, a real API server and stub agents.

`make bench-scale ARGS=--groups` writes build/bench/scale.md.

Ten racks of ten nodes, each a network of its own with a hundred groups. Everything runs on one machine: the API server,
etcd, the operator and the stub agents share its cores, so times are upper bounds.
"""

import contextlib
import os
import platform
import statistics
import sys
import time
from collections.abc import Callable
from typing import Any

from bench import results
from carp_operator.api.crds import CRDS
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import wait_until
from lab.kube.control_plane import ControlPlane
from lab.kube.kube_client import Json
from lab.kube.operator_process import NAMESPACE, Operator
from lab.kube.stub_agents import StubAgents

RACKS, NODES_OF_A_RACK, GROUPS_OF_A_RACK = 10, 10, 100
GROUP = "kubecarp.io/v1alpha1/CarpGroup"
LONG_S = 600.0
IDLE_S = 30.0
CHANGES = 10


def main() -> int:
    """Run it, and write the report; 1 if something did not settle."""
    figures: dict[str, float] = {}
    racks = [[f"r{rack}-n{number}" for number in range(NODES_OF_A_RACK)] for rack in range(RACKS)]
    with contextlib.closing(ControlPlane(CRDS)) as plane:
        plane.add_namespace(NAMESPACE)
        interfaces = {}
        for rack, names in enumerate(racks):
            for number, name in enumerate(names, 1):
                plane.add_node(name, f"10.{rack}.0.{number}", labels={"rack": str(rack)})
                interfaces[name] = [{"name": "eth0", "state": "Up", "addresses": [f"10.{rack}.0.{number}/16"]}]
        operator = Operator(plane, plane._local_admin, plane.directory).start()
        with StubAgents(plane, interfaces) as agents:
            measure(plane, operator, agents, figures)
        figures["exit_code"] = operator.stop()
    write(figures)
    return 0


def measure(plane: ControlPlane, operator: Operator, agents: StubAgents, figures: dict[str, float]) -> None:
    """Everything that is measured, in order."""
    wait_until(
        lambda: len(plane.api.list("kubecarp.io/v1alpha1/CarpNode")) == RACKS * NODES_OF_A_RACK,
        LONG_S,
        "every node has its CarpNode",
        0.2,
    )
    quiet(operator)
    say("100 nodes are known; making 1000 groups")
    cpu, started = operator.cpu_s(), time.monotonic()
    for number in range(GROUPS_OF_A_RACK):
        for rack in range(RACKS):
            spec = {"nodeSelector": {"matchLabels": {"rack": str(rack)}}}
            plane.api.create(
                carp_group(f"r{rack}-g{number}", f"10.{rack}.{100 + number // 200}.{number % 200 + 1}", **spec)
            )
    figures["create_s"] = time.monotonic() - started
    wait_until(lambda: condition(operator, "Programmed") == 1000, LONG_S, "every group is programmed", 0.2)
    figures["programmed_s"] = time.monotonic() - started
    wait_until(lambda: condition(operator, "Ready") == 1000, LONG_S, "every group is ready", 0.2)
    quiet(operator)
    figures["cpu_create_s"] = operator.cpu_s() - cpu
    figures["rss_mb"] = operator.memory_kb() / 1024
    figures |= {f"writes_create_{kind}": number for kind, number in writes(operator).items()}
    say("one change at a time")
    changed = [one_change(plane, operator, number) for number in range(CHANGES)]
    figures["change_s"] = statistics.median(entry["seconds"] for entry in changed)
    figures["change_worst_s"] = max(entry["seconds"] for entry in changed)
    figures["change_cpu_s"] = statistics.median(entry["cpu"] for entry in changed)
    for kind in ("CarpNode", "CarpGroup", "Secret", "Event"):
        figures[f"change_writes_{kind}"] = max(entry[kind] for entry in changed)
    say(f"nothing happens for {IDLE_S:g} s")
    before, cpu = writes(operator), operator.cpu_s()
    time.sleep(IDLE_S)
    figures["idle_writes"] = sum(writes(operator).values()) - sum(before.values())
    figures["idle_cpu_percent"] = 100 * (operator.cpu_s() - cpu) / IDLE_S
    say("the operator is killed and started again")
    operator.kill()
    started, cpu_before = time.monotonic(), 0.0
    again = Operator(plane, plane._local_admin, plane.directory, port=10115).start("--no-leader-election")
    wait_until(lambda: condition(again, "Ready") == 1000, LONG_S, "the new operator knows everything", 0.1)
    quiet(again)
    figures["restart_s"] = time.monotonic() - started - QUIET_S
    figures["restart_writes"] = sum(writes(again).values())
    figures["restart_cpu_s"] = again.cpu_s() - cpu_before
    again.stop()
    operator.start()


QUIET_S = 2.0


def quiet(operator: Operator) -> None:
    """Until nothing was written for a while."""

    def still() -> bool:
        before = writes(operator)
        time.sleep(QUIET_S)
        return writes(operator) == before

    wait_until(still, LONG_S, "the operator comes to rest", 0.0)


def one_change(plane: ControlPlane, operator: Operator, number: int) -> dict[str, float]:
    """Another interval for one group: the time until it is programmed, and what was written for it."""
    name = f"r{number % RACKS}-g{number}"
    before, cpu, started = writes(operator), operator.cpu_s(), time.monotonic()
    generation = plane.api.patch(GROUP, name, {"spec": {"advertisementInterval": f"{200 + number}ms"}})["metadata"][
        "generation"
    ]
    plane.api.wait(GROUP, name, lambda group: programmed(group, generation), "is programmed", timeout_s=LONG_S)
    seconds = time.monotonic() - started
    quiet(operator)
    after = writes(operator)
    return {kind: after.get(kind, 0) - before.get(kind, 0) for kind in ("CarpNode", "CarpGroup", "Secret", "Event")} | {
        "seconds": seconds,
        "cpu": operator.cpu_s() - cpu,
    }


def programmed(group: Json, generation: int) -> bool:
    conditions = group["status"]["conditions"]
    return any(
        one["type"] == "Programmed" and one["status"] == "True" and one["observedGeneration"] == generation
        for one in conditions
    )


def condition(operator: Operator, name: str) -> int:
    """How many groups are true in it."""
    return int(operator.figures().get(f'carp_operator_groups{{condition="{name}",status="True"}}', 0))


def writes(operator: Operator) -> dict[str, float]:
    """Objects written so far, by kind."""
    found: dict[str, float] = {}
    for name, value in operator.figures().items():
        if name.startswith("carp_operator_api_writes_total"):
            kind = name.split('kind="')[1].split('"')[0]
            found[kind] = found.get(kind, 0) + value
    return found


def say(text: str) -> None:
    print(f"[{time.strftime('%H:%M:%S')}] {text}", file=sys.stderr, flush=True)


ROWS: list[tuple[str, Callable[[dict[str, float]], str]]] = [
    ("create 1000 groups, one after the other", lambda f: f"{f['create_s']:.1f} s"),
    ("from the first `create` until all groups are configured on their nodes", lambda f: f"{f['programmed_s']:.1f} s"),
    ("processor time of the operator for the 1000 groups", lambda f: f"{f['cpu_create_s']:.1f} s"),
    ("objects that the operator wrote for the 1000 groups", lambda f: written(f, "writes_create_")),
    ("memory of the operator (RSS)", lambda f: f"{f['rss_mb']:.0f} MB"),
    (
        "change one group with ten members, until all of them use the change: median (longest)",
        lambda f: f"{f['change_s'] * 1000:.0f} ms ({f['change_worst_s'] * 1000:.0f} ms)",
    ),
    ("objects that the operator wrote for one change, at most", lambda f: written(f, "change_writes_")),
    ("processor time of the operator for one change, median", lambda f: f"{f['change_cpu_s'] * 1000:.0f} ms"),
    (
        f"objects that the operator wrote in {IDLE_S:g} s without changes, except its Lease",
        lambda f: f"{f['idle_writes']:.0f}",
    ),
    ("processor time of the operator without changes", lambda f: f"{f['idle_cpu_percent']:.2f} % of a core"),
    (
        "restart the operator after a crash, until it knows the state of all groups",
        lambda f: f"{f['restart_s']:.1f} s, {f['restart_cpu_s']:.1f} s of processor time",
    ),
    ("objects that the operator wrote after the restart", lambda f: f"{f['restart_writes']:.0f}"),
]


def written(figures: dict[str, float], prefix: str) -> str:
    """Numbers of objects by kind."""
    return ", ".join(
        f"{number:.0f} {key.removeprefix(prefix)}" for key, number in figures.items() if key.startswith(prefix)
    )


def write(figures: dict[str, float]) -> None:
    """The raw figures and their table."""
    about = {
        "machine": platform.platform(),
        "cores": os.cpu_count(),
        "python": platform.python_version(),
        "command": "make bench-scale ARGS=--groups",
    }
    document = {"about": about, "figures": figures}
    results.save("scale", document, table)
    print(table(document))


def table(document: dict[str, Any]) -> str:
    return results.markdown(
        ["what we measured", "result"], [[title, show(document["figures"])] for title, show in ROWS]
    )
