"""Decides from the record of a round whether a client hung, or lost its connection without need. It does no I/O.

A connection *depends on* the host that has its socket or its pod, and on the host that holds its NAT entry.

No hang. When such a host has been gone for ``reset_after``, or has given up the connection for good, the client is
reset.

No harm. Every other connection that survives with ``Never`` also survives with the default. A second group on the same
hosts, the *twin*, has ``Never``, the same clients and the same faults. Nothing may reset a silent client of
the twin, or the comparison would prove nothing.

The egress connection of a pod needs no comparison. It survives every fault that leaves its own node running.
"""

__all__ = ["DUE_S", "Absence", "Connection", "Move", "Record", "Violation", "check", "twins_of"]

import math
from dataclasses import dataclass, field
from typing import NamedTuple

RESET_AFTER_S = 3.0
DUE_S = RESET_AFTER_S + 2.0
"""When a client has to be reset. Noticing a death can take an advertisement interval, and ARP retries after 1 s."""
RETURN_S = 0.5
"""How long the others may need to notice that a host is back."""
RACE_S = 0.15
"""The time around a change of state in which a packet may reach either host."""
RETRY_S = 0.2
"""When TCP first repeats a request."""


@dataclass(slots=True)
class Connection:
    """What one client saw. All times are those of the monotonic clock."""

    kind: str
    origin: str
    version: int
    opened_s: float
    is_twin: bool = False
    is_incoming: bool = True
    """False if it leaves through NAT. Nobody is a client of the virtual IP then."""
    is_egress: bool = False
    """Whether a pod on the host ``origin`` has opened it."""
    source: str = ""
    port: int = 0
    depends_on: frozenset[str] = frozenset()
    reset_s: float = math.inf
    hangs: bool = False
    """Whether the client got neither a reset nor the message that each living server sends at the end."""
    survived: bool = False
    """Whether a request after that message was answered."""

    @property
    def is_busy(self):
        """Whether it carries data during the faults."""
        return self.kind in ("downloading", "active")

    @property
    def is_silent(self):
        """Whether it carries no data until the end of the round."""
        return self.kind in ("idle", "waiting")


class Absence(NamedTuple):
    """A time in which a host did not serve its connections. It never ends if the host lost or gave up their state."""

    host: str
    began_s: float
    ended_s: float = math.inf
    only_for: frozenset[str] | None = None
    """Those who could not use the host although it was on the network. None if it was gone altogether."""


class Move(NamedTuple):
    """A host became master of a group, or stopped being master."""

    host: str
    at_s: float
    is_master: bool


@dataclass(slots=True)
class Record:
    """Everything that the rules need to know of a round."""

    connections: list[Connection] = field(default_factory=list)
    absences: list[Absence] = field(default_factory=list)
    moves: list[Move] = field(default_factory=list)
    twin_moves: list[Move] = field(default_factory=list)
    stalls: list[tuple[float, float]] = field(default_factory=list)
    """When a program had to wait for a processor, as the start and the length of each wait."""
    ended_s: float = math.inf
    """When the servers sent their last message."""

    def after(self, start_s, length_s):
        """Return the moment at which the programs have been able to run for ``length_s`` since ``start_s``."""
        end_s = start_s + length_s
        for began_s, stall_s in sorted(self.stalls):
            if began_s <= end_s:
                end_s += max(0.0, began_s + stall_s - max(began_s, start_s))
        return end_s


class Violation(NamedTuple):
    rule: str
    what: str
    connection: Connection


def check(record):
    """Return the violations of a round."""
    return [
        Violation(rule, what, connection)
        for connection in record.connections
        for rule, evaluate in ([("Never", _woken)] if connection.is_twin else [("No hang", _hang), ("No harm", _harm)])
        if (what := evaluate(record, connection))
    ]


def _woken(record, connection):
    return "reset although it was silent" if connection.is_silent and connection.reset_s < record.ended_s else ""


def _absences(record, connection):
    """Return the absences of the hosts that the connection depends on, since it was opened."""
    return [
        absence
        for absence in record.absences
        if absence.host in connection.depends_on and absence.began_s >= connection.opened_s
    ]


def _hang(record, connection):
    if not connection.is_incoming:
        return ""
    if connection.hangs:
        return "lost, but never reset"
    for absence in _absences(record, connection):
        is_gone = absence.only_for is None and absence.host != connection.origin
        if is_gone and record.after(absence.began_s, DUE_S) < min(absence.ended_s, connection.reset_s):
            return f"not reset within {DUE_S:g} s after {absence.host} had gone"
    return ""


def _harm(record, connection):
    if connection.survived or any(_is_loss(record, connection, one) for one in _absences(record, connection)):
        return ""
    if connection.is_egress:
        return "lost, although its pod lives"
    twins = twins_of(record, connection)
    return "lost, but kept with Never" if twins and all(twin.survived for twin in twins) else ""


def _is_loss(record, connection, absence):
    """Return whether the absence entitles kubecarp to reset the connection."""
    path = {connection.origin, *connection.depends_on}
    is_affected = len(path) > 1 if absence.only_for is None else bool(absence.only_for & path)
    is_long = record.after(absence.ended_s, RETURN_S) - absence.began_s >= RESET_AFTER_S
    return is_affected and is_long and absence.began_s - RACE_S <= connection.reset_s


def twins_of(record, connection):
    """Return the connections of the twin that differ from this one in nothing but ``reset_after``.

    The groups hold separate elections. If these went differently, or if chance decided which host got a packet, a
    different outcome says nothing about the setting.
    """

    def history(moves):
        return [(move.host, move.is_master) for move in sorted(moves) if move.at_s >= connection.opened_s]

    def traits(one):
        return one.kind, one.origin, one.version, one.opened_s, one.is_incoming, one.depends_on

    if history(record.moves) != history(record.twin_moves):
        return []
    # If the answer to an outgoing request misses its gateway, the server is reset. Only a retry tells the client.
    delays_s = (0,) if connection.is_incoming else (0, RETRY_S)
    if connection.is_busy and any(_is_race(record, connection.reset_s - delay_s) for delay_s in delays_s):
        return []
    return [one for one in record.connections if one.is_twin and traits(one) == traits(connection)]


def _is_race(record, at_s):
    """Return whether more than one host was master of either group at about this moment."""
    masters = set()
    for moves in (record.moves, record.twin_moves):
        before = {move.host: move.is_master for move in sorted(moves) if move.at_s < at_s - RACE_S}
        masters |= {host for host, is_master in before.items() if is_master}
        masters |= {move.host for move in moves if abs(move.at_s - at_s) <= RACE_S}
    return len(masters) > 1
