"""Works out on which interface of a node, and on which networks, a group sends its adverts.

The networks matter because a VHID has to be unique on each network, but not across networks.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address

from carp_common.documents.group_entry import GroupEntry
from carp_operator.api.group import CarpGroup, read_addresses
from carp_operator.api.node import CarpNode, Interface
from carp_protocol.settings.config import PeerMode
from carp_protocol.settings.reader import pattern_problem


@dataclass(frozen=True, slots=True)
class Placement:
    """The settings of a group that select its interface on a node.

    The interface is found by its name, by a pattern, or else by the subnet that contains the
    group's first address.
    """

    interface: str | None
    pattern: str | None
    addresses: tuple[IPv4Address | IPv6Address, ...]
    """The group's addresses. Empty if none of them can be parsed."""
    has_routes: bool = False
    """True if the group has its own routes to clients, so that its interface needs no address."""
    subnets: tuple[str, ...] = ()
    """The subnets in ``spec.network``. They identify the group's VLAN even if other nodes use a
    different interface name for it, or do have an address on it."""


def placement_of(group: CarpGroup) -> Placement:
    """Return the placement that the group's spec asks for."""
    subnets = tuple(map(str, group.config.network.subnets))
    return Placement(
        group.interface,
        group.interface_pattern,
        group.addresses,
        not why_node_address_is_needed(group),
        subnets,
    )


def why_node_address_is_needed(group: CarpGroup) -> str:
    """Explain what would go wrong if the group used an interface without an address.

    The result is part of a message and includes the remedy. It is empty if the group can use such
    an interface.
    """
    network = group.config.network
    has_routes = bool(network) and all(
        network.serves(address) or address.is_link_local for address in group.addresses
    )
    if not has_routes:
        return (
            "clients would get no answer (write the subnet of each address into network.subnets, "
            "and its router into network.routes)"
        )
    if group.peer_mode is PeerMode.UNICAST:
        return "unicast adverts would not arrive (set peers.mode to Multicast)"
    return ""


def placement_of_entry(entry: GroupEntry) -> Placement:
    """Return the placement of a group as it is configured in a CarpNode."""
    subnets = tuple((entry.get("network") or {}).get("subnets") or ())
    return Placement(
        entry.get("interface"),
        entry.get("interfacePattern"),
        read_addresses(entry["addresses"]),
        "network" in entry,
        subnets,
    )


def find_interface(place: Placement, interfaces: Sequence[Interface]) -> Interface | None:
    """Return the interface that the CARP daemon on a node would choose, by the same rule.

    ``interfaces`` must be sorted by name.
    """
    if place.interface:
        for interface in interfaces:
            if interface.name == place.interface and (interface.addresses or place.has_routes):
                return interface
        return None
    if place.pattern:
        if pattern_problem(place.pattern):
            # The daemon would refuse this pattern, and matching it could take minutes.
            return None
        interfaces = [
            candidate
            for candidate in interfaces
            if re.search(place.pattern, candidate.name)
            and (candidate.addresses or place.has_routes)
        ]
    if not place.addresses:
        return None
    # The narrowest subnet that contains the first address wins. If a pattern is given and no subnet
    # contains the address, the first interface that matches the pattern is used.
    best = interfaces[0] if place.pattern and interfaces else None
    longest_prefix = -1
    first_address = place.addresses[0]
    for interface in interfaces:
        prefix = interface.prefix_holding(first_address)
        if prefix > longest_prefix:
            best = interface
            longest_prefix = prefix
    return best


def networks_of(place: Placement, interfaces: Iterable[Interface | None]) -> frozenset[str]:
    """Return names for the broadcast domains of a group whose members use these interfaces.

    The names are normally the subnets of the interfaces. Until a member has reported an interface,
    a name is derived from the placement.
    """
    networks: set[str] = set()
    for interface in filter(None, interfaces):
        networks |= interface.networks or {f"interface {interface.name}", *place.subnets}
    if networks:
        return frozenset(networks)
    first_address = "".join(map(str, place.addresses[:1]))
    return frozenset({f"interface {place.interface or place.pattern or 'of ' + first_address}"})


def reported_networks(node: CarpNode, group: str) -> frozenset[str]:
    """Return the subnets of the interface on which the node says that it runs the group."""
    report = node.groups.get(group)
    for interface in node.interfaces:
        if report and interface.name == report.interface:
            return interface.networks
    return frozenset()
