"""Builds the probes that test whether egress replies reach this node, and evaluates them. No IO.

A *probe* leaves a node like a translated packet, with the virtual IP and a port of one of the
node's blocks as its source. It returns like a reply, through the rules that find the owner of a
port.

A *witness* is another node on the link. Its rules reflect a probe that is addressed to the dummy
address ``FOREIGN``, by exchanging its source and destination. The witness of a backup is the
master, and the master uses some of the other nodes. Firewalls treat protocols differently, so a
witness gets a TCP, a UDP and an ICMP probe. Conntrack tracks the first two, so their answers meet
the node's firewall as real replies do.

If the node has no address in the network of the virtual IP, the outgoing and the return path
differ, and a router may take the packets for forged ones. The node then pings that router instead.
"""

import socket
import struct
from collections.abc import Collection
from enum import Enum
from functools import lru_cache
from typing import NamedTuple

from carp_common.family import Family
from carp_common.kernel import ip_rules as ip
from carp_common.kernel import ttls
from carp_detour.liveness.probe_rules import FOREIGN
from carp_protocol.packets.header import checksum

_IPV4 = struct.Struct("!B7xBB2x4s4s")  # The kernel fills in the length and the checksum.
_IPV6 = struct.Struct("!B3xHBB16s16s")
_ECHO = struct.Struct("!B3xH2x")  # type, ID
_TCP = struct.Struct("!HH8xBBH4x")  # ports, length, flags, window
_UDP = struct.Struct("!HHH2x")  # ports, length
_CHECKSUM_AT = {socket.IPPROTO_TCP: 16, socket.IPPROTO_UDP: 6}
_ICMP_CHECKSUM_AT = 2
_HEADER_WITHOUT_OPTIONS = 0x50
_TCP_WINDOW = 0xFFFF


class Answer(Enum):
    """The kinds of probes that can return. Each value is the nftables set that records them."""

    TCP = "returned-tcp"
    UDP = "returned-udp"
    ICMP = "returned-icmp"
    ROUTER = "returned-router"


class Way(NamedTuple):
    """The targets of the egress probes for one address: other nodes (witnesses), a router, or both.

    No field is set for a master that has no other node or router to probe.
    """

    witnesses: tuple[bytes, ...] = ()
    router: bytes = b""
    """If there are ``witnesses``, the router counts only while none of them answers."""
    router_device: int = 0


def missing_answers(way: Way, answers: Collection[Answer]) -> list[Answer]:
    """Return the kinds of probe that still have to return before a block of ports may be used."""
    if Answer.ROUTER in answers and Answer.ICMP not in answers:
        return []
    if way.witnesses:
        return [one for one in (Answer.TCP, Answer.UDP, Answer.ICMP) if one not in answers]
    return [Answer.ROUTER] if way.router else []


@lru_cache(1024)
def for_witness(address: bytes, port: int, source_port: int = 0) -> dict[Answer, bytes]:
    """Build the TCP, UDP and ICMP probes that another node reflects back to ``address``:``port``.

    That node exchanges only the addresses, and not the ports. Some switches drop a packet whose two
    ports are equal. So the sender first sends a probe with both ports the other way round, and
    conntrack takes the reflection of this probe for the reply to that one. A SYN then comes back as
    in a simultaneous open, which the sidecar's client list ignores.
    """
    ports = source_port or port, port
    version = ip.VERSIONS[Family.of(address)]
    ends = address, FOREIGN[Family.of(address)], ttls.EGRESS_WITNESS_PROBE
    syn = _TCP.pack(*ports, _HEADER_WITHOUT_OPTIONS, ip.SYN, _TCP_WINDOW)
    return {
        Answer.TCP: _packet(*ends, socket.IPPROTO_TCP, syn),
        Answer.UDP: _packet(*ends, socket.IPPROTO_UDP, _UDP.pack(*ports, _UDP.size)),
        Answer.ICMP: _packet(*ends, version.icmp, _ECHO.pack(version.echo_reply, port)),
    }


def for_router(address: bytes, port: int, router: bytes) -> bytes:
    """Return the IP packet of a ping to a router."""
    version = ip.VERSIONS[Family.of(address)]
    request = _ECHO.pack(version.echo_request, port)
    return _packet(address, router, ttls.EGRESS_ROUTER_PROBE, version.icmp, request)


def _packet(source: bytes, destination: bytes, ttl: int, protocol: int, data: bytes) -> bytes:
    pseudo_header = source + destination + struct.pack("!HH", protocol, len(data))
    total = checksum(data if protocol == socket.IPPROTO_ICMP else pseudo_header + data)
    offset = _CHECKSUM_AT.get(protocol, _ICMP_CHECKSUM_AT)
    if len(source) == 4:
        header = _IPV4.pack(0x45, ttl, protocol, source, destination)
    else:
        header = _IPV6.pack(0x60, len(data), protocol, ttl, source, destination)
    # In UDP, a checksum of 0 means that there is none.
    return header + data[:offset] + (total or 0xFFFF).to_bytes(2) + data[offset + 2 :]
