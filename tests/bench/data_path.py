"""Measures what traffic costs through a virtual IP, beside keepalived, a static address and the last release.

``make bench-costs ARGS="--parts traffic"``. In each round, the networks of a comparison first get the core alone for a
second each, and then share it. The speed of a virtual machine drifts, so only the shared run gives a steady ratio.
Writes build/bench/data-path.md and .json.
"""

import contextlib
import time
from functools import partial
from statistics import median
from typing import NamedTuple

from bench import results
from bench.machine import machine
from bench.web_sites import AFTERMATH_S, Hosts, Nodes
from lab.clusters.processor_time import used_s
from lab.hosts.sidecar import SOURCES, VIP4
from lab.released import LAST_VERSION

_CLOSE = "-HConnection: close"
_SETTLE_S = 8.0
_IDLE_S = 8.0
_TOGETHER_S = 2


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
            "with drain_for": partial(Hosts, SOURCES, drain_for="10m"),
            LAST_VERSION: partial(Hosts, released),
        },
        "Services": {
            "static address": Nodes,
            "plain": partial(Nodes, SOURCES),
            f"plain, {LAST_VERSION}": partial(Nodes, released),
            "spread": partial(Nodes, SOURCES, policy="spread TCP"),
            f"spread, {LAST_VERSION}": partial(Nodes, released, policy="spread TCP"),
        },
        "hosts with TLS": {
            "keepalived": partial(Hosts, has_tls=True),
            "kubecarp": partial(Hosts, SOURCES, has_tls=True),
        },
        "Services with TLS": {
            "static address": partial(Nodes, has_tls=True),
            "plain": partial(Nodes, SOURCES, has_tls=True),
            "spread": partial(Nodes, SOURCES, policy="spread TCP", has_tls=True),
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
        titles = ["one new connection at a time"] if any(site.has_tls for site in sites.values()) else LOADS
        return {title: _compare(sites, LOADS[title], rounds) for title in titles}


def _compare(sites, load, rounds):
    def start(site, seconds):
        return site.start_client(VIP4 if load.is_ours else site.other_address, load.flags, seconds)

    runs = {name: {"alone": [], "together": []} for name in sites}
    for _ in range(rounds):
        for site in sites.values():
            site.prepare()
        time.sleep(AFTERMATH_S)
        for name, site in sites.items():
            finish = start(site, 1)
            runs[name]["alone"].append(finish())
        for name, finish in {name: start(site, _TOGETHER_S) for name, site in sites.items()}.items():
            runs[name]["together"].append(finish())
    return runs


def _ratio(runs, base):
    pairs = zip(runs, base, strict=True)
    return median((run.path_s / run.requests) / (other.path_s / other.requests) for run, other in pairs)


def _cells(runs, base):
    alone = runs["alone"]
    return [
        f"{median(run.requests for run in alone):.0f}",
        f"{median(run.latency_s for run in alone) * 1e6:.0f} µs",
        f"{median(run.path_s / run.requests for run in alone) * 10_000:.2f} s",
        f"{median(run.programs_s / run.requests for run in alone) * 10_000:.2f} s",
        *(f"{_ratio(runs[kind], base[kind]):.2f}" for kind in ("alone", "together")),
    ]


def table(document):
    """A row for each load in each network."""
    rows = [
        [comparison, title, name, *_cells(runs, next(iter(by_name.values())))]
        for comparison, by_load in document["comparisons"].items()
        for title, by_name in by_load.items()
        for name, runs in by_name.items()
    ]
    figures = ["a second", "latency", "path, for 10 000", "our programs, for 10 000", "ratio alone", "ratio together"]
    return results.markdown(["comparison", "load", "network", *figures], rows)


def run(released, rounds=3):
    """Measure beside the sources in ``released``, and print the table."""
    document = {"machine": machine("make bench-costs"), "comparisons": {}}
    for name, makers in comparisons(released).items():
        print(f"traffic: {name}", flush=True)
        document["comparisons"][name] = measure(makers, rounds)
        results.save("data-path", document, table)
    print(table(document))
