"""Encodes the netlink requests for the policy routing of a former master. It does no IO.

A policy rule sends marked packets to a table that has a local route for the virtual IP. For all
other packets, the address is not local. A second rule serves the programs of this host that
connected while it was master, whose source is the virtual IP too.

An IPv4 socket sends only from an address of its host. So the loopback interface gets the address,
but without the local route that the kernel adds for it.

We encode the rules by hand, because pyroute2 would need a second for those of 255 groups.
"""

import math
import struct
from collections.abc import Iterable, Mapping
from functools import lru_cache
from ipaddress import IPv4Address
from typing import NamedTuple

from carp_common.family import Family
from carp_common.kernel import route_messages as rt
from carp_common.kernel.ip_rules import LOOPBACK_INDEX
from carp_common.kernel.netlink import ACK, CREATE, attribute, request
from carp_common.kernel.priorities import DRAINING_MARK
from carp_common.kernel.rtnetlink import RTM_DELROUTE, RTM_DELRULE, RTM_NEWROUTE, RTM_NEWRULE
from carp_protocol.settings.routes import RULE_PRIORITY
from carp_sidecar.clients.draining.state import Served
from carp_sidecar.kernel.requests import encode_address_del, encode_loopback_add

TABLE = DRAINING_MARK
_LIFETIME_MARGIN_S = 60
_LONGEST_LIFETIME_S = 2**31

# linux/netlink.h, linux/rtnetlink.h, linux/fib_rules.h
_EXCLUSIVE = 0x200
HEADER = struct.Struct("=BBBxxBBB4x")
"""The header of a route or a rule: family, both prefix lengths, protocol, scope, and type."""
_NUMBER = struct.Struct("=I")
_TO_TABLE = 1
PRIORITY = 6
_FWMARK = 10
TABLE_NUMBER = 15
_PROTOCOL = 21


class Requests(NamedTuple):
    """The netlink requests that add a policy rule or a route, and those that remove it."""

    add: tuple[bytes, ...]
    drop: tuple[bytes, ...]


def requests_for(
    served: Iterable[Served], priorities: Mapping[Family, int] | None = None
) -> frozenset[Requests]:
    """Return the netlink requests for the routes and policy rules of the drained addresses.

    ``priorities`` has the priority of the rules for each family (``rule_order.py``).
    """
    requests = set()
    for one in served:
        family = Family.of(one.addresses[0])
        priority = (priorities or {}).get(family, RULE_PRIORITY)
        requests.add(_rule_for_mark(family, priority))
        for address in one.addresses:
            requests.add(_rule_for_own_clients(address, priority))
            requests.add(_for_address(address, one.lasts_s))
    return frozenset(requests)


def _rule_for_mark(family: Family, priority: int) -> Requests:
    header = HEADER.pack(family.af, 0, 0, 0, 0, _TO_TABLE)
    return _rule(header + attribute(_FWMARK, _NUMBER.pack(DRAINING_MARK)), priority)


@lru_cache(maxsize=1024)
def _rule_for_own_clients(address: bytes, priority: int) -> Requests:
    bits = 8 * len(address)
    header = HEADER.pack(Family.of(address).af, bits, bits, 0, 0, _TO_TABLE)
    return _rule(header + attribute(rt.RTA_DST, address) + attribute(rt.RTA_SRC, address), priority)


@lru_cache(maxsize=1024)
def _for_address(address: bytes, lasts_s: float) -> Requests:
    route = _local_route(address, TABLE, rt.RTPROT_CARP)
    add = [request(RTM_NEWROUTE, ACK | CREATE, route)]
    drop = [request(RTM_DELROUTE, ACK, route)]
    if len(address) == 4:
        lifetime_s = math.ceil(min(lasts_s + _LIFETIME_MARGIN_S, _LONGEST_LIFETIME_S))
        route_of_kernel = _local_route(address, rt.RT_TABLE_LOCAL, protocol=0)
        add.append(encode_loopback_add(IPv4Address(address), lifetime_s))
        add.append(request(RTM_DELROUTE, ACK, route_of_kernel))
        drop.append(encode_address_del(LOOPBACK_INDEX, IPv4Address(address)))
    return Requests(tuple(add), tuple(drop))


def _rule(selector: bytes, priority: int) -> Requests:
    body = (
        selector
        + attribute(PRIORITY, _NUMBER.pack(priority))
        + attribute(_PROTOCOL, bytes([rt.RTPROT_CARP]))
        + attribute(TABLE_NUMBER, _NUMBER.pack(TABLE))
    )
    add = request(RTM_NEWRULE, ACK | CREATE | _EXCLUSIVE, body)
    return Requests((add,), (request(RTM_DELRULE, ACK, body),))


def _local_route(address: bytes, table: int, protocol: int) -> bytes:
    af = Family.of(address).af
    return (
        HEADER.pack(af, 8 * len(address), 0, protocol, rt.RT_SCOPE_HOST, rt.RTN_LOCAL)
        + attribute(rt.RTA_DST, address)
        + attribute(rt.RTA_OIF, _NUMBER.pack(LOOPBACK_INDEX))
        + attribute(TABLE_NUMBER, _NUMBER.pack(table))
    )
