"""The nftables rules that answer the calls in pings. They are in the table of the ring, so the answer proves that it stands. No IO.

A trial leaves its node with a foreign source, and carries the real one in its data. The other node puts the real one back before its
conntrack sees the packet. So both firewalls see a usual ping, and only the network in between sees what it will see of a client.
"""

__all__ = ["ON_LINK_TTL", "answer_calls", "hooks"]

import struct
from collections.abc import Iterator
from ipaddress import ip_address

from carp_detour.kernel.ip_rules import ACCEPT, DROP, FIB_IIF, FIB_SOURCE, VERSIONS, constant, has_route, store
from carp_detour.plan.calls import ANSWER, RING, TRIAL
from carp_sidecar.kernel import nft_encoding as nft

ON_LINK_TTL = 255
"""A call that has passed a router has less, and gets no answer, because a packet cannot be passed through a router."""
_FOREIGN = {4: ip_address("192.0.0.8").packed, 16: ip_address("100::1").packed}
"""No host has these addresses (RFC 7600, RFC 6666)."""
_SOURCE_AT, _WORD_AT, _CHECKSUM_AT = 8, 24, 2
_BEFORE_CONNTRACK, _AFTER_TRANSLATION = -310, 200
_META_PRIORITY, _CONTROL = 2, struct.pack("=I", 7)  # TC_PRIO_CONTROL


def hooks(table: nft.Table) -> list[bytes]:
    return [
        table.base_chain("called", nft.PRE_ROUTING, _BEFORE_CONNTRACK),
        table.base_chain("calling", nft.POST_ROUTING, _AFTER_TRANSLATION),
    ]


def answer_calls(table: nft.Table, own: bytes, *, is_strict: bool) -> Iterator[bytes]:
    """The table needs the ``hooks``, and a set ``own`` with the address of this node. ``is_strict``: as in ``Uplink``."""
    size, version = len(own), VERSIONS[len(own)]
    is_request, is_reply = version.is_icmp(version.echo_request), version.is_icmp(version.echo_reply)
    is_for_us = version.has_ttl(ON_LINK_TTL) + version.destination() + nft.lookup("own")
    is_from_us = version.source() + nft.lookup("own")
    is_trial = is_request + _has_word(TRIAL) + is_for_us + nft.match(version.source(), _FOREIGN[size])
    answer = constant(ANSWER) + store(nft.TRANSPORT_HEADER, _WORD_AT, len(ANSWER), checksum_at=_CHECKSUM_AT)
    hide_source = constant(own) + store(nft.TRANSPORT_HEADER, _SOURCE_AT, size, checksum_at=_CHECKSUM_AT)
    hide_source += constant(_FOREIGN[size]) + version.store_source()
    restore_source = nft.payload(nft.TRANSPORT_HEADER, _SOURCE_AT, size) + version.store_source()
    # Behind the downloads of a full uplink, a living host would seem dead.
    go_first = constant(_CONTROL) + nft.expression("meta", nft.number(2, _META_PRIORITY), nft.number(3, nft.REGISTER))

    yield table.rule("called", is_request, _has_word(RING), is_for_us, answer)
    if is_strict:  # The kernel checks only the restored source, but would drop the packets of all distant clients.
        yield table.rule("called", is_trial, has_route(FIB_SOURCE), has_route(FIB_SOURCE | FIB_IIF, exists=False), DROP)
    yield table.rule("called", is_trial, restore_source, answer)
    yield table.rule("calling", nft.match(nft.meta(nft.META_L4PROTO), bytes([version.icmp]), nft.NOT_EQUAL), ACCEPT)
    yield table.rule("calling", is_request, _has_word(RING), is_from_us, go_first)
    yield table.rule("calling", is_request, _has_word(TRIAL), is_from_us, go_first, hide_source)
    yield table.rule("calling", is_reply, _has_word(ANSWER), is_from_us, go_first)


def _has_word(word: bytes) -> bytes:
    return nft.match(nft.payload(nft.TRANSPORT_HEADER, _WORD_AT, len(word)), word)
