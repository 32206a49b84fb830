"""Measure what a death, a pulled cable and a planned move cost the clients of two routers with NAT.

Run it with ``make bench-routers``. kubecarp has the files of the tutorial. keepalived has its default timers, and the
same firewall, conntrackd and script. With ``--idle``, it compares ten idle groups with the last release instead.
"""

import argparse
import contextlib
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from statistics import median

from bench import results
from bench.machine import machine
from lab.clusters.processor_time import used_s
from lab.hosts import routers, short_faults
from lab.hosts.advert_clock import AdvertClock
from lab.hosts.namespace import become_root, wait_until
from lab.hosts.network import Lab
from lab.hosts.pair_programs import KubecarpPair, instance
from lab.hosts.peers import Keepalived
from lab.hosts.sidecar import SOURCES
from lab.released import LAST_RELEASE, LAST_VERSION, unpack
from lab.traffic import losses
from lab.traffic.answering import serve
from lab.traffic.mixed_clients import MixedClients
from lab.traffic.prober import Prober

_WATCH_S = 6.0
_RECOVERY_S = 10.0
"""TCP doubles its timeout, so a connection may need this long to continue after an outage of some seconds."""
_SYNC_GROUP = """\
vrrp_sync_group gateway {{
  group {{
    inside
    outside
  }}
  notify_master "{hook} - - - - MASTER"
  notify_backup "{hook} - - - - BACKUP"
  notify_fault "{hook} - - - - BACKUP"
}}
"""
_IDLE_S = 120.0
_IDLE_GROUPS = {
    "servers": {},
    "gateways": {"sync_group": "gateway", "reset_after": "Never"},
    "gateways at 1 s": {"sync_group": "gateway", "reset_after": "Never", "advertisement_interval": "1s"},
}


def start_kubecarp(lab, first, second):
    """Return the function that makes a planned move."""
    routers.start_kubecarp(first, second)
    return lambda: first.sidecar.request("demote")


def start_keepalived(lab, first, second):
    """Its planned move is a stop, in which it sends the priority 0."""
    peers = []
    for gateway in first, second:
        text = _SYNC_GROUP.format(hook=gateway.hook)
        for group in gateway.groups:
            fields = {name: group[name] for name in ("name", "vhid", "addresses")}
            text += instance(fields, group["interface"]).replace("PRIORITY", str(group["priority"]))
        peers.append(Keepalived(gateway.host, lab.directory))
        peers[-1].configure(text)
        peers[-1].start()
        first.wait_serving()
    wait_until(lambda: "Startup complete" in peers[1].log(), 30, "the backup runs", 0.1)
    return peers[0].stop


PROGRAMS = {"kubecarp": start_kubecarp, "keepalived": start_keepalived}
EVENTS = {
    "the master dies": lambda lab, host, _: short_faults.die(lab, host),
    "its outer cable is pulled": lambda lab, host, _: lab.unplug(host, "eth1"),
    "a planned move": lambda _lab, _host, move: move(),
}


def measure(event, program, phase):
    """Return the longest gap in a client's pings, and the counts of its connections."""
    with Lab() as lab:
        first, second = (routers.Gateway(lab, host) for host in routers.wire(lab))
        serve(lab, lab["provider"])
        move = PROGRAMS[program](lab, first, second)
        time.sleep(6)  # The announcements of the start are over.
        with (
            AdvertClock(lab.client, first.groups[0]["vhid"]) as clock,
            MixedClients(lab.client.namespace, [routers.PROVIDER]) as clients,
            Prober(lab.client, routers.PROVIDER, every_ms=4.0) as prober,
        ):
            prober.wait_answering()
            time.sleep(1)
            clock.wait_phase(phase)
            began = time.monotonic()
            EVENTS[event](lab, first.host, move)
            time.sleep(_WATCH_S)
            outage_s = prober.stop().longest_ms / 1000
            return losses.count(clients.finish(_RECOVERY_S), routers.PROVIDER, began) | {"outage_s": outage_s}


def table(document):
    rows = []
    for event, programs in document["found"].items():
        for program, runs in programs.items():
            outages = [run["outage_s"] for run in runs]
            lost, count = (
                sum(run[old] + run[new] for run in runs) for old, new in (("lost", "new lost"), ("of", "new"))
            )
            rows.append([event, program, f"{median(outages):.2f} ({max(outages):.2f}) s", f"{lost} of {count}"])
    return results.markdown(["event", "program", "outage", "connections lost"], rows)


def compare(runs):
    """Both programs meet each event at the same time, in labs of their own."""
    found = {event: {program: [] for program in PROGRAMS} for event in EVENTS}
    with ProcessPoolExecutor(len(PROGRAMS)) as pool:
        for event in EVENTS:
            for run in range(runs):
                futures = {name: pool.submit(measure, event, name, (run + 0.5) / runs) for name in PROGRAMS}
                for name, future in futures.items():
                    found[event][name].append(future.result())
    document = {"machine": machine("make bench-routers"), "found": found}
    results.save("routers", document, table)
    print(table(document))


def idle():
    """Print the millicores of a master and of a backup with ten groups. All pairs run at the same time."""
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        releases = {LAST_VERSION: unpack(LAST_RELEASE, Path(folder)) / "sidecar", "checkout": SOURCES}
        daemons = {}
        for title, fields in _IDLE_GROUPS.items():
            groups = [{"name": f"net{n}", "vhid": n, "addresses": [f"10.77.0.{99 + n}"]} | fields for n in range(1, 11)]
            for release, sources in releases.items():
                lab = stack.enter_context(Lab.simple(2))
                pids = KubecarpPair(sources, detection="Probe").start(lab, groups, "", can_hand_over=False)
                daemons |= {(title, role, release): pids[name] for name, role in (("a", "master"), ("b", "backup"))}
        time.sleep(20)
        before = {key: used_s(pids) for key, pids in daemons.items()}
        time.sleep(_IDLE_S)
        used = {key: (used_s(pids) - before[key]) / _IDLE_S * 1000 for key, pids in daemons.items()}
    rows = []
    for title, role in dict.fromkeys(key[:2] for key in used):
        old, new = (used[title, role, release] for release in releases)
        rows.append([title, role, f"{old:.1f}m", f"{new:.1f}m", f"{new / old:.2f}"])
    print(results.markdown(["ten groups", "host", *releases, "ratio"], rows))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=5, help="of each event (default 5)")
    parser.add_argument("--idle", action="store_true", help="measure the processor time of idle groups")
    arguments = parser.parse_args()
    become_root()
    idle() if arguments.idle else compare(arguments.runs)
