"""Warns about configured addresses that are probably mistakes, and about unusable interfaces.

Typical mistakes are an address that was copied from an example, and the host's own address.
"""

import asyncio
import sys
from collections.abc import Iterable, Iterator, Sequence
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address

from carp_protocol.errors import Problem
from carp_protocol.settings.config import GroupConfig, LinkUp, Ping
from carp_sidecar.group.desired import HostSnapshot, receives_adverts
from carp_sidecar.kernel.interface_choice import (
    NoInterface,
    choose_advert_interface,
    choose_interface,
)
from carp_sidecar.kernel.links import Links
from carp_sidecar.kernel.own_addresses import own_subnets

_POINT_TO_POINT_PREFIX = 31
"""The shortest IPv4 prefix length at which a subnet has no broadcast address."""


def read_links() -> Links | None:
    """Return the interfaces and addresses of this host, or None if they cannot be read.

    They may be unreadable because the command ``check`` also runs on systems without netlink, such
    as a laptop.
    """
    if sys.platform != "linux":
        return None
    from carp_sidecar.kernel.netlink import Netlink, NetlinkFailed

    async def read() -> Links | None:
        netlink = Netlink(asyncio.get_running_loop())
        try:
            await netlink.start()
        except NetlinkFailed:
            return None
        finally:
            netlink.close()
        return netlink.snapshot

    return asyncio.run(read())


def address_notes(groups: Sequence[GroupConfig], links: Links) -> Iterator[Problem]:
    """Yield a note for each address or interface of the groups that does not suit this host.

    These are not errors, because the file may be meant for another host, or a router may provide a
    route to the address.
    """
    subnets = {own.network for link in links for own in own_subnets(links, link)}
    interfaces = {
        ip_address(own.address): link.name
        for link in links
        for own in links.host_addresses(link.index)
    }
    vhid_users: dict[tuple[str, int], str] = {}
    for index, group in enumerate(groups):
        for field, message in _interface_notes(group, links, vhid_users):
            yield Problem(f"group[{index}].{field}", message)
        if group.peers.addresses and set(map(str, interfaces)).issuperset(group.peers.addresses):
            yield Problem(
                f"group[{index}].peers",
                "this host is its own only peer, so it would be a second master; "
                "list the other hosts",
            )
        setting = f"group[{index}].addresses"
        for address in group.addresses:
            if address in interfaces:
                yield Problem(
                    setting,
                    f"this host has {address} already, on {interfaces[address]}; "
                    "if it is its own, choose a free one",
                )
            if subnet := _subnet_with_broadcast(address, subnets):
                yield Problem(
                    setting, f"{address} is the broadcast address of {subnet}; choose a free one"
                )
        # The group's first address selects its interface by subnet. Any further address outside the
        # host's subnets needs a route. So each address outside the host's subnets is worth a note.
        outside = [
            address
            for address in group.addresses
            if not any(address in subnet for subnet in subnets)
        ]
        if unreachable := [
            address for address in outside if not _needs_no_host_subnet(group, address)
        ]:
            names = ", ".join(map(str, unreachable))
            yield Problem(
                setting,
                f"no interface of this host is in the subnet of {names}; "
                f"{_consequence(group, unreachable)}",
            )


def _interface_notes(
    group: GroupConfig, links: Links, vhid_users: dict[tuple[str, int], str]
) -> Iterator[tuple[str, str]]:
    """Yield the setting and a message for each interface that the group could not use.

    ``vhid_users`` has the earlier groups by interface and VHID, and is updated here.
    """
    for setting, name in _other_interfaces(group):
        if name and name != group.interface and not links.named(name):
            yield setting, f"this host has no interface {name}; create it, or correct the name"
    link = choose_interface(links, group)
    if isinstance(link, NoInterface):
        first = group.addresses[0]
        lacks_subnet = not (
            _needs_no_host_subnet(group, first) or any(links.links_with_subnet_of([first]))
        )
        address_has_note = lacks_subnet or first.is_link_local
        if group.interface or group.interface_pattern or not address_has_note:
            yield "interface", link.reason
        return
    advert_link = choose_advert_interface(links, group, link)
    if isinstance(advert_link, NoInterface):
        yield "advert_interface", advert_link.reason
        return
    if not receives_adverts(group, HostSnapshot(links, {}, ""), advert_link):
        yield (
            "peers",
            (
                f"{advert_link.name} has no address that the peers could reach, "
                "so the group would wait; add one, or correct the peers"
            ),
        )
    user = vhid_users.setdefault((advert_link.name, group.vhid), group.name)
    if user != group.name:
        yield "vhid", f"is taken by group {user!r} on {advert_link.name}; give each group its own"


def _other_interfaces(group: GroupConfig) -> Iterator[tuple[str, str | None]]:
    """Yield each health check and route, with the interface that it names."""
    for index, check in enumerate(group.health_checks):
        if isinstance(check.action, LinkUp | Ping):
            yield f"health_checks[{index}]", check.action.interface
    for index, route in enumerate(group.routes):
        yield f"routes[{index}]", route.interface


def _subnet_with_broadcast(
    address: IPv4Address | IPv6Address, subnets: Iterable[IPv4Network | IPv6Network]
) -> IPv4Network | None:
    """Return the subnet whose broadcast address this is, if there is one.

    Only the widest subnet is considered, because within it the last address of a smaller subnet is
    an ordinary address.
    """
    widest = min(
        (subnet for subnet in subnets if address in subnet),
        key=lambda subnet: subnet.prefixlen,
        default=None,
    )
    if (
        isinstance(widest, IPv4Network)
        and widest.prefixlen < _POINT_TO_POINT_PREFIX
        and address == widest.broadcast_address
    ):
        return widest
    return None


def _needs_no_host_subnet(group: GroupConfig, address: IPv4Address | IPv6Address) -> bool:
    return (
        address.is_link_local
        or bool(group.network)
        or any(address in subnet.network for subnet in group.subnets)
    )


def _consequence(group: GroupConfig, unreachable: Sequence[IPv4Address | IPv6Address]) -> str:
    finds_interface_by_subnet = not (group.interface or group.interface_pattern)
    if finds_interface_by_subnet and group.addresses[0] in unreachable:
        return (
            "the group would wait for one. "
            "Choose a free address of the host's subnet, or name the `interface`"
        )
    return "clients reach it only if a router leads there"
