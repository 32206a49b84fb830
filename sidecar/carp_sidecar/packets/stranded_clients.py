"""Notices a client that sends to a virtual IP, and to which this host has no route.

The packets are sampled on the interface, because a reverse-path filter drops them before any other
socket could see them. The kernel's counters would not do, because they also count the packets that
a router cannot forward.
"""

import asyncio
import errno
import socket
from collections.abc import Callable, Collection
from ipaddress import IPv4Address, IPv6Address, ip_address

from carp_common.kernel.routes import matching_route
from carp_sidecar.kernel.links import Link
from carp_sidecar.kernel.socket_options import client_filter
from carp_sidecar.packets.sockets import close_in_background, open_sampler

_ETHERNET_HEADER_BYTES = 14
_SAMPLE_BYTES = 64
_PAUSE_S = 0.005
"""The time between two samples, which limits the cost of heavy traffic."""
_ADDRESSES_AT = {4: (12, 4), 6: (8, 16)}
"""By IP version, the offset and the length of the source address. The destination follows it."""


class StrandedClients:
    """Calls ``on_found`` with the IP version of each such client, until ``close``.

    The constructor raises OSError if it cannot open its socket.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        link: Link,
        addresses: Collection[IPv4Address | IPv6Address],
        on_found: Callable[[int], object],
    ) -> None:
        self._loop = loop
        self._addresses = {address.packed for address in addresses}
        self._on_found = on_found
        self._header_bytes = _ETHERNET_HEADER_BYTES if link.mac else 0
        program = client_filter((), [str(address) for address in addresses])
        self._socket: socket.socket | None = open_sampler(link.index, program)
        self._resume()

    def close(self) -> None:
        """Close the socket."""
        if self._socket:
            self._loop.remove_reader(self._socket)
            close_in_background(self._socket)
        self._socket = None

    def _resume(self) -> None:
        if self._socket:
            self._loop.add_reader(self._socket, self._sample, self._socket)

    def _sample(self, sampler: socket.socket) -> None:
        self._loop.remove_reader(sampler)
        self._loop.call_later(_PAUSE_S, self._resume)
        try:
            packet = sampler.recv(_SAMPLE_BYTES)[self._header_bytes :]
        except OSError:  # The interface is down.
            return
        version = int.from_bytes(packet[:1]) >> 4
        start, length = _ADDRESSES_AT.get(version, (0, 0))
        source = packet[start : start + length]
        destination = packet[start + length : start + 2 * length]
        if destination in self._addresses and _lacks_route(source, destination):
            self._on_found(version)


def _lacks_route(packed: bytes, virtual_ip: bytes) -> bool:
    """The source matters, because a hook may move the default route to a table for it."""
    client = ip_address(packed)
    if client.is_unspecified or client.is_link_local:
        return False
    try:
        matching_route(packed, virtual_ip)
    except OSError as error:
        return error.errno == errno.ENETUNREACH
    return False
