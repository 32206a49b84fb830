"""Asks a host for an echo, as ping does, which the image does not contain."""

__all__ = ["ping"]

import asyncio
import secrets
import socket
import struct

from carp_protocol.packet import checksum
from carp_sidecar.packets.resolver import look_up

_HEADER = struct.Struct("!BBHHH")  # type, code, checksum, identifier, sequence number
_ECHO_REQUEST = {socket.AF_INET: 8, socket.AF_INET6: 128}
_PROTOCOL = {socket.AF_INET: socket.IPPROTO_ICMP, socket.AF_INET6: socket.IPPROTO_ICMPV6}
_SOL_RAW = 255  # linux/socket.h
_FILTER = 1  # ICMP_FILTER in linux/icmp.h, ICMPV6_FILTER in linux/icmpv6.h: a bit for each type that is not received
_ONLY_REPLIES = {
    socket.AF_INET: (_SOL_RAW, struct.pack("=I", 0xFFFFFFFF ^ 1)),  # type 0
    socket.AF_INET6: (
        socket.IPPROTO_ICMPV6,
        struct.pack("=8I", *(0xFFFFFFFF ^ (2 if word == 4 else 0) for word in range(8))),
    ),  # type 129
}
_LONGEST = 256  # bytes; an answer has at most 84
_TOKEN_LENGTH = 16


async def ping(host: str, interface: str = "") -> None:
    """Send one echo request, through ``interface`` if one is given, and return when the answer has come. The caller sets a deadline.

    Raises OSError if the host cannot be asked.
    """
    loop = asyncio.get_running_loop()
    family, address = await _resolve(host)
    token = secrets.token_bytes(_TOKEN_LENGTH)
    with socket.socket(
        family, socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC, _PROTOCOL[family]
    ) as asking:
        level, only_replies = _ONLY_REPLIES[family]
        asking.setsockopt(level, _FILTER, only_replies)
        if interface:
            asking.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode())
        asking.connect(address)
        asking.send(_request(family, token))
        while True:
            if (await loop.sock_recv(asking, _LONGEST)).endswith(token):
                return
            await asyncio.sleep(
                0
            )  # the answer to another program; a flood of them must not delay the adverts


async def _resolve(host: str) -> tuple[socket.AddressFamily, tuple[object, ...]]:
    """The first address of the host."""
    first, *_ = await look_up(host)
    family, _, _, _, address = socket.getaddrinfo(
        first, None, type=socket.SOCK_RAW, flags=socket.AI_NUMERICHOST
    )[0]
    return family, address


def _request(family: socket.AddressFamily, token: bytes) -> bytes:
    """The kernel fills in the checksum of IPv6 alone."""
    fields = _ECHO_REQUEST[family], 0, 0, int.from_bytes(token[:2], "big"), 1
    sum_ = checksum(_HEADER.pack(*fields) + token) if family == socket.AF_INET else 0
    return _HEADER.pack(*fields[:2], sum_, *fields[3:]) + token
