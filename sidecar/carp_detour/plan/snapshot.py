"""What this node has found out about the other hosts."""

__all__ = ["PathResults", "ProbeResults", "Silences", "Verdicts"]

from collections.abc import Mapping
from types import MappingProxyType
from typing import NamedTuple

from carp_detour.plan.claims import Claims


class PathResults(NamedTuple):
    """Addresses of hosts.

    One that is in neither set is not tried, or has not been tried long enough.
    """

    reached: frozenset[str] = frozenset()
    """Packets with a foreign source address get there and back."""
    filtered: frozenset[str] = frozenset()
    """They do not, or no packet does."""


class ProbeResults(NamedTuple):
    """Addresses of hosts, by what their rules have answered to the calls of ``plan/calls``.

    A silence changes nothing here.
    """

    in_ring: frozenset[str] = frozenset()
    """Their last reply came from the rules of a ring."""
    reached: frozenset[str] = frozenset()
    filtered: frozenset[str] = frozenset()
    """These two are the ``PathResults`` for clients in the network of the InternalIPs."""
    other_networks: Mapping[str, PathResults] = MappingProxyType({})
    """For clients in other networks, by the address that this node has there."""
    claims: Mapping[str, Claims] = MappingProxyType({})

    def trials(self, source: str) -> PathResults:
        """``source``: as in ``View.sources``."""
        return (
            self.other_networks.get(source, PathResults())
            if source
            else PathResults(self.reached, self.filtered)
        )


class Silences(NamedTuple):
    """Names of hosts, by how long they have not answered.

    Unlike a verdict, this does not depend on whose fault it is.
    """

    missing: frozenset[str] = frozenset()
    """They have missed five pings in a row."""
    overdue: frozenset[str] = frozenset()
    """Those of the missing whose silence is longer than a stall."""
    expired: frozenset[str] = frozenset()
    """Those of the overdue whose silence has lasted for ``resetAfter``."""
    ended: frozenset[str] = frozenset()
    """They answer again, but other nodes may not have noticed that yet."""


class Verdicts(NamedTuple):
    """Names of hosts.

    One that is in no set is unknown: it has never answered, or its silence proves nothing.
    """

    alive: frozenset[str] = frozenset()
    """They answer now. This host is not among them."""
    dead: frozenset[str] = frozenset()
    """They have stopped answering.

    This may be a false alarm, so nothing that follows from it may break a connection.
    """
    certain: frozenset[str] = frozenset()
    """Those of the dead whose connections may be reset."""
    returning: frozenset[str] = frozenset()
    """Those of the living that were dead, and whose pods may not run yet."""
    answers: ProbeResults = ProbeResults()
    silences: Silences = Silences()
    booted: frozenset[str] = frozenset()
    """Those of the returning that have started again, and so have lost all their connections."""
    out_of_reach: frozenset[str] = frozenset()
    """They fell silent together with most others.

    The fault may be here, but their pods are of no use to this node either way.
    """
    given_up: frozenset[str] = frozenset()
    """Those out of reach whose connections may be reset, by the same proof that makes a death
    certain.
    """

    @property
    def avoided(self) -> frozenset[str]:
        """Their pods get no new connections."""
        return self.dead | self.returning
