"""Decides which hosts are dead, from their answers to pings.

The kernel answers a ping, so a host whose sidecar or kubelet is dead still counts as alive. Each
answer is an advert to the failure detector of the election, which asks four more times if one is
missing.

A verdict comes in two steps. Avoiding a living host breaks nothing, so that begins at once.
Resetting its connections would, so for that the host has to stay silent for ``resetAfter``, and to
ignore a second kind of question, which firewalls let pass (``kernel/probes``).
"""

__all__ = ["RESET_AFTER_S", "DueProbes", "Findings", "HostMonitor", "HostState"]

import math
from collections.abc import Iterator
from enum import Enum
from typing import NamedTuple

from carp_common.detour_view import Host, View
from carp_detour.plan.snapshot import ProbeResults, Silences, Verdicts
from carp_protocol.failure_detector import FailureDetector

RESET_AFTER_S = 3.0
"""The default of ``resetAfter``."""
_SHORTEST_INTERVAL_S = 0.1
_PINGS_PER_S = 400
"""This limits the processor time. With more than 40 hosts, each is asked less often."""
_STALL_S = 0.5
"""From the fifth missed ping.

A virtual machine pauses for less in a snapshot, and TCP repeats its first packet only after a
second.
"""
_NOTICED_S = 2.0
"""By then every node has had a reply of a host that was overdue.

Linux repeats an ARP request only once a second.
"""
_NEIGHBOR_QUESTIONS = 3
"""At least so many fit into ``resetAfter``."""
_OUT_OF_REACH_PAUSE_S = 0.5
"""Only one host that is out of reach gets the second kind of question in this time, because each is
a broadcast.
"""
_REBOOT_S = 1.0
"""No host starts again in less time, so after a shorter silence it still has its pods."""
_STEADY_S = 0.3
"""A host that still has its pods is used again when it has answered for so long."""
_SETTLE_S = 1.0
"""kube-proxy writes its rules at most once a second."""
_LONGEST_RETURN_S = 60.0
"""By then either the kubelet has reported its pods, or Kubernetes has given the node up."""
_FALSE_ALARMS = 3
_REMEMBER_S = 600.0
_PATIENCE_S = 2.0
"""After three short silences in ten minutes, only one of two seconds counts.

Some firewalls let only a few pings a second pass.
"""


class HostState(Enum):
    """The values are the words of the status."""

    UNKNOWN = "Unknown"
    """It has never answered, or it lives and ignores pings."""
    ALIVE = "Alive"
    SILENT = "Silent"
    DEAD = "Dead"
    RETURNING = "Returning"
    OUT_OF_REACH = "OutOfReach"
    """It fell silent together with most others, so the fault is probably here."""


class Findings(NamedTuple):
    """The state of each other host."""

    states: dict[str, HostState]
    isolated: bool = False
    answers: ProbeResults = ProbeResults()
    silences: Silences = Silences()
    booted: frozenset[str] = frozenset()
    given_up: frozenset[str] = frozenset()

    def named(self, *wanted: HostState) -> frozenset[str]:
        return frozenset(name for name, state in self.states.items() if state in wanted)

    @property
    def verdicts(self) -> Verdicts:
        return Verdicts(
            alive=self.named(HostState.ALIVE, HostState.RETURNING),
            dead=self.named(HostState.SILENT, HostState.DEAD),
            certain=self.named(HostState.DEAD),
            returning=self.named(HostState.RETURNING),
            answers=self.answers,
            silences=self.silences,
            booted=self.booted,
            out_of_reach=self.named(HostState.OUT_OF_REACH),
            given_up=self.given_up,
        )


class DueProbes(NamedTuple):
    """Addresses to ask now."""

    pings: list[str]
    neighbors: list[str]
    """By a second kind of question."""


class _Silence:
    """What has happened since a host stopped answering."""

    def __init__(self, began: float, pods: frozenset[bytes]) -> None:
        self.began = self.ask_at = began
        self.judge_at = began + _STALL_S
        self.neighbor_questions = 0
        self.neighbor_answered = False
        self.is_given_up = False
        self.old_pods = pods
        """They may have died with the host, and Kubernetes still lists them."""
        self.has_booted = False
        self.use_at = math.inf


class _Watched:
    """One host."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self.address = host.addresses[0]
        self.state = HostState.UNKNOWN
        self.detector = FailureDetector(self.address)
        self.avoid_at = math.inf
        self.silence = _Silence(0.0, frozenset())
        self.false_alarms: list[float] = []
        self.had_rules = False
        """Its last reply came from the rules of a detour."""
        self.missing_s: float | None = None
        """Since its fifth missed ping. None while it answers."""
        self.noticed_at = 0.0


class HostMonitor:
    """Give it all answers that have arrived, then call ``step``, and do so again at
    ``next_step``.
    """

    def __init__(self, reset_after_s: float = RESET_AFTER_S) -> None:
        self._reset_after_s = reset_after_s
        self._view = View("")
        self._watched: dict[str, _Watched] = {}
        self._interval_s = _SHORTEST_INTERVAL_S
        self._ping_at = self._stepped_at = 0.0
        self._ask_out_of_reach_at = 0.0
        self._has_changed = False
        self.next_step = 0.0
        self.findings = Findings({})

    def follow(self, view: View, now: float) -> None:
        """Watch the hosts of this view from now on."""
        self._view = view
        self._has_changed = True
        known = self._watched
        self._watched = {}
        # If a new node has got the address of a lost one, the new one comes last and wins.
        for host in sorted(view.hosts, key=lambda host: host.ready):
            if host.name == view.node or not host.addresses:
                continue
            watched = known.get(host.addresses[0])
            if watched is None or watched.host.name != host.name:
                watched = _Watched(host)
            watched.host = host
            self._watched[watched.address] = watched
            silence = watched.silence
            if silence.old_pods:
                silence.old_pods &= view.pods_on(host.name)
                if not silence.old_pods:
                    silence.use_at = min(silence.use_at, now + _SETTLE_S)
        self._interval_s = max(_SHORTEST_INTERVAL_S, len(self._watched) / _PINGS_PER_S)

    def receive_echo(self, address: str, now: float, *, has_rules: bool = False) -> None:
        """``has_rules``: the reply came from the rules of a detour."""
        if (watched := self._watched.get(address)) is None:
            return
        watched.detector.receive_advert(self._interval_s, now)
        watched.detector.host_answers = True
        if watched.avoid_at < now + _PATIENCE_S:
            self._note_false_alarm(watched, now)
        watched.avoid_at = math.inf
        if watched.missing_s is not None:
            watched.noticed_at = now + (_NOTICED_S if watched.missing_s >= _STALL_S else _STEADY_S)
            watched.missing_s = None
        if watched.state in (HostState.SILENT, HostState.DEAD):
            self._return(watched, now, has_lost_rules=watched.had_rules and not has_rules)
        elif watched.state is not HostState.ALIVE and (
            watched.state is not HostState.RETURNING or now >= watched.silence.use_at
        ):
            watched.silence.old_pods = frozenset()
            self._set(watched, HostState.ALIVE)
        watched.had_rules = has_rules

    def _return(self, watched: _Watched, now: float, *, has_lost_rules: bool) -> None:
        """Only lost rules show a boot.

        Without that proof we use the pods again, as kube-proxy would.
        """
        silence = watched.silence
        is_false_alarm = now - silence.began < _REBOOT_S
        if is_false_alarm:
            self._note_false_alarm(watched, now)
        silence.has_booted |= has_lost_rules and not is_false_alarm
        if silence.has_booted:
            silence.use_at = now + (_LONGEST_RETURN_S if silence.old_pods else _SETTLE_S)
        else:
            silence.old_pods = frozenset()
            silence.use_at = now + _STEADY_S
        self._set(watched, HostState.RETURNING)

    def asked_neighbor(self, address: str) -> None:
        """The question has left. It cannot if this node has no route to the host."""
        self._watched[address].silence.neighbor_questions += 1

    def receive_neighbor_answer(self, address: str, now: float) -> None:
        if (watched := self._watched.get(address)) and watched.state in (
            HostState.SILENT,
            HostState.OUT_OF_REACH,
        ):
            watched.silence.neighbor_answered = True
            if now - watched.silence.began < _REBOOT_S:
                watched.silence.old_pods = frozenset()

    def step(self, now: float) -> DueProbes:
        """Bring ``findings`` up to date."""
        questions = DueProbes([], [])
        asks_all = now >= self._ping_at
        if asks_all:
            self._ping_at = now + self._interval_s
        self.next_step = self._ping_at
        # Time in which this process did not run proves nothing.
        elapsed_s = min(now - self._stepped_at, 2 * self._interval_s)
        self._stepped_at = now
        for address, watched in self._watched.items():
            if watched.missing_s is not None:
                watched.missing_s += elapsed_s
            if self._is_late(watched, now) or asks_all:
                questions.pings.append(address)
            if now >= watched.avoid_at:
                self._fall_silent(watched, now)
        # First, so that a node that is cut off does not ask for all others by broadcast.
        self._conclude()
        silences = self._silences(now)
        questions.neighbors.extend(self._examine_silent_hosts(silences.expired, now))
        questions.neighbors.extend(self._examine_hosts_out_of_reach(silences, now))
        self._conclude()
        if silences != self.findings.silences:
            self.findings = self.findings._replace(silences=silences)
        return questions

    def _examine_silent_hosts(self, expired: frozenset[str], now: float) -> Iterator[str]:
        """Yields the addresses that are due for the second kind of question."""
        for address, watched in self._watched.items():
            if watched.state is not HostState.SILENT:
                continue
            if now >= watched.silence.ask_at:
                watched.silence.ask_at = now + min(1.0, self._reset_after_s / _NEIGHBOR_QUESTIONS)
                yield address
            # A host that often loses pings is avoided late, and still needs time to answer.
            if watched.host.name in expired and now >= watched.silence.judge_at:
                self._judge(watched)

    def _examine_hosts_out_of_reach(self, silences: Silences, now: float) -> Iterator[str]:
        """Yields at most one address for the second kind of question.

        An answer shows that only pings are dropped.
        """
        doubtful = []
        # One answer is enough for all. One by one, the first hosts would get the connections of the
        # whole cluster.
        only_pings_are_lost = any(
            watched.state is HostState.OUT_OF_REACH
            and watched.silence.neighbor_answered
            and watched.host.name in silences.expired
            for watched in self._watched.values()
            if not watched.silence.is_given_up
        )
        for watched in self._watched.values():
            silence = watched.silence
            if watched.state is not HostState.OUT_OF_REACH or silence.is_given_up:
                continue
            has_expired = watched.host.name in silences.expired
            if only_pings_are_lost:
                self._set(watched, HostState.UNKNOWN)
            elif has_expired and silence.neighbor_questions > 1:
                # The last question may have left just now.
                silence.is_given_up = True
                self._has_changed = True
            elif watched.host.name in silences.overdue and not silence.neighbor_answered:
                doubtful.append(watched)
        if doubtful and now >= self._ask_out_of_reach_at:
            self._ask_out_of_reach_at = now + _OUT_OF_REACH_PAUSE_S
            chosen = min(doubtful, key=lambda watched: watched.silence.ask_at)
            chosen.silence.ask_at = now
            yield chosen.address

    def _is_late(self, watched: _Watched, now: float) -> bool:
        """Whether the failure detector wants another ping now."""
        asks = False
        due = watched.detector.next_timer()
        if due is not None and due <= now:
            asks, verdict = watched.detector.handle_timer(now)
            due = watched.detector.next_timer()
            if verdict:
                watched.missing_s = 0.0
                is_unreliable = (
                    sum(now - at < _REMEMBER_S for at in watched.false_alarms) >= _FALSE_ALARMS
                )
                watched.avoid_at = now + _PATIENCE_S if is_unreliable else now
        if due is not None and due < self.next_step:
            self.next_step = due
        return asks

    def _note_false_alarm(self, watched: _Watched, now: float) -> None:
        watched.false_alarms = [*watched.false_alarms, now][-_FALSE_ALARMS:]

    def _fall_silent(self, watched: _Watched, now: float) -> None:
        before = watched.silence
        watched.silence = _Silence(now, self._view.pods_on(watched.host.name))
        if before.old_pods:  # The link of a host that is starting may go down once more.
            watched.silence.began = before.began
            watched.silence.has_booted = before.has_booted
        watched.avoid_at = math.inf
        self._set(watched, HostState.SILENT)

    def _judge(self, watched: _Watched) -> None:
        """Decides what a silence of ``resetAfter`` means.

        If no question could leave this node, only Kubernetes can confirm a death.
        """
        if watched.silence.neighbor_answered:
            self._set(watched, HostState.UNKNOWN)
        elif watched.silence.neighbor_questions or not watched.host.ready:
            self._set(watched, HostState.DEAD)

    def _silences(self, now: float) -> Silences:
        hosts = self._watched.values()
        lengths = {
            watched.host.name: watched.missing_s
            for watched in hosts
            if watched.missing_s is not None
        }
        return Silences(
            missing=frozenset(lengths),
            overdue=frozenset(name for name, length_s in lengths.items() if length_s >= _STALL_S),
            expired=frozenset(
                name for name, length_s in lengths.items() if length_s >= self._reset_after_s
            ),
            ended=frozenset(
                watched.host.name
                for watched in hosts
                if watched.missing_s is None and now < watched.noticed_at
            ),
        )

    def _set(self, watched: _Watched, state: HostState) -> None:
        watched.state = state
        self._has_changed = True

    def _conclude(self) -> None:
        """A node to which most others are silent suspects itself.

        One silent host is never most, or two nodes could not help each other.
        """
        if not self._has_changed:
            return
        self._has_changed = False
        hosts = self._watched.values()
        answering = sum(
            watched.state in (HostState.ALIVE, HostState.RETURNING) for watched in hosts
        )
        # If Kubernetes has lost a host too, its silence is no sign of a fault here.
        silent = [
            watched
            for watched in hosts
            if watched.state in (HostState.SILENT, HostState.OUT_OF_REACH) and watched.host.ready
        ]
        is_isolated = len(silent) > max(1, answering)
        if is_isolated:
            for watched in silent:
                watched.state = HostState.OUT_OF_REACH
        returning = [watched for watched in hosts if watched.state is HostState.RETURNING]
        booted = frozenset(watched.host.name for watched in returning if watched.silence.has_booted)
        out_of_reach = [watched for watched in hosts if watched.state is HostState.OUT_OF_REACH]
        given_up = frozenset(
            watched.host.name for watched in out_of_reach if watched.silence.is_given_up
        )
        states = {watched.host.name: watched.state for watched in hosts}
        # ``step`` keeps the silences up to date. The answers stay empty here, because the prober
        # adds those of ``plan/calls`` to a copy.
        findings = Findings(
            states, is_isolated, silences=self.findings.silences, booted=booted, given_up=given_up
        )
        if findings != self.findings:
            self.findings = findings
