"""Keeps the groups of a *sync group* on one host, by sharing their demotions.

A demotion is compared before the priority, so a demoted master loses its addresses to a host that
is demoted less.

Theory of operation
===================

Suppose that two routers have one virtual address in each of two networks. If one router loses a
link, both addresses have to move. Like the CARP of the BSDs, we use demotions for this: whatever
keeps a host from serving one group also demotes it in the other groups. The other host then takes
over each group by the ordinary election. Nothing is negotiated, and if no other host is better,
each address stays where it still works.

Groups can also come *apart* although no host has a fault, for example because a single group was
restarted or lost some adverts. A host that is master of some groups but not of the first one then
demotes itself by one, so that those groups move to the master of the first group. All other hosts
ignore this small demotion and do not preempt in these groups. Otherwise an address would move back
and forth between them.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from carp_protocol.fitness import Fitness, worst

UNABLE_DEMOTION = 254
"""The demotion that the other groups get if this host cannot serve one group.

It is the maximum, because any host that can serve all groups is better.
"""
APART_DEMOTION = 1
"""The demotion of a host that is master of some groups, but not of the first one."""
MAX_ORDINARY_DEMOTION = UNABLE_DEMOTION - APART_DEMOTION - 1
"""The cap on the sum of all other demotions, so that the two above still raise the total."""
SHARED_DEMOTION_NAME = "sync-group"
"""The name of the demotion that a group gets from the others."""
_GRACE_INTERVALS = 5
_GRACE_S = 1.0
"""How long groups may be apart before the host demotes itself.

Each group notices a dead master on its own, so one may move a few intervals before another.
"""


class SyncedGroupState(NamedTuple):
    """The state of one group of a sync group on this host."""

    demotions: Mapping[str, int]
    """The group's own demotions by name, without the shared one."""
    unable: bool
    """Whether this host cannot be master, because it has no link, is out of the election, or its
    kernel refused the addresses.
    """
    is_master: bool
    follows: bool
    """Whether another host is master."""
    fitness: Fitness = Fitness.ABLE
    """Whether this host can serve the group, without the effect of the other groups."""
    has_just_lost: bool = False
    """Whether this host has just stepped down for another master."""


class SyncGroup:
    """Computes the shared demotions of one sync group on this host. It is not thread-safe."""

    def __init__(self) -> None:
        self._give_way_at: float | None = None

    def shared_demotions(
        self, situations: Sequence[SyncedGroupState], interval_s: float, now: float
    ) -> list[int]:
        """Return for each group in ``situations`` the demotion that it gets from the others.

        ``situations`` has the state of each group, and has to be in the same order on all hosts.
        ``interval_s`` is their longest advertisement interval, and ``now`` is a reading of a
        monotonic clock. Demotions with the same name have the same cause, such as maintenance of
        the host, so they count once.
        """
        largest_by_name: dict[str, int] = {}
        for group in situations:
            for name, amount in group.demotions.items():
                largest_by_name[name] = max(amount, largest_by_name.get(name, 0))
        total = _capped_sum(largest_by_name)
        for_being_apart = self._demotion_for_being_apart(situations, interval_s, now)
        unable_groups = sum(group.unable for group in situations)
        shared = []
        for group in situations:
            is_another_unable = unable_groups > int(group.unable)
            # A group already has its own demotions, so it gets only the rest. All groups then have
            # the same total.
            rest = total - _capped_sum(group.demotions)
            shared.append(UNABLE_DEMOTION if is_another_unable else rest + for_being_apart)
        return shared

    def _demotion_for_being_apart(
        self, situations: Sequence[SyncedGroupState], interval_s: float, now: float
    ) -> int:
        """Return the demotion for being master of some groups, but not of the first one."""
        is_apart = situations[0].follows and any(group.is_master for group in situations)
        if not is_apart:
            self._give_way_at = None
            return 0
        if situations[0].has_just_lost:
            # The master of the first group is alive and has won, so waiting would change nothing.
            self._give_way_at = now
        elif self._give_way_at is None:
            self._give_way_at = now + _GRACE_S + _GRACE_INTERVALS * interval_s
        return APART_DEMOTION if now >= self._give_way_at else 0


def shared_fitness(situations: Sequence[SyncedGroupState]) -> Fitness:
    """Return the worst fitness of the groups, which applies to all of them.

    Otherwise one group could move to a fitter host on its own.
    """
    return worst(map(_fitness_for_others, situations))


def _fitness_for_others(group: SyncedGroupState) -> Fitness:
    # ``UNREACHABLE`` makes the successor wait for a return, so a planned exit must not cause it.
    return worst([group.fitness, Fitness.FAILING]) if group.unable else group.fitness


def _capped_sum(demotions: Mapping[str, int]) -> int:
    return min(MAX_ORDINARY_DEMOTION, sum(demotions.values()))
