"""Builds the rules of the *hold*, in which a new master drops the resets of unknown connections.

The hold keeps the connections of the former master alive, in case that master returns.

While a group is in the set ``hold``, no reset for an unknown connection leaves from its addresses.
Such a reset lacks the flag ACK, unlike one that refuses or aborts a connection (RFC 9293,
3.10.7.1). Dropping only the resets lets all traffic flow that can continue, whether a socket, a
container or another node serves it.

On a gateway, such a reset has another source: a server that sees a different translation sends it,
or the firewall does in the name of a client. So the hold also drops those resets that leave through
the group's interface from an address that this host does not have.

For a UDP flow, the ICMP error "port unreachable" has the effect of a reset, so a gateway drops it
in the same two places. From the group's own addresses, it drops only the errors about the ports
that NAT assigns. The clients of a server that is down, such as DNS, should learn that at once.
"""

from collections.abc import Iterator, Sequence

from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel import priorities
from carp_protocol.settings.ports import PROTOCOL_NUMBERS
from carp_sidecar.fencing.rule_parts import (
    COUNT_AND_DROP,
    has_name,
    load_constant,
    map_to_chains,
    to_group_chain,
)
from carp_sidecar.kernel.fenced_group import FencedGroup

_PORT_UNREACHABLE = {ip.IPV4: bytes([3, 3]), ip.IPV6: bytes([1, 4])}
"""The ICMP type and code."""
# Offsets in an ICMP error, which quotes a packet after 8 bytes. We assume that it has no options.
_QUOTED_PROTOCOL_AT = {ip.IPV4: 8 + 9, ip.IPV6: 8 + 6}
_QUOTED_DESTINATION_PORT_AT = {ip.IPV4: 8 + 20 + 2, ip.IPV6: 8 + 40 + 2}
_FIRST_NAT_PORT = 1024


def build(table: nft.Table, groups: Sequence[FencedGroup]) -> Iterator[bytes]:
    """Yield the nftables chains that drop resets after a takeover.

    The chains for forwarded traffic exist only if a group may be a gateway.
    """
    yield from _resets(table)
    if gateways := [group for group in groups if group.may_be_gateway]:
        yield from _forwarded_resets(table, gateways)
        yield from _udp_errors(table, gateways)


def _resets(table: nft.Table) -> Iterator[bytes]:
    """Yield the chain that drops TCP resets from the virtual IPs for unknown connections.

    It drops those of this host and its containers while the address's group is in its hold, or
    while the group's lease in the fence has expired.
    """
    yield table.base_chain("resets", nft.POST_ROUTING, priorities.HELD_RESETS)
    # Nearly all traffic of the host leaves the chain by these two rules.
    is_no_reset = ip.has_tcp_flags(ip.RST, any_of_them=False)
    # tcp flags ! rst accept
    yield table.rule("resets", ip.is_protocol(PROTOCOL_NUMBERS["TCP"]), is_no_reset, ip.ACCEPT)
    # meta l4proto udp accept
    yield table.rule("resets", ip.is_protocol(PROTOCOL_NUMBERS["UDP"]), ip.ACCEPT)
    for version in ip.VERSIONS.values():
        from_group = version.matches() + version.source() + to_group_chain(version)
        # tcp flags rst tcp flags ! ack ip saddr vmap @groups4
        yield table.rule("resets", is_bare_reset(), from_group)


def _forwarded_resets(table: nft.Table, groups: Sequence[FencedGroup]) -> Iterator[bytes]:
    """Yield the rules that drop forwarded resets on a group's interface during its hold."""
    chain = "forwarded-resets"
    yield table.chain(chain)
    # fib saddr type local accept
    yield table.rule(chain, ip.is_from_local(), ip.ACCEPT)
    for group in groups:
        # oif INTERFACE meta priority != ca7d:0 meta mark & NUMBER | NUMBER == @hold counter drop
        interfaces = [ip.leaves_on(group.parent)]
        if group.has_own_device:
            interfaces.append(has_name(nft.META_OIFNAME, group.device))
        yield from (table.rule(chain, one, drop_in_hold(group.number)) for one in interfaces)
    # tcp flags rst tcp flags ! ack goto forwarded-resets
    yield table.rule("resets", is_bare_reset(), nft.goto(chain))


def _udp_errors(table: nft.Table, groups: Sequence[FencedGroup]) -> Iterator[bytes]:
    """Yield the rules that drop "port unreachable" errors for UDP during a group's hold.

    Those errors would end the UDP flows of the former master.
    """
    chains = {group: f"hold-{group.number}" for group in groups}
    for group, chain in chains.items():
        yield table.chain(chain)
        # meta priority != ca7d:0 meta mark & NUMBER | NUMBER == @hold counter drop
        yield table.rule(chain, drop_in_hold(group.number))
    for version in ip.VERSIONS.values():
        name = f"holds{version.number}"
        yield from map_to_chains(table, name, version, chains)
        port = nft.payload(nft.TRANSPORT_HEADER, _QUOTED_DESTINATION_PORT_AT[version], 2)
        is_nat_port = nft.match(port, _FIRST_NAT_PORT.to_bytes(2), ip.AT_LEAST)
        from_group = version.source() + nft.lookup(name, into=nft.VERDICT_REGISTER)
        # icmp type destination-unreachable icmp code port-unreachable @th,136,8 0x11
        #     @th,240,16 >= 0x400 ip saddr vmap @holds4
        yield table.rule("resets", _refuses_udp(version), is_nat_port, from_group)
        # icmp type destination-unreachable icmp code port-unreachable @th,136,8 0x11
        #     goto forwarded-resets
        yield table.rule("resets", _refuses_udp(version), nft.goto("forwarded-resets"))


def is_bare_reset() -> bytes:
    """Match a reset without ACK, which answers a packet of an unknown connection."""
    is_tcp = ip.is_protocol(PROTOCOL_NUMBERS["TCP"])
    return is_tcp + ip.has_tcp_flags(ip.RST) + ip.has_tcp_flags(ip.ACK, any_of_them=False)


def _refuses_udp(version: ip.Version) -> bytes:
    """Match the ICMP error "port unreachable" if it is about a UDP datagram."""
    type_and_code = nft.payload(nft.TRANSPORT_HEADER, 0, 2)
    quoted_protocol = nft.payload(nft.TRANSPORT_HEADER, _QUOTED_PROTOCOL_AT[version], 1)
    return (
        version.matches()
        + ip.is_protocol(version.icmp)
        + nft.match(type_and_code, _PORT_UNREACHABLE[version])
        + nft.match(quoted_protocol, bytes([PROTOCOL_NUMBERS["UDP"]]))
    )


def drop_in_hold(number: int) -> bytes:
    """Return the expressions that drop a TCP reset while group ``number`` suppresses resets.

    The resets that the detour sends on behalf of a dead pod still pass.
    """
    priority = nft.meta(ip.META_PRIORITY)
    is_ordinary = nft.match(priority, priorities.DEAD_POD_PRIORITY, nft.NOT_EQUAL)
    return is_ordinary + load_constant(number) + nft.lookup("hold") + COUNT_AND_DROP
