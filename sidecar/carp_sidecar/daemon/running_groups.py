"""Starts, reconfigures and closes the groups of the daemon.

At a reload, a group whose fixed settings have changed restarts, and all others keep their state.
There may be hundreds of groups, so the work is done in steps, between which adverts can pass.
"""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from functools import partial

from carp_protocol.election.health import HealthStatus
from carp_protocol.settings.config import GroupConfig, Role, SidecarConfig
from carp_sidecar.daemon.departure import REPORT_LIMIT_S, Departure
from carp_sidecar.daemon.hook_calls import HookCalls
from carp_sidecar.daemon.sync_groups import SyncGroups
from carp_sidecar.group.runner import GroupRunner
from carp_sidecar.guardian.supervisor import STOP_LIMIT_S
from carp_sidecar.host.calico import DecoyInterface
from carp_sidecar.host.host_services import HostServices

MANUAL = "manual"
"""The name of the demotion that the command ``demote`` sets. It survives a restart."""
RESIGNED = "resigned"
"""The name of the demotion that the command ``resign`` sets. It does not survive a restart."""


class RunningGroups:
    """Keeps one runner for each configured group. No other object changes ``runners``."""

    def __init__(
        self,
        runners: dict[str, GroupRunner],
        services: HostServices,
        sync_groups: SyncGroups,
        hooks: HookCalls,
        decoy: DecoyInterface,
    ) -> None:
        self._runners = runners
        self._services = services
        self._store = services.store
        self._idle_queue = services.idle_queue
        self._sync_groups = sync_groups
        self._hooks = hooks
        self._decoy = decoy
        self._generation = 0
        self.has_garbage = False
        """Whether a runner was dropped since the last garbage collection."""

    def start(self, config: SidecarConfig, parked: Mapping[str, tuple[bytes, ...]]) -> None:
        """Queue the start of all groups.

        ``parked`` is the result of ``sweep``. For each group whose addresses the previous daemon
        has left in service, it has the requests that would remove them.
        """
        self._generation = config.generation
        for group in config.groups:
            # A parked group is serving, and must not lose its addresses only because its health
            # checks have no result yet.
            removals = parked.get(group.name)
            self._add(group, HealthStatus.UNKNOWN if removals else HealthStatus.FAILING)
            if removals:
                self._runners[group.name].addresses.parking.pick_up(removals)

    async def apply(self, config: SidecarConfig) -> None:
        """Remove, restart, add and reconfigure groups, so that they match ``config``."""
        self._generation = config.generation
        # Groups leave before others start, because a new group may have the VHID of a removed one.
        configured = {group.name: group for group in config.groups}
        await self._remove([name for name in self._runners if name not in configured])
        in_steps = self._idle_queue.in_steps
        running = [group for group in config.groups if group.name in self._runners]
        restarts = [
            group
            async for group in in_steps(running)
            if self._runners[group.name].needs_restart(group)
        ]
        if restarts or configured.keys() - self._runners.keys():
            # A group that starts counts its packets from zero. Without a new epoch (a restart count
            # in signed packets), the other members would take those packets for replays.
            self._store.state.begin_epoch()
        self._store.forget_named_macs(config)
        self._store.forget_unconfigured(config)
        self._store.save()
        await self._restart(restarts)
        await self._add_and_reconfigure(config, running)

    async def finish_reload(self, config: SidecarConfig) -> None:
        """Wait until the new groups have started, and sort the groups in configuration order."""
        await self._idle_queue.turn()
        for group in config.groups:
            self._runners[group.name] = self._runners.pop(group.name)

    async def close(self, departure: Departure | None, *, may_restart: bool) -> None:
        """Close all groups, or park those whose addresses the next daemon should take over.

        In a pod, ``departure`` says whether one follows. A plain host has only ``may_restart``.
        """

        def may_park(config: GroupConfig) -> bool:
            # A hook has to learn that the group has stopped.
            follows_role = may_restart and config.role and not config.hook
            return bool(departure or follows_role) and not config.sync_group

        runners = list(self._runners.values())
        candidates = [runner for runner in runners if may_park(runner.config)]
        others = self._sync_groups.close([runner for runner in runners if runner not in candidates])
        await asyncio.gather(
            others, *(self._park_or_close(runner, departure) for runner in candidates)
        )

    async def _park_or_close(self, runner: GroupRunner, departure: Departure | None) -> None:
        parking = runner.addresses.parking
        await parking.finish_takeover()
        may_park = parking.is_possible and (not departure or await departure.may_be_replaced())
        # A backup that could replace a primary is an older primary.
        is_primary = runner.config.role is Role.PRIMARY
        if may_park and (is_primary or not await runner.succession.has_able_backup()):
            self._services.guardian.allow_stop(REPORT_LIMIT_S + STOP_LIMIT_S)
            if (not departure or await departure.is_replaced()) and await runner.park():
                self._store.state.parked += (runner.config.name,)
                return
        await runner.close()

    def _add(self, group: GroupConfig, unchecked: HealthStatus = HealthStatus.FAILING) -> None:
        """Create the runner of a group, and queue its start."""
        saved = self._store.state.demotions
        demotions = {MANUAL: saved[group.name]} if group.name in saved else {}
        runner = self._runners[group.name] = GroupRunner(
            group, self._store.state.identity, self._services, demotions
        )
        runner.use_generation(self._generation)
        self._idle_queue.call(partial(self._start_group, runner, unchecked))

    def _start_group(self, runner: GroupRunner, unchecked: HealthStatus) -> None:
        runner.start(unchecked)
        self._decoy.check_after()
        self._hooks.on_start(runner)

    async def _restart(self, groups: Sequence[GroupConfig]) -> None:
        """Restart these groups. All close before any starts, because they may swap VHIDs."""
        await self._sync_groups.close([self._runners[group.name] for group in groups])
        async for group in self._idle_queue.in_steps(groups):
            self.has_garbage = True
            # The user may have resigned, or undone that, while the groups were closing.
            has_resigned = RESIGNED in dict(self._runners[group.name].engine.demotions.items())
            self._add(group)
            if has_resigned:
                self._runners[group.name].demote(RESIGNED, None)

    async def _remove(self, names: Collection[str]) -> None:
        await self._sync_groups.close([self._runners[name] for name in names], for_good=True)
        for name in names:
            del self._runners[name]
            self.has_garbage = True
            self._store.state.demotions.pop(name, None)
            self._store.state.virtual_macs.pop(name, None)
            self._store.state.promotions.pop(name, None)
            self._services.measurements.forget(name)

    async def _add_and_reconfigure(
        self, config: SidecarConfig, running: Sequence[GroupConfig]
    ) -> None:
        """Start the new groups of ``config``, and reconfigure those that are ``running``."""
        in_steps = self._idle_queue.in_steps
        running_sync_groups = {runner.config.sync_group for runner in self._runners.values()} - {""}
        # If an address moves to another group, that group takes it before the old one drops it.
        # That way the address never leaves the kernel.
        growing = {group.name async for group in in_steps(running) if self._gains_addresses(group)}
        growing_first = sorted(config.groups, key=lambda group: group.name not in growing)
        async for group in in_steps(growing_first):
            runner = self._runners.get(group.name)
            if runner is None:
                # Groups of a sync group fail over together. A new one must not move the others to
                # another host only because its health checks have no result yet.
                is_joining = group.sync_group in running_sync_groups
                self._add(group, HealthStatus.UNKNOWN if is_joining else HealthStatus.FAILING)
                placement = self._runners[group.name].placement
                placement.is_new_everywhere = group.is_from_operator and not group.sync_group
            elif group != runner.placement.given:
                has_new_hook = group.hook != runner.placement.given.hook
                runner.reconfigure(group)
                if has_new_hook:  # The new program has not been told the current state yet.
                    self._hooks.repeat(group.name, "reload")
            self._runners[group.name].use_generation(config.generation)

    def _gains_addresses(self, group: GroupConfig) -> bool:
        """Return whether this configuration adds an address to a running group."""
        runner = self._runners.get(group.name)
        return runner is not None and not set(group.addresses) <= set(runner.config.addresses)
