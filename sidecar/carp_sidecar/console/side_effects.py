"""Describes what a CARP group changes on its host apart from adding its addresses.

These changes apply even while the host is a backup. Most come from the virtual MAC, which is the
MAC that moves with the addresses. It needs a macvlan device, whose name begins with ``carp``.

The commands ``check`` and ``status`` show these messages.
"""

from collections.abc import Iterator, Sequence

from carp_protocol.settings.config import GroupConfig, MacAddress


def side_effects(
    config: GroupConfig, interface: str, neighbors: Sequence[str] = (), bridge: str = ""
) -> Iterator[str]:
    """Yield a message for each side effect of a group on ``interface``.

    ``neighbors`` are the other interfaces of the host that may be on the same segment. ``bridge``
    is the Linux bridge through which the frames for the virtual MAC arrive, if there is one.
    """
    if config.has_virtual_mac:
        condition = (
            'if mac_address = "Auto" chooses the virtual MAC'
            if config.mac_address is MacAddress.AUTO
            else "because of the virtual MAC"
        )
        yield (
            f"{condition}, {interface} can have no ipvlan and cannot join a bridge or bond; "
            'mac_address = "Interface" avoids that'
        )
        yield (
            f"{condition}, {interface} answers ARP only for its own addresses (arp_ignore 1, "
            "arp_announce 2)"
        )
        yield (
            f"{condition}, client traffic arrives on a device carp*, "
            f"so firewall rules and servers that are bound to {interface} miss it"
        )
    if bridge:
        yield (
            f"because of the virtual MAC, an nftables table checks each frame on {bridge}, "
            "so that the bridge does not copy the requests of clients to its other ports"
        )
    for name in neighbors:
        yield (
            f"{name} may be on the same segment, "
            "so kubecarp makes it answer ARP only for its own addresses "
            "(arp_ignore 1, arp_announce 2)"
        )


def side_effects_in_brief(groups: Sequence[GroupConfig]) -> Iterator[str]:
    """Yield one line for the side effects of all groups, if they have any."""
    names = [group.interface or "the interface" for group in groups if group.has_virtual_mac]
    if names:
        yield (
            f"Side effect: with a virtual MAC, {', '.join(dict.fromkeys(names))} "
            "can have no ipvlan, and clients arrive on a device carp*; -o json has more"
        )
