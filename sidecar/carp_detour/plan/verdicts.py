"""What this node has found out about the other hosts."""

__all__ = ["Answers", "Verdicts"]

from typing import NamedTuple


class Answers(NamedTuple):
    """Addresses of hosts, by what their rules have answered to the calls of ``plan/calls``."""

    in_ring: frozenset[str] = frozenset()
    """Their last reply came from the rules of a ring. A silence changes nothing here."""
    reached: frozenset[str] = frozenset()
    """They receive packets that this node sends with a foreign source address."""
    filtered: frozenset[str] = frozenset()
    """They do not, or they receive nothing at all. An address that is in neither set has not been tried long enough."""


class Verdicts(NamedTuple):
    """Names of hosts. One that is in no set is unknown: it has never answered, or its silence proves nothing."""

    alive: frozenset[str] = frozenset()
    """They answer now. This host is not among them."""
    dead: frozenset[str] = frozenset()
    """They have stopped answering. This may be a false alarm, so nothing that follows from it may break a connection."""
    certain: frozenset[str] = frozenset()
    """Those of the dead whose connections may be reset."""
    returning: frozenset[str] = frozenset()
    """Those of the living that were dead, and whose pods may not run yet."""
    answers: Answers = Answers()

    @property
    def avoided(self) -> frozenset[str]:
        """Their pods get no new connections."""
        return self.dead | self.returning
