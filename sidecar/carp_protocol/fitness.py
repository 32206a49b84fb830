"""Who can serve. This order comes before demotions, priorities and earlier handovers.

Theory of operation
===================

A member that can serve beats one that is recovering, and that beats one that cannot serve. Demotions only order the members of one
level. They cannot express this order by themselves, because a person who demotes a sound host chooses from the same numbers.

A host that only some clients reach is as good as one that is recovering. So it never loses the
addresses to a host whose service is down, where no client would be served.

Each source of trouble, such as the health checks or the state of the host, reports a ``Fitness``, and the worst one is that of the
member. Strict packets carry it. carp(4) and earlier versions send none, and only demotions count against such a member.
"""

__all__ = [
    "FAILING_DEMOTION",
    "Fitness",
    "fitness_of_checks",
    "handover_error",
    "is_fitter",
    "worst",
]

from collections.abc import Iterable
from enum import Enum

FAILING_DEMOTION = 128
"""The default demotion of a health check. Checks that add up to less only express which host the user prefers."""


class Fitness(Enum):
    """Whether a member can serve. The values 1 to 4 are those in a packet."""

    ABLE = 1
    RECOVERING = 2
    """Its checks pass again, but they have failed so often that they have to pass for longer."""
    FAILING = 3
    """It cannot serve, because its checks fail or have not passed yet."""
    UNREACHABLE = 4
    """It cannot serve, because clients would not reach its host."""
    LIMITED = 5
    """Only some clients would reach its host. The status reports this as UNREACHABLE."""

    @classmethod
    def named(cls, name: object) -> "Fitness":
        """From a status, in which a member that can serve, or one of an earlier version, has none."""
        return cls.__members__.get(str(name).upper(), cls.ABLE)

    @property
    def level(self) -> int:
        """The place in the order, and 0 is the best. FAILING and UNREACHABLE are equally bad."""
        return _LEVELS[self]

    @property
    def is_unable(self) -> bool:
        """Whether some or all clients would not be served."""
        return self is Fitness.FAILING or self.is_about_host

    @property
    def is_about_host(self) -> bool:
        """Whether the cause is the network of the host, which no ``prepare`` repairs."""
        return self in (Fitness.UNREACHABLE, Fitness.LIMITED)

    def describe(self, member: str) -> str:
        """A phrase about the member with this name."""
        return _PHRASES[self].format(member)


_LEVELS = {
    Fitness.ABLE: 0,
    Fitness.RECOVERING: 1,
    Fitness.LIMITED: 1,
    Fitness.FAILING: 2,
    Fitness.UNREACHABLE: 2,
}
_PHRASES = {
    Fitness.ABLE: "{} can serve",
    Fitness.RECOVERING: "a health check on {} is still recovering",
    Fitness.FAILING: "a health check does not pass on {}",
    Fitness.UNREACHABLE: "clients would not reach {}",
    Fitness.LIMITED: "some clients would not reach {}",
}


def worst(causes: Iterable[Fitness]) -> Fitness:
    """The fitness of a member with all these causes."""
    return max(causes, key=lambda fitness: (fitness.level, fitness.value), default=Fitness.ABLE)


def is_fitter(one: Fitness | None, other: Fitness | None) -> bool:
    """Whether ``one`` comes first in the order. None is a member that does not report its fitness, so neither comes first."""
    return one is not None and other is not None and one.level < other.level


def fitness_of_checks(failing: int, recovering: int) -> Fitness:
    """The fitness of a member whose failing and recovering checks demote it by these sums."""
    if failing >= FAILING_DEMOTION:
        return Fitness.FAILING
    return Fitness.RECOVERING if failing + recovering >= FAILING_DEMOTION else Fitness.ABLE


def handover_error(
    master: Fitness, successor: Fitness | None, demotion: int, name: str, *, prepares: bool
) -> str:
    """Why a planned move must not go to the successor with this ``demotion`` and ``name``, a phrase. Empty if it may.

    ``prepares``: the successor starts its service only for the handover, so its checks cannot pass before.
    """
    if prepares and not (successor and successor.is_about_host):
        return ""
    if successor is None:
        return (
            f"{name} is demoted by {demotion}, and its version does not report whether it can serve"
            if demotion >= FAILING_DEMOTION
            else ""
        )
    return successor.describe(name) if successor.is_unable or is_fitter(master, successor) else ""
