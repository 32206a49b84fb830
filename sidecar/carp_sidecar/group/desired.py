"""Computes the desired state of a host for one CARP group, or why the group cannot run there.

``desired_state`` is a pure function of the group's configuration and a snapshot of the host, and
the only place that evaluates the host. ``placement.py`` calls it at the start, at a reload and
after each change of the host, on masters and backups alike. So a condition that you add here is
checked at all times, and a backup knows before a failover that it could not serve.

A finding has one of three severities:

- ``NoInterface``: the group cannot run here. It hands over and waits.
- An error: clients would not reach some of the addresses here. The
  member is demoted, but it stays in the election, because all hosts may have the same error, and
  some working addresses are better than none. If some clients would still be served, the member's
  fitness is ``LIMITED``, which ranks above a member whose service is down.
- A warning, in ``DesiredState.notes``: the group works, but the user should know something.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address
from itertools import chain
from typing import NamedTuple

from carp_protocol.fitness import Fitness
from carp_protocol.settings.config import GroupConfig, MacAddress, PeerMode
from carp_sidecar.group.subnet import Subnet, lost_subnet, own_networks, usual_subnets
from carp_sidecar.kernel import address_plan, interface_choice, own_addresses
from carp_sidecar.kernel.interface_choice import NoInterface
from carp_sidecar.kernel.links import Link, Links
from carp_sidecar.kernel.macvlan import DEVICE_PREFIX, is_ours
from carp_sidecar.kernel.route_requests import NO_ROUTES, RoutePlan

_ERROR_DEMOTION = 192
"""The demotion for a host that has an error which keeps clients from reaching it.

It is more than the demotion for a failing health check, but low enough that the check still makes a
difference if all hosts have the error.
"""
_OWN_ADDRESS_ADVICE = "a virtual address must be one that no host has"
_ARP_IGNORE_OTHER_SUBNETS = 2  # values of the sysctl arp_ignore
_ARP_IGNORE_ALL = 8
_POINT_TO_POINT = 31
"""From this prefix length on, a subnet has no broadcast address and no network address (RFC 3021).
"""


class HostSnapshot(NamedTuple):
    """Everything that ``desired_state`` needs to know about the host."""

    links: Links
    sysctls: Mapping[str, int | None]
    """The sysctls by their path below /proc/sys/net. None if the kernel lacks the setting."""
    owner: str
    """The identifier with which this sidecar marks its macvlan devices."""
    taken: frozenset[IPv4Address | IPv6Address] = frozenset()
    """The configured virtual IPs that other members have as their own regular address."""
    lacks_route: bool | None = False
    """Whether no route led to the clients at the last poll. None before the first poll."""
    last_subnets: tuple[str, tuple[Subnet, ...]] = ("", ())
    """The interface name and the last non-empty ``DesiredState.subnets``, even across a restart."""
    former_port: int | None = None
    """The index of the configured NIC, if it has ever been a port of a bridge or bond."""
    has_lost_default_route: bool = False
    """Whether the IPv4 default route is gone."""
    has_lost_ipv6_default_route: bool = False

    def remembered_on(self, link: Link) -> tuple[Subnet, ...]:
        """Return the subnets that the group last had on ``link``."""
        name, subnets = self.last_subnets
        return subnets if name == link.name else ()


class _HostError(NamedTuple):
    """A reason why clients would not reach this host."""

    message: str
    blocked: tuple[int, ...] = (4, 6)
    """The address families in which no client at all would reach this host."""


@dataclass(frozen=True, slots=True)
class OwnAddress(NoInterface):
    """The group cannot run, because the virtual IP ``address`` is this host's regular address.

    The other members have to be told, or one of them would take the address over.
    """

    address: IPv4Address | IPv6Address
    advert_link: Link


@dataclass(frozen=True, slots=True, kw_only=True)
class DesiredState:
    """What the host should have for one group, with the errors and warnings that were found."""

    link: Link
    """The interface of the addresses."""
    advert_link: Link
    """The interface of the adverts, which is usually the same."""
    network: IPv4Network | IPv6Network | None
    """The subnet in which the group runs. None if the interface has never had that subnet."""
    device: Link | None
    """Where a master puts the addresses: ``link``, or the macvlan with the virtual MAC.

    None if that macvlan has yet to be created.
    """
    routes: RoutePlan
    """The netlink requests for the routes and policy rules of a master."""
    silent: tuple[Link, ...]
    """The interfaces that would wrongly answer ARP for the addresses, and must be silenced."""
    sources: tuple[str | None, ...]
    """The source address for adverts in each address family of the group, if the host has one."""
    needs_route: bool
    """Whether neither a subnet of the interface nor the group provides a route to the clients."""
    is_router: bool
    """Whether neighbor advertisements for the IPv6 addresses have the router flag."""
    demotion: int | None
    """The demotion for the errors. None means that this member must not be master."""
    errors: tuple[str, ...]
    """The errors: messages that say why clients would not reach this host."""
    notes: tuple[str, ...]
    """The warnings: messages that do not affect the election."""
    subnets: tuple[Subnet, ...] = ()
    """For each address family, the subnet through which the host last reached the clients."""
    lost_subnet: Subnet | None = None
    """One of ``subnets`` that the interface no longer has."""
    spares: frozenset[int] = frozenset()
    """The other interfaces in the group's subnet, to which the running group must not move.

    They have a higher index, and had ``network`` at the same time as ``link``.
    """
    virtual_mac_error: str = ""
    """Why clients could not reach a virtual MAC here, or "" if they could.

    It is computed whichever MAC is in use.
    """
    copies: tuple[str, ...] = ()
    """The virtual IPs that another program has added to ``link``."""
    serves_some: bool = False
    """Whether some clients would reach this host in spite of the errors."""

    @property
    def fitness(self) -> Fitness:
        """How well this host could serve as master."""
        if not self.errors:
            return Fitness.ABLE
        return Fitness.LIMITED if self.serves_some else Fitness.UNREACHABLE

    @property
    def warnings(self) -> tuple[str, ...]:
        """All errors and warnings, for the log and the status."""
        return *self.errors, *self.notes

    @property
    def place(self) -> tuple[int | None, ...]:
        """The indices and VRFs of the address interface and the advert interface.

        If these change, the group's sockets and its macvlan must be recreated.
        """
        return self.link.index, self.link.vrf, self.advert_link.index, self.advert_link.vrf


def desired_state(
    config: GroupConfig, host: HostSnapshot, former: DesiredState | None = None
) -> DesiredState | NoInterface:
    """Return the desired state of ``host`` for a group, or why the group cannot run.

    ``former`` is the previous result, if the group is running. History matters in two ways. A group
    stays on its interface even if a fresh start would not choose that, for example because it was
    renamed or has lost its DHCP lease. And an interface that had a subnet or a bridge is expected
    to get it back.
    """
    links = host.links
    link = _choose_interface(config, links, former)
    if isinstance(link, NoInterface):
        return link
    advert_link = interface_choice.choose_advert_interface(
        links, config, link, former.advert_link if former else None
    )
    if isinstance(advert_link, NoInterface):
        return advert_link
    if own := _own_address(config, links, link):
        return OwnAddress(
            f"{own} is the own address of this host; {_OWN_ADDRESS_ADVICE}", own, advert_link
        )
    if reason := next(_reasons_to_wait(config, host, link, advert_link), ""):
        return NoInterface(reason)
    return _desired_on(config, host, link, advert_link, former)


def _desired_on(
    config: GroupConfig,
    host: HostSnapshot,
    link: Link,
    advert_link: Link,
    former: DesiredState | None,
) -> DesiredState:
    """Return the desired state of a group that can run on ``link``."""
    links = host.links
    networks = _ipv4_networks(links, link)
    warnings = [*_warnings(config, host, link, advert_link, networks)]
    errors = [_HostError(message, (4,)) for message in _arp_errors(config, host, link)]

    # A master needs a route for its replies. A subnet of the interface provides one, unless that
    # subnet was lost or has never been there.
    host_subnets = own_networks(config, links, link)
    ran_without_subnet = former is not None and not former.subnets
    subnets = usual_subnets(
        config, host_subnets, host.remembered_on(link), ran_without=ran_without_subnet
    )
    lost = lost_subnet(config, host_subnets, subnets)
    # The routes of a VRF are not in the main table, so that table cannot show that they are
    # missing.
    has_no_ipv4 = _has_family(config, 4) and not (networks or link.vrf or _may_bring_route(config))
    needs_route = lost is not None or has_no_ipv4
    unrouted = [subnet.version for subnet in subnets if lost and subnet not in host_subnets]
    if has_no_ipv4:
        unrouted.append(4)
    errors += _route_errors(config, host, link, lost, networks, unrouted=tuple(unrouted))

    # Linux answers ARP on every interface for every address of the host. Only the device that has
    # the virtual IPs should answer for them.
    neighbors = _possible_neighbors(config, links)
    silent = [*own_addresses.others_in_subnet(links, neighbors, config, link.index)]
    if link.is_switch_port:
        message = (
            f"{link.name} is a port of Open vSwitch, which takes all its packets: "
            "name the bridge in `interface`"
        )
        errors.append(_HostError(message))
        silent = []  # Only the bridge can answer for the addresses.
    if config.has_virtual_mac:
        silent.append(link)
        if clash := mac_clash(config, links, link):
            errors.append(_HostError(clash))

    # A route refers to its device, so there are no routes until the macvlan has been created.
    routes = NO_ROUTES
    device = address_plan.find_device(config, link, links, host.owner)
    if device:
        routes = address_plan.routes_of(config, device.index, link, links)
        errors += [_HostError(message, (6,)) for message in _ipv6_errors(config, host, device)]
    if device and config.has_virtual_mac:
        warnings += _foreign_address_warnings(config, links, device)

    virtual = {str(address) for address in config.addresses}
    on_link = {address.address for address in links.host_addresses(link.index)}
    families = [family for family in (4, 6) if _has_family(config, family)]
    former_network = former.network if former else None
    virtual_mac_errors = (
        f"{setting} would silence a virtual MAC"
        for setting, _ in _settings_against_virtual_mac(config, host, link)
    )
    blocked_families = {family for error in errors for family in error.blocked}
    return DesiredState(
        link=link,
        advert_link=advert_link,
        network=own_addresses.subnet_of(links, link, config) or former_network,
        device=device,
        routes=routes,
        silent=tuple(silent),
        sources=tuple(
            own_addresses.advert_source(links, advert_link.index, family, virtual)
            for family in families
        ),
        needs_route=needs_route,
        is_router=6 in families and bool(host.sysctls[f"ipv6/conf/{link.name}/forwarding"]),
        demotion=_demotion(config, host, errors),
        errors=tuple(error.message for error in errors),
        notes=tuple(warnings),
        subnets=subnets,
        lost_subnet=lost,
        spares=_spares(config, links, link, former),
        virtual_mac_error=next(virtual_mac_errors, ""),
        copies=tuple(sorted(virtual & on_link)),
        serves_some=not blocked_families.issuperset(families),
    )


def _warnings(
    config: GroupConfig,
    host: HostSnapshot,
    link: Link,
    advert_link: Link,
    networks: list[IPv4Network],
) -> Iterator[str]:
    yield from _interface_name_warnings(config, host.links, link, advert_link)
    yield from _broadcast_address_warnings(config, networks)
    yield from _network_address_warnings(config, networks)
    yield from sorted(
        f"{taken} is the own address of another member, so it is left out; {_OWN_ADDRESS_ADVICE}"
        for taken in host.taken
    )
    yield from _rp_filter_warnings(config, host, link)
    yield from _proxy_arp_warnings(config, host, link)


def _route_errors(
    config: GroupConfig,
    host: HostSnapshot,
    link: Link,
    lost: Subnet | None,
    networks: list[IPv4Network],
    *,
    unrouted: tuple[int, ...],
) -> Iterator[_HostError]:
    """Find the missing routes. ``unrouted`` are the address families without a subnet on ``link``.

    Until the routes have been polled, we assume that the route is missing if the interface has lost
    its subnet, but not if it never had one.
    """
    if host.lacks_route is None:
        lacks_route = lost is not None
    else:
        lacks_route = host.lacks_route
    if unrouted and lacks_route:
        yield _HostError(_no_route_message(link, lost, networks), unrouted)
    elif host.has_lost_default_route and _has_family(config, 4):
        yield _lost_route_error("default route")
    elif host.has_lost_ipv6_default_route and _has_family(config, 6):
        yield _lost_route_error("IPv6 default route")


def _lost_route_error(route: str) -> _HostError:
    message = (
        f"this host has lost its {route}, so as a master it could not answer clients behind a "
        "router: add it again, or restart the sidecar if it is gone on purpose"
    )
    return _HostError(message, blocked=())


def _reasons_to_wait(
    config: GroupConfig, host: HostSnapshot, link: Link, advert_link: Link
) -> Iterator[str]:
    """Yield the reasons why the group cannot run although its interfaces exist."""
    broadcasts = [*_broadcast_address_warnings(config, _ipv4_networks(host.links, link))]
    if len(broadcasts) == len(config.addresses):
        yield broadcasts[0]
    if not receives_adverts(config, host, advert_link):
        yield (
            f"{advert_link.name} has no address at which the adverts of the peers could arrive; "
            "the group starts when it has one"
        )
    # Our macvlan would keep the NIC from rejoining its bridge, and the host would stay without a
    # network.
    if (
        config.mac_address is MacAddress.VIRTUAL
        and link.index == host.former_port
        and not own_networks(config, host.links, link)
    ):
        yield (
            f"{link.name} has left its bridge or bond; "
            "the group waits until it is back or has an address, or until a restart"
        )


def receives_adverts(config: GroupConfig, host: HostSnapshot, advert_link: Link) -> bool:
    """Return whether unicast adverts can reach this host.

    If no advert can arrive, this member would mistake the silence for the death of the master.
    """
    if config.peers.mode is not PeerMode.UNICAST or not config.peers.addresses:
        return True
    peers = [ip_address(peer) for peer in config.peers.addresses]
    on_link = {ip_address(own.address) for own in host.links.host_addresses(advert_link.index)}
    # Peers in the group's subnet send to our address in that subnet. An address in another subnet
    # of the interface is no substitute.
    for subnet in host.remembered_on(advert_link):
        if all(peer in subnet for peer in peers):
            on_link = {own for own in on_link if own in subnet}
    candidates = chain(on_link, _loopback_addresses(host.links))
    # No peer can send to 127.0.0.1, and a virtual IP is here only while this member is master.
    reachable = (own for own in candidates if not (own.is_loopback or own in config.addresses))
    # We do not know to which of our addresses the peers send. We expect one with the same family
    # and scope as the peers' addresses.
    kinds_of_peers = {(peer.version, peer.is_link_local) for peer in peers}
    return any((own.version, own.is_link_local) in kinds_of_peers for own in reachable)


def _loopback_addresses(links: Links) -> Iterator[IPv4Address | IPv6Address]:
    """Yield the addresses on the loopback, and host addresses (/32 or /128) on other devices.

    In a network with unnumbered links, the peers send to one of these.
    """
    for device in links:
        for own in links.host_addresses(device.index):
            address = ip_address(own.address)
            if device.name == "lo" or (own.prefix == address.max_prefixlen and not is_ours(device)):
                yield address


def _ipv4_networks(links: Links, link: Link) -> list[IPv4Network]:
    return [
        subnet.network
        for subnet in own_addresses.own_subnets(links, link)
        if isinstance(subnet.network, IPv4Network)
    ]


def _no_route_message(link: Link, lost: Subnet | None, networks: list[IPv4Network]) -> str:
    has_no_ipv4 = lost is None or (lost.version == 4 and not networks)
    if has_no_ipv4:
        lacking = "no IPv4 address and no route"
    else:
        lacking = f"lost its address in {lost} and has no route there"
    return f"{link.name} has {lacking}, so as a master this host could not answer clients: add one"


def _spares(
    config: GroupConfig, links: Links, link: Link, former: DesiredState | None
) -> frozenset[int]:
    """Return the other interfaces in the group's subnet to which the group must not move.

    Of several interfaces in one subnet, a fresh start chooses the one with the lowest index. A
    running group may move to an interface with a lower index, but not to one with a higher index.
    """
    if own_addresses.subnet_of(links, link, config):
        return frozenset(
            other.index
            for other in links.links_with_subnet_of(config.addresses[:1])
            if other.index > link.index
        )
    return former.spares if former else frozenset()


def without_addresses(
    config: GroupConfig, taken: frozenset[IPv4Address | IPv6Address]
) -> GroupConfig:
    """Return ``config`` without the addresses in ``taken``.

    If no address would be left, all are kept, and ``desired_state`` takes the member out of the
    election instead.
    """
    if not taken or taken.issuperset(config.addresses):
        return config
    addresses = tuple(address for address in config.addresses if address not in taken)
    return replace(
        config,
        addresses=addresses,
        subnets=tuple(subnet for subnet in config.subnets if subnet.ip not in taken),
        routes=tuple(route for route in config.routes if route.source not in taken),
    )


def _may_bring_route(config: GroupConfig) -> bool:
    """Return whether the group's settings or programs may add a route when it becomes master.

    If so, a missing route is no error on an interface that has never had a subnet.
    """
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
    """Return an error message if another program's device has the virtual MAC, or else "".

    The kernel would not set our macvlan up while that device has the same MAC.
    """
    for other in links.with_mac(config.virtual_mac_address, beside=link):
        if other.up and not other.name.startswith(DEVICE_PREFIX):
            return (
                f"{other.name} on this host has the virtual MAC already; "
                "give the group another vhid, or remove a device that is unused"
            )
    return ""


def _demotion(config: GroupConfig, host: HostSnapshot, errors: list[_HostError]) -> int | None:
    if host.taken.issuperset(config.addresses):
        return None
    return _ERROR_DEMOTION if errors else 0


def _own_address(config: GroupConfig, links: Links, link: Link) -> IPv4Address | IPv6Address | None:
    """Return a virtual IP that is really the host's regular address on ``link``, if there is one.

    We have to distinguish that case from a virtual IP that another program has added next to the
    host's own address, for example while keepalived is being replaced. With IPv4, an added address
    comes after the host's first address. IPv6 has no such order, so an IPv6 address is taken as
    added only if the group configures it with its prefix.
    """
    subnets = [*own_addresses.own_subnets(links, link)]
    others = [subnet for subnet in subnets if subnet.ip not in config.addresses]
    routable_others = [other for other in others if not other.is_link_local]
    for position, subnet in enumerate(subnets):
        # Each of ``others`` matches itself here, so only a virtual IP gets past this test.
        if any(other.network == subnet.network for other in others):
            continue
        if subnet.version == 4:
            was_added = any(
                earlier.version == 4 and earlier in routable_others
                for earlier in subnets[:position]
            )
        else:
            was_added = subnet in config.subnets and bool(routable_others)
        if not was_added:
            return subnet.ip
    return None


def _choose_interface(
    config: GroupConfig, links: Links, former: DesiredState | None
) -> Link | NoInterface:
    """Keep the current interface of a running group if possible, and otherwise choose anew."""
    current = links.get(former.link.index) if former else None
    if former and current:
        should_switch = interface_choice.should_switch_interface(
            links, current, config, former.network, former.spares
        )
        if not should_switch:
            return interface_choice.choose_interface(links, config, current)
    return interface_choice.choose_interface(links, config)


def _possible_neighbors(config: GroupConfig, links: Links) -> list[Link]:
    """Return the links that may be on the group's network segment.

    A host may have thousands of links, of which only a few qualify.
    """
    candidates = (*links.links_with_subnet_of(config.addresses), *links.cards())
    return list({link.index: link for link in candidates}.values())


def _has_family(config: GroupConfig, family: int) -> bool:
    return any(address.version == family for address in config.addresses)


def _interface_name_warnings(
    config: GroupConfig, links: Links, link: Link, advert_link: Link
) -> Iterator[str]:
    """Warn if the group uses a different interface than its configuration would select."""
    for field, name, used in (
        ("interface", config.interface, link),
        ("advert_interface", config.advert_interface, advert_link),
    ):
        if name is None or name == used.name:
            continue
        if links.named(name):
            yield (
                f"{name} is a port of {used.name}, so the group uses {used.name}; "
                f"name that in `{field}`"
            )
        else:
            yield (
                f"{name} does not exist any more, "
                f"and the group uses {used.name} only until a restart; name that in `{field}`"
            )
    selects_by_subnet = not (config.interface or config.interface_pattern)
    if selects_by_subnet and not own_addresses.subnet_of(links, link, config):
        lost = f"{link.name} has no address in the subnet of {config.addresses[0]} any more"
        yield (
            f"{lost}, so the group uses it only until a restart; add one, "
            "or name the interface in `interface`"
        )


def _broadcast_address_warnings(config: GroupConfig, networks: list[IPv4Network]) -> Iterator[str]:
    for network in _widest(networks):
        if network.broadcast_address in config.addresses:
            yield (
                f"{network.broadcast_address} is the broadcast address of {network}, "
                "so no client can connect to it; use another address"
            )


def _network_address_warnings(config: GroupConfig, networks: list[IPv4Network]) -> Iterator[str]:
    """Warn of network addresses. We allow them, because clients with Linux 5.14 or later work."""
    for network in _widest(networks):
        if network.network_address in config.addresses:
            yield (
                f"{network.network_address} is the network address of {network}, "
                "so many clients cannot reach it; use another address"
            )


def _widest(networks: list[IPv4Network]) -> Iterator[IPv4Network]:
    """Yield the subnets whose first and last address are special for all clients.

    If a subnet lies within a wider one, its first and last address are ordinary addresses of the
    wider subnet.
    """
    for network in dict.fromkeys(networks):
        is_inside = any(network != other and network.subnet_of(other) for other in networks)
        if network.prefixlen < _POINT_TO_POINT and not is_inside:
            yield network


def _foreign_address_warnings(config: GroupConfig, links: Links, device: Link) -> Iterator[str]:
    """Warn of addresses that another program has put on our macvlan.

    An address from DHCP or SLAAC comes with a default route, which disappears when the group leaves
    this host.
    """
    on_device = {
        address.address
        for address in links.host_addresses(device.index)
        if not address.address.startswith("fe80:")
    }
    if foreign := sorted(on_device.difference(map(str, config.addresses))):
        advice = "exclude carp* from programs that manage all interfaces, such as systemd-networkd"
        yield (
            f"{device.name} has {', '.join(foreign)}, which the sidecar did not add, "
            f"so routes of this host may use the device: {advice}"
        )


def _rp_filter_warnings(config: GroupConfig, host: HostSnapshot, link: Link) -> Iterator[str]:
    """Warn of a strict rp_filter in a group that configures a separate subnet in ``network``.

    The kernel checks the reverse path after kube-proxy has redirected a request, and then it does
    not find the routes of that network.
    """
    if not config.network or config.has_virtual_mac or not _has_family(config, 4):
        return
    if max(host.sysctls[f"ipv4/conf/{name}/rp_filter"] or 0 for name in ("all", link.name)) == 1:
        setting = f"net.ipv4.conf.{link.name.replace('.', '/')}.rp_filter"
        yield (
            f"a strict rp_filter drops requests to Services on {link.name}: set {setting} to 2, "
            "or use the virtual MAC"
        )


def _proxy_arp_warnings(config: GroupConfig, host: HostSnapshot, link: Link) -> Iterator[str]:
    """Warn of proxy_arp_pvlan, with which a router answers ARP for the whole subnet."""
    if not (_has_family(config, 4) and host.sysctls[f"ipv4/conf/{link.name}/forwarding"]):
        return
    for name in ("all", link.name):
        if host.sysctls[f"ipv4/conf/{name}/proxy_arp_pvlan"]:
            setting = f"net.ipv4.conf.{name.replace('.', '/')}.proxy_arp_pvlan"
            yield (
                f"{setting} is 1, so as a backup this host answers ARP for the addresses too, "
                "and forwards to the master: set it to 0"
            )


def _arp_errors(config: GroupConfig, host: HostSnapshot, link: Link) -> Iterator[str]:
    if config.mac_address is MacAddress.VIRTUAL:  # "Auto" falls back to the interface's MAC.
        settings = _settings_against_virtual_mac(config, host, link)
    else:
        harmful = {
            "all/arp_ignore": (_ARP_IGNORE_ALL,),
            f"{link.name}/arp_ignore": (_ARP_IGNORE_ALL,),
        }
        settings = _harmful_arp_settings(config, host, link, harmful)
    for setting, value in settings:
        advice = "set it to 0"
        if value != _ARP_IGNORE_ALL:
            advice += ', or use mac_address = "Interface"'
        yield (
            f"{setting} is {value}, so as a master this host would answer no ARP request: {advice}"
        )


def _settings_against_virtual_mac(
    config: GroupConfig, host: HostSnapshot, link: Link
) -> Iterator[tuple[str, int]]:
    """Yield the sysctls, with their values, that would keep the macvlan from answering ARP.

    arp_ignore=2 does so because the macvlan has no subnet. arp_filter does so if the host has an
    address in the clients' subnet, because the route back then leads over the parent interface.
    """
    harmful: dict[str, tuple[int, ...]] = {
        "all/arp_ignore": (_ARP_IGNORE_OTHER_SUBNETS, _ARP_IGNORE_ALL)
    }
    if not (config.subnets or config.network) or own_addresses.subnet_of(host.links, link, config):
        harmful["all/arp_filter"] = (1,)
    return _harmful_arp_settings(config, host, link, harmful)


def _harmful_arp_settings(
    config: GroupConfig, host: HostSnapshot, link: Link, harmful: Mapping[str, tuple[int, ...]]
) -> Iterator[tuple[str, int]]:
    """Yield the sysctls of ``harmful`` that have one of the listed values.

    The kernel uses the higher of a device's value and that of "all". The sidecar changes only the
    sysctls of devices, so it cannot override "all".
    """
    if link.is_tunnel or not _has_family(config, 4):
        return
    for path, values in harmful.items():
        value = host.sysctls[f"ipv4/conf/{path}"]
        if value is not None and value in values:
            yield f"net.ipv4.conf.{path.replace('/', '.')}", value


def _ipv6_errors(config: GroupConfig, host: HostSnapshot, device: Link) -> Iterator[str]:
    if not _has_family(config, 6):
        return
    consequence = "so as a master this host would have no IPv6 address"
    disabled = host.sysctls[f"ipv6/conf/{device.name}/disable_ipv6"]
    if disabled:
        yield (
            f"net.ipv6.conf.{device.name}.disable_ipv6 is {disabled}, {consequence}: set it to 0, "
            "also in net.ipv6.conf.default"
        )
    elif disabled is None and host.sysctls[f"ipv4/conf/{device.name}/forwarding"] is not None:
        # If the IPv4 setting is missing too, all of /proc/sys is hidden, and we know nothing.
        yield (
            f"the kernel has no IPv6 on {device.name}, {consequence}: "
            "boot without ipv6.disable=1, and use an MTU of at least 1280"
        )
