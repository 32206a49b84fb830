"""Reads which hostPorts the CNI plugin portmap has opened at every address of this host.

portmap has three ways to write a hostPort: with iptables over nftables, with iptables-legacy, and with nftables itself. Both kinds of
iptables store the ports in the same structure. A rule that excludes a destination is left out, because an administrator has written that
condition to keep hostPorts away from the virtual addresses.
"""

__all__ = ["HostPort", "read_host_ports"]

import contextlib
import struct
from collections.abc import Iterator
from typing import NamedTuple

from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.legacy_iptables import legacy_table
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import attributes
from carp_sidecar.kernel.nft_portmap import IPTABLES_CHAIN, NFTABLES_CHAIN, Chain

_PROTOCOLS = {6: "TCP", 17: "UDP", 132: "SCTP"}
_MATCH_NAME, _MATCH_INFO = 1, 3  # attributes of an expression that holds a match of iptables
_MULTIPORT = struct.Struct(
    "=xB15H"
)  # linux/netfilter/xt_multiport.h: how many ports there are, and the ports

# linux/netfilter/x_tables.h, linux/netfilter_ipv4/ip_tables.h, linux/netfilter_ipv6/ip6_tables.h
_EXTENSION = struct.Struct(
    "=H29sx"
)  # the size and the name of a match or a target, which its data follow
_RULES = {nft.IPV4: struct.Struct("=80xHxB4xHH20x"), nft.IPV6: struct.Struct("=128xH2xB7xHH24x")}
"""The protocol, the flags for negations, where the target begins, and where the next rule does. The matches follow."""
_NOT_DESTINATION = 0x10
_LARGEST_TABLE_BYTES = 16 << 20


class HostPort(NamedTuple):
    protocol: str
    port: int
    is_legacy: bool
    """Its rule is one of iptables-legacy, so ``nft_portmap`` cannot close it."""


def read_host_ports() -> list[HostPort]:
    """This blocks. Raises OSError."""
    found: set[HostPort] = set()
    with contextlib.closing(Netfilter()) as netfilter:
        for family in (nft.IPV4, nft.IPV6):
            found.update(
                _of_legacy_table(family, legacy_table(family, "nat", _LARGEST_TABLE_BYTES))
            )
            for chain in (Chain(family, *IPTABLES_CHAIN), Chain(family, *NFTABLES_CHAIN)):
                for rule in chain.rules(netfilter) or ():
                    found.update(_of_rule(rule))
    return sorted(found)


def _of_rule(rule: bytes) -> list[HostPort]:
    """Such a rule compares only addresses, a protocol and a port, so the length of a value shows which of them it is."""
    protocol = 0
    ports: list[int] = []
    for name, fields in _expressions(rule):
        if name == b"match" and _text(fields[_MATCH_NAME]) == b"multiport":
            ports += _multiport(fields[_MATCH_INFO])
        if name != b"cmp":
            continue
        if int.from_bytes(fields[nft.CMP_OP]) == nft.NOT_EQUAL:
            return []
        value = dict(attributes(fields[nft.CMP_DATA]))[nft.DATA_VALUE]
        if len(value) == 1:
            protocol = value[0]
        elif len(value) == 2 and protocol:
            ports.append(int.from_bytes(value))
    return _host_ports(protocol, ports, is_legacy=False)


def _expressions(rule: bytes) -> Iterator[tuple[bytes, dict[int, bytes]]]:
    """The name and the attributes of each."""
    for _, expression in attributes(dict(attributes(rule)).get(nft.RULE_EXPRESSIONS, b"")):
        parts = dict(attributes(expression))
        yield _text(parts[nft.EXPR_NAME]), dict(attributes(parts.get(nft.EXPR_DATA, b"")))


def _of_legacy_table(family: int, table: bytes) -> Iterator[HostPort]:
    """The table is one list of rules. A chain begins with a rule whose target is ERROR, and whose data are the name of the chain."""
    wanted = IPTABLES_CHAIN[1].encode()
    if wanted not in table:  # This spares us the thousands of rules of kube-proxy.
        return
    header = _RULES[family]
    chain = b""
    start = 0
    while start < len(table):
        protocol, negations, target_at, size = header.unpack_from(table, start)
        rule = table[start : start + size]
        start += size
        target, data = next(_extensions(rule[target_at:]))
        if target == b"ERROR":
            chain = _text(data)
        if chain != wanted or negations & _NOT_DESTINATION:
            continue
        for name, data in _extensions(rule[header.size : target_at]):
            if name == b"multiport":
                yield from _host_ports(protocol, _multiport(data), is_legacy=True)


def _extensions(packed: bytes) -> Iterator[tuple[bytes, bytes]]:
    """The name and the data of each match or target."""
    while packed:
        size, name = _EXTENSION.unpack_from(packed)
        yield _text(name), packed[_EXTENSION.size : size]
        packed = packed[size:]


def _multiport(data: bytes) -> list[int]:
    count, *ports = _MULTIPORT.unpack_from(data)
    return ports[:count]


def _host_ports(protocol: int, ports: list[int], *, is_legacy: bool) -> list[HostPort]:
    return [
        HostPort(_PROTOCOLS[protocol], port, is_legacy) for port in ports if protocol in _PROTOCOLS
    ]


def _text(field: bytes) -> bytes:
    return field.partition(b"\0")[0]
