"""Encodes and decodes Ethernet frames with CARP adverts, ARP or IPv6 neighbor discovery.

This module does no I/O. An advert is the periodic packet of a CARP master. For an advert, the
module validates only the Ethernet and IP headers, and ``carp_protocol`` validates the TTL and the
payload.

The parsers raise ``BadPacket``. The ``GROUP_`` constants are CARP's multicast destinations.
"""

import struct
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address
from socket import AF_INET, AF_INET6, inet_ntop, inet_pton  # ten times faster than ipaddress
from typing import NamedTuple

from carp_protocol.errors import BadPacket
from carp_protocol.packets.header import checksum

BROADCAST_MAC = "ff:ff:ff:ff:ff:ff"
PROTOCOL_CARP = 112  # shared with VRRP
GROUP_IPV4 = IPv4Address("224.0.0.18")
GROUP_IPV6 = IPv6Address("ff02::12")
GROUP_MAC_IPV4 = bytes.fromhex("01005e000012")
GROUP_MAC_IPV6 = bytes.fromhex("333300000012")
ALL_NODES = IPv6Address("ff02::1")
ALL_NODES_MAC = bytes.fromhex("333300000001")
HOP_LIMIT = 255  # proves that the packet crossed no router (carp(4), RFC 4861)
LOW_DELAY = 0x10  # IPv4 TOS that OpenBSD, NetBSD and ucarp send
DONT_FRAGMENT = 0x4000

_ETHERNET = struct.Struct("!6s6sH")
_GROUP_BIT = 0x01  # in the first byte of a multicast or broadcast MAC
_ETHERTYPE_IPV4 = 0x0800
_ETHERTYPE_ARP = 0x0806
_ETHERTYPE_IPV6 = 0x86DD
_IPV4 = struct.Struct("!BBHHHBBH4s4s")
_HEADER_CACHE_SIZE = 256
"""How many decoded IPv4 headers are cached. Each sender uses one or two different headers."""
_IPV6 = struct.Struct("!IHBB16s16s")
_ARP = struct.Struct("!HHBBH6s4s6s4s")
_ARP_REQUEST = 1
_ARP_REPLY = 2
_ICMPV6 = 58
_SOLICITATION = 135
_ADVERTISEMENT = 136
_SOURCE_LINK_ADDRESS = 1
_TARGET_LINK_ADDRESS = 2

# Offsets in a neighbor advertisement (RFC 4861, 4.4).
_NA_TARGET_AT = 8
_NA_OPTIONS_AT = 24
_OPTION_UNIT = 8  # bytes; an option with a MAC has one unit (RFC 4861, 4.6)
_NA_ROUTER = 0x80
_NA_OVERRIDE = 0x20


class ReceivedAdvert(NamedTuple):
    """A packet of IP protocol 112 (CARP or VRRP) with a valid IP header."""

    source: str
    destination: str
    ttl: int
    payload: bytes
    mac: bytes
    """The source MAC of the Ethernet frame."""


class ArpReply(NamedTuple):
    """An ARP reply, which says that ``address`` is at ``mac``."""

    address: str
    mac: str


class ArpDefense(ArpReply):
    """An ARP reply with which a host defends ``address`` against a gratuitous ARP for it.

    It does not prove that the host also answers the ARP requests of clients.
    """

    __slots__ = ()


class ArpRequest(NamedTuple):
    """An ARP request. ``address`` and ``mac`` are those of the sender.

    In a gratuitous ARP request, the sender asks for its own address.
    """

    address: str
    mac: str
    via: str = ""
    """The source MAC of the frame, if another host has sent it on behalf of ``mac``."""


class NeighborAdvert(NamedTuple):
    """A neighbor advertisement, which says that the IPv6 ``address`` is at ``mac``.

    If the packet lacks the link-layer address option, ``mac`` is the source of the frame.
    """

    address: str
    mac: str
    via: str = ""
    """As in ``ArpRequest``."""


_ARP_KINDS: dict[int, type[ArpReply | ArpRequest]] = {
    _ARP_REQUEST: ArpRequest,
    _ARP_REPLY: ArpReply,
}
Frame = ReceivedAdvert | ArpReply | ArpRequest | NeighborAdvert


def mac_to_bytes(mac: str) -> bytes:
    """Convert a MAC such as "aa:bb:cc:dd:ee:ff" to six bytes."""
    return bytes.fromhex(mac.replace(":", ""))


def mac_from_bytes(mac: bytes) -> str:
    """Convert six bytes to a MAC such as "aa:bb:cc:dd:ee:ff"."""
    return mac.hex(":")


class AdvertHeader:
    """The cached Ethernet and IP headers of one sender's multicast adverts.

    ``source`` is the IP address of the sender, and determines the address family. Pass the
    unspecified address if the interface has no address of its own.
    """

    def __init__(self, source_mac: str, source: str) -> None:
        address = ip_address(source)
        self.family = address.version
        self._source = address.packed
        self._headers: dict[int, bytes] = {}
        """The encoded headers by payload length. A group uses one or two lengths."""
        if isinstance(address, IPv4Address):
            self._destination = GROUP_IPV4.packed
            self._ethernet_header = _ETHERNET.pack(
                GROUP_MAC_IPV4, mac_to_bytes(source_mac), _ETHERTYPE_IPV4
            )
        else:
            self._destination = GROUP_IPV6.packed
            self._ethernet_header = _ETHERNET.pack(
                GROUP_MAC_IPV6, mac_to_bytes(source_mac), _ETHERTYPE_IPV6
            )

    def frame(self, payload: bytes) -> bytes:
        """Return a complete Ethernet frame that carries ``payload``."""
        header = self._headers.get(len(payload))
        if header is None:
            header = self._headers[len(payload)] = self._ethernet_header + self._ip_header(
                len(payload)
            )
        return header + payload

    def _ip_header(self, length: int) -> bytes:
        addresses = (self._source, self._destination)
        if self.family == 6:
            return _IPV6.pack(0x6000_0000, length, PROTOCOL_CARP, HOP_LIMIT, *addresses)
        # The identification field is 0, as NetBSD sends it. RFC 6864 allows that for a packet that
        # is never fragmented, and it keeps the header constant.
        fields = (0x45, LOW_DELAY, _IPV4.size + length, 0, DONT_FRAGMENT, HOP_LIMIT, PROTOCOL_CARP)
        return _IPV4.pack(*fields, checksum(_IPV4.pack(*fields, 0, *addresses)), *addresses)


def ipv4_frame(
    macs: tuple[bytes, bytes], source: str, destination: str, protocol: int, payload: bytes
) -> bytes:
    """Encode a frame with an unfragmented IPv4 packet. ``macs`` is (destination, source)."""
    addresses = IPv4Address(source).packed, IPv4Address(destination).packed
    fields = (0x45, 0, _IPV4.size + len(payload), 0, DONT_FRAGMENT, HOP_LIMIT, protocol)
    return (
        _ETHERNET.pack(*macs, _ETHERTYPE_IPV4)
        + _IPV4.pack(*fields, checksum(_IPV4.pack(*fields, 0, *addresses)), *addresses)
        + payload
    )


def unicast_advert(macs: tuple[str, str], source: str, destination: str, payload: bytes) -> bytes:
    """Encode a frame with a CARP packet for one host. ``macs`` is (destination, source)."""
    packed_macs = mac_to_bytes(macs[0]), mac_to_bytes(macs[1])
    if ":" not in source:
        return ipv4_frame(packed_macs, source, destination, PROTOCOL_CARP, payload)
    addresses = ip_address(source).packed, ip_address(destination).packed
    header = _IPV6.pack(0x6000_0000, len(payload), PROTOCOL_CARP, HOP_LIMIT, *addresses)
    return _ETHERNET.pack(*packed_macs, _ETHERTYPE_IPV6) + header + payload


def _arp(operation: int, source_mac: str, sender: str, target: str, destination_mac: str) -> bytes:
    mac = mac_to_bytes(source_mac)
    return _ETHERNET.pack(mac_to_bytes(destination_mac), mac, _ETHERTYPE_ARP) + _ARP.pack(
        1,
        _ETHERTYPE_IPV4,
        6,
        4,
        operation,
        mac,
        inet_pton(AF_INET, sender),
        bytes(6),
        inet_pton(AF_INET, target),
    )


def arp_request(
    sender_mac: str, sender: str, target: str, destination_mac: str = BROADCAST_MAC
) -> bytes:
    """Encode an ARP request for ``target``.

    With 0.0.0.0 as ``sender``, it is an ARP probe, which claims no address (RFC 5227).
    """
    return _arp(_ARP_REQUEST, sender_mac, sender, target, destination_mac)


def members_arp_probe(mac: str, address: str) -> bytes:
    """Encode an ARP probe that the fence of a master lets pass (``fencing/owner_rules.py``).

    It has the sender's MAC in the field for the target's, which receivers ignore.
    """
    frame = arp_request(mac, "0.0.0.0", address)
    return frame[:32] + mac_to_bytes(mac) + frame[38:]


def gratuitous_arp_request(mac: str, address: str, *, sender_mac: str = "") -> bytes:
    """Encode a broadcast ARP request which announces that ``address`` is at ``mac``.

    If ``mac`` belongs to another host, pass our own as ``sender_mac``, which the switches learn.
    """
    frame = _arp(_ARP_REQUEST, mac, address, address, BROADCAST_MAC)
    return frame[:6] + mac_to_bytes(sender_mac or mac) + frame[12:]


def gratuitous_arp_reply(mac: str, address: str) -> bytes:
    """Encode the announcement as an ARP reply, because some devices accept only one form."""
    return _arp(_ARP_REPLY, mac, address, address, BROADCAST_MAC)


def _icmpv6_frame(
    macs: tuple[bytes, bytes], source: IPv6Address, destination: IPv6Address, body: bytes
) -> bytes:
    """Encode an ICMPv6 frame, and fill in the checksum, which must be zero in ``body``.

    ``macs`` is (destination, source).
    """
    pseudo_header = source.packed + destination.packed + struct.pack("!I3xB", len(body), _ICMPV6)
    body = body[:2] + checksum(pseudo_header + body).to_bytes(2, "big") + body[4:]
    header = _IPV6.pack(
        0x6000_0000, len(body), _ICMPV6, HOP_LIMIT, source.packed, destination.packed
    )
    return _ETHERNET.pack(*macs, _ETHERTYPE_IPV6) + header + body


def neighbor_solicitation_message(target: IPv6Address) -> bytes:
    """Return the ICMPv6 message of a neighbor solicitation, without options and checksum."""
    return struct.pack("!BBHI16s", _SOLICITATION, 0, 0, 0, target.packed)


def neighbor_solicitation(
    sender_mac: str, sender: str, target: str, destination_mac: str | None = None
) -> bytes:
    """Encode a neighbor solicitation for ``target``.

    It is multicast, unless ``destination_mac`` is given. With "::" as ``sender``, it claims no
    address.
    """
    source = IPv6Address(sender)
    target_address = IPv6Address(target)
    source_mac = mac_to_bytes(sender_mac)
    body = neighbor_solicitation_message(target_address)
    if not source.is_unspecified:
        body += struct.pack("!BB6s", _SOURCE_LINK_ADDRESS, 1, source_mac)
    if destination_mac is not None:
        macs = (mac_to_bytes(destination_mac), source_mac)
        return _icmpv6_frame(macs, source, target_address, body)
    solicited_node_prefix = IPv6Address("ff02::1:ff00:0").packed[:13]
    group = IPv6Address(solicited_node_prefix + target_address.packed[13:])
    group_mac = b"\x33\x33" + group.packed[12:]
    return _icmpv6_frame((group_mac, source_mac), source, group, body)


def unsolicited_neighbor_advert(
    mac: str, address: str, *, router: bool, sender_mac: str = "", override: bool = True
) -> bytes:
    """Encode a neighbor advertisement which tells all nodes that ``address`` is at ``mac``.

    With ``override``, the nodes replace their cache entries. If ``mac`` belongs to
    another host, pass our own MAC as ``sender_mac``. Otherwise the switches would learn the other
    host's MAC on our port.
    """
    target = IPv6Address(address)
    flags = (_NA_OVERRIDE if override else 0) | (_NA_ROUTER if router else 0)
    body = struct.pack(
        "!BBHB3x16sBB6s",
        _ADVERTISEMENT,
        0,
        0,
        flags,
        target.packed,
        _TARGET_LINK_ADDRESS,
        1,
        mac_to_bytes(mac),
    )
    return _icmpv6_frame((ALL_NODES_MAC, mac_to_bytes(sender_mac or mac)), target, ALL_NODES, body)


def wrap_tunnel_packet(packet: bytes) -> bytes:
    """Prefix a dummy Ethernet header to an IP packet from a tunnel, so that it can be decoded."""
    return bytes(12) + (b"\x86\xdd" if packet[:1] >= b"\x60" else b"\x08\x00") + packet


def decode_frame_untrusted(frame: bytes) -> Frame:
    """Decode an advert, an ARP packet or a neighbor advertisement. Raises only BadPacket."""
    if len(frame) < _ETHERNET.size:
        raise BadPacket("truncated", f"{len(frame)} bytes are no Ethernet frame")
    destination_mac, source_mac, ethertype = _ETHERNET.unpack_from(frame)
    packet = frame[_ETHERNET.size :]
    if ethertype == _ETHERTYPE_IPV4:
        return _decode_ipv4_untrusted(packet, source_mac)
    if ethertype == _ETHERTYPE_IPV6:
        return _decode_ipv6_untrusted(packet, source_mac)
    if ethertype == _ETHERTYPE_ARP:
        return _decode_arp_untrusted(packet, destination_mac, source_mac)
    raise BadPacket("unexpected-frame", f"ethertype {ethertype:#06x}")


def decode_request_untrusted(frame: bytes) -> tuple[str, str] | None:
    """Return the sender and the target of an ARP request or a neighbor solicitation.

    The result is None for any other frame, and for a probe that has no sender.
    """
    ethertype = int.from_bytes(frame[_ETHERNET.size - 2 : _ETHERNET.size])
    packet = frame[_ETHERNET.size :]
    if ethertype == _ETHERTYPE_ARP and len(packet) >= _ARP.size:
        *_, operation, _, sender, _, target = _ARP.unpack_from(packet)
        if _ARP_KINDS.get(operation) is ArpRequest and any(sender):
            return inet_ntop(AF_INET, sender), inet_ntop(AF_INET, target)
    elif ethertype == _ETHERTYPE_IPV6 and len(packet) >= _IPV6.size + _NA_OPTIONS_AT:
        _, _, next_header, _, sender, _ = _IPV6.unpack_from(packet)
        body = packet[_IPV6.size :]
        if next_header == _ICMPV6 and body[0] == _SOLICITATION and any(sender):
            target = body[_NA_TARGET_AT:_NA_OPTIONS_AT]
            return inet_ntop(AF_INET6, sender), inet_ntop(AF_INET6, target)
    return None


class _Ipv4Header(NamedTuple):
    """The fields of a valid IPv4 header."""

    source: str
    destination: str
    ttl: int
    length: int
    total_length: int


@lru_cache(_HEADER_CACHE_SIZE)
def _ipv4_header_untrusted(header: bytes) -> _Ipv4Header:
    """Validate and decode an IPv4 header, including its options.

    The result is cached, because all adverts of one sender have the same header (see
    ``AdvertHeader``).
    """
    first, _, total_length, _, fragment, ttl, protocol, _, source, destination = _IPV4.unpack_from(
        header
    )
    length = (first & 0x0F) * 4
    if first >> 4 != 4 or length < _IPV4.size:
        raise BadPacket("bad-ip-header", f"first byte {first:#04x}")
    if total_length < length:
        raise BadPacket("bad-ip-length", f"total length {total_length} in a header of {length}")
    if length > len(header):
        raise BadPacket("truncated", f"a header of {length}, received {len(header)}")
    if checksum(header) != 0:
        raise BadPacket("bad-ip-checksum")
    if fragment & ~DONT_FRAGMENT & 0x3FFF:
        raise BadPacket("fragment")
    if protocol != PROTOCOL_CARP:
        raise BadPacket("unexpected-frame", f"IPv4 protocol {protocol}")
    return _Ipv4Header(
        inet_ntop(AF_INET, source), inet_ntop(AF_INET, destination), ttl, length, total_length
    )


def _decode_ipv4_untrusted(packet: bytes, source_mac: bytes) -> ReceivedAdvert:
    if len(packet) < _IPV4.size:
        raise BadPacket("truncated", "no whole IPv4 header")
    header = _ipv4_header_untrusted(packet[: max(_IPV4.size, (packet[0] & 0x0F) * 4)])
    if header.total_length > len(packet):
        raise BadPacket("truncated", f"total length {header.total_length}, received {len(packet)}")
    payload = packet[header.length : header.total_length]
    return ReceivedAdvert(header.source, header.destination, header.ttl, payload, source_mac)


def _decode_ipv6_untrusted(packet: bytes, source_mac: bytes) -> ReceivedAdvert | NeighborAdvert:
    if len(packet) < _IPV6.size:
        raise BadPacket("truncated", "no whole IPv6 header")
    first, length, next_header, hop_limit, source, destination = _IPV6.unpack_from(packet)
    if first >> 28 != 6:
        raise BadPacket("bad-ip-header", f"version {first >> 28}")
    if _IPV6.size + length > len(packet):
        raise BadPacket(
            "truncated", f"payload length {length}, received {len(packet) - _IPV6.size}"
        )
    payload = packet[_IPV6.size : _IPV6.size + length]
    if next_header == _ICMPV6:
        return _decode_neighbor_advert_untrusted(
            payload, hop_limit, source + destination, source_mac
        )
    if next_header != PROTOCOL_CARP:
        raise BadPacket("unexpected-frame", f"IPv6 next header {next_header}")
    return ReceivedAdvert(
        inet_ntop(AF_INET6, source),
        inet_ntop(AF_INET6, destination),
        hop_limit,
        payload,
        source_mac,
    )


def _decode_neighbor_advert_untrusted(
    body: bytes, hop_limit: int, addresses: bytes, source_mac: bytes
) -> NeighborAdvert:
    """Decode an ICMPv6 body. ``addresses`` are the source and destination, for the checksum."""
    if len(body) < _NA_OPTIONS_AT:
        raise BadPacket("truncated", f"neighbor advertisement of {len(body)} bytes")
    if body[0] != _ADVERTISEMENT or body[1] != 0:
        raise BadPacket("unexpected-frame", f"ICMPv6 type {body[0]} code {body[1]}")
    # A packet with a lower hop limit has passed a router, so it is not from this segment (RFC 4861,
    # 7.1.2).
    if hop_limit != HOP_LIMIT:
        raise BadPacket("bad-neighbor-advert", f"hop limit {hop_limit}")
    pseudo_header = addresses + struct.pack("!I3xB", len(body), _ICMPV6)
    if checksum(pseudo_header + body) != 0:
        raise BadPacket("bad-neighbor-advert", "checksum")

    mac = source_mac  # A reply to a unicast solicitation may lack the option with the MAC.
    offset = _NA_OPTIONS_AT
    while offset < len(body):
        # An option has one byte for its type, one byte for its length, and then its value.
        length = body[offset + 1] * _OPTION_UNIT if offset + 1 < len(body) else 0
        # With a length of 0, this loop would never end.
        if length == 0 or offset + length > len(body):
            raise BadPacket("bad-neighbor-advert", "option length")
        if body[offset] == _TARGET_LINK_ADDRESS and length == _OPTION_UNIT:
            mac = body[offset + 2 : offset + _OPTION_UNIT]
        offset += length
    address = inet_ntop(AF_INET6, body[_NA_TARGET_AT:_NA_OPTIONS_AT])
    return NeighborAdvert(address, mac_from_bytes(mac), _via(source_mac, mac))


def _via(source_mac: bytes, claimed_mac: bytes) -> str:
    return "" if source_mac == claimed_mac else mac_from_bytes(source_mac)


def _decode_arp_untrusted(
    packet: bytes, destination_mac: bytes, source_mac: bytes
) -> ArpReply | ArpRequest:
    if len(packet) < _ARP.size:
        raise BadPacket("truncated", f"ARP of {len(packet)} bytes")
    hardware, protocol, mac_length, address_length, operation, mac, sender, target_mac, target = (
        _ARP.unpack_from(packet)
    )
    if (hardware, protocol, mac_length, address_length) != (1, _ETHERTYPE_IPV4, 6, 4):
        raise BadPacket("bad-arp", "not Ethernet and IPv4")
    kind = _ARP_KINDS.get(operation)
    if kind is None:
        raise BadPacket("unexpected-frame", f"ARP operation {operation}")
    if kind is ArpRequest:
        return ArpRequest(inet_ntop(AF_INET, sender), mac_from_bytes(mac), _via(source_mac, mac))
    is_unicast = target_mac == destination_mac and not destination_mac[0] & _GROUP_BIT
    if is_unicast and target == sender:
        kind = ArpDefense
    return kind(address=inet_ntop(AF_INET, sender), mac=mac_from_bytes(mac))
