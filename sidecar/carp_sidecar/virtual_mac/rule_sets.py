"""Finds which interfaces the policy routing rules and the firewalls of this host refer to.

All functions that read from the kernel block, and raise OSError.
"""

import contextlib
import os
import re
import socket
import struct
from collections.abc import Iterator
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
from carp_sidecar.kernel.stale_udp_flows import PublishedPorts, publishes_port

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
    """Reads the nftables rules of other programs."""

    def __init__(self) -> None:
        self.published_ports: PublishedPorts | None = None
        """A by-product of the last ``read``. None if a transaction has disturbed that."""
        self._rules: _Rules = {}

    def read(self) -> list[RuleSet]:
        """Return the interfaces that each table refers to."""
        self.published_ports = None
        found: _Rules = {}
        ports = {}
        with contextlib.closing(Netfilter()) as kernel:
            generation = kernel.generation()
            for table, handle, rule in _candidates(kernel):
                if _may_name_interface(rule):
                    found.setdefault(table, {})[handle] = _References(
                        tuple(_comparisons(rule)), _strict_versions(rule, table.family)
                    )
                if publishes_port(rule):
                    ports[table, handle] = rule
            if kernel.generation() == generation:
                self.published_ports = ports
            else:  # The transaction may have made the dump skip a rule, so nothing is forgotten.
                for table, rules in self._rules.items():
                    found[table] = rules | found.get(table, {})
            self._rules = found
            return [_rule_set(kernel, table, set(found[table].values())) for table in sorted(found)]


def _candidates(kernel: Netfilter) -> Iterator[tuple[nft.Table, bytes, bytes]]:
    """Yield the table, the handle and the attributes of each rule that is worth decoding."""
    # ``skip=0`` keeps the 4-byte netfilter header, whose first byte is the family.
    for reply in kernel.dump(nft.message(nft.GETRULE, nft.DUMP, socket.AF_UNSPEC), skip=0):
        rule = reply[4:]
        if reply[0] in _FAMILIES and (_may_name_interface(rule) or publishes_port(rule)):
            fields = dict(attributes(rule))
            table = nft.Table(reply[0], decode.text(fields[nft.TABLE_NAME]))
            if not table.name.startswith(OUR_PREFIX):
                yield table, fields[nft.RULE_HANDLE], rule


def _may_name_interface(rule: bytes) -> bool:
    return _FIB_EXPRESSION in rule or _MAY_LOAD_INTERFACE.search(rule) is not None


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
    # If another program has just removed the set, that change leads to another read.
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
