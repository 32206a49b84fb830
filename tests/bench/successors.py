"""Count lost packets and MASTER hooks while members with equal priorities take over from each other.

Run it with ``make bench-hosts ARGS=successors``. A client pings the address every millisecond.
"""

import random
import time
from dataclasses import dataclass, field

from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import VIP4, Sidecar, group, wait_single_master
from lab.traffic.prober import Prober

INTERVAL_S = 0.2
LIMIT_S = 30


@dataclass
class Count:
    """What a series of faults of one kind has cost."""

    hooks: list[int] = field(default_factory=list)
    """For each fault, how often a hook ran with the new state MASTER."""
    lost: int = 0
    longest_ms: float = 0.0


class Members:
    """Sidecars with the default priority, whose hooks write a line for each takeover."""

    def __init__(self, lab):
        self.lab = lab
        self.calls = lab.directory / "calls"
        self.calls.touch()
        hook = ["sh", "-c", f'[ "$5" != MASTER ] || echo "$6" >> {self.calls}', "hook"]
        self.sidecars = [Sidecar(lab, host, [group(hook=hook)]).start() for host in lab.members()]
        # The successor of a planned move is not provisional, so no member preempts it later.
        self.hand_over(self.settled_master())
        time.sleep(2)

    def settled_master(self):
        master = wait_single_master(self.sidecars, timeout_s=LIMIT_S)
        for backup in self.others(master):
            backup.wait_for(lambda one: one["master"], "follows a master", LIMIT_S)
        return master

    def others(self, master):
        return [sidecar for sidecar in self.sidecars if sidecar is not master]

    def hook_calls(self):
        return len(self.calls.read_text().splitlines())

    def hand_over(self, master):
        before = self.hook_calls()
        master.request("handover")
        self.wait_for_hook(before)

    def disconnect(self, master):
        """The backups cannot tell this from a loss of power, and the host is back much sooner."""
        before = self.hook_calls()
        self.lab.unplug(master.host)
        self.wait_for_hook(before)
        master.wait_state("INIT", LIMIT_S)
        self.lab.plug(master.host)

    def wait_for_hook(self, before):
        wait_until(lambda: self.hook_calls() > before, LIMIT_S, "a hook runs")

    def repeat(self, fault, times):
        count = Count()
        master = self.settled_master()
        with Prober(self.lab.client, VIP4) as prober:
            prober.wait_answering()
            for _ in range(times):
                before = self.hook_calls()
                fault(master)
                master = self.settled_master()
                time.sleep(random.uniform(0.1, 0.1 + INTERVAL_S))
                count.hooks.append(self.hook_calls() - before)
            seen = prober.stop()
        count.lost = seen.unanswered
        count.longest_ms = seen.longest_ms
        return count


def measure(size, times):
    """Return the counts for planned moves and for deaths in a group of ``size`` members."""
    with Lab.simple(size) as lab:
        members = Members(lab)
        return members.repeat(members.hand_over, times), members.repeat(members.disconnect, times)
