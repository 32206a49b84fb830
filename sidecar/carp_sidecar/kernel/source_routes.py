"""Encodes the routes that give a node's connections to a virtual IP the node's own source address.

Linux gives a connection to a local address that same address as its source. So if a program on the
master connects to a Service, its socket is bound to the virtual IP and breaks when that moves,
although kube-proxy has sent the connection to a pod. A local route with a preferred source prevents
this. Our routes only take precedence over the kernel's local route, which stays in place and
applies again when ours are gone.

In IPv4, the newest of equal routes wins. In IPv6, the kernel's route has the metric 0, which no
program can ask for, so only a route that also matches the source is better. Such a route hides the
kernel's route even from the sources that it does not match. We therefore add one for each half of
the address space. A kernel without ``CONFIG_IPV6_SUBTREES`` refuses both.

A policy rule would have to precede the rule for the local table, at the priority 0. That would
change the priorities which the kernel chooses for the rules of other programs.
"""

import socket
import struct
from functools import lru_cache, partial
from ipaddress import IPv4Address, IPv6Address, ip_address
from itertools import chain

from carp_common.kernel import route_messages as rt
from carp_common.kernel.netlink import ACK, CREATE, REPLACE, attribute, request
from carp_common.kernel.rtnetlink import RTM_DELROUTE, RTM_NEWROUTE
from carp_protocol.settings.config import GroupConfig, HostPorts
from carp_sidecar.kernel.links import Link, Links
from carp_sidecar.kernel.macvlan import is_ours

_IP = IPv4Address | IPv6Address
_parse = lru_cache(256)(ip_address)
_IPV6_HALVES = (IPv6Address("::"), IPv6Address("8000::"))


def routed_addresses(group: GroupConfig, parent: Link) -> tuple[_IP, ...]:
    """Return the virtual IPs that get such routes: those at which only Services answer.

    A connection to a program of the node cannot survive a move. It keeps the virtual IP as its
    source, so that its socket is closed then. The addresses of a VRF are not in the local table.
    """
    if not group.is_from_operator or group.host_ports is HostPorts.OPEN or parent.vrf:
        return ()
    return tuple(address for address in group.addresses if not address.is_link_local)


def choose_source(links: Links, parent: int, address: _IP) -> _IP | None:
    """Return the node's own address for connections to ``address``, or None if it has none.

    We prefer the interface ``parent``, and there the subnet of ``address``. A /32 or /128 on
    another interface is no candidate, because it is usually a virtual IP too.
    """
    on_parent = [own for own in links.host_addresses(parent) if own.family == address.version]
    if len(on_parent) > 1:
        # False sorts first, so the best is a primary address in the subnet of the virtual IP.
        on_parent.sort(
            key=lambda own: (int(address) not in own.subnet, own.is_single, own.secondary)
        )
    elsewhere = (
        own
        for link in links
        if not is_ours(link)
        for own in links.host_addresses(link.index)
        if own.family == address.version and not own.is_single
    )
    for own in chain(on_parent, elsewhere):
        source = _parse(own.address)
        if own.usable and source != address and not (source.is_link_local or source.is_loopback):
            return source
    return None


def encode_add(device: int, address: _IP, source: _IP) -> list[bytes]:
    """Encode the requests that add the routes of ``address``, or change their source."""
    preferred = attribute(rt.RTA_PREFSRC, source.packed)
    bodies = [body + preferred for body in _bodies(device, address)]
    if address.version == 6:
        return [request(RTM_NEWROUTE, ACK | CREATE | REPLACE, body) for body in bodies]
    # In IPv4, REPLACE could hit the kernel's route.
    return [*encode_del(device, address), request(RTM_NEWROUTE, ACK | CREATE, bodies[0])]


def encode_del(device: int, address: _IP) -> list[bytes]:
    """Encode the requests that remove our routes of ``address``, whichever source they have."""
    return [request(RTM_DELROUTE, ACK, body) for body in _bodies(device, address)]


def _bodies(device: int, address: _IP) -> list[bytes]:
    local_route = partial(
        rt.own_route_header, table=rt.RT_TABLE_LOCAL, kind=rt.RTN_LOCAL, scope=rt.RT_SCOPE_HOST
    )
    target = attribute(rt.RTA_DST, address.packed) + attribute(
        rt.RTA_OIF, struct.pack("=I", device)
    )
    if address.version == 4:
        return [local_route(socket.AF_INET, address.max_prefixlen) + target]
    header = local_route(socket.AF_INET6, address.max_prefixlen, source_length=1)
    return [header + target + attribute(rt.RTA_SRC, half.packed) for half in _IPV6_HALVES]
