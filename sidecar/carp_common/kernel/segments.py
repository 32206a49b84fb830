"""Encodes and sends single TCP segments, outside of any connection of this host.

Most of them are *tickles*. A client gets a reset only in reply to a packet of its own, and a tickle
provokes that packet. Like a keep-alive, it has no data, and a sequence number that the client has
already acknowledged, so it does not harm a working connection.
"""

import errno
import socket
import struct
from collections.abc import Iterable
from ipaddress import ip_address
from typing import NamedTuple

from carp_common.family import Family
from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.priorities import TICKLE_PRIORITY
from carp_common.kernel.socket_buffers import enlarge_buffers
from carp_protocol.packets.header import checksum

_BUFFER_BYTES = 16 << 20
"""The size of the send buffer. Thousands of segments may be queued for the NIC at once."""
_TCP = struct.Struct("!HHIIBBHH2x")  # ports, sequence numbers, length, flags, window, checksum
_IPV4 = struct.Struct("!B7xBB2x4s4s")  # The kernel fills in the length and the checksum.
_IPV6 = struct.Struct("!B3xHBB16s16s")
_DATA_OFFSET = 0x50  # a TCP header of five 32-bit words
_WINDOW = 0xFFFF
_TTL = 64


class Segment(NamedTuple):
    """A TCP segment without data. The addresses are packed."""

    source: bytes
    source_port: int
    destination: bytes
    destination_port: int
    sequence: int = 0
    acknowledged: int = 0
    flags: int = ip.ACK


def tickle(
    client: tuple[bytes, int], server: tuple[bytes, int], sent: int, received: int
) -> Segment:
    """Return the tickle for a connection, whose two ends each have an address and a port.

    ``sent`` and ``received`` are the sequence and acknowledgement number in a segment from the
    client. Stateful firewalls let the tickle through because it has these numbers.
    """
    return Segment(*server, *client, (received - 1) % 2**32, sent)


def is_ours() -> bytes:
    """Return a match for the segments of the sidecar and of the detour."""
    return ip.has_priority(TICKLE_PRIORITY)


def untrack() -> bytes:
    """Return a rule, for the priority ``OWN_SEGMENTS``, that leaves our segments untracked.

    Conntrack would take a segment for a new connection, and change its port.
    """
    return is_ours() + nft.expression("notrack")


def send(
    family: Family, segments: Iterable[Segment], *, via: bytes = b"", with_syn: bool = False
) -> int:
    """Send segments of one address family. Raises OSError.

    They take the route to ``via`` if that is given, and otherwise the route to their destination.
    Returns how many of them the firewall of this node has refused.
    """
    with socket.socket(
        family.af, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_RAW
    ) as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, TICKLE_PRIORITY)
        enlarge_buffers(sock, send=_BUFFER_BYTES)
        refused = 0
        for segment in segments:
            destination = str(ip_address(via or segment.destination))
            try:
                sock.sendto(encode(segment, with_syn=with_syn), (destination, 0))
            except OSError as error:
                # Any other error, such as a missing route, is like a packet lost on the way.
                refused += error.errno == errno.EPERM
    return refused


def encode(segment: Segment, *, with_syn: bool) -> bytes:
    """Return the IP packet of a segment.

    With the flag SYN, Linux firewalls let it through even if its numbers are outdated or unknown.
    """
    source, source_port, destination, destination_port, sequence, acknowledged, flags = segment
    if with_syn:
        flags |= ip.SYN
    fields = source_port, destination_port, sequence, acknowledged, _DATA_OFFSET, flags, _WINDOW
    pseudo_header = source + destination + struct.pack("!HH", socket.IPPROTO_TCP, _TCP.size)
    tcp_checksum = checksum(pseudo_header + _TCP.pack(*fields, 0))
    if len(source) == 4:
        header = _IPV4.pack(0x45, _TTL, socket.IPPROTO_TCP, source, destination)
    else:
        header = _IPV6.pack(0x60, _TCP.size, socket.IPPROTO_TCP, _TTL, source, destination)
    return header + _TCP.pack(*fields, tcp_checksum)
