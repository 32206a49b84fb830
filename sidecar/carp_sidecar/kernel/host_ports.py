"""Reads from the firewall which hostPorts of pods are open at every address of this host.

A virtual IP is a local address on the host that currently serves it, so these ports are open there
too. The CNI plugin portmap writes the rules with one of three backends: iptables over nftables,
iptables-legacy, or native nftables. Both kinds of iptables store the ports in the same structure.

A rule that excludes a destination is ignored, because an administrator has added that condition to
keep the hostPorts away from the virtual IPs.
"""

import contextlib
import struct
from collections.abc import Iterator
from typing import NamedTuple

from carp_common.kernel import nft_decoding as decode
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.legacy_iptables import legacy_rules, legacy_table
from carp_common.kernel.netfilter import Netfilter
from carp_sidecar.kernel.nft_portmap import IPTABLES_CHAIN, NFTABLES_CHAIN, Chain

_PROTOCOLS = {6: "TCP", 17: "UDP", 132: "SCTP"}
# linux/netfilter/xt_multiport.h: the number of ports, and the ports.
_MULTIPORT = struct.Struct("=xB15H")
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
    for name, fields in decode.expressions(rule):
        if name == "match" and (data := decode.iptables_match(fields, "multiport")):
            ports += _multiport(data)
        if name != "cmp":
            continue
        if int.from_bytes(fields[nft.CMP_OP]) == nft.NOT_EQUAL:
            return []
        value = decode.value(fields, nft.CMP_DATA)
        if len(value) == 1:
            protocol = value[0]
        elif len(value) == 2 and protocol:
            ports.append(int.from_bytes(value))
    return _host_ports(protocol, ports, is_legacy=False)


def _ports_of_legacy_table(family: int, table: bytes) -> Iterator[HostPort]:
    """Yield the hostPorts in portmap's chain of a binary iptables table."""
    portmap_chain = IPTABLES_CHAIN[1].encode()
    # This check saves decoding the thousands of rules of kube-proxy.
    if portmap_chain not in table:
        return
    for rule in legacy_rules(family, table):
        if rule.chain == portmap_chain and not rule.negations & _NOT_DESTINATION:
            for data in rule.matches(b"multiport"):
                yield from _host_ports(rule.protocol, _multiport(data), is_legacy=True)


def _multiport(data: bytes) -> list[int]:
    count, *ports = _MULTIPORT.unpack_from(data)
    return ports[:count]


def _host_ports(protocol: int, ports: list[int], *, is_legacy: bool) -> list[HostPort]:
    return [
        HostPort(_PROTOCOLS[protocol], port, is_legacy) for port in ports if protocol in _PROTOCOLS
    ]
