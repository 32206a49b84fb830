"""Finds and closes the TCP sockets that this host has at virtual addresses, as ``ss --kill`` does.

A former master uses this for the connections that it can no longer serve. All functions block.
The kernel identifies a socket by its *handle*, which is an interface index and a cookie.
"""

import contextlib
import errno
import socket
import struct
from collections.abc import Collection, Iterable
from itertools import product

from carp_common.kernel import netlink
from carp_common.kernel.netfilter import Netfilter
from carp_sidecar.clients.table import MAX_CONNECTIONS, client_of, is_ipv4, server_of

# linux/sock_diag.h, linux/inet_diag.h, net/tcp_states.h
_NETLINK_SOCK_DIAG = 4
_BY_FAMILY = 20
_DESTROY = 21
_REQUEST = struct.Struct("=BB2xI2s2s16s16s12s")
"""A sock_diag request: family, protocol, states, both ports, both addresses, and the handle."""
_RESPONSE = struct.Struct("=BxBx2s2s16s16s12s20x")
_OPEN_STATES = 1 << 1 | 1 << 4 | 1 << 5 | 1 << 8 | 1 << 9 | 1 << 11
"""The bit mask for ESTABLISHED, FIN_WAIT1, FIN_WAIT2, CLOSE_WAIT, LAST_ACK and CLOSING.

It never matches a listening socket.
"""
IN_HANDSHAKE = 1 << 3
"""The bit mask for SYN_RECV."""
_LISTENING = 1 << 10
_TIME_WAIT_TIMER = 3
"""Marks the remains of a socket that its program has closed. They can be in FIN_WAIT2 too."""
_FILTER = 1
_ADDRESSES_PER_FILTER = 1000
"""A filter has to fit into a netlink attribute, which has at most 64 KiB."""
_OPERATION = struct.Struct("=BBH")
"""One instruction of a filter: its code, and the jump distances for true and for false."""
_JUMP = 1
_SOURCE_IS = 7
_CONDITION = struct.Struct("=BB2xi")
_ANY_PORT = -1
_SOCKET_OPTIONS = 22
_TRANSPARENT = 0x20
_MAPPED_PREFIX = bytes(10) + b"\xff\xff"


def find_sockets(
    addresses: Collection[bytes], *, with_transparent: bool = False, states: int = _OPEN_STATES
) -> dict[bytes, bytes]:
    """Return the handles of the TCP sockets at these local addresses, by connection key.

    Raises OSError.

    The sockets of a transparent proxy are left out by default, because they work on a host that
    lacks their address.
    """
    handles: dict[bytes, bytes] = {}
    listed = list(addresses)
    filters = [
        netlink.attribute(_FILTER, _any_source_of(listed[start : start + _ADDRESSES_PER_FILTER]))
        for start in range(0, len(listed), _ADDRESSES_PER_FILTER)
    ]
    with contextlib.closing(Netfilter(_NETLINK_SOCK_DIAG)) as kernel:
        for source_filter, family in product(filters, (socket.AF_INET, socket.AF_INET6)):
            body = _REQUEST.pack(family, socket.IPPROTO_TCP, states, b"", b"", b"", b"", b"")
            for response in kernel.dump(
                netlink.request(_BY_FAMILY, netlink.DUMP, body + source_filter), skip=0
            ):
                fields = _RESPONSE.unpack_from(response)
                _, timer, port, client_port, server, client, handle = fields
                if timer == _TIME_WAIT_TIMER:
                    continue
                if family == socket.AF_INET:
                    ends = client[:4] + server[:4]
                # A server that listens at :: has IPv4 clients too.
                elif server.startswith(_MAPPED_PREFIX):
                    ends = client[-4:] + server[-4:]
                else:
                    ends = client + server
                options = dict(netlink.attributes(response[_RESPONSE.size :])).get(
                    _SOCKET_OPTIONS, b"\0"
                )
                is_sought = with_transparent or not options[0] & _TRANSPARENT
                if is_sought and len(handles) < MAX_CONNECTIONS:
                    handles[ends + client_port + port] = handle
    return handles


def listening_ports() -> set[bytes]:
    """Return the TCP ports at which a program of this host listens. Raises OSError."""
    ports = set()
    with contextlib.closing(Netfilter(_NETLINK_SOCK_DIAG)) as kernel:
        for family in (socket.AF_INET, socket.AF_INET6):
            body = _REQUEST.pack(family, socket.IPPROTO_TCP, _LISTENING, b"", b"", b"", b"", b"")
            for response in kernel.dump(netlink.request(_BY_FAMILY, netlink.DUMP, body), skip=0):
                _, _, port, *_ = _RESPONSE.unpack_from(response)
                ports.add(port)
    return ports


def close_sockets(sockets: Iterable[tuple[bytes, bytes]]) -> None:
    """Abort these connections, so that their programs get an error.

    Raises OSError if the kernel has refused any, after trying all of them.

    A handle contains the socket's cookie, so the kernel cannot mistake a newer socket or a listener
    for the one that we mean.
    """
    refusal = None
    with contextlib.closing(Netfilter(_NETLINK_SOCK_DIAG)) as kernel:
        for key, handle in sockets:
            family = socket.AF_INET if is_ipv4(key) else socket.AF_INET6
            body = _REQUEST.pack(
                family,
                socket.IPPROTO_TCP,
                0,
                key[-2:],
                key[-4:-2],
                server_of(key),
                client_of(key),
                handle,
            )
            try:
                kernel.ask(netlink.request(_DESTROY, netlink.ACK, body))
            except OSError as error:
                # These errors mean that the socket has been closed in the meantime.
                if error.errno not in (errno.ENOENT, errno.ESTALE):
                    refusal = error
    if refusal:
        raise refusal


def _any_source_of(addresses: Collection[bytes]) -> bytes:
    """Return a sock_diag filter program that accepts sockets at any of these local addresses.

    A jump to its end accepts a socket, and a jump beyond its end rejects it.
    """
    program = b""
    for address in addresses:
        family = socket.AF_INET if len(address) == 4 else socket.AF_INET6
        condition = _CONDITION.pack(family, 8 * len(address), _ANY_PORT) + address
        size = _OPERATION.size + len(condition)
        accept = (
            _OPERATION.pack(_JUMP, _OPERATION.size, _OPERATION.size + len(program))
            if program
            else b""
        )
        program = (
            _OPERATION.pack(_SOURCE_IS, size, size + _OPERATION.size) + condition + accept + program
        )
    return program
