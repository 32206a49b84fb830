"""The servers of this host that are bound to an interface (SO_BINDTODEVICE). /proc/net does not show that, but sock_diag does."""

__all__ = ["BoundSocket", "bound_sockets"]

import contextlib
import socket
import struct
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import NamedTuple

from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import DUMP, request

# linux/sock_diag.h, linux/inet_diag.h
_NETLINK_SOCK_DIAG, _BY_FAMILY = 4, 20
_REQUEST = struct.Struct("=BB2xI48x")
_ANSWER = struct.Struct("=4x2s2x16s16xI")
_WAITING = {"TCP": (socket.IPPROTO_TCP, 1 << 10), "UDP": (socket.IPPROTO_UDP, 1 << 7)}
"""The states LISTEN and CLOSE. With these, the kernel skips the connections, of which a host may have a million."""
_ADDRESS_SIZES = {socket.AF_INET: 4, socket.AF_INET6: 16}


class BoundSocket(NamedTuple):
    """A socket that receives only what arrives on the interface with ``interface`` as its index."""

    interface: int
    protocol: str
    address: IPv4Address | IPv6Address
    port: int


def bound_sockets() -> list[BoundSocket]:
    """Those that wait for clients. Blocks, and raises OSError."""
    found = set()
    with contextlib.closing(Netfilter(_NETLINK_SOCK_DIAG)) as kernel:
        for name, (protocol, states) in _WAITING.items():
            for family, size in _ADDRESS_SIZES.items():
                with contextlib.suppress(FileNotFoundError):  # The kernel cannot list this kind.
                    for answer in kernel.dump(
                        request(_BY_FAMILY, DUMP, _REQUEST.pack(family, protocol, states)), skip=0
                    ):
                        port, address, index = _ANSWER.unpack_from(answer)
                        if index:
                            found.add(
                                BoundSocket(
                                    index, name, ip_address(address[:size]), int.from_bytes(port)
                                )
                            )
    return [*found]
