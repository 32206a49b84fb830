"""Sends tickles: TCP segments without data that make a client reply.

After a failover, the new master answers that reply with a reset, and so an idle client learns that
its connection is gone.

Like a keep-alive, a tickle has a sequence number that the client has already acknowledged, so it
does not harm a working connection. Its numbers come from the real connection, so stateful firewalls
let it through.

Terms: A *record* is a connection's key (its addresses and ports) with its *numbers* (the TCP
sequence and acknowledgement numbers).
"""

__all__ = ["encode_tickle", "send_tickles"]

import contextlib
import socket
import struct
from collections.abc import Iterable

from carp_common.kernel.socket_buffers import enlarge_buffers
from carp_protocol.packet import checksum
from carp_sidecar.clients.rules import TICKLE_PRIORITY, TRACKED_PRIORITY
from carp_sidecar.clients.table import Record, client_of, is_ipv4, server_of

_TCP = struct.Struct("!2s2sIIBBHH2x")  # ports, sequence numbers, length, flags, window, checksum
_IPV4 = struct.Struct("!B7xBB2x4s4s")  # The kernel fills in the length and the checksum.
_IPV6 = struct.Struct("!B3xHBB16s16s")
_NUMBERS = struct.Struct("!II")
_DATA_OFFSET = 0x50  # a TCP header of five 32-bit words
_SYN = 0x02
_ACK = 0x10
_WINDOW = 0xFFFF
_TTL = 64
_BUFFER_BYTES = 1 << 20


def encode_tickle(key: bytes, numbers: bytes, *, with_syn: bool) -> bytes:
    """Return the IP packet of a tickle.

    ``with_syn`` sets the SYN flag. Linux firewalls let such a tickle through even if its numbers
    are outdated or unknown.
    """
    client = client_of(key)
    server = server_of(key)
    sent, received = _NUMBERS.unpack(numbers)
    flags = _SYN | _ACK if with_syn else _ACK
    fields = key[-2:], key[-4:-2], (received - 1) % 2**32, sent, _DATA_OFFSET, flags, _WINDOW
    pseudo_header = server + client + struct.pack("!HH", socket.IPPROTO_TCP, _TCP.size)
    segment = _TCP.pack(*fields, checksum(pseudo_header + _TCP.pack(*fields, 0)))
    if is_ipv4(key):
        return _IPV4.pack(0x45, _TTL, socket.IPPROTO_TCP, server, client) + segment
    return _IPV6.pack(0x60, _TCP.size, socket.IPPROTO_TCP, _TTL, server, client) + segment


def send_tickles(
    records: Iterable[Record], scope: int, *, with_syn: bool, tracked: bool = False
) -> list[Record]:
    """Tickle these clients without blocking, and return those for which the firewall refused it.

    ``scope`` is the index of the interface for link-local addresses. Connection tracking sees the
    tickles only if ``tracked`` is set.
    """
    refused = []
    priority = TRACKED_PRIORITY if tracked else TICKLE_PRIORITY
    with contextlib.ExitStack() as stack:
        senders: dict[bytes, socket.socket] = {}
        for key, numbers in records:
            server = server_of(key)
            try:
                if server not in senders:
                    senders[server] = _open_sender(stack, server, scope, priority)
                senders[server].sendto(
                    encode_tickle(key, numbers, with_syn=with_syn),
                    _socket_address(client_of(key), scope),
                )
            except PermissionError:
                refused.append((key, numbers))
            except OSError:
                continue  # A missing route or a full buffer is like a lost packet.
    return refused


def _open_sender(
    stack: contextlib.ExitStack, server: bytes, scope: int, priority: bytes
) -> socket.socket:
    family = socket.AF_INET if len(server) == 4 else socket.AF_INET6
    sender = stack.enter_context(
        socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_RAW)
    )
    sender.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, priority)
    enlarge_buffers(sender, send=_BUFFER_BYTES)
    # Source-based policy routing applies only to a bound socket.
    sender.bind(_socket_address(server, scope))
    return sender


def _socket_address(address: bytes, scope: int) -> tuple[str, int] | tuple[str, int, int, int]:
    """Return the address for ``bind`` or ``sendto``. Only link-local addresses use ``scope``."""
    if len(address) == 4:
        return socket.inet_ntop(socket.AF_INET, address), 0
    return socket.inet_ntop(socket.AF_INET6, address), 0, 0, scope
