#!/usr/bin/env python3
"""Measures what the faults of a real cluster cost its clients, and writes build/bench/cluster.md and .json.

`make bench-cluster` measures kubecarp under every fault, on three nodes with kubelet, containerd and kube-proxy. Their
control plane runs elsewhere, and the chart has its defaults. `ARGS=--stacked` measures on three kubeadm nodes that run
the control plane too. `ARGS=--help` lists the other tables.

Every fault occurs in every round, so that a slow minute of the machine does not fall on one of them alone. The results
are written after each round.
"""

import argparse
import contextlib
import os
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

from rich.console import Console
from rich.progress import (
    BarColumn,
    MofNCompleteColumn,
    Progress,
    TaskID,
    TextColumn,
    TimeElapsedColumn,
    TimeRemainingColumn,
)

from bench import cluster_beside as beside
from bench.cluster_contenders import CONTENDERS, WITHOUT_DETOUR, Contender
from bench.cluster_egress import EGRESS
from bench.cluster_ingress import INGRESS
from bench.cluster_interruptions import INTERRUPTIONS
from bench.cluster_one_pod import ONE_POD
from bench.cluster_report import add_run, describe, keep
from bench.cluster_resets import RESETS
from bench.cluster_services import measure_services
from bench.cluster_spread import SPREAD
from bench.cluster_stacked import STACKED
from bench.cluster_survival import SURVIVAL
from bench.cluster_table import Shape, Table
from lab.clusters.cluster_faults import FAULTS, suffer
from lab.clusters.cni_plugins import choose_network
from lab.clusters.pod_network import DualStack, Masquerading, PodNetwork, WithPolicies
from lab.clusters.real_cluster import VIP, RealCluster
from lab.clusters.stacked_cluster import StackedCluster
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import LabError
from tools.programs import NO_TRAEFIK, build, provide_traefik

RUNS = 5
GROUP = "intranet"
LOST = (LabError, OSError, subprocess.SubprocessError)
"""What a busy machine may do to a run: it is lost, and said to be."""
SERVICES, IDLE_S = 1000, 600.0
Step = Callable[[], dict[str, Any]]


class Rounds:
    """Progress, and what became of each step."""

    def __init__(self, console: Console, progress: Progress, total: int) -> None:
        self._console, self._progress = console, progress
        self._task: TaskID = progress.add_task("", total=total)

    def say(self, text: str) -> None:
        """What is being done."""
        self._progress.update(self._task, description=text)

    def tell(self, text: str) -> None:
        """Something that stays to be read."""
        self._console.print(text)

    def do(self, name: str, step: Step, into: list[dict[str, Any]]) -> None:
        """One measurement; the one after a lost one starts from a repaired cluster."""
        self.say(name)
        try:
            into.append(step())
        except LOST as error:
            self.tell(f"{name}: {str(error)[:400]}")
            into.append({"failed": str(error)[:400]})
        self._progress.advance(self._task)


def measure(cluster: RealCluster, name: str) -> dict[str, Any]:
    """One fault of kubecarp alone, from health to health."""
    cluster.repair()
    seen = suffer(cluster, FAULTS[name], GROUP, VIP).result
    kept = {
        field: getattr(seen, field)
        for field in ("longest_ms", "lost", "sent", "duplicates", "skipped", "worst_lateness_ms")
    }
    return kept | {"outages_ms": [one.duration_ms for one in seen.outages], "load": round(os.getloadavg()[0], 2)}


def measure_ours(rounds: Rounds, runs: int, names: list[str]) -> None:
    """Every fault in every round, in one cluster."""
    found: dict[str, list[dict[str, Any]]] = {name: [] for name in names}
    with contextlib.closing(RealCluster(say=rounds.say)) as cluster:
        cluster.install()
        cluster.apply(carp_group(GROUP, VIP))
        for _ in range(runs):
            for name in names:
                rounds.do(name, partial(measure, cluster, name), found[name])
            keep("faults", found, "make bench-cluster")


def measure_one(rounds: Rounds, contender: Contender, names: list[str], kept: dict[str, Any]) -> None:
    """A contender in a cluster of its own: from nothing to the address, then its faults."""
    with contextlib.closing(RealCluster(images=contender.images(), say=rounds.say)) as cluster:
        contender.prepare(cluster)
        kept["created_ms"] += beside.measure_creation(cluster, contender, 0 if kept["created_ms"] else beside.SERVICES)
        for name in names:
            rounds.do(
                f"{contender.name}: {name}", partial(beside.measure, cluster, contender, name), kept["faults"][name]
            )


def measure_beside(rounds: Rounds, plan: list[list[str]], contenders: list[Contender]) -> None:
    """Measure each contender in each round, in its own cluster. ``plan`` has the faults of each round."""
    build(*(program for contender in contenders for program in contender.programs))
    found: dict[str, dict[str, Any]] = {
        one.name: {"created_ms": [], "faults": {name: [] for name in plan[0]}} for one in contenders
    }
    for names in plan:
        for contender in contenders:
            try:
                measure_one(rounds, contender, names, found[contender.name])
            except LOST as error:
                rounds.tell(f"{contender.name}, before the faults: {str(error)[:400]}")
            keep("beside", found, "make bench-cluster ARGS=--beside")


def measure_rows(
    rounds: Rounds, table: Table, contender: Contender, shape: Shape, names: list[str], plugin: PodNetwork, cni: str
) -> None:
    """A contender in a cluster of its own."""
    build(*contender.programs)
    column = f"{contender.title} with {cni}" if cni else contender.title
    network = DualStack() if shape.dual_stack else plugin
    if shape.masquerades:
        network = Masquerading()
    make_cluster = StackedCluster if shape.stacked else partial(RealCluster, network=network)
    runs: list[dict[str, Any]] = []
    cluster = make_cluster(shape.nodes, images=contender.images(), packages=False, say=rounds.say)
    with contextlib.closing(cluster):
        table.prepare(cluster, contender)
        for name in names:
            rounds.do(f"{contender.name}: {name}", partial(table.measure, cluster, contender, name), runs)
            rounds.tell(f"{contender.name}: {name}: {describe(runs[-1])}")
            add_run(table, column, name, runs[-1])


def plan_clusters(
    table: Table, contenders: list[Contender], names: list[str], runs: int, cni: str
) -> list[tuple[Contender, Shape, list[str]]]:
    """The clusters to start, and the rows of each. We have no plugin with IPv6."""
    clusters = [
        (contender, shape, rows)
        for contender in contenders
        for shape, rows in table.plan(contender, names, runs).items()
    ]
    return [(contender, shape, rows) for contender, shape, rows in clusters if not (cni and shape.dual_stack)]


def measure_many(rounds: Rounds) -> None:
    """A thousand Services, in a cluster of their own."""
    with contextlib.closing(RealCluster(say=rounds.say)) as cluster:
        cluster.install()
        rounds.say(f"{SERVICES} Services")
        keep("services", measure_services(cluster, SERVICES, IDLE_S), "make bench-cluster ARGS=--services")


def main() -> int:
    """Run it and write the report; what was measured before Ctrl-C is kept."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--runs", type=int, help=f"of each fault (default: {RUNS}; 1 for --survival to --egress)")
    parser.add_argument("--slow-runs", type=int, metavar="RUNS", help="of those that take minutes (default: as --runs)")
    parser.add_argument(
        "--beside", action="store_true", help="kubecarp beside the others, instead of all faults of kubecarp"
    )
    parser.add_argument("--services", action="store_true", help=f"{SERVICES} Services at once, instead of faults")
    for one, text in (
        (SURVIVAL, "waiting clients and lost connections of a Service"),
        (RESETS, "listening and active clients that depend on a dead node"),
        (INTERRUPTIONS, "open connections when a node is away for a moment, or dies"),
        (SPREAD, "a Service that all nodes serve"),
        (ONE_POD, "a Service with one pod and the policy Local"),
        (STACKED, "three kubeadm nodes that also run the control plane"),
        (INGRESS, "requests through Traefik and at a NodePort"),
        (EGRESS, "pods that connect to the outside from the address"),
    ):
        parser.add_argument(
            f"--{one.name}", action="store_const", dest="table", const=one, help=f"{text}, beside the others"
        )
    parser.add_argument("--cni", default="", help="with --survival or --spread: as for make cluster")
    parser.add_argument("--cni-folder", default="")
    parser.add_argument(
        "--contender", action="append", choices=list(CONTENDERS), help="this program alone (repeatable)"
    )
    tables = (SURVIVAL, RESETS, INTERRUPTIONS, SPREAD, ONE_POD, INGRESS, EGRESS, STACKED)
    known = sorted({*FAULTS, *beside.FAULTS, *(row for one in tables for row in one.rows)})
    parser.add_argument(
        "--only", action="append", choices=known, metavar="ROW", help=f"this row alone (repeatable): {'; '.join(known)}"
    )
    arguments = parser.parse_args()
    available = beside.FAULTS if arguments.beside else FAULTS
    if table := arguments.table:
        available = table.rows
    if table is STACKED and arguments.cni:
        parser.error("the nodes of --stacked always use the bridge plugin. Leave out --cni")
    arguments.runs = arguments.runs or (1 if table else RUNS)
    names = [name for name in available if name in (arguments.only or available)]
    if foreign := [name for name in arguments.only or () if name not in available]:
        parser.error(f"this table has no row '{foreign[0]}'. Choose from: {'; '.join(available)}")
    if table in (INGRESS, STACKED) and not provide_traefik():
        parser.error(NO_TRAEFIK)
    usual = [name for name in CONTENDERS if table or name != WITHOUT_DETOUR]
    contenders = [CONTENDERS[name] for name in arguments.contender or usual]
    console = Console(stderr=True)
    columns = [
        TextColumn("{task.description:48}"),
        BarColumn(),
        MofNCompleteColumn(),
        TimeElapsedColumn(),
        TimeRemainingColumn(),
    ]
    with Progress(*columns, console=console) as progress, contextlib.suppress(KeyboardInterrupt):
        if arguments.services:
            measure_many(Rounds(console, progress, 1))
        elif table:
            clusters = plan_clusters(table, contenders, names, arguments.runs, arguments.cni)
            if not clusters:
                parser.error(
                    "none of these rows applies to these contenders. Choose other rows, or leave out --contender"
                )
            rounds = Rounds(console, progress, sum(len(rows) for _, _, rows in clusters))
            rounds.tell(f"{table.title}\n\n{table.legend}")
            # NetworkPolicies need kube-router, which takes minutes to build.
            needs_policies = any("policies" in name for _, _, rows in clusters for name in rows)
            network = WithPolicies if needs_policies else PodNetwork
            for cluster in clusters:
                measure_rows(
                    rounds,
                    table,
                    *cluster,
                    choose_network(arguments.cni, arguments.cni_folder, network),
                    arguments.cni,
                )
        elif arguments.beside:
            slow = arguments.runs if arguments.slow_runs is None else arguments.slow_runs
            plan = [
                [name for name in names if number < slow or name not in beside.SLOW] for number in range(arguments.runs)
            ]
            measure_beside(Rounds(console, progress, sum(map(len, plan)) * len(contenders)), plan, contenders)
        else:
            measure_ours(Rounds(console, progress, arguments.runs * len(names)), arguments.runs, names)
    return 0


if __name__ == "__main__":
    sys.exit(main())
