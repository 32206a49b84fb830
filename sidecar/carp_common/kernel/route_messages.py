"""Defines the constants of routes and policy rules, and encodes and decodes routes without I/O.

The names are those of linux/rtnetlink.h and linux/fib_rules.h.
"""

import socket
import struct
import sys
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import NamedTuple

from carp_common.kernel.netlink import HEADER, attributes

RTM_F_FIB_MATCH = 0x2000

RTA_DST = 1
RTA_SRC = 2
RTA_IIF = 3
RTA_OIF = 4
RTA_GATEWAY = 5
RTA_PRIORITY = 6
RTA_PREFSRC = 7
RTA_MULTIPATH = 9
RTA_TABLE = 15
RTA_VIA = 18
RTA_NH_ID = 30

FRA_IIFNAME = 3
FRA_PRIORITY = 6
FRA_TABLE = 15

RTN_UNICAST = 1
RTN_LOCAL = 2
RT_SCOPE_HOST = 254
RT_TABLE_MAIN = 254
RT_TABLE_LOCAL = 255

RTPROT_BOOT = 3
RTPROT_STATIC = 4
RTPROT_CARP = 112
"""Marks the routes that kubecarp has added."""

_ROUTE = struct.Struct("=BBBxBBBB4x")
"""``struct rtmsg``: family, lengths of destination and source, table, protocol, scope and type."""
_INDEX_BYTES = 4
_FAMILY_BYTES = 2


class NextHop(NamedTuple):
    """Where a route sends packets."""

    device: int
    gateway: bytes
    """The packed address, or b"" if the destination is a neighbor."""


class Route(NamedTuple):
    """A route from the kernel. Its attributes are decoded on demand, because dumps can be huge."""

    family: int
    prefix_length: int
    protocol: int
    kind: int
    encoded_attributes: bytes

    def attribute(self, kind: int) -> bytes:
        """Return the content of an attribute, or b"" if the route lacks it."""
        return dict(attributes(self.encoded_attributes)).get(kind, b"")

    def next_hops(self) -> list[NextHop]:
        """Return the next hop, or all those of a multipath route."""
        if multipath := self.attribute(RTA_MULTIPATH):
            hops = [hop for _, hop in attributes(multipath)]
            return [_next_hop(hop[:_INDEX_BYTES], hop[_INDEX_BYTES:]) for hop in hops]
        return [_next_hop(self.attribute(RTA_OIF), self.encoded_attributes)]


def own_route_header(
    family: int,
    prefix_length: int,
    table: int,
    kind: int,
    *,
    scope: int = 0,
    source_length: int = 0,
) -> bytes:
    """Encode the start of a request that adds or deletes a route of kubecarp."""
    return _ROUTE.pack(family, prefix_length, source_length, table, RTPROT_CARP, scope, kind)


def decode_route(body: bytes) -> Route:
    """Decode the body of a message of the type ``RTM_NEWROUTE``."""
    family, prefix_length, _, _, protocol, _, kind = _ROUTE.unpack_from(body)
    return Route(family, prefix_length, protocol, kind, body[_ROUTE.size :])


def destination_of(message: bytes) -> IPv4Network | IPv6Network | None:
    """Return the destination of a route, or None if kubecarp added it or it is not unicast."""
    route = decode_route(message[HEADER.size :])
    if route.kind != RTN_UNICAST or route.protocol == RTPROT_CARP:
        return None
    anywhere = bytes(4 if route.family == socket.AF_INET else 16)
    return ip_network((route.attribute(RTA_DST) or anywhere, route.prefix_length), strict=False)


def _next_hop(index: bytes, encoded_attributes: bytes) -> NextHop:
    fields = dict(attributes(encoded_attributes))
    # RTA_VIA has a gateway of the other IP version, after its address family.
    gateway = fields.get(RTA_GATEWAY) or fields.get(RTA_VIA, b"")[_FAMILY_BYTES:]
    return NextHop(int.from_bytes(index, sys.byteorder), gateway)
