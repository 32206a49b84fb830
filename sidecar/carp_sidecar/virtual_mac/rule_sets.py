"""Finds which interfaces the policy routing rules and the firewalls of this host refer to.

All functions that read from the kernel block, and raise OSError.
"""

import contextlib
import os
import re
import socket
import struct
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_decoding as decode
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.legacy_iptables import legacy_rules, legacy_table, legacy_table_names
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import DUMP, attributes, request
from carp_common.kernel.route_messages import FRA_IIFNAME
from carp_common.kernel.rtnetlink import RTM_GETRULE
from carp_common.kernel.table_names import OUR_PREFIX

Pattern = bytes | int
"""How a rule names an interface: an index, a name prefix, or a full name with its NUL byte."""


@dataclass(slots=True)
class RuleSet:
    """The interfaces that one firewall table, or the policy rules of one IP version, refer to.

    ``title`` describes the rules in messages, and ``versions`` lists the IP versions that they
    affect.
    """

    title: str
    versions: tuple[int, ...]
    incoming: set[Pattern] = field(default_factory=set)
    outgoing: set[Pattern] = field(default_factory=set)
    strict_versions: set[int] = field(default_factory=set)
    """The IP versions in which a packet has to arrive on the interface that its reply would use."""


def patterns_of(name: str) -> set[Pattern]:
    """Return all name patterns that match the interface ``name``."""
    whole = os.fsencode(name) + b"\0"
    return {whole[:length] for length in range(1, len(whole) + 1)}


def _name_pattern(value: bytes) -> bytes:
    name, end, _ = value.partition(b"\0")
    return name + end


# ---- ip rule (linux/fib_rules.h) ----

_RULE_HEADER = struct.Struct("=B11x")
_VERSIONS = {socket.AF_INET: 4, socket.AF_INET6: 6}


def policy_rules() -> list[RuleSet]:
    """Return the input interfaces that ``ip rule`` entries name.

    ``oif`` is ignored, because it matches only packets of sockets that are bound to an interface.
    """
    by_family = {
        int(family): RuleSet(f"a policy rule for IPv{version}", (version,))
        for family, version in _VERSIONS.items()
    }
    with contextlib.closing(Netfilter(socket.NETLINK_ROUTE)) as kernel:
        dump_request = request(RTM_GETRULE, DUMP, _RULE_HEADER.pack(socket.AF_UNSPEC))
        # ``skip=0`` strips no bytes from a reply, so it begins with the address family.
        for rule in kernel.dump(dump_request, skip=0):
            name = dict(attributes(rule[_RULE_HEADER.size :])).get(FRA_IIFNAME)
            if name and rule[0] in by_family:
                by_family[rule[0]].incoming.add(name)
    return [rules for rules in by_family.values() if rules.incoming]


# ---- nftables and iptables-nft (linux/netfilter/nf_tables.h) ----

_FAMILIES = {nft.INET: ("inet", (4, 6)), nft.IPV4: ("ip", (4,)), nft.IPV6: ("ip6", (6,))}
"""The name and the IP versions of each nftables family that we examine.

The families ``netdev`` and ``bridge`` are omitted, because they see a packet before the macvlan
does.
"""
_INTERFACE_KEYS = (nft.META_IIF, nft.META_OIF, nft.META_IIFNAME, nft.META_OIFNAME)
_MAY_LOAD_INTERFACE = re.compile(
    b"|".join(re.escape(nft.number(nft.META_KEY, key)) for key in _INTERFACE_KEYS)
)
"""A quick prefilter for rules that may refer to an interface.

Only matching rules are decoded, which excludes most of kube-proxy's thousands of rules.
"""
_FIB_EXPRESSION = nft.text(nft.EXPR_NAME, "fib")
_INTERVAL_END = 1
_NAME_SIZE = 16
_INDEX = struct.Struct("=I")


class _SetLookup(NamedTuple):
    """A rule's lookup of an interface in the set ``name``.

    ``offset`` is the position of the interface in a concatenated key.
    """

    name: str
    offset: int


class _References(NamedTuple):
    """How one rule depends on interfaces, before its sets are read."""

    comparisons: tuple[tuple[int, bytes | _SetLookup], ...]
    strict_versions: tuple[int, ...]


_Rules = dict[nft.Table, dict[bytes, _References]]
"""The rules that depend on interfaces, by their table and their handle."""


class Nftables:
    """Reads the nftables rules once, and then follows the kernel's notifications of changes."""

    def __init__(self) -> None:
        self.rule_sets: list[RuleSet] = []
        """The interfaces that the tables of other programs refer to."""
        self.is_complete = False
        """Whether the last ``read`` has seen all rules, because no transaction has disturbed it."""
        self._rules: _Rules = {}
        self._by_table: dict[nft.Table, RuleSet] = {}
        self._set_names: dict[nft.Table, set[bytes]] = {}
        self._watched: frozenset[bytes] = frozenset()
        """The encoded names of the sets in which rules look up an interface."""

    def read(self) -> list[RuleSet]:
        """Read all rules, and return ``rule_sets``."""
        self.is_complete = False
        found: _Rules = {}
        with contextlib.closing(Netfilter()) as kernel:
            generation = kernel.generation()
            # ``skip=0`` keeps the 4-byte netfilter header, whose first byte is the family.
            for reply in kernel.dump(nft.message(nft.GETRULE, nft.DUMP, socket.AF_UNSPEC), skip=0):
                if _may_matter(reply):
                    name = decode.text(dict(attributes(reply[4:]))[nft.TABLE_NAME])
                    _note_rule(found, nft.NEWRULE, nft.Table(reply[0], name), reply[4:])
            is_complete = kernel.generation() == generation
            # A transaction may have made the dump skip a rule, so nothing is forgotten then.
            for table, rules in () if is_complete else self._rules.items():
                found[table] = rules | found.get(table, {})
            tables = self._rules.keys() | found.keys()
            self._rules = found
            self._summarize(kernel, tables)
        self.is_complete = is_complete
        return self.rule_sets

    def concerns(self, datagram: bytes) -> bool:
        """Return whether ``follow`` needs these notifications. Any thread may call this."""
        return _may_matter(datagram) or any(name in datagram for name in self._watched)

    def follow(self, datagrams: Iterable[bytes]) -> None:
        """Update ``rule_sets`` from the kernel's notifications."""
        tables = set()
        is_replaced = False
        for datagram in datagrams:
            for kind, table, body in decode.notifications(datagram):
                if kind in (nft.NEWRULE, nft.DELRULE) and _may_matter(body):
                    handle = dict(attributes(body))[nft.RULE_HANDLE]
                    is_replaced |= kind == nft.NEWRULE and handle in self._rules.get(table, ())
                    _note_rule(self._rules, kind, table, body)
                if table in self._rules:
                    tables.add(table)
        if is_replaced:  # The end of the former rule, with the same handle, is reported later.
            self.read()
        elif tables:
            with contextlib.closing(Netfilter()) as kernel:
                self._summarize(kernel, tables)

    def _summarize(self, kernel: Netfilter, tables: Iterable[nft.Table]) -> None:
        for table in sorted(tables):
            rules = set(self._rules.get(table, {}).values())
            if not rules:
                for by_table in self._rules, self._by_table, self._set_names:
                    by_table.pop(table, None)
                continue
            # A set is watched before it is read, so that no new element is missed.
            self._set_names[table] = {
                nft.text(nft.SET_ELEM_LIST_SET, operand.name)
                for rule in rules
                for _, operand in rule.comparisons
                if isinstance(operand, _SetLookup)
            }
            self._watched = frozenset().union(*self._set_names.values())
            self._by_table[table] = _rule_set(kernel, table, rules)
        self.rule_sets = list(self._by_table.values())


def _may_matter(data: bytes) -> bool:
    return _FIB_EXPRESSION in data or _MAY_LOAD_INTERFACE.search(data) is not None


def _note_rule(rules: _Rules, kind: int, table: nft.Table, rule: bytes) -> None:
    if table.family not in _FAMILIES or table.name.startswith(OUR_PREFIX):
        return
    handle = dict(attributes(rule))[nft.RULE_HANDLE]
    if kind == nft.NEWRULE:
        references = _References(tuple(_comparisons(rule)), _strict_versions(rule, table.family))
        rules.setdefault(table, {})[handle] = references
    else:
        rules.get(table, {}).pop(handle, None)


def _strict_versions(rule: bytes, family: int) -> tuple[int, ...]:
    """Return the IP versions in which a rule checks the reverse path of every packet.

    A rule that first matches anything but the version does not count. Pod networks have such rules
    for their own interfaces.
    """
    for name, data in decode.expressions(rule):
        if name == "fib" and ip.is_reverse_path_lookup(data) and family in _FAMILIES:
            _, versions = _FAMILIES[family]
            return versions
        loads_version = name == "meta" and int.from_bytes(data[nft.META_KEY]) == nft.META_NFPROTO
        if name == "cmp" and int.from_bytes(data[nft.CMP_OP]) == nft.EQUAL:
            family = decode.value(data, nft.CMP_DATA)[0]
        elif not loads_version:
            break
    return ()


def _comparisons(rule: bytes) -> Iterator[tuple[int, bytes | _SetLookup]]:
    """Yield the meta key of each interface that a rule loads, with what it is compared to.

    The comparison is the first ``cmp`` or ``lookup`` expression after the load.
    """
    loaded: dict[int, int] = {}
    for name, data in decode.expressions(rule):
        if name == "meta" and nft.META_DREG in data:
            key = int.from_bytes(data[nft.META_KEY])
            if key in _INTERFACE_KEYS:
                loaded[key] = _register_offset(data[nft.META_DREG])
        elif name == "cmp":
            yield from ((key, decode.value(data, nft.CMP_DATA)) for key in loaded)
            loaded = {}
        elif name == "lookup":
            start = _register_offset(data[nft.LOOKUP_SREG])
            yield from (
                (key, _SetLookup(decode.text(data[nft.LOOKUP_SET]), position - start))
                for key, position in loaded.items()
            )
            loaded = {}


def _register_offset(register: bytes) -> int:
    """Return the byte offset of a register.

    The registers of 16 bytes and those of 4 bytes are two ways to address the same memory.
    """
    number = int.from_bytes(register)
    if number < nft.FIRST_SMALL_REGISTER:
        return 16 * (number - nft.REGISTER)
    return 4 * (number - nft.FIRST_SMALL_REGISTER)


def _rule_set(kernel: Netfilter, table: nft.Table, references: set[_References]) -> RuleSet:
    family, versions = _FAMILIES[table.family]
    rules = RuleSet(f"the nftables table {family} {table.name}", versions)
    rules.strict_versions = {version for rule in references for version in rule.strict_versions}
    for key, operand in {one for rule in references for one in rule.comparisons}:
        patterns = rules.incoming if key in (nft.META_IIF, nft.META_IIFNAME) else rules.outgoing
        is_index = key in (nft.META_IIF, nft.META_OIF)
        size = _INDEX.size if is_index else _NAME_SIZE
        if isinstance(operand, _SetLookup):
            values = list(_interfaces_in_set(kernel, table, operand, size))
        else:
            values = [operand]
        for value in values:
            if is_index:
                patterns.add(_INDEX.unpack(value.ljust(size, b"\0")[:size])[0])
            else:
                patterns.add(_name_pattern(value))
    return rules


def _interfaces_in_set(
    kernel: Netfilter, table: nft.Table, lookup: _SetLookup, size: int
) -> Iterator[bytes]:
    """Yield the interface names or indices in a set.

    A set stores ``eth*`` as a range that begins at ``eth``. So in a set with ranges, we treat each
    name as a prefix.
    """
    # If another program has just removed the set, a notification of its rule's removal follows.
    elements = list(decode.list_elements(kernel, table, lookup.name))
    # The end of a range is an element of its own. With a concatenated key, it is instead a second
    # key in the element that starts the range.
    starts = [element for element in elements if not _is_end_of_range(element)]
    has_ranges = len(starts) < len(elements) or any(
        nft.SET_ELEM_KEY_END in element for element in starts
    )
    for element in starts:
        whole_key = decode.value(element, nft.SET_ELEM_KEY)
        interface = whole_key[lookup.offset : lookup.offset + size]
        # Without its final NUL byte, a ``Pattern`` is a prefix.
        yield (interface.rstrip(b"\0") if has_ranges else interface)


def _is_end_of_range(element: dict[int, bytes]) -> bool:
    flags = int.from_bytes(element.get(nft.SET_ELEM_FLAGS, b""))
    return bool(flags & _INTERVAL_END)


# ---- iptables-legacy ----


_LEGACY = {socket.AF_INET: "iptables-legacy", socket.AF_INET6: "ip6tables-legacy"}
_LARGEST_TABLE = 4 << 20
"""The size of the largest table that we read, in bytes.

The kernel returns only whole tables, and kube-proxy's table grows with each Service.
"""


def legacy_iptables() -> list[RuleSet]:
    """Return the interfaces that each existing table of iptables-legacy refers to."""
    return [
        _legacy_rule_set(family, name) for family in _LEGACY for name in legacy_table_names(family)
    ]


def _legacy_rule_set(family: socket.AddressFamily, name: str) -> RuleSet:
    rules = RuleSet(f"the table {name} of {_LEGACY[family]}", (_VERSIONS[family],))
    for rule in legacy_rules(family, legacy_table(family, name, _LARGEST_TABLE)):
        rules.incoming.add(rule.incoming)
        rules.outgoing.add(rule.outgoing)
    return rules
