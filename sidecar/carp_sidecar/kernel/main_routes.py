"""Answers a few questions about the host's routes, reading only a limited number of them.

The daemon keeps no copy of the routing table, because a router may have a million routes.
"""

import os
import socket
import struct
from collections.abc import Iterator
from ipaddress import IPv4Network, IPv6Network, ip_network

from carp_common.kernel.netlink import DUMP, attribute, request, split
from carp_sidecar.kernel.reports import destination_of, kind_of

_MAX_TABLE_BYTES = 1 << 14
"""How much of ``/proc/net/route`` we read. It is enough for 128 routes.

We assume that a host with more routes has the route that we look for.
"""
_FIRST_ROUTES_BYTES = 1 << 10
# The columns of /proc/net/route.
_NAME = 0
_GATEWAY = 2
_MASK = 7
_ZERO = b"00000000"

# linux/netlink.h, linux/rtnetlink.h
_SOL_NETLINK = 270
_NETLINK_GET_STRICT_CHK = 12
_NEWROUTE = 24
_GETROUTE = 26
_RTA_OIF = 4
_ROUTE = struct.Struct("=B11x")
"""A ``struct rtmsg`` in which only the address family is set."""
_DATAGRAM_BYTES = 1 << 15
_MAX_DATAGRAMS = 4
_TIMEOUT_S = 1.0


def lacks_ipv4_route(interface: str) -> bool:
    """Return whether the main table has neither a route via this interface nor a default route."""
    table = _main_table()
    if not 0 < len(table) < _MAX_TABLE_BYTES:
        return False
    return not any(
        route[_NAME] == os.fsencode(interface) or route[_MASK] == _ZERO for route in _rows(table)
    )


def default_interfaces() -> set[str]:
    """Return the names of the interfaces that have an IPv4 default route in the main table.

    The kernel lists default routes among the first, so this is cheap on any host.
    """
    return {
        os.fsdecode(route[_NAME])
        for route in _rows(_main_table(_FIRST_ROUTES_BYTES))
        if route[_MASK] == _ZERO
    }


def default_gateway(interface: str) -> str | None:
    """Return the IPv4 gateway of the first default route via this interface, if there is one."""
    for route in _rows(_main_table()):
        if (
            route[_NAME] == os.fsencode(interface)
            and route[_MASK] == _ZERO
            and route[_GATEWAY] != _ZERO
        ):
            return socket.inet_ntoa(struct.pack("=I", int(route[_GATEWAY], 16)))
    return None


def _main_table(limit: int = _MAX_TABLE_BYTES) -> bytes:
    try:
        with open("/proc/net/route", "rb") as file:
            return file.read(limit)
    except OSError:
        return b""


def _rows(table: bytes) -> Iterator[list[bytes]]:
    """Split the table into columns, without the heading and without a truncated last line."""
    return map(bytes.split, table.split(b"\n")[1:-1])


def destinations_over(index: int, version: int) -> Iterator[IPv4Network | IPv6Network]:
    """Yield the destinations of the routes via an interface, from all routing tables.

    Routes that kubecarp added are omitted.

    The kernel filters by interface here, whereas pyroute2 would decode every route of the host.
    Blocks, and raises OSError.
    """
    family = socket.AF_INET if version == 4 else socket.AF_INET6
    with socket.socket(
        socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, socket.NETLINK_ROUTE
    ) as kernel:
        kernel.settimeout(_TIMEOUT_S)
        kernel.setsockopt(_SOL_NETLINK, _NETLINK_GET_STRICT_CHK, 1)
        body = _ROUTE.pack(family) + attribute(_RTA_OIF, struct.pack("=I", index))
        kernel.send(request(_GETROUTE, DUMP, body))
        for _ in range(_MAX_DATAGRAMS):
            for message in split(kernel.recv(_DATAGRAM_BYTES)):
                if kind_of(message) != _NEWROUTE:
                    return
                if destination := destination_of(message):
                    yield destination
    # We assume that an interface with hundreds of routes can reach every destination.
    yield ip_network("0.0.0.0/0" if version == 4 else "::/0")
