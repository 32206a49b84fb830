"""One run of the outage benchmark: causes a fault on one of two members, and records what a client sees.

Knows no contender and writes nothing.
"""

import contextlib
import random
import time
from typing import Any

from bench.contenders import CONTENDERS, Cell, decided_s
from bench.faults import FAULTS, Member
from lab.hosts.namespace import LabError, wait_until
from lab.hosts.network import Host, Lab
from lab.hosts.sidecar import Sidecar
from lab.traffic.prober import Prober, ProbeResult
from lab.traffic.witness import Sighting, Witness

TAKEOVER_TIMEOUT_S = 20.0


class Pair:
    """Two members of a contender on two hosts, one of them master, through any number of runs."""

    def __init__(self, cell: Cell) -> None:
        self.cell, self.fault = cell, FAULTS[cell.fault]
        self._contender = CONTENDERS[cell.contender]
        self.lab = Lab.simple(2)
        try:
            self.watcher = self._plug_in_watcher()
            self.master, self.backup = (
                self._contender.make(self.lab, self.lab[name], rank, cell) for rank, name in enumerate("ab")
            )
            self.master.start()
            self.master.wait_state("MASTER", TAKEOVER_TIMEOUT_S)
            self.backup.start()
            if isinstance(self.master, Sidecar) and not self.fault.preempts:
                self.find_roles()
                # The successor is an established master, so a better backup leaves it alone.
                self.master.request("handover")
            self._undone_s = time.monotonic()
        except BaseException:
            self.lab.close()
            raise

    def _plug_in_watcher(self) -> Host:
        watcher = self.lab.host("watcher")
        self.lab.plug_in(watcher, self.lab.client.port().segment, "eth0", "10.77.0.201/24", "fd77::201/64")
        return watcher

    def close(self) -> None:
        """End everything of it."""
        self.lab.close()

    def find_roles(self) -> None:
        """Until one is master and the other follows it, whichever they are."""
        wait_until(
            lambda: sorted(map(_state, (self.master, self.backup))) == ["BACKUP", "MASTER"],
            TAKEOVER_TIMEOUT_S,
            "one is master",
        )
        if _state(self.backup) == "MASTER":
            self.master, self.backup = self.backup, self.master
        wait_until(
            lambda: self._contender.follows(self.backup, self.cell),
            TAKEOVER_TIMEOUT_S,
            f"{self.backup.host.name} follows",
        )

    def settle(self) -> None:
        """Until the backup has heard some adverts; while others are measured, that time passes by itself."""
        time.sleep(max(0.0, self._undone_s + self.cell.steady_after_s - time.monotonic()))
        self.find_roles()  # last: a better member may have taken over meanwhile

    def takeovers(self) -> int:
        """How many times either became master, by their own word."""
        return self._contender.takeovers(self.master) + self._contender.takeovers(self.backup)

    def undo(self) -> None:
        """End the fault."""
        self.fault.undo(self.lab, self.master)
        wait_until(lambda: _state(self.master) != "", TAKEOVER_TIMEOUT_S, f"{self.master.host.name} has a state")
        self.find_roles()
        self._undone_s = time.monotonic()


def _state(member: Member) -> str:
    """MASTER, BACKUP or another; nothing while it does not answer."""
    with contextlib.suppress(OSError):
        return member.state
    return ""


def run(pair: Pair, watch_limit_s: float) -> dict[str, Any]:
    """Causes the fault at a random moment between two adverts, and watches until its effect is over.

    Returns the observations by address family.
    """
    lab, cell, fault = pair.lab, pair.cell, pair.fault
    pair.settle()
    if fault.before:
        fault.before(lab, pair.master)
        pair.backup.wait_state("MASTER", TAKEOVER_TIMEOUT_S)
    successor = pair.master if fault.before else pair.backup
    addresses = cell.addresses if fault.probed else {}
    with contextlib.ExitStack() as stack:
        hosts = [pair.master.host, pair.backup.host]
        witnesses = {
            family: stack.enter_context(Witness(lab, pair.watcher, one, hosts)) for family, one in addresses.items()
        }
        probers = {family: stack.enter_context(Prober(lab.client, one)) for family, one in addresses.items()}
        for prober in probers.values():
            prober.wait_answering()
        time.sleep(random.uniform(0, cell.interval_s))
        takeovers, began_s = pair.takeovers(), time.monotonic()
        fault.apply(lab, pair.master)
        if fault.moves:
            successor.wait_state("MASTER", TAKEOVER_TIMEOUT_S)
        time.sleep(max(min(fault.watch_s, watch_limit_s), 0 if fault.moves else 3 * cell.interval_s + 1))
        for prober in probers.values():
            prober.wait_answering()
        told = {family: _told(witness.sighting(began_s)) for family, witness in witnesses.items()}
        seen: dict[str, Any] = {
            str(family): told[family] | _probed(lab, prober.stop(), began_s) for family, prober in probers.items()
        }
    if not fault.moves:
        seen["takeovers"] = pair.takeovers() - takeovers
    elif isinstance(successor, Sidecar):
        group = successor.group()
        seen["decided_ms"] = round((decided_s(group) - began_s) * 1000, 1)
        if seen["decided_ms"] < 0:
            raise LabError(f"the address moved {-seen['decided_ms']:g} ms before the fault: the machine stood still")
        seen["to_kernel_ms"] = round(group["takeover_s"] * 1000, 2)
    pair.undo()
    return seen


def _probed(lab: Lab, result: ProbeResult, began_s: float) -> dict[str, Any]:
    """The outages, and how far they can be trusted: probes that the prober itself was late for were not sent."""
    fault_ms = (began_s - result.started_s) * 1000
    return {
        "longest_ms": result.longest_ms,
        "lost": result.lost,
        "sent": result.sent,
        "skipped": result.skipped,
        "late_by_ms": result.worst_lateness_ms,
        "outages": [[round(one.start_ms - fault_ms, 1), one.duration_ms] for one in result.outages],
        "answered_by": [lab.host_by_ttl(ttl) for ttl in result.ttls],
    }


def _told(sighting: Sighting) -> dict[str, Any]:
    return {
        "two_hosts_ms": sighting.two_hosts_ms,
        "nobody_ms": sighting.nobody_ms,
        "answering_at_the_end": sighting.at_the_end,
    }
