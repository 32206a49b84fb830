"""A table of `make bench-cluster`: its rows, the cluster that each of them needs, and which contenders have them."""

import os
from collections.abc import Callable, Collection
from typing import NamedTuple

from lab.clusters.real_cluster import READY_S, VIP
from lab.traffic.prober import Prober


def find_master(cluster, contender, address=VIP):
    with Prober(cluster.client, address, every_ms=10, how=["--question"]) as questions:
        questions.wait_answering(READY_S)
        return contender.holder(cluster, questions, address)


def another(cluster, master):
    return next(name for name in cluster.nodes if name != master)


def failures(calls, since):
    failed = [call.began - since for call in calls if not call.answered]
    late = sum(call.answered and call.took_s > 1 for call in calls)
    return {"failed": len(failed), "of": len(calls), "late": late} | (
        {"last began after s": round(max(failed), 2)} if failed else {}
    )


class Shape(NamedTuple):
    """Rows of the same shape share a cluster."""

    nodes: int = 3
    dual_stack: bool = False
    stacked: bool = False
    """Whether the nodes run the control plane too."""
    masquerades: bool = False


class Row(NamedTuple):
    """``count`` gets the cluster, the contender and the master. ``policy`` and ``spread`` are those of the Service."""

    count: Callable
    policy: str = "Cluster"
    spread: bool = False
    shape: Shape = Shape()
    can_repeat: bool = True
    values: dict | None = None
    """Those of the chart, in a table whose rows differ in them."""


class Table(NamedTuple):
    """Rows that run in a cluster of each contender. ``name`` is the option, and the part of the report."""

    name: str
    title: str
    legend: str
    rows: dict[str, Row]
    others: dict[str, Collection[str]]
    """The rows of each contender but kubecarp."""
    prepare: Callable
    settle: Callable

    def plan(self, contender, names, runs):
        """For each shape, the rows that a contender runs. The runs of a row are consecutive and share a Service."""
        plan = {}
        for name in names:
            if contender.name == "kubecarp" or name in self.others.get(contender.name, ()):
                row = self.rows[name]
                plan.setdefault(row.shape, []).extend([name] * (runs if row.can_repeat else 1))
        return plan

    def measure(self, cluster, contender, name):
        """The counts of one row."""
        row = self.rows[name]
        cluster.repair()
        self.settle(cluster, contender, row)
        counts = row.count(cluster, contender, find_master(cluster, contender))
        return {"counts": counts, "load": round(os.getloadavg()[0], 1)}
