"""Looks up the host's own addresses and subnets, which exclude the virtual IPs. It does no I/O."""

from collections.abc import Collection, Iterable, Iterator
from functools import lru_cache
from ipaddress import (
    IPv4Interface,
    IPv4Network,
    IPv6Interface,
    IPv6Network,
    ip_address,
    ip_interface,
)

from carp_protocol.settings.config import GroupConfig
from carp_sidecar.kernel.links import Address, Link, Links
from carp_sidecar.kernel.macvlan import (
    is_ours,
)

LOOPBACK_MAC = "00:00:00:00:00:00"
_parse_subnet = lru_cache(256)(ip_interface)


def own_subnets(
    snapshot: Links, link: Link, families: Collection[int] = (4, 6)
) -> Iterator[IPv4Interface | IPv6Interface]:
    """Yield the host's own addresses on an interface, except /32 and /128 addresses.

    Virtual IPs are never included.
    """
    if link.mac == LOOPBACK_MAC or is_ours(link):
        return
    for entry in snapshot.host_addresses(link.index):
        if entry.family in families and entry.prefix != _host_prefix(entry):
            yield _parse_subnet((entry.address, entry.prefix))


def _host_prefix(address: Address) -> int:
    return 32 if address.family == 4 else 128


def subnet_of(snapshot: Links, link: Link, group: GroupConfig) -> IPv4Network | IPv6Network | None:
    """Return the smallest subnet of the interface that contains the group's first address."""
    networks = [
        subnet.network
        for subnet in own_subnets(snapshot, link)
        if group.addresses[0] in subnet.network
    ]
    return max(networks, key=lambda network: network.prefixlen, default=None)


def others_in_subnet(
    snapshot: Links, links: Iterable[Link], group: GroupConfig, holder: int
) -> Iterator[Link]:
    """Yield those ``links`` that may be on the same segment as the group's interface.

    ``holder`` is the index of that interface. A link is included if one of its subnets contains an
    address of the group, or if it is a NIC without an IPv4 subnet. Such links matter because by
    default Linux answers ARP on every interface for every address of the host.
    """
    addresses = [ip for ip in group.addresses if ip.version == 4]
    if not addresses:  # With IPv6, an interface answers only for its own addresses.
        return
    for link in links:
        if link.index == holder:
            continue
        subnets = [*own_subnets(snapshot, link, (4,))]
        # ``kind`` is empty only for hardware and for the loopback interface.
        is_nic = not link.kind and link.mac != LOOPBACK_MAC
        is_unconfigured_nic = is_nic and not subnets
        if is_unconfigured_nic or any(
            ip in subnet.network for subnet in subnets for ip in addresses
        ):
            yield link


def advert_source(
    snapshot: Links, index: int, family: int, vips: Collection[str] = ()
) -> str | None:
    """Return the host's own address from which to send adverts on an interface, if it has one.

    It is never one of the virtual IPs ``vips``. We prefer a primary address for IPv4, and a
    link-local address for IPv6.
    """
    candidates = [
        entry
        for entry in snapshot.host_addresses(index)
        if entry.family == family and entry.address not in vips
    ]
    usable = [entry for entry in candidates if entry.usable]
    if not usable:
        return None
    usable.sort(
        key=lambda entry: (
            entry.secondary,
            family == 6 and not ip_address(entry.address).is_link_local,
        )
    )
    return usable[0].address


def deprecated_prefixes(snapshot: Links, link: Link) -> list[str]:
    """Return the IPv6 subnets of an interface in which it has only deprecated addresses."""
    deprecated: dict[str, bool] = {}
    for entry in snapshot.host_addresses(link.index):
        if entry.family == 6 and not entry.is_single:
            subnet = str(_parse_subnet((entry.address, entry.prefix)).network)
            deprecated[subnet] = deprecated.get(subnet, True) and entry.is_deprecated
    return sorted(filter(deprecated.__getitem__, deprecated))
