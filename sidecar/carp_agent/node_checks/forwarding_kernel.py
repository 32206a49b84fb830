"""Asks the kernel whether it would forward a packet to a pod. This needs no capability."""

import errno

from carp_agent.node_checks.forwarding import Route
from carp_common.kernel.routes import matching_route
from carp_common.kernel.sysctl import read_sysctl

_NO_ROUTE = (errno.ENETUNREACH, errno.EHOSTUNREACH, errno.EINVAL)
"""The errors for a missing route, and for routes of the types unreachable and blackhole."""
_IPV4_BYTES = 4


def route_to(address: bytes) -> Route:
    """Return the kind of route that leads to a packed address. Raises OSError."""
    try:
        route = matching_route(address)
    except OSError as error:
        if error.errno in _NO_ROUTE:
            return Route.NONE
        raise
    return Route.SPECIFIC if route.prefix_length else Route.DEFAULT


def disabled_forwarding(address: bytes, nic: str) -> str:
    """Return the sysctl that keeps packets on ``nic`` from being forwarded to an address, or ""."""
    if len(address) == _IPV4_BYTES:
        of_host = "ipv4/ip_forward"
        of_nic = f"ipv4/conf/{nic}/forwarding"
    else:
        of_host = "ipv6/conf/all/forwarding"
        of_nic = f"ipv6/conf/{nic}/force_forwarding"
    is_off = read_sysctl(of_host) == 0 and read_sysctl(of_nic) != 1
    return f"net.{of_host.replace('/', '.')}" if is_off else ""
