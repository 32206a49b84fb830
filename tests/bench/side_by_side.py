"""Compares idling and the failover after a death with the last release, and runs the sidecars on full nodes.

These are the parts ``idle``, ``deaths``, ``pauses`` and ``full`` of ``make bench-costs``. Both releases run at the same
time, because the speed of a virtual machine drifts. Writes build/bench/side-by-side.json and full-NODE.log.
"""

import contextlib
import json
import math
import os
import random
import re
import subprocess
import sys
import time
from pathlib import Path
from statistics import median

from bench import results
from bench.local_services import LocalServices
from bench.web_sites import Hosts, debian_program
from lab.clusters.processor_time import memory_mb, used_s
from lab.hosts.sidecar import SOURCES, VIP4
from lab.released import LAST_VERSION
from lab.traffic.capture import Capture
from lab.traffic.prober import Prober

_IDLE = {
    "20 Services with Local": (LocalServices, 20),
    "100 Services with Local": (LocalServices, 100),
    "a plain host, one group": (Hosts, 1),
    "a plain host, 50 groups": (Hosts, 50),
}
_SETTLE_S = 12.0
_WATCH_S = 30.0
_NEW_MASTER_S = 6.0
"""A new master needs this time to reach its usual schedule of adverts."""
_DEAD_S = 3.0
"""A master that is back sooner returns, and its backups then wait longer the next time."""
_DEATHS = 30
_RENEW_S = 10
FULL_S = 600
FULL_SERVICES = 40
_REQUESTS = {"sidecar": 100, "detour": 25}
"""The chart's requests, in millicores."""
_TRAFFIC_MILLICORES = 400
"""What nginx and wrk use."""


@contextlib.contextmanager
def both(kind, groups, released):
    with kind(released, groups) as old, kind(SOURCES, groups) as new:
        yield {LAST_VERSION: old, "kubecarp": new}


def report(title, figures):
    print(f"{title}: {figures}", flush=True)
    results.save("side-by-side", results.load("side-by-side") | {title: figures})


def idle(released):
    """Measure the millicores and the memory that each host uses without traffic."""
    for title, (kind, groups) in _IDLE.items():
        with both(kind, groups, released) as sites:
            for site in sites.values():
                site.prepare()
            time.sleep(_SETTLE_S)
            before = {name: _used_s(site) for name, site in sites.items()}
            time.sleep(_WATCH_S)
            after = {name: _used_s(site) for name, site in sites.items()}
            megabytes = {name: round(memory_mb(site.programs) / len(site.sidecars), 1) for name, site in sites.items()}
        report(f"idle, {title}, MB", megabytes)
        for part in after["kubecarp"]:
            used = {name: after[name][part] - before[name][part] for name in sites}
            millicores = {name: round(one_s / _WATCH_S * 1000) for name, one_s in used.items()}
            report(f"idle, {title}, {part}", millicores | {"ratio": round(used["kubecarp"] / used[LAST_VERSION], 2)})


def _used_s(site):
    """Return the processor time so far, as the mean of the hosts."""
    parts = {"sidecar": [sidecar.pid for sidecar in site.sidecars]}
    if isinstance(site, LocalServices):
        parts["sidecar and detour"] = site.programs
    return {part: used_s(pids) / len(site.sidecars) for part, pids in parts.items()}


def _wait(sites, seconds):
    """Let time pass, and renew the agents' reports meanwhile, because a detour stops using an old view."""
    for _ in range(int(seconds // _RENEW_S)):
        time.sleep(_RENEW_S)
        for site in sites:
            site.play_agents()


def deaths(released, rest_s=0.0):
    """Cut a master off again and again, and measure when pings are answered again. The first death follows ``rest_s``.

    The time counts from the master's last advert. The outage itself varies by a whole interval, which would hide a
    difference between the releases.
    """
    with both(LocalServices, 1, released) as single, both(LocalServices, 20, released) as many:
        sites = [*single.values(), *many.values()]
        failovers = {site: [] for site in sites}
        _wait(sites, rest_s)
        for _ in range(_DEATHS):
            time.sleep(_NEW_MASTER_S)
            for site in random.sample(sites, len(sites)):
                failovers[site].append(round(_failover_ms(site.lab)))
            print(*(ms[-1] for ms in failovers.values()), "ms", flush=True)
            time.sleep(_DEAD_S)
            for site in sites:
                site.lab.heal(site.lab["a"])
            for site in sites:
                site.prepare()
    for title, pair in (("one group", single), ("20 groups", many)):
        figures = {
            name: {"first": failovers[site][0], "median": median(failovers[site]), "longest": max(failovers[site])}
            for name, site in pair.items()
        }
        report(f"ms from the last advert to the first answer, {title}", figures)


def _failover_ms(lab):
    """Cut host a off, and return the time from its last advert to the end of the client's outage."""
    with Capture(lab.client.namespace, "eth0") as capture, Prober(lab.client, VIP4, every_ms=4.0) as prober:
        prober.wait_answering()
        # The capture needs one advert of each group. The death then comes at any moment between two adverts.
        time.sleep(0.2 + 0.2 * random.random())
        lab.cut(lab["a"])
        time.sleep(0.5)
        prober.wait_answering()
        pings = prober.stop()
    last_adverts_s = {one.vhid: one.frame.time_s for one in capture.adverts() if one.source == lab["a"].address()}
    last_advert_s = min(last_adverts_s.values())  # The group that falls silent first reveals the death.
    outage = max(pings.outages, key=lambda one: one.duration_ms)
    return 1000 * (pings.started_s - last_advert_s) + outage.start_ms + outage.duration_ms


def pauses(released):
    """Count the groups that move in short pauses. The virtual clock makes this independent of the machine."""
    moved = {}
    for name, sources in ((LAST_VERSION, released), ("kubecarp", SOURCES)):
        # The simulated kernel depends on the internals of the daemon, so each release brings its own.
        environment = os.environ | {"PYTHONPATH": f"{sources}:{sources.parent / 'tests'}"}
        command = [sys.executable, "-P", Path(__file__).with_name("short_pauses.py")]
        moved[name] = json.loads(subprocess.run(command, env=environment, stdout=subprocess.PIPE, check=True).stdout)
    for case in moved["kubecarp"]:
        report(f"groups that move, {case}", {name: cases[case] for name, cases in moved.items()})


def _request(pid, millicores):
    """Give the session of a process the weight nearest to the one that the kubelet would give its container."""
    nice = round(math.log(1000 / millicores, 1.25))
    Path(f"/proc/{pid}/autogroup").write_text(str(nice))


def full(services=FULL_SERVICES, seconds=FULL_S):
    """Count the changes of state while other programs use all processors, and 1000 clients a second connect."""
    with LocalServices(SOURCES, services) as site:
        lab = site.lab
        for pid in site.programs:
            is_sidecar = pid in [sidecar.pid for sidecar in site.sidecars]
            _request(pid, _REQUESTS["sidecar" if is_sidecar else "detour"])
        # On a full node, the requests add up to all cores.
        cores = len(os.sched_getaffinity(0))
        taken = len(site.sidecars) * sum(_REQUESTS.values()) + _TRAFFIC_MILLICORES
        for _ in range(cores):
            busy = lab.client.namespace.start(["sh", "-c", "while :; do :; done"], Path(os.devnull))
            _request(busy.pid, 1000 - taken / cores)
        before = site.transitions()
        before_s = [used_s([sidecar.pid]) for sidecar in site.sidecars]
        script = lab.directory / "pace.lua"
        script.write_text("function delay() return math.random(60, 120) end\n")
        flags = ["-t1", "-c100", f"-d{seconds}s", f"-s{script}", "-HConnection: close", f"http://{VIP4}/"]
        log = lab.directory / "wrk.log"
        wrk = lab.client.namespace.start([*debian_program("usr/bin/wrk"), *flags], log)
        _wait([site], seconds)
        wrk.wait(30)
        figures = {
            "changes of state": dict(site.transitions() - before),
            "millicores of the sidecars": [
                round((used_s([sidecar.pid]) - began_s) / seconds * 1000)
                for sidecar, began_s in zip(site.sidecars, before_s, strict=True)
            ],
            "connections a second": float(re.search(r"Requests/sec:\s+(\S+)", log.read_text())[1]),
            "errors": re.findall(r"Socket errors: (.*)", log.read_text()),
        }
        report(f"full nodes, {services} Services", figures)
        for sidecar in site.sidecars:
            (results.FOLDER / f"full-{sidecar.host.name}.log").write_text(sidecar.log())
