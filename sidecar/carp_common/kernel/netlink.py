"""How netlink frames its messages and their attributes. Pure; the numbers are those of linux/netlink.h.

A datagram has messages, each with a header and a body. A body ends in attributes, which may have attributes in them. Each message and each
attribute begins with its own length, and is padded to 4 bytes.
"""

__all__ = [
    "ACK", "APPEND", "CREATE", "DONE", "DUMP", "ERROR", "HEADER", "REPLACE", "REQUEST",
    "Message", "acknowledgements", "aligned", "attribute", "attributes", "messages", "nested", "request", "split",
]  # fmt: skip

import struct
from collections.abc import Iterator
from typing import NamedTuple

HEADER = struct.Struct("=IHHII")
"""Of a message: its length, kind, flags, sequence number and sender."""
ERROR, DONE = 2, 3
"""The kinds of message that end an answer. An acknowledgement is an ERROR with the errno 0."""
REQUEST, ACK, DUMP = 0x1, 0x4, 0x300
REPLACE, CREATE, APPEND = 0x100, 0x400, 0x800

_ATTRIBUTE = struct.Struct("=HH")
"""The length and the kind of an attribute."""
_NESTED = 0x8000
_KIND_WITHOUT_FLAGS = 0x3FFF
_ERRNO = struct.Struct("=i")


class Message(NamedTuple):
    """A message of the kernel."""

    kind: int
    flags: int
    sequence: int
    body: bytes

    @property
    def errno(self) -> int:
        """Of a message of the kind ERROR or DONE; 0 is success."""
        return -int(_ERRNO.unpack_from(self.body)[0])


def aligned(size: int) -> int:
    """``size`` with its padding."""
    return (size + 3) & ~3


def request(kind: int, flags: int, body: bytes) -> bytes:
    """A message to the kernel."""
    return HEADER.pack(HEADER.size + len(body), kind, REQUEST | flags, 0, 0) + body


def attribute(kind: int, content: bytes) -> bytes:
    padding = bytes(-len(content) % 4)
    return _ATTRIBUTE.pack(_ATTRIBUTE.size + len(content), kind) + content + padding


def nested(kind: int, *parts: bytes) -> bytes:
    """An attribute that has other attributes in it."""
    return attribute(kind | _NESTED, b"".join(parts))


def split(datagram: bytes) -> Iterator[bytes]:
    """The messages of a datagram, each with its header. This never raises: after an impossible length, the rest counts as one message."""
    place = 0
    while place < len(datagram):
        remaining = len(datagram) - place
        size = HEADER.unpack_from(datagram, place)[0] if remaining >= HEADER.size else 0
        if size < HEADER.size:
            size = remaining
        yield datagram[place : place + size]
        place += aligned(size)


def messages(datagram: bytes) -> Iterator[Message]:
    """The messages of a datagram that have a whole header."""
    for message in split(datagram):
        if len(message) >= HEADER.size:
            _, kind, flags, sequence, _ = HEADER.unpack_from(message)
            yield Message(kind, flags, sequence, message[HEADER.size :])


def acknowledgements(data: bytes) -> Iterator[tuple[int, int]]:
    """The sequence number and errno of every acknowledgement in what the kernel sent; 0 is success."""
    for message in messages(data):
        if message.kind == ERROR and len(message.body) >= _ERRNO.size:
            yield message.sequence, message.errno


def attributes(
    data: bytes, *, header_size: int = _ATTRIBUTE.size, strict: bool = False
) -> Iterator[tuple[int, bytes]]:
    """The kind and the content of each. The next hops of a route have the same form, with a larger ``header_size``.

    With ``strict``, a length that does not fit raises ValueError.
    """
    place = 0
    end = len(data)
    while place + header_size <= end:
        size, kind = _ATTRIBUTE.unpack_from(data, place)
        if strict and not header_size <= size <= end - place:
            raise ValueError(f"attribute {kind} has the length {size}")
        yield kind & _KIND_WITHOUT_FLAGS, data[place + header_size : place + size]
        place += aligned(size) if size > header_size else header_size
    if strict and place < end:
        raise ValueError(f"{end - place} bytes follow the last attribute")
