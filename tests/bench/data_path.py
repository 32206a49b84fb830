"""Measures what traffic costs through a virtual IP, beside keepalived, a static address and the last release.

``make bench-costs ARGS="--parts traffic"``. The networks of a comparison exist together and take turns of one second.
A ratio is the median of the ratios of single rounds, because the speed of a virtual machine drifts.
Writes build/bench/data-path.md and .json.
"""

import contextlib
import time
from functools import partial
from statistics import median
from typing import NamedTuple

from bench import results
from bench.machine import machine
from bench.web_sites import Hosts, Nodes, Run
from lab.clusters.processor_time import used_s
from lab.hosts.sidecar import SOURCES, VIP4
from lab.released import LAST_VERSION

_CLOSE = "-HConnection: close"
_SETTLE_S = 8.0
_IDLE_S = 8.0


class Load(NamedTuple):
    flags: tuple[str, ...]
    is_ours: bool = True


LOADS = {
    "new connections": Load(("-c12", _CLOSE)),
    "requests on open connections": Load(("-c12",)),
    "one new connection at a time": Load(("-c1", _CLOSE)),
    "new connections to another address": Load(("-c12", _CLOSE), is_ours=False),
}


def comparisons(released):
    """Return the networks of each comparison by name. The first is the base of the ratios."""
    return {
        "hosts": {
            "keepalived": Hosts,
            "kubecarp": partial(Hosts, SOURCES),
            LAST_VERSION: partial(Hosts, released),
        },
        "Services": {
            "static address": Nodes,
            "plain": partial(Nodes, SOURCES),
            f"plain, {LAST_VERSION}": partial(Nodes, released),
            "spread": partial(Nodes, SOURCES, policy="spread"),
            f"spread, {LAST_VERSION}": partial(Nodes, released, policy="spread"),
        },
        "groups": {"1 group": partial(Nodes, SOURCES), "100 groups": partial(Nodes, SOURCES, 100)},
    }


def measure(makers, rounds):
    """Return the runs by load and network."""
    with contextlib.ExitStack() as stack:
        sites = {name: stack.enter_context(make()) for name, make in makers.items()}
        time.sleep(_SETTLE_S)
        before = {site: used_s(site.programs) for site in sites.values()}
        time.sleep(_IDLE_S)
        for site, before_s in before.items():
            site.idle_share = (used_s(site.programs) - before_s) / _IDLE_S
        runs = {title: {name: [] for name in sites} for title in LOADS}
        for title, load in [*LOADS.items()] * rounds:
            for name, site in sites.items():
                runs[title][name].append(site.load(VIP4 if load.is_ours else site.other_address, load.flags))
    return runs


def _cells(runs, base):
    runs = [Run(*run) for run in runs]
    costs = [run.path_s / run.requests for run in runs]
    base_costs = [run.path_s / run.requests for run in map(Run._make, base)]
    return [
        f"{median(run.requests for run in runs):.0f}",
        f"{median(run.latency_s for run in runs) * 1e6:.0f} µs",
        f"{median(costs) * 10_000:.2f} s",
        f"{median(cost / base_cost for cost, base_cost in zip(costs, base_costs, strict=True)):.2f}",
        f"{median(run.programs_s / run.requests for run in runs) * 10_000:.3f} s",
    ]


def table(document):
    """A row for each load in each network."""
    rows = [
        [comparison, title, name, *_cells(runs, next(iter(by_name.values())))]
        for comparison, by_load in document["comparisons"].items()
        for title, by_name in by_load.items()
        for name, runs in by_name.items()
    ]
    figures = ["a second", "latency", "path, for 10 000", "ratio", "our programs, for 10 000"]
    return results.markdown(["comparison", "load", "network", *figures], rows)


def run(released, rounds=7):
    """Measure beside the sources in ``released``, and print the table."""
    document = {"machine": machine("make bench-costs"), "comparisons": {}}
    for name, makers in comparisons(released).items():
        print(f"traffic: {name}", flush=True)
        document["comparisons"][name] = measure(makers, rounds)
        results.save("data-path", document, table)
    print(table(document))
