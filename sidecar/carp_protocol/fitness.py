"""The *fitness* of a member: whether it is able to serve clients. The election compares it first.

Theory of operation
===================

There are three levels. From best to worst, a member can serve, is recovering, or cannot serve.
Demotions, priorities and earlier handovers only order the members of one level. Demotions alone
could not express this order, because an administrator who demotes a healthy host chooses from the
same numbers as a failing health check.

A host that only some clients can reach is on the same level as one that is recovering. It therefore
never loses the addresses to a host whose service is down, because then no client would be served.

Each source of problems, such as the health checks or the host's network, reports a ``Fitness``, and
the member has the worst of them. The packets of Strict mode carry the fitness. Those of Compatible
mode do not, so its members compare only demotions.
"""

from collections.abc import Iterable
from enum import Enum
from functools import cached_property

FAILING_DEMOTION = 128
"""Failing health checks whose demotions add up to this make the member FAILING.

It is also the default demotion of a check. A smaller sum only expresses which host the user
prefers, unless a failing check is ``critical``.
"""
MAX_DELIBERATE_DEMOTION = 200
"""The highest demotion that a cordon or maintenance configures. The agent's faults are above it."""


class Fitness(Enum):
    """Whether a member can serve. The values 1 to 4 are those in a packet."""

    ABLE = 1
    RECOVERING = 2
    """The member's health checks pass again after flapping, but are still on probation."""
    FAILING = 3
    """The member cannot serve, because its health checks fail or have not passed yet."""
    UNREACHABLE = 4
    """The member cannot serve, because clients would not reach its host."""
    LIMITED = 5
    """Only some clients would reach the host. The status reports this as ``UNREACHABLE``."""
    TIMING_OUT = 6
    """The health checks fail, but only by timing out. The status reports this as ``FAILING``."""

    @classmethod
    def named(cls, name: object) -> "Fitness":
        """Return the fitness with this name from a status.

        The status of a member that can serve reports no fitness, so a missing or unknown name gives
        ``ABLE``.
        """
        return cls.__members__.get(str(name).upper(), cls.ABLE)

    @cached_property
    def level(self) -> int:
        """The level in the election, where 0 is the best.

        ``FAILING`` and ``UNREACHABLE`` are equally bad.
        """
        return _LEVELS[self]

    @property
    def is_unable(self) -> bool:
        """Whether some or all clients would not be served."""
        return self in (Fitness.FAILING, Fitness.TIMING_OUT) or self.is_about_host

    @property
    def is_about_host(self) -> bool:
        """Whether the member is unfit because of its host's network, rather than a service."""
        return self in (Fitness.UNREACHABLE, Fitness.LIMITED)

    def describe(self, member: str) -> str:
        """Return a description for messages, with ``member`` as the name of the member."""
        return _DESCRIPTIONS[self].format(member)


_LEVELS = {
    Fitness.ABLE: 0,
    Fitness.RECOVERING: 1,
    Fitness.LIMITED: 1,
    Fitness.TIMING_OUT: 2,
    Fitness.FAILING: 2,
    Fitness.UNREACHABLE: 2,
}
_BEST_TO_WORST = tuple(_LEVELS)
_DESCRIPTIONS = {
    Fitness.ABLE: "{} can serve",
    Fitness.RECOVERING: "a health check on {} is still recovering",
    Fitness.TIMING_OUT: "a health check does not pass on {}",
    Fitness.FAILING: "a health check does not pass on {}",
    Fitness.UNREACHABLE: "clients would not reach {}",
    Fitness.LIMITED: "some clients would not reach {}",
}


def worst(causes: Iterable[Fitness]) -> Fitness:
    """Return the worst of the values, or ABLE if there are none."""
    return max(causes, key=_BEST_TO_WORST.index, default=Fitness.ABLE)


def is_fitter(one: Fitness | None, other: Fitness | None) -> bool:
    """Return whether ``one`` is on a better level than ``other``.

    None stands for a member that does not report its fitness, and is neither better nor worse than
    any other.
    """
    return one is not None and other is not None and one.level < other.level


def fitness_of_checks(failing: int, recovering: int, timing_out: int = 0) -> Fitness:
    """Return the fitness that follows from the demotions of a member's health checks.

    Each argument is the sum of the demotions of the checks with that status.
    """
    if failing >= FAILING_DEMOTION:
        return Fitness.FAILING
    if failing + timing_out >= FAILING_DEMOTION:
        return Fitness.TIMING_OUT
    if failing + timing_out + recovering >= FAILING_DEMOTION:
        return Fitness.RECOVERING
    return Fitness.ABLE


def handover_error(
    master: Fitness, successor: Fitness | None, demotion: int, name: str, *, prepares: bool
) -> str:
    """Return why a planned handover must not go to this successor, or an empty string if it may.

    ``demotion`` and ``name`` are those of the successor. Pass ``prepares`` if the successor starts
    its service only for the handover, in which case its health checks cannot pass beforehand.
    """
    if prepares and not (successor and successor.is_about_host):
        return ""
    if successor is None:
        if demotion < FAILING_DEMOTION:
            return ""
        return (
            f"{name} is demoted by {demotion}, and its version does not report whether it can serve"
        )
    return successor.describe(name) if successor.is_unable or is_fitter(master, successor) else ""
