"""Builds the nftables rules that keep a pod from leaving with another address. It does no IO.

They are in the hook ``forward``, before any source NAT. A new connection of a guarded pod passes if
it stays in the cluster, or if ``rules.py`` is going to translate it. Otherwise it is refused. While
the translation is expected soon, the packet is dropped instead, so that the pod's retry succeeds.

The rules share the table of egress, so a rollback to a release without them removes them too. They
have a lease of their own, which is much longer than that of the translation. A translation from an
outdated list could give a trusted address to a stranger, but an outdated guard only refuses.
"""

import socket
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from ipaddress import ip_network
from typing import NamedTuple

from carp_common.family import Family
from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel import priorities
from carp_detour.egress.plan import Plan
from carp_detour.kernel.leases import Lease
from carp_detour.kernel.uplink import Neighbor

_LEASE_S = 24 * 3600
"""How long the rules work without a detour, so that they outlast an upgrade that is stuck."""
_VIRTUAL_MAC_DEVICES = b"carp"
_IS_TCP = ip.is_protocol(socket.IPPROTO_TCP)

# linux/netfilter/nf_tables.h
_RT_DREG = 1
_RT_KEY = 2
_RT_NEXT_HOP = {Family.IPV4: 1, Family.IPV6: 2}


class Traffic(NamedTuple):
    """The connections of some local pods to ``destinations`` that leave through ``devices``."""

    pods: frozenset[bytes]
    devices: frozenset[int]
    destinations: tuple[str, ...]
    neighbors: frozenset[Neighbor] = frozenset()
    """Further pods, whose addresses in this family are unknown."""


class Guarded(NamedTuple):
    """The traffic of one Service that must not leave untranslated."""

    traffic: Traffic
    is_dropped: bool
    """Whether the packets are dropped silently, instead of being refused."""


def lease(table: nft.Table) -> Lease:
    """Return the lease of the rules in this table."""
    return Lease(table, "guard-lease", _LEASE_S, b"carp-egg")


def select(
    table: nft.Table, version: ip.Version, traffic: Traffic, start: str, name: str, verdict: bytes
) -> Iterator[bytes]:
    """Build the rules that apply ``verdict`` to the traffic, beginning in the chain ``start``.

    ``name`` is the prefix of two new chains. All other packets return to ``start``.
    """
    by_device = f"{name}-devices"
    by_destination = f"{name}-destinations"
    yield from map(table.chain, (by_device, by_destination))
    for pod in sorted(traffic.pods):
        # nft: ip saddr POD jump NAME-devices
        yield table.rule(start, nft.match(version.source(), pod), ip.jump(by_device))
    for device, mac in sorted(traffic.neighbors):
        is_from_pod = ip.arrives_on(device) + nft.match(ip.source_mac(), mac)
        # nft: iif "DEVICE" ether saddr MAC jump NAME-devices
        yield table.rule(start, is_from_pod, ip.jump(by_device))
    for index in sorted(traffic.devices):
        # nft: oif "DEVICE" goto NAME-destinations
        yield table.rule(by_device, ip.leaves_on(index), nft.goto(by_destination))
    # The master may route a pool's network through the device that has the virtual MAC.
    uses_virtual_mac = nft.match(nft.meta(nft.META_OIFNAME), _VIRTUAL_MAC_DEVICES)
    # nft: oifname "carp*" goto NAME-destinations
    yield table.rule(by_device, uses_virtual_mac, nft.goto(by_destination))
    for network in traffic.destinations:
        # nft: ip daddr NETWORK VERDICT
        yield table.rule(by_destination, _is_for(version, network), verdict)


def build(
    table: nft.Table, version: ip.Version, plan: Plan, guards: Sequence[Guarded]
) -> Iterator[bytes]:
    """Build the rules, with a new lease, and the chain ``accept-inside``.

    The chain ``translated`` is empty. The caller adds the rules that accept what it translates.
    """
    own_lease = lease(table)
    yield from own_lease.create()
    yield from own_lease.grant([version.family])
    yield from _accept_inside(table, version, plan)
    yield from map(table.chain, ("guarded", "translated", "wait", "refuse"))
    if not (guards or plan.holds):
        return
    yield table.base_chain("forwarded", nft.FORWARD, priorities.EGRESS_GUARD)
    # nft: ct state new meta protocol @guard-lease goto guarded
    yield table.rule("forwarded", ip.is_new(), own_lease.holds(), nft.goto("guarded"))
    # nft: meta l4proto tcp accept
    yield table.rule("forwarded", _IS_TCP, ip.ACCEPT)
    # A flow that began before the node knew its pod would keep its source while it is busy.
    # nft: ct direction original meta protocol @guard-lease goto guarded
    yield table.rule("forwarded", ip.is_original(), own_lease.holds(), nft.goto("guarded"))
    for number, (traffic, is_dropped) in enumerate(guards, 1):
        verdict = nft.goto("wait" if is_dropped else "refuse")
        yield from select(table, version, traffic, "guarded", f"guard-{number}", verdict)
    yield from _end_with(table, "wait", [ip.DROP])
    if not all(guard.is_dropped for guard in guards):
        yield from _end_with(table, "refuse", [_IS_TCP + ip.RESET, ip.refuse(version)])


def _end_with(table: nft.Table, chain: str, snapshot: Iterable[bytes]) -> Iterator[bytes]:
    for rule in (ip.jump("translated"), ip.jump("accept-inside"), *snapshot):
        yield table.rule(chain, rule)


def _accept_inside(table: nft.Table, version: ip.Version, plan: Plan) -> Iterator[bytes]:
    """Build the chain that accepts the packets that stay in the cluster."""
    yield table.set("inside", version.address)
    yield table.flush_set("inside")
    yield from table.elements("inside", list(map(_element, sorted(plan.hosts))))
    yield table.chain("accept-inside")
    # nft: ip daddr @inside accept
    yield table.rule("accept-inside", version.destination(), nft.lookup("inside"), ip.ACCEPT)
    key = _RT_NEXT_HOP[version.family]
    next_hop = nft.expression("rt", nft.number(_RT_DREG, nft.REGISTER), nft.number(_RT_KEY, key))
    # nft: rt ip nexthop @inside accept
    yield table.rule("accept-inside", next_hop, nft.lookup("inside"), ip.ACCEPT)
    for network in (text for text in plan.inside if "/" in text):
        # nft: ip daddr NETWORK accept
        yield table.rule("accept-inside", _is_for(version, network), ip.ACCEPT)


_element = lru_cache(8192)(nft.element)


@lru_cache(1024)
def _is_for(version: ip.Version, text: str) -> bytes:
    network = ip_network(text)
    return ip.is_in(version.destination(), network) if network.prefixlen else b""
