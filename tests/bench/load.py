"""Measures what kubecarp costs. These are the parts of ``make bench-costs``, with their files in build/bench:

hosts      an idle sidecar, by number of groups, interval and members (costs.md)
pods       an idle pod in a real cluster, beside MetalLB (idle-pods.md)
typical    all programs of three idle nodes with ten Services, beside the last release and MetalLB (typical-cluster.md)
traffic    connections and requests, beside keepalived and a static address (data-path.md)
idle       idle nodes and hosts, at the same time as the last release (side-by-side.json)
deaths     the failover after a death, in the same way
takeovers  the last of 100 addresses after a death, and the groups that two backups take over, in the same way
pauses     the groups that move in a short pause, beside the last release on the virtual clock
full       false takeovers on nodes whose processors are fully used
"""

import argparse
import hmac
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from bench import data_path, idle_pods, many_takeovers, results, side_by_side, typical_cluster
from bench.machine import machine
from lab.hosts.namespace import LabError, become_root, wait_until
from lab.hosts.network import Host, Lab
from lab.hosts.sidecar import Sidecar, group
from lab.released import LAST_RELEASE, unpack

PARTS = ("hosts", "pods", "typical", "traffic", "idle", "deaths", "takeovers", "pauses", "full")
SETTLE_S, WATCH_S = 3.0, 20.0
READY_S = 120.0
RANK_STEP = 16
"""Of advskew, as the operator gives them."""
MANY = 255
WANTED_PERCENT, WANTED_KB = 2.0, 58 * 1024
"""Of a core with 255 groups at 1 s, and of memory."""


class Cell(NamedTuple):
    """One row: so many groups, all with the same master, on so many hosts."""

    groups: int
    interval: str
    members: int


CELLS = [
    *(Cell(groups, interval, 2) for interval in ("1s", "200ms", "100ms") for groups in (1, 50, MANY)),
    *(Cell(groups, interval, members) for groups, interval in ((MANY, "1s"), (50, "200ms")) for members in (4, 8)),
]


class Reference:
    """A fixed piece of work, timed again and again: how much other work on the machine slows a processor down."""

    def __init__(self) -> None:
        self._frame = os.urandom(126)

    def once_us(self) -> float:
        began = time.thread_time()
        for _ in range(200):
            hmac.digest(b"k" * 32, self._frame, "sha256")
        return (time.thread_time() - began) * 1e6


def cpu_s(pid: int) -> float:
    """CPU time of all threads, to the nanosecond: the ticks of /proc/PID/stat are too coarse for one group."""
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


def packets(lab: Lab, host: Host) -> int:
    """Frames that the host has sent, as its switch port counts them."""
    (shown,) = lab.switch.ip_json("-statistics", "link", "show", host.port("wide0").device)
    return int(shown["stats64"]["rx"]["packets"])


def start(lab: Lab, cell: Cell) -> list[Sidecar]:
    """The master of every group, and then the backups, which have heard it."""
    wide = lab.segment("wide")
    members = []
    for rank, host in enumerate(list(lab.members())):
        lab.plug_in(host, wide, "wide0", f"10.88.0.{rank + 1}/16")
        groups = [
            group(
                f"g{number}",
                number,
                interface="wide0",
                addresses=[f"10.88.{1 + number // 200}.{1 + number % 200}"],
                advertisement_interval=cell.interval,
                advskew=RANK_STEP * rank,
            )
            for number in range(1, cell.groups + 1)
        ]
        members.append(Sidecar(lab, host, groups).start())
        wanted = "BACKUP" if rank else "MASTER"
        wait_until(
            partial(_all_are, members[-1], wanted), READY_S, f"all groups of {host.name} are {wanted}", every_s=0.2
        )
    return members


def _all_are(member: Sidecar, state: str) -> bool:
    return all(one["state"] == state and one["master"] for one in member.status()["groups"])


def watch(seconds: float, reference: Reference) -> float:
    """Let time pass; how long the reference took meanwhile, median."""
    ends, seen = time.monotonic() + seconds, list[float]()

    def passed() -> bool:
        seen.append(reference.once_us())
        return time.monotonic() >= ends

    wait_until(passed, seconds + 10, "time passes", every_s=0.2)
    return median(seen)


def measure(cell: Cell, reference: Reference) -> dict[str, Any]:
    """One cell; of several backups the dearest counts."""
    with Lab.simple(cell.members) as lab:
        members = start(lab, cell)
        watch(SETTLE_S, reference)
        before = [(cpu_s(one.pid), packets(lab, one.host)) for one in members]
        began = time.monotonic()
        reference_us = watch(WATCH_S, reference)
        seconds = time.monotonic() - began
        after = [(cpu_s(one.pid), packets(lab, one.host)) for one in members]
        spent = [(now[0] - then[0], now[1] - then[1]) for then, now in zip(before, after, strict=True)]
        for rank, member in enumerate(members):
            if not _all_are(member, "BACKUP" if rank else "MASTER"):
                raise LabError(f"the groups of {member.host.name} did not keep still")
        return cell._asdict() | {
            "master_cpu_percent": round(spent[0][0] / seconds * 100, 3),
            "backup_cpu_percent": round(max(cpu for cpu, _ in spent[1:]) / seconds * 100, 3),
            "master_packets_per_s": round(spent[0][1] / seconds, 1),
            "backup_packets_per_s": round(max(sent for _, sent in spent[1:]) / seconds, 1),
            "master_kb": members[0].memory_kb(),
            "backup_kb": max(one.memory_kb() for one in members[1:]),
            "reference_us": round(reference_us, 1),
            "load": round(os.getloadavg()[0], 2),
        }


def promises(rows: list[dict[str, Any]]) -> Iterator[str]:
    """The goals, and whether they are reached."""
    for row in rows:
        if (row["groups"], row["interval"], row["members"]) == (MANY, "1s", 2):
            for who in ("master", "backup"):
                percent = row[f"{who}_cpu_percent"]
                yield f"- The {who} of {MANY} groups with adverts every 1 s uses {percent:.2f} % of a processor core."
                yield f"  Our goal of at most {WANTED_PERCENT:g} % is **{_reached(percent <= WANTED_PERCENT)}**."
    most_kb = max(max(row["master_kb"], row["backup_kb"]) for row in rows)
    yield f"- No sidecar uses more than {most_kb / 1024:.1f} MB of memory."
    yield f"  Our goal of at most {WANTED_KB / 1024:g} MB is **{_reached(most_kb <= WANTED_KB)}**."


def _reached(met: bool) -> str:
    return "reached" if met else "not reached"


COLUMNS = (
    "groups", "adverts every", "members", "master, % of a core", "master, µs per advert", "backup, % of a core",
    "backup, µs per advert", "master, packets sent per second", "backup, packets sent per second",
    "master, memory in MB", "backup, memory in MB", "slowdown by other work", "load average",
)  # fmt: skip


def _row(row: dict[str, Any], quickest_us: float) -> list[Any]:
    adverts = row["groups"] / {"1s": 1.0, "200ms": 0.2, "100ms": 0.1}[row["interval"]]
    cpu = [row[f"{who}_cpu_percent"] for who in ("master", "backup")]
    cells = [row["groups"], row["interval"], row["members"]]
    cells += [text for percent in cpu for text in (f"{percent:.2f}", f"{percent / 100 / adverts * 1e6:.0f}")]
    cells += [f"{row[f'{who}_packets_per_s']:g}" for who in ("master", "backup")]
    cells += [f"{row[f'{who}_kb'] / 1024:.1f}" for who in ("master", "backup")]
    cells += [f"x {row['reference_us'] / quickest_us:.2f}", f"{row['load']:.2f}"]
    return cells


def table(document: dict[str, Any]) -> str:
    """Of several backups, it shows the one with the highest figures."""
    rows = document["cells"]
    quickest_us = min(row["reference_us"] for row in rows)
    return results.markdown(COLUMNS, [_row(row, quickest_us) for row in rows])


def main() -> int:
    """0 when every cell was measured in peace."""
    parser = argparse.ArgumentParser(
        prog="make bench-costs", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument(
        "--contenders",
        nargs="+",
        choices=idle_pods.CONTENDERS,
        default=idle_pods.CONTENDERS,
        help="for pods and typical",
    )
    parser.add_argument("--rest", type=float, default=0.0, help="for typical and deaths: the seconds before a death")
    parser.add_argument("--quick", action="store_true", help="of hosts, only pairs at the default interval")
    parser.add_argument("--deaths", type=int, default=many_takeovers.DEATHS, help="for the part takeovers")
    parser.add_argument("--services", type=int, default=side_by_side.FULL_SERVICES, help="for the part full")
    parser.add_argument("--seconds", type=int, default=side_by_side.FULL_S, help="for the part full")
    asked = parser.parse_args()
    become_root()
    cells = [cell for cell in CELLS if not asked.quick or (cell.interval, cell.members) == ("200ms", 2)]
    code = measure_hosts(cells) if "hosts" in asked.parts else 0
    if "pods" in asked.parts:
        idle_pods.run(asked.contenders)
    if "typical" in asked.parts:
        typical_cluster.run(asked.contenders, asked.rest)
    beside_release = {
        "traffic": data_path.run,
        "idle": side_by_side.idle,
        "deaths": partial(side_by_side.deaths, rest_s=asked.rest),
        "takeovers": partial(many_takeovers.run, deaths=asked.deaths),
        "pauses": side_by_side.pauses,
    }
    for name, run in beside_release.items():
        if name in asked.parts:
            with tempfile.TemporaryDirectory(prefix="kubecarp-bench-") as folder:
                run(unpack(LAST_RELEASE, Path(folder)) / "sidecar")
    if "full" in asked.parts:
        side_by_side.full(asked.services, asked.seconds)
    return code


def measure_hosts(cells: list[Cell]) -> int:
    """Measure these cells, print the table, and return the exit code."""
    facts = {name: value for name, value in machine("make bench-costs").items() if name not in ("keepalived", "ucarp")}
    document: dict[str, Any] = {"machine": facts, "cells": [], "failed": []}
    reference = Reference()
    for number, cell in enumerate(cells, 1):
        name = f"{cell.groups} groups, {cell.interval}, {cell.members} members"
        print(f"[{number}/{len(cells)}] {name}", flush=True)
        try:
            document["cells"].append(measure(cell, reference))
        except LabError as error:
            document["failed"].append(f"{name}: {error}")
        results.save("costs", document)
    results.save("costs", document, table)
    print(table(document), *promises(document["cells"]), *(f"- Failed: {one}." for one in document["failed"]), sep="\n")
    return 1 if document["failed"] else 0


if __name__ == "__main__":
    sys.exit(main())
