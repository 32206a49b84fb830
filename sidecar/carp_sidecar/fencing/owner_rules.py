"""Encodes the rules that let a former owner of an address take it again after its reboot.

Many machines test an address before they use it: all with IPv6, and some with IPv4 (RFC 5227). If
the kernel answered that test, the owner would give its address up, and ``group/claim_watch.py``
would never hear from it. So the kernel does not get the tests of that machine.

That machine may become a member, whose probes must be answered. Those name its MAC as the target
too, or come from a link-local address.
"""

from collections.abc import Iterator, Sequence

from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_sidecar.fencing.rule_parts import (
    ARP_SENDER_AT,
    ARP_TARGET_AT,
    NEIGHBOR_TARGET_AT,
    SOLICITATION,
)
from carp_sidecar.kernel.fenced_group import FencedGroup

_ARP_SENDER_MAC_AT = 8
_ARP_TARGET_MAC_AT = 18


def drop_arp_tests(
    table: nft.Table, chain: str, is_arp: bytes, groups: Sequence[FencedGroup]
) -> Iterator[bytes]:
    """Yield the rules for a chain that sees each ARP packet that arrives."""
    for address, mac in _former_owners(groups, ip.IPV4):
        fields = (ARP_SENDER_AT, bytes(4)), (_ARP_SENDER_MAC_AT, mac), (ARP_TARGET_AT, address)
        matches = (
            nft.match(nft.payload(nft.NETWORK_HEADER, at, len(value)), value)
            for at, value in fields
        )
        target_mac = nft.payload(nft.NETWORK_HEADER, _ARP_TARGET_MAC_AT, len(mac))
        is_no_member = nft.match(target_mac, mac, nft.NOT_EQUAL)
        # arp saddr ip 0.0.0.0 arp saddr ether MAC arp daddr ip ADDRESS arp daddr ether != MAC drop
        yield table.rule(chain, is_arp, *matches, is_no_member, ip.DROP)


def drop_ipv6_tests(table: nft.Table, chain: str, groups: Sequence[FencedGroup]) -> Iterator[bytes]:
    """Yield the rules for a chain that sees each IP packet that arrives."""
    owners = list(_former_owners(groups, ip.IPV6))
    if not owners:
        return
    yield table.chain("owners")
    for address, mac in owners:
        target = nft.payload(nft.TRANSPORT_HEADER, NEIGHBOR_TARGET_AT, len(address))
        # ether saddr MAC @th,64,128 ADDRESS drop
        yield table.rule(
            "owners", nft.match(ip.source_mac(), mac), nft.match(target, address), ip.DROP
        )
    is_test = ip.IPV6.is_icmp(SOLICITATION) + nft.match(ip.IPV6.source(), bytes(16))
    # icmpv6 type nd-neighbor-solicit ip6 saddr :: goto owners
    yield table.rule(chain, ip.IPV6.matches(), is_test, nft.goto("owners"))


def _former_owners(
    groups: Sequence[FencedGroup], version: ip.Version
) -> Iterator[tuple[bytes, bytes]]:
    pairs = (pair for group in groups for pair in group.former_owners)
    return ((address, mac) for address, mac in pairs if len(address) == version.address.size)
