"""Encodes and decodes the framing of netlink messages and attributes. It does no I/O.

A datagram contains messages, each with a header and a body. The last part of a body is a list of
attributes, which may be nested. Each message and each attribute begins with its own length, and is
padded to 4 bytes. What netlink(7) calls the type is called ``kind`` here. The constants are from
linux/netlink.h.
"""

import struct
from collections.abc import Iterator
from typing import NamedTuple

HEADER = struct.Struct("=IHHII")
"""The header of a message: length, type, flags, sequence number and port ID of the sender."""

# The message types that end a reply. An acknowledgement is an ERROR with the errno 0.
ERROR = 2
DONE = 3

# The flags of a request.
REQUEST = 0x1
ACK = 0x4
DUMP = 0x300
REPLACE = 0x100
CREATE = 0x400
APPEND = 0x800

_ATTRIBUTE = struct.Struct("=HH")
"""The header of an attribute: length and type."""
_NESTED = 0x8000
_KIND_WITHOUT_FLAGS = 0x3FFF
_ERRNO = struct.Struct("=i")


class Message(NamedTuple):
    """A netlink message from the kernel."""

    kind: int
    flags: int
    sequence: int
    body: bytes

    @property
    def errno(self) -> int:
        """The error code in an ERROR or DONE message. 0 means success."""
        return -int(_ERRNO.unpack_from(self.body)[0])


def aligned(size: int) -> int:
    """Round ``size`` up to a multiple of 4."""
    return (size + 3) & ~3


def request(kind: int, flags: int, body: bytes) -> bytes:
    """Encode a message to the kernel."""
    return HEADER.pack(HEADER.size + len(body), kind, REQUEST | flags, 0, 0) + body


def attribute(kind: int, content: bytes) -> bytes:
    """Encode an attribute, including its padding."""
    padding = bytes(-len(content) % 4)
    return _ATTRIBUTE.pack(_ATTRIBUTE.size + len(content), kind) + content + padding


def nested(kind: int, *parts: bytes) -> bytes:
    """Encode an attribute that contains other attributes."""
    return attribute(kind | _NESTED, b"".join(parts))


def split(datagram: bytes) -> Iterator[bytes]:
    """Yield the raw messages of a datagram, each with its header.

    This never raises. After an invalid length, the rest of the datagram counts as one message.
    """
    offset = 0
    while offset < len(datagram):
        remaining = len(datagram) - offset
        size = HEADER.unpack_from(datagram, offset)[0] if remaining >= HEADER.size else 0
        if size < HEADER.size:
            size = remaining
        yield datagram[offset : offset + size]
        offset += aligned(size)


def messages(datagram: bytes) -> Iterator[Message]:
    """Yield the decoded messages of a datagram, skipping one whose header is truncated."""
    for message in split(datagram):
        if len(message) >= HEADER.size:
            _, kind, flags, sequence, _ = HEADER.unpack_from(message)
            yield Message(kind, flags, sequence, message[HEADER.size :])


def acknowledgements(data: bytes) -> Iterator[tuple[int, int]]:
    """Yield the sequence number and errno of each acknowledgement in a datagram. 0 is success."""
    for message in messages(data):
        if message.kind == ERROR and len(message.body) >= _ERRNO.size:
            yield message.sequence, message.errno


def attributes(
    data: bytes, *, header_size: int = _ATTRIBUTE.size, strict: bool = False
) -> Iterator[tuple[int, bytes]]:
    """Yield the type and the content of each attribute in ``data``.

    The next hops of a route have the same layout, with a larger ``header_size``. With ``strict``,
    an invalid length raises ValueError.
    """
    offset = 0
    end = len(data)
    while offset + header_size <= end:
        size, kind = _ATTRIBUTE.unpack_from(data, offset)
        if strict and not header_size <= size <= end - offset:
            raise ValueError(f"attribute {kind} has the length {size}")
        yield kind & _KIND_WITHOUT_FLAGS, data[offset + header_size : offset + size]
        offset += aligned(size) if size > header_size else header_size
    if strict and offset < end:
        raise ValueError(f"{end - offset} bytes follow the last attribute")
