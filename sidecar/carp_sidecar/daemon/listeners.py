"""Keeps the interfaces of a node open without a group, because the operator has to know the numbers of others before it makes one."""

__all__ = ["Listeners"]

import contextlib
from collections.abc import Sequence

from carp_sidecar.host.host_services import HostServices
from carp_sidecar.host.interface import Interface
from carp_sidecar.kernel.links import Link
from carp_sidecar.packets.sockets import CannotListen

_MOST_INTERFACES = 64
"""A CarpNode has room for no more."""


class Listeners:
    """A group that starts on one of the interfaces shares its sockets, and need not listen first."""

    def __init__(self, services: HostServices) -> None:
        self._services = services
        self._kept: dict[int, tuple[Link, Interface]] = {}

    def keep(self, names: Sequence[str]) -> None:
        """Listen on those of these interfaces that have a carrier, and on no others."""
        links = map(self._services.netlink.snapshot.named, names[:_MOST_INTERFACES])
        wanted = {
            link.index: link for link in links if link and link.running and not link.is_tunnel
        }
        for index in self._kept.keys() - wanted.keys():
            self._release(index)
        for index in wanted.keys() - self._kept.keys():
            with contextlib.suppress(
                CannotListen
            ):  # A group that needs the interface reports the cause.
                interface = self._services.open_interface(wanted[index])
                interface.is_kept = True
                interface.vhid_users.carrier_changed(True, self._services.loop.time())
                self._kept[index] = wanted[index], interface

    def link_changed(self, index: int, link: Link | None) -> None:
        """Let go of sockets that may have to be opened again. None: the interface is gone."""
        if index in self._kept:
            known, _ = self._kept[index]
            if not (link and link.running) or (link.name, link.vrf) != (known.name, known.vrf):
                self._release(index)

    def _release(self, index: int) -> None:
        _, interface = self._kept.pop(index)
        interface.is_kept = False
        if interface.close_if_unused():
            self._services.close_interface(interface)
