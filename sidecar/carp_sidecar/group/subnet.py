"""Detects that an interface has lost the subnet in which a group ran, as when a DHCP lease ends.

An interface without an address may be intended, because the user's hook program or the prefix of a
virtual IP can provide the routes. The configuration does not tell the two cases apart, but the
interface's history does. So the daemon remembers the subnet of each group, also across a restart.
This module does no IO.
"""

from collections.abc import Sequence
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network

from carp_protocol.settings.config import GroupConfig
from carp_sidecar.kernel.links import Link, Links
from carp_sidecar.kernel.own_addresses import own_subnets

Subnet = IPv4Network | IPv6Network


def own_networks(config: GroupConfig, links: Links, link: Link) -> list[Subnet]:
    """Return the host's subnets on ``link``.

    Link-local addresses do not count, and neither does a virtual IP that another program has added.
    """
    return [
        own.network
        for own in own_subnets(links, link)
        if not (own.ip in config.addresses or own.is_link_local)
    ]


def usual_subnets(
    config: GroupConfig, own: list[Subnet], remembered: Sequence[Subnet], *, ran_without: bool
) -> tuple[Subnet, ...]:
    """Return, for each address family, the subnet through which the host last reached the clients.

    ``own`` are the subnets that the interface has now, and ``remembered`` is the previous result.
    ``ran_without`` means that the group has been running without any subnet. If an unrelated subnet
    is added later, such a group must not start to depend on it.
    """
    first_addresses = {address.version: address for address in reversed(config.addresses)}
    subnets = (
        _usual_subnet(first_addresses[version], own, remembered, ran_without=ran_without)
        for version in sorted(first_addresses)
    )
    return tuple(filter(None, subnets))


def _usual_subnet(
    address: IPv4Address | IPv6Address,
    own: list[Subnet],
    remembered: Sequence[Subnet],
    *,
    ran_without: bool,
) -> Subnet | None:
    """Return the subnet that contains ``address``, or else another IPv4 subnet.

    If the host has never had the subnet of the virtual IP, it reaches the clients through a router
    in that other subnet.
    """
    if containing := [network for network in own if address in network]:
        # The kernel routes by the longest prefix.
        return max(containing, key=lambda network: network.prefixlen)
    if formerly_containing := [network for network in remembered if address in network]:
        return formerly_containing[0]
    if address.version != 4 or ran_without:
        return None
    others = [network for network in (*own, *remembered) if network.version == 4]
    return others[0] if others else None


def lost_subnet(config: GroupConfig, own: list[Subnet], usual: Sequence[Subnet]) -> Subnet | None:
    """Return the first of the ``usual`` subnets that is not among the current ones in ``own``.

    A group that configures its own subnet and default route does not need a subnet of the host, so
    the result for it is None.
    """
    has_default_route = any(route.to.prefixlen == 0 for route in config.routes)
    if config.network or (config.subnets and has_default_route):
        return None
    return next((subnet for subnet in usual if subnet not in own), None)
