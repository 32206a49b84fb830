"""Encodes the requests with which a former master's sockets keep their virtual IP. It does no IO.

A policy rule sends marked packets to a table that has a local route for the virtual IP. For all
other packets, the address is not local. A second rule serves the programs of this host that
connected while it was master, whose source is the virtual IP too.

An IPv4 socket sends only from an address of its host. So the loopback interface gets the address,
but without the local route that the kernel adds for it.
"""

import math
import socket
import struct
from ipaddress import IPv4Address, ip_address, ip_network
from typing import NamedTuple

from carp_common.kernel import route_messages as rt
from carp_common.kernel.ip_rules import LOOPBACK_INDEX
from carp_common.kernel.netlink import ACK, CREATE, attribute, request
from carp_common.kernel.priorities import DRAINING_MARK
from carp_protocol.settings.routes import Rule
from carp_sidecar.kernel.requests import encode_address_del, encode_loopback_add
from carp_sidecar.kernel.route_requests import encode_rule

_TABLE = DRAINING_MARK
_LIFETIME_MARGIN_S = 10
_LONGEST_LIFETIME_S = 2**31

# linux/rtnetlink.h
_ROUTE = struct.Struct("=BBxxxBBB4x")
_RTA_TABLE = 15


class Requests(NamedTuple):
    """The netlink requests that set up one virtual IP, and those that undo them."""

    add: tuple[bytes, ...]
    drop: tuple[bytes, ...]


def requests_for(packed: bytes, lasts_s: float) -> Requests:
    """Return the requests for an address that is served for at most ``lasts_s``."""
    address = ip_address(packed)
    single = ip_network(address)
    route = _local_route(packed, _TABLE, rt.RTPROT_CARP)
    pairs = [
        (request(rt.RTM_NEWROUTE, ACK | CREATE, route), request(rt.RTM_DELROUTE, ACK, route)),
        encode_rule(Rule(to=single, mark=DRAINING_MARK, table=_TABLE), address.version),
        encode_rule(Rule(to=single, source=single, table=_TABLE), address.version),
    ]
    add = [addition for addition, _ in pairs]
    drop = [removal for _, removal in reversed(pairs)]
    if isinstance(address, IPv4Address):
        lifetime_s = math.ceil(min(lasts_s + _LIFETIME_MARGIN_S, _LONGEST_LIFETIME_S))
        kernel_route = _local_route(packed, rt.RT_TABLE_LOCAL, protocol=0)
        add.append(encode_loopback_add(address, lifetime_s))
        add.append(request(rt.RTM_DELROUTE, ACK, kernel_route))
        drop.append(encode_address_del(LOOPBACK_INDEX, address))
    return Requests(tuple(add), tuple(drop))


def _local_route(address: bytes, table: int, protocol: int) -> bytes:
    family = socket.AF_INET if len(address) == 4 else socket.AF_INET6
    return (
        _ROUTE.pack(family, 8 * len(address), protocol, rt.RT_SCOPE_HOST, rt.RTN_LOCAL)
        + attribute(rt.RTA_DST, address)
        + attribute(rt.RTA_OIF, struct.pack("=I", LOOPBACK_INDEX))
        + attribute(_RTA_TABLE, struct.pack("=I", table))
    )
