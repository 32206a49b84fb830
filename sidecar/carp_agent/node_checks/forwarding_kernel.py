"""Asks the kernel whether it would forward a packet to a pod. This needs no capability."""

import contextlib
import errno
import socket
import struct
from pathlib import Path

from carp_agent.node_checks.forwarding import Route
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import ACK, attribute, request

# linux/rtnetlink.h
_GET_ROUTE = 26
_RTA_DST = 1
_RTM_F_FIB_MATCH = 0x2000
_ROUTE = struct.Struct("=BB6xI")
"""The family, the prefix length and the flags in struct rtmsg."""
_NO_ROUTE = (errno.ENETUNREACH, errno.EHOSTUNREACH, errno.EINVAL)
"""The errors for a missing route, and for routes of the types unreachable and blackhole."""
_IPV4_BYTES = 4


def route_to(address: bytes) -> Route:
    """Return the kind of route that leads to a packed address. Raises OSError."""
    family = socket.AF_INET if len(address) == _IPV4_BYTES else socket.AF_INET6
    query = _ROUTE.pack(family, 8 * len(address), _RTM_F_FIB_MATCH) + attribute(_RTA_DST, address)
    try:
        with contextlib.closing(Netfilter(socket.NETLINK_ROUTE)) as kernel:
            (route,) = kernel.dump(request(_GET_ROUTE, ACK, query), skip=0)
    except OSError as error:
        if error.errno in _NO_ROUTE:
            return Route.NONE
        raise
    _, prefix_length, _ = _ROUTE.unpack_from(route)
    return Route.SPECIFIC if prefix_length else Route.DEFAULT


def disabled_forwarding(address: bytes, nic: str) -> str:
    """Return the sysctl that keeps packets on ``nic`` from being forwarded to an address, or ""."""
    if len(address) == _IPV4_BYTES:
        of_host = "net/ipv4/ip_forward"
        of_nic = f"net/ipv4/conf/{nic}/forwarding"
    else:
        of_host = "net/ipv6/conf/all/forwarding"
        of_nic = f"net/ipv6/conf/{nic}/force_forwarding"
    is_off = _sysctl(of_host) == "0" and _sysctl(of_nic) != "1"
    return of_host.replace("/", ".") if is_off else ""


def _sysctl(path: str) -> str:
    try:
        return Path("/proc/sys", path).read_text().strip()
    except OSError:
        return ""
