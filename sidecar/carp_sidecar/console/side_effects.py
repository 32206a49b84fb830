"""Describes what a CARP group changes on its host apart from adding its addresses.

These changes apply even while the host is a backup. Most come from the virtual MAC, which is the
MAC that moves with the addresses. It needs a macvlan device, whose name begins with ``carp``.

The commands ``check`` and ``status`` show these messages.
"""

from collections.abc import Iterator, Sequence

from carp_protocol.settings.config import GroupConfig, MacAddress


def side_effects(
    config: GroupConfig, interface: str, neighbors: Sequence[str] = ()
) -> Iterator[str]:
    """Yield a message for each side effect of a group on ``interface``.

    ``neighbors`` are the other interfaces of the host that may be on the same segment.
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
    for name in neighbors:
        yield (
            f"{name} may be on the same segment, "
            "so kubecarp makes it answer ARP only for its own addresses "
            "(arp_ignore 1, arp_announce 2)"
        )
