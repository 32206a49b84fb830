"""Lists the TCP and UDP connections that the kernel tracks, and makes it forget single ones.

A request to delete always names one connection. New kernels can delete by a filter, but a kernel that does not know the filter may forget
all connections of the host instead.
"""

__all__ = [
    "ASSURED", "CLOSE_WAIT", "ESTABLISHED", "FIN_WAIT", "SEEN_REPLY", "TIME_WAIT", "TRANSLATED", "Connection", "Direction", "connections",
    "delete_connections",
]  # fmt: skip

import contextlib
import socket
import sys
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import attributes
from carp_common.kernel.nft_encoding import (
    ACK,
    DUMP,
    IPV4,
    IPV6,
    attribute,
    message,
    nested,
    number,
)

SEEN_REPLY, ASSURED, TRANSLATED = 0x2, 0x4, 0x20
"""Bits of the status. The last one means that the destination is translated."""
ESTABLISHED, FIN_WAIT, CLOSE_WAIT, TIME_WAIT = 3, 4, 5, 7
"""States of TCP. In the middle two, one side has closed and the other may still send."""

# linux/netfilter/nfnetlink_conntrack.h
_CONNTRACK, _GET, _DELETE = 1, 1, 2
_ORIGINAL, _REPLY, _STATUS, _PROTOCOL_INFO, _ID, _ZONE, _STATUS_MASK = 1, 2, 3, 4, 12, 18, 26
_TUPLE_IP, _TUPLE_PROTO = 1, 2
_PROTO_NUM, _PROTO_SRC_PORT, _PROTO_DST_PORT = 1, 2, 3
_PROTOINFO_TCP, _PROTOINFO_TCP_STATE = 1, 1


class Direction(NamedTuple):
    """What the packets of one direction look like when they arrive."""

    protocol: int
    source: bytes
    source_port: int
    destination: bytes
    destination_port: int


class Connection(NamedTuple):
    original: Direction
    reply: Direction
    status: int
    tcp_state: int
    """0 for UDP."""
    identity: bytes
    """The attributes that name this connection, and no later one with the same ports."""


def connections(
    netfilter: Netfilter, *, status: int = 0, mask: int = 0, hints: Iterable[bytes] = ()
) -> Iterator[Connection]:
    """Those of both families whose status is ``status`` in the bits of ``mask``. Raises OSError.

    Connections that have none of the addresses in ``hints`` may be left out, which is much faster than parsing them.
    """
    # netlink aligns everything to 4 bytes, so an answer with one of the addresses has its last 4 bytes as one of its words.
    endings = {int.from_bytes(address[-4:], sys.byteorder) for address in hints}
    wanted = number(_STATUS, status) + number(_STATUS_MASK, mask) if mask else b""
    for answer in netfilter.dump(
        message(_GET, DUMP, socket.AF_UNSPEC, wanted, subsystem=_CONNTRACK)
    ):
        if endings and endings.isdisjoint(memoryview(answer).cast("I")):
            continue
        fields = dict(attributes(answer))
        found_status = int.from_bytes(fields[_STATUS])
        if found_status & mask != status:
            continue  # Linux ignores the filter before 5.15
        original = _direction(fields[_ORIGINAL])
        if original.protocol in (socket.IPPROTO_TCP, socket.IPPROTO_UDP):
            id_and_zone = [attribute(kind, fields[kind]) for kind in (_ID, _ZONE) if kind in fields]
            identity = nested(_ORIGINAL, fields[_ORIGINAL]) + b"".join(id_and_zone)
            yield Connection(
                original, _direction(fields[_REPLY]), found_status, _tcp_state(fields), identity
            )


def delete_connections(netfilter: Netfilter, unwanted: Iterable[Connection]) -> int:
    """Returns how many they were. The next packet of each counts as the first of a new connection. Raises OSError."""
    # The list is complete before the first request, because ``unwanted`` may come from a dump on the same socket.
    requests = [_deletion(connection) for connection in unwanted]
    for request in requests:
        with contextlib.suppress(FileNotFoundError):  # it has ended meanwhile
            netfilter.ask(request)
    return len(requests)


def _deletion(connection: Connection) -> bytes:
    family = IPV4 if len(connection.original.source) == 4 else IPV6
    return message(_DELETE, ACK, family, connection.identity, subsystem=_CONNTRACK)


def _direction(data: bytes) -> Direction:
    fields = dict(attributes(data))
    (_, source), (_, destination) = sorted(
        attributes(fields[_TUPLE_IP])
    )  # In both families, the source has the lower number.
    transport = dict(attributes(fields[_TUPLE_PROTO]))
    source_port = int.from_bytes(transport.get(_PROTO_SRC_PORT, b""))
    destination_port = int.from_bytes(transport.get(_PROTO_DST_PORT, b""))
    return Direction(transport[_PROTO_NUM][0], source, source_port, destination, destination_port)


def _tcp_state(fields: dict[int, bytes]) -> int:
    tcp = dict(attributes(fields.get(_PROTOCOL_INFO, b""))).get(_PROTOINFO_TCP, b"")
    return int.from_bytes(dict(attributes(tcp)).get(_PROTOINFO_TCP_STATE, b""))
