"""Looks at a few routes of the host. The sidecar does not follow routes, because a router has a million."""

__all__ = ["default_gateway", "default_interfaces", "destinations_over", "lacks_ipv4_route"]

import os
import socket
import struct
from collections.abc import Iterator
from ipaddress import IPv4Network, IPv6Network, ip_network

from carp_common.kernel.netlink import DUMP, attribute, request, split
from carp_sidecar.kernel.reports import destination_of, kind_of

_LIMIT = 1 << 14
"""Bytes, which are 128 routes. A host with more is taken to have the right one."""
_FIRST_ROUTES = 1 << 10
_NAME, _GATEWAY, _MASK = 0, 2, 7  # columns
_ZERO = b"00000000"

# linux/netlink.h, linux/rtnetlink.h
_SOL_NETLINK, _NETLINK_GET_STRICT_CHK = 270, 12
_NEWROUTE, _GETROUTE, _RTA_OIF = 24, 26, 4
_ROUTE = struct.Struct("=B11x")
"""An rtmsg with only its family."""
_DATAGRAM, _MOST_DATAGRAMS, _ANSWER_S = 1 << 15, 4, 1.0


def lacks_ipv4_route(interface: str) -> bool:
    """Whether the main table has neither a route over this interface nor a default route."""
    table = _main_table()
    if not 0 < len(table) < _LIMIT:
        return False
    return not any(
        route[_NAME] == os.fsencode(interface) or route[_MASK] == _ZERO for route in _rows(table)
    )


def default_interfaces() -> set[str]:
    """Those with an IPv4 default route in the main table. The kernel lists these among the first routes, so this is cheap on any host."""
    return {
        os.fsdecode(route[_NAME])
        for route in _rows(_main_table(_FIRST_ROUTES))
        if route[_MASK] == _ZERO
    }


def default_gateway(interface: str) -> str | None:
    """The IPv4 router of the first default route over this interface."""
    for route in _rows(_main_table()):
        if (
            route[_NAME] == os.fsencode(interface)
            and route[_MASK] == _ZERO
            and route[_GATEWAY] != _ZERO
        ):
            return socket.inet_ntoa(struct.pack("=I", int(route[_GATEWAY], 16)))
    return None


def _main_table(limit: int = _LIMIT) -> bytes:
    try:
        with open("/proc/net/route", "rb") as file:
            return file.read(limit)
    except OSError:
        return b""


def _rows(table: bytes) -> Iterator[list[bytes]]:
    """Without the heading, and without a last line that the limit has cut."""
    return map(bytes.split, table.split(b"\n")[1:-1])


def destinations_over(index: int, version: int) -> Iterator[IPv4Network | IPv6Network]:
    """Where the routes of all tables lead that use this interface, without those of sidecars. Blocks, and raises OSError.

    The kernel filters by interface. pyroute2 would decode every route of the host for that.
    """
    family = socket.AF_INET if version == 4 else socket.AF_INET6
    with socket.socket(
        socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, socket.NETLINK_ROUTE
    ) as kernel:
        kernel.settimeout(_ANSWER_S)
        kernel.setsockopt(_SOL_NETLINK, _NETLINK_GET_STRICT_CHK, 1)
        kernel.send(
            request(
                _GETROUTE, DUMP, _ROUTE.pack(family) + attribute(_RTA_OIF, struct.pack("=I", index))
            )
        )
        for _ in range(_MOST_DATAGRAMS):
            for message in split(kernel.recv(_DATAGRAM)):
                if kind_of(message) != _NEWROUTE:
                    return
                if destination := destination_of(message):
                    yield destination
    yield ip_network(
        "0.0.0.0/0" if version == 4 else "::/0"
    )  # An interface with hundreds of routes is taken to have the right one.
