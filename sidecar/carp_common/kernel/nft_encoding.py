"""The language of nftables, as netlink bytes: tables, chains, sets and the expressions of a rule. Pure; knows none of our rules.

An expression loads a value into a register, or works with what is there. The numbers are those of linux/netfilter/nf_tables.h.
"""

__all__ = [
    "ACK", "APPEND", "CREATE", "DUMP",
    "Table", "Type", "attribute", "ct", "element", "expression", "extend_transaction", "goto", "lookup", "masked", "match", "message", "meta",
    "nested", "number", "payload", "registers", "text", "transaction", "verdict",
]  # fmt: skip

import struct
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from carp_common.kernel.netlink import (
    ACK,
    APPEND,
    CREATE,
    DUMP,
    HEADER,
    aligned,
    attribute,
    nested,
    request,
    split,
)

INET, IPV4, NETDEV, IPV6 = 1, 2, 5, 10
PRE_ROUTING, LOCAL_IN, FORWARD, LOCAL_OUT, POST_ROUTING = range(5)
VERDICT_REGISTER, REGISTER = 0, 1
META_MARK, META_NFPROTO, META_L4PROTO = 3, 15, 16
LINK_HEADER, NETWORK_HEADER, TRANSPORT_HEADER = range(3)
EQUAL, NOT_EQUAL = 0, 1
DROP, ACCEPT, JUMP, GOTO = 0, 1, -3, -4
ANONYMOUS, CONSTANT, MAP, TIMEOUT, DYNAMIC = 0x1, 0x2, 0x8, 0x10, 0x20

# The numbers of attributes. Each name has NFTA_ before it in the kernel.
TABLE_NAME = 1  # Chains, rules, sets and lists of elements name their table with the same number.
CHAIN_NAME, CHAIN_HOOK, CHAIN_TYPE = 3, 4, 7
HOOK_HOOKNUM, HOOK_PRIORITY, HOOK_DEV = 1, 2, 3
RULE_CHAIN, RULE_EXPRESSIONS = 2, 4
SET_NAME, SET_FLAGS, SET_KEY_TYPE, SET_KEY_LEN, SET_DATA_TYPE, SET_DATA_LEN = 2, 3, 4, 5, 6, 7
SET_DESC, SET_ID, SET_USERDATA = 9, 10, 13
SET_DESC_SIZE = 1
SET_ELEM_LIST_SET, SET_ELEM_LIST_ELEMENTS = 2, 3
SET_ELEM_KEY, SET_ELEM_DATA, SET_ELEM_FLAGS, SET_ELEM_TIMEOUT, SET_ELEM_KEY_END = 1, 2, 3, 4, 10
LIST_ELEM = 1
DATA_VALUE, DATA_VERDICT = 1, 2
VERDICT_CODE, VERDICT_CHAIN = 1, 2
EXPR_NAME, EXPR_DATA = 1, 2
META_DREG, META_KEY, META_SREG = (
    1,
    2,
    3,
)  # DREG is the register that gets a value, and SREG the one that has it.
PAYLOAD_DREG, PAYLOAD_BASE, PAYLOAD_OFFSET, PAYLOAD_LEN = 1, 2, 3, 4
CT_DREG, CT_KEY, CT_DIRECTION = 1, 2, 3
BITWISE_SREG, BITWISE_DREG, BITWISE_LEN, BITWISE_MASK, BITWISE_XOR = 1, 2, 3, 4, 5
CMP_SREG, CMP_OP, CMP_DATA = 1, 2, 3
LOOKUP_SET, LOOKUP_SREG, LOOKUP_DREG, LOOKUP_FLAGS = 1, 2, 3, 5
IMMEDIATE_DREG, IMMEDIATE_DATA = 1, 2

_NFTABLES, _BATCH_BEGIN, _BATCH_END = 10, 16, 17
_NEWTABLE, _GETTABLE, _DELTABLE, _NEWCHAIN, _GETCHAIN, _DELCHAIN, _NEWRULE, _DELRULE = (
    0,
    1,
    2,
    3,
    4,
    5,
    6,
    8,
)
_NEWSET, _NEWELEMENT, _GETELEMENT, _DELELEMENT = 9, 12, 13, 14
_KEYS_IN_HOST_ORDER = struct.pack("=BBI", 0, 4, 1)  # NFTNL_UDATA_SET_KEYBYTEORDER
_FIRST_SMALL_REGISTER = 8
_ELEMENTS_AT_ONCE = 500  # of at most 128 bytes: their list is an attribute, of at most 64 KiB


class Type(NamedTuple):
    """The type of the keys or the values of a set. The kernel needs the size, and ``nft list`` needs the code."""

    code: int
    size: int

    def then(self, other: "Type") -> "Type":
        """The concatenation, in which each part is padded to 4 bytes."""
        return Type(self.code << 6 | other.code, aligned(self.size) + aligned(other.size))


FAMILY, ADDRESS4, ADDRESS6, MAC = Type(2, 1), Type(7, 4), Type(8, 16), Type(9, 6)
PROTOCOL, PORT, MARK, VERDICT = Type(12, 1), Type(13, 2), Type(19, 4), Type(0xFFFFFF00, 0)


def text(kind: int, value: str) -> bytes:
    return attribute(kind, value.encode() + b"\0")


def number(kind: int, value: int) -> bytes:
    return attribute(kind, struct.pack("!I", value & 0xFFFFFFFF))


def message(
    kind: int, flags: int, family: int, *attributes: bytes, subsystem: int = _NFTABLES
) -> bytes:
    body = struct.pack("=BBH", family, 0, 0) + b"".join(attributes)
    return request(subsystem << 8 | kind, flags, body)


def transaction(messages: Sequence[bytes]) -> bytes:
    """The kernel carries out all messages or none. It acknowledges the last one, and reports every one that fails."""
    subsystem = struct.pack("!BBH", 0, 0, _NFTABLES)
    begin = request(_BATCH_BEGIN, 0, subsystem)
    end = request(_BATCH_END, 0, subsystem)
    length, kind, flags, sequence, port = HEADER.unpack_from(messages[-1])
    last = HEADER.pack(length, kind, flags | ACK, sequence, port) + messages[-1][HEADER.size :]
    return b"".join([begin, *messages[:-1], last, end])


def extend_transaction(whole: bytes, messages: Sequence[bytes]) -> bytes:
    """A transaction with more messages at its end. The kernel would ignore a second transaction in the same datagram."""
    *start, end = split(whole)
    return b"".join([*start, *messages, end])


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
        return self._message(_GETCHAIN, ACK, text(CHAIN_NAME, name))

    def remove(self) -> list[bytes]:
        """A table that does not exist cannot be deleted, but one that exists can be created."""
        return [self.create(), self._message(_DELTABLE, 0)]

    def chain(self, name: str) -> bytes:
        return self._message(_NEWCHAIN, CREATE, text(CHAIN_NAME, name))

    def remove_chain(self, name: str) -> bytes:
        return self._message(_DELCHAIN, 0, text(CHAIN_NAME, name))

    def flush_rules(self) -> bytes:
        return self._message(_DELRULE, 0)

    def flush_chain(self, name: str) -> bytes:
        return self._message(_DELRULE, 0, text(RULE_CHAIN, name))

    def base_chain(
        self, name: str, hook: int, priority: int, *, kind: str = "filter", device: str = ""
    ) -> bytes:
        on_device = text(HOOK_DEV, device) if device else b""
        place = nested(
            CHAIN_HOOK, number(HOOK_HOOKNUM, hook), number(HOOK_PRIORITY, priority), on_device
        )
        return self._message(
            _NEWCHAIN, CREATE, text(CHAIN_NAME, name), place, text(CHAIN_TYPE, kind)
        )

    def rule(self, chain: str, *expressions: bytes) -> bytes:
        return self._message(
            _NEWRULE,
            CREATE | APPEND,
            text(RULE_CHAIN, chain),
            nested(RULE_EXPRESSIONS, *expressions),
        )

    def set(
        self, name: str, key: Type, value: Type | None = None, *, flags: int = 0, size: int = 0
    ) -> bytes:
        """With ``value`` it is a map. A set with a ``size`` takes no more elements than that, and is filled faster."""
        parts = [
            text(SET_NAME, name),
            number(SET_KEY_TYPE, key.code),
            number(SET_KEY_LEN, key.size),
            number(SET_ID, 1),
        ]
        if value is not None:
            flags |= MAP
            parts += [number(SET_DATA_TYPE, value.code), number(SET_DATA_LEN, value.size)]
        if key == MARK:  # or ``nft list`` would show other numbers
            parts.append(attribute(SET_USERDATA, _KEYS_IN_HOST_ORDER))
        if size:
            parts.append(nested(SET_DESC, number(SET_DESC_SIZE, size)))
        return self._message(_NEWSET, CREATE, number(SET_FLAGS, flags), *parts)

    def elements(self, name: str, elements: Sequence[bytes]) -> Iterator[bytes]:
        for start in range(0, len(elements), _ELEMENTS_AT_ONCE):
            some = nested(SET_ELEM_LIST_ELEMENTS, *elements[start : start + _ELEMENTS_AT_ONCE])
            yield self._message(_NEWELEMENT, CREATE, text(SET_ELEM_LIST_SET, name), some)

    def list_elements(self, name: str) -> bytes:
        return self._message(_GETELEMENT, DUMP, text(SET_ELEM_LIST_SET, name))

    def flush_set(self, name: str) -> bytes:
        return self._message(_DELELEMENT, 0, text(SET_ELEM_LIST_SET, name))

    def _message(self, kind: int, flags: int, *attributes: bytes) -> bytes:
        return message(kind, flags, self.family, text(TABLE_NAME, self.name), *attributes)


def element(key: bytes, value: bytes = b"", *, chain: str = "", lasts_ms: int = 0) -> bytes:
    """An element of a set, or of a map that leads to ``value`` or to ``chain``."""
    parts = [nested(SET_ELEM_KEY, attribute(DATA_VALUE, key))]
    if value:
        parts.append(nested(SET_ELEM_DATA, attribute(DATA_VALUE, value)))
    if chain:
        parts.append(nested(SET_ELEM_DATA, _verdict_data(GOTO, chain)))
    if lasts_ms:
        parts.append(attribute(SET_ELEM_TIMEOUT, struct.pack("!Q", lasts_ms)))
    return nested(LIST_ELEM, *parts)


def registers(*types: Type) -> Iterator[int]:
    """Where each part of a concatenation belongs. The whole is in ``REGISTER`` then."""
    register = _FIRST_SMALL_REGISTER
    for part in types:
        yield register
        register += (part.size + 3) // 4


def expression(name: str, *attributes: bytes) -> bytes:
    return nested(LIST_ELEM, text(EXPR_NAME, name), nested(EXPR_DATA, *attributes))


def meta(key: int, register: int = REGISTER) -> bytes:
    return expression("meta", number(META_DREG, register), number(META_KEY, key))


def payload(base: int, offset: int, size: int, register: int = REGISTER) -> bytes:
    place = number(PAYLOAD_BASE, base) + number(PAYLOAD_OFFSET, offset) + number(PAYLOAD_LEN, size)
    return expression("payload", number(PAYLOAD_DREG, register), place)


def ct(key: int, register: int = REGISTER, *, original: bool = False) -> bytes:
    """Load what conntrack knows. Addresses and ports need ``original``."""
    return expression(
        "ct",
        number(CT_DREG, register),
        number(CT_KEY, key),
        attribute(CT_DIRECTION, b"\0") if original else b"",
    )


def masked(load: bytes, mask: bytes, flip: bytes = b"") -> bytes:
    """Load ``load & mask ^ flip``."""
    return load + expression(
        "bitwise",
        number(BITWISE_SREG, REGISTER),
        number(BITWISE_DREG, REGISTER),
        number(BITWISE_LEN, len(mask)),
        nested(BITWISE_MASK, attribute(DATA_VALUE, mask)),
        nested(BITWISE_XOR, attribute(DATA_VALUE, flip or bytes(len(mask)))),
    )


def match(load: bytes, data: bytes, comparison: int = EQUAL) -> bytes:
    """Go on with the rule only if what ``load`` brings into the register begins like this."""
    return load + expression(
        "cmp",
        number(CMP_SREG, REGISTER),
        number(CMP_OP, comparison),
        nested(CMP_DATA, attribute(DATA_VALUE, data)),
    )


def lookup(name: str, *, into: int | None = None, inverted: bool = False) -> bytes:
    """Go on only if the set has what is in the register. A map puts its value ``into`` a register."""
    destination = b"" if into is None else number(LOOKUP_DREG, into)
    return expression(
        "lookup",
        text(LOOKUP_SET, name),
        number(LOOKUP_SREG, REGISTER),
        destination,
        number(LOOKUP_FLAGS, inverted),
    )


def verdict(code: int, chain: str = "") -> bytes:
    return expression(
        "immediate",
        number(IMMEDIATE_DREG, VERDICT_REGISTER),
        nested(IMMEDIATE_DATA, _verdict_data(code, chain)),
    )


def _verdict_data(code: int, chain: str) -> bytes:
    return nested(
        DATA_VERDICT, number(VERDICT_CODE, code), text(VERDICT_CHAIN, chain) if chain else b""
    )


def goto(chain: str) -> bytes:
    return verdict(GOTO, chain)
