"""Causes the faults of a round with connections, and records which hosts they made absent.

Each fault raises LabError unless it can show that it took effect.
"""

__all__ = ["Faults"]

import contextlib
import math
import time

from chaos.connections.network import GROUPS, MEMBERS, OUTSIDE, TESTED
from chaos.connections.rules import DUE_S, Absence
from chaos.evidence import reaches, require
from lab.namespace import Namespace, wait_until

MOVE_S = 30.0
BOOT_S = 2.0
"""A namespace boots at once, but no real host is back sooner. This is still less than ``reset_after``."""
_EVERYBODY = frozenset({*MEMBERS, OUTSIDE})
_CUT_PAIR = """table bridge pair {{
    chain wire {{ type filter hook forward priority 0; iifname {ports} oifname {ports} drop; }}
}}"""


class Faults:
    """Has a method for each fault of the plan. ``wait(holds, seconds)`` waits for a condition."""

    def __init__(self, lab, network, traffic, members, wait):
        self._lab = lab
        self._network = network
        self._traffic = traffic
        self._members = members
        self._wait = wait
        self._handovers = []
        self.absences = []
        self.done = []
        """The name, the victim, the start and the end of each fault so far."""

    def cause(self, step):
        """Cause a fault, and return when it has ended."""
        master = self._members.master()
        roles = {"master": master, "backup": self._other_than(master, step), "drained": self._members.drained}
        name = roles[step.victim]
        began_s = time.monotonic()
        victim = getattr(self, "_" + step.fault.replace("-", "_"))(name, step) or name
        self.done.append((step.fault, victim, began_s, time.monotonic()))

    def without_address(self, preemption):
        """Return the times in which a former master lacked the address. Without the detour, it cannot serve then.

        Only the best member takes the address back, by preemption, and not after a handover. Any other master that
        steps down gives its connections up for good.
        """
        moves = self._members.moves(TESTED)
        absences = []
        for place, move in enumerate(moves):
            if move.is_master:
                continue
            later = moves[place + 1 :]
            back_s = next((one.at_s for one in later if one.host == move.host), math.inf)
            is_handover = any(began_s <= move.at_s <= ended_s for began_s, ended_s in self._handovers)
            returns = preemption and move.host == MEMBERS[0] and not is_handover
            absences.append(Absence(move.host, move.at_s, back_s if returns else math.inf, _EVERYBODY))
        return absences

    def _other_than(self, name, step):
        others = [other for other in MEMBERS if other not in (name, self._members.drained)]
        return others[step.choice % len(others)]

    def _handover(self, name, step):
        began_s = time.monotonic() - 0.001  # A log has whole milliseconds.
        self._members.hand_over(name, self._other_than(name, step))
        self._handovers.append((began_s, time.monotonic()))

    def _drain(self, name, _step):
        members = self._members
        members.sidecars[name].request("demote")
        wait_until(lambda: name not in map(members.master, GROUPS), MOVE_S, f"the addresses leave {name}", 0.1)
        members.drained = name
        members.show_views()

    def _end_drain(self):
        if self._members.drained:
            self._members.sidecars[self._members.drained].request("undemote")
            self._members.drained = ""
            self._members.show_views()

    def _demotion(self, name, step):
        self._drain(name, step)
        time.sleep(step.lasts_s)
        self._end_drain()

    def _restart(self, name, _step):
        with self._replacing_sidecar(name):
            self._members.stop(name)
            self._members.start(name)

    def _crash(self, name, _step):
        with self._replacing_sidecar(name):
            self._members.note_killed(name)
            self._members.sidecars[name].crash()

    @contextlib.contextmanager
    def _replacing_sidecar(self, name):
        sidecar = self._members.sidecars[name]
        former = sidecar.pid
        yield
        wait_until(lambda: sidecar.pid != former, MOVE_S, f"{name} has a new sidecar", 0.05)
        self._members.wait_ready(name)

    def _keep_apart(self, one, other, step):
        """Wait for the length of a cut, and make sure that frames do not pass."""
        require(not reaches(self._lab[one], self._lab[other], step.lasts_s), f"{one} is cut off from {other}")

    def _isolate(self, name, step, cut):
        began_s = time.monotonic()
        cut(self._lab[name])
        self._keep_apart(OUTSIDE, name, step)
        self._lab.heal(self._lab[name])
        ended_s = time.monotonic()
        self.absences.append(Absence(name, began_s, ended_s))
        self.absences += [Absence(other, began_s, ended_s, frozenset(name)) for other in MEMBERS if other != name]

    def _cut(self, name, step):
        self._isolate(name, step, self._lab.cut)

    def _link_down(self, name, step):
        self._isolate(name, step, self._lab.unplug)

    def _cut_client(self, name, step):
        self._lab.cut(self._lab.client)
        self._keep_apart(OUTSIDE, name, step)
        self._lab.heal(self._lab.client)
        return OUTSIDE

    def _cut_pair(self, name, step):
        master = self._members.master()
        pair = (name, self._other_than(name, step))
        ports = ", ".join(f'"{self._lab[one].port().device}"' for one in pair)
        began_s = time.monotonic()
        self._lab.switch.run("nft", "-f", "-", stdin=_CUT_PAIR.format(ports=f"{{ {ports} }}"))
        self._keep_apart(*pair, step)
        self._lab.switch.run("nft", "delete table bridge pair")
        for absent, observer in (pair, reversed(pair)):
            # An outside client reaches the other hosts only through the master.
            observers = {observer, OUTSIDE} if observer == master else {observer}
            self.absences.append(Absence(absent, began_s, time.monotonic(), frozenset(observers)))
        return "+".join(pair)

    def _power_off(self, name, step):
        self.absences.append(Absence(name, time.monotonic()))
        self._members.note_killed(name)
        self._lab.kill(self._lab[name])
        self._traffic.power_off(name)
        self._members.sidecars[name].reap()
        self._keep_apart(OUTSIDE, name, step)

    def _death(self, name, step):
        self._power_off(name, step._replace(lasts_s=DUE_S))

    def _reboot(self, name, step):
        due_s = time.monotonic() + DUE_S
        self._power_off(name, step._replace(lasts_s=max(step.lasts_s, BOOT_S)))
        self._lab.replace(self._lab[name], Namespace)
        self._network.boot(name)
        self._network.write_nat()
        self._members.start(name)
        self._end_drain()
        # The next fault could cut off a client whose reset is still due.
        self._wait(lambda: False, due_s - time.monotonic())
