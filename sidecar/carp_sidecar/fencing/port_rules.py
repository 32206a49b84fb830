"""Builds the rules that close the host's ports and NodePorts at the virtual IPs.

For a group with closed host ports, they reject the packets that would reach the programs of this
host, and ``nft_portmap`` keeps those packets from reaching the hostPorts of pods. Packets for
closed NodePorts are dropped before kube-proxy translates them.
"""

from collections.abc import Iterator, Sequence

from carp_common.family import Family
from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel import priorities
from carp_protocol.settings.ports import PROTOCOL_NUMBERS, PortRange
from carp_sidecar.fencing.rule_parts import COUNT_AND_DROP, has_name, map_to_chains
from carp_sidecar.kernel.fenced_group import FencedGroup

# The types of the expression "reject".
_TCP_RESET = 1
_ICMPX_UNREACHABLE = 2
_ICMPX_PORT = 1  # the ICMP code for _ICMPX_UNREACHABLE
# Attribute types that only these rules need.
_REJECT_TYPE = 1
_REJECT_ICMP_CODE = 2


def build(table: nft.Table, groups: Sequence[FencedGroup]) -> Iterator[bytes]:
    """Yield the nftables chains that close host ports and NodePorts at the virtual IPs.

    A chain exists only if a group needs it, because it turns conntrack on.
    """
    if closed := [address for group in groups if group.closed for address in group.addresses]:
        yield from _input(table, closed)
    if with_closed_ports := [group for group in groups if group.closed_ports]:
        yield from _node_ports(table, with_closed_ports)


def _input(table: nft.Table, closed: Sequence[bytes]) -> Iterator[bytes]:
    """Reject packets for programs of this host at these addresses.

    Packets that kube-proxy has redirected to a pod do not reach this hook.
    """
    yield table.base_chain("local", nft.LOCAL_IN, priorities.CLOSED_HOST_PORTS)
    yield table.chain("closed")
    for version in ip.VERSIONS.values():
        name = f"closed{version.number}"
        yield table.set(name, version.address)
        yield from table.elements(
            name, [nft.element(address) for address in version.select(closed)]
        )
        is_closed = version.matches() + version.destination() + nft.lookup(name)
        # ip daddr @closed4 goto closed
        yield table.rule("local", is_closed, nft.goto("closed"))
    # If this host connects to a Service at one of its own addresses, that address is also the
    # source, and the replies arrive here.
    # ct direction reply accept
    yield table.rule("closed", ip.is_reply(), ip.ACCEPT)
    # So do the tickles for such a client, which connection tracking does not see.
    is_own = has_name(nft.META_IIFNAME, "lo")
    is_tickle = ip.has_priority(priorities.TICKLE_PRIORITY)
    # iifname "lo" meta priority ca7b:0 accept
    yield table.rule("closed", is_own, is_tickle, ip.ACCEPT)
    for protocol in (ip.IPV4.icmp, ip.IPV6.icmp):
        # meta l4proto icmp accept
        yield table.rule("closed", ip.is_protocol(protocol), ip.ACCEPT)
    # meta l4proto tcp counter reject with tcp reset
    yield table.rule("closed", ip.is_protocol(PROTOCOL_NUMBERS["TCP"]), _reject(_TCP_RESET))
    # counter reject
    yield table.rule("closed", _reject(_ICMPX_UNREACHABLE))


def _node_ports(table: nft.Table, groups: Sequence[FencedGroup]) -> Iterator[bytes]:
    """Drop packets for closed NodePorts, as kube-proxy does with clients outside source ranges."""
    yield table.base_chain("node-ports", nft.PRE_ROUTING, priorities.CLOSED_NODE_PORTS)
    # ct direction reply accept
    yield table.rule("node-ports", ip.is_reply(), ip.ACCEPT)
    chains = {group: f"node-ports-{group.number}" for group in groups}
    for group, chain in chains.items():
        yield from _node_ports_of_group(table, group, chain)
    for version in ip.VERSIONS.values():
        name = f"nodeports{version.number}"
        yield from map_to_chains(table, name, version, chains)
        to_group = nft.lookup(name, into=nft.VERDICT_REGISTER)
        # ip daddr vmap @nodeports4
        yield table.rule("node-ports", version.matches(), version.destination(), to_group)


def _node_ports_of_group(table: nft.Table, group: FencedGroup, chain: str) -> Iterator[bytes]:
    yield table.chain(chain)
    for address, protocol, ports in group.service_ports:
        version = ip.VERSIONS[Family.of(address.packed)]
        has_address = version.matches() + nft.match(version.destination(), address.packed)
        # ip daddr ADDRESS tcp dport 32400-32400 accept
        yield table.rule(chain, has_address, _has_port(protocol, ports), ip.ACCEPT)
    for ports in group.closed_ports:
        for protocol in PROTOCOL_NUMBERS if ports.first < ports.last else ():
            # tcp dport 30000-32767 counter drop
            yield table.rule(chain, _has_port(protocol, ports), COUNT_AND_DROP)
    # Single ports can be many, so they are in a set, which costs a packet one lookup.
    if single := sorted({ports.first for ports in group.closed_ports if ports.first == ports.last}):
        yield table.set(chain, nft.PORT)
        yield from table.elements(chain, [nft.element(port.to_bytes(2)) for port in single])
        is_listed = ip.load_port(ip.DESTINATION_PORT_AT) + nft.lookup(chain)
        for number in PROTOCOL_NUMBERS.values():
            # tcp dport @node-ports-513 counter drop
            yield table.rule(chain, ip.is_protocol(number), is_listed, COUNT_AND_DROP)


def _has_port(protocol: str, ports: PortRange) -> bytes:
    port = ip.load_port(ip.DESTINATION_PORT_AT)
    return (
        ip.is_protocol(PROTOCOL_NUMBERS[protocol])
        + nft.match(port, ports.first.to_bytes(2), ip.AT_LEAST)
        + nft.match(port, ports.last.to_bytes(2), ip.AT_MOST)
    )


def _reject(kind: int) -> bytes:
    """Reject a packet, so that the client gets "connection refused" at once.

    The kernel limits the rate of its ICMP errors, so TCP clients should get a reset instead.
    """
    reject = nft.expression(
        "reject",
        nft.number(_REJECT_TYPE, kind),
        nft.attribute(_REJECT_ICMP_CODE, bytes([_ICMPX_PORT])),
    )
    return ip.COUNT + reject
