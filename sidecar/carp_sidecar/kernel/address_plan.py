"""Which interface a group uses, and the requests that add its addresses there, encoded before they are needed. No IO."""

__all__ = [
    "AddressPlan",
    "Leftovers",
    "NoInterface",
    "advert_source",
    "choose_advert_interface",
    "choose_interface",
    "config_changes_interface",
    "find_device",
    "find_leftovers",
    "held_addresses",
    "others_in_subnet",
    "own_subnets",
    "parked_removals",
    "plan_addresses",
    "routes_of",
    "should_switch_interface",
    "subnet_of",
    "takeover_error",
]

import errno
import os
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from ipaddress import (
    IPv4Address,
    IPv4Interface,
    IPv4Network,
    IPv6Address,
    IPv6Interface,
    IPv6Network,
    ip_address,
    ip_interface,
)

from carp_protocol.config import GroupConfig, HostPorts, MacAddress, PeerMode
from carp_protocol.routes import Route
from carp_protocol.timing import timing_of
from carp_sidecar.kernel.links import Address, Link, Links
from carp_sidecar.kernel.macvlan import (
    ArpSettings,
    DeviceAlias,
    device_name,
    interface_of,
    is_ours,
    owner,
)
from carp_sidecar.kernel.nft import FencedGroup
from carp_sidecar.kernel.requests import (
    FENCED_LIFETIME_S,
    encode_address_add,
    encode_address_del,
    encode_link_down,
    encode_link_up,
)
from carp_sidecar.kernel.route_requests import NO_ROUTES, RoutePlan, plan_routes, reply_table

_VIRTUAL_MACS = "00:00:5e:00:01:"
_parse_subnet = lru_cache(256)(ip_interface)
_DEEPEST_STACK = 8  # MAX_NEST_DEV of linux/netdevice.h
_LOOPBACK_MAC = "00:00:00:00:00:00"
_LINK_LOCAL = Route(to=IPv6Network("fe80::/64"), metric=1024)
"""Behind the routes that the kernel makes for other interfaces."""


@dataclass(frozen=True, slots=True)
class NoInterface:
    """No interface can be used now. ``reason`` is a sentence for status and log."""

    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class AddressPlan:
    """The requests of one group on one device. A new plan is made when the group, its interface or its device changes."""

    parent: int
    """Index of the interface that carries the adverts."""
    device: int | None
    """Index of the device that has the addresses. None: the macvlan has to be made first."""
    device_name: str
    mac: str
    """The MAC that answers for the addresses: announcements carry it."""
    addresses: tuple[str, ...]
    """Without prefix length, in the order of the configuration."""
    take: tuple[bytes, ...]
    """Sets the macvlan up and adds the addresses."""
    renew: tuple[bytes, ...]
    """Extends the lifetime of every address."""
    keep: tuple[bytes, ...]
    """The same, for longer."""
    routes: RoutePlan
    """What a takeover adds after ``take``."""
    drop: tuple[bytes, ...]
    """Removes routes, rules and addresses."""
    down: tuple[bytes, ...]
    """Sets the macvlan down."""
    fenced: FencedGroup | None
    """What the fence has to know. None while there is no device."""

    @property
    def macvlan(self) -> int | None:
        """Index of the group's own device, if it has one."""
        return self.device if self.device != self.parent else None


def plan_addresses(
    group: GroupConfig, parent: Link, snapshot: Links, mark: DeviceAlias
) -> AddressPlan:
    """The plan of a group on ``parent``, with the macvlan that has this ``mark``, if there is one."""
    name = device_name(group.vhid, parent.index) if group.has_virtual_mac else parent.name
    mac = group.virtual_mac_address if group.has_virtual_mac else parent.mac
    found = find_device(group, parent, snapshot, mark.owner)
    device = found.index if found else None
    # Requests name their device by its index. So a plan has none until the macvlan has been made.
    add: tuple[bytes, ...] = ()
    keep: tuple[bytes, ...] = ()
    drop: tuple[bytes, ...] = ()
    routes = NO_ROUTES
    fenced: FencedGroup | None = None
    if device is not None:
        fenced = _fenced_group(group, parent, name)
        add = tuple(encode_address_add(device, ip) for ip in group.addresses)
        keep = tuple(encode_address_add(device, ip, FENCED_LIFETIME_S) for ip in group.addresses)
        routes = routes_of(group, device, parent, snapshot)
        drop = (*routes.drop, *(encode_address_del(device, ip) for ip in group.addresses))
    up: tuple[bytes, ...] = ()
    down: tuple[bytes, ...] = ()
    if device is not None and group.has_virtual_mac:  # Only a macvlan is ours to set up and down.
        up = (encode_link_up(device),)
        down = (encode_link_down(device),)
    return AddressPlan(
        parent=parent.index,
        device=device,
        device_name=name,
        mac=mac,
        addresses=tuple(map(str, group.addresses)),
        take=up + add,
        renew=add,
        keep=keep,
        routes=routes,
        drop=drop,
        down=down,
        fenced=fenced,
    )


def _fenced_group(group: GroupConfig, parent: Link, device: str) -> FencedGroup:
    number = parent.index << 8 | group.vhid  # A VHID is unique only on its interface.
    addresses = tuple(ip.packed for ip in group.addresses)
    lease_ms = round(timing_of(group).lease_s() * 1000) if group.may_be_fenced else 0
    is_closed = group.host_ports is HostPorts.CLOSED
    return FencedGroup(
        number, device, addresses, lease_ms, is_closed, reply_mark=reply_table(group, parent)
    )


def routes_of(group: GroupConfig, device: int, parent: Link, snapshot: Links) -> RoutePlan:
    """The routes and rules of a master that has its addresses on ``device``."""
    own = [subnet.network for subnet in own_subnets(snapshot, parent)]
    # An answer from a link-local address can leave only by its own device, and the kernel needs a route there.
    has_route = device == parent.index and _LINK_LOCAL.to in own
    if not has_route and any(address in _LINK_LOCAL.to for address in group.addresses):
        group = replace(group, routes=(_LINK_LOCAL, *group.routes))
    return plan_routes(group, device, parent, snapshot, own)


def find_device(group: GroupConfig, parent: Link, snapshot: Links, own: str) -> Link | None:
    """Where the addresses belong: ``parent``, or the macvlan that has the mark of this group and of the sidecar ``own``, if it exists."""
    if not group.has_virtual_mac:
        return parent
    device = snapshot.named(device_name(group.vhid, parent.index))
    mark = device and DeviceAlias.read(device.alias)
    if not (device and mark) or (mark.owner, mark.group) != (own, group.name):
        return None
    fitting = "macvlan", parent.below_macvlans, group.virtual_mac_address, parent.vrf
    return device if (device.kind, device.parent, device.mac, device.vrf) == fitting else None


def takeover_error(plan: AddressPlan, errnos: Sequence[int]) -> str:
    """Which part of ``plan.take`` the kernel refused first, as a sentence with a remedy if there is one; empty if none."""
    asked = [*[plan.device_name] * (len(plan.take) - len(plan.addresses)), *plan.addresses]
    what, number = next(
        ((one, number) for one, number in zip(asked, errnos, strict=True) if number), ("", 0)
    )
    if not number:
        return ""
    remedy = ""
    if ":" in what and number == errno.EACCES:
        settings = "/proc/sys/net/ipv6/conf"
        remedy = f"; IPv6 is off: write 0 to disable_ipv6 in {settings}/{plan.device_name} and in {settings}/default"
    elif ":" in what and number == errno.EOPNOTSUPP:
        remedy = "; this kernel runs without IPv6: start it with IPv6, or remove the address"
    return f"the kernel refused {what}: {os.strerror(number)}{remedy}"


def held_addresses(snapshot: Links, plan: AddressPlan) -> frozenset[str]:
    """Which of the plan's addresses the kernel really holds on a device that is up."""
    device = snapshot.get(plan.device) if plan.device is not None else None
    if device is None or not device.up:
        return frozenset()
    return frozenset(
        address
        for address in plan.addresses
        if snapshot.address(device.index, address, 128 if ":" in address else 32)
    )


def _host_prefix(address: Address) -> int:
    return 32 if address.family == 4 else 128


@dataclass(frozen=True, slots=True)
class Leftovers:
    """What a sidecar has left that was killed together with its guardian."""

    addresses: tuple[bytes, ...]
    """Requests that remove addresses, routes and rules."""
    unused: tuple[int, ...]
    """Indices of devices to remove."""
    up: tuple[int, ...]
    """Indices of devices to set down, because groups will use them again."""
    notes: tuple[str, ...]
    """A sentence for the log about each."""
    parents: dict[int, ArpSettings]
    """By index, how the interfaces below the unused devices were before."""
    kept: tuple[Link, ...]
    """The devices that groups will use again."""


def find_leftovers(
    snapshot: Links,
    state_dir: str,
    wanted: Iterable[tuple[GroupConfig, Link]],
    was_fenced: Callable[[str], bool] = lambda _: False,
    parked: Collection[bytes] = (),
) -> Leftovers:
    """Finds devices and addresses of an earlier run; ``wanted`` are the groups that have an interface now.

    A device that fits a wanted group stays, down and without addresses, because its group starts as BACKUP. On an interface without a
    virtual MAC, an address does not say who added it. We remove those of wanted groups, and those that the fence of the earlier run knows
    (``was_fenced``). Without a fence, the others expire after two seconds. What the requests in ``parked`` would remove stays as it is.
    """
    pairs = list(wanted)
    own = owner(state_dir)
    fitting = {
        (
            device_name(group.vhid, parent.index),
            parent.below_macvlans,
            group.virtual_mac_address,
            group.name,
        )
        for group, parent in pairs
        if group.has_virtual_mac
    }
    addresses: list[bytes] = []
    unused: list[int] = []
    up: list[int] = []
    kept: list[Link] = []
    notes: list[str] = []
    parents: dict[int, ArpSettings] = {}
    for link in snapshot:
        mark = DeviceAlias.read(link.alias) if link.kind == "macvlan" else None
        if mark is None or mark.owner != own:  # Another sidecar of this host may be running.
            continue
        removals = [_delete(item) for item in snapshot.addresses(link.index) if item.ours]
        addresses += removals
        if (link.name, link.parent, link.mac, mark.group) not in fitting:
            unused.append(link.index)
            notes.append(
                f"{link.name}: removed, because an earlier run of the sidecar left it behind"
            )
            if (below := interface_of(link)) is not None:
                parents[below] = mark.before
            continue
        kept.append(link)
        has_parked = any(
            removal in parked for removal in removals
        )  # These answer only while their device is up.
        if link.up and not has_parked:
            up.append(link.index)
            notes.append(f"{link.name}: set down, because an earlier run of the sidecar left it up")
    for link, item in _left_on_interfaces(snapshot, pairs, was_fenced, parked):
        addresses.append(_delete(item))
        notes.append(
            f"{item.address}: removed from {link.name}, because an earlier run of the sidecar left it behind"
        )
    addresses += _route_removals(snapshot, pairs)
    not_parked = tuple(removal for removal in addresses if removal not in parked)
    return Leftovers(not_parked, tuple(unused), tuple(up), tuple(notes), parents, tuple(kept))


def _left_on_interfaces(
    snapshot: Links,
    wanted: Iterable[tuple[GroupConfig, Link]],
    was_fenced: Callable[[str], bool],
    parked: Collection[bytes],
) -> Iterator[tuple[Link, Address]]:
    """The addresses of an earlier run that are on no device of a virtual MAC. Others there may belong to another sidecar."""
    expected = {(parent.index, str(ip)) for group, parent in wanted for ip in group.addresses}
    for link in snapshot:
        if is_ours(link):
            continue
        for item in snapshot.addresses(link.index):
            if not item.ours or _delete(item) in parked:
                continue
            if (link.index, item.address) in expected or was_fenced(item.address):
                yield link, item


def _route_removals(snapshot: Links, wanted: Iterable[tuple[GroupConfig, Link]]) -> Iterator[bytes]:
    """The routes of a group may be on either device, because the sidecar may have chosen the MAC."""
    for group, parent in wanted:
        yield from routes_of(group, parent.index, parent, snapshot).drop
        if macvlan := snapshot.named(device_name(group.vhid, parent.index)):
            yield from routes_of(group, macvlan.index, parent, snapshot).drop


def parked_removals(
    snapshot: Links, state_dir: str, group: GroupConfig, parent: Link
) -> tuple[bytes, ...]:
    """The requests that remove the addresses and routes that an earlier run has parked for a group. Empty if they have expired."""
    macvlan = find_device(
        replace(group, mac_address=MacAddress.VIRTUAL), parent, snapshot, owner(state_dir)
    )
    wanted = {str(address) for address in group.addresses}
    for device in [parent, macvlan] if macvlan and group.has_virtual_mac else [parent]:
        if addresses := [
            _delete(item)
            for item in snapshot.addresses(device.index)
            if item.ours and item.address in wanted
        ]:
            return (*routes_of(group, device.index, parent, snapshot).drop, *addresses)
    return ()


def _delete(item: Address) -> bytes:
    return encode_address_del(item.index, ip_address(item.address))


def choose_interface(
    snapshot: Links, group: GroupConfig, current: Link | None = None
) -> Link | NoInterface:
    """The interface of a group, if the group can run there. ``current``: it runs on this one, and has no reason to look for another."""
    found = current or _find_interface(snapshot, group)
    if isinstance(found, NoInterface):
        return found
    found = _above_ports(snapshot, found)
    return _unusable(found, group, "interface") or found


def _above_ports(snapshot: Links, link: Link) -> Link:
    """The bridge or bond that takes all packets of ``link``, or else ``link``. A bond may be a port of a bridge itself."""
    for _ in range(_DEEPEST_STACK):
        if link.port_of is not None:
            link = snapshot.get(link.port_of) or link
    return link


def _unusable(link: Link, group: GroupConfig, field: str) -> NoInterface | None:
    """Why ``link``, which ``field`` of the configuration names, cannot carry the group; None if it can."""
    if link.kind == "vrf":
        return NoInterface(
            f"{link.name} is a VRF, which reaches no other member itself; name an interface that belongs to it in `{field}`"
        )
    if link.is_tunnel:
        needed = (
            ['list the other members in `peers` with mode = "Unicast"']
            if group.peers.mode is PeerMode.MULTICAST
            else []
        )
        needed += (
            ['set mac_address = "Interface"']
            if (group.mac_address, field) == (MacAddress.VIRTUAL, "interface")
            else []
        )
        advice = f"{' and '.join(needed)}, or name another interface"
        return (
            NoInterface(f"{link.name} is a tunnel and has no MAC address: {advice}")
            if needed
            else None
        )
    if not _is_ethernet(link):
        return NoInterface(
            f"{link.name} is not an Ethernet interface, so a group cannot run on it; name another one in `{field}`"
        )
    return None


def choose_advert_interface(
    snapshot: Links, group: GroupConfig, link: Link, current: Link | None = None
) -> Link | NoInterface:
    """Where the adverts of a group are sent that has its addresses on ``link``. ``current`` is kept if it was renamed."""
    if group.advert_interface is None:
        return link
    found = snapshot.named(group.advert_interface) or (current and snapshot.get(current.index))
    if found is None:
        return NoInterface(
            f"interface {group.advert_interface} does not exist yet; the group needs it for its adverts"
        )
    found = _above_ports(snapshot, found)
    return _unusable(found, group, "advert_interface") or found


def _find_interface(snapshot: Links, group: GroupConfig) -> Link | NoInterface:
    """The named interface. Or, among those that the pattern allows, the one with the longest subnet for the first address."""
    first = group.addresses[0]
    if group.interface is not None:
        link = snapshot.named(group.interface)
        return link or NoInterface(
            f"interface {group.interface} does not exist yet; the group starts when it does"
        )
    if group.interface_pattern is None:
        best = _by_subnet(snapshot, snapshot.links_with_subnet_of([first]), first)
        return best or NoInterface(
            f"no interface has an address in the subnet of {first} yet; add one, or name the interface in `interface`"
        )
    allowed = _matching(snapshot, group.interface_pattern)
    if not allowed:
        return NoInterface(
            f"no interface has a name that {group.interface_pattern} matches yet; the group starts when one does"
        )
    return _by_subnet(snapshot, allowed, first) or allowed[0]


def _matching(snapshot: Links, pattern: str) -> list[Link]:
    """The interfaces that a pattern allows, the best first. A port stands for its bridge or bond."""
    matching = [link for link in snapshot if _may_carry(link) and re.search(pattern, link.name)]
    return [
        _above_ports(snapshot, link)
        for link in sorted(matching, key=lambda link: (link.is_tunnel, link.name))
    ]


def config_changes_interface(
    snapshot: Links, link: Link | None, former: GroupConfig, group: GroupConfig
) -> bool:
    """Whether the group would use another interface than ``link``. Another name for the same one moves nothing."""
    if (group.interface, group.interface_pattern, group.addresses) == (
        former.interface,
        former.interface_pattern,
        former.addresses,
    ):
        return False
    found = choose_interface(snapshot, group)
    return link is None or isinstance(found, NoInterface) or found.index != link.index


def subnet_of(snapshot: Links, link: Link, group: GroupConfig) -> IPv4Network | IPv6Network | None:
    """The smallest subnet of the interface that has the first address of the group."""
    found = [
        subnet.network
        for subnet in own_subnets(snapshot, link)
        if group.addresses[0] in subnet.network
    ]
    return max(found, key=lambda network: network.prefixlen, default=None)


def should_switch_interface(
    snapshot: Links,
    link: Link,
    group: GroupConfig,
    network: IPv4Network | IPv6Network | None,
    spares: Collection[int] = (),
) -> bool:
    """Whether the name, the pattern or the subnet of a group that runs on ``link`` leads to another interface now.

    ``network``: its subnet. None: the group has found no subnet yet, so any that has the address will do.
    ``spares``: the indices of interfaces that had the subnet beside ``link``, as Wi-Fi does beside a cable. It has not moved to those.
    """
    if group.interface is not None:
        named = snapshot.named(
            group.interface
        )  # If no interface has the name, ours was renamed, and the group stays on it.
        return named is not None and _above_ports(snapshot, named).index != link.index
    if subnet_of(snapshot, link, group):
        if link.running:
            return False
        # An interface may keep its address without a carrier. The group leaves it only for the one that a start would choose.
        first = choose_interface(snapshot, group)
        if isinstance(first, NoInterface) or first.index == link.index:
            return False
        return first.running and subnet_of(snapshot, first, group) is not None
    if group.interface_pattern and not re.search(group.interface_pattern, link.name):
        allowed = _matching(snapshot, group.interface_pattern)
        if allowed and link not in allowed:  # for example a bridge that the matching card has left
            return True

    # ``link`` has no subnet for the group, perhaps only until its next DHCP lease. It has moved only if that subnet is elsewhere now.
    found = choose_interface(snapshot, group)
    if isinstance(found, NoInterface):
        return False
    there = subnet_of(snapshot, found, group)
    is_same_subnet = there is not None and network in (None, there)
    is_spare = (
        found.index in spares and not link.is_switch_port
    )  # A port of Open vSwitch cannot serve, so any other is better.
    return is_same_subnet and not is_spare


def _is_ethernet(link: Link) -> bool:
    """The MAC addresses of InfiniBand are longer, and those of some tunnels shorter."""
    return len(link.mac) == len(_LOOPBACK_MAC)


def _may_carry(link: Link) -> bool:
    """Whether a pattern may choose it: neither a device with a virtual MAC nor the loopback."""
    return (
        (_is_ethernet(link) or link.is_tunnel)
        and link.mac != _LOOPBACK_MAC
        and not link.mac.startswith(_VIRTUAL_MACS)
    )


def _by_subnet(
    snapshot: Links, links: Iterable[Link], first: IPv4Address | IPv6Address
) -> Link | None:
    """The interface with the longest subnet that holds the address. Of equal ones, one that has a carrier."""
    found = [
        (subnet.network.prefixlen, link)
        for link in links
        for subnet in own_subnets(snapshot, link)
        if first in subnet.network
    ]
    return max(found, key=lambda pair: (pair[0], pair[1].running))[1] if found else None


def own_subnets(
    snapshot: Links, link: Link, families: Collection[int] = (4, 6)
) -> Iterator[IPv4Interface | IPv6Interface]:
    """The addresses of this host on an interface that come with a subnet; those of groups never do."""
    if link.mac == _LOOPBACK_MAC or is_ours(link):
        return
    for item in snapshot.host_addresses(link.index):
        if item.family in families and item.prefix != _host_prefix(item):
            yield _parse_subnet((item.address, item.prefix))


def others_in_subnet(
    snapshot: Links, links: Iterable[Link], group: GroupConfig, holder: int
) -> Iterator[Link]:
    """Those of ``links`` that may be connected to the same segment as the interface ``holder`` on which the group runs.

    They have a subnet with an address of the group, or they are network cards without an address. Linux answers ARP on every interface for
    every address of the host.
    """
    addresses = [ip for ip in group.addresses if ip.version == 4]
    if not addresses:  # With IPv6, an interface answers only for its own addresses.
        return
    for link in links:
        if link.index == holder:
            continue
        subnets = [*own_subnets(snapshot, link, (4,))]
        is_card = (
            not link.kind and link.mac != _LOOPBACK_MAC
        )  # Only hardware and the loopback interface have no kind.
        is_bare_card = is_card and not subnets
        if is_bare_card or any(ip in subnet.network for subnet in subnets for ip in addresses):
            yield link


def advert_source(
    snapshot: Links, index: int, family: int, vips: Collection[str] = ()
) -> str | None:
    """The host's own address for adverts on an interface, never a VIP; IPv6 prefers link-local."""
    own = [
        item
        for item in snapshot.host_addresses(index)
        if item.family == family and item.address not in vips
    ]
    usable = [item for item in own if item.usable]
    if not usable:
        return None
    usable.sort(
        key=lambda item: (
            item.secondary,
            family == 6 and not ip_address(item.address).is_link_local,
        )
    )
    return usable[0].address
