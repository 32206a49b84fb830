"""Exchanges the test frames of ``carp-sidecar doctor``, and collects what each host has received.

All members run this at the same time. Four times a second, each sends one frame of each
``FrameKind``. The ``HELLO`` frame carries the sender's whole report, so in the end every member
knows what all the others have received.

The test uses the virtual MAC of VHID 0. No group can have that VHID, so the test disturbs no
running group.
"""

import contextlib
import fcntl
import json
import socket
import struct
import sys
import time
from typing import Any, Self

from carp_common.kernel.frames import (
    BROADCAST_MAC,
    GROUP_IPV4,
    GROUP_MAC_IPV4,
    PROTOCOL_CARP,
    ReceivedAdvert,
    arp_request,
    decode_frame_untrusted,
    ipv4_frame,
    mac_from_bytes,
    mac_to_bytes,
)
from carp_protocol.errors import BadPacket
from carp_sidecar.doctor.diagnosis import VIRTUAL_MACS, FrameKind, Report
from carp_sidecar.host.vhid_users import VhidUsers
from carp_sidecar.kernel.socket_options import attach, doctor_filter, receive_mac
from carp_sidecar.packets.sockets import GROUP_MACS

PORT = 9114
_BROADCAST_IP = "255.255.255.255"
_VIRTUAL_MAC = "00:00:5e:00:01:00"
_VHID_0_HEADER = bytes([0x21, 0, 0, 0, 0, 0, 0, 0])
"""The beginning of a CARP advert with VHID 0, which other programs ignore."""
_MESSAGE_PREFIX = b'{"kubecarp-doctor":'
_INTERVAL_S = 0.25
_ARP_PROBES = 3
"""How many ARP probes for the address must go unanswered before we announce it."""
_MAX_FRAME_BYTES = 1 << 16

# With these limits, a report fits into one frame.
_MAX_MEMBERS = 48
_MAX_VHID_USERS = 4
_UDP_PROTOCOL = 17
_IP_HEADER_BYTES = 20
_UDP_HEADER = struct.Struct("!HHHH")
_ETHERNET_HEADER_BYTES = 14
_SPANNING_TREE = b"\x42\x42\x03"
_SPANNING_TREE_MAC = bytes.fromhex("0180c2000000")
_IPV4 = b"\x08\x00"
_ARP_REPLY = b"\x00\x02"
# The positions of fields in a frame.
_ETHERTYPE = slice(12, 14)
_IP_SOURCE = slice(26, 30)
_VHID_AT = _ETHERNET_HEADER_BYTES + _IP_HEADER_BYTES + 1
_ARP_OPERATION = slice(20, 22)
_ARP_SENDER_MAC = slice(22, 28)
_ARP_SENDER = slice(28, 32)
_SIOCGIFMTU = 0x8921  # linux/sockios.h
_ETH_P_ALL = 0x0003  # linux/if_ether.h


def interface_ioctl(name: str, what: int) -> bytes:
    """Run the ioctl ``what`` on an interface, and return the union of its ``struct ifreq``.

    See netdevice(7). Raises OSError.
    """
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        return fcntl.ioctl(sock.fileno(), what, struct.pack("40s", name.encode()))[16:]


def exchange(
    interface: str, source: str, address: str, vhid: int, *, wait_s: float, test_s: float
) -> list[Report]:
    """Run the test, and return the reports of all members, beginning with our own.

    The test ends ``test_s`` seconds after the last member has appeared. If no other member appears
    within ``wait_s``, only our own report is returned.

    ``source`` is the IPv4 address of ``interface``. ``address`` is the group's address, which is
    announced to the members if no host has it. It may be empty. Raises OSError.
    """
    with _Exchange(interface, source, address, vhid) as test:
        end_s = time.monotonic() + wait_s
        while (now := time.monotonic()) < end_s:
            if test.appeared_s is not None:
                end_s = test.appeared_s + test_s
            test.send()
            test.receive_until(now + _INTERVAL_S)
        reports = list(test.reports.values())
        reports[0].vhids_in_use = [user.to_json() for user in test.vhid_users.in_use(now)]
        return reports


def _is_local(address: str) -> bool:
    """Return whether an interface of this host has the address."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        try:
            sock.bind((address, 0))
        except OSError:
            return False
        return True


class _Exchange:
    """The packet socket and the reports of one running test."""

    def __init__(self, interface: str, source: str, address: str, vhid: int) -> None:
        self.appeared_s: float | None = None
        """When the most recent new member appeared, by the monotonic clock."""
        self.vhid_users = VhidUsers()
        self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
        attach(self._socket, doctor_filter(PORT))
        self._socket.bind((interface, _ETH_P_ALL))
        mac = mac_from_bytes(self._socket.getsockname()[4])
        index = socket.if_nametoindex(interface)
        # A NIC drops frames to MACs that no program has asked for.
        for extra_mac in (mac_to_bytes(_VIRTUAL_MAC), *GROUP_MACS, _SPANNING_TREE_MAC):
            receive_mac(self._socket, index, extra_mac)
        mtu = int.from_bytes(interface_ioctl(interface, _SIOCGIFMTU)[:4], sys.byteorder)
        self._own = Report(mac, socket.gethostname(), source, mtu)
        self.reports = {mac: self._own}
        self._address = address
        self._vhid = vhid
        self._rounds = 0
        """How many rounds of frames were sent. Each includes an ARP probe for the address."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()

    def send(self) -> None:
        """Send one round of test frames."""
        own = self._own
        self._rounds += 1
        own.has_address = _is_local(self._address)
        own.announces = bool(self._address) and not own.owner and self._rounds > _ARP_PROBES
        hello = self._message(FrameKind.HELLO, **own.to_json(), time=time.time())
        self._send_udp(own.mac, BROADCAST_MAC, _BROADCAST_IP, hello)
        from_virtual_mac = self._message(FrameKind.FROM_VIRTUAL_MAC)
        self._send_udp(_VIRTUAL_MAC, BROADCAST_MAC, _BROADCAST_IP, from_virtual_mac)
        self._send_advert(FrameKind.MULTICAST, GROUP_MAC_IPV4, str(GROUP_IPV4))
        if self._address:
            self._socket.send(arp_request(own.mac, "0.0.0.0", self._address))
        for other in self.reports.values():
            if other is not own:
                self._send_to_member(other)

    def _send_to_member(self, other: Report) -> None:
        own = self._own
        self._send_advert(FrameKind.UNICAST, mac_to_bytes(other.mac), other.source)
        large = self._message(FrameKind.LARGE)
        padding = bytes(own.mtu - _IP_HEADER_BYTES - _UDP_HEADER.size - len(large))
        self._send_udp(own.mac, other.mac, other.source, large + padding)
        if own.announces:
            # The gratuitous ARP is unicast, because a broadcast would attract clients to this host.
            announcement = arp_request(own.mac, self._address, self._address, other.mac)
            self._socket.send(announcement + self._message(FrameKind.ANNOUNCEMENT))

    def receive_until(self, until_s: float) -> None:
        """Process received frames until the monotonic time ``until_s``."""
        while (remaining_s := until_s - time.monotonic()) > 0:
            self._socket.settimeout(remaining_s)
            try:
                frame = self._socket.recv(_MAX_FRAME_BYTES)
            except TimeoutError:
                return
            self._receive_untrusted(frame)

    def _receive_untrusted(self, frame: bytes) -> None:
        # We search for the message, because each kind of test frame has different headers before
        # it.
        offset = frame.find(_MESSAGE_PREFIX)
        if offset < 0:
            self._observe_other_traffic(frame)
            return
        try:
            message, _ = json.JSONDecoder().raw_decode(frame[offset:].decode(errors="replace"))
            kind = FrameKind(message["kind"])
            mac = mac_from_bytes(mac_to_bytes(message["mac"])[:6])
            report = (
                Report.of_json_untrusted(message, time.time()) if kind is FrameKind.HELLO else None
            )
        except (AttributeError, KeyError, OverflowError, RecursionError, TypeError, ValueError):
            return
        is_new = mac not in self.reports
        if mac == self._own.mac or (is_new and len(self.reports) >= _MAX_MEMBERS):
            return
        if report:
            if is_new:  # A new member extends the test.
                self.appeared_s = time.monotonic()
            self.reports[mac] = report
        if kind is FrameKind.FROM_VIRTUAL_MAC:
            reply = self._message(FrameKind.TO_VIRTUAL_MAC, to=mac)
            self._send_udp(self._own.mac, _VIRTUAL_MAC, _BROADCAST_IP, reply)
        # All members use the same virtual MAC, so a reply names the member that it is for.
        is_for_another = kind is FrameKind.TO_VIRTUAL_MAC and message.get("to") != self._own.mac
        if not is_for_another:
            self._own.received.setdefault(kind, set()).add(mac)

    def _observe_other_traffic(self, frame: bytes) -> None:
        """Look for spanning tree, for VHIDs in use, and for another host that has the address."""
        own = self._own
        with contextlib.suppress(BadPacket):
            if isinstance(advert := decode_frame_untrusted(frame), ReceivedAdvert):
                self.vhid_users.receive_untrusted(advert, time.monotonic())
        if frame[_ETHERNET_HEADER_BYTES : _ETHERNET_HEADER_BYTES + 3] == _SPANNING_TREE:
            own.spanning_tree = True
        elif frame[_ETHERTYPE] == _IPV4 and len(frame) > _VHID_AT:
            # Apart from datagrams to our own UDP port, the only IPv4 packets that pass the filter
            # are CARP and VRRP.
            if frame[_VHID_AT] == self._vhid and len(own.vhid_users) < _MAX_VHID_USERS:
                own.vhid_users.add(socket.inet_ntoa(frame[_IP_SOURCE]))
        # The filter also passes ARP, and adverts over IPv6. Those adverts have the protocol number
        # 112 at the offset of the ARP operation, so they never match here.
        elif (
            self._address
            and frame[_ARP_OPERATION] == _ARP_REPLY
            and frame[_ARP_SENDER] == socket.inet_aton(self._address)
        ):
            # ``owner`` stores one MAC that answers for the address. A member or a virtual MAC is
            # harmless, because the group itself may be running. Any other MAC is a conflict, so
            # once we have stored one, we keep it.
            is_virtual = own.owner.startswith(VIRTUAL_MACS)
            if is_virtual or own.owner in ("", *self.reports):
                own.owner = mac_from_bytes(frame[_ARP_SENDER_MAC])

    def _message(self, kind: FrameKind, **fields: Any) -> bytes:
        message = {"kubecarp-doctor": 1, "kind": kind, "mac": self._own.mac, **fields}
        return json.dumps(message, separators=(",", ":")).encode()

    def _send_udp(self, source_mac: str, mac: str, ip: str, payload: bytes) -> None:
        datagram = _UDP_HEADER.pack(PORT, PORT, _UDP_HEADER.size + len(payload), 0) + payload
        macs = (mac_to_bytes(mac), mac_to_bytes(source_mac))
        self._socket.send(ipv4_frame(macs, self._own.source, ip, _UDP_PROTOCOL, datagram))

    def _send_advert(self, kind: FrameKind, mac: bytes, ip: str) -> None:
        macs = (mac, mac_to_bytes(self._own.mac))
        advert = _VHID_0_HEADER + self._message(kind)
        self._socket.send(ipv4_frame(macs, self._own.source, ip, PROTOCOL_CARP, advert))
