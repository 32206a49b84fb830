"""Listens for other routers' VRRP and CARP adverts on the interfaces of a Kubernetes node.

The operator has to know which VHIDs are in use on a network before it assigns one to a new group.
So the sockets of the node's interfaces stay open even if no group runs on them.
"""

import contextlib
from collections.abc import Sequence

from carp_sidecar.host.host_services import HostServices
from carp_sidecar.host.interface import Interface
from carp_sidecar.kernel.links import Link
from carp_sidecar.packets.sockets import CannotListen

_MAX_INTERFACES = 64
"""The most interfaces that we listen on. The status of a CarpNode resource has room for no more."""


class Listeners:
    """Keeps interfaces open without a group.

    A group that starts on one of them shares its sockets, and can start at once, because we already
    know which VHIDs are in use there.
    """

    def __init__(self, services: HostServices) -> None:
        self._services = services
        self._open: dict[int, tuple[Link, Interface]] = {}

    def keep(self, names: Sequence[str]) -> None:
        """Listen on those of these interfaces that have a carrier, and on no others."""
        links = map(self._services.netlink.snapshot.named, names[:_MAX_INTERFACES])
        usable = {
            link.index: link for link in links if link and link.running and not link.is_tunnel
        }
        for index in self._open.keys() - usable.keys():
            self._release(index)
        for index in usable.keys() - self._open.keys():
            # Ignore a failure. If a group needs the interface, that group reports the cause.
            with contextlib.suppress(CannotListen):
                interface = self._services.open_interface(usable[index])
                interface.is_kept = True
                interface.vhid_users.carrier_changed(True, self._services.loop.time())
                self._open[index] = usable[index], interface

    def link_changed(self, index: int, link: Link | None) -> None:
        """Release an interface whose sockets have become stale. ``link`` is None if it is gone."""
        if index in self._open:
            previous, _ = self._open[index]
            if not (link and link.running) or (link.name, link.vrf) != (
                previous.name,
                previous.vrf,
            ):
                self._release(index)

    def _release(self, index: int) -> None:
        _, interface = self._open.pop(index)
        interface.is_kept = False
        if interface.close_if_unused():
            self._services.close_interface(interface)
