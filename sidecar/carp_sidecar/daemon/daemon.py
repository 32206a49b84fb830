"""The daemon: starts, reconfigures and stops the CARP groups of a host, and owns what they share.

Theory of operation
===================

A *group* is a set of virtual IPs with one VHID. Each group has a ``GroupRunner``, which takes part
in the group's election. All runners share one asyncio event loop and one set of ``HostServices``:
the netlink connection with its snapshot of the host's links and addresses, the packet sockets of
each interface, the timers, and the state file.

The class ``Daemon`` is not on the path of an election. Packets and timers go directly to the
runner. Nothing on that path waits for a disk, a lock or another program. Slow work runs in threads,
and work for many groups is queued as one step per group in the ``IdleQueue``, so that adverts stay
on time (see ``runtime/timers.py``).

Three mechanisms keep a failed daemon from leaving its addresses behind:

- If it hangs, the *fence* silences the addresses. The fence is a set of nftables rules with a
  timeout that each advert renews.
- If it is killed, its parent process, the *guardian*, hands the addresses over and removes them.
- If the fence and the guardian both fail, the addresses expire. They have a limited lifetime in the
  kernel, which ``_renew`` extends.

At the *start*, the daemon first removes what an earlier run has left in the kernel, and only then
starts the groups.

A *reload* compares the new configuration with the running one. Removed groups close first, because
a new group may reuse a VHID. Groups whose fixed settings have changed restart, and all others keep
their state. An invalid configuration changes nothing. One lock keeps the start, the reloads and the
stop from overlapping.

At the *stop*, each master hands over before anything else is shut down. The exception is a
Kubernetes pod that is being replaced while no backup can serve. Its addresses are *parked*: they
stay in the kernel for the next daemon (see ``group/parking.py``).

On a plain host, a user writes the configuration. In Kubernetes, the *agent* in the same pod writes
it, and controls the daemon through the control socket. ``Daemon`` implements the commands of that
socket, and provides the data for the HTTP endpoints.

Terms: A *member* is a host of a group. *Sidecar* is another name for the daemon, ``carp-sidecar``.
A *demotion* is a named penalty that ranks a member lower in the election. A *sync group* is a set
of groups that fail over together.
"""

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
from carp_sidecar.fencing.fence import Fence
from carp_sidecar.group.device import apply_settings
from carp_sidecar.group.runner import GroupRunner
from carp_sidecar.guardian.link import GuardianLink
from carp_sidecar.guardian.supervisor import STOP_LIMIT_S
from carp_sidecar.host.calico import DecoyInterface
from carp_sidecar.host.host_ports import HostPorts
from carp_sidecar.host.host_services import HostServices
from carp_sidecar.host.interface import Interface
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
from carp_sidecar.virtual_mac.servers import ServerInspector

_log = logging.getLogger("carp_sidecar.daemon")

_RENEW_S = 0.6
"""How often the lifetime of the addresses is extended.

Three renewals fit into the shortest lifetime of 2 s, so one of them may be late.
"""
_LOG_REJECTED_S = 60.0
_DEVICES_ADOPTED_S = 2.0
"""Within this time after the start, each group that can run has adopted its macvlan device."""
_COLLECT_S = 5.0
"""How often we collect garbage.

Closed connections and removed groups form reference cycles, which would make the heap grow.
"""
# Arguments for gc.collect(). A full collection takes 11 ms with 255 groups, so we do one only after
# a group was removed.
_YOUNG_GENERATIONS = 1
_ALL_GENERATIONS = 2
_RELOAD_GRACE_S = 5.0
"""How long a stop waits for a reload, which may be stuck on a disk that hangs."""
_CLEANUP_TIMEOUT_S = 2.0
"""How long the start waits for the kernel's notifications about what it has cleaned up.

A running group would mistake those notifications for the loss of its own addresses.
"""
_MANUAL = "manual"
"""The name of the demotion that the command ``demote`` sets. It survives a restart."""
_RESIGNED = "resigned"
"""The name of the demotion that the command ``resign`` sets. It does not survive a restart."""
_MAX_DEMOTION = 254


class Daemon:
    """Runs all groups of this process, from ``start`` to ``stop``."""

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
        """``config`` was loaded from ``path``, and ``problems`` lists what could not be loaded.

        ``agent_group`` is the Unix group ID of the Kubernetes agent, or None on a plain host.
        ``allow_exec`` lets health checks from the agent run programs.
        """
        self._loop = asyncio.get_running_loop()
        self._path = path
        self._config = config
        self._store = StateStore(self._loop, state_dir, config)
        self._parked: dict[str, tuple[bytes, ...]] = dict.fromkeys(self._store.state.parked, ())
        """For each group that the previous daemon has parked, the netlink requests that would
        remove its addresses and routes.
        """
        self._runners: dict[str, GroupRunner] = {}
        self._open_interfaces: dict[int, Interface] = {}
        self._subscribers: list[Callback] = []
        self._has_agent = agent_group is not None
        self._allow_exec = allow_exec
        self._problems = list(problems)
        self._refused: tuple[str, ...] = ()
        """The names of the groups in the agent's configuration that could not be applied."""
        self._started = self._loaded = iso_time()
        self._generation = config.generation
        """The version number of the last configuration that has been applied to all groups."""
        self._has_started = asyncio.Event()
        self._lateness_s = 0.0
        self._renew_at = 0.0
        self._has_removed_group = False
        self._reloading = asyncio.Lock()
        self._config_thread = ThreadPoolExecutor(1, "configuration")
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
        self._decoy = DecoyInterface(
            self._netlink,
            self._store,
            owner(config.state_dir),
            lambda: ((runner.placement.given, runner.link) for runner in self._running()),
        )
        """An interface that keeps Calico from mistaking a virtual IP for the node's address."""
        self._arp_sysctls = ArpSysctls(self._netlink.snapshot)
        self._responders = {config.probe_port: Responder(self._loop, config.probe_port)}
        self._control = ControlSocket(
            config.control_socket,
            self,
            group=agent_group,
            ready=self._has_started,
            wake=self._clients.wake,
        )
        self._endpoints = {
            address: Endpoints(address, self, self._measurements)
            for address in self._http_addresses()
        }
        self._sync_groups = SyncGroups(self._loop, self._idle_queue, self._running)
        self._services = self._host_services(guardian)
        self._listened_at = self._loop.time() + LISTEN_S
        """When we will have listened long enough to know which VHIDs other routers use."""
        self._changes = HostChanges(
            self._services, self._runners, self._open_interfaces, partial(self._report, None)
        )

    def _host_services(self, guardian: GuardianLink) -> HostServices:
        """Bundle the services that all groups of this host share."""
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
            master_heard=self._clients.review,
            identity_changed=self._identity_changed,
            sync=self._sync_groups.changed,
            servers=ServerInspector(self._responders.keys),
        )

    # ---- start, stop and periodic work -----------------------------------------------------------

    async def start(self) -> None:
        """Clean up after an earlier run, and start the groups. Raises CarpError on failure."""
        # A client may request a reload as soon as the control socket is open.
        async with self._reloading:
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
        self._changes.start(listens_everywhere=self._has_agent)
        self._listened_at = self._loop.time() + LISTEN_S
        self._sweep()
        await self._netlink.catch_up(_CLEANUP_TIMEOUT_S)
        self._fence.start()
        if self._has_agent:
            self._host_ports.start()
        self._services.guardian.set_tables(
            extend_transaction(self._fence.removal, self._clients.removal)
        )
        self._renew_at = self._loop.time() + _RENEW_S
        self._loop.call_at(self._renew_at, self._renew)
        for group in self._config.groups:
            # A parked group is serving, and must not lose its addresses only because its health
            # checks have no result yet.
            parked = self._parked.get(group.name)
            self._add(group, HealthStatus.UNKNOWN if parked else HealthStatus.FAILING)
            if parked:
                self._runners[group.name].addresses.parking.pick_up(parked)
        self._clients.configure(self._config.groups, self._config.probe_port)
        self._has_started.set()
        await self._serve_http(self._http_addresses())
        await self._idle_queue.turn()  # A reload or a stop must find all groups started.
        self._loop.call_later(_LOG_REJECTED_S, self._log_rejected)
        self._loop.call_later(_COLLECT_S, self._collect_garbage)

    async def stop(self) -> None:
        """Hand over all groups, and undo all changes to the host.

        The reload lock is never released, because a later reload could start groups that nothing
        would stop.
        """
        log_event(_log, logging.INFO, "stopping: handing over")
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_RELOAD_GRACE_S):
                await self._reloading.acquire()
        for reload in self._reloads:
            reload.cancel()
        self._config_thread.shutdown(wait=False)
        await self._close_groups()
        has_parked = bool(self._store.state.parked)
        self._idle_queue.flush()
        await asyncio.gather(self._hooks.wait_briefly(), self._clients.close())
        await self._serve_http(())
        await self._control.close()
        for responder in self._responders.values():
            responder.close()
        if not has_parked:  # Without the decoy, Calico could take a parked address for the node's.
            self._decoy.close()
        self._host_ports.close()
        self._changes.stop_listening()
        self._netlink.close()
        await self._fence.close(keep_tables=has_parked)
        await self._hooks.close()
        self._services.guardian.close()
        await self._store.close()
        log_event(_log, logging.INFO, "stopped")

    async def _close_groups(self) -> None:
        """Close all groups, or park those whose addresses the next pod should take over."""
        runners = list(self._runners.values())
        departure = Departure(self._path)
        candidates = [
            runner for runner in runners if self._has_agent and runner.addresses.parking.is_possible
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
        """The name of this host in the status and the log."""
        return self._config.node or socket.gethostname()

    def _sweep(self) -> None:
        """Remove the addresses, routes and devices that an earlier run has left, unless parked."""
        snapshot = self._netlink.snapshot
        choices = [(group, choose_interface(snapshot, group)) for group in self._config.groups]
        placed = [(group, link) for group, link in choices if isinstance(link, Link)]
        state_dir = self._config.state_dir
        for group, link in placed:
            if group.name in self._parked:
                self._parked[group.name] = parked_removals(snapshot, state_dir, group, link)
        # We identify an address or a route by the request that removes it. Parked addresses and
        # routes stay until the election has decided.
        spared = {removal for removals in self._parked.values() for removal in removals}
        leftovers = find_leftovers(snapshot, state_dir, placed, self._fence.knows, spared)
        for note in leftovers.notes:
            log_event(_log, logging.WARNING, note)
        self._netlink.submit(leftovers.addresses)
        self._netlink.submit(
            [removal for removal in self._store.routes.take_left() if removal not in spared]
        )
        for device in leftovers.kept:  # An earlier release may have created it with other sysctls.
            apply_settings(self._netlink, device)
        # The aliases of the unused devices are the only record of the host's own ARP settings.
        self._arp_sysctls.remember(leftovers.parents)
        for index in leftovers.unused:
            self._netlink.run(partial(remove, index))
        # An interface needs our ARP settings until those devices are gone.
        self._netlink.after_tasks(self._restore_arp_settings)
        # Setting a device down at once would delay the takeover of a group that needs it again.
        for index in leftovers.up:
            set_down_if_unused = partial(
                set_down, index, unless=partial(self._is_device_used, index)
            )
            self._loop.call_later(_DEVICES_ADOPTED_S, self._netlink.run, set_down_if_unused)

    def _restore_arp_settings(self) -> None:
        self._netlink.submit(self._arp_sysctls.put_back())

    def _is_device_used(self, index: int) -> bool:
        """Return whether a group uses this device.

        The netlink thread calls this, so it iterates over a copy of the runners.
        """
        plans = [runner.plan for runner in tuple(self._runners.values())]
        return any(plan and plan.macvlan == index for plan in plans)

    def _renew(self) -> None:
        """Extend the lifetime of all addresses in one batch, and queue each group's ``tick``."""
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
        """Log the summary of rejected packets, whose individual messages are rate-limited."""
        self._rejected.flush()
        self._loop.call_later(_LOG_REJECTED_S, self._log_rejected)

    def _collect_garbage(self) -> None:
        """Free reference cycles. An idle process would not trigger a collection for hours."""
        gc.collect(_ALL_GENERATIONS if self._has_removed_group else _YOUNG_GENERATIONS)
        self._has_removed_group = False
        self._loop.call_later(_COLLECT_S, self._collect_garbage)

    def _fence_changed(self) -> None:
        for runner in self._runners.values():
            self._idle_queue.call(runner.fence_changed)

    # ---- groups ----------------------------------------------------------------------------------

    def _add(self, group: GroupConfig, unchecked: HealthStatus = HealthStatus.FAILING) -> None:
        """Create the runner of a group, and queue its start."""
        saved = self._store.state.demotions
        demotions = {_MANUAL: saved[group.name]} if group.name in saved else {}
        runner = self._runners[group.name] = GroupRunner(
            group, self._store.state.identity, self._services, demotions
        )
        runner.use_generation(self._config.generation)
        self._idle_queue.call(partial(self._start_group, runner, unchecked))

    def _start_group(self, runner: GroupRunner, unchecked: HealthStatus) -> None:
        runner.start(unchecked)
        self._decoy.check_after()
        self._hooks.on_start(runner)

    async def _restart(self, groups: Sequence[GroupConfig]) -> None:
        """Restart these groups. All close before any starts, because they may swap VHIDs."""
        resigned = {
            group.name
            for group in groups
            if _RESIGNED in dict(self._runners[group.name].engine.demotions.items())
        }
        await self._sync_groups.close([self._runners[group.name] for group in groups])
        async for group in self._idle_queue.in_steps(groups):
            self._has_removed_group = True
            self._add(group)
            if group.name in resigned:
                self._runners[group.name].demote(_RESIGNED, None)

    async def _remove(self, names: Collection[str]) -> None:
        await self._sync_groups.close([self._runners[name] for name in names], for_good=True)
        for name in names:
            del self._runners[name]
            self._has_removed_group = True
            self._store.state.demotions.pop(name, None)
            self._store.state.virtual_macs.pop(name, None)
            self._measurements.forget(name)

    def _gains_addresses(self, group: GroupConfig) -> bool:
        """Return whether this configuration adds an address to a running group."""
        runner = self._runners.get(group.name)
        return runner is not None and not set(group.addresses) <= set(runner.config.addresses)

    def _running(self) -> Collection[GroupRunner]:
        return self._runners.values()

    def _is_used(self, removal: bytes) -> bool:
        """Return whether any group needs the address or route that this request would remove."""
        return any(
            runner.plan and removal in runner.plan.drop and runner.ownership.is_using_addresses
            for runner in self._runners.values()
        )

    def _open_interface(self, link: Link) -> Interface:
        """Return the shared sockets of an interface, and open them if necessary."""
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

    # ---- events ----------------------------------------------------------------------------------

    def _log_notices(self) -> None:
        for notice in self._config.notices:
            log_event(_log, logging.WARNING, str(notice), config=self._path)

    def _report(self, group: GroupConfig | None, change: Mapping[str, Any]) -> None:
        """Pass an event to the log, the group's hook and the subscribers of the control socket."""
        event = {"event": change["event"], "time": iso_time(), **change}
        log_change(_log, event)
        if group:
            self._hooks.on_event(group, event)
            self._clients.review(group.name)
        for subscriber in list(self._subscribers):
            subscriber(event)

    def _identity_changed(self, epoch: int, *, twin: bool) -> None:
        if twin:
            log_event(
                _log,
                logging.WARNING,
                "another member uses the identity of this one (a cloned machine?); "
                "a new one was made",
            )
        self._store.learn_identity(epoch, twin=twin)

    # ---- commands of the control socket and the HTTP endpoints -----------------------------------

    def group_names(self) -> list[str]:
        """Return the names of all groups."""
        return list(self._runners)

    def status(self, names: Collection[str] | None = None) -> dict[str, Any]:
        """Return the status document. If ``names`` is not empty, it has only those groups."""
        now = self._loop.time()
        if names is None:
            runners = list(self._runners.values())
        else:
            runners = [self._runners[name] for name in names if name in self._runners]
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
        """Wait until pending kernel notifications are processed. Return False if netlink hangs."""
        has_answered = await self._netlink.catch_up(timeout_s)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._idle_queue.turn()  # The groups handle the changes in this queue.
        return has_answered

    def reload(self) -> asyncio.Future[list[str]]:
        """Read the configuration again, and apply what differs.

        The future's result lists the errors for which the configuration was rejected, in which case
        nothing has changed. The reload continues even if the caller is cancelled, because otherwise
        half of the groups would keep the old configuration.
        """
        if not self._next_reload:  # A reload that has not begun yet will read the same file.
            self._next_reload = self._loop.create_task(self._reload())
            self._reloads.add(self._next_reload)
            self._next_reload.add_done_callback(self._reloads.discard)
        return asyncio.shield(self._next_reload)

    async def _reload(self) -> list[str]:
        async with self._reloading:
            self._next_reload = None
            try:
                loaded = await self._loop.run_in_executor(
                    self._config_thread, in_slices, self._loop, self._read
                )
            except ConfigError as error:
                errors = [str(problem) for problem in error.problems]
                self._problems = errors
            else:
                errors = self._restart_errors(loaded.config)
                self._problems = errors
                if not errors:
                    await self._apply(loaded.config)
                    self._log_notices()
                    self._loaded = iso_time()
                    self._generation = loaded.config.generation
                    self._problems = [str(problem) for problem in loaded.problems]
                    self._refused = loaded.refused
            change = {
                "event": "config",
                "generation": self._config.generation,
                "runs": not errors,
                "problems": self._problems,
            }
            self._report(None, change)
            return errors

    def _read(self) -> AgentConfigResult:
        """Read the configuration. This runs in a thread, because a disk may hang."""
        if self._has_agent:
            return load_from_agent(self._path, self._config.groups, allow_exec=self._allow_exec)
        return AgentConfigResult(config=load(self._path))

    def _restart_errors(self, config: SidecarConfig) -> list[str]:
        """Return an error for each changed setting that needs a restart of the daemon."""
        fixed = ("state_dir", "control_socket")
        changed = [name for name in fixed if getattr(config, name) != getattr(self._config, name)]
        return [
            f"{name}: cannot change while the sidecar runs; restart it for that, "
            "or put the old value back"
            for name in changed
        ]

    async def _apply(self, config: SidecarConfig) -> None:
        """Change what differs from ``config``.

        There may be hundreds of groups, so this works in steps and lets adverts pass in between.
        """
        index = await self._loop.run_in_executor(
            self._config_thread, in_slices, self._loop, GroupIndex, config.groups
        )
        self._changes.configure(index)
        old = self._config
        self._config = config
        if (config.log_format, config.log_level) != (old.log_format, old.log_level):
            logs.configure(config.log_format, config.log_level)
        if config.probe_port != old.probe_port:
            self._move_responder(old.probe_port, config.probe_port)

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
        self._store.forget_other_subnets(config)
        self._store.save()
        await self._restart(restarts)
        await self._add_and_reconfigure(config, running)
        self._clients.configure(config.groups, config.probe_port)

        await self._idle_queue.turn()  # Wait until the new groups have started.
        for name in configured:  # The status lists the groups in the order of the configuration.
            self._runners[name] = self._runners.pop(name)
        # This comes last, because closing a server may take a moment.
        await self._serve_http(self._http_addresses())

    def _move_responder(self, old_port: int, new_port: int) -> None:
        """Answer the liveness probes of other members on a new UDP port.

        The old port stays open a little longer, because those members may get the new configuration
        later.
        """
        self._responders[old_port].retire()
        # If we have used the new port before, it may still be open.
        if retired := self._responders.pop(new_port, None):
            retired.close()
        responder = Responder(self._loop, new_port)
        self._responders[new_port] = responder
        for interface in self._open_interfaces.values():
            interface.use_responder(responder)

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
            elif group != runner.placement.given:
                has_new_hook = group.hook != runner.placement.given.hook
                runner.reconfigure(group)
                if has_new_hook:  # The new program has not been told the current state yet.
                    self._hooks.repeat(group.name, "reload")
            self._runners[group.name].use_generation(config.generation)

    def _http_addresses(self) -> list[str]:
        """Return the addresses on which the HTTP endpoints should listen.

        A host that was first installed with the old default port keeps serving that port too, until
        its configuration sets ``metrics_address``.
        """
        uses_default = "metrics_address" not in self._config.written
        if self._store.state.old_metrics_port and uses_default and not self._has_agent:
            return [self._config.metrics_address, FIRST_METRICS_ADDRESS]
        return [self._config.metrics_address]

    async def _serve_http(self, addresses: Collection[str]) -> None:
        """Serve the metrics and the other HTTP endpoints at exactly these addresses."""
        for address in self._endpoints.keys() - addresses:
            await self._endpoints.pop(address).close()
        for address in addresses:
            if address not in self._endpoints:
                self._endpoints[address] = Endpoints(address, self, self._measurements)
            self._endpoints[address].start()

    async def handover(
        self, group: str | None, to: str | None, *, force: bool = False
    ) -> str | None:
        """Start the handover of one group, or of all if ``group`` is None.

        ``to`` is the address or ID of the successor. Return an error message, or None on success.
        """
        if (
            to
        ):  # Backups are silent, so a master may not know that member until it asks for replies.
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
            return f"{state} on {self.node}: only the master can hand over; ask there"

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
            (runner, min(_MAX_DEMOTION, runner.engine.demotions.total + shared))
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
            runner.demote(_MANUAL, amount)
        return await self._store.keep()

    async def undemote(self, group: str | None) -> str | None:
        """Undo ``demote`` and ``resign``. Return an error message if that could not be saved."""
        for runner in self._select(group):
            self._store.state.demotions.pop(runner.config.name, None)
            runner.engine.hold_off.lift()
            runner.demote(_MANUAL, 0)
            runner.demote(_RESIGNED, 0)
            # The user may have just repaired a sysctl, and the kernel does not notify us.
            runner.breaker.call(runner.placement.check_sysctls)
        return await self._store.keep()

    def resign(self, group: str | None) -> str | None:
        """Leave the election at once, until ``undemote`` or a restart. This cannot fail."""
        for runner in self._select(group):
            runner.demote(_RESIGNED, None)
        return None

    def subscribe(self, callback: Callback) -> Callable[[], None]:
        """Call ``callback`` with each event. Return a function that ends the subscription."""
        self._subscribers.append(callback)
        return lambda: self._subscribers.remove(callback)

    def _select(self, group: str | None) -> list[GroupRunner]:
        """Return the runner of the named group, or all runners for None."""
        return [runner for name, runner in self._runners.items() if group in (None, name)]


def _demotion_with(runner: GroupRunner, amount: int | None) -> int | None:
    """Return the group's total demotion after ``demote(amount)``. None leaves the election."""
    if amount is None:
        return None
    others = sum(other or 0 for name, other in runner.engine.demotions.items() if name != _MANUAL)
    return min(_MAX_DEMOTION, amount + others)
