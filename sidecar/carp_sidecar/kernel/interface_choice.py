"""Chooses the interfaces of a CARP group, and decides when it moves to another. It does no I/O.

The configuration names the interface, or gives a pattern for its name. Otherwise the group runs on
the interface whose subnet contains its first address.
"""

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from ipaddress import (
    IPv4Address,
    IPv4Network,
    IPv6Address,
    IPv6Network,
)

from carp_protocol.settings.config import GroupConfig, MacAddress, PeerMode
from carp_sidecar.kernel.links import Link, Links
from carp_sidecar.kernel.own_addresses import LOOPBACK_MAC, own_subnets, subnet_of

VIRTUAL_MAC_PREFIX = "00:00:5e:00:01:"
_MAX_NESTING = 8  # MAX_NEST_DEV of linux/netdevice.h


@dataclass(frozen=True, slots=True)
class NoInterface:
    """The result when a group has no usable interface. ``reason`` is a message for the user."""

    reason: str


def choose_interface(
    snapshot: Links, group: GroupConfig, current: Link | None = None
) -> Link | NoInterface:
    """Return the interface on which a group should run, or the reason why there is none.

    Pass ``current`` if the group already runs on an interface and need not look for another.
    """
    link = current or _find_interface(snapshot, group)
    if isinstance(link, NoInterface):
        return link
    link = _upper_device(snapshot, link)
    return _check_interface(link, group, "interface") or link


def choose_advert_interface(
    snapshot: Links, group: GroupConfig, link: Link, current: Link | None = None
) -> Link | NoInterface:
    """Return the interface for the adverts of a group that has its addresses on ``link``.

    ``current`` is the interface that has carried the adverts so far. The group stays on it if it
    was renamed.
    """
    if group.advert_interface is None:
        return link
    advert_link = snapshot.named(group.advert_interface) or (
        current and snapshot.get(current.index)
    )
    if advert_link is None:
        return NoInterface(
            f"interface {group.advert_interface} does not exist yet; "
            "the group needs it for its adverts"
        )
    advert_link = _upper_device(snapshot, advert_link)
    return _check_interface(advert_link, group, "advert_interface") or advert_link


def config_changes_interface(
    snapshot: Links, link: Link | None, former: GroupConfig, group: GroupConfig
) -> bool:
    """Return whether a new configuration moves the group from ``link`` to another interface.

    A setting that selects the same interface in another way does not move the group.
    """
    old_selection = (former.interface, former.interface_pattern, former.addresses)
    if (group.interface, group.interface_pattern, group.addresses) == old_selection:
        return False
    chosen = choose_interface(snapshot, group)
    return link is None or isinstance(chosen, NoInterface) or chosen.index != link.index


def should_switch_interface(
    snapshot: Links,
    link: Link,
    group: GroupConfig,
    network: IPv4Network | IPv6Network | None,
    spares: Collection[int] = (),
) -> bool:
    """Return whether a group that runs on ``link`` should move to another interface.

    It should if its configured interface name, its pattern or its subnet now selects another
    interface.

    ``network`` is the subnet in which the group has run. If it is None, the group has not found a
    subnet yet, and any subnet that contains its address qualifies.

    ``spares`` are the indices of interfaces that had the subnet at the same time as ``link``, such
    as Wi-Fi in addition to a cable. Finding the subnet on a spare does not mean that it has moved,
    so the group stays.
    """
    if group.interface is not None:
        # If no interface has the name, ours was renamed, and the group stays on it.
        named = snapshot.named(group.interface)
        return named is not None and _upper_device(snapshot, named).index != link.index
    if subnet_of(snapshot, link, group):
        if link.running:
            return False
        # An interface may keep its address without a carrier. The group leaves it only for the
        # interface that a fresh start would choose.
        preferred = choose_interface(snapshot, group)
        if isinstance(preferred, NoInterface) or preferred.index == link.index:
            return False
        return preferred.running and subnet_of(snapshot, preferred, group) is not None
    if group.interface_pattern and not re.search(group.interface_pattern, link.name):
        allowed = _links_matching(snapshot, group.interface_pattern)
        # For example, ``link`` is a bridge, and the matching NIC is no longer its port.
        if allowed and link not in allowed:
            return True

    # ``link`` has no subnet for the group, perhaps only until its next DHCP lease. The group moves
    # only if that subnet is on another interface now.
    chosen = choose_interface(snapshot, group)
    if isinstance(chosen, NoInterface):
        return False
    chosen_subnet = subnet_of(snapshot, chosen, group)
    is_same_subnet = chosen_subnet is not None and network in (None, chosen_subnet)
    # A port of Open vSwitch cannot serve clients, so even a spare interface is better.
    is_spare = chosen.index in spares and not link.is_switch_port
    return is_same_subnet and not is_spare


def _find_interface(snapshot: Links, group: GroupConfig) -> Link | NoInterface:
    """Return the interface that the configuration names, or else find one by subnet.

    Among the interfaces that the pattern allows, we prefer the one with the most specific subnet
    that contains the group's first address.
    """
    first = group.addresses[0]
    if group.interface is not None:
        link = snapshot.named(group.interface)
        return link or NoInterface(
            f"interface {group.interface} does not exist yet; the group starts when it does"
        )
    if group.interface_pattern is None:
        best = _by_subnet(snapshot, snapshot.links_with_subnet_of([first]), first)
        return best or NoInterface(
            f"no interface has an address in the subnet of {first} yet; "
            "add one, or name the interface in `interface`"
        )
    allowed = _links_matching(snapshot, group.interface_pattern)
    if not allowed:
        return NoInterface(
            f"no interface has a name that {group.interface_pattern} matches yet; "
            "the group starts when one does"
        )
    return _by_subnet(snapshot, allowed, first) or allowed[0]


def _links_matching(snapshot: Links, pattern: str) -> list[Link]:
    """Return the interfaces whose names match, the best first.

    A port is replaced by its bridge or bond.
    """
    matching = [link for link in snapshot if _is_candidate(link) and re.search(pattern, link.name)]
    return [
        _upper_device(snapshot, link)
        for link in sorted(matching, key=lambda link: (link.is_tunnel, link.name))
    ]


def _by_subnet(
    snapshot: Links, links: Iterable[Link], address: IPv4Address | IPv6Address
) -> Link | None:
    """Return the link with the most specific subnet that contains the address.

    Among equals, a link that has a carrier wins.
    """
    candidates = [
        (subnet.network.prefixlen, link)
        for link in links
        for subnet in own_subnets(snapshot, link)
        if address in subnet.network
    ]
    return max(candidates, key=lambda pair: (pair[0], pair[1].running))[1] if candidates else None


def _upper_device(snapshot: Links, link: Link) -> Link:
    """Return the bridge or bond of which ``link`` is a port, or else ``link`` itself.

    That device receives all packets of its ports. A bond may itself be a port of a bridge.
    """
    for _ in range(_MAX_NESTING):
        if link.port_of is not None:
            link = snapshot.get(link.port_of) or link
    return link


def _check_interface(link: Link, group: GroupConfig, field: str) -> NoInterface | None:
    """Return why the group cannot run on ``link``, or None if it can.

    ``field`` is the configuration key that the advice tells the user to change.
    """
    if link.kind == "vrf":
        return NoInterface(
            f"{link.name} is a VRF, which reaches no other member itself; "
            f"name an interface that belongs to it in `{field}`"
        )
    if link.is_tunnel:
        changes = []
        if group.peers.mode is PeerMode.MULTICAST:
            changes.append('list the other members in `peers` with mode = "Unicast"')
        if group.mac_address is MacAddress.VIRTUAL and field == "interface":
            changes.append('set mac_address = "Interface"')
        if not changes:
            return None
        advice = f"{' and '.join(changes)}, or name another interface"
        return NoInterface(f"{link.name} is a tunnel and has no MAC address: {advice}")
    if not _is_ethernet(link):
        return NoInterface(
            f"{link.name} is not an Ethernet interface, so a group cannot run on it; "
            f"name another one in `{field}`"
        )
    return None


def _is_ethernet(link: Link) -> bool:
    """Recognise Ethernet by its MAC length.

    InfiniBand has longer hardware addresses, and some tunnels have shorter ones.
    """
    return len(link.mac) == len(LOOPBACK_MAC)


def _is_candidate(link: Link) -> bool:
    """Return whether a pattern may select the link. Loopback and virtual MACs are excluded."""
    return (
        (_is_ethernet(link) or link.is_tunnel)
        and link.mac != LOOPBACK_MAC
        and not link.mac.startswith(VIRTUAL_MAC_PREFIX)
    )
