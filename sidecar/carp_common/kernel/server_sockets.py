"""Lists the sockets of this host that wait for clients, with sock_diag(7)."""

import contextlib
import socket
import struct
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import NamedTuple

from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import DUMP, request

# linux/sock_diag.h, linux/inet_diag.h
_NETLINK_SOCK_DIAG = 4
_BY_FAMILY = 20
_REQUEST = struct.Struct("=BB2xI48x")
_REPLY = struct.Struct("=4x2s2x16s16xI")
_SERVER_STATES = {"TCP": (socket.IPPROTO_TCP, 1 << 10), "UDP": (socket.IPPROTO_UDP, 1 << 7)}
"""Maps each protocol name to its number and to a bit mask of socket states.

The mask selects the state in which servers wait: ``LISTEN`` for TCP, and ``CLOSE`` for UDP.

With this filter the kernel skips established connections, of which a host may have a million.
"""
_ADDRESS_SIZES = {socket.AF_INET: 4, socket.AF_INET6: 16}


class ServerSocket(NamedTuple):
    """One socket. ``interface`` is the index of the interface to which it is bound, or 0."""

    interface: int
    protocol: str
    address: IPv4Address | IPv6Address
    port: int


def server_sockets(protocol: str) -> set[ServerSocket]:
    """Return the server sockets of "TCP" or "UDP". Blocks, and raises OSError."""
    sockets: set[ServerSocket] = set()
    # Despite its name, ``Netfilter`` is a socket for any netlink protocol.
    with contextlib.closing(Netfilter(_NETLINK_SOCK_DIAG)) as kernel:
        for family in _ADDRESS_SIZES:
            # The kernel may lack the sock_diag module for this protocol or family.
            with contextlib.suppress(FileNotFoundError):
                sockets.update(_dump(kernel, protocol, family))
    return sockets


def _dump(kernel: Netfilter, protocol: str, family: socket.AddressFamily) -> Iterator[ServerSocket]:
    body = _REQUEST.pack(family, *_SERVER_STATES[protocol])
    # These replies have no netfilter header, so no bytes are skipped at their start.
    for reply in kernel.dump(request(_BY_FAMILY, DUMP, body), skip=0):
        port, padded_address, index = _REPLY.unpack_from(reply)
        address = ip_address(padded_address[: _ADDRESS_SIZES[family]])
        yield ServerSocket(index, protocol, address, int.from_bytes(port))
