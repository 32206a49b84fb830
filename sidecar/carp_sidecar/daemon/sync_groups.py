"""The sync groups of this host. Each group is demoted for the troubles of the others. ``carp_protocol.sync_group`` decides."""

__all__ = ["SyncGroups"]

import asyncio
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from functools import partial

from carp_protocol.effects import State
from carp_protocol.fitness import Fitness
from carp_protocol.sync_group import UNABLE_DEMOTION, SyncedGroupState, SyncGroup, shared_fitness
from carp_sidecar.group.runner import SYNC_GROUP, GroupRunner
from carp_sidecar.runtime.timers import IdleQueue


class SyncGroups:
    """Looks at a sync group when something happened to one of its groups, and now and then."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        idle_queue: IdleQueue,
        runners: Callable[[], Iterable[GroupRunner]],
    ) -> None:
        self._loop, self._idle_queue = loop, idle_queue
        self._runners = runners
        self._known: defaultdict[str, SyncGroup] = defaultdict(SyncGroup)
        self._due: set[str] = set()

    def changed(self, name: str) -> None:
        """A group of this sync group may have another state. All changes of one moment are handled together."""
        if name and name not in self._due:
            self._due.add(name)
            self._idle_queue.call(partial(self._update, name))

    def update(self) -> None:
        """Look at all of them, because a group may have left, or may be apart from the others for too long."""
        for name in {*self._known, *(runner.config.sync_group for runner in self._runners())}:
            self.changed(name)

    async def find_member(self, runner: GroupRunner, name: str) -> None:
        """Put the member with this address or id on record, in this group and in those that would follow it."""
        await runner.succession.call_backups(partial(runner.succession.peer_id, name))
        followers = [other.succession for other in self.tied_to([runner])]
        if followers and (member_id := runner.succession.peer_id(name)):
            rank = runner.succession.advskew_of(member_id)
            await asyncio.gather(
                *(
                    follower.call_backups(partial(follower.peer_with, rank))
                    for follower in followers
                )
            )

    async def hand_over(
        self, runner: GroupRunner, successor_id: int, *, force: bool = False
    ) -> str:
        """Hand a group over, and with it the others of its sync group. ``successor_id``: to this member of it; 0: to the best one.

        Returns why not, a sentence; empty: it has begun. ``force``: also to a member that cannot serve.
        """
        if not force and (obstacle := await runner.succession.obstacle(successor_id)):
            advice = "the status of that member has the details, and --force moves the group all the same"
            return f"group {runner.config.name} stays here, because {obstacle}; {advice}"
        others = [
            one
            for one in self._of(runner.config.sync_group)
            if one is not runner and one.engine.state is State.MASTER
        ]
        # The successor has another id in each group, but the same priority. So the other groups find it by that.
        rank = runner.succession.advskew_of(successor_id) if others else None
        moves = [(runner, successor_id)]
        moves += [(one, one.succession.peer_with(rank)) for one in others]

        # No group leaves before the successors of all have prepared, or the sync group could end up on two hosts.
        successors = await asyncio.gather(
            *(one.succession.prepare(chosen) for one, chosen in moves)
        )
        for (one, _), successor in zip(moves, successors, strict=True):
            if successor.problem:
                return f"group {one.config.name} stays here: {successor.problem}"
        for (one, _), successor in zip(moves, successors, strict=True):
            # The checks of a successor that has just prepared may not pass yet. As with ``force``, it gets time for that.
            has_prepared = bool(runner.config.prepare or one.config.prepare)
            one.hand_over(successor.successor_id, force=force or has_prepared)
        return ""

    async def close(self, runners: Collection[GroupRunner], *, for_good: bool = False) -> None:
        """Close these groups. Those of one sync group leave when the successors of all its groups have prepared.

        ``for_good``: they were removed from the configuration, so the rest of their sync group stays here.
        """
        by_name: defaultdict[str, list[GroupRunner]] = defaultdict(list)
        for runner in runners:
            by_name[runner.config.sync_group].append(runner)
        alone = by_name.pop("", [])
        together = (self._close_together(one, for_good=for_good) for one in by_name.values())
        await asyncio.gather(*(runner.close() for runner in alone), *together)

    async def _close_together(self, runners: Sequence[GroupRunner], *, for_good: bool) -> None:
        others = (
            ()
            if for_good
            else (
                other.succession.prepare(demotion=UNABLE_DEMOTION)
                for other in self.tied_to(runners)
            )
        )
        successors = await asyncio.gather(
            *(runner.succession.prepare() for runner in runners), *others
        )
        for runner in runners if for_good else ():
            runner.leave_sync_group()
        await asyncio.gather(
            *(
                runner.close(successor)
                for runner, successor in zip(runners, successors, strict=False)
            )
        )

    def tied_to(self, runners: Collection[GroupRunner]) -> list[GroupRunner]:
        """The other groups in their sync groups, which follow them to another host."""
        names = {runner.config.sync_group for runner in runners} - {""}
        return [
            one for one in self._runners() if one.config.sync_group in names and one not in runners
        ]

    def _of(self, name: str) -> list[GroupRunner]:
        """In an order that is the same on all hosts, which may have different names for a group."""
        return sorted(
            (one for one in self._runners() if name and one.config.sync_group == name),
            key=lambda runner: runner.lowest_address,
        )

    def _update(self, name: str) -> None:
        self._due.discard(name)
        runners = self._of(name)
        if not runners:
            self._known.pop(name, None)
            return
        try:
            self._balance(self._known[name], runners)
        except Exception as error:  # noqa: BLE001 - the breakers log it
            for runner in runners:
                runner.breaker.trip(error)

    def _balance(self, sync_group: SyncGroup, runners: Sequence[GroupRunner]) -> None:
        now = self._loop.time()
        interval_s = max(runner.config.advertisement_interval_s for runner in runners)
        situations = [_situation(runner, now) for runner in runners]
        are_all_strict = all(runner.engine.strict is not None for runner in runners)
        for runner in runners:
            runner.engine.count_fitness(are_all_strict)
            runner.engine.restraint.waits_for_first = (
                runner is not runners[0] and not situations[0].is_master
            )
        amounts = sync_group.shared_demotions(situations, interval_s, now)
        _share(runners, amounts, shared_fitness(situations))


def _share(runners: Sequence[GroupRunner], amounts: Sequence[int], fitness: Fitness) -> None:
    """Demote each group by its amount. A group that already is so is left alone, because each demotion leads here again."""
    for runner, amount in zip(runners, amounts, strict=True):
        demotions = runner.engine.demotions
        if (
            dict(demotions.items()).get(SYNC_GROUP, 0) != amount
            or demotions.fitness_of(SYNC_GROUP) is not fitness
        ):
            runner.demote(SYNC_GROUP, amount, fitness)


def _situation(runner: GroupRunner, now: float) -> SyncedGroupState:
    engine = runner.engine
    refused = now < engine.restraint.refused_until and not engine.state.holds_addresses
    return SyncedGroupState(
        demotions={
            name: amount or 0 for name, amount in engine.demotions.items() if name != SYNC_GROUP
        },
        unable=engine.demotions.excluded or refused or runner.placement.lacks_link,
        is_master=engine.state.holds_addresses,
        follows=engine.state is State.BACKUP and engine.master is not None,
        fitness=engine.demotions.own_fitness,
    )
