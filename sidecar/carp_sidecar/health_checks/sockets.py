"""Creates the sockets with which health checks ask a server."""

import socket
from contextvars import ContextVar

from carp_common.kernel.priorities import CHECK_TRAFFIC_CLASS

SocketAddress = tuple[str, int] | tuple[str, int, int, int]

_TRAFFIC_CLASS_OPTION = {
    socket.AF_INET: (socket.IPPROTO_IP, socket.IP_TOS),
    socket.AF_INET6: (socket.IPPROTO_IPV6, socket.IPV6_TCLASS),
}

asks_virtual_ip = ContextVar("asks_virtual_ip", default=False)
"""A task sets this to mark the packets of all its checks, so that the master knows them."""


def new_socket(address: str, kind: socket.SocketKind) -> socket.socket:
    """Return a non-blocking socket of the family of ``address``."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    sock = socket.socket(family, kind | socket.SOCK_NONBLOCK)
    if asks_virtual_ip.get():
        sock.setsockopt(*_TRAFFIC_CLASS_OPTION[family], CHECK_TRAFFIC_CLASS)
    return sock


def socket_address(address: str, port: int) -> SocketAddress:
    """Return the argument for ``connect``, which would ignore the zone in ``fe80::1%eth0``."""
    plain, _, zone = address.partition("%")
    if not zone:
        return address, port
    return plain, port, 0, int(zone) if zone.isdecimal() else socket.if_nametoindex(zone)
