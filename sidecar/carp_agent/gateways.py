"""Finds the gateways of this host's default routes.

Gateways are in the same subnets as the nodes, so an address pool may contain one by mistake. The
agent reports them, and the operator then never assigns them to a Service.

We use netlink, because nothing else shows all next hops and all routing tables. Reading it needs no
capability, and we keep only one datagram in memory at a time.
"""

import contextlib
import socket
import struct
import time
from collections.abc import Iterator

from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import DUMP, attributes, request

_PAUSE_FACTOR = 200
"""The pause after a scan, as a multiple of its CPU time.

A scan can be expensive, because a node that speaks BGP may have a million routes.
"""
_KUBECARP_ROUTE_PROTOCOL = 112
"""The protocol number of kubecarp's own routes. We skip them, as they change with each failover."""

# linux/rtnetlink.h, linux/nexthop.h
_GET_ROUTE = 26
_GET_NEXT_HOP = 106
_FAMILY_SIZE = 2
# Sizes of the headers that precede the attributes, in bytes.
_ROUTE_SIZE = 12
_NEXT_HOP_SIZE = 8
# Offsets in struct rtmsg.
_PREFIX_LENGTH = 1
_PROTOCOL = 5
_RTA_GATEWAY = 5
_RTA_MULTIPATH = 9
_RTA_VIA = 18
_RTA_NH_ID = 30
_NHA_ID = 1
_NHA_GROUP = 2
_NHA_GATEWAY = 6
_FAMILY_BY_LENGTH = {4: socket.AF_INET, 16: socket.AF_INET6}


class Gateways:
    """A cache of the default gateways."""

    def __init__(self) -> None:
        self.addresses: list[str] = []
        self._due = 0.0
        self.problem = ""
        """A message that says why the last scan failed. Empty if it succeeded."""

    def refresh(self) -> None:
        """Scan the routes again, unless the pause after the last scan is still running."""
        if time.monotonic() < self._due:
            return
        started = time.thread_time()
        try:
            self.addresses = default_gateways()
            self.problem = ""
        except OSError as error:
            self.problem = (
                f"netlink does not show the routes of this node ({error}); "
                "keep its gateways out of your pools"
            )
        self._due = time.monotonic() + _PAUSE_FACTOR * (time.thread_time() - started)


def default_gateways() -> list[str]:
    """Return the gateway addresses, sorted as text, without link-local IPv6. Raises OSError."""
    gateways: set[bytes] = set()
    next_hop_ids: set[bytes] = set()
    for route in _dump(_GET_ROUTE, _ROUTE_SIZE):
        is_default = route[_PREFIX_LENGTH] == 0
        if not is_default or route[_PROTOCOL] == _KUBECARP_ROUTE_PROTOCOL:
            continue
        # A route specifies its gateway in one of three ways: directly, in a list of next hops, or
        # through the ID of a nexthop object.
        fields = dict(attributes(route[_ROUTE_SIZE:]))
        gateways.add(_gateway_in(fields))
        for _, hop in attributes(fields.get(_RTA_MULTIPATH, b""), header_size=_NEXT_HOP_SIZE):
            gateways.add(_gateway_in(dict(attributes(hop))))
        if _RTA_NH_ID in fields:
            next_hop_ids.add(fields[_RTA_NH_ID])
    if next_hop_ids:
        gateways.update(_gateways_of(next_hop_ids))
    # A route without a gateway has added an empty address, which we drop here.
    texts = (
        socket.inet_ntop(_FAMILY_BY_LENGTH[len(address)], address)
        for address in gateways
        if len(address) in _FAMILY_BY_LENGTH
    )
    return sorted(text for text in texts if not text.startswith("fe80:"))


def _gateway_in(hop: dict[int, bytes]) -> bytes:
    """Return the packed gateway address of a route or next hop, or b"" if it has none.

    RTA_VIA holds a gateway of the other IP version, prefixed with its address family.
    """
    return hop.get(_RTA_GATEWAY) or hop.get(_RTA_VIA, b"")[_FAMILY_SIZE:]


def _gateways_of(next_hop_ids: set[bytes]) -> Iterator[bytes]:
    """Return the gateways of these nexthop objects, including the members of nexthop groups.

    See ip-nexthop(8). With nexthop_compat_mode=0, a route carries only the ID of its object.
    """
    with_members = set(next_hop_ids)
    gateways = {}
    for message in _dump(_GET_NEXT_HOP, _NEXT_HOP_SIZE):
        hop = dict(attributes(message[_NEXT_HOP_SIZE:]))
        gateways[hop[_NHA_ID]] = hop.get(_NHA_GATEWAY, b"")
        if hop[_NHA_ID] in next_hop_ids:
            with_members.update(
                member for (member,) in struct.iter_unpack("4s4x", hop.get(_NHA_GROUP, b""))
            )
    return (gateways.get(hop_id, b"") for hop_id in with_members)


def _dump(kind: int, header_size: int) -> Iterator[bytes]:
    """Yield all netlink objects of one kind, for all address families."""
    with contextlib.closing(Netfilter(socket.NETLINK_ROUTE)) as kernel:
        yield from kernel.dump(request(kind, DUMP, bytes(header_size)), skip=0)
