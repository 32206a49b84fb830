"""The language of nftables, as netlink bytes: tables, chains, sets and the expressions of a rule. Pure; knows none of our rules.

An expression loads a value into a register, or works with what is there. The numbers are those of linux/netfilter/nf_tables.h.
"""

__all__ = [
    "Table", "Type", "attribute", "ct", "element", "expression", "goto", "lookup", "masked", "match", "message", "meta", "nested",
    "number", "payload", "registers", "text", "transaction", "verdict",
]  # fmt: skip

import struct
from collections.abc import Iterator, Sequence
from typing import NamedTuple

HEADER = struct.Struct("=IHHII")
ATTRIBUTE = struct.Struct("=HH")
REQUEST, ACK, DUMP, CREATE, APPEND = 0x1, 0x4, 0x300, 0x400, 0x800
INET, IPV4, NETDEV, IPV6 = 1, 2, 5, 10
PRE_ROUTING, LOCAL_IN, FORWARD, LOCAL_OUT, POST_ROUTING = range(5)
VERDICT_REGISTER, REGISTER = 0, 1
META_MARK, META_NFPROTO, META_L4PROTO = 3, 15, 16
LINK_HEADER, NETWORK_HEADER, TRANSPORT_HEADER = range(3)
EQUAL, NOT_EQUAL = 0, 1
DROP, ACCEPT, JUMP, GOTO = 0, 1, -3, -4
ANONYMOUS, CONSTANT, MAP, TIMEOUT, DYNAMIC = 0x1, 0x2, 0x8, 0x10, 0x20

_NFTABLES, _BATCH_BEGIN, _BATCH_END = 10, 16, 17
_NEWTABLE, _GETTABLE, _DELTABLE, _NEWCHAIN, _GETCHAIN, _DELCHAIN, _NEWRULE, _DELRULE = 0, 1, 2, 3, 4, 5, 6, 8
_NEWSET, _NEWELEMENT, _GETELEMENT, _DELELEMENT = 9, 12, 13, 14
_KEYS_IN_HOST_ORDER = struct.pack("=BBI", 0, 4, 1)  # NFTNL_UDATA_SET_KEYBYTEORDER
_NESTED = 0x8000
_FIRST_SMALL_REGISTER = 8
_ELEMENTS_AT_ONCE = 500  # of at most 128 bytes: their list is an attribute, of at most 64 KiB


class Type(NamedTuple):
    """The type of the keys or the values of a set. The kernel needs the size, and ``nft list`` needs the code."""

    code: int
    size: int

    def then(self, other: "Type") -> "Type":
        """The concatenation, in which each part is padded to 4 bytes."""
        return Type(self.code << 6 | other.code, (self.size + 3 & ~3) + (other.size + 3 & ~3))


FAMILY, ADDRESS4, ADDRESS6, MAC = Type(2, 1), Type(7, 4), Type(8, 16), Type(9, 6)
PROTOCOL, PORT, MARK, VERDICT = Type(12, 1), Type(13, 2), Type(19, 4), Type(0xFFFFFF00, 0)


def attribute(kind: int, content: bytes) -> bytes:
    return ATTRIBUTE.pack(ATTRIBUTE.size + len(content), kind) + content + bytes(-len(content) % 4)


def nested(kind: int, *parts: bytes) -> bytes:
    return attribute(kind | _NESTED, b"".join(parts))


def text(kind: int, value: str) -> bytes:
    return attribute(kind, value.encode() + b"\0")


def number(kind: int, value: int) -> bytes:
    return attribute(kind, struct.pack("!I", value & 0xFFFFFFFF))


def message(kind: int, flags: int, family: int, *attributes: bytes, subsystem: int = _NFTABLES) -> bytes:
    body = struct.pack("=BBH", family, 0, 0) + b"".join(attributes)
    return HEADER.pack(HEADER.size + len(body), subsystem << 8 | kind, REQUEST | flags, 0, 0) + body


def transaction(messages: Sequence[bytes]) -> bytes:
    """The kernel carries out all messages or none. It acknowledges the last one, and reports every one that fails."""
    begin, end = (
        HEADER.pack(HEADER.size + 4, kind, REQUEST, 0, 0) + struct.pack("!BBH", 0, 0, _NFTABLES) for kind in (_BATCH_BEGIN, _BATCH_END)
    )
    length, kind, flags, sequence, port = HEADER.unpack_from(messages[-1])
    last = HEADER.pack(length, kind, flags | ACK, sequence, port) + messages[-1][HEADER.size :]
    return b"".join([begin, *messages[:-1], last, end])


class Table(NamedTuple):
    """Makes the messages that concern one table."""

    family: int
    name: str

    def create(self) -> bytes:
        return self._message(_NEWTABLE, CREATE)

    def find(self) -> bytes:
        """A request that fails if the table does not exist. It waits for no transaction."""
        return self._message(_GETTABLE, ACK)

    def find_chain(self, name: str) -> bytes:
        """The same for a chain."""
        return self._message(_GETCHAIN, ACK, text(3, name))

    def remove(self) -> list[bytes]:
        """A table that does not exist cannot be deleted, but one that exists can be created."""
        return [self.create(), self._message(_DELTABLE, 0)]

    def chain(self, name: str) -> bytes:
        return self._message(_NEWCHAIN, CREATE, text(3, name))

    def remove_chain(self, name: str) -> bytes:
        return self._message(_DELCHAIN, 0, text(3, name))

    def flush_rules(self) -> bytes:
        return self._message(_DELRULE, 0)

    def flush_chain(self, name: str) -> bytes:
        return self._message(_DELRULE, 0, text(2, name))

    def base_chain(self, name: str, hook: int, priority: int, *, kind: str = "filter", device: str = "") -> bytes:
        place = nested(4, number(1, hook), number(2, priority), text(3, device) if device else b"")
        return self._message(_NEWCHAIN, CREATE, text(3, name), place, text(7, kind))

    def rule(self, chain: str, *expressions: bytes) -> bytes:
        return self._message(_NEWRULE, CREATE | APPEND, text(2, chain), nested(4, *expressions))

    def set(self, name: str, key: Type, value: Type | None = None, *, flags: int = 0, size: int = 0) -> bytes:
        """With ``value`` it is a map. A set with a ``size`` takes no more elements than that, and is filled faster."""
        parts = [text(2, name), number(4, key.code), number(5, key.size), number(10, 1)]
        if value is not None:
            flags |= MAP
            parts += [number(6, value.code), number(7, value.size)]
        if key == MARK:  # or ``nft list`` would show other numbers
            parts.append(attribute(13, _KEYS_IN_HOST_ORDER))
        if size:
            parts.append(nested(9, number(1, size)))
        return self._message(_NEWSET, CREATE, number(3, flags), *parts)

    def elements(self, name: str, elements: Sequence[bytes]) -> Iterator[bytes]:
        for start in range(0, len(elements), _ELEMENTS_AT_ONCE):
            yield self._message(_NEWELEMENT, CREATE, text(2, name), nested(3, *elements[start : start + _ELEMENTS_AT_ONCE]))

    def list_elements(self, name: str) -> bytes:
        return self._message(_GETELEMENT, DUMP, text(2, name))

    def flush_set(self, name: str) -> bytes:
        return self._message(_DELELEMENT, 0, text(2, name))

    def _message(self, kind: int, flags: int, *attributes: bytes) -> bytes:
        return message(kind, flags, self.family, text(1, self.name), *attributes)


def element(key: bytes, value: bytes = b"", *, chain: str = "", lasts_ms: int = 0) -> bytes:
    """An element of a set, or of a map that leads to ``value`` or to ``chain``."""
    parts = [nested(1, attribute(1, key))]
    if value:
        parts.append(nested(2, attribute(1, value)))
    if chain:
        parts.append(nested(2, nested(2, number(1, GOTO), text(2, chain))))
    if lasts_ms:
        parts.append(attribute(4, struct.pack("!Q", lasts_ms)))
    return nested(1, *parts)


def registers(*types: Type) -> Iterator[int]:
    """Where each part of a concatenation belongs. The whole is in ``REGISTER`` then."""
    register = _FIRST_SMALL_REGISTER
    for part in types:
        yield register
        register += (part.size + 3) // 4


def expression(name: str, *attributes: bytes) -> bytes:
    return nested(1, text(1, name), nested(2, *attributes))


def meta(key: int, register: int = REGISTER) -> bytes:
    return expression("meta", number(1, register), number(2, key))


def payload(base: int, offset: int, size: int, register: int = REGISTER) -> bytes:
    return expression("payload", number(1, register), number(2, base), number(3, offset), number(4, size))


def ct(key: int, register: int = REGISTER, *, original: bool = False) -> bytes:
    """Load what conntrack knows. Addresses and ports need ``original``."""
    return expression("ct", number(1, register), number(2, key), attribute(3, b"\0") if original else b"")


def masked(load: bytes, mask: bytes, flip: bytes = b"") -> bytes:
    """Load ``load & mask ^ flip``."""
    operands = nested(4, attribute(1, mask)), nested(5, attribute(1, flip or bytes(len(mask))))
    return load + expression("bitwise", number(1, REGISTER), number(2, REGISTER), number(3, len(mask)), *operands)


def match(load: bytes, data: bytes, comparison: int = EQUAL) -> bytes:
    """Go on with the rule only if what ``load`` brings into the register begins like this."""
    return load + expression("cmp", number(1, REGISTER), number(2, comparison), nested(3, attribute(1, data)))


def lookup(name: str, *, into: int | None = None, inverted: bool = False) -> bytes:
    """Go on only if the set has what is in the register. A map puts its value ``into`` a register."""
    return expression("lookup", text(1, name), number(2, REGISTER), b"" if into is None else number(3, into), number(5, inverted))


def verdict(code: int, chain: str = "") -> bytes:
    return expression("immediate", number(1, VERDICT_REGISTER), nested(2, nested(2, number(1, code), text(2, chain) if chain else b"")))


def goto(chain: str) -> bytes:
    return verdict(GOTO, chain)
