"""Sends test frames to the other members, and collects what each of them has received.

Every member runs this at the same time. Four times a second it sends one frame of each kind. Its HELLO holds its whole report, so in the
end every member knows what all have received. The frames use the virtual MAC of VHID 0, which no group can have, so they disturb none.
"""

__all__ = ["exchange", "interface_ioctl"]

import contextlib
import fcntl
import json
import socket
import struct
import sys
import time
from typing import Any, Self

from carp_common.frames import (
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
_VIRTUAL_MAC = "00:00:5e:00:01:00"
_NO_GROUP = bytes([0x21, 0, 0, 0, 0, 0, 0, 0])
"""The beginning of an advert of VHID 0, which other programs ignore."""
_MARK = b'{"kubecarp-doctor":'
_EVERY_S = 0.25
_QUESTIONS = 3
"""Questions for the address that no other host may answer before this one announces it."""
_FRAME_LIMIT = 1 << 16
_MOST_MEMBERS, _MOST_USERS = 48, 4
"""So that a report fits into one frame."""
_UDP_PROTOCOL, _IP_HEADER, _UDP_HEADER = 17, 20, struct.Struct("!HHHH")
_ETHERNET = 14
_SPANNING_TREE = b"\x42\x42\x03"
_SPANNING_TREE_MAC = bytes.fromhex("0180c2000000")
_IPV4, _ARP_REPLY = b"\x08\x00", b"\x00\x02"
# Where the fields are in a frame:
_ETHERTYPE = slice(12, 14)
_IP_SOURCE = slice(26, 30)
_VHID = _ETHERNET + _IP_HEADER + 1
_ARP_OPERATION, _ARP_SENDER_MAC, _ARP_SENDER = slice(20, 22), slice(22, 28), slice(28, 32)
_SIOCGIFMTU = 0x8921  # linux/sockios.h
_ETH_P_ALL = 0x0003  # linux/if_ether.h


def interface_ioctl(name: str, what: int) -> bytes:
    """The union in a ``struct ifreq`` (netdevice(7)) after the ioctl ``what``. Raises OSError."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        return fcntl.ioctl(any_socket.fileno(), what, struct.pack("40s", name.encode()))[16:]


def exchange(
    interface: str, source: str, address: str, vhid: int, *, wait_s: float, test_s: float
) -> list[Report]:
    """Test for ``test_s`` after the last member has appeared. Returns the reports of all members, the own one first.

    ``source`` is the IPv4 address of ``interface``. ``address`` is announced to the members if no host has it; it may be empty. If no other
    member appears within ``wait_s``, the own report is all there is. Raises OSError.
    """
    with _Exchange(interface, source, address, vhid) as members:
        end_s = time.monotonic() + wait_s
        while (now := time.monotonic()) < end_s:
            if members.appeared_s is not None:
                end_s = members.appeared_s + test_s
            members.send()
            members.receive_until(now + _EVERY_S)
        reports = list(members.reports.values())
        reports[0].vhids_in_use = [user.to_json() for user in members.vhid_users.in_use(now)]
        return reports


def _is_local(address: str) -> bool:
    """Whether an interface of this host has the address."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        try:
            any_socket.bind((address, 0))
        except OSError:
            return False
        return True


class _Exchange:
    def __init__(self, interface: str, source: str, address: str, vhid: int) -> None:
        self.appeared_s: float | None = None
        """When the last new member appeared."""
        self.vhid_users = VhidUsers()
        self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
        attach(self._socket, doctor_filter(PORT))
        self._socket.bind((interface, _ETH_P_ALL))
        mac = mac_from_bytes(self._socket.getsockname()[4])
        index = socket.if_nametoindex(interface)
        # A NIC drops frames to MACs that no program has asked for.
        for wanted in (mac_to_bytes(_VIRTUAL_MAC), *GROUP_MACS, _SPANNING_TREE_MAC):
            receive_mac(self._socket, index, wanted)
        mtu = int.from_bytes(interface_ioctl(interface, _SIOCGIFMTU)[:4], sys.byteorder)
        self._own = Report(mac, socket.gethostname(), source, mtu)
        self.reports = {mac: self._own}
        self._address, self._vhid = address, vhid
        self._asked = 0
        """How often this host has asked whether another one has the address."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()

    def send(self) -> None:
        """One frame of each kind."""
        own = self._own
        self._asked += 1
        own.has_address = _is_local(self._address)
        own.announces = bool(self._address) and not own.owner and self._asked > _QUESTIONS
        self._datagram(
            own.mac,
            BROADCAST_MAC,
            "255.255.255.255",
            self._text(FrameKind.HELLO, **own.to_json(), time=time.time()),
        )
        self._datagram(
            _VIRTUAL_MAC, BROADCAST_MAC, "255.255.255.255", self._text(FrameKind.FROM_VIRTUAL_MAC)
        )
        multicast = _NO_GROUP + self._text(FrameKind.MULTICAST)
        self._put(
            ipv4_frame(
                (GROUP_MAC_IPV4, mac_to_bytes(own.mac)),
                own.source,
                str(GROUP_IPV4),
                PROTOCOL_CARP,
                multicast,
            )
        )
        if self._address:
            self._put(arp_request(own.mac, "0.0.0.0", self._address))
        for other in [one for one in self.reports.values() if one is not own]:
            macs = mac_to_bytes(other.mac), mac_to_bytes(own.mac)
            self._put(
                ipv4_frame(
                    macs,
                    own.source,
                    other.source,
                    PROTOCOL_CARP,
                    _NO_GROUP + self._text(FrameKind.UNICAST),
                )
            )
            text = self._text(FrameKind.LARGE)
            self._datagram(
                own.mac,
                other.mac,
                other.source,
                text + bytes(own.mtu - _IP_HEADER - _UDP_HEADER.size - len(text)),
            )
            if own.announces:  # to members only, because clients would send their packets here
                self._put(
                    arp_request(own.mac, self._address, self._address, other.mac)
                    + self._text(FrameKind.ANNOUNCEMENT)
                )

    def receive_until(self, until_s: float) -> None:
        """Note what arrives."""
        while (left_s := until_s - time.monotonic()) > 0:
            self._socket.settimeout(left_s)
            try:
                frame = self._socket.recv(_FRAME_LIMIT)
            except TimeoutError:
                return
            self._receive_untrusted(frame)

    def _receive_untrusted(self, frame: bytes) -> None:
        place = frame.find(_MARK)  # Each kind of test frame has other headers before its message.
        if place < 0:
            self._note_others(frame)
            return
        try:
            message, _ = json.JSONDecoder().raw_decode(frame[place:].decode(errors="replace"))
            kind = FrameKind(message["kind"])
            mac = mac_from_bytes(mac_to_bytes(message["mac"])[:6])
            report = (
                Report.of_json_untrusted(message, time.time()) if kind is FrameKind.HELLO else None
            )
        except (AttributeError, KeyError, OverflowError, RecursionError, TypeError, ValueError):
            return
        is_new = mac not in self.reports
        if mac == self._own.mac or (is_new and len(self.reports) >= _MOST_MEMBERS):
            return
        if report:
            if is_new:  # The test goes on for its whole time after the last member has appeared.
                self.appeared_s = time.monotonic()
            self.reports[mac] = report
        if kind is FrameKind.FROM_VIRTUAL_MAC:
            self._datagram(
                self._own.mac,
                _VIRTUAL_MAC,
                "255.255.255.255",
                self._text(FrameKind.TO_VIRTUAL_MAC, to=mac),
            )
        # All members use the same virtual MAC, so an answer names the member that it is for.
        is_for_another = kind is FrameKind.TO_VIRTUAL_MAC and message.get("to") != self._own.mac
        if not is_for_another:
            self._own.received.setdefault(kind, set()).add(mac)

    def _note_others(self, frame: bytes) -> None:
        """Spanning tree, the VHID or VRID in use, and another host that has the address."""
        own = self._own
        with contextlib.suppress(BadPacket):
            if isinstance(advert := decode_frame_untrusted(frame), ReceivedAdvert):
                self.vhid_users.receive_untrusted(advert, time.monotonic())
        if frame[_ETHERNET : _ETHERNET + 3] == _SPANNING_TREE:
            own.spanning_tree = True
        elif (
            frame[_ETHERTYPE] == _IPV4 and len(frame) > _VHID
        ):  # Besides our own port, the socket's filter passes only CARP and VRRP.
            if frame[_VHID] == self._vhid and len(own.vhid_users) < _MOST_USERS:
                own.vhid_users.add(socket.inet_ntoa(frame[_IP_SOURCE]))
        # The filter also passes ARP and adverts over IPv6. Those adverts have 112 where ARP has its operation, so they never match.
        elif (
            self._address
            and frame[_ARP_OPERATION] == _ARP_REPLY
            and frame[_ARP_SENDER] == socket.inet_aton(self._address)
        ):
            # A member or a virtual MAC may be the group itself. Any other host should not have the address, so it stays on record.
            knows_no_stranger = own.owner in ("", *self.reports) or own.owner.startswith(
                VIRTUAL_MACS
            )
            if knows_no_stranger:
                own.owner = mac_from_bytes(frame[_ARP_SENDER_MAC])

    def _text(self, kind: FrameKind, **fields: Any) -> bytes:
        return json.dumps(
            {"kubecarp-doctor": 1, "kind": kind, "mac": self._own.mac, **fields},
            separators=(",", ":"),
        ).encode()

    def _datagram(self, source_mac: str, mac: str, ip: str, payload: bytes) -> None:
        header = _UDP_HEADER.pack(PORT, PORT, _UDP_HEADER.size + len(payload), 0)
        self._put(
            ipv4_frame(
                (mac_to_bytes(mac), mac_to_bytes(source_mac)),
                self._own.source,
                ip,
                _UDP_PROTOCOL,
                header + payload,
            )
        )

    def _put(self, frame: bytes) -> None:
        self._socket.send(frame)
