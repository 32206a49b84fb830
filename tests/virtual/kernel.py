"""The links, addresses and sysctls of a Linux host in memory, and its answers to ARP and neighbor discovery.

It carries out the same netlink requests as Linux. ``netns/test_contract.py`` checks that both behave alike.
"""

import errno
import ipaddress
import socket
import struct
from dataclasses import replace
from functools import cache

from pyroute2.netlink.exceptions import NetlinkError

from carp_common.kernel.frames import ALL_NODES_MAC, gratuitous_arp_reply, mac_to_bytes, unsolicited_neighbor_advert
from carp_common.kernel.netlink import HEADER, attribute, attributes
from carp_common.kernel.route_messages import RTA_OIF, RTN_UNICAST, RTPROT_STATIC, Route
from carp_sidecar.demo.simulated.host import KernelBehaviour as Mood
from carp_sidecar.kernel.links import Address, Link, Links
from carp_sidecar.kernel.requests import Sysctl
from virtual.nftables import Nftables
from virtual.tcp import Tcp

NEWLINK, NEWADDR, DELADDR = 16, 20, 21
IFA_LOCAL, IFA_CACHEINFO, IFA_FLAGS, IFA_PROTO = 2, 6, 8, 11
IFLA_MTU, IFLA_AF_SPEC = 4, 26
DEPRECATED, PERMANENT = 0x20, 0x80
ARP, IPV6 = b"\x08\x06", b"\x86\xdd"
ICMPV6, SOLICITATION, ADVERTISEMENT = 58, 135, 136
ROUTE_HEADING = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\n"

ip_address = cache(ipaddress.ip_address)
"""The client asks about the same address all the time."""


class Kernel:
    """One boot of one host."""

    def __init__(self, clock, name):
        self.name = name
        self.clock = clock
        self.mood = Mood.PROMPT
        self.is_running = True
        self.links = Links()
        self.nftables = Nftables(clock)
        self.tcp = Tcp()
        self.sysctls = {}
        """The values that differ from 0, by their path below /proc/sys/net."""
        self.default_routes = set()
        """The names of the interfaces that have an IPv4 default route."""
        self.gateway = "0.0.0.0"
        """The next hop of those routes."""
        self.ipv6_default_routes = set()
        """The same for a static IPv6 default route."""
        self.ports = {}
        """By the index of their NIC."""
        self.sockets = []
        self.monitors = []
        """Each is called with a method of ``Links`` and its argument for every change, as a report of the kernel."""
        self.drops_udp = False
        self._expiries = {}
        self._last_index = 0
        self._add_link(name="lo", mac="00:00:00:00:00:00", up=True, running=True)

    # ---- what an administrator does --------------------------------------------------------------

    def add_nic(self, name, port, addresses):
        index = self._add_link(name=name, mac=port.mac, up=True, running=port.has_carrier)
        self.ports[index] = port
        for address in addresses:
            self.add_address(name, address)

    def add_address(self, name, text):
        own = ipaddress.ip_interface(text)
        index = self.links.named(name).index
        self._report(
            Links.put_address,
            Address(
                index=index, address=str(own.ip), prefix=own.network.prefixlen, family=own.version, flags=PERMANENT
            ),
        )

    def remove_address(self, text):
        for address in self.find(text):
            self._report(Links.drop_address, address)

    def set_link(self, name, **changes):
        self._change_link(replace(self.links.named(name), **changes))

    def remove_link(self, name):
        link = self.links.named(name)
        for device in self._macvlans(link.index):
            self.remove_link(device.name)
        self.set_link(name, up=False)
        for address in list(self.links.addresses(link.index)):
            self._report(Links.drop_address, address)
        self.ports.pop(link.index, None)
        self._report(Links.drop_link, link.index)

    def carrier_changed(self):
        for index in self.ports:
            self._change_link(self.links.get(index))

    def find(self, text):
        """The entries of this address, on any device."""
        return [
            address for link in self.links for address in self.links.addresses(link.index) if address.address == text
        ]

    # ---- links -----------------------------------------------------------------------------------

    def _report(self, method, argument):
        if method(self.links, argument):
            for monitor in self.monitors:
                monitor(method, argument)

    def _add_link(self, **fields):
        self._last_index += 1
        self._report(Links.put_link, Link(index=self._last_index, **fields))
        return self._last_index

    def _macvlans(self, index):
        return [link for link in self.links if link.parent == index]

    def _change_link(self, link):
        was_up = self.links.get(link.index).up
        if link.parent:
            has_carrier = self.links.get(link.parent).running
        else:
            has_carrier = link.index not in self.ports or self.ports[link.index].has_carrier
        self._report(Links.put_link, replace(link, running=link.up and has_carrier))
        if was_up and not link.up:
            self.default_routes.discard(link.name)
            self.ipv6_default_routes.discard(link.name)
            for address in [one for one in self.links.addresses(link.index) if one.family == 6]:
                self._report(Links.drop_address, address)
        for device in self._macvlans(link.index):
            self._change_link(device)

    # ---- netlink ---------------------------------------------------------------------------------

    def exchange(self, requests):
        """Carry out encoded requests, and return an errno for each. Routes and rules are accepted, but not modelled."""
        handlers = {NEWLINK: self._new_link, NEWADDR: self._new_address, DELADDR: self._delete_address}
        return [
            handlers.get(HEADER.unpack_from(request)[1], lambda _: 0)(request[HEADER.size :]) for request in requests
        ]

    def _new_link(self, body):
        _, _, index, flags, changed = struct.unpack_from("=BxHiII", body)
        link = self.links.get(index)
        if link is None:
            return errno.ENODEV
        given = dict(attributes(body[16:]))
        if changed:
            link = replace(link, up=bool(flags))
        if IFLA_MTU in given:
            link = replace(link, mtu=struct.unpack("=I", given[IFLA_MTU])[0])
        if IFLA_AF_SPEC in given:
            ((_, family),) = attributes(given[IFLA_AF_SPEC])
            ((_, settings),) = attributes(family)
            for number, value in attributes(settings):
                self.sysctls[f"ipv4/conf/{link.name}/{Sysctl(number).name.lower()}"] = struct.unpack("=I", value)[0]
            arp = {
                name: self.sysctls.get(f"ipv4/conf/{link.name}/{name}", 0) for name in ("arp_ignore", "arp_announce")
            }
            link = replace(link, **arp)
        self._change_link(link)
        return 0

    def _decode_address(self, body):
        _, prefix, _, _, index = struct.unpack_from("=BBBBI", body)
        given = dict(attributes(body[8:]))
        address = ip_address(given[IFA_LOCAL])
        return Address(index=index, address=str(address), prefix=prefix, family=address.version), given

    def _new_address(self, body):
        address, given = self._decode_address(body)
        if self.links.get(address.index) is None:
            return errno.ENODEV
        if self.mood is Mood.REFUSING:
            return errno.EPERM
        (flags,) = struct.unpack("=I", given[IFA_FLAGS])
        address = replace(address, flags=flags | DEPRECATED, protocol=given[IFA_PROTO][0])
        self._report(Links.put_address, address)
        self._expiries[address] = self.clock.now + struct.unpack("=4xI8x", given[IFA_CACHEINFO])[0]
        self.clock.at(self._expiries[address], self._expire, address)
        return 0

    def _expire(self, address):
        if self._expiries[address] <= self.clock.now:
            self._report(Links.drop_address, address)

    def _delete_address(self, body):
        """Like the product's channel, this counts an address that is gone already as a success."""
        self._report(Links.drop_address, self._decode_address(body)[0])
        return 0

    def link(self, command, *, index=None, ifname=None, **fields):
        """The method of pyroute2's ``IPRoute`` with which the sidecar makes and removes macvlans."""
        link = self.links.get(index) if index else self.links.named(ifname)
        if command == "add" and link:
            raise NetlinkError(errno.EEXIST)
        if command == "add":
            link = self.links.get(fields["link"])
        if link is None:
            raise NetlinkError(errno.ENODEV)
        if command == "add":
            self._add_link(
                name=ifname, mac=fields["address"], kind=fields["kind"], parent=link.index, up=False, running=False
            )
        elif command == "del":
            self.remove_link(link.name)
        else:
            is_up = fields["state"] == "up" if "state" in fields else link.up
            self._change_link(replace(link, up=is_up, alias=fields.get("ifalias", link.alias)))

    # ---- /proc -----------------------------------------------------------------------------------

    def read_proc(self, path):
        """The content of a file below /proc. Only the routes have one."""
        if path != "/proc/net/route":
            return b""
        gateway = socket.inet_aton(self.gateway)[::-1].hex()
        rows = [f"{name}\t00000000\t{gateway}\t0001\t0\t0\t0\t00000000\n" for name in sorted(self.default_routes)]
        with_subnet = [link for link in self.links if link.up and self.destinations_over(link.index, 4)]
        rows += [f"{link.name}\t00004D0A\t00000000\t0001\t0\t0\t0\t00FFFFFF\n" for link in with_subnet]
        return "".join([ROUTE_HEADING, *rows]).encode()

    def default_route(self, destination):
        names = self.default_routes if len(destination) == 4 else self.ipv6_default_routes
        if not names:
            raise OSError(errno.ENETUNREACH, "no route")
        device = struct.pack("=I", self.links.named(min(names)).index)
        return Route(socket.AF_INET6, 0, RTPROT_STATIC, RTN_UNICAST, attribute(RTA_OIF, device))

    def destinations_over(self, index, version):
        subnets = [
            ipaddress.ip_interface((own.address, own.prefix)).network
            for own in self.links.host_addresses(index)
            if own.family == version
        ]
        has_default = version == 4 and self.links.get(index).name in self.default_routes
        return [*subnets, *[ipaddress.ip_interface("0.0.0.0/0").network] * has_default]

    # ---- packets ---------------------------------------------------------------------------------

    def nic_at(self, port):
        """The NIC at this port, if it can send and receive."""
        link = next((self.links.get(index) for index, known in self.ports.items() if known is port), None)
        return link if self.is_running and link and link.running else None

    def send(self, index, frame):
        if index in self.ports and self.nic_at(self.ports[index]):
            self.ports[index].send(frame)

    def receive(self, port, frame):
        """A frame arrives. The kernel answers ARP and neighbor discovery also while the sidecar is frozen."""
        nic = self.nic_at(port)
        if nic is None:
            return
        for opened in self.sockets:
            opened.offer_frame(nic.index, frame)
        if frame[12:14] == ARP:
            self._receive_arp(nic, frame)
        elif frame[12:14] == IPV6 and frame[20] == ICMPV6:
            self._receive_neighbor_discovery(nic, frame)

    def _devices_for(self, nic, mac):
        """The NIC and those of its macvlans that get a frame for this MAC."""
        is_multicast = mac[0] & 1
        return [
            link
            for link in (nic, *self._macvlans(nic.index))
            if link.up and (is_multicast or mac_to_bytes(link.mac) == mac)
        ]

    def _receive_arp(self, nic, frame):
        sender = socket.inet_ntoa(frame[28:32])
        target = socket.inet_ntoa(frame[38:42])
        if sender == target:
            self.nftables.see_announcement(frame[28:32])
        is_request = frame[21] == 1
        # Linux ignores a request that claims to come from one of its own addresses.
        if not is_request or self.find(sender):
            return
        owners = {address.index for address in self.find(target)}
        for device in self._devices_for(nic, frame[:6]):
            is_owner = device.index in owners or (owners and not device.arp_ignore)
            if is_owner and self.nftables.passes(frame[38:42], is_neighbor_discovery=True):
                reply = gratuitous_arp_reply(device.mac, target)
                self.send(nic.index, frame[6:12] + reply[6:32] + frame[22:32])

    def _receive_neighbor_discovery(self, nic, frame):
        target = frame[62:78]
        if frame[54] == ADVERTISEMENT and frame[:6] == ALL_NODES_MAC:
            self.nftables.see_announcement(target)
        if frame[54] != SOLICITATION or not self.nftables.passes(target, is_neighbor_discovery=True):
            return
        text = str(ip_address(target))
        owners = {address.index for address in self.find(text)}
        for device in self._devices_for(nic, frame[:6]):
            if device.index in owners:
                advert = unsolicited_neighbor_advert(device.mac, text, router=False)
                has_source = any(frame[22:38])
                self.send(nic.index, frame[6:12] + advert[6:] if has_source else advert)

    def answers_packet(self, port, mac, text):
        """Whether a ping for this address gets a reply if it arrives at this port with this destination MAC."""
        nic = self.nic_at(port)
        return bool(
            nic and self.find(text) and self._devices_for(nic, mac) and self.nftables.passes(ip_address(text).packed)
        )
