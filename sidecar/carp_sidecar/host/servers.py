"""What a host serves that a virtual MAC would break, so that ``Auto`` keeps the MAC of the interface.

A request to a virtual MAC arrives on the device of that MAC, and not on the interface. Most TCP servers do not notice. But a UDP server on
all addresses asks the kernel for the interface of each request. OpenVPN answers through that device, which has no route to a router.
WireGuard answers from the host's own address instead, and dnsmasq ignores a device that its settings do not name. The kernel does not show
which servers do this, so each one counts. A server that is bound to the interface gets no request at all.

Other servers open one socket for each address of a named interface, as dnsmasq does with ``bind-dynamic``. They never see an address on the
device. On a backup, the only sign of such a server is its socket on the interface's own address, so each UDP server there counts too. TCP
servers there do not count, because most hosts have one that is meant for that address alone, such as sshd or etcd.

Firewall rules and policy rules that name the interface do not match the device either. Whether such a rule accepts, drops or redirects,
the host would treat clients differently, so each one counts. A table that names the device too was written with the virtual MAC in mind.

A virtual MAC also needs ``arp_ignore`` on the interface, which then stops answering ARP for addresses on the loopback or a dummy device.
"""

__all__ = ["ServerInspector", "udp_ports"]

import math
from collections.abc import Callable, Collection, Iterator
from ipaddress import IPv4Address, ip_address

from carp_protocol.config import GroupConfig, HostPorts
from carp_sidecar.host.udp_servers import ClientPorts, UdpServer, udp_servers
from carp_sidecar.kernel.address_plan import own_subnets
from carp_sidecar.kernel.interface_scanner import InterfaceScanner
from carp_sidecar.kernel.links import Link, Links
from carp_sidecar.kernel.macvlan import device_name
from carp_sidecar.kernel.rule_sets import patterns_of
from carp_sidecar.kernel.sysctls import read_sysctl

_LOOK_S = 3.0
_REMEMBERED_S = 600.0
"""A server or a rule still counts for this long after it has gone, so that its restart does not move the MAC twice."""
_LIMIT = 1 << 16
"""Bytes of each list of sockets, which are about 400 sockets."""
_NEVER_ASKED = {68, 546, 137, 138, 631, 1900, 3702, 5353, 5355, 4789, 6081, 8472, 9112, 9114}
"""No client asks these at a virtual address: DHCP clients, discovery of neighbors, the tunnels of pod networks, and our own ports."""
_OF_EVERY_HOST = {111, 123, 162, 514}
"""rpcbind and NTP answer by the routes, and SNMP traps and syslog get no answer. Many hosts have them, and should keep the virtual MAC."""
_HARMLESS_PORTS = frozenset(_NEVER_ASKED | _OF_EVERY_HOST)
_VPN_KINDS = ("wireguard", "tun", "ovpn", "ovpn-dco")
"""Their servers often have a port in the range of the clients."""
_OF_KUBERNETES = ("kube-ipvs0", "kube-dummy-if", "nodelocaldns")
"""These have the same addresses of Services on every node, and must not answer ARP for them."""
_STRICT = 1  # a value of rp_filter


class ServerInspector:
    """One picture for all groups of the host. It reads the cheap parts when a group asks, at most every 3 s."""

    def __init__(
        self,
        own_ports: Callable[[], Collection[int]] = tuple,
        survey: InterfaceScanner | None = None,
    ) -> None:
        self._own_ports = own_ports
        self._survey = survey or InterfaceScanner()
        self._looked_at = self._seen_at = -math.inf
        self._server = ""
        self._udp_servers: list[UdpServer] = []
        self._without_card: list[tuple[str, IPv4Address]] = []
        """The addresses on the loopback and on dummy devices, each with the name of its device."""
        self._remembered: dict[tuple[str, str, int], tuple[str, float]] = {}
        """The last result and its time, by its kind, the name of the group and the index of its interface."""

    def obstacle(
        self, config: GroupConfig, links: Links, link: Link, now: float, *, answers_for_all: bool
    ) -> str:
        """Why the group must not use a virtual MAC on ``link``, a phrase; empty if it may.

        ``answers_for_all``: without kubecarp, ``link`` answers ARP for every address of the host.
        """
        if now >= self._looked_at + _LOOK_S:
            self._look(links, now)
        serves_host_ports = (
            config.host_ports is HostPorts.OPEN
        )  # Otherwise no server of the host gets requests at these addresses.
        if serves_host_ports and (server := self._server_obstacle(config, links, link, now)):
            return f'{server}; if it does not serve these addresses, set mac_address = "Virtual"'
        if answers_for_all:  # A virtual MAC needs ``arp_ignore``, which would end that.
            for name, address in self._without_card:
                if (
                    address not in config.addresses
                ):  # A router may ask for one outside the subnet, too.
                    return f"{link.name} would stop answering ARP for {address}, which is on {name}"
        routed = _routed_versions(config, links, link)
        # The way back would be over the device of the virtual MAC, but packets for the host arrive on the interface.
        if 4 in routed and _is_strict(link) and any(own_subnets(links, link, (4,))):
            return f"a strict rp_filter on {link.name} would drop packets for the host's own address from where the group has routes"
        if any(rule.interface == link.name for rule in config.rules):
            return f"one of the group's rules names {link.name}, so it would not match the device of a virtual MAC"
        missing_now = self._rules_that_miss(config, link, routed)
        if title := self._remember(("rules", config.name, link.index), missing_now, now):
            return f"{title} names {link.name} but not the device of a virtual MAC (carp*), as seen in the last ten minutes"
        return ""

    def _server_obstacle(self, config: GroupConfig, links: Links, link: Link, now: float) -> str:
        if now < self._seen_at + _REMEMBERED_S:
            return f"{self._server}, seen in the last ten minutes, may fail behind the device of a virtual MAC"
        bound = [
            f"the server at {one.protocol} port {one.port}"
            for one in self._survey.sockets
            if one.interface == link.index
            and (one.address.is_unspecified or one.address in config.addresses)
            and not (one.protocol == "UDP" and one.port in _NEVER_ASKED)
        ]
        if server := self._remember(
            ("server", config.name, link.index), min(bound, default=""), now
        ):
            return f"{server} is bound to {link.name}, as seen in the last ten minutes, and would miss requests to a virtual MAC"
        if server := self._remember(
            ("own address", config.name, link.index),
            self._server_at_own_address(config, links, link),
            now,
        ):
            return f"{server}, seen in the last ten minutes, may listen only on the addresses of {link.name}"
        return ""

    def _server_at_own_address(self, config: GroupConfig, links: Links, link: Link) -> str:
        """Name the first UDP server on an address of ``link``, in an address family of the group."""
        versions = {address.version for address in config.addresses}
        own = {
            ip_address(one.address)
            for one in links.host_addresses(link.index)
            if one.family in versions
        }
        ports = [server.port for server in self._udp_servers if server.address in own]
        return f"the server at UDP port {min(ports)}" if ports else ""

    def _rules_that_miss(self, config: GroupConfig, link: Link, routed: Collection[int]) -> str:
        """The title of the first rules that name the interface and not the device. Packets leave by the device only on its routes."""
        interface, device = (
            patterns_of(link.name) | {link.index},
            patterns_of(device_name(config.vhid, link.index)),
        )
        only_interface, only_device = interface - device, device - interface
        for rules in self._survey.rule_sets:
            is_served = any(address.version in rules.versions for address in config.addresses)
            is_routed = any(version in routed for version in rules.versions)
            for counts, patterns in ((is_served, rules.incoming), (is_routed, rules.outgoing)):
                if counts and patterns & only_interface and not patterns & only_device:
                    return rules.title
        return ""

    def _remember(self, key: tuple[str, str, int], found: str, now: float) -> str:
        """``found``, or else what was found under ``key`` before."""
        if found:
            self._remembered[key] = found, now
        return self._remembered.get(key, ("", now))[0]

    def _look(self, links: Links, now: float) -> None:
        self._looked_at = now
        self._remembered = {
            key: (found, at)
            for key, (found, at) in self._remembered.items()
            if now < at + _REMEMBERED_S
        }
        ignored_ports = _HARMLESS_PORTS.union(self._own_ports())
        self._udp_servers = [
            server for server in _read_udp_servers() if server.port not in ignored_ports
        ]
        if server := self._first_udp_server(
            links
        ):  # One that has gone is not cleared, because it counts until ``_seen_at`` is old.
            self._server = server
            self._seen_at = now
        self._without_card = [*_addresses_without_card(links)]

    def _first_udp_server(self, links: Links) -> str:
        """A phrase that names it; empty if there is none. We know a VPN by its device, because its port may look like that of a client."""
        servers = [
            f"the VPN of {link.name}"
            for link in links
            if link.kind in _VPN_KINDS and link.is_tunnel
        ]
        ports = {server.port for server in self._udp_servers if server.address.is_unspecified}
        servers += [f"the server at UDP port {port}" for port in sorted(ports)]
        return servers[0] if servers else ""


def _addresses_without_card(links: Links) -> Iterator[tuple[str, IPv4Address]]:
    """The IPv4 addresses on the loopback and on dummy devices for which another host may ask, each with the name of its device."""
    for link in links:
        is_dummy = link.kind == "dummy" and link.name not in _OF_KUBERNETES
        if link.name != "lo" and not is_dummy:
            continue
        addresses = [
            IPv4Address(own.address) for own in links.host_addresses(link.index) if own.family == 4
        ]
        for address in addresses:
            if not (address.is_loopback or address.is_link_local):
                yield link.name, address


def _routed_versions(config: GroupConfig, links: Links, link: Link) -> set[int]:
    """The IP versions in which the group brings routes for all packets of the host. With a virtual MAC, these use its device."""
    networks = [route.to for route in config.routes if route.interface in (None, link.name)]
    networks += [
        one.network
        for one in config.subnets
        if not any(one.network.overlaps(own.network) for own in own_subnets(links, link))
    ]
    return {network.version for network in networks}


def _is_strict(link: Link) -> bool:
    return (
        max(read_sysctl(f"ipv4/conf/{name}/rp_filter") or 0 for name in ("all", link.name))
        == _STRICT
    )


def udp_ports(table: str) -> Iterator[int]:
    """The ports of the servers on all addresses in the text of /proc/net/udp or udp6, on a host with the default port range."""
    for server in udp_servers(table, ClientPorts()):
        if server.address.is_unspecified and server.port not in _HARMLESS_PORTS:
            yield server.port


def _read_udp_servers() -> Iterator[UdpServer]:
    port_range = _read("/proc/sys/net/ipv4/ip_local_port_range")  # Both sysctls apply to IPv6 too.
    reserved_ports = _read("/proc/sys/net/ipv4/ip_local_reserved_ports")
    client_ports = ClientPorts.parse(port_range, reserved_ports)
    for name in ("udp", "udp6"):
        yield from udp_servers(_read(f"/proc/net/{name}"), client_ports)


def _read(path: str) -> str:
    try:
        with open(path, "rb") as file:
            return file.read(_LIMIT).decode()
    except OSError:  # The kernel has no IPv6.
        return ""
