"""Where a group sends its adverts: on which interface of a node, and on which networks. VHIDs must be unique there, and only there."""

__all__ = [
    "Placement",
    "find_interface",
    "networks_of",
    "placement_of",
    "placement_of_entry",
    "why_node_address_is_needed",
]

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address
from typing import Any

from carp_operator.api.group import CarpGroup, read_addresses
from carp_operator.api.node import Interface
from carp_protocol.config import PeerMode
from carp_protocol.config_reader import pattern_problem


@dataclass(frozen=True, slots=True)
class Placement:
    """What the interface is found by: its name, a pattern, or else the subnet that holds the first address."""

    interface: str | None
    pattern: str | None
    addresses: tuple[IPv4Address | IPv6Address, ...]
    """Empty if none of them can be read."""
    has_routes: bool = False
    """The group brings the routes to its clients, so it can use an interface without an address."""
    subnets: tuple[str, ...] = ()
    """Those of ``network``. They identify a VLAN that has another name, or an address, on other nodes."""


def placement_of(group: CarpGroup) -> Placement:
    subnets = tuple(map(str, group.config.network.subnets))
    return Placement(
        group.interface,
        group.interface_pattern,
        group.addresses,
        not why_node_address_is_needed(group),
        subnets,
    )


def why_node_address_is_needed(group: CarpGroup) -> str:
    """Why the group cannot use an interface without an address, as a phrase with the remedy; empty if it can."""
    network = group.config.network
    if not network or not all(
        network.serves(address) or address.is_link_local for address in group.addresses
    ):
        return "clients would get no answer (write the subnet of each address into network.subnets, and its router into network.routes)"
    if group.peer_mode is PeerMode.UNICAST:
        return "unicast adverts would not arrive (set peers.mode to Multicast)"
    return ""


def placement_of_entry(entry: Mapping[str, Any]) -> Placement:
    """Where an entry of a CarpNode runs."""
    subnets = tuple((entry.get("network") or {}).get("subnets") or ())
    return Placement(
        entry.get("interface"),
        entry.get("interfacePattern"),
        read_addresses(entry["addresses"]),
        "network" in entry,
        subnets,
    )


def find_interface(place: Placement, interfaces: Sequence[Interface]) -> Interface | None:
    """The interface that a sidecar takes, by the same rule as its own; ``interfaces`` by name."""
    if place.interface:
        return next(
            (
                one
                for one in interfaces
                if one.name == place.interface and (one.addresses or place.has_routes)
            ),
            None,
        )
    if place.pattern:
        if pattern_problem(place.pattern):
            return None  # it would be refused, and searching it could take minutes
        interfaces = [
            one
            for one in interfaces
            if re.search(place.pattern, one.name) and (one.addresses or place.has_routes)
        ]
    if not place.addresses:
        return None
    # The narrowest subnet that holds the first address wins. A pattern needs no such subnet, and then its first match is taken.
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
    """Names of its broadcast domains: the subnets of its members' interfaces; or the place itself while no member has reported any."""
    reported = frozenset[str]().union(
        *(one.networks or {f"interface {one.name}", *place.subnets} for one in interfaces if one)
    )
    if reported:
        return reported
    first = "".join(map(str, place.addresses[:1]))
    return frozenset({f"interface {place.interface or place.pattern or 'of ' + first}"})
