"""Passes each change of the host on to the groups that it concerns, as one step for each, and keeps what follows from the whole host."""

__all__ = ["HostChanges"]

import asyncio
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, cast

from carp_sidecar.daemon.group_index import GroupIndex
from carp_sidecar.daemon.listeners import Listeners
from carp_sidecar.daemon.status import interface_status, sorted_interfaces
from carp_sidecar.group.runner import GroupRunner
from carp_sidecar.host.host_services import HostServices
from carp_sidecar.host.interface import Interface
from carp_sidecar.kernel.links import Address, Change, ChangeKind
from carp_sidecar.kernel.macvlan import SYSCTLS, is_ours
from carp_sidecar.kernel.requests import encode_device_sysctls

_INTERFACES_S = 1.0
"""The interfaces are reported at most this often, however often they change."""
_LINK_STATES = {
    ChangeKind.LINK_UP: "up",
    ChangeKind.LINK_DOWN: "down",
    ChangeKind.LINK_GONE: "missing",
}


class HostChanges:
    """``runners`` by name and ``open_interfaces`` by index are the daemon's, which keeps them current."""

    def __init__(
        self,
        services: HostServices,
        runners: Mapping[str, GroupRunner],
        open_interfaces: Mapping[int, Interface],
        report: Callable[[dict[str, Any]], None],
    ) -> None:
        self._services, self._links = services, services.netlink.snapshot
        self._runners, self._open_interfaces, self._report = runners, open_interfaces, report
        self._listeners, self._listens_everywhere = Listeners(services), False
        self._concerns = GroupIndex(())
        self._own_addresses: frozenset[str] | None = None
        self._shown: dict[int, dict[str, Any]] = {}
        """The interfaces of the status, by index."""
        self._reported: list[dict[str, Any]] = []
        self._report_due: asyncio.TimerHandle | None = None

    def start(self, *, listens_everywhere: bool = False) -> None:
        """The kernel has listed its links. ``listens_everywhere``: also on interfaces without groups."""
        self._shown = {
            link.index: entry
            for link in self._links
            if (entry := interface_status(self._links, link))
        }
        self._reported = self.interfaces()
        self._services.netlink.on_change = self._on_change
        self._listens_everywhere = listens_everywhere
        self._listen()

    def stop_listening(self) -> None:
        self._listens_everywhere = False
        self._listeners.keep(())

    def _listen(self) -> None:
        if self._listens_everywhere:
            self._listeners.keep([interface["name"] for interface in self._reported])

    def configure(self, concerns: GroupIndex) -> None:
        self._concerns, self._own_addresses = concerns, None

    def interfaces(self) -> list[dict[str, Any]]:
        """For the status."""
        return sorted_interfaces(self._shown.values())

    def own_addresses(self) -> frozenset[str]:
        """Those of this host. Without the virtual ones, because another master may send from them."""
        if self._own_addresses is None:
            here = (
                own.address
                for link in self._links
                for own in self._links.host_addresses(link.index)
            )
            self._own_addresses = frozenset(
                address for address in here if not self._concerns.with_address(address)
            )
        return self._own_addresses

    def interface_gone(self, index: int) -> None:
        """The sockets belong to an interface that was removed. All groups leave them at once, so that none of them joins them again."""
        self._listeners.link_changed(index, None)
        for runner in self._running_on(index):
            runner.interface_gone(index)

    def _on_change(self, change: Change) -> None:
        if change.kind is ChangeKind.SETTINGS_CHANGED:
            if change.link and is_ours(change.link):
                # udev applies the sysctl.d files of the distribution to each new device. In Fedora they make rp_filter strict.
                self._services.netlink.submit([encode_device_sysctls(change.index, SYSCTLS)])
            return
        if (
            change.address and change.address.is_single
        ):  # It may be a virtual address, even if another program has added it.
            self._virtual_address_changed(
                change.address, gone=change.kind is ChangeKind.ADDRESS_REMOVED
            )
        if (
            change.address and change.address.ours
        ):  # What sidecars add and remove is no change of the host.
            return

        self._show(change.index)
        concerned = self._named(self._concerns.of(change, self._links))
        if change.address:
            self._own_addresses = None  # They are collected again at their next use.
        elif change.link and is_ours(
            change.link
        ):  # Each takeover sets such a device up, so its group judges whether that needs more.
            for runner in concerned:
                runner.device_changed(change.index, self._links.get(change.index))
            return
        else:
            self._link_changed(change)
            for runner in concerned:
                runner.health.links_changed()
        # Hundreds of groups may share the interface. Each compares the host in a step of its own, so that adverts stay on time.
        for runner in (*self._running_on(change.index), *concerned):
            self._services.idle_queue.call(runner.host_changed)

    def _virtual_address_changed(self, address: Address, *, gone: bool) -> None:
        if gone:
            for runner in self._named(self._concerns.with_address(address.address)):
                runner.address_removed(address)
        elif address.family == 6:
            for runner in self._named(self._concerns.with_address(address.address)):
                runner.address_answers(address)

    def _link_changed(self, change: Change) -> None:
        services, link = self._services, self._links.get(change.index)
        services.netlink.submit(services.arp_sysctls.changed(change.index, link))
        self._listeners.link_changed(change.index, link)
        if (
            change.kind is ChangeKind.LINK_NEW
        ):  # It may be back before its groups have had their turn to notice that it was away.
            self.interface_gone(change.index)
        if link and change.index in self._open_interfaces:
            self._open_interfaces[change.index].use_mac(link.mac)
        if change.link and (state := _LINK_STATES.get(change.kind)):
            for runner in self._running_on(change.index):
                config = runner.config
                event = {
                    "event": "link",
                    "group": config.name,
                    "vhid": config.vhid,
                    "interface": change.link.name,
                    "state": state,
                }
                services.idle_queue.call(partial(services.report, config, event))

    def _named(self, names: Iterable[str]) -> list[GroupRunner]:
        return [self._runners[name] for name in dict.fromkeys(names) if name in self._runners]

    def _running_on(self, index: int) -> list[GroupRunner]:
        interface = self._open_interfaces.get(index)
        return cast(list[GroupRunner], interface.members()) if interface else []

    def _show(self, index: int) -> None:
        """Most changes, such as those of pods, make no difference to the status."""
        link, before = self._links.get(index), self._shown.pop(index, None)
        if link and (entry := interface_status(self._links, link)):
            self._shown[index] = entry
        if self._shown.get(index) != before and not self._report_due:
            self._report_due = self._services.loop.call_later(
                _INTERFACES_S, self._report_interfaces
            )

    def _report_interfaces(self) -> None:
        self._report_due = None
        before, self._reported = self._reported, self.interfaces()
        self._listen()
        if self._reported != before:
            self._report({"event": "interfaces", "interfaces": self._reported})
