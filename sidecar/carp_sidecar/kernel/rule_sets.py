"""Which interfaces the policy rules and the firewalls of this host name. Everything here blocks, and raises OSError."""

__all__ = ["Nftables", "Pattern", "RuleSet", "legacy_iptables", "patterns_of", "policy_rules"]

import contextlib
import os
import re
import socket
import struct
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.legacy_iptables import legacy_table, legacy_table_names
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import DUMP, attributes, request

Pattern = bytes | int
"""An index, the beginning of a name, or a whole name with its final zero byte."""


@dataclass(slots=True)
class RuleSet:
    """One table of a firewall, or the policy rules of one IP version."""

    title: str
    versions: tuple[int, ...]
    incoming: set[Pattern] = field(default_factory=set)
    outgoing: set[Pattern] = field(default_factory=set)


def patterns_of(name: str) -> set[Pattern]:
    """All that match an interface by its name."""
    whole = os.fsencode(name) + b"\0"
    return {whole[:length] for length in range(1, len(whole) + 1)}


def _name_pattern(value: bytes) -> bytes:
    name, end, _ = value.partition(b"\0")
    return name + end


# ---- ip rule: linux/fib_rules.h -------------------------------------------------------------------------------

_GETRULE, _FRA_IIFNAME = 34, 3
_RULE_HEADER = struct.Struct("=B11x")
_VERSIONS = {socket.AF_INET: 4, socket.AF_INET6: 6}


def policy_rules() -> list[RuleSet]:
    """``oif`` does not count, because it concerns only sockets that are bound to an interface."""
    found = {
        int(family): RuleSet(f"a policy rule for IPv{version}", (version,))
        for family, version in _VERSIONS.items()
    }
    with contextlib.closing(Netfilter(socket.NETLINK_ROUTE)) as kernel:
        for rule in kernel.dump(
            request(_GETRULE, DUMP, _RULE_HEADER.pack(socket.AF_UNSPEC)), skip=0
        ):
            name = dict(attributes(rule[_RULE_HEADER.size :])).get(_FRA_IIFNAME)
            if name and rule[0] in found:
                found[rule[0]].incoming.add(name)
    return [rules for rules in found.values() if rules.incoming]


# ---- nftables and iptables-nft: linux/netfilter/nf_tables.h ---------------------------------------------------

_GETRULE_OF_NFT, _GETGEN = 7, 16
_FAMILIES = {nft.INET: ("inet", (4, 6)), nft.IPV4: ("ip", (4,)), nft.IPV6: ("ip6", (6,))}
"""The families netdev and bridge see a packet before the device of a virtual MAC takes it."""
_OUR_TABLES = "kubecarp-"
_IIF, _OIF, _IIFNAME, _OIFNAME = 4, 5, 6, 7  # keys of the expression meta
_MAY_LOAD_INTERFACE = re.compile(
    b"|".join(re.escape(nft.number(nft.META_KEY, key)) for key in (_IIF, _OIF, _IIFNAME, _OIFNAME))
)
"""Hardly any rule of kube-proxy has these bytes, so its thousands need no decoding."""
_GENERATION_ID = 1
_INTERVAL_END = 1
_NAME_SIZE, _INDEX = 16, struct.Struct("=I")
_FIRST_SMALL_REGISTER = 8


class _Lookup(NamedTuple):
    """A rule looks for an interface in a set. ``offset``: where the interface is in a key of several parts."""

    name: str
    offset: int


class Nftables:
    """Reads the rules again only after a transaction has changed something."""

    def __init__(self) -> None:
        self._generation = b""
        self._found: list[RuleSet] = []

    def read(self) -> list[RuleSet]:
        """The tables of other programs that name an interface."""
        with contextlib.closing(Netfilter()) as kernel:
            (answer,) = kernel.ask(nft.message(_GETGEN, nft.ACK, socket.AF_UNSPEC))
            generation = dict(attributes(answer))[_GENERATION_ID]
            if generation != self._generation:
                self._found = [
                    _rule_set(kernel, table, tests)
                    for table, tests in _tests_by_table(kernel).items()
                ]
                self._generation = generation
        return self._found


def _tests_by_table(kernel: Netfilter) -> dict[nft.Table, set[tuple[int, bytes | _Lookup]]]:
    tests = defaultdict[nft.Table, set[tuple[int, bytes | _Lookup]]](set)
    for answer in kernel.dump(nft.message(_GETRULE_OF_NFT, nft.DUMP, socket.AF_UNSPEC), skip=0):
        if answer[0] in _FAMILIES and _MAY_LOAD_INTERFACE.search(answer):
            rule = dict(attributes(answer[4:]))
            table = nft.Table(answer[0], _text(rule[nft.TABLE_NAME]))
            if not table.name.startswith(_OUR_TABLES):
                tests[table].update(_tests(rule.get(nft.RULE_EXPRESSIONS, b"")))
    return tests


def _tests(expressions: bytes) -> Iterator[tuple[int, bytes | _Lookup]]:
    """The key of each interface that a rule loads, and what it is compared with. The comparison is the next one after the load."""
    loaded: dict[int, int] = {}
    for _, item in attributes(expressions):
        expression = dict(attributes(item))
        name, data = expression[nft.EXPR_NAME], dict(attributes(expression.get(nft.EXPR_DATA, b"")))
        if (
            name == b"meta\0"
            and nft.META_DREG in data
            and _IIF <= (key := int.from_bytes(data[nft.META_KEY])) <= _OIFNAME
        ):
            loaded[key] = _position(data[nft.META_DREG])
        elif name == b"cmp\0":
            yield from ((key, _value(data[nft.CMP_DATA])) for key in loaded)
            loaded = {}
        elif name == b"lookup\0":
            start = _position(data[nft.LOOKUP_SREG])
            yield from (
                (key, _Lookup(_text(data[nft.LOOKUP_SET]), position - start))
                for key, position in loaded.items()
            )
            loaded = {}


def _position(register: bytes) -> int:
    """Registers of 16 bytes and of 4 bytes are two ways to count the same memory."""
    number = int.from_bytes(register)
    return (
        16 * (number - nft.REGISTER)
        if number < _FIRST_SMALL_REGISTER
        else 4 * (number - _FIRST_SMALL_REGISTER)
    )


def _rule_set(
    kernel: Netfilter, table: nft.Table, tests: set[tuple[int, bytes | _Lookup]]
) -> RuleSet:
    family, versions = _FAMILIES[table.family]
    rules = RuleSet(f"the nftables table {family} {table.name}", versions)
    for key, test in tests:
        patterns = rules.incoming if key in (_IIF, _IIFNAME) else rules.outgoing
        size = _INDEX.size if key in (_IIF, _OIF) else _NAME_SIZE
        for value in _keys(kernel, table, test, size) if isinstance(test, _Lookup) else [test]:
            patterns.add(
                _INDEX.unpack(value.ljust(size, b"\0")[:size])[0]
                if key in (_IIF, _OIF)
                else _name_pattern(value)
            )
    return rules


def _keys(kernel: Netfilter, table: nft.Table, lookup: _Lookup, size: int) -> Iterator[bytes]:
    """The interfaces in a set. It stores "eth*" as a range that begins at "eth", so in a set with ranges each name is a beginning."""
    try:
        answers = kernel.dump(table.list_elements(lookup.name))
        lists = [
            dict(attributes(answer)).get(nft.SET_ELEM_LIST_ELEMENTS, b"") for answer in answers
        ]
    except (
        FileNotFoundError
    ):  # Another program has just removed the set, so the next look reads everything again.
        return
    elements = [dict(attributes(item)) for items in lists for _, item in attributes(items)]
    # The end of a range is an element of its own, or, if the key has several parts, a second key in the element of its start.
    starts = [element for element in elements if not _is_end_of_range(element)]
    has_ranges = len(starts) < len(elements) or any(
        nft.SET_ELEM_KEY_END in element for element in starts
    )
    for element in starts:
        whole_key = _value(element.get(nft.SET_ELEM_KEY, b""))
        interface = whole_key[lookup.offset : lookup.offset + size]
        yield (
            interface.rstrip(b"\0") if has_ranges else interface
        )  # Without its final zero byte, a ``Pattern`` is a beginning.


def _is_end_of_range(element: dict[int, bytes]) -> bool:
    flags = int.from_bytes(element.get(nft.SET_ELEM_FLAGS, b""))
    return bool(flags & _INTERVAL_END)


def _value(data: bytes) -> bytes:
    return dict(attributes(data)).get(nft.DATA_VALUE, b"")


def _text(value: bytes) -> str:
    return value.rstrip(b"\0").decode(errors="backslashreplace")


# ---- iptables-legacy: linux/netfilter_ipv4/ip_tables.h, linux/netfilter_ipv6/ip6_tables.h ---------------------


class _Legacy(NamedTuple):
    program: str
    entry: struct.Struct
    """Both names of a rule, their masks, and the size of the rule."""


_LEGACY = {
    socket.AF_INET: _Legacy("iptables-legacy", struct.Struct("=16x 16s16s16s16s 10xH")),
    socket.AF_INET6: _Legacy("ip6tables-legacy", struct.Struct("=64x 16s16s16s16s 14xH")),
}
_LARGEST_TABLE = 4 << 20
"""Bytes. The kernel gives out a table only as a whole, and the table nat of kube-proxy grows with each Service."""


def legacy_iptables() -> list[RuleSet]:
    """One for each table that exists."""
    return [
        _legacy_rule_set(family, name) for family in _LEGACY for name in legacy_table_names(family)
    ]


def _legacy_rule_set(family: socket.AddressFamily, name: str) -> RuleSet:
    legacy = _LEGACY[family]
    rules = RuleSet(f"the table {name} of {legacy.program}", (_VERSIONS[family],))
    table, place = legacy_table(family, name, _LARGEST_TABLE), 0
    while place < len(table):
        incoming, outgoing, incoming_mask, outgoing_mask, length = legacy.entry.unpack_from(
            table, place
        )
        rules.incoming.add(incoming[: incoming_mask.count(0xFF)])
        rules.outgoing.add(outgoing[: outgoing_mask.count(0xFF)])
        place += max(length, legacy.entry.size)
    return rules
