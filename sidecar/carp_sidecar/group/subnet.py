"""Whether an interface has lost the subnet in which a group ran, as when a DHCP lease ends. No IO.

An interface without an address can be intended, because a hook or the prefix of a virtual address may bring the routes. The settings do
not show which case it is, but the past does. So the sidecar remembers the subnet of each group, also across a restart.
"""

__all__ = ["Subnet", "lost_subnet", "own_networks", "usual_subnets"]

from collections.abc import Sequence
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network

from carp_protocol.config import GroupConfig
from carp_sidecar.kernel.address_plan import own_subnets
from carp_sidecar.kernel.links import Link, Links

Subnet = IPv4Network | IPv6Network


def own_networks(config: GroupConfig, links: Links, link: Link) -> list[Subnet]:
    """The subnets of the host on ``link``. A link-local address and another program's copy of a virtual address do not count."""
    return [
        own.network
        for own in own_subnets(links, link)
        if not (own.ip in config.addresses or own.is_link_local)
    ]


def usual_subnets(
    config: GroupConfig, own: list[Subnet], remembered: Sequence[Subnet], *, ran_without: bool
) -> tuple[Subnet, ...]:
    """For each IP version of the group, the subnet through which this host reaches the clients, or reached them last.

    ``own``: those that the interface has now. A group that ``ran_without`` any subnet does not depend on one that a user adds later.
    """
    firsts = {address.version: address for address in reversed(config.addresses)}
    found = (
        _usual_subnet(firsts[version], own, remembered, ran_without=ran_without)
        for version in sorted(firsts)
    )
    return tuple(filter(None, found))


def _usual_subnet(
    address: IPv4Address | IPv6Address,
    own: list[Subnet],
    remembered: Sequence[Subnet],
    *,
    ran_without: bool,
) -> Subnet | None:
    """That is the subnet of the virtual address. If the host has never had it, it is another IPv4 subnet, which leads to a router."""
    if around := [network for network in own if address in network]:
        return max(
            around, key=lambda network: network.prefixlen
        )  # The kernel routes by the longest prefix.
    if formerly_around := [network for network in remembered if address in network]:
        return formerly_around[0]
    if (
        address.version != 4 or ran_without
    ):  # A group that ran without a subnet does not depend on one that was added later.
        return None
    others = [network for network in (*own, *remembered) if network.version == 4]
    return others[0] if others else None


def lost_subnet(config: GroupConfig, own: list[Subnet], usual: Sequence[Subnet]) -> Subnet | None:
    """The first of the ``usual`` subnets that the group misses. A group that brings a subnet and a default route of its own needs none."""
    has_default_route = any(route.to.prefixlen == 0 for route in config.routes)
    if config.network or (config.subnets and has_default_route):
        return None
    return next((subnet for subnet in usual if subnet not in own), None)
