"""Groups that fail together: the demotions that the groups of one sync group share on a host.

Theory of operation
===================

Two routers have an address in each of two networks. If one of them loses a link, both addresses have to move. carp(4) does this by
demotion, and so do we: whatever keeps a host from serving one group demotes it in the others as well. The demotion is in the adverts
and counts before the priority, so the other host takes over all of them, with the means that every group has. Nothing is negotiated,
and if no other host is better, each address stays where it still works.

Nothing is wrong with any host if groups came apart because a single one was restarted or lost some adverts. Then the host without the
first group demotes itself by one, so that the others move to the master of the first. Further hosts ignore this demotion, and do not
preempt in the other groups. Otherwise an address would move back and forth between them.
"""

__all__ = [
    "APART_DEMOTION",
    "MAX_ORDINARY_DEMOTION",
    "SHARED_DEMOTION_NAME",
    "UNABLE_DEMOTION",
    "SyncGroup",
    "SyncedGroupState",
    "shared_fitness",
]

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from .fitness import Fitness, worst

UNABLE_DEMOTION = 254
"""How much a group that this host cannot serve demotes the others: as much as possible, because any host that can serve all is better."""
APART_DEMOTION = 1
"""How much a host demotes itself that has other groups, but not the first one."""
MAX_ORDINARY_DEMOTION = UNABLE_DEMOTION - APART_DEMOTION - 1
"""All other demotions together count at most this much, so that the two above always make a difference."""
SHARED_DEMOTION_NAME = "sync-group"
"""The name of the demotion that a group gets from the others."""
_PATIENCE_INTERVALS, _PATIENCE_S = 5, 1.0
"""The members of each group notice a dead master on their own, so one group may move some intervals before the other."""


class SyncedGroupState(NamedTuple):
    """One group, as this host sees it."""

    demotions: Mapping[str, int]
    """Its own by name, without what it shares with others."""
    unable: bool
    """This host cannot be master now: it has no link, or is out of the election, or the kernel refused the addresses."""
    is_master: bool
    follows: bool
    """Another host is master."""
    fitness: Fitness = Fitness.ABLE
    """Its own, without what it shares with others."""


class SyncGroup:
    """Of one host. Not thread-safe; ``now`` is monotonic and in seconds."""

    def __init__(self) -> None:
        self._apart_since: float | None = None

    def shared_demotions(
        self, situations: Sequence[SyncedGroupState], interval_s: float, now: float
    ) -> list[int]:
        """For each group, how much the others demote it. The order has to be the same on all hosts. ``interval_s``: the longest.

        Demotions with one name have one cause, such as maintenance of the host, so they count once.
        """
        largest_by_name: dict[str, int] = {}
        for situation in situations:
            for name, amount in situation.demotions.items():
                largest_by_name[name] = max(amount, largest_by_name.get(name, 0))
        total = _sum(largest_by_name)
        for_being_apart = self._demotion_for_being_apart(situations, interval_s, now)
        unable_groups = sum(situation.unable for situation in situations)
        shared = []
        for situation in situations:
            is_another_unable = unable_groups > int(situation.unable)
            # A group has its own demotions already, so it gets only the rest. Then all groups have the same sum.
            rest = total - _sum(situation.demotions)
            shared.append(UNABLE_DEMOTION if is_another_unable else rest + for_being_apart)
        return shared

    def _demotion_for_being_apart(
        self, situations: Sequence[SyncedGroupState], interval_s: float, now: float
    ) -> int:
        """APART_DEMOTION if this host has been master of some groups for a while, although another host has the first one."""
        is_apart = situations[0].follows and any(situation.is_master for situation in situations)
        if not is_apart:
            self._apart_since = None
            return 0
        if self._apart_since is None:
            self._apart_since = now
        patience_s = _PATIENCE_S + _PATIENCE_INTERVALS * interval_s
        return APART_DEMOTION if now - self._apart_since >= patience_s else 0


def shared_fitness(situations: Sequence[SyncedGroupState]) -> Fitness:
    """All groups have the fitness of the worst one. Otherwise one of them could move to a fitter host alone."""
    return worst(Fitness.UNREACHABLE if one.unable else one.fitness for one in situations)


def _sum(demotions: Mapping[str, int]) -> int:
    return min(MAX_ORDINARY_DEMOTION, sum(demotions.values()))
