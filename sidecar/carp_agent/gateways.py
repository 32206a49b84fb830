"""The routers of this host's default routes. Their addresses are in the subnets of the nodes, so no Service may get one of them.

Only netlink shows all next hops and all tables. Reading it needs no capability, and we keep one datagram in memory at a time.
"""

__all__ = ["Gateways", "default_gateways"]

import contextlib
import socket
import struct
import time
from collections.abc import Iterator

from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import DUMP, attributes, request

_SHARE = 200
"""Reading takes at most one part in this number of a processor, because a node that speaks BGP may have a million routes."""
_OWN_PROTOCOL = 112
"""That of the routes of groups. They come and go with each failover."""

# linux/rtnetlink.h, linux/nexthop.h
_GET_ROUTE, _GET_NEXT_HOP = 26, 106
_FAMILY_SIZE = 2
_ROUTE_SIZE, _NEXT_HOP_SIZE = 12, 8  # bytes before the attributes
_PREFIX_LENGTH, _PROTOCOL = 1, 5  # places in a route
_RTA_GATEWAY, _RTA_MULTIPATH, _RTA_VIA, _RTA_NH_ID = 5, 9, 18, 30
_NHA_ID, _NHA_GROUP, _NHA_GATEWAY = 1, 2, 6
_FAMILIES = {4: socket.AF_INET, 16: socket.AF_INET6}  # by the size of an address


class Gateways:
    """The last ones that the kernel reported."""

    def __init__(self) -> None:
        self.addresses: list[str] = []
        self._due = 0.0
        self.problem = ""
        """Why they cannot be read, a sentence; empty if they can."""

    def refresh(self) -> None:
        if time.monotonic() < self._due:
            return
        started = time.thread_time()
        try:
            self.addresses = default_gateways()
            self.problem = ""
        except OSError as error:
            self.problem = f"netlink does not show the routes of this node ({error}); keep its gateways out of your pools"
        self._due = time.monotonic() + _SHARE * (time.thread_time() - started)


def default_gateways() -> list[str]:
    """Their addresses, sorted as text. Link-local IPv6 addresses are left out. Raises OSError."""
    found: set[bytes] = set()
    objects: set[bytes] = set()
    for route in _dump(_GET_ROUTE, _ROUTE_SIZE):
        is_default = route[_PREFIX_LENGTH] == 0
        if not is_default or route[_PROTOCOL] == _OWN_PROTOCOL:
            continue
        # A route names its router in one of three ways: itself, in a list of next hops, or by the ID of an object.
        fields = dict(attributes(route[_ROUTE_SIZE:]))
        found.add(_gateway_in(fields))
        for _, hop in attributes(fields.get(_RTA_MULTIPATH, b""), header_size=_NEXT_HOP_SIZE):
            found.add(_gateway_in(dict(attributes(hop))))
        if _RTA_NH_ID in fields:
            objects.add(fields[_RTA_NH_ID])
    if objects:
        found.update(_gateways_of(objects))
    # A route that leads only to a device has left an empty address.
    texts = (
        socket.inet_ntop(_FAMILIES[len(address)], address)
        for address in found
        if len(address) in _FAMILIES
    )
    return sorted(text for text in texts if not text.startswith("fe80:"))


def _gateway_in(hop: dict[int, bytes]) -> bytes:
    """Empty if there is none. RTA_VIA has a router of the other IP version, behind the number of its family."""
    return hop.get(_RTA_GATEWAY) or hop.get(_RTA_VIA, b"")[_FAMILY_SIZE:]


def _gateways_of(objects: set[bytes]) -> Iterator[bytes]:
    """Of the objects of ``ip nexthop`` with these IDs. With nexthop_compat_mode 0, a route has nothing but the ID."""
    wanted = set(objects)
    gateways = {}
    for message in _dump(_GET_NEXT_HOP, _NEXT_HOP_SIZE):
        hop = dict(attributes(message[_NEXT_HOP_SIZE:]))
        gateways[hop[_NHA_ID]] = hop.get(_NHA_GATEWAY, b"")
        if hop[_NHA_ID] in objects:
            wanted.update(
                member for (member,) in struct.iter_unpack("4s4x", hop.get(_NHA_GROUP, b""))
            )
    return (gateways.get(number, b"") for number in wanted)


def _dump(kind: int, size: int) -> Iterator[bytes]:
    """All objects of one kind, of all address families."""
    with contextlib.closing(Netfilter(socket.NETLINK_ROUTE)) as kernel:
        yield from kernel.dump(request(kind, DUMP, bytes(size)), skip=0)
