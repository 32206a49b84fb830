"""The groups of a sidecar and what they share. Starts and stops them, and applies what changed in the configuration."""

__all__ = ["Daemon"]

import asyncio
import contextlib
import gc
import logging
import os
import socket
import sys
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

from carp_common.kernel.nft_encoding import extend_transaction
from carp_common.logs import log_event
from carp_protocol.config import GroupConfig, SidecarConfig
from carp_protocol.config_agent import AgentConfigResult
from carp_protocol.effects import State
from carp_protocol.errors import ConfigError
from carp_protocol.health import HealthStatus
from carp_protocol.sync_group import UNABLE_DEMOTION
from carp_sidecar import __version__
from carp_sidecar.clients.service import SilentClients
from carp_sidecar.console.control import Callback, ControlSocket
from carp_sidecar.console.endpoints import Endpoints
from carp_sidecar.daemon.client_roles import missing_addresses, role_of
from carp_sidecar.daemon.config_file import load, load_from_agent
from carp_sidecar.daemon.departure import REPORT_LIMIT_S, Departure
from carp_sidecar.daemon.group_index import GroupIndex
from carp_sidecar.daemon.hook_calls import HookCalls
from carp_sidecar.daemon.host_changes import HostChanges
from carp_sidecar.daemon.status import group_status, vhids_in_use
from carp_sidecar.daemon.sync_groups import SyncGroups
from carp_sidecar.group.device import apply_settings
from carp_sidecar.group.runner import GroupRunner
from carp_sidecar.guardian.link import GuardianLink
from carp_sidecar.guardian.supervisor import STOP_LIMIT_S
from carp_sidecar.host.calico import DecoyInterface
from carp_sidecar.host.fence import Fence
from carp_sidecar.host.host_ports import HostPorts
from carp_sidecar.host.host_services import HostServices
from carp_sidecar.host.interface import Interface
from carp_sidecar.host.servers import ServerInspector
from carp_sidecar.host.state_file import StateDir, StateStore
from carp_sidecar.host.vhid_users import LISTEN_S
from carp_sidecar.kernel.address_plan import choose_interface, find_leftovers, parked_removals
from carp_sidecar.kernel.arp_sysctls import ArpSysctls
from carp_sidecar.kernel.links import Link
from carp_sidecar.kernel.macvlan import owner, remove, set_down
from carp_sidecar.kernel.netlink import Netlink
from carp_sidecar.packets.probe import Responder
from carp_sidecar.packets.sockets import check_file_limit
from carp_sidecar.runtime import logs
from carp_sidecar.runtime.logs import RejectedPackets, iso_time, log_change
from carp_sidecar.runtime.measurements import Measurements
from carp_sidecar.runtime.old_names import FIRST_METRICS_ADDRESS, with_old_fields
from carp_sidecar.runtime.timers import IdleQueue, Timers, in_slices

_log = logging.getLogger("carp_sidecar.daemon")

_RENEW_S = 0.6
"""Three renewals fit into a lifetime of 2 s, so one of them may be late."""
_LOG_S = 60.0
_PLACED_S = 2.0
"""After a start, each group that can run has its device within this time."""
_COLLECT_S = 5.0
"""Closed connections and removed groups form reference cycles. They are collected every 5 s, so that the heap does not grow in between."""
_YOUNG, _ALL = 1, 2
"""Generations of Python's collector. Objects that outlived a collection are checked only after a group was removed, because that takes
11 ms with 255 groups."""
_RELOAD_GRACE_S = 5.0
"""A stop does not wait longer for a reload, which may hang with the disk that its files are on."""
_SWEEP_S = 2.0
"""The groups wait this long for the kernel's reports about the sweep, which would look like losses of their own addresses."""
_MANUAL, _RESIGNED = "manual", "resigned"
"""Names of the demotions that the control socket sets; only the first is kept across restarts."""


class Daemon:
    """Everything of one process, between ``start`` and ``stop``. Implements what control socket and endpoints ask for."""

    def __init__(
        self,
        path: str,
        config: SidecarConfig,
        state_dir: StateDir,
        guardian: GuardianLink,
        *,
        problems: Sequence[str] = (),
        agent_group: int | None = None,
        allow_exec: bool = False,
    ) -> None:
        """``problems``: why ``config`` is not what ``path`` holds. ``allow_exec``: the agent's health checks may run programs."""
        self._loop = asyncio.get_running_loop()
        self._path, self._config = path, config
        self._store = StateStore(self._loop, state_dir, config)
        self._parked: dict[str, tuple[bytes, ...]] = dict.fromkeys(self._store.state.parked, ())
        """By group that the former sidecar has parked: the requests that would remove what it has left."""
        self._runners: dict[str, GroupRunner] = {}
        self._open_interfaces: dict[int, Interface] = {}
        self._watchers: list[Callback] = []
        self._fed, self._allow_exec = agent_group is not None, allow_exec
        self._problems = list(problems)
        self._refused: tuple[str, ...] = ()
        self._started = self._loaded = iso_time()
        self._generation = config.generation
        """That of the last configuration that all groups have."""
        self._has_started = asyncio.Event()
        self._lateness_s, self._renew_at, self._has_removed = 0.0, 0.0, False
        self._reloading = asyncio.Lock()
        self._reader = ThreadPoolExecutor(1, "configuration")
        self._reloads: set[asyncio.Task[Any]] = set()
        self._next_reload: asyncio.Task[list[str]] | None = None
        self._measurements = Measurements()
        self._rejected = RejectedPackets(_log)
        self._hooks = HookCalls(self._loop, self._runners, guardian)
        self._idle_queue = IdleQueue(self._loop)
        self._netlink = Netlink(self._loop)
        self._fence = Fence(self._loop, owner(config.state_dir), self._fence_changed)
        self._host_ports = HostPorts()
        self._clients = SilentClients(
            owner(config.state_dir),
            lambda name: role_of(self._runners.get(name), self._netlink.snapshot),
            partial(missing_addresses, self._netlink.snapshot),
        )
        self._signpost = DecoyInterface(
            self._netlink,
            self._store,
            owner(config.state_dir),
            lambda: ((runner.placement.given, runner.link) for runner in self._running()),
        )
        self._arp_sysctls = ArpSysctls(self._netlink.snapshot)
        self._responders = {config.probe_port: Responder(self._loop, config.probe_port)}
        self._control = ControlSocket(
            config.control_socket, self, group=agent_group, ready=self._has_started
        )
        self._endpoints = {
            address: Endpoints(address, self, self._measurements)
            for address in self._page_addresses()
        }
        self._sync_groups = SyncGroups(self._loop, self._idle_queue, self._running)
        self._services = self._host_services(guardian)
        self._listened_at = self._loop.time() + LISTEN_S
        self._changes = HostChanges(
            self._services, self._runners, self._open_interfaces, partial(self._report, None)
        )

    def _host_services(self, guardian: GuardianLink) -> HostServices:
        """What all groups of this host share."""
        return HostServices(
            loop=self._loop,
            started=self._loop.time(),
            timers=Timers(self._loop, self._netlink.is_behind),
            idle_queue=self._idle_queue,
            netlink=self._netlink,
            guardian=guardian,
            fence=self._fence,
            measurements=self._measurements,
            rejected=self._rejected,
            arp_sysctls=self._arp_sysctls,
            state_dir=self._config.state_dir,
            store=self._store,
            open_interface=self._open_interface,
            close_interface=self._close_interface,
            is_used=self._is_used,
            report=self._report,
            identity_changed=self._identity_changed,
            sync=self._sync_groups.changed,
            servers=ServerInspector(self._responders.keys),
        )

    # ---- life -------------------------------------------------------------------------------------------------

    async def start(self) -> None:
        """Sweep what a dead predecessor left, then run the groups. Raises CarpError when that cannot be."""
        async with (
            self._reloading
        ):  # a client may ask for a reload as soon as the control socket is open
            await self._start()
        count = "1 group" if len(self._runners) == 1 else f"{len(self._runners)} groups"
        log_event(
            _log,
            logging.INFO,
            f"carp-sidecar {__version__} runs {count}",
            node=self.node,
            config=self._path,
        )
        self._log_notices()

    async def _start(self) -> None:
        await self._control.open()
        self._store.forget_named_macs(self._config)
        self._store.forget_other_subnets(self._config)
        self._store.state.parked = ()
        self._store.save()
        await self._netlink.start()
        self._changes.configure(GroupIndex(self._config.groups))
        self._changes.start(listens_everywhere=self._fed)
        self._listened_at = self._loop.time() + LISTEN_S
        self._sweep()
        await self._netlink.catch_up(_SWEEP_S)
        self._fence.start()
        if self._fed:
            self._host_ports.start()
        self._services.guardian.set_tables(
            extend_transaction(self._fence.removal, self._clients.removal)
        )
        self._renew_at = self._loop.time() + _RENEW_S
        self._loop.call_at(self._renew_at, self._renew)
        for group in self._config.groups:
            # A group that serves must not give way only because its checks have no result yet.
            parked = self._parked.get(group.name)
            self._add(group, HealthStatus.UNKNOWN if parked else HealthStatus.FAILING)
            if parked:
                self._runners[group.name].addresses.parking.pick_up(parked)
        self._clients.configure(self._config.groups, self._config.probe_port)
        self._has_started.set()
        await self._serve_pages(self._page_addresses())
        await self._idle_queue.turn()  # A reload or a stop must find all groups started.
        self._loop.call_later(_LOG_S, self._log_rejected)
        self._loop.call_later(_COLLECT_S, self._collect)

    async def stop(self) -> None:
        """Hand over all groups and remove everything. No reload begins any more, because it could start groups that would stay."""
        log_event(_log, logging.INFO, "stopping: handing over")
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_RELOAD_GRACE_S):
                await self._reloading.acquire()
        for reload in self._reloads:
            reload.cancel()
        self._reader.shutdown(wait=False)
        await self._close_groups()
        has_parked = bool(self._store.state.parked)
        self._idle_queue.flush()
        await asyncio.gather(self._hooks.wait_briefly(), self._clients.close())
        await self._serve_pages(())
        await self._control.close()
        for responder in self._responders.values():
            responder.close()
        if not has_parked:  # else Calico could take a parked address
            self._signpost.close()
        self._host_ports.close()
        self._changes.stop_listening()
        self._netlink.close()
        await self._fence.close(keep_tables=has_parked)
        await self._hooks.close()
        self._services.guardian.close()
        await self._store.close()
        log_event(_log, logging.INFO, "stopped")

    async def _close_groups(self) -> None:
        runners, departure = list(self._runners.values()), Departure(self._path)
        candidates = [
            runner for runner in runners if self._fed and runner.addresses.parking.is_possible
        ]
        if candidates and not await departure.may_be_replaced():
            candidates = []
        others = self._sync_groups.close([runner for runner in runners if runner not in candidates])
        await asyncio.gather(
            others, *(self._park_or_close(runner, departure) for runner in candidates)
        )

    async def _park_or_close(self, runner: GroupRunner, departure: Departure) -> None:
        if not await runner.succession.has_able_backup():
            self._services.guardian.allow_stop(REPORT_LIMIT_S + STOP_LIMIT_S)
            if await departure.is_replaced() and await runner.park():
                self._store.state.parked += (runner.config.name,)
                return
        await runner.close()

    @property
    def node(self) -> str:
        return self._config.node or socket.gethostname()

    def _sweep(self) -> None:
        """Remove what an earlier run has left, unless it was parked."""
        snapshot = self._netlink.snapshot
        found = [(group, choose_interface(snapshot, group)) for group in self._config.groups]
        placed = [(group, link) for group, link in found if isinstance(link, Link)]
        state_dir = self._config.state_dir
        for group, link in placed:
            if group.name in self._parked:
                self._parked[group.name] = parked_removals(snapshot, state_dir, group, link)
        # An address or a route is known by the request that removes it. The parked ones stay until the election has decided.
        spared = {removal for removals in self._parked.values() for removal in removals}
        result = find_leftovers(snapshot, state_dir, placed, self._fence.knows, spared)
        for note in result.notes:
            log_event(_log, logging.WARNING, note)
        self._netlink.submit(result.addresses)
        self._netlink.submit(
            [removal for removal in self._store.routes.take_left() if removal not in spared]
        )
        for device in result.kept:  # An earlier release may have made it with other settings.
            apply_settings(self._netlink, device)
        self._arp_sysctls.remember(
            result.parents
        )  # The marks of the unused devices are the only record of the host's own settings.
        for index in result.unused:
            self._netlink.run(partial(remove, index))
        self._netlink.after_tasks(
            self._restore_arp_settings
        )  # An interface keeps our settings as long as it has one of those devices.
        for index in (
            result.up
        ):  # Not at once, because that would delay the takeover of a group that runs again.
            set_down_if_unused = partial(
                set_down, index, unless=partial(self._is_device_used, index)
            )
            self._loop.call_later(_PLACED_S, self._netlink.run, set_down_if_unused)

    def _restore_arp_settings(self) -> None:
        self._netlink.submit(self._arp_sysctls.put_back())

    def _is_device_used(self, index: int) -> bool:
        """The netlink thread calls this, so it looks at copies."""
        plans = [runner.plan for runner in tuple(self._runners.values())]
        return any(plan and plan.macvlan == index for plan in plans)

    def _renew(self) -> None:
        """Extend the lifetime of all addresses in one send."""
        now = self._loop.time()
        self._lateness_s = now - self._renew_at
        self._measurements.observe_lateness(self._lateness_s)
        self._netlink.submit(
            [request for runner in self._runners.values() for request in runner.renewals(now)],
            expires=now + _RENEW_S,
        )
        self._sync_groups.update()
        for runner in self._runners.values():
            self._idle_queue.call(runner.tick)
        self._renew_at = max(self._renew_at + _RENEW_S, now)
        self._loop.call_at(self._renew_at, self._renew)

    def _log_rejected(self) -> None:
        """Log the rejected packets that were only counted."""
        self._rejected.flush()
        self._loop.call_later(_LOG_S, self._log_rejected)

    def _collect(self) -> None:
        """Free memory that Python's collector would leave for hours."""
        gc.collect(_ALL if self._has_removed else _YOUNG)
        self._has_removed = False
        self._loop.call_later(_COLLECT_S, self._collect)

    def _fence_changed(self) -> None:
        for runner in self._runners.values():
            self._idle_queue.call(runner.fence_changed)

    # ---- groups -----------------------------------------------------------------------------------------------

    def _add(self, group: GroupConfig, unchecked: HealthStatus = HealthStatus.FAILING) -> None:
        kept = self._store.state.demotions
        demotions = {_MANUAL: kept[group.name]} if group.name in kept else {}
        runner = self._runners[group.name] = GroupRunner(
            group, self._store.state.identity, self._services, demotions
        )
        runner.use_generation(self._config.generation)
        self._idle_queue.call(partial(self._start_group, runner, unchecked))

    def _start_group(self, runner: GroupRunner, unchecked: HealthStatus) -> None:
        runner.start(unchecked)
        self._signpost.check_after()
        self._hooks.on_start(runner)

    async def _restart(self, groups: Sequence[GroupConfig]) -> None:
        """Close them all before the first one starts again, because they may exchange their VHIDs."""
        resigned = {
            group.name
            for group in groups
            if _RESIGNED in dict(self._runners[group.name].engine.demotions.items())
        }
        await self._sync_groups.close([self._runners[group.name] for group in groups])
        async for group in self._idle_queue.in_steps(groups):
            self._has_removed = True
            self._add(group)
            if group.name in resigned:
                self._runners[group.name].demote(_RESIGNED, None)

    async def _remove(self, names: Collection[str]) -> None:
        await self._sync_groups.close([self._runners[name] for name in names], for_good=True)
        for name in names:
            del self._runners[name]
            self._has_removed = True
            self._store.state.demotions.pop(name, None)
            self._store.state.virtual_macs.pop(name, None)
            self._measurements.forget(name)

    def _grows(self, group: GroupConfig) -> bool:
        """Whether the group gets more addresses. Then it comes first, so that an address that changes its group stays."""
        return group.name in self._runners and bool(
            {*group.addresses} - {*self._runners[group.name].config.addresses}
        )

    def _running(self) -> Collection[GroupRunner]:
        return self._runners.values()

    def _is_used(self, removal: bytes) -> bool:
        return any(
            runner.plan and removal in runner.plan.drop and runner.ownership.is_using_addresses
            for runner in self._runners.values()
        )

    def _open_interface(self, link: Link) -> Interface:
        if link.index not in self._open_interfaces:
            check_file_limit(link.name, len(self._open_interfaces))
            self._open_interfaces[link.index] = Interface(
                self._loop,
                link,
                self._responders[self._config.probe_port],
                self._changes.own_addresses,
                self._changes.interface_gone,
            )
        return self._open_interfaces[link.index]

    def _close_interface(self, interface: Interface) -> None:
        del self._open_interfaces[interface.index]

    # ---- reports ----------------------------------------------------------------------------------------------

    def _log_notices(self) -> None:
        for notice in self._config.notices:
            log_event(_log, logging.WARNING, str(notice), config=self._path)

    def _report(self, group: GroupConfig | None, change: Mapping[str, Any]) -> None:
        dated = {"event": change["event"], "time": iso_time(), **change}
        log_change(_log, dated)
        if group:
            self._hooks.on_event(group, dated)
            self._clients.review(
                group.name, change["source"] if change["event"] == "master" else ""
            )
        for watcher in list(self._watchers):
            watcher(dated)

    def _identity_changed(self, epoch: int, *, twin: bool) -> None:
        if twin:
            log_event(
                _log,
                logging.WARNING,
                "another member uses the identity of this one (a cloned machine?); a new one was made",
            )
        self._store.learn_identity(epoch, twin=twin)

    # ---- what the control socket and the endpoints ask for ----------------------------------------------------

    def group_names(self) -> list[str]:
        return list(self._runners)

    def status(self, names: Collection[str] | None = None) -> dict[str, Any]:
        now = self._loop.time()
        runners = (
            self._runners.values()
            if names is None
            else [self._runners[name] for name in names if name in self._runners]
        )
        groups = [
            group_status(runner, self._netlink.snapshot, now, self._problems)
            | {"client_list": self._clients.status(runner.config)}
            for runner in runners
        ]
        if names:
            return {"groups": groups}
        status = {
            "version": __version__,
            "node": self.node,
            "pid": os.getpid(),
            "started": self._started,
            "config": {
                "path": self._path,
                "generation": self._generation,
                "loaded": self._loaded,
                "problems": self._problems,
                "refused": self._refused,
                "notices": [str(notice) for notice in self._config.notices],
            },
            "fence": {
                "table": self._fence.table,
                "problem": self._fence.problem,
                "rebuilt": self._fence.rebuilt,
            },
            "loop_lateness_s": round(self._lateness_s, 6),
            "memory_blocks": sys.getallocatedblocks(),
            "unreadable_kernel_messages": self._netlink.unreadable,
            "interfaces": self._changes.interfaces(),
            "vhids_in_use": vhids_in_use(
                self._open_interfaces.values(), self._netlink.snapshot, now
            ),
            "host_ports": self._host_ports.status(),
            "listening_s": round(max(0.0, self._listened_at - now), 3),
            "groups": groups,
        }
        return with_old_fields(status)

    async def catch_up(self, timeout_s: float) -> bool:
        has_answered = await self._netlink.catch_up(timeout_s)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._idle_queue.turn()  # so that the groups have seen the changes
        return has_answered

    def reload(self) -> asyncio.Future[list[str]]:
        """Read the configuration again and change what differs. A bad one changes nothing. Returns the problems.

        It goes on even if the client leaves. Otherwise half of the groups would keep the old configuration.
        """
        if not self._next_reload:  # else the one that waits will read the same file
            self._next_reload = self._loop.create_task(self._reload())
            self._reloads.add(self._next_reload)
            self._next_reload.add_done_callback(self._reloads.discard)
        return asyncio.shield(self._next_reload)

    async def _reload(self) -> list[str]:
        async with self._reloading:
            self._next_reload = None
            try:
                reading = await self._loop.run_in_executor(
                    self._reader, in_slices, self._loop, self._read
                )
            except ConfigError as error:
                refusal = self._problems = [str(problem) for problem in error.problems]
            else:
                refusal = self._problems = self._cannot_change(reading.config)
                if not refusal:
                    await self._apply(reading.config)
                    self._log_notices()
                    self._loaded, self._generation = iso_time(), reading.config.generation
                    self._problems, self._refused = (
                        [str(problem) for problem in reading.problems],
                        reading.refused,
                    )
            change = {
                "event": "config",
                "generation": self._config.generation,
                "runs": not refusal,
                "problems": self._problems,
            }
            self._report(None, change)
            return refusal

    def _read(self) -> AgentConfigResult:
        """Read the configuration in a thread, because a disk may hang."""
        if self._fed:
            return load_from_agent(self._path, self._config.groups, allow_exec=self._allow_exec)
        return AgentConfigResult(config=load(self._path))

    def _cannot_change(self, config: SidecarConfig) -> list[str]:
        fixed = ("state_dir", "control_socket")
        changed = [name for name in fixed if getattr(config, name) != getattr(self._config, name)]
        return [
            f"{name}: cannot change while the sidecar runs; restart it for that, or put the old value back"
            for name in changed
        ]

    async def _apply(self, config: SidecarConfig) -> None:
        """Change what differs from ``config``. There may be hundreds of groups, so this works in steps and lets adverts pass."""
        concerns = await self._loop.run_in_executor(
            self._reader, in_slices, self._loop, GroupIndex, config.groups
        )
        self._changes.configure(concerns)
        old = self._config
        self._config = config
        if (config.log_format, config.log_level) != (old.log_format, old.log_level):
            logs.configure(config.log_format, config.log_level)
        if config.probe_port != old.probe_port:
            self._move_responder(old.probe_port, config.probe_port)

        # Groups leave before others start, because a new group may have the VHID of a removed one.
        wanted = {group.name: group for group in config.groups}
        await self._remove([name for name in self._runners if name not in wanted])
        in_steps = self._idle_queue.in_steps
        running = [group for group in config.groups if group.name in self._runners]
        restarts = [
            group
            async for group in in_steps(running)
            if self._runners[group.name].needs_restart(group)
        ]
        if restarts or wanted.keys() - self._runners.keys():
            # Groups that start again begin a new epoch. In the old one their packets would look like copies of earlier ones.
            self._store.state.begin_epoch()
        self._store.forget_named_macs(config)
        self._store.forget_other_subnets(config)
        self._store.save()
        await self._restart(restarts)
        await self._add_and_reconfigure(config, running)
        self._clients.configure(config.groups, config.probe_port)

        await self._idle_queue.turn()  # until the new groups have started
        for name in wanted:  # The status has the order of the configuration.
            self._runners[name] = self._runners.pop(name)
        await self._serve_pages(self._page_addresses())  # last, because closing may take a moment

    def _move_responder(self, old_port: int, new_port: int) -> None:
        """The old port answers a little longer, because other members may get the new configuration later."""
        self._responders[old_port].retire()
        if retired := self._responders.pop(
            new_port, None
        ):  # The port was ours before, and may still be open.
            retired.close()
        responder = Responder(self._loop, new_port)
        self._responders[new_port] = responder
        for interface in self._open_interfaces.values():
            interface.use_responder(responder)

    async def _add_and_reconfigure(
        self, config: SidecarConfig, running: Sequence[GroupConfig]
    ) -> None:
        """``running``: those groups of ``config`` that ran before it."""
        in_steps = self._idle_queue.in_steps
        running_sync_groups = {runner.config.sync_group for runner in self._runners.values()} - {""}
        # If an address moves to another group, that group takes it before the former one drops it. So the address stays in the kernel.
        growing = {group.name async for group in in_steps(running) if self._grows(group)}
        growing_first = sorted(config.groups, key=lambda group: group.name not in growing)
        async for group in in_steps(growing_first):
            if group.name not in self._runners:
                # Before its checks have a result, a new group must not take the others of its sync group away from here.
                unchecked = (
                    HealthStatus.UNKNOWN
                    if group.sync_group in running_sync_groups
                    else HealthStatus.FAILING
                )
                self._add(group, unchecked)
            elif group != (before := self._runners[group.name].placement.given):
                self._runners[group.name].reconfigure(group)
                if group.hook != before.hook:  # The new program has not received the state yet.
                    self._hooks.repeat(group.name, "reload")
            self._runners[group.name].use_generation(config.generation)

    def _page_addresses(self) -> list[str]:
        """A host that began with the old default port serves that too, until its configuration names an address."""
        if (
            self._store.state.old_metrics_port
            and "metrics_address" not in self._config.written
            and not self._fed
        ):
            return [self._config.metrics_address, FIRST_METRICS_ADDRESS]
        return [self._config.metrics_address]

    async def _serve_pages(self, addresses: Collection[str]) -> None:
        """Serve the metrics and the other pages at these addresses, and at no others."""
        for address in self._endpoints.keys() - addresses:
            await self._endpoints.pop(address).close()
        for address in addresses:
            if address not in self._endpoints:
                self._endpoints[address] = Endpoints(address, self, self._measurements)
            self._endpoints[address].start()

    async def handover(
        self, group: str | None, to: str | None, *, force: bool = False
    ) -> str | None:
        """Begin to hand over one group, or all (None). Returns why not, a sentence. ``to``: the address or id of the successor."""
        if to:  # Backups are silent, so a master may not know that member until it has asked.
            await asyncio.gather(
                *(self._sync_groups.find_member(runner, to) for runner in self._chosen(group))
            )
        runners = self._chosen(group)  # A reload may have changed the groups meanwhile.
        masters = [runner for runner in runners if runner.engine.state is State.MASTER]
        if not masters:
            name = (
                f"group {group} is {runners[0].engine.state.value}"
                if group and runners
                else "no group is MASTER"
            )
            return f"{name} on {self.node}: only the master can hand over; ask there"

        # No group moves unless all of them know the named member. The id 0 stands for the best backup.
        moves: list[tuple[GroupRunner, int]] = []
        for runner in masters:
            successor_id = runner.succession.peer_id(to) if to else 0
            if successor_id is None and runner.engine.strict is None:
                return f"group {runner.config.name} is in Compatible mode, where no member can be named; leave --to out"
            if successor_id is None:
                known = ", ".join(runner.succession.peer_sources()) or "none yet"
                return f"group {runner.config.name} knows no member {to}; it knows {known}"
            moves.append((runner, successor_id))
        refusals = await asyncio.gather(
            *(
                self._sync_groups.hand_over(runner, successor_id, force=force)
                for runner, successor_id in moves
            )
        )
        return "; ".join(filter(None, refusals)) or None

    async def demote(self, group: str | None, amount: int | None) -> str | None:
        chosen, more = self._chosen(group), UNABLE_DEMOTION if amount is None else amount
        wanted = [(runner, _demotion_with(runner, amount)) for runner in chosen]
        wanted += [
            (runner, min(254, runner.engine.demotions.total + more))
            for runner in self._sync_groups.tied_to(chosen)
        ]
        results = await asyncio.gather(
            *(runner.succession.prepare(demotion=demotion) for runner, demotion in wanted)
        )
        if problems := [successor.problem for successor in results if successor.problem]:
            return f"not demoted, because {'; '.join(problems)}; `carp-sidecar resign` does not wait for another host"
        for runner in self._chosen(group):
            self._store.state.demotions[runner.config.name] = amount
            runner.demote(_MANUAL, amount)
        return await self._store.keep()

    async def undemote(self, group: str | None) -> str | None:
        for runner in self._chosen(group):
            self._store.state.demotions.pop(runner.config.name, None)
            runner.engine.restraint.lift()
            runner.demote(_MANUAL, 0)
            runner.demote(_RESIGNED, 0)
            runner.breaker.call(
                runner.placement.check_sysctls
            )  # The user may have just repaired one, and the kernel reports none.
        return await self._store.keep()

    def resign(self, group: str | None) -> str | None:
        for runner in self._chosen(group):
            runner.demote(_RESIGNED, None)
        return None

    def subscribe(self, callback: Callback) -> Callable[[], None]:
        self._watchers.append(callback)
        return lambda: self._watchers.remove(callback)

    def _chosen(self, group: str | None) -> list[GroupRunner]:
        return [runner for name, runner in self._runners.items() if group in (None, name)]


def _demotion_with(runner: GroupRunner, amount: int | None) -> int | None:
    """The demotion of the group after ``demote`` with this amount. None: out of the election."""
    if amount is None:
        return None
    return min(
        254,
        amount
        + sum(other or 0 for name, other in runner.engine.demotions.items() if name != _MANUAL),
    )
