"""Sends single TCP segments that belong to no socket of this node."""

__all__ = ["BEFORE_CONNTRACK", "Segment", "is_ours", "send", "untrack"]

import contextlib
import socket
import struct
from collections.abc import Iterable
from ipaddress import ip_address
from typing import NamedTuple

from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.socket_buffers import enlarge_buffers
from carp_detour.kernel import ip_rules as ip
from carp_protocol.packet import checksum

BEFORE_CONNTRACK = -310
_PRIORITY = struct.pack("=I", 0xCA7B0000)
"""Our rules recognise the segments by this. Unlike a mark, it changes no route."""
_BUFFER_BYTES = 16 << 20
"""Thousands of segments may wait for the network card at once."""
_TCP = struct.Struct("!HHIIBBHH2x")  # ports, sequence numbers, length, flags, window, checksum
_IPV4 = struct.Struct("!B7xBB2x4s4s")  # The kernel fills in the length and the checksum.
_IPV6 = struct.Struct("!B3xHBB16s16s")
_FIVE_WORDS = 0x50
_ACK = 0x10
_WINDOW = 0xFFFF
_TTL = 64


class Segment(NamedTuple):
    """It has no data, and only the flag ACK."""

    source: bytes
    source_port: int
    destination: bytes
    destination_port: int
    sequence: int = 0
    acknowledged: int = 0


def is_ours() -> bytes:
    """The beginning of a rule."""
    return nft.match(nft.meta(ip.META_PRIORITY), _PRIORITY)


def untrack() -> bytes:
    """A rule for ``BEFORE_CONNTRACK``.

    Conntrack would take a segment for a new connection, and give it another port.
    """
    return is_ours() + nft.expression("notrack")


def send(size: int, segments: Iterable[Segment], *, via: bytes = b"") -> None:
    """All have addresses of this size.

    They leave by the route to ``via``, or else to their destination. Raises OSError.
    """
    family = socket.AF_INET if size == 4 else socket.AF_INET6
    with socket.socket(
        family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_RAW
    ) as channel:
        channel.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, _PRIORITY)
        enlarge_buffers(channel, send=_BUFFER_BYTES)
        for segment in segments:
            # A firewall or a missing route is the same as a loss on the way.
            with contextlib.suppress(OSError):
                channel.sendto(_encode(segment), (str(ip_address(via or segment.destination)), 0))


def _encode(segment: Segment) -> bytes:
    source, source_port, destination, destination_port, sequence, acknowledged = segment
    fields = source_port, destination_port, sequence, acknowledged, _FIVE_WORDS, _ACK, _WINDOW
    pseudo_header = source + destination + struct.pack("!HH", socket.IPPROTO_TCP, _TCP.size)
    tcp_checksum = checksum(pseudo_header + _TCP.pack(*fields, 0))
    if len(source) == 4:
        header = _IPV4.pack(0x45, _TTL, socket.IPPROTO_TCP, source, destination)
    else:
        header = _IPV6.pack(0x60, _TCP.size, socket.IPPROTO_TCP, _TTL, source, destination)
    return header + _TCP.pack(*fields, tcp_checksum)
