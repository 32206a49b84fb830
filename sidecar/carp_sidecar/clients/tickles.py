"""Sends tickles: TCP segments without data that make a client reply.

A tickle has a sequence number that the client has acknowledged before, like a keep-alive. A living
connection takes no harm from it. Its numbers are true, so firewalls that follow connections pass
it.
"""

__all__ = ["encode_tickle", "send_tickles"]

import contextlib
import socket
import struct
from collections.abc import Iterable

from carp_common.kernel.socket_buffers import enlarge_buffers
from carp_protocol.packet import checksum
from carp_sidecar.clients.rules import TICKLE_PRIORITY
from carp_sidecar.clients.table import Record, client_of, is_ipv4, server_of

_TCP = struct.Struct("!2s2sIIBBHH2x")  # ports, sequence numbers, length, flags, window, checksum
_IPV4 = struct.Struct("!B7xBB2x4s4s")  # The kernel fills in the length and the checksum.
_IPV6 = struct.Struct("!B3xHBB16s16s")
_NUMBERS = struct.Struct("!II")
_FIVE_WORDS = 0x50
_SYN = 0x02
_ACK = 0x10
_WINDOW = 0xFFFF
_TTL = 64
_BUFFER_BYTES = 1 << 20


def encode_tickle(key: bytes, numbers: bytes, *, with_syn: bool) -> bytes:
    """Return the IP packet.

    Linux firewalls pass one ``with_syn`` even if its numbers are old or unknown.
    """
    client = client_of(key)
    server = server_of(key)
    sent, received = _NUMBERS.unpack(numbers)
    flags = _SYN | _ACK if with_syn else _ACK
    fields = key[-2:], key[-4:-2], (received - 1) % 2**32, sent, _FIVE_WORDS, flags, _WINDOW
    pseudo_header = server + client + struct.pack("!HH", socket.IPPROTO_TCP, _TCP.size)
    segment = _TCP.pack(*fields, checksum(pseudo_header + _TCP.pack(*fields, 0)))
    if is_ipv4(key):
        return _IPV4.pack(0x45, _TTL, socket.IPPROTO_TCP, server, client) + segment
    return _IPV6.pack(0x60, _TCP.size, socket.IPPROTO_TCP, _TTL, server, client) + segment


def send_tickles(records: Iterable[Record], scope: int, *, with_syn: bool) -> None:
    """Tickle these clients without blocking.

    ``scope`` is the index of the interface for link-local addresses.
    """
    with contextlib.ExitStack() as stack:
        senders: dict[bytes, socket.socket] = {}
        for key, numbers in records:
            server = server_of(key)
            # A firewall or a missing route is the same as a loss on the way.
            with contextlib.suppress(OSError):
                if server not in senders:
                    senders[server] = _open_sender(stack, server, scope)
                senders[server].sendto(
                    encode_tickle(key, numbers, with_syn=with_syn),
                    _socket_address(client_of(key), scope),
                )


def _open_sender(stack: contextlib.ExitStack, server: bytes, scope: int) -> socket.socket:
    family = socket.AF_INET if len(server) == 4 else socket.AF_INET6
    sender = stack.enter_context(
        socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_RAW)
    )
    sender.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, TICKLE_PRIORITY)
    enlarge_buffers(sender, send=_BUFFER_BYTES)
    # Only a bound socket obeys the rules that route by source.
    sender.bind(_socket_address(server, scope))
    return sender


def _socket_address(address: bytes, scope: int) -> tuple[str, int] | tuple[str, int, int, int]:
    """The kernel ignores the scope of an address that is not link-local."""
    if len(address) == 4:
        return socket.inet_ntop(socket.AF_INET, address), 0
    return socket.inet_ntop(socket.AF_INET6, address), 0, 0, scope
