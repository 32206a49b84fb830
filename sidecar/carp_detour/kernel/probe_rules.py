"""The nftables rules for the calls in pings. They are in the table of the ring, so an answer proves
that it stands. No IO.

The data of a call, from the beginning of ICMP:

     8  room for the real source address
    24  the word, which the rules of the other node replace with the answer
    28  a token
    36  a mark: ``BOTH_WAYS`` in a trial, and ``HAS_CLAIMS`` in a reply that has them. A call of version 0.2.0 ends before it
    40  room for the claims

``nft`` counts in bits, so it shows these places as ``@th,64``, ``@th,192``, ``@th,288`` and
``@th,320``.

A trial leaves its node with a foreign source, and carries the real one in its data. The other node
puts the real one back before its conntrack sees the packet. So both firewalls see a usual ping, and
only the network in between sees what it will see of a client. The reply travels the same way, and
through the network of the clients, because the trial was sent from our address there.

That leaves the firewall of the node itself, which may drop the copies of the ring. So the node
shows it a ``rehearsal`` every second. Our first chain notes that segment in the set ``stuck``, and
our last chain takes the note back. While a note stays, all trials fail.
"""

__all__ = [
    "BOTH_WAYS",
    "HAS_CLAIMS",
    "ON_LINK_TTL",
    "answer_probes",
    "firewall_test_segment",
    "has_answered_recently",
    "hooks",
    "send_probes",
]

import socket
import struct
from collections.abc import Iterable, Iterator
from functools import partial
from ipaddress import ip_address

from carp_common.kernel import nft_encoding as nft
from carp_detour.kernel import ip_rules as ip
from carp_detour.kernel import segments
from carp_detour.plan.claims import EVERYTHING, Claims, encode
from carp_detour.plan.probe_tracker import PATH_PROBE, PROBE_ACK, RING_PROBE

ON_LINK_TTL = 255
"""A call that has passed a router has less, and gets no answer, because a packet cannot be passed
through a router.
"""
BOTH_WAYS = b"both"
HAS_CLAIMS = b"mine"
_FOREIGN = {4: ip_address("192.0.0.8").packed, 16: ip_address("100::1").packed}
"""No host has these addresses (RFC 7600, RFC 6666)."""
_SOURCE_AT = 8
_WORD_AT = 24
_MARK_AT = 36
_CLAIMS_AT = 40
_CHECKSUM_AT = 2
_REGISTER_BYTES = 16
_AFTER_TRANSLATION = 200
_STUCK_S = 3.0
_MOST_HEARD = 16_384
_DISCARD_PORT = 9
_CONTROL = struct.pack("=I", 7)  # TC_PRIO_CONTROL


def hooks(table: nft.Table) -> list[bytes]:
    return [
        table.base_chain("called", nft.PRE_ROUTING, segments.BEFORE_CONNTRACK),
        table.base_chain("replied", nft.PRE_ROUTING, segments.BEFORE_CONNTRACK + 1),
        table.base_chain("rehearsing", nft.LOCAL_OUT, segments.BEFORE_CONNTRACK),
        table.base_chain("calling", nft.POST_ROUTING, _AFTER_TRANSLATION),
    ]


def send_probes(
    table: nft.Table, own: bytes, sources: Iterable[bytes], heard_s: float
) -> Iterator[bytes]:
    """Replaces the rules that this node needs to ask others.

    The table needs the ``hooks``, and the sets ``own`` and ``sources``.
    """
    size = len(own)
    sources = sorted(sources)
    yield table.set(
        "heard", ip.VERSIONS[size].address, flags=nft.TIMEOUT | nft.DYNAMIC, size=_MOST_HEARD
    )
    yield table.set("stuck", ip.ETHER_TYPE, flags=nft.TIMEOUT | nft.DYNAMIC, size=16)
    yield from map(table.flush_chain, ("replied", "rehearsing", "calling"))
    yield from _rehearse(table)
    yield from _send(table, own, sources)
    yield from _receive(table, size, sources, heard_s)


def _rehearse(table: nft.Table) -> Iterator[bytes]:
    is_rehearsal = (
        segments.is_ours()
        + ip.is_protocol(socket.IPPROTO_TCP)
        + _has(ip.SOURCE_PORT_AT, _DISCARD_PORT.to_bytes(2))
    )
    # nft: meta priority ca7b:0 notrack
    yield table.rule("rehearsing", segments.untrack())
    # nft: meta priority ca7b:0 tcp sport 9 update @stuck { meta protocol timeout 3s }
    yield table.rule(
        "rehearsing", is_rehearsal, ip.LOAD_ETHER_TYPE, ip.add_to_set("stuck", _STUCK_S)
    )
    # nft: meta priority ca7b:0 tcp sport 9 delete @stuck { meta protocol }
    yield table.rule("calling", is_rehearsal, ip.LOAD_ETHER_TYPE, ip.delete_from_set("stuck"))
    # nft: meta priority ca7b:0 tcp sport 9 drop
    yield table.rule("calling", is_rehearsal, ip.DROP)


def firewall_test_segment(address: bytes, port: int) -> segments.Segment:
    """To a firewall, it looks like the copy of a client's packet for this Service.

    It never leaves the node.
    """
    return segments.Segment(_FOREIGN[len(address)], _DISCARD_PORT, address, port or _DISCARD_PORT)


def _send(table: nft.Table, own: bytes, sources: Iterable[bytes]) -> Iterator[bytes]:
    version = ip.VERSIONS[len(own)]
    is_request = version.is_icmp(version.echo_request)
    is_reply = version.is_icmp(version.echo_reply)
    is_from_us = version.source() + nft.lookup("own")
    is_trial = is_request + _has(_WORD_AT, PATH_PROBE) + version.source() + nft.lookup("sources")
    is_reply_to_trial = (
        is_reply + _has(_WORD_AT, PROBE_ACK) + _has(_MARK_AT, BOTH_WAYS) + is_from_us
    )
    is_stuck = ip.LOAD_ETHER_TYPE + nft.lookup("stuck")
    # Behind the downloads of a full uplink, a living host would seem dead.
    go_first = ip.constant(_CONTROL) + ip.set_meta(ip.META_PRIORITY)

    # nft: meta l4proto != icmp accept
    yield table.rule(
        "calling",
        nft.match(nft.meta(nft.META_L4PROTO), bytes([version.icmp]), nft.NOT_EQUAL),
        ip.ACCEPT,
    )
    # nft: icmp type echo-request @th,192,32 RING ip saddr @own meta priority set 0:7 accept
    yield table.rule(
        "calling", is_request, _has(_WORD_AT, RING_PROBE), is_from_us, go_first, ip.ACCEPT
    )
    # nft: icmp type echo-request @th,192,32 TRIAL ip saddr @sources meta protocol @stuck drop
    yield table.rule("calling", is_trial, is_stuck, ip.DROP)
    # nft: icmp type echo-reply @th,192,32 ANSWER @th,288,32 BOTH_WAYS ip saddr @own meta protocol
    #      @stuck drop
    yield table.rule("calling", is_reply_to_trial, is_stuck, ip.DROP)
    for source in sources:
        # nft: icmp type echo-request @th,192,32 TRIAL ip saddr @sources ip saddr SOURCE
        #      meta priority set 0:7 @th,64,32 set SOURCE ip saddr set 192.0.0.8 accept
        yield table.rule(
            "calling",
            is_trial,
            nft.match(version.source(), source),
            go_first,
            _hide_source(source),
            ip.ACCEPT,
        )
    # nft: icmp type echo-reply @th,192,32 ANSWER @th,288,32 BOTH_WAYS ip saddr @own
    #      meta priority set 0:7 @th,64,32 set OWN ip saddr set 192.0.0.8 accept
    yield table.rule("calling", is_reply_to_trial, go_first, _hide_source(own), ip.ACCEPT)
    # nft: icmp type echo-reply @th,192,32 ANSWER ip saddr @own meta priority set 0:7
    yield table.rule("calling", is_reply, _has(_WORD_AT, PROBE_ACK), is_from_us, go_first)


def _receive(
    table: nft.Table, size: int, sources: Iterable[bytes], heard_s: float
) -> Iterator[bytes]:
    version = ip.VERSIONS[size]
    is_foreign_reply = version.is_icmp(version.echo_reply) + _is_foreign(size)
    for source in sources:
        # nft: icmp type echo-reply ip saddr 192.0.0.8 ip daddr SOURCE @nh,96,64 set @th,64,64 ip
        #      daddr set SOURCE
        yield table.rule(
            "replied",
            is_foreign_reply,
            nft.match(version.destination(), source),
            _restore_source(source),
        )
    # A call that our rules have just answered has the answer too. So a node is heard while either
    # of the two detours runs.
    is_answered = (
        ip.is_protocol(version.icmp)
        + _has(_WORD_AT, PROBE_ACK)
        + version.destination()
        + nft.lookup("own")
    )
    # nft: meta l4proto icmp @th,192,32 ANSWER ip daddr @own update @heard { ip saddr timeout TIME }
    yield table.rule("replied", is_answered, version.source(), ip.add_to_set("heard", heard_s))


def has_answered_recently(node: bytes, *, inverted: bool = False) -> bytes:
    """The beginning of a rule.

    ``nft`` cannot list the lookup of a constant, so this makes the constant from the packet.
    """
    return nft.masked(ip.VERSIONS[len(node)].destination(), bytes(len(node)), node) + nft.lookup(
        "heard", inverted=inverted
    )


def answer_probes(
    table: nft.Table, own: bytes, *, is_strict: bool, claims: Claims = EVERYTHING
) -> Iterator[bytes]:
    """The table needs the ``hooks``, and a set ``own`` with the address of this node.

    ``is_strict``: as in ``Uplink``.
    """
    size = len(own)
    version = ip.VERSIONS[size]
    is_call = (
        version.is_icmp(version.echo_request)
        + version.has_ttl(ON_LINK_TTL)
        + version.destination()
        + nft.lookup("own")
    )
    is_trial = is_call + _has(_WORD_AT, PATH_PROBE) + _is_foreign(size)
    answer = _write(_WORD_AT, PROBE_ACK)

    # The answer comes first, because the rule ends where a call of version 0.2.0 does.
    # nft: icmp type echo-request ip ttl 255 ip daddr @own @th,192,32 RING
    #      @th,192,32 set ANSWER @th,288,32 set HAS_CLAIMS @th,PLACE,128 set CLAIMS ...
    yield table.rule(
        "called",
        is_call,
        _has(_WORD_AT, RING_PROBE),
        answer,
        _write(_MARK_AT, HAS_CLAIMS),
        _write(_CLAIMS_AT, encode(claims)),
    )
    if is_strict:
        # The kernel checks only the restored source, but would drop the packets of all distant
        # clients.
        # nft: icmp type echo-request ip ttl 255 ip daddr @own @th,192,32 TRIAL ip saddr 192.0.0.8
        #      fib saddr oif != 0 fib saddr . iif oif 0 drop
        yield table.rule(
            "called",
            is_trial,
            ip.has_route(ip.FIB_SOURCE),
            ip.has_route(ip.FIB_SOURCE | ip.FIB_IIF, exists=False),
            ip.DROP,
        )
    # nft: icmp type echo-request ip ttl 255 ip daddr @own @th,192,32 TRIAL ip saddr 192.0.0.8
    #      @nh,96,64 set @th,64,64 ip daddr set OWN @th,192,32 set ANSWER
    yield table.rule("called", is_trial, _restore_source(own), answer)


def _has(offset: int, data: bytes) -> bytes:
    return nft.match(nft.payload(nft.TRANSPORT_HEADER, offset, len(data)), data)


def _is_foreign(size: int) -> bytes:
    return nft.match(ip.VERSIONS[size].source(), _FOREIGN[size])


def _hide_source(source: bytes) -> bytes:
    size = len(source)
    return (
        ip.constant(source)
        + _store(_SOURCE_AT, size)
        + ip.constant(_FOREIGN[size])
        + ip.VERSIONS[size].store_source()
    )


def _restore_source(destination: bytes) -> bytes:
    """Copies the real source from the data to the header of a packet that has this destination.

    ``nft`` 1.1 refuses a saved rule that assigns raw bytes to exactly one address, and new kernels
    do not write half of an address. So the copy is four bytes too long, and the destination that
    follows in the header is written again.
    """
    size = len(destination)
    version = ip.VERSIONS[size]
    store = partial(
        ip.store, nft.NETWORK_HEADER, checksum_at=version.checksum_at, in_pseudo_header=True
    )
    copy = nft.payload(nft.TRANSPORT_HEADER, _SOURCE_AT, size + 4) + store(
        version.source_at, size + 4
    )
    return copy + ip.constant(destination) + store(version.source_at + size, size)


def _write(offset: int, data: bytes) -> bytes:
    """The room in a call is filled with zeros, so those need not be written."""
    pieces = {
        offset + start: data[start : start + _REGISTER_BYTES]
        for start in range(0, len(data), _REGISTER_BYTES)
    }
    return b"".join(
        ip.constant(piece) + _store(place, len(piece))
        for place, piece in pieces.items()
        if any(piece)
    )


def _store(offset: int, size: int) -> bytes:
    return ip.store(nft.TRANSPORT_HEADER, offset, size, checksum_at=_CHECKSUM_AT)
