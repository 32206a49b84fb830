"""Sends pings and the second kind of question to a silent host, and collects the answers.

Nothing here waits.
"""

__all__ = ["NeighborProbes", "Pings", "Reply"]

import contextlib
import errno
import os
import socket
import struct
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from carp_common.kernel.socket_buffers import enlarge_buffers
from carp_detour.kernel.probe_rules import BOTH_WAYS, HAS_CLAIMS, ON_LINK_TTL
from carp_detour.plan import claims
from carp_detour.plan.probe_tracker import PATH_PROBE, PROBE_ACK, RING_PROBE, Probe
from carp_protocol.packet import checksum

_ECHO = struct.Struct(f"!BxH4s16x4s8s4s{claims.CLAIMS_BYTES}s")
"""The type, the checksum, the identifier with the sequence number, and the data that ``call_rules``
describes.
"""
_TOKEN_BYTES = 8
_KUBELET_PORT = 10250
_REQUEST4 = 8
_REPLY4 = 0
_REQUEST6 = 128
_REPLY6 = 129
_SOLICITATION = 135
_ADVERTISEMENT = 136
_SOL_RAW = 255
_ICMP_FILTER = 1
_ETH_P_ARP = 0x0806
_ARP_REQUEST, _ARP_REPLY = (
    struct.pack("!HHBBH", 1, 0x0800, 6, 4, operation) for operation in (1, 2)
)
_BUFFER_BYTES = 4 << 20
"""Pings for a dead host wait in the send buffer for 3 s.

They must leave room for those to the living.
"""
_READ_AT_ONCE = 8192


class Reply(NamedTuple):
    call: Probe
    is_answered: bool
    claims: claims.Claims


class Pings:
    """Each call gets a random token, by which we recognise its replies."""

    def __init__(self) -> None:
        self._sockets: dict[tuple[socket.AddressFamily, str], socket.socket] = {}
        """By the source of their calls."""
        self._requests: dict[Probe, tuple[socket.socket, bytes]] = {}
        self._calls: dict[bytes, Probe] = {}
        """By token."""
        self._sources: list[str] = []
        self.problem = ""

    def send_from(self, sources: list[str]) -> None:
        """The rules know this node by these addresses. The kernel might prefer a temporary one."""
        if sources != self._sources:
            for channel in self._sockets.values():
                channel.close()
            self._sources = sources
            self._sockets = {}
            self._requests = {}
            self._calls = {}

    def send(self, addresses: Iterable[str], word: bytes = RING_PROBE, source: str = "") -> None:
        for address in addresses:
            call = Probe(address, word, source)
            try:
                channel, request = self._requests.get(call) or self._prepare(call)
                channel.sendto(request, (address, 0))
            except OSError as error:  # A missing route is the same as no answer.
                if call not in self._requests and not source:
                    self.problem = (
                        f"{address} cannot be pinged: {error.strerror or error}; check the "
                        "address and the capability NET_RAW"
                    )

    def replies_untrusted(self) -> list[Reply]:
        """To the calls that have come back since the last time."""
        packets = (
            packet
            for channel in self._sockets.values()
            for packet in _waiting(channel)
            if len(packet) >= _ECHO.size
        )
        replies = []
        for packet in packets:
            # IPv4 has its header in front.
            *_, word, token, mark, claimed = _ECHO.unpack(packet[-_ECHO.size :])
            if call := self._calls.get(token):
                replies.append(
                    Reply(
                        call,
                        word == PROBE_ACK,
                        claims.decode_untrusted(claimed)
                        if mark == HAS_CLAIMS
                        else claims.EVERYTHING,
                    )
                )
        return replies

    def keep_only(self, addresses: set[str]) -> None:
        self._requests = {
            call: request for call, request in self._requests.items() if call.address in addresses
        }
        self._calls = {
            token: call for token, call in self._calls.items() if call.address in addresses
        }
        self.problem = ""

    def _prepare(self, call: Probe) -> tuple[socket.socket, bytes]:
        family = _family(call.address)
        # A Node may have any text as its address, and sendto would ask DNS for it.
        socket.inet_pton(family, call.address)
        if (family, call.source) not in self._sockets:
            self._sockets[family, call.source] = self._open(family, call.source)
        kind = _REQUEST6 if family == socket.AF_INET6 else _REQUEST4
        token = os.urandom(_TOKEN_BYTES)
        data = token, call.word, token, BOTH_WAYS if call.word == PATH_PROBE else b"", b""
        echo_checksum = checksum(_ECHO.pack(kind, 0, *data))  # The kernel corrects that of IPv6.
        self._calls[token] = call
        self._requests[call] = (
            self._sockets[family, call.source],
            _ECHO.pack(kind, echo_checksum, *data),
        )
        return self._requests[call]

    def _open(self, family: socket.AddressFamily, source: str) -> socket.socket:
        with contextlib.ExitStack() as on_error:
            channel = on_error.enter_context(
                _icmp_socket(family, _REPLY6 if family == socket.AF_INET6 else _REPLY4)
            )
            if source:
                channel.bind((source, 0))
            for own in () if source else self._sources:
                # It is of the other IP version, or a router translates it.
                with contextlib.suppress(OSError):
                    socket.inet_pton(family, own)
                    channel.bind((own, 0))
            on_error.pop_all()
        return channel


class NeighborProbes:
    """Some switches shut down a port that sends many ARP requests, so these questions are only for
    hosts that ignore pings.

    ARP and neighbor discovery pass every firewall, but no router. A host behind one is asked at the
    port of its kubelet instead.
    """

    def __init__(self) -> None:
        self._by_device: dict[str, socket.socket] = {}
        self._discovery: socket.socket | None = None
        self._asked: dict[bytes, str] = {}
        self._knocks: dict[str, socket.socket] = {}

    def ask(self, address: str) -> bool:
        """Whether the question has left."""
        try:
            is_neighbor = self._solicit(address) if ":" in address else self._request(address)
            return is_neighbor or self._knock(address)
        except OSError:
            return False

    def answers_untrusted(self) -> list[str]:
        """The addresses that have answered since the last call."""
        senders = [
            packet[14:18]
            for channel in self._by_device.values()
            for packet in _waiting(channel)
            if packet.startswith(_ARP_REPLY)
        ]
        if self._discovery:
            senders += [packet[8:24] for packet in _waiting(self._discovery)]
        neighbors = [self._asked[sender] for sender in senders if sender in self._asked]
        return neighbors + [
            address for address, channel in self._knocks.items() if _has_answer(channel)
        ]

    def close(self) -> None:
        """The next question opens the sockets again."""
        for channel in filter(
            None, [*self._by_device.values(), *self._knocks.values(), self._discovery]
        ):
            channel.close()
        self._by_device = {}
        self._discovery = None
        self._asked = {}
        self._knocks = {}

    def _knock(self, address: str) -> bool:
        if address in self._knocks:
            self._knocks.pop(address).close()
        channel = self._knocks[address] = socket.socket(
            _family(address), socket.SOCK_STREAM | socket.SOCK_NONBLOCK
        )
        return channel.connect_ex((address, _KUBELET_PORT)) == errno.EINPROGRESS

    def _request(self, address: str) -> bool:
        # Our pings keep an entry for each neighbor in this table. 0x1 is Ethernet.
        devices = [row[5] for row in _rows("/proc/net/arp") if row[:2] == [address, "0x1"]]
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as unused:
            unused.connect((address, 9))  # This sends nothing, but the kernel chooses our address.
            source = socket.inet_aton(unused.getsockname()[0])
            target = socket.inet_aton(address)
        self._asked[target] = address
        # The devices of groups are left out, because a frame from a virtual MAC would draw the
        # group's traffic here.
        devices = [device for device in devices if not device.startswith("carp")]
        for device in devices:
            if device not in self._by_device:
                self._by_device[device] = socket.socket(
                    socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK
                )
            channel = self._by_device[device]
            channel.bind((device, _ETH_P_ARP))
            own_mac = channel.getsockname()[4]
            channel.sendto(
                _ARP_REQUEST + own_mac + source + bytes(6) + target,
                (device, _ETH_P_ARP, 0, 0, b"\xff" * 6),
            )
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


def _has_answer(channel: socket.socket) -> bool:
    """A host that refuses the connection lives too."""
    if error := channel.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
        return error == errno.ECONNREFUSED
    try:
        return bool(channel.getpeername())
    except OSError:
        return False


def _family(address: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def _icmp_socket(family: socket.AddressFamily, received: int) -> socket.socket:
    """A socket that receives one type of message. Its filter has a bit for each other type."""
    words = [0xFFFFFFFF] * 8
    words[received // 32] ^= 1 << received % 32
    if family == socket.AF_INET:
        channel = socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMP)
        channel.setsockopt(_SOL_RAW, _ICMP_FILTER, struct.pack("=I", words[0]))
        channel.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, ON_LINK_TTL)
    else:
        channel = socket.socket(
            family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMPV6
        )
        channel.setsockopt(socket.IPPROTO_ICMPV6, _ICMP_FILTER, struct.pack("=8I", *words))
        # Neighbor discovery needs it too.
        channel.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS, ON_LINK_TTL)
    enlarge_buffers(channel, receive=_BUFFER_BYTES, send=_BUFFER_BYTES)
    return channel


def _waiting(channel: socket.socket) -> Iterator[bytes]:
    for _ in range(_READ_AT_ONCE):
        try:
            yield channel.recv(256)
        except OSError:
            return


def _rows(path: str) -> list[list[str]]:
    return [line.split() for line in os.fsdecode(Path(path).read_bytes()).splitlines()]
