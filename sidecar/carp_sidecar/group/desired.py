"""What a host should have for a group, or why it cannot serve it. No IO and no clock.

``wanted_state`` is the only place that judges the host. It runs at the start, at a reload and after each change of the host, on masters
and backups alike. So a condition that you add here holds at all times, and a backup knows before a failover that it could not serve.

A finding has one of three weights:

``NoInterface``  The group cannot run here. It hands over and waits.
obstacle     Clients would not reach some of the addresses here. The member cannot serve, but it stays in the election, because all hosts
             may have the same obstacle, and some addresses are better than none. If some clients are still served, the
             member is LIMITED, which is better than a member whose service is down.
note         The group works, but a person should know.
"""

__all__ = [
    "DesiredState",
    "HostSnapshot",
    "OwnAddress",
    "desired_state",
    "mac_clash",
    "without_addresses",
]

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address
from itertools import chain
from typing import NamedTuple

from carp_protocol.config import GroupConfig, MacAddress, PeerMode
from carp_protocol.fitness import Fitness
from carp_sidecar.group.subnet import Subnet, lost_subnet, own_networks, usual_subnets
from carp_sidecar.kernel import address_plan
from carp_sidecar.kernel.address_plan import NoInterface
from carp_sidecar.kernel.links import Link, Links
from carp_sidecar.kernel.macvlan import DEVICE_PREFIX, is_ours
from carp_sidecar.kernel.route_requests import NO_ROUTES, RoutePlan

_OBSTACLE = 192
"""This demotion is more than that of a failing health check, but low enough that the check still counts if all hosts have the obstacle."""
_NO_HOSTS_ADDRESS = "a virtual address must be one that no host has"
_SAME_SUBNET_ONLY, _NEVER = 2, 8  # values of arp_ignore
_POINT_TO_POINT = 31
"""From this prefix length on, a subnet has no broadcast address and no network address (RFC 3021)."""


class HostSnapshot(NamedTuple):
    """A picture of the host."""

    links: Links
    sysctls: Mapping[str, int | None]
    """By path below /proc/sys/net; None: the kernel does not have the setting."""
    owner: str
    """How this sidecar marks its devices."""
    taken: frozenset[IPv4Address | IPv6Address] = frozenset()
    """Those of the configured addresses that other members have as their own."""
    lacks_route: bool | None = False
    """Whether no route led to the clients when the sidecar last looked. None: it has not looked yet."""
    last_subnets: tuple[str, tuple[Subnet, ...]] = ("", ())
    """The name of the interface and ``Wanted.subnets`` when the group last had any, perhaps before a restart."""
    former_port: int | None = None
    """The index of the card that the group names, if that has been a port of a bridge or bond."""
    has_lost_default_route: bool = False

    def remembered_on(self, link: Link) -> tuple[Subnet, ...]:
        name, subnets = self.last_subnets
        return subnets if name == link.name else ()


class _Obstacle(NamedTuple):
    """Why clients would not reach this host."""

    message: str
    blocked: tuple[int, ...] = (4, 6)
    """The address families in which no client at all would reach it."""


@dataclass(frozen=True, slots=True)
class OwnAddress(NoInterface):
    """The group cannot run because this host has ``address`` as its own. The other members have to learn that."""

    address: IPv4Address | IPv6Address
    advert_link: Link


@dataclass(frozen=True, slots=True, kw_only=True)
class DesiredState:
    """What the host should have for one group."""

    link: Link
    """The interface of the addresses."""
    advert_link: Link
    """The interface of the adverts, most often the same."""
    network: IPv4Network | IPv6Network | None
    """The subnet in which the group runs; None: its interface has never had one for the address."""
    device: Link | None
    """Where a master has the addresses: ``link``, or the device of the virtual MAC. None: that has to be made."""
    routes: RoutePlan
    silent: tuple[Link, ...]
    """The interfaces that would answer ARP for the addresses, and must not."""
    sources: tuple[str | None, ...]
    """The host's own addresses for adverts."""
    needs_route: bool
    """Whether neither a subnet of the interface nor the group itself brings a route to the clients."""
    is_router: bool
    """Whether announcements of IPv6 addresses have the router flag."""
    demotion: int | None
    """None: this member must not be master."""
    obstacles: tuple[str, ...]
    notes: tuple[str, ...]
    subnets: tuple[Subnet, ...] = ()
    """For each IP version, the subnet through which the host reaches the clients, or reached them last."""
    lost_subnet: Subnet | None = None
    """One of them that the interface does not have any more."""
    spares: frozenset[int] = frozenset()
    """The indices of later interfaces that had ``network`` at the same time as ``link``."""
    mac_obstacle: str = ""
    """Why the virtual MAC would get no clients here, a phrase. It does not depend on the MAC that the group has now."""
    copies: tuple[str, ...] = ()
    """The addresses of the group that another program has added to ``link``."""
    serves_some: bool = False
    """Whether some clients would reach this host in spite of the obstacles."""

    @property
    def fitness(self) -> Fitness:
        if not self.obstacles:
            return Fitness.ABLE
        return Fitness.LIMITED if self.serves_some else Fitness.UNREACHABLE

    @property
    def warnings(self) -> tuple[str, ...]:
        return *self.obstacles, *self.notes

    @property
    def place(self) -> tuple[int | None, ...]:
        """If this changes, sockets and device have to be made again."""
        return self.link.index, self.link.vrf, self.advert_link.index, self.advert_link.vrf


def desired_state(
    config: GroupConfig, host: HostSnapshot, former: DesiredState | None = None
) -> DesiredState | NoInterface:
    """What ``host`` should have for a group. ``former``: the last result, if the group runs.

    The past counts for two things. A group stays on its interface although a start would not choose it, for example because it was
    renamed or has lost its DHCP lease. And an interface that had a subnet or a bridge is expected to get it back.
    """
    links = host.links
    link = _interface(config, links, former)
    if isinstance(link, NoInterface):
        return link
    advert_link = address_plan.choose_advert_interface(
        links, config, link, former.advert_link if former else None
    )
    if isinstance(advert_link, NoInterface):
        return advert_link
    if own := _own_address(config, links, link):
        return OwnAddress(
            f"{own} is the own address of this host; {_NO_HOSTS_ADDRESS}", own, advert_link
        )
    if reason := next(_reasons_to_wait(config, host, link, advert_link), ""):
        return NoInterface(reason)
    return _wanted_on(config, host, link, advert_link, former)


def _wanted_on(
    config: GroupConfig,
    host: HostSnapshot,
    link: Link,
    advert_link: Link,
    former: DesiredState | None,
) -> DesiredState:
    """The group can run on ``link``. This finds what it needs there, and the obstacles and notes."""
    links = host.links
    networks = _ipv4_networks(links, link)
    notes = [*_notes(config, host, link, advert_link, networks)]
    obstacles = [_Obstacle(message, (4,)) for message in _arp_obstacles(config, host, link)]

    # A master needs a route for its answers. A subnet of the interface brings one, unless it is lost or has never been there.
    own = own_networks(config, links, link)
    ran_without_subnet = former is not None and not former.subnets
    subnets = usual_subnets(config, own, host.remembered_on(link), ran_without=ran_without_subnet)
    lost = lost_subnet(config, own, subnets)
    # The routes of a VRF are not in the main table, so that table cannot show that they are missing.
    is_bare = _has(config, 4) and not (networks or link.vrf or _may_bring_route(config))
    needs_route = lost is not None or is_bare
    unrouted = [subnet.version for subnet in subnets if lost and subnet not in own] + [4] * is_bare
    obstacles += _route_obstacles(config, host, link, lost, networks, unrouted=tuple(unrouted))

    # Linux answers ARP on every interface for every address of the host. Only the device with the addresses should.
    silent = [*address_plan.others_in_subnet(links, _neighbors(config, links), config, link.index)]
    if link.is_switch_port:
        obstacles.append(
            _Obstacle(
                f"{link.name} is a port of Open vSwitch, which takes all its packets: name the bridge in `interface`"
            )
        )
        silent = []  # Only the bridge can answer for the addresses.
    if config.has_virtual_mac:
        silent.append(link)
        if clash := mac_clash(config, links, link):
            obstacles.append(_Obstacle(clash))

    routes = NO_ROUTES  # Routes name their device, so they wait until that of a virtual MAC has been made.
    device = address_plan.find_device(config, link, links, host.owner)
    if device:
        routes = address_plan.routes_of(config, device.index, link, links)
        obstacles += [_Obstacle(message, (6,)) for message in _ipv6_obstacles(config, host, device)]
    if device and config.has_virtual_mac:
        notes += _foreign_addresses(config, links, device)

    virtual = {str(address) for address in config.addresses}
    on_link = {address.address for address in links.host_addresses(link.index)}
    families = [family for family in (4, 6) if _has(config, family)]
    former_network = former.network if former else None
    silencing = (
        f"{setting} would silence a virtual MAC"
        for setting, _ in _against_virtual_mac(config, host, link)
    )
    return DesiredState(
        link=link,
        advert_link=advert_link,
        network=address_plan.subnet_of(links, link, config) or former_network,
        device=device,
        routes=routes,
        silent=tuple(silent),
        sources=tuple(
            address_plan.advert_source(links, advert_link.index, family, virtual)
            for family in families
        ),
        needs_route=needs_route,
        is_router=_has(config, 6) and bool(host.sysctls[f"ipv6/conf/{link.name}/forwarding"]),
        demotion=_demotion(config, host, obstacles),
        obstacles=tuple(obstacle.message for obstacle in obstacles),
        notes=tuple(notes),
        subnets=subnets,
        lost_subnet=lost,
        spares=_spares(config, links, link, former),
        mac_obstacle=next(silencing, ""),
        copies=tuple(sorted(virtual & on_link)),
        serves_some=bool(set(families).difference(*(obstacle.blocked for obstacle in obstacles))),
    )


def _notes(
    config: GroupConfig,
    host: HostSnapshot,
    link: Link,
    advert_link: Link,
    networks: list[IPv4Network],
) -> Iterator[str]:
    yield from _other_names(config, host.links, link, advert_link)
    yield from _broadcast_addresses(config, networks)
    yield from _network_addresses(config, networks)
    yield from sorted(
        f"{taken} is the own address of another member, so it is left out; {_NO_HOSTS_ADDRESS}"
        for taken in host.taken
    )
    yield from _strict_filter(config, host, link)
    yield from _proxy_arp(config, host, link)


def _route_obstacles(
    config: GroupConfig,
    host: HostSnapshot,
    link: Link,
    lost: Subnet | None,
    networks: list[IPv4Network],
    *,
    unrouted: tuple[int, ...],
) -> Iterator[_Obstacle]:
    """Find the missing routes. ``unrouted`` are the address families without a subnet on ``link``.

    Until the sidecar has looked at the routes, a subnet that was lost counts as unreachable, and
    one that was never there does not.
    """
    if host.lacks_route is None:
        lacks_route = lost is not None
    else:
        lacks_route = host.lacks_route
    if unrouted and lacks_route:
        yield _Obstacle(_no_route(link, lost, networks), unrouted)
    elif host.has_lost_default_route and _has(config, 4):
        remedy = "add it again, or restart the sidecar if it is gone on purpose"
        message = f"this host has lost its default route, so as a master it could not answer clients behind a router: {remedy}"
        yield _Obstacle(message, blocked=())


def _reasons_to_wait(
    config: GroupConfig, host: HostSnapshot, link: Link, advert_link: Link
) -> Iterator[str]:
    broadcasts = [*_broadcast_addresses(config, _ipv4_networks(host.links, link))]
    if len(broadcasts) == len(config.addresses):
        yield broadcasts[0]
    if not _receives_adverts(config, host, advert_link):
        yield f"{advert_link.name} has no address at which the adverts of the peers could arrive; the group starts when it has one"
    # The device of a virtual MAC would keep the card from joining its bridge again, and the host would stay without a network.
    if (
        config.mac_address is MacAddress.VIRTUAL
        and link.index == host.former_port
        and not own_networks(config, host.links, link)
    ):
        yield f"{link.name} has left its bridge or bond; the group waits until it is back or has an address, or until a restart"


def _receives_adverts(config: GroupConfig, host: HostSnapshot, advert_link: Link) -> bool:
    """A member that unicast adverts cannot reach would take the silence for the death of the master."""
    if config.peers.mode is not PeerMode.UNICAST or not config.peers.addresses:
        return True
    peers = [ip_address(peer) for peer in config.peers.addresses]
    on_link = {ip_address(own.address) for own in host.links.host_addresses(advert_link.index)}
    # Peers in the subnet of the group send to our address there. A further subnet of the interface does not replace it.
    for subnet in host.remembered_on(advert_link):
        if all(peer in subnet for peer in peers):
            on_link = {own for own in on_link if own in subnet}
    candidates = chain(on_link, _addresses_without_link(host.links))
    # No peer can send to 127.0.0.1, and a virtual address is here only while this member is master.
    reachable = (own for own in candidates if not (own.is_loopback or own in config.addresses))
    # We do not know to which of our addresses the peers send. We expect one of the same kind as theirs.
    kinds_of_peers = {(peer.version, peer.is_link_local) for peer in peers}
    return any((own.version, own.is_link_local) in kinds_of_peers for own in reachable)


def _addresses_without_link(links: Links) -> Iterator[IPv4Address | IPv6Address]:
    """In networks whose links have no addresses, the peers send to one on the loopback or on a dummy device."""
    for device in links:
        for own in links.host_addresses(device.index):
            address = ip_address(own.address)
            if device.name == "lo" or (own.prefix == address.max_prefixlen and not is_ours(device)):
                yield address


def _ipv4_networks(links: Links, link: Link) -> list[IPv4Network]:
    return [
        subnet.network
        for subnet in address_plan.own_subnets(links, link)
        if isinstance(subnet.network, IPv4Network)
    ]


def _no_route(link: Link, lost: Subnet | None, networks: list[IPv4Network]) -> str:
    is_bare = lost is None or (lost.version == 4 and not networks)
    lacking = (
        "no IPv4 address and no route"
        if is_bare
        else f"lost its address in {lost} and has no route there"
    )
    return f"{link.name} has {lacking}, so as a master this host could not answer clients: add one"


def _spares(
    config: GroupConfig, links: Links, link: Link, former: DesiredState | None
) -> frozenset[int]:
    """Of several interfaces in one subnet, a start chooses the first. The group may move to that one, but not to a later one."""
    if address_plan.subnet_of(links, link, config):
        return frozenset(
            other.index
            for other in links.links_with_subnet_of(config.addresses[:1])
            if other.index > link.index
        )
    return former.spares if former else frozenset()


def without_addresses(
    config: GroupConfig, taken: frozenset[IPv4Address | IPv6Address]
) -> GroupConfig:
    """``config`` without these addresses. If none would be left, it keeps them, and ``wanted_state`` excludes the member."""
    if not taken or taken.issuperset(config.addresses):
        return config
    addresses = tuple(address for address in config.addresses if address not in taken)
    return replace(
        config,
        addresses=addresses,
        subnets=tuple(subnet for subnet in config.subnets if subnet.ip not in taken),
    )


def _may_bring_route(config: GroupConfig) -> bool:
    """Whether a master may have a route that a backup lacks. This excuses only an interface that has never had a subnet."""
    return bool(
        config.subnets
        or config.routes
        or config.rules
        or config.network
        or config.hook
        or config.prepare
        or config.sync_group
    )


def mac_clash(config: GroupConfig, links: Links, link: Link) -> str:
    """Which device of another program has the virtual MAC, a phrase; empty if none has. The kernel would not set ours up beside it."""
    for other in links.with_mac(config.virtual_mac_address, beside=link):
        if other.up and not other.name.startswith(DEVICE_PREFIX):
            return f"{other.name} on this host has the virtual MAC already; give the group another vhid, or remove a device that is unused"
    return ""


def _demotion(config: GroupConfig, host: HostSnapshot, obstacles: list[_Obstacle]) -> int | None:
    if host.taken.issuperset(config.addresses):
        return None
    return _OBSTACLE if obstacles else 0


def _own_address(config: GroupConfig, links: Links, link: Link) -> IPv4Address | IPv6Address | None:
    """An address of the group without which the host would have none on ``link``.

    Another program may have added a virtual address beside the host's own, for example while keepalived is being replaced. With IPv4, that
    program came after the host's first address. IPv6 has no such order, so there the group has to name the prefix of the address.
    """
    subnets = [*address_plan.own_subnets(links, link)]
    others = [subnet for subnet in subnets if subnet.ip not in config.addresses]
    routable_others = [other for other in others if not other.is_link_local]
    for place, subnet in enumerate(subnets):
        # Each of the ``others`` finds itself here, so only an address of the group can get past this test.
        if any(other.network == subnet.network for other in others):
            continue
        if subnet.version == 4:
            was_added = any(
                earlier.version == 4 and earlier in routable_others for earlier in subnets[:place]
            )
        else:
            was_added = subnet in config.subnets and bool(routable_others)
        if not was_added:
            return subnet.ip
    return None


def _interface(
    config: GroupConfig, links: Links, former: DesiredState | None
) -> Link | NoInterface:
    current = former and links.get(former.link.index)
    if (
        former
        and current
        and not address_plan.should_switch_interface(
            links, current, config, former.network, former.spares
        )
    ):
        return address_plan.choose_interface(links, config, current)
    return address_plan.choose_interface(links, config)


def _neighbors(config: GroupConfig, links: Links) -> list[Link]:
    """The few of perhaps thousands of links that may be connected to the segment of the group."""
    return [
        *{
            link.index: link
            for link in (*links.links_with_subnet_of(config.addresses), *links.cards())
        }.values()
    ]


def _has(config: GroupConfig, family: int) -> bool:
    return any(address.version == family for address in config.addresses)


def _other_names(config: GroupConfig, links: Links, link: Link, advert_link: Link) -> Iterator[str]:
    """Where the group uses another interface than its settings say."""
    for field, name, used in (
        ("interface", config.interface, link),
        ("advert_interface", config.advert_interface, advert_link),
    ):
        if name is None or name == used.name:
            continue
        if links.named(name):
            yield f"{name} is a port of {used.name}, so the group uses {used.name}; name that in `{field}`"
        else:
            yield f"{name} does not exist any more, and the group uses {used.name} only until a restart; name that in `{field}`"
    if not (
        config.interface or config.interface_pattern or address_plan.subnet_of(links, link, config)
    ):
        lost = f"{link.name} has no address in the subnet of {config.addresses[0]} any more"
        yield f"{lost}, so the group uses it only until a restart; add one, or name the interface in `interface`"


def _broadcast_addresses(config: GroupConfig, networks: list[IPv4Network]) -> Iterator[str]:
    for network in _widest(networks):
        if network.broadcast_address in config.addresses:
            yield f"{network.broadcast_address} is the broadcast address of {network}, so no client can connect to it; use another address"


def _network_addresses(config: GroupConfig, networks: list[IPv4Network]) -> Iterator[str]:
    """These are not refused, because they work with clients that run Linux 5.14 or later."""
    for network in _widest(networks):
        if network.network_address in config.addresses:
            yield f"{network.network_address} is the network address of {network}, so many clients cannot reach it; use another address"


def _widest(networks: list[IPv4Network]) -> Iterator[IPv4Network]:
    """Those whose first and last address are special for all clients. Inside a wider subnet, they are ordinary ones."""
    for network in dict.fromkeys(networks):
        is_inside = any(network != other and network.subnet_of(other) for other in networks)
        if network.prefixlen < _POINT_TO_POINT and not is_inside:
            yield network


def _foreign_addresses(config: GroupConfig, links: Links, device: Link) -> Iterator[str]:
    """An address from DHCP or from a router comes with a default route, which ends when the group leaves this host."""
    found = {
        address.address
        for address in links.host_addresses(device.index)
        if not address.address.startswith("fe80:")
    }
    if foreign := sorted(found.difference(map(str, config.addresses))):
        advice = "exclude carp* from programs that manage all interfaces, such as systemd-networkd"
        yield f"{device.name} has {', '.join(foreign)}, which the sidecar did not add, so routes of this host may use the device: {advice}"


def _strict_filter(config: GroupConfig, host: HostSnapshot, link: Link) -> Iterator[str]:
    """The kernel checks the way back after kube-proxy has redirected a request, so it does not find the routes of ``network``."""
    if not config.network or config.has_virtual_mac or not _has(config, 4):
        return
    if max(host.sysctls[f"ipv4/conf/{name}/rp_filter"] or 0 for name in ("all", link.name)) == 1:
        setting = f"net.ipv4.conf.{link.name.replace('.', '/')}.rp_filter"
        yield f"a strict rp_filter drops requests to Services on {link.name}: set {setting} to 2, or use the virtual MAC"


def _proxy_arp(config: GroupConfig, host: HostSnapshot, link: Link) -> Iterator[str]:
    """With this setting, a router answers ARP for every address of the subnet that it does not have."""
    if not (_has(config, 4) and host.sysctls[f"ipv4/conf/{link.name}/forwarding"]):
        return
    for name in ("all", link.name):
        if host.sysctls[f"ipv4/conf/{name}/proxy_arp_pvlan"]:
            setting = f"net.ipv4.conf.{name.replace('.', '/')}.proxy_arp_pvlan"
            yield f"{setting} is 1, so as a backup this host answers ARP for the addresses too, and forwards to the master: set it to 0"


def _arp_obstacles(config: GroupConfig, host: HostSnapshot, link: Link) -> Iterator[str]:
    if config.mac_address is MacAddress.VIRTUAL:  # Auto has not chosen yet, and will avoid these.
        found = _against_virtual_mac(config, host, link)
    else:
        found = _arp_settings(
            config, host, link, {"all/arp_ignore": (_NEVER,), f"{link.name}/arp_ignore": (_NEVER,)}
        )
    for setting, value in found:
        advice = (
            "set it to 0" if value == _NEVER else 'set it to 0, or use mac_address = "Interface"'
        )
        yield f"{setting} is {value}, so as a master this host would answer no ARP request: {advice}"


def _against_virtual_mac(
    config: GroupConfig, host: HostSnapshot, link: Link
) -> Iterator[tuple[str, int]]:
    """The device has no subnet. And if the host has an address among the clients, the way back is over the interface below."""
    harmful: dict[str, tuple[int, ...]] = {"all/arp_ignore": (_SAME_SUBNET_ONLY, _NEVER)}
    if not (config.subnets or config.network) or address_plan.subnet_of(host.links, link, config):
        harmful["all/arp_filter"] = (1,)
    return _arp_settings(config, host, link, harmful)


def _arp_settings(
    config: GroupConfig, host: HostSnapshot, link: Link, harmful: Mapping[str, tuple[int, ...]]
) -> Iterator[tuple[str, int]]:
    """The kernel takes the higher of the values for a device and for "all", and the sidecar changes only those of devices."""
    if link.is_tunnel or not _has(config, 4):
        return
    for path, values in harmful.items():
        value = host.sysctls[f"ipv4/conf/{path}"]
        if value is not None and value in values:
            yield f"net.ipv4.conf.{path.replace('/', '.')}", value


def _ipv6_obstacles(config: GroupConfig, host: HostSnapshot, device: Link) -> Iterator[str]:
    if not _has(config, 6):
        return
    consequence = "so as a master this host would have no IPv6 address"
    disabled = host.sysctls[f"ipv6/conf/{device.name}/disable_ipv6"]
    if disabled:
        yield f"net.ipv6.conf.{device.name}.disable_ipv6 is {disabled}, {consequence}: set it to 0, also in net.ipv6.conf.default"
    elif (
        disabled is None and host.sysctls[f"ipv4/conf/{device.name}/forwarding"] is not None
    ):  # else all of /proc/sys is hidden
        yield f"the kernel has no IPv6 on {device.name}, {consequence}: boot without ipv6.disable=1, and use an MTU of at least 1280"
