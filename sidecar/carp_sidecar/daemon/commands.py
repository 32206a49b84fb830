"""The commands of the control socket that move addresses: handover, demotions and resign."""

import asyncio
from collections.abc import Callable, Collection, Mapping

from carp_common.documents import outdated
from carp_protocol.effects import State
from carp_protocol.election.sync_group import UNABLE_DEMOTION
from carp_protocol.rank import MAX_DEMOTION
from carp_sidecar.daemon.running_groups import MANUAL, RESIGNED
from carp_sidecar.daemon.sync_groups import SyncGroups
from carp_sidecar.group.runner import GroupRunner
from carp_sidecar.host.state_file import StateStore


class Commands:
    """Carries out a command for one group, or for all groups if ``group`` is None."""

    def __init__(
        self,
        runners: Mapping[str, GroupRunner],
        sync_groups: SyncGroups,
        store: StateStore,
        node: Callable[[], str],
    ) -> None:
        self._runners = runners
        self._sync_groups = sync_groups
        self._store = store
        self._node = node

    async def handover(
        self, group: str | None, to: str | None, *, force: bool = False
    ) -> str | None:
        """Start the handover of one group, or of all if ``group`` is None.

        ``to`` is the address or ID of the successor. Return an error message, or None on success.
        """
        if to:
            # Backups are silent, so a master may not know that member until it asks for replies.
            await asyncio.gather(
                *(self._sync_groups.find_member(runner, to) for runner in self._select(group))
            )
        runners = self._select(group)  # A reload may have changed the groups meanwhile.
        masters = [runner for runner in runners if runner.engine.state is State.MASTER]
        if not masters:
            if group and runners:
                state = f"group {group} is {runners[0].engine.state.value}"
            else:
                state = "no group is MASTER"
            return f"{state} on {self._node()}: only the master can hand over; ask there"

        # No group moves unless all of them know the named member. The ID 0 means the best backup.
        moves: list[tuple[GroupRunner, int]] = []
        for runner in masters:
            successor_id = runner.succession.peer_id(to) if to else 0
            if successor_id is None and runner.engine.strict is None:
                return (
                    f"group {runner.config.name} is in Compatible mode, "
                    "where no member can be named; leave --to out"
                )
            if successor_id is None:
                members = ", ".join(runner.succession.peer_sources()) or "none yet"
                return f"group {runner.config.name} knows no member {to}; it knows {members}"
            moves.append((runner, successor_id))
        errors = await asyncio.gather(
            *(
                self._sync_groups.hand_over(runner, successor_id, force=force)
                for runner, successor_id in moves
            )
        )
        return "; ".join(filter(None, errors)) or None

    async def demote(self, group: str | None, amount: int | None) -> str | None:
        """Demote this host in one group or in all. An ``amount`` of None leaves the election.

        The successors first run their ``prepare`` programs. Return an error message, or None on
        success.
        """
        selected = self._select(group)
        totals = [(runner, _demotion_with(runner, amount)) for runner in selected]
        # Groups that share a sync group with the selected ones will be demoted too, so their
        # successors have to prepare as well.
        shared = UNABLE_DEMOTION if amount is None else amount
        totals += [
            (runner, min(MAX_DEMOTION, runner.engine.demotions.total + shared))
            for runner in self._sync_groups.tied_to(selected)
        ]
        results = await asyncio.gather(
            *(runner.succession.prepare(demotion=total) for runner, total in totals)
        )
        if problems := [successor.problem for successor in results if successor.problem]:
            return (
                f"not demoted, because {'; '.join(problems)}; "
                "`carp-sidecar resign` does not wait for another host"
            )
        for runner in self._select(group):
            self._store.state.demotions[runner.config.name] = amount
            runner.demote(MANUAL, amount)
        return await self._store.keep()

    async def undemote(self, group: str | None) -> str | None:
        """Undo ``demote`` and ``resign``. Return an error message if that could not be saved."""
        for runner in self._select(group):
            self._store.state.demotions.pop(runner.config.name, None)
            runner.engine.resume_preemption()
            runner.demote(MANUAL, 0)
            runner.demote(RESIGNED, 0)
            # The user may have just repaired a sysctl, and the kernel does not notify us.
            runner.breaker.call(runner.placement.poll_host)
        return await self._store.keep()

    def resign(self, group: str | None) -> str | None:
        """Leave the election at once, until ``undemote`` or a restart. This cannot fail."""
        for runner in self._select(group):
            runner.demote(RESIGNED, None)
        return None

    def set_outdated(self, groups: Collection[str]) -> None:
        """Demote this host in the ``groups`` whose configuration is outdated, and in no others."""
        for name, runner in self._runners.items():
            runner.demote(outdated.DEMOTION_NAME, outdated.DEMOTION if name in groups else 0)

    def _select(self, group: str | None) -> list[GroupRunner]:
        """Return the runner of the named group, or all runners for None."""
        return [runner for name, runner in self._runners.items() if group in (None, name)]


def _demotion_with(runner: GroupRunner, amount: int | None) -> int | None:
    """Return the group's total demotion after ``demote(amount)``. None leaves the election."""
    if amount is None:
        return None
    others = sum(other or 0 for name, other in runner.engine.demotions.items() if name != MANUAL)
    return min(MAX_DEMOTION, amount + others)
