"""Chooses the interface of a CARP group, and prepares the requests that add its addresses there.

A takeover has to be fast, so the netlink requests are encoded long before they are needed. An
``AddressPlan`` holds them. A group with a virtual MAC puts its addresses on a macvlan on top of its
interface. Any other group puts them on the interface itself.

This module also finds what a killed sidecar has left in the kernel. It does no I/O.
"""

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

from carp_protocol.election.timing import timing_of
from carp_protocol.settings.config import GroupConfig, HostPorts, MacAddress, NodePorts, PeerMode
from carp_protocol.settings.routes import Route
from carp_sidecar.kernel import source_routes
from carp_sidecar.kernel.fenced_group import FencedGroup
from carp_sidecar.kernel.links import Address, Link, Links
from carp_sidecar.kernel.macvlan import (
    ArpSettings,
    DeviceAlias,
    device_name,
    interface_of,
    is_ours,
    owner,
)
from carp_sidecar.kernel.requests import (
    FENCED_LIFETIME_S,
    encode_address_add,
    encode_address_del,
    encode_link_down,
    encode_link_up,
)
from carp_sidecar.kernel.route_requests import NO_ROUTES, RoutePlan, plan_routes, reply_table

VIRTUAL_MAC_PREFIX = "00:00:5e:00:01:"
_parse_subnet = lru_cache(256)(ip_interface)
_MAX_NESTING = 8  # MAX_NEST_DEV of linux/netdevice.h
_LOOPBACK_MAC = "00:00:00:00:00:00"
_LINK_LOCAL = Route(to=IPv6Network("fe80::/64"), metric=1024)
"""The route for replies from a link-local virtual IP.

Its high metric ranks it below the routes that the kernel creates for other interfaces.
"""


@dataclass(frozen=True, slots=True)
class NoInterface:
    """The result when a group has no usable interface. ``reason`` is a message for the user."""

    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class AddressPlan:
    """The pre-encoded netlink requests of one group on one device.

    A new plan is made when the group, its interface or its device changes.
    """

    parent: int
    """The index of the group's interface."""
    device: int | None
    """The index of the device for the addresses, or None if the macvlan does not exist yet."""
    device_name: str
    mac: str
    """The MAC that answers for the addresses, and that gratuitous ARP announces."""
    addresses: tuple[str, ...]
    """The virtual IPs without prefix length, in the order of the configuration."""
    take: tuple[bytes, ...]
    """The requests of a takeover, which set the macvlan up and add the addresses."""
    renew: tuple[bytes, ...]
    """The requests that renew the short lifetime of every address."""
    keep: tuple[bytes, ...]
    """Like ``renew``, but with the long lifetime that is safe while the fence is active."""
    routes: RoutePlan
    """The routes and rules that a takeover adds after ``take``."""
    drop: tuple[bytes, ...]
    """The requests that remove the routes, rules and addresses."""
    down: tuple[bytes, ...]
    """The request that sets the macvlan down, if there is one."""
    fenced: FencedGroup | None
    """The data for the group's rules in the fence, or None while there is no device."""
    source_routed: tuple[IPv4Address | IPv6Address, ...] = ()
    """The virtual IPs to which the master connects from its own address (``source_routes.py``)."""
    source_drop: tuple[bytes, ...] = ()
    """The part of ``drop`` that removes the routes for that."""

    @property
    def macvlan(self) -> int | None:
        """The index of the group's macvlan, or None if it has none."""
        return self.device if self.device != self.parent else None


def plan_addresses(
    group: GroupConfig, parent: Link, snapshot: Links, mark: DeviceAlias
) -> AddressPlan:
    """Return the plan for a group on the interface ``parent``.

    ``mark`` is the alias that identifies the group's macvlan, if the group uses one.
    """
    name = device_name(group.vhid, parent.index) if group.has_virtual_mac else parent.name
    mac = group.virtual_mac_address if group.has_virtual_mac else parent.mac
    link = find_device(group, parent, snapshot, mark.owner)
    device = link.index if link else None
    # A request names its device by index, so a plan has no requests until the macvlan exists.
    add: tuple[bytes, ...] = ()
    keep: tuple[bytes, ...] = ()
    drop: tuple[bytes, ...] = ()
    routes = NO_ROUTES
    fenced: FencedGroup | None = None
    source_routed = source_routes.routed_addresses(group, parent)
    source_drop: tuple[bytes, ...] = ()
    if device is not None:
        fenced = _fenced_group(group, parent, name)
        add = tuple(encode_address_add(device, ip) for ip in group.addresses)
        keep = tuple(encode_address_add(device, ip, FENCED_LIFETIME_S) for ip in group.addresses)
        routes = routes_of(group, device, parent, snapshot)
        source_drop = tuple(
            removal for ip in source_routed for removal in source_routes.encode_del(device, ip)
        )
        drop = (
            *routes.drop,
            *source_drop,
            *(encode_address_del(device, ip) for ip in group.addresses),
        )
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
        source_routed=source_routed,
        source_drop=source_drop,
    )


def _fenced_group(group: GroupConfig, parent: Link, device: str) -> FencedGroup:
    number = parent.index << 8 | group.vhid  # A VHID is unique only on its interface.
    addresses = tuple(ip.packed for ip in group.addresses)
    lease_ms = round(timing_of(group).lease_s() * 1000) if group.may_be_fenced else 0
    is_closed = group.host_ports is HostPorts.CLOSED
    closes_node_ports = group.node_ports is NodePorts.CLOSED
    return FencedGroup(
        number,
        device,
        addresses,
        lease_ms,
        is_closed,
        reply_mark=reply_table(group, parent),
        closed_ports=group.node_port_ranges if closes_node_ports else (),
        service_ports=group.service_ports,
        may_be_gateway=not group.is_from_operator,
    )


def routes_of(group: GroupConfig, device: int, parent: Link, snapshot: Links) -> RoutePlan:
    """Return the routes and rules of a master that has its addresses on ``device``."""
    host_subnets = [subnet.network for subnet in own_subnets(snapshot, parent)]
    # A reply from a link-local address can leave only through the device that has the address, and
    # the kernel needs a route on that device.
    has_route = device == parent.index and _LINK_LOCAL.to in host_subnets
    if not has_route and any(address in _LINK_LOCAL.to for address in group.addresses):
        group = replace(group, routes=(_LINK_LOCAL, *group.routes))
    return plan_routes(group, device, parent, snapshot, host_subnets)


def find_device(group: GroupConfig, parent: Link, snapshot: Links, own: str) -> Link | None:
    """Return the device on which the group's addresses belong.

    Without a virtual MAC, that is ``parent``. Otherwise it is the macvlan that belongs to this
    group and this sidecar, or None if there is no suitable one. ``own`` is the string that
    identifies this sidecar in the aliases of macvlans.
    """
    if not group.has_virtual_mac:
        return parent
    device = snapshot.named(device_name(group.vhid, parent.index))
    if device is None:
        return None
    alias = DeviceAlias.read(device.alias)
    if alias is None or (alias.owner, alias.group) != (own, group.name):
        return None
    expected = ("macvlan", parent.below_macvlans, group.virtual_mac_address, parent.vrf)
    return device if (device.kind, device.parent, device.mac, device.vrf) == expected else None


def takeover_error(plan: AddressPlan, errnos: Sequence[int]) -> str:
    """Return a message about the first request of ``plan.take`` that the kernel refused.

    ``errnos`` contains the result of each request. The message is empty if all of them succeeded.
    """
    link_requests = len(plan.take) - len(plan.addresses)
    subjects = [plan.device_name] * link_requests + list(plan.addresses)
    messages = (
        f"the kernel refused {subject}: {os.strerror(code)}{_ipv6_advice(plan, subject, code)}"
        for subject, code in zip(subjects, errnos, strict=True)
        if code
    )
    return next(messages, "")


def _ipv6_advice(plan: AddressPlan, address: str, code: int) -> str:
    """Return the text to append to the error for an IPv6 address, if we know its cause."""
    settings = "/proc/sys/net/ipv6/conf"
    advice = {
        errno.EACCES: (
            f"; IPv6 is off: write 0 to disable_ipv6 in {settings}/{plan.device_name} "
            f"and in {settings}/default"
        ),
        errno.EOPNOTSUPP: (
            "; this kernel runs without IPv6: start it with IPv6, or remove the address"
        ),
    }
    return advice.get(code, "") if ":" in address else ""


def held_addresses(snapshot: Links, plan: AddressPlan) -> frozenset[str]:
    """Return the addresses of the plan that are actually configured on a device that is up."""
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
    """What to clean up after an earlier sidecar that was killed.

    Normally its guardian, the parent process that supervises it, cleans up. So there are leftovers
    mainly if both were killed.
    """

    addresses: tuple[bytes, ...]
    """Requests that remove addresses, routes and rules."""
    unused: tuple[int, ...]
    """The indices of the macvlans to remove."""
    up: tuple[int, ...]
    """The indices of the macvlans that are up and must be set down. Groups will use them again."""
    notes: tuple[str, ...]
    """The log messages that describe the cleanup."""
    parents: dict[int, ArpSettings]
    """The original ARP settings of the interfaces below the unused macvlans, by index."""
    kept: tuple[Link, ...]
    """The macvlans that groups will use again."""


def find_leftovers(
    snapshot: Links,
    state_dir: str,
    wanted: Iterable[tuple[GroupConfig, Link]],
    was_fenced: Callable[[str], bool] = lambda _: False,
    parked: Collection[bytes] = (),
) -> Leftovers:
    """Find the macvlans, addresses and routes that an earlier run of this sidecar has left.

    ``wanted`` contains each configured group whose interface exists, with that interface. A macvlan
    that suits one of these groups is kept, but down and without addresses, because the group starts
    as BACKUP.

    An address on a shared interface does not show which sidecar added it. We remove the addresses
    of the configured groups, and those that are in the nftables rules of the earlier run
    (``was_fenced``). If the earlier run used no fence, its other addresses expire by themselves
    after two seconds.

    ``parked`` contains the removal requests of the parked addresses. These requests are omitted
    from the result, so that the addresses keep answering during the restart.
    """
    groups = list(wanted)
    our_owner = owner(state_dir)
    reusable = {
        (
            device_name(group.vhid, parent.index),
            parent.below_macvlans,
            group.virtual_mac_address,
            group.name,
        )
        for group, parent in groups
        if group.has_virtual_mac
    }
    addresses: list[bytes] = []
    unused: list[int] = []
    up: list[int] = []
    kept: list[Link] = []
    notes: list[str] = []
    parents: dict[int, ArpSettings] = {}
    for link in snapshot:
        alias = DeviceAlias.read(link.alias) if link.kind == "macvlan" else None
        if alias is None or alias.owner != our_owner:  # It may belong to another sidecar.
            continue
        removals = [_removal(entry) for entry in snapshot.addresses(link.index) if entry.ours]
        addresses += removals
        if (link.name, link.parent, link.mac, alias.group) not in reusable:
            unused.append(link.index)
            notes.append(
                f"{link.name}: removed, because an earlier run of the sidecar left it behind"
            )
            if (below := interface_of(link)) is not None:
                parents[below] = alias.before
            continue
        kept.append(link)
        # Parked addresses answer only while their device is up.
        has_parked = any(removal in parked for removal in removals)
        if link.up and not has_parked:
            up.append(link.index)
            notes.append(f"{link.name}: set down, because an earlier run of the sidecar left it up")
    for link, entry in _left_on_interfaces(snapshot, groups, was_fenced, parked):
        addresses.append(_removal(entry))
        notes.append(
            f"{entry.address}: removed from {link.name}, "
            "because an earlier run of the sidecar left it behind"
        )
    addresses += _route_removals(snapshot, groups)
    not_parked = tuple(removal for removal in addresses if removal not in parked)
    return Leftovers(not_parked, tuple(unused), tuple(up), tuple(notes), parents, tuple(kept))


def _left_on_interfaces(
    snapshot: Links,
    groups: Iterable[tuple[GroupConfig, Link]],
    was_fenced: Callable[[str], bool],
    parked: Collection[bytes],
) -> Iterator[tuple[Link, Address]]:
    """Yield the addresses of an earlier run that are not on one of our macvlans.

    Only configured or fenced addresses are yielded. Any other virtual IP on such an interface may
    belong to another sidecar of this host.
    """
    expected = {(parent.index, str(ip)) for group, parent in groups for ip in group.addresses}
    for link in snapshot:
        if is_ours(link):
            continue
        for entry in snapshot.addresses(link.index):
            if not entry.ours or _removal(entry) in parked:
                continue
            if (link.index, entry.address) in expected or was_fenced(entry.address):
                yield link, entry


def _route_removals(snapshot: Links, groups: Iterable[tuple[GroupConfig, Link]]) -> Iterator[bytes]:
    """Yield requests that remove the routes of the groups from the interface and the macvlan.

    The routes may be on either device, because the earlier run may have chosen the MAC
    automatically.
    """
    for group, parent in groups:
        yield from routes_of(group, parent.index, parent, snapshot).drop
        if macvlan := snapshot.named(device_name(group.vhid, parent.index)):
            yield from routes_of(group, macvlan.index, parent, snapshot).drop


def parked_removals(
    snapshot: Links, state_dir: str, group: GroupConfig, parent: Link
) -> tuple[bytes, ...]:
    """Return the requests that remove the parked addresses and routes of a group.

    An earlier run parks addresses by leaving them in service during a restart. The result is empty
    if the addresses have expired.
    """
    with_virtual_mac = replace(group, mac_address=MacAddress.VIRTUAL)
    macvlan = find_device(with_virtual_mac, parent, snapshot, owner(state_dir))
    devices = [parent, macvlan] if macvlan and group.has_virtual_mac else [parent]
    virtual_ips = {str(address) for address in group.addresses}
    for device in devices:
        removals = [
            _removal(entry)
            for entry in snapshot.addresses(device.index)
            if entry.ours and entry.address in virtual_ips
        ]
        if removals:
            return (*routes_of(group, device.index, parent, snapshot).drop, *removals)
    return ()


def _removal(entry: Address) -> bytes:
    return encode_address_del(entry.index, ip_address(entry.address))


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


def subnet_of(snapshot: Links, link: Link, group: GroupConfig) -> IPv4Network | IPv6Network | None:
    """Return the smallest subnet of the interface that contains the group's first address."""
    networks = [
        subnet.network
        for subnet in own_subnets(snapshot, link)
        if group.addresses[0] in subnet.network
    ]
    return max(networks, key=lambda network: network.prefixlen, default=None)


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


def _is_ethernet(link: Link) -> bool:
    """Recognise Ethernet by its MAC length.

    InfiniBand has longer hardware addresses, and some tunnels have shorter ones.
    """
    return len(link.mac) == len(_LOOPBACK_MAC)


def _is_candidate(link: Link) -> bool:
    """Return whether a pattern may select the link. Loopback and virtual MACs are excluded."""
    return (
        (_is_ethernet(link) or link.is_tunnel)
        and link.mac != _LOOPBACK_MAC
        and not link.mac.startswith(VIRTUAL_MAC_PREFIX)
    )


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


def own_subnets(
    snapshot: Links, link: Link, families: Collection[int] = (4, 6)
) -> Iterator[IPv4Interface | IPv6Interface]:
    """Yield the host's own addresses on an interface, except /32 and /128 addresses.

    Virtual IPs are never included.
    """
    if link.mac == _LOOPBACK_MAC or is_ours(link):
        return
    for entry in snapshot.host_addresses(link.index):
        if entry.family in families and entry.prefix != _host_prefix(entry):
            yield _parse_subnet((entry.address, entry.prefix))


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
        is_nic = not link.kind and link.mac != _LOOPBACK_MAC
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
