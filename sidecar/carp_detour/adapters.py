"""Keeps the detour's Python names of earlier versions working.

The records ``Findings``, ``Verdicts`` and ``Silences`` forward unknown attributes to an equivalent
``HostSnapshot``, so the detour's functions accept them. The subclasses here return or pass one of
these records in place of a snapshot.

The detour itself never imports this module. It is reached only through the table in
``carp_compat/old_imports.py``.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Any, NamedTuple, cast

from carp_common.detour_view import View
from carp_detour.forward.ring import Ring
from carp_detour.liveness.claims import bit_of
from carp_detour.liveness.hosts import HostMonitor
from carp_detour.liveness.prober import HostProber
from carp_detour.liveness.snapshot import HostSnapshot, HostState, HostStatus, ProbeResults, Silence
from carp_detour.loop import DetourLoop
from carp_detour.part import Part


class Silences(NamedTuple):
    """The names of the hosts in each stage of ``Silence``.

    ``missing`` includes the hosts in ``overdue``, and ``overdue`` includes those in ``expired``.
    """

    missing: frozenset[str] = frozenset()
    overdue: frozenset[str] = frozenset()
    expired: frozenset[str] = frozenset()
    ended: frozenset[str] = frozenset()


class Verdicts(NamedTuple):
    """The names of the hosts by state, as overlapping sets."""

    alive: frozenset[str] = frozenset()
    """The hosts whose ``HostState`` is ``ALIVE`` or ``RETURNING``."""
    dead: frozenset[str] = frozenset()
    """The hosts whose ``HostState`` is ``SILENT`` or ``DEAD``."""
    certain: frozenset[str] = frozenset()
    """The hosts whose ``HostState`` is ``DEAD``."""
    returning: frozenset[str] = frozenset()
    answers: ProbeResults = ProbeResults()
    """The results of the probes, as in ``HostSnapshot.probes``."""
    silences: Silences = Silences()
    booted: frozenset[str] = frozenset()
    """The hosts for which ``HostStatus.has_rebooted`` is true."""
    out_of_reach: frozenset[str] = frozenset()
    given_up: frozenset[str] = frozenset()
    """The hosts for which ``HostStatus.is_given_up`` is true."""

    @property
    def avoided(self) -> frozenset[str]:
        """The hosts whose pods get no new connections."""
        return self.dead | self.returning

    def __getattr__(self, name: str) -> Any:
        states = (
            dict.fromkeys(self.alive, HostState.ALIVE)
            | dict.fromkeys(self.out_of_reach, HostState.OUT_OF_REACH)
            | dict.fromkeys(self.returning, HostState.RETURNING)
            | dict.fromkeys(self.dead, HostState.SILENT)
            | dict.fromkeys(self.certain, HostState.DEAD)
        )
        findings = Findings(states, False, self.answers, self.silences, self.booted, self.given_up)
        return getattr(_to_snapshot(findings), name)


class Findings(NamedTuple):
    """The state of each host, with the other facts as sets of names."""

    states: dict[str, HostState]
    isolated: bool = False
    answers: ProbeResults = ProbeResults()
    silences: Silences = Silences()
    booted: frozenset[str] = frozenset()
    given_up: frozenset[str] = frozenset()

    def named(self, *wanted: HostState) -> frozenset[str]:
        """Return the names of the hosts that are in one of these states."""
        return frozenset(name for name, state in self.states.items() if state in wanted)

    @property
    def verdicts(self) -> Verdicts:
        """The same facts as ``Verdicts``."""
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

    def __getattr__(self, name: str) -> Any:
        return getattr(_to_snapshot(self), name)


class Hosts(HostMonitor):
    """A ``HostMonitor`` that also offers its snapshot as ``findings``."""

    @property
    def findings(self) -> Findings:
        return _to_findings(self.snapshot)

    @findings.setter
    def findings(self, findings: Findings) -> None:
        self.snapshot = _to_snapshot(findings)


class Prober(HostProber):
    """A ``HostProber`` that also offers its snapshot as ``findings``."""

    @property
    def findings(self) -> Findings | None:
        return None if self.snapshot is None else _to_findings(self.snapshot)

    @findings.setter
    def findings(self, findings: Findings | None) -> None:
        self.snapshot = None if findings is None else _to_snapshot(findings)


class Loop(DetourLoop):
    """A ``DetourLoop`` that passes ``Verdicts`` to its parts."""

    def _update_part(self, part: Part, view: View, snapshot: HostSnapshot) -> None:
        part.update(view, cast("HostSnapshot", _to_findings(snapshot).verdicts))


def addresses_with_lost_connections(before: Ring, now: Ring) -> frozenset[bytes]:
    """Return the addresses whose clients may have lost their connection between two rings."""
    abandoned = {
        address
        for address, node in now.lost - before.lost
        if node in before.claimants.get(address, ())
    }
    return (before.awaited | abandoned) - now.awaited


def unambiguous_bits(addresses: Iterable[bytes]) -> int:
    """Return the mask of the claim bits that represent exactly one of the addresses."""
    uses = Counter(map(bit_of, addresses))
    return sum(bit for bit, count in uses.items() if count == 1)


def _to_snapshot(findings: Findings) -> HostSnapshot:
    silences = (
        dict.fromkeys(findings.silences.ended, Silence.ENDED)
        | dict.fromkeys(findings.silences.missing, Silence.MISSING)
        | dict.fromkeys(findings.silences.overdue, Silence.OVERDUE)
        | dict.fromkeys(findings.silences.expired, Silence.EXPIRED)
    )
    hosts = {
        name: HostStatus(
            state=findings.states.get(name, HostState.UNKNOWN),
            silence=silences.get(name, Silence.NONE),
            has_rebooted=name in findings.booted,
            is_given_up=name in findings.given_up,
        )
        for name in (*findings.states, *silences)
    }
    return HostSnapshot(hosts, findings.isolated, findings.answers)


def _to_findings(snapshot: HostSnapshot) -> Findings:
    return Findings(
        states={name: status.state for name, status in snapshot.hosts.items()},
        isolated=snapshot.isolated,
        answers=snapshot.probes,
        silences=Silences(
            missing=snapshot.silent_at_least(Silence.MISSING),
            overdue=snapshot.silent_at_least(Silence.OVERDUE),
            expired=snapshot.silent_at_least(Silence.EXPIRED),
            ended=snapshot.hosts_where(lambda host: host.silence is Silence.ENDED),
        ),
        booted=snapshot.hosts_where(lambda host: host.has_rebooted),
        given_up=snapshot.hosts_where(lambda host: host.is_given_up),
    )
