"""An asynchronous ICMP ping for health checks, because the container image has no ping program."""

import asyncio
import secrets
import socket
import struct

from carp_protocol.packets.header import checksum
from carp_sidecar.health_checks.resolver import look_up

_HEADER = struct.Struct("!BBHHH")  # type, code, checksum, identifier, sequence number
_ECHO_REQUEST = {socket.AF_INET: 8, socket.AF_INET6: 128}
_PROTOCOL = {socket.AF_INET: socket.IPPROTO_ICMP, socket.AF_INET6: socket.IPPROTO_ICMPV6}
_SOL_RAW = 255  # linux/socket.h
_FILTER = 1  # ICMP_FILTER in linux/icmp.h, and ICMPV6_FILTER in linux/icmpv6.h


def _block_all_except(icmp_type: int, words: int) -> bytes:
    """Return an ICMP filter, which has a set bit for each type that the socket does not receive."""
    masks = [0xFFFFFFFF] * words
    masks[icmp_type // 32] ^= 1 << icmp_type % 32
    return struct.pack(f"={words}I", *masks)


_ONLY_REPLIES = {
    socket.AF_INET: (_SOL_RAW, _block_all_except(0, words=1)),
    socket.AF_INET6: (socket.IPPROTO_ICMPV6, _block_all_except(129, words=8)),
}
"""By address family, the socket option level and the filter that passes only echo replies."""
_MAX_REPLY_BYTES = 256  # A reply to our request has at most 84 bytes.
_TOKEN_LENGTH = 16


async def ping(host: str, interface: str = "") -> None:
    """Send one echo request, through ``interface`` if one is given, and wait for the reply.

    This waits forever, so the caller must set a timeout. Raises OSError if the request cannot be
    sent.
    """
    loop = asyncio.get_running_loop()
    family, address = await _resolve(host)
    token = secrets.token_bytes(_TOKEN_LENGTH)
    with socket.socket(
        family, socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC, _PROTOCOL[family]
    ) as sock:
        level, only_replies = _ONLY_REPLIES[family]
        sock.setsockopt(level, _FILTER, only_replies)
        if interface:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode())
        sock.connect(address)
        sock.send(_request(family, token))
        while True:
            if (await loop.sock_recv(sock, _MAX_REPLY_BYTES)).endswith(token):
                return
            # The reply was meant for another program. We yield, so that a flood of replies cannot
            # block the event loop.
            await asyncio.sleep(0)


async def _resolve(host: str) -> tuple[socket.AddressFamily, tuple[object, ...]]:
    """Return the family and the socket address for the first IP address of the host."""
    first, *_ = await look_up(host)
    family, _, _, _, address = socket.getaddrinfo(
        first, None, type=socket.SOCK_RAW, flags=socket.AI_NUMERICHOST
    )[0]
    return family, address


def _request(family: socket.AddressFamily, token: bytes) -> bytes:
    """Encode an echo request. For IPv6, the kernel fills in the checksum."""
    identifier = int.from_bytes(token[:2], "big")

    def encode(icmp_checksum: int) -> bytes:
        return _HEADER.pack(_ECHO_REQUEST[family], 0, icmp_checksum, identifier, 1) + token

    return encode(checksum(encode(0)) if family == socket.AF_INET else 0)
