"""The nftables rules that pass the packets of older connections back to the node that has their state. No IO.

Only the node that received the SYN of a connection knows its pod. So a node that receives a later packet, and has no conntrack entry for
it, passes it to its *neighbor* in the ring. The node with the entry treats the packet as if it still had the address, and answers the
client directly. The rules always stand, so a handover needs no preparation, and it does not matter how often the address has moved.

The TTL says where a packet is on its way. Clients start with 64, 128 or 255, so their packets arrive outside the ranges that we use.

    234 and more, 33 to 128   from a client
    233                       passed to the owner of its slot (``slot_rules``), where a round may begin
    129 to 232                in a round. It counts down to 132, which marks the last node
    25 to 32                  unknown to all, and on its way back to the master, whose pod resets the client. No round begins here
    24 and less               in a quiet round. It counts down to 8, and is then dropped

A round becomes quiet where it skips a node that is silent but may live. That node gets a copy of its own, and may well know the connection,
so no node must reset it. If the node is dead, the connections of the nodes behind it go on without a pause.

A copy leaves the node, and enters the next one through its network card. So it passes every filter there, and a SYN is never copied.
Nor is a packet of one of our pods, because its copy would pass by the pod's NetworkPolicies.
"""

__all__ = ["LEASE_S", "RETURN_TTL", "ROUND_TTLS", "TABLES", "build"]

import socket
import struct
from collections.abc import Iterable, Iterator

from carp_detour.kernel import call_rules
from carp_detour.kernel import ip_rules as ip
from carp_detour.kernel.translation_rules import POD_LINKS
from carp_detour.kernel.uplink import Uplink
from carp_detour.plan.ring import MOST_HOPS, Ring
from carp_sidecar.kernel import nft_encoding as nft

TABLES = {size: nft.Table(version.family, "kubecarp-older") for size, version in ip.VERSIONS.items()}
LEASE_S = 600
"""The rules work this long without the process, because the next pod may have to pull its image."""

_LAST_NODE_TTL = 132
ROUND_TTLS = range(_LAST_NODE_TTL - 3, _LAST_NODE_TTL + MOST_HOPS + 1)
"""Below the last node is room for a neighbor that has just lost its rules, and routes the packet."""
RETURN_TTL = 32
_FIRST_QUIET_TTL, _LAST_QUIET_TTL = 24, 8  # The packet still has to reach its pod.
_AFTER_CONNTRACK = -160  # and before all translations

# linux/netfilter/nf_tables.h
_META_IIF, _META_PKTTYPE, _META_IIFKIND, _LOOPBACK = 4, 19, 26, 1
_SYN = b"\x02"
_RETURN = nft.verdict(-5)


def build(ring: Ring, uplink: Uplink) -> list[bytes]:
    """The messages that write the table, with a new lease. The hook stays in place, or a packet could slip between the old and the new."""
    table, version = TABLES[len(ring.own)], ip.VERSIONS[len(ring.own)]
    messages = [table.create(), table.base_chain("received", nft.PRE_ROUTING, _AFTER_CONNTRACK), *call_rules.hooks(table)]
    messages += map(table.chain, ("service", "unknown", "virtual", "onward", "nowhere"))
    messages.append(table.flush_rules())
    for name, addresses in (("own", [ring.own]), ("services", sorted(ring.services))):
        messages += [table.set(name, version.address, flags=nft.TIMEOUT), table.flush_set(name)]
        messages += table.elements(name, [nft.element(address, lasts_ms=1000 * LEASE_S) for address in addresses])
    messages += call_rules.answer_calls(table, ring.own, is_strict=uplink.is_strict)
    if ring.answering or ring.doubtful:
        messages += _recognize(table, version)
        messages += _leave_pods(table, uplink.indexes)
        messages += _count_down(table, version, ring)
        messages += _pass_on(table, version, ring)
    return messages


def _recognize(table: nft.Table, version: ip.Version) -> Iterator[bytes]:
    """Sends packets from the middle of a connection that this node does not know to the chain ``unknown``."""
    yield table.rule("received", ip.is_new_or_invalid(), version.destination(), nft.lookup("services"), nft.goto("service"))
    yield table.rule("service", ip.is_confirmed(), ip.ACCEPT)
    yield table.rule("service", nft.match(nft.meta(_META_IIF), struct.pack("=I", _LOOPBACK)), ip.ACCEPT)
    yield table.rule("service", nft.match(nft.meta(_META_PKTTYPE), bytes([socket.PACKET_HOST]), nft.NOT_EQUAL), ip.ACCEPT)  # only bridged
    has_no_syn = nft.match(nft.masked(nft.payload(nft.TRANSPORT_HEADER, 13, 1), _SYN), b"\0")
    yield table.rule("service", ip.is_protocol(socket.IPPROTO_TCP), has_no_syn, nft.goto("unknown"))
    yield from (table.rule("service", version.is_icmp(kind), nft.goto("unknown")) for kind in version.errors)


def _leave_pods(table: nft.Table, own_links: Iterable[int]) -> Iterator[bytes]:
    """A virtual link leads to pods, unless it has the address of this node, or has that of the Service or the route to it."""
    for kind in POD_LINKS:
        yield table.rule("unknown", nft.match(nft.meta(_META_IIFKIND), kind.ljust(16, b"\0")), nft.verdict(nft.JUMP, "virtual"))
    for index in own_links:
        yield table.rule("virtual", nft.match(nft.meta(_META_IIF), struct.pack("=I", index)), _RETURN)
    yield table.rule("virtual", ip.is_local(ip.FIB_IIF), _RETURN)
    yield table.rule("virtual", ip.has_route(ip.FIB_DESTINATION | ip.FIB_IIF), _RETURN)
    yield table.rule("virtual", ip.ACCEPT)


def _count_down(table: nft.Table, version: ip.Version, ring: Ring) -> Iterator[bytes]:
    """Begins a round, goes on with it, or ends it."""
    first_ttl = _LAST_NODE_TTL + ring.hops
    yield table.rule("unknown", version.has_ttl(_LAST_QUIET_TTL, ip.AT_MOST), ip.DROP)
    yield table.rule("unknown", version.has_ttl(_FIRST_QUIET_TTL, ip.AT_MOST), nft.goto("onward"))
    yield table.rule("unknown", version.has_ttl(RETURN_TTL, ip.AT_MOST), ip.ACCEPT)
    yield table.rule("unknown", version.has_ttl(ROUND_TTLS.start, ip.LESS), version.set_ttl(first_ttl))
    yield table.rule("unknown", version.has_ttl(first_ttl, ip.GREATER), version.set_ttl(first_ttl))
    yield table.rule("unknown", version.has_ttl(_LAST_NODE_TTL, ip.AT_MOST), nft.goto("nowhere"))
    if ring.doubtful:
        # The last node that answers has to pass the packet on too, because a further silent one may follow it.
        yield table.rule("unknown", version.set_ttl(min(_LAST_QUIET_TTL + len(ring.answering) + 1, _FIRST_QUIET_TTL)))
    yield table.rule("unknown", nft.goto("onward"))

    yield table.rule("nowhere", ip.is_local(), ip.ACCEPT)
    yield table.rule("nowhere", version.set_ttl(RETURN_TTL), version.destination(), ip.SEND_COPY, ip.DROP)


def _pass_on(table: nft.Table, version: ip.Version, ring: Ring) -> Iterator[bytes]:
    if ring.neighbor:
        yield table.rule("onward", nft.expression("counter"), ip.constant(ring.neighbor), ip.SEND_COPY)
    for node in ring.doubtful:
        yield table.rule("onward", version.set_ttl(_LAST_QUIET_TTL + 1), ip.constant(node), ip.SEND_COPY)
    yield table.rule("onward", ip.DROP)
