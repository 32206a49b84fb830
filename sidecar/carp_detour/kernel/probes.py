"""Sends pings, ARP requests and neighbor solicitations, and collects the answers. Nothing here waits."""

__all__ = ["Neighbors", "Pings"]

import contextlib
import os
import socket
import struct
from collections.abc import Iterable, Iterator
from pathlib import Path

from carp_detour.kernel.call_rules import ON_LINK_TTL
from carp_detour.plan.calls import ANSWER, RING, Call
from carp_sidecar.kernel.socket_options import widen

_ECHO = struct.Struct("!BxH4s16x4s8s")  # type, checksum, identifier with sequence number, room for the rules, call, token
_TOKEN_BYTES, _ENDING = 8, slice(-12, None)
_REQUEST4, _REPLY4, _REQUEST6, _REPLY6, _SOLICITATION, _ADVERTISEMENT = 8, 0, 128, 129, 135, 136
_SOL_RAW, _ICMP_FILTER = 255, 1
_ETH_P_ARP = 0x0806
_ARP_REQUEST, _ARP_REPLY = (struct.pack("!HHBBH", 1, 0x0800, 6, 4, operation) for operation in (1, 2))
_BUFFER_BYTES = 4 << 20
"""Pings for a dead host wait in the send buffer for 3 s. They must leave room for those to the living."""
_READ_AT_ONCE = 8192


class Pings:
    """Each call gets a random token, by which we recognise its replies."""

    def __init__(self) -> None:
        self._sockets: dict[socket.AddressFamily, socket.socket] = {}
        self._requests: dict[tuple[str, bytes], tuple[socket.socket, bytes]] = {}
        self._replies: dict[bytes, tuple[Call, bool]] = {}
        """By the ending of the packet."""
        self._sources: list[str] = []
        self.problem = ""

    def send_from(self, sources: list[str]) -> None:
        """The rules know this node by these addresses. The kernel might prefer a temporary one."""
        if sources != self._sources:
            for channel in self._sockets.values():
                channel.close()
            self._sources, self._sockets, self._requests, self._replies = sources, {}, {}, {}

    def send(self, addresses: Iterable[str], word: bytes = RING) -> None:
        for address in addresses:
            try:
                channel, request = self._requests.get((address, word)) or self._prepare(Call(address, word))
                channel.sendto(request, (address, 0))
            except OSError as error:  # A missing route is the same as no answer.
                if (address, word) not in self._requests:
                    self.problem = f"{address} cannot be pinged: {error.strerror or error}; check the address and the capability NET_RAW"

    def replies_untrusted(self) -> list[tuple[Call, bool]]:
        """The calls that have come back since the last time, and whether each has the answer."""
        packets = (packet for channel in self._sockets.values() for packet in _waiting(channel))
        return [reply for packet in packets if (reply := self._replies.get(packet[_ENDING]))]

    def keep_only(self, addresses: set[str]) -> None:
        self._requests = {call: request for call, request in self._requests.items() if call[0] in addresses}
        self._replies = {ending: reply for ending, reply in self._replies.items() if reply[0].address in addresses}
        self.problem = ""

    def _prepare(self, call: Call) -> tuple[socket.socket, bytes]:
        family, kind, reply = (socket.AF_INET6, _REQUEST6, _REPLY6) if ":" in call.address else (socket.AF_INET, _REQUEST4, _REPLY4)
        socket.inet_pton(family, call.address)  # A Node may have any text as its address, and sendto would ask DNS for it.
        if family not in self._sockets:
            self._sockets[family] = _icmp_socket(family, reply)
            for source in self._sources:
                with contextlib.suppress(OSError):  # It is of the other IP version, or a router translates it.
                    socket.inet_pton(family, source)
                    self._sockets[family].bind((source, 0))
        token = os.urandom(_TOKEN_BYTES)
        # The checksum of ``carp_protocol.packet`` would load dataclasses and all that it needs. The kernel corrects that of IPv6.
        checksum = -int.from_bytes(_ECHO.pack(kind, 0, token, call.word, token)) % 0xFFFF
        self._replies |= {call.word + token: (call, False), ANSWER + token: (call, True)}
        self._requests[call] = self._sockets[family], _ECHO.pack(kind, checksum, token, call.word, token)
        return self._requests[call]


class Neighbors:
    """Some switches shut down a port that sends many ARP requests, so these questions are only for hosts that ignore pings."""

    def __init__(self) -> None:
        self._by_device: dict[str, socket.socket] = {}
        self._discovery: socket.socket | None = None
        self._asked: dict[bytes, str] = {}

    def ask(self, address: str) -> bool:
        """Whether the question has left."""
        try:
            return self._solicit(address) if ":" in address else self._request(address)
        except OSError:
            return False

    def answers_untrusted(self) -> list[str]:
        """The addresses that have answered since the last call."""
        senders = [packet[14:18] for channel in self._by_device.values() for packet in _waiting(channel) if packet.startswith(_ARP_REPLY)]
        if self._discovery:
            senders += [packet[8:24] for packet in _waiting(self._discovery)]
        return [self._asked[sender] for sender in senders if sender in self._asked]

    def close(self) -> None:
        """The next question opens the sockets again."""
        for channel in filter(None, [*self._by_device.values(), self._discovery]):
            channel.close()
        self._by_device, self._discovery, self._asked = {}, None, {}

    def _request(self, address: str) -> bool:
        # Our pings keep an entry for each neighbor in this table. 0x1 is Ethernet.
        devices = [row[5] for row in _rows("/proc/net/arp") if row[:2] == [address, "0x1"]]
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as unused:
            unused.connect((address, 9))  # This sends nothing, but the kernel chooses our address.
            source, target = socket.inet_aton(unused.getsockname()[0]), socket.inet_aton(address)
        self._asked[target] = address
        # The devices of groups are left out, because a frame from a virtual MAC would draw the group's traffic here.
        devices = [device for device in devices if not device.startswith("carp")]
        for device in devices:
            if device not in self._by_device:
                self._by_device[device] = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
            channel = self._by_device[device]
            channel.bind((device, _ETH_P_ARP))
            own_mac = channel.getsockname()[4]
            channel.sendto(_ARP_REQUEST + own_mac + source + bytes(6) + target, (device, _ETH_P_ARP, 0, 0, b"\xff" * 6))
        return bool(devices)

    def _solicit(self, address: str) -> bool:
        target = socket.inet_pton(socket.AF_INET6, address)
        subnets = ((int(row[0], 16), int(row[2], 16)) for row in _rows("/proc/net/if_inet6"))
        if all((own ^ int.from_bytes(target)) >> (128 - length) for own, length in subnets):
            return False
        if self._discovery is None:
            self._discovery = _icmp_socket(socket.AF_INET6, _ADVERTISEMENT)
        self._asked[target] = address
        self._discovery.sendto(struct.pack("!B7x16s", _SOLICITATION, target), (address, 0))
        return True


def _icmp_socket(family: socket.AddressFamily, received: int) -> socket.socket:
    """A socket that receives one type of message. Its filter has a bit for each other type."""
    words = [0xFFFFFFFF] * 8
    words[received // 32] ^= 1 << received % 32
    if family == socket.AF_INET:
        channel = socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMP)
        channel.setsockopt(_SOL_RAW, _ICMP_FILTER, struct.pack("=I", words[0]))
        channel.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, ON_LINK_TTL)
    else:
        channel = socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMPV6)
        channel.setsockopt(socket.IPPROTO_ICMPV6, _ICMP_FILTER, struct.pack("=8I", *words))
        channel.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS, ON_LINK_TTL)  # Neighbor discovery needs it too.
    widen(channel, receive=_BUFFER_BYTES, send=_BUFFER_BYTES)
    return channel


def _waiting(channel: socket.socket) -> Iterator[bytes]:
    for _ in range(_READ_AT_ONCE):
        try:
            yield channel.recv(128)
        except OSError:
            return


def _rows(path: str) -> list[list[str]]:
    return [line.split() for line in os.fsdecode(Path(path).read_bytes()).splitlines()]
