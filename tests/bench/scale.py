#!/usr/bin/env python3
"""Measures a cluster whose pool is spread, at up to 100 nodes and 1000 Services, beside the last release.

`make bench-scale` writes build/bench/scale-pool.md. That table keeps the figures of earlier runs, so you can run one
part, size or release at a time. Everything shares the cores of one machine, so times are upper bounds.
"""

import argparse
import contextlib
import os
import sys
import tempfile
import time
from itertools import product
from pathlib import Path

from bench import api_load, results, scale_control, scale_events, scale_groups, scale_marks
from bench.scale_cluster import ScaleCluster
from bench.scale_events import DEFAULT_EVENTS, EVENTS, PATIENCE_S
from bench.scale_groups import say
from bench.scale_layout import SIZES
from bench.scale_node import ALARM_NODES, RealNode
from lab import released
from lab.kube.cluster import ROOT

PARTS = ("control", "events", "node", "alarms")
CHECKOUT = "checkout"
LAST = "last"


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--parts",
        nargs="+",
        choices=PARTS,
        default=["control", "events", "node"],
        help="control: the API server and the operator; events: what they pay for the events of --events; "
        "node: the programs of one node, and a death; alarms: false and true alarms about kube-proxy "
        "(default: control events node)",
    )
    parser.add_argument(
        "--sizes",
        nargs="+",
        choices=SIZES,
        default=["small", "large", "slow"],
        help="slow has 50 nodes and an API server with a third of a core, and slow-selected also a nodeSelector for "
        "ten nodes. These two run only the part events (default: small large slow)",
    )
    parser.add_argument(
        "--events",
        nargs="+",
        choices=EVENTS,
        default=DEFAULT_EVENTS,
        help=f"not-ready needs death (default: {' '.join(DEFAULT_EVENTS)})",
    )
    parser.add_argument(
        "--releases",
        nargs="+",
        default=[CHECKOUT, LAST],
        help=f"{CHECKOUT}, {LAST} or a commit (default: the first two)",
    )
    parser.add_argument("--idle-s", type=float, help="how long the part control idles (default: one heartbeat period)")
    parser.add_argument("--alarms-s", type=float, default=900, help="how long false alarms are counted (default: 900)")
    other = parser.add_argument_group("other benchmarks of the operator").add_mutually_exclusive_group()
    for flag, module, text in (
        ("--groups", scale_groups, "measure 1000 groups of ten members, without Services"),
        ("--marks", scale_marks, "measure detour.markPods with 10 000 pods"),
        ("--requests", api_load, "count the requests and bytes of lists at 100 and 500 nodes"),
    ):
        other.add_argument(flag, dest="other", action="store_const", const=module, help=text)
    return parser.parse_args()


def main():
    options = parse_arguments()
    if options.other:
        return options.other.main()
    document = results.load("scale-pool")
    with tempfile.TemporaryDirectory() as folder:
        for size, release in product(options.sizes, options.releases):
            commit = released.LAST_RELEASE if release == LAST else release
            tree = ROOT if release == CHECKOUT else released.unpack(commit, Path(folder))
            column = f"{size}, {released.LAST_VERSION if release == LAST else release}"
            say(column)
            began = time.monotonic()
            for part, figures in measure(tree, SIZES[size], options):
                parts = document.setdefault(column, {})
                parts[part] = parts.get(part, {}) | figures | {"load": os.getloadavg()[1]}
                results.save("scale-pool", document, table)
            say(f"{column} took {time.monotonic() - began:.0f} s")
    print(table(document))
    return 0


def measure(tree, size, options):
    """Yield each part with its figures. The two parts with a real node share one cluster."""
    if "events" in options.parts:
        with contextlib.ExitStack() as stack:
            yield "events", scale_events.measure(ScaleCluster(stack, tree, size, has_real_node=False), options.events)
    if size.cores:
        return
    if "control" in options.parts:
        with contextlib.ExitStack() as stack:
            yield "control", scale_control.measure(ScaleCluster(stack, tree, size, has_real_node=False), options.idle_s)
    if {"node", "alarms"}.intersection(options.parts):
        with contextlib.ExitStack() as stack:
            node = RealNode(stack, ScaleCluster(stack, tree, size, has_real_node=True))
            if "node" in options.parts:
                yield "node", node.measure()
            if "alarms" in options.parts:
                yield "alarms", node.measure_alarms(options.alarms_s)


def millicores(costs, program):
    return f"{1000 * costs[f'{program}_s'] / costs['s']:.0f}m"


def event(costs):
    # The figures of earlier runs may lack the idle load.
    idle_s = costs.get("idle_api_server_s", 0.0)
    return (
        f"{costs['reports']:.0f} reports, {costs['operator_writes']:.0f} writes of the operator, "
        f"{costs['api_server_s'] - idle_s:.1f} s of the API server beyond {idle_s:.1f} s of idle load, "
        f"in {costs['s']:.0f} s"
    )


def event_rows(name):
    """The rows of one event of the part ``events``. Their cells are empty if that event has not run."""

    def row(show):
        return lambda figures: show(figures[name]) if figures.get(name) else ""

    shows = {
        "the new master is named after": lambda f: f"{f['named_after_s']:.1f} s" if "named_after_s" in f else "",
        "costs": lambda f: event(f) if f["has_ended"] else f"{event(f)}, not over after {PATIENCE_S:.0f} s",
        "failed reports, and lost Leases": lambda f: f"{f['failed_reports']:.0f}, {f['lost_leases']:.0f}",
        "writes of Services": lambda f: f"{f['service_writes']:.0f}",
        "addresses that move": lambda f: str(f.get("moved_addresses", "")),
    }
    return {f"{EVENTS[name]}: {title}": row(show) for title, show in shows.items()}


def container(name):
    def show(figures):
        idle, busy = figures["idle"][name], figures["busy"][name]
        return f"{idle['millicores']:.0f}m ({busy['millicores']:.0f}m), {max(idle['mb'], busy['mb']):.0f} MB"

    return show


def seconds(values):
    return f"{', '.join(f'{value:.2f}' for value in values)} s"


def naming(figures):
    times_s = figures["named_after_s"]
    return f"by {len(times_s)} nodes, after {times_s[0]:.0f} to {times_s[-1]:.0f} s" if times_s else "never"


ROWS = {
    "control": {
        "groups, and their mean size": lambda f: f"{f['groups']}, {f['group_kb']:.0f} kB",
        "mean size of a CarpNode": lambda f: f"{f['node_kb']:.0f} kB",
        "period of the heartbeats: median (longest)": lambda f: f"{f['period_s']:.0f} s ({f['longest_period_s']} s)",
        "an idle cluster writes to etcd": lambda f: f"{60 * f['idle']['etcd_mb'] / f['idle']['s']:.2f} MB a minute",
        "the API server, idle (with new pods)": lambda f: (
            f"{millicores(f['idle'], 'api_server')} ({millicores(f['busy'], 'api_server')})"
        ),
        "the operator, idle (with new pods)": lambda f: (
            f"{millicores(f['idle'], 'operator')} ({millicores(f['busy'], 'operator')})"
        ),
        "the operator's memory (peak of its RSS)": lambda f: (
            f"{f['operator_mb']:.0f} MB ({f['operator_peak_mb']:.0f} MB)"
        ),
        "a restart of one pod sends to the agents": lambda f: (
            f"{f['restart']['groups_mb']:.1f} MB of groups, {f['restart']['services_mb']:.1f} MB of Services"
        ),
        "watches that broke, and so counted too little": lambda f: f["broken_watches"] or "none",
        "a restart of one pod": lambda f: event(f["restart"]),
        "a move of one address": lambda f: event(f["move"]),
    },
    "events": {title: show for name in EVENTS for title, show in event_rows(name).items()},
    "node": {
        "new clients go to a dead node for": lambda f: seconds(f["deaths_s"]),
        "the detour's processor time for those deaths": lambda f: seconds(f["deaths_detour_s"]),
        **{f"the {name}, idle (with new pods)": container(name) for name in ("detour", "agent", "sidecar")},
        "size of that node's CarpNode": lambda f: f"{f['node_kb']:.0f} kB",
        "groups of which it is master at the end": lambda f: f["mastered"],
    },
    "alarms": {
        f"false alarms about kube-proxy, on {ALARM_NODES} nodes": lambda f: f"{f['false_alarms']} in {f['s']:.0f} s",
        "a kube-proxy that has stopped is named": naming,
    },
}


def table(document):
    rows = []
    for part, shows in ROWS.items():
        shows_with_load = shows | {f"load of the machine in the part {part}": lambda f: f"{f['load']:.1f}"}
        for title, show in shows_with_load.items():
            cells = [show(parts[part]) if part in parts else "" for parts in document.values()]
            if any(cells):
                rows.append([title, *cells])
    return results.markdown(["what we measured", *document], rows)


if __name__ == "__main__":
    sys.exit(main())
