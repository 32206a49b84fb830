"""Reads from the firewall which hostPorts of pods are open at every address of this host.

A virtual IP is a local address on the host that currently serves it, so these ports are open there
too. The CNI plugin portmap writes the rules with one of three backends: iptables over nftables,
iptables-legacy, or native nftables. Both kinds of iptables store the ports in the same structure.

A rule that excludes a destination is ignored, because an administrator has added that condition to
keep the hostPorts away from the virtual IPs.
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
# The attributes of an nftables expression that wraps an iptables match.
_MATCH_NAME = 1
_MATCH_INFO = 3
# linux/netfilter/xt_multiport.h: the number of ports, and the ports.
_MULTIPORT = struct.Struct("=xB15H")

# linux/netfilter/x_tables.h, linux/netfilter_ipv4/ip_tables.h, linux/netfilter_ipv6/ip6_tables.h
_EXTENSION = struct.Struct("=H29sx")
"""The header of a match or a target: its size and its name. The data comes after it."""
_RULE_HEADERS = {
    nft.IPV4: struct.Struct("=80xHxB4xHH20x"),
    nft.IPV6: struct.Struct("=128xH2xB7xHH24x"),
}
"""The header of a rule, by address family. The rule's matches come after it.

We read the protocol, the negation flags, and the offsets of the target and of the next rule.
"""
_NOT_DESTINATION = 0x10
_LARGEST_TABLE_BYTES = 16 << 20


class HostPort(NamedTuple):
    """A port that portmap forwards to a pod. ``protocol`` is ``TCP``, ``UDP`` or ``SCTP``."""

    protocol: str
    port: int
    is_legacy: bool
    """Whether its rule is in iptables-legacy, where we cannot close it for virtual IPs."""


def read_host_ports() -> list[HostPort]:
    """Return the hostPorts of all backends, sorted. Blocks, and raises OSError."""
    host_ports: set[HostPort] = set()
    with contextlib.closing(Netfilter()) as netfilter:
        for family in (nft.IPV4, nft.IPV6):
            nat_table = legacy_table(family, "nat", _LARGEST_TABLE_BYTES)
            host_ports.update(_ports_of_legacy_table(family, nat_table))
            for chain in (Chain(family, *IPTABLES_CHAIN), Chain(family, *NFTABLES_CHAIN)):
                for rule in chain.rules(netfilter) or ():
                    host_ports.update(_ports_of_nft_rule(rule))
    return sorted(host_ports)


def _ports_of_nft_rule(rule: bytes) -> list[HostPort]:
    """Return the hostPorts in one of portmap's nftables rules.

    Such a rule compares only addresses, a protocol and a port. So the length of a compared value
    shows whether it is an address, the protocol or the port.
    """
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
    """Yield the name and the attributes of each expression in a rule."""
    for _, expression in attributes(dict(attributes(rule)).get(nft.RULE_EXPRESSIONS, b"")):
        parts = dict(attributes(expression))
        yield _text(parts[nft.EXPR_NAME]), dict(attributes(parts.get(nft.EXPR_DATA, b"")))


def _ports_of_legacy_table(family: int, table: bytes) -> Iterator[HostPort]:
    """Yield the hostPorts in portmap's chain of a binary iptables table.

    The table is one flat list of rules. Each user-defined chain begins with a pseudo-rule whose
    target is ``ERROR``, and whose target data are the name of the chain.
    """
    portmap_chain = IPTABLES_CHAIN[1].encode()
    # This check saves decoding the thousands of rules of kube-proxy.
    if portmap_chain not in table:
        return
    header = _RULE_HEADERS[family]
    chain = b""
    start = 0
    while start < len(table):
        protocol, negations, target_at, size = header.unpack_from(table, start)
        rule = table[start : start + size]
        start += size
        target, data = next(_extensions(rule[target_at:]))
        if target == b"ERROR":
            chain = _text(data)
        if chain != portmap_chain or negations & _NOT_DESTINATION:
            continue
        for name, data in _extensions(rule[header.size : target_at]):
            if name == b"multiport":
                yield from _host_ports(protocol, _multiport(data), is_legacy=True)


def _extensions(packed: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield the name and the data of each match or target in ``packed``."""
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
