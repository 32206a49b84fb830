"""Encodes nftables tables, chains, sets and rules as netlink messages. It does no I/O.

A rule is a sequence of expressions. Each expression either loads a value into a register or works
with the value that is there. The functions here return encoded expressions, which you combine by
concatenating the bytes. The constants are from linux/netfilter/nf_tables.h.

Administrators save their firewall with ``nft list ruleset``, which includes our tables, and load
that file at the next boot. One error in it leaves the host without any firewall. So every rule has
to be one that ``nft`` can print and parse again, before any device but ``lo`` exists. The loaded
copy must also have no effect, which ``Table.skip_in_copy`` ensures.
"""

__all__ = [
    "ACK",
    "APPEND",
    "CREATE",
    "DUMP",
    "Table",
    "Type",
    "attribute",
    "comment",
    "ct",
    "element",
    "expression",
    "extend_transaction",
    "goto",
    "lookup",
    "masked",
    "match",
    "message",
    "meta",
    "nested",
    "number",
    "payload",
    "registers",
    "text",
    "transaction",
    "verdict",
]

import struct
from collections.abc import Iterable, Iterator, Sequence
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

# Table families.
INET = 1
IPV4 = 2
ARP = 3
NETDEV = 5
IPV6 = 10

# Hooks.
PRE_ROUTING = 0
LOCAL_IN = 1
FORWARD = 2
LOCAL_OUT = 3
POST_ROUTING = 4


# Registers, and what can be loaded into them.
VERDICT_REGISTER = 0
REGISTER = 1
META_MARK = 3
META_IIF = 4
META_OIF = 5
META_IIFNAME = 6
META_OIFNAME = 7
META_NFPROTO = 15
META_L4PROTO = 16
META_PKTTYPE = 19
LINK_HEADER, NETWORK_HEADER, TRANSPORT_HEADER = range(3)


# Comparison operators.
EQUAL = 0
NOT_EQUAL = 1


# Verdicts.
DROP = 0
ACCEPT = 1
JUMP = -3
GOTO = -4


# Flags of a set.
ANONYMOUS = 0x1
CONSTANT = 0x2
MAP = 0x8
TIMEOUT = 0x10
DYNAMIC = 0x20


# Attribute types. The kernel's names have the prefix NFTA_.
TABLE_NAME = 1  # Chains, rules, sets and lists of elements use this type for their table too.
TABLE_USERDATA = 6
CHAIN_NAME = 3
CHAIN_HOOK = 4
CHAIN_USE = 6
CHAIN_TYPE = 7
HOOK_HOOKNUM = 1
HOOK_PRIORITY = 2
HOOK_DEV = 3
RULE_CHAIN = 2
RULE_HANDLE = 3
RULE_EXPRESSIONS = 4
RULE_USERDATA = 7


# Attributes of sets and their elements.
SET_NAME = 2
SET_FLAGS = 3
SET_KEY_TYPE = 4
SET_KEY_LEN = 5
SET_DATA_TYPE = 6
SET_DATA_LEN = 7
SET_DESC = 9
SET_ID = 10
SET_USERDATA = 13
SET_DESC_SIZE = 1
SET_ELEM_LIST_SET = 2
SET_ELEM_LIST_ELEMENTS = 3
SET_ELEM_KEY = 1
SET_ELEM_DATA = 2
SET_ELEM_FLAGS = 3
SET_ELEM_TIMEOUT = 4
SET_ELEM_EXPIRATION = 5
SET_ELEM_KEY_END = 10
LIST_ELEM = 1
DATA_VALUE = 1
DATA_VERDICT = 2
VERDICT_CODE = 1
VERDICT_CHAIN = 2


# Attributes of expressions. DREG is the destination register, and SREG the source register.
EXPR_NAME = 1
EXPR_DATA = 2
META_DREG = 1
META_KEY = 2
META_SREG = 3
PAYLOAD_DREG = 1
PAYLOAD_BASE = 2
PAYLOAD_OFFSET = 3
PAYLOAD_LEN = 4
CT_DREG = 1
CT_KEY = 2
CT_DIRECTION = 3
BITWISE_SREG = 1
BITWISE_DREG = 2
BITWISE_LEN = 3
BITWISE_MASK = 4
BITWISE_XOR = 5
CMP_SREG = 1
CMP_OP = 2
CMP_DATA = 3
LOOKUP_SET = 1
LOOKUP_SREG = 2
LOOKUP_DREG = 3
LOOKUP_FLAGS = 5
IMMEDIATE_DREG = 1
IMMEDIATE_DATA = 2


# The netfilter subsystem, and its message types.
_NFTABLES = 10
_BATCH_BEGIN = 16
_BATCH_END = 17
NEWTABLE = 0
GETTABLE = 1
DELTABLE = 2
NEWCHAIN = 3
GETCHAIN = 4
DELCHAIN = 5
NEWRULE = 6
GETRULE = 7
DELRULE = 8
NEWSET = 9
GETSET = 10
NEWELEMENT = 12
GETELEMENT = 13
DELELEMENT = 14
GETGEN = 16


# User data of a set, which tells the ``nft`` command the byte order of the keys.
_KEYS_IN_HOST_ORDER = struct.pack("=BBI", 0, 4, 1)  # NFTNL_UDATA_SET_KEYBYTEORDER
_KEYS_IN_NETWORK_ORDER = struct.pack("=BBI", 0, 4, 2)
_GENUINE = "genuine"
_GENUINE_KEY = struct.pack("=I", 1)
_COPIED_KEY = _GENUINE_KEY[::-1]
_LONGEST_COMMENT = 127
FIRST_SMALL_REGISTER = 8
"""The number of the first 4-byte register (``NFT_REG32_00``), which overlaps ``REGISTER``."""
_ELEMENTS_PER_MESSAGE = 500
"""How many set elements are sent in one message.

An element has at most 128 bytes, and their list is one attribute, which is limited to 64 KiB.
"""


class Type(NamedTuple):
    """The data type of the keys or values of a set.

    The kernel needs the size in bytes. The code only tells ``nft list`` how to print the data.
    """

    code: int
    size: int

    def then(self, other: "Type") -> "Type":
        """Return the concatenation of this type and ``other``. Each part is padded to 4 bytes."""
        return Type(self.code << 6 | other.code, aligned(self.size) + aligned(other.size))


ADDRESS4 = Type(7, 4)
ADDRESS6 = Type(8, 16)
PROTOCOL = Type(12, 1)
PORT = Type(13, 2)
MARK = Type(19, 4)
VERDICT = Type(0xFFFFFF00, 0)


def text(kind: int, value: str) -> bytes:
    """Encode a string attribute."""
    return attribute(kind, value.encode() + b"\0")


def number(kind: int, value: int) -> bytes:
    """Encode a 32-bit attribute in network byte order."""
    return attribute(kind, struct.pack("!I", value & 0xFFFFFFFF))


def comment(kind: int, value: str) -> bytes:
    """Encode the user data that ``nft list`` shows as the comment of a table or rule.

    ``nft`` could not parse a long comment again, or one with a quote.
    """
    encoded = value.replace('"', "'").encode()[:_LONGEST_COMMENT] + b"\0"
    return attribute(kind, bytes([0, len(encoded)]) + encoded)


def message(
    kind: int, flags: int, family: int, *attributes: bytes, subsystem: int = _NFTABLES
) -> bytes:
    """Encode a request to a netfilter subsystem."""
    body = struct.pack("=BBH", family, 0, 0) + b"".join(attributes)
    return request(subsystem << 8 | kind, flags, body)


def transaction(messages: Sequence[bytes]) -> bytes:
    """Wrap messages in a batch, which the kernel applies completely or not at all.

    The kernel acknowledges the last message, and reports each message that fails.
    """
    subsystem = struct.pack("!BBH", 0, 0, _NFTABLES)
    begin = request(_BATCH_BEGIN, 0, subsystem)
    end = request(_BATCH_END, 0, subsystem)
    body = bytearray().join(messages)
    *_, last = split(messages[-1])  # An item may consist of several messages.
    offset = len(body) - len(last)
    length, kind, flags, sequence, port = HEADER.unpack_from(body, offset)
    HEADER.pack_into(body, offset, length, kind, flags | ACK, sequence, port)
    return begin + body + end


def extend_transaction(whole: bytes, messages: Sequence[bytes]) -> bytes:
    """Append messages to the encoded transaction ``whole``.

    We cannot simply append a second transaction, because the kernel would ignore it in the same
    datagram.
    """
    *start, end = split(whole)
    return b"".join([*start, *messages, end])


class Table(NamedTuple):
    """Encodes the messages for one nftables table."""

    family: int
    name: str

    def create(self) -> bytes:
        """Create the table, unless it exists."""
        return self.request(NEWTABLE, CREATE)

    def find(self) -> bytes:
        """Get the table. This fails if it does not exist, and never waits for a transaction."""
        return self.request(GETTABLE, ACK)

    def find_chain(self, name: str) -> bytes:
        """Get a chain. This fails if it does not exist, and never waits for a transaction."""
        return self.request(GETCHAIN, ACK, text(CHAIN_NAME, name))

    def find_genuine(self) -> bytes:
        """Like ``find``, but fail for a copy (``skip_in_copy``). The table needs a base chain."""
        return self.find_elements(_GENUINE, [_GENUINE_KEY])

    def find_copy(self) -> bytes:
        """Like ``find``, but succeed only if a saved rule set was loaded into the table."""
        return self.find_elements(_GENUINE, [_COPIED_KEY])

    def remove(self) -> list[bytes]:
        """Delete the table, whether it exists or not.

        Deleting a missing table would fail, but creating an existing one succeeds. So the first
        message creates the table.
        """
        return [self.create(), self.request(DELTABLE, 0)]

    def chain(self, name: str) -> bytes:
        """Create a regular chain, which packets reach only by a jump or a goto."""
        return self.request(NEWCHAIN, CREATE, text(CHAIN_NAME, name))

    def remove_chain(self, name: str) -> bytes:
        """Delete a chain."""
        return self.request(DELCHAIN, 0, text(CHAIN_NAME, name))

    def list_rules(self, chain: str = "") -> bytes:
        """Dump the rules of one chain, or of all."""
        return self.request(GETRULE, DUMP, text(RULE_CHAIN, chain) if chain else b"")

    def flush_rules(self) -> bytes:
        """Delete the rules of all chains."""
        return self.request(DELRULE, 0)

    def flush_chain(self, name: str) -> bytes:
        """Delete the rules of one chain."""
        return self.request(DELRULE, 0, text(RULE_CHAIN, name))

    def base_chain(
        self, name: str, hook: int, priority: int, *, kind: str = "filter", device: str = ""
    ) -> bytes:
        """Create a chain that is attached to a netfilter hook, and add ``skip_in_copy`` to it.

        Ingress hooks need a ``device``. Before Linux 6.16, a saved rule set with such a chain loads
        only if that device exists.
        """
        on_device = text(HOOK_DEV, device) if device else b""
        attachment = nested(
            CHAIN_HOOK, number(HOOK_HOOKNUM, hook), number(HOOK_PRIORITY, priority), on_device
        )
        chain = self.request(
            NEWCHAIN, CREATE, text(CHAIN_NAME, name), attachment, text(CHAIN_TYPE, kind)
        )
        return chain + self.skip_in_copy(name)

    def skip_in_copy(self, chain: str) -> bytes:
        """Append the rule that ends a chain if its table was loaded from a saved rule set.

        The rule looks for the number 1 in a set. We label the keys of that set as big-endian, so
        ``nft list`` prints the element as 0x01000000, and the set of a copy lacks the 1. A timeout
        could not do this job, because the fence has to outlast a daemon that hangs.
        """
        # nft: meta mark & 0x00000001 | 0x00000001 != @genuine accept
        is_copy = masked(meta(META_MARK), bytes(4), _GENUINE_KEY) + lookup(_GENUINE, inverted=True)
        messages = (
            self.set(_GENUINE, MARK, byte_order=_KEYS_IN_NETWORK_ORDER),
            *self.elements(_GENUINE, [element(_GENUINE_KEY)]),
            self.rule(chain, is_copy, verdict(ACCEPT)),
        )
        return b"".join(messages)

    def rule(self, chain: str, *expressions: bytes) -> bytes:
        """Append a rule to a chain."""
        return self.request(
            NEWRULE,
            CREATE | APPEND,
            text(RULE_CHAIN, chain),
            nested(RULE_EXPRESSIONS, *expressions),
        )

    def set(
        self,
        name: str,
        key: Type,
        value: Type | None = None,
        *,
        flags: int = 0,
        size: int = 0,
        byte_order: bytes = _KEYS_IN_HOST_ORDER,
    ) -> bytes:
        """Create a set, or a map if ``value`` is given.

        A set with a ``size`` accepts no more elements than that, and the kernel fills it faster.
        """
        parts = [
            text(SET_NAME, name),
            number(SET_KEY_TYPE, key.code),
            number(SET_KEY_LEN, key.size),
            number(SET_ID, 1),
        ]
        if value is not None:
            flags |= MAP
            parts += [number(SET_DATA_TYPE, value.code), number(SET_DATA_LEN, value.size)]
        if key == MARK:  # Otherwise ``nft list`` would show the marks with swapped bytes.
            parts.append(attribute(SET_USERDATA, byte_order))
        if size:
            parts.append(nested(SET_DESC, number(SET_DESC_SIZE, size)))
        return self.request(NEWSET, CREATE, number(SET_FLAGS, flags), *parts)

    def elements(self, name: str, elements: Sequence[bytes]) -> Iterator[bytes]:
        """Yield the messages that add encoded elements to a set."""
        return self._about_elements(NEWELEMENT, CREATE, name, elements)

    def remove_elements(self, name: str, elements: Sequence[bytes]) -> Iterator[bytes]:
        """Yield the messages that delete elements, all of which have to be in the set."""
        return self._about_elements(DELELEMENT, 0, name, elements)

    def _about_elements(
        self, kind: int, flags: int, name: str, elements: Sequence[bytes]
    ) -> Iterator[bytes]:
        for start in range(0, len(elements), _ELEMENTS_PER_MESSAGE):
            chunk = nested(SET_ELEM_LIST_ELEMENTS, *elements[start : start + _ELEMENTS_PER_MESSAGE])
            yield self.request(kind, flags, text(SET_ELEM_LIST_SET, name), chunk)

    def find_elements(self, name: str, keys: Iterable[bytes]) -> bytes:
        """Get elements of a set. This fails if one is missing, and waits for no transaction."""
        elements = nested(SET_ELEM_LIST_ELEMENTS, *map(element, keys))
        return self.request(GETELEMENT, ACK, text(SET_ELEM_LIST_SET, name), elements)

    def list_elements(self, name: str) -> bytes:
        """Dump the elements of a set."""
        return self.request(GETELEMENT, DUMP, text(SET_ELEM_LIST_SET, name))

    def flush_set(self, name: str) -> bytes:
        """Delete all elements of a set."""
        return self.request(DELELEMENT, 0, text(SET_ELEM_LIST_SET, name))

    def request(self, kind: int, flags: int, *attributes: bytes) -> bytes:
        """Encode any other message about this table."""
        return message(kind, flags, self.family, text(TABLE_NAME, self.name), *attributes)


def element(
    key: bytes, value: bytes = b"", *, chain: str = "", lasts_ms: int = 0, longest_ms: int = 0
) -> bytes:
    """Encode an element of a set, or of a map to ``value``, or of a verdict map to ``chain``.

    With ``lasts_ms``, the element expires after that many milliseconds. ``longest_ms`` is the
    longest time that a rule may give it later (see ``ip_rules.add_to_set``).
    """
    parts = [nested(SET_ELEM_KEY, attribute(DATA_VALUE, key))]
    if value:
        parts.append(nested(SET_ELEM_DATA, attribute(DATA_VALUE, value)))
    if chain:
        parts.append(nested(SET_ELEM_DATA, _verdict_data(GOTO, chain)))
    if lasts_ms:
        parts.append(attribute(SET_ELEM_TIMEOUT, struct.pack("!Q", longest_ms or lasts_ms)))
    if lasts_ms < longest_ms:
        parts.append(attribute(SET_ELEM_EXPIRATION, struct.pack("!Q", lasts_ms)))
    return nested(LIST_ELEM, *parts)


def registers(*types: Type) -> Iterator[int]:
    """Yield the register into which each part of a concatenated key must be loaded.

    The whole key then begins at ``REGISTER``.
    """
    register = FIRST_SMALL_REGISTER
    for part in types:
        yield register
        register += (part.size + 3) // 4


def expression(name: str, *attributes: bytes) -> bytes:
    """Encode an expression of the type ``name``, such as "counter"."""
    return nested(LIST_ELEM, text(EXPR_NAME, name), nested(EXPR_DATA, *attributes))


def meta(key: int, register: int = REGISTER) -> bytes:
    """Load metadata of the packet, such as its mark."""
    return expression("meta", number(META_DREG, register), number(META_KEY, key))


def payload(base: int, offset: int, size: int, register: int = REGISTER) -> bytes:
    """Load ``size`` bytes of the packet, at ``offset`` from the header ``base``."""
    location = (
        number(PAYLOAD_BASE, base) + number(PAYLOAD_OFFSET, offset) + number(PAYLOAD_LEN, size)
    )
    return expression("payload", number(PAYLOAD_DREG, register), location)


def ct(key: int, register: int = REGISTER, *, original: bool = False) -> bytes:
    """Load a conntrack field. Addresses and ports need a direction, so pass ``original``."""
    return expression(
        "ct",
        number(CT_DREG, register),
        number(CT_KEY, key),
        attribute(CT_DIRECTION, b"\0") if original else b"",
    )


def masked(load: bytes, mask: bytes, flip: bytes = b"") -> bytes:
    """Run the expression ``load``, and replace its value by ``value & mask ^ flip``."""
    return load + expression(
        "bitwise",
        number(BITWISE_SREG, REGISTER),
        number(BITWISE_DREG, REGISTER),
        number(BITWISE_LEN, len(mask)),
        nested(BITWISE_MASK, attribute(DATA_VALUE, mask)),
        nested(BITWISE_XOR, attribute(DATA_VALUE, flip or bytes(len(mask)))),
    )


def match(load: bytes, data: bytes, comparison: int = EQUAL) -> bytes:
    """Run ``load``, and continue the rule only if the first bytes of its value match ``data``."""
    return load + expression(
        "cmp",
        number(CMP_SREG, REGISTER),
        number(CMP_OP, comparison),
        nested(CMP_DATA, attribute(DATA_VALUE, data)),
    )


def lookup(name: str, *, into: int | None = None, inverted: bool = False) -> bytes:
    """Continue the rule only if the set contains the value of ``REGISTER``.

    For a map, ``into`` is the register that receives the mapped value.
    """
    destination = b"" if into is None else number(LOOKUP_DREG, into)
    return expression(
        "lookup",
        text(LOOKUP_SET, name),
        number(LOOKUP_SREG, REGISTER),
        destination,
        number(LOOKUP_FLAGS, inverted),
    )


def verdict(code: int, chain: str = "") -> bytes:
    """Issue a verdict, such as ``DROP``. ``JUMP`` and ``GOTO`` need a ``chain``."""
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
    """Continue in another chain, without returning to this one."""
    return verdict(GOTO, chain)
