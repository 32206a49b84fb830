"""Decides to which nodes this node forwards a packet whose connection it does not know.

Each address family has its own ring. This module computes the ring, and ``ring_rules.py`` turns it
into nftables rules.

Claims and bits
---------------

The claims of a node are two masks of 512 bits, with one bit for each address.
``liveness/claims.py`` explains what happens if two addresses share a bit.

- ``connections`` has the bits of the addresses at which the node has open connections or accepts
  new ones. We say that the node *claims* these addresses.
- ``master`` has the bits of the addresses of which the node is master.

Claimants
---------

A packet visits only the *claimants* of its address. A claimant is a node that claims the address,
has not been silent for too long, and has passed the path probe. That probe is sent from the *probe
source*, this node's own address in the network of the clients. A node that has passed is
``reached``, one that has failed is ``filtered``, and one without a result is neither.

If there is no claimant, the packet stays here and its client is reset, as it would be without the
ring. So when we are unsure of a node, its clients reconnect at once instead of hanging. There are
two exceptions, both limited in time:

- A silent node that is not the master stays a claimant for half a second, in case it has only
  stalled.
- A short stall of one of the nodes of a spread address should not break connections that would have
  survived on the master. While such a node is silent, the address is therefore *awaited*: unknown
  packets are dropped instead of reset, and the clients retransmit them.

Stages of silence
-----------------

``Silence`` says for how long a node has not answered pings. Its values compare in this order:

- ``NONE``: The node answers.
- ``ENDED``: The node answers again, but other nodes may not have noticed yet. Its spread addresses
  are still awaited.
- ``MISSING``: The node has missed five pings in a row. It is no longer a claimant of the addresses
  of which it is master. Its other spread addresses are awaited.
- ``OVERDUE``: The silence is longer than a brief stall. The node is no longer a claimant at all.
- ``EXPIRED``: The silence has lasted as long as the detour's ``resetAfter``. We stop waiting for
  the node, unless the group of the address sets another time.

``Silence`` ignores whose fault the silence is. A host ``is_unresponsive`` only if the fault appears
to be its own, and not that of this node.
"""

__all__ = ["Ring", "addresses_with_lost_connections", "handover_warnings", "ring_of"]

from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from ipaddress import ip_address
from types import MappingProxyType
from typing import NamedTuple

from carp_common.detour_view import PROTOCOLS, FrontendKey, View, address_length, packed
from carp_detour.forward.slots import spread_candidates
from carp_detour.liveness.claims import Claims, bit_of, unambiguous_bits
from carp_detour.liveness.snapshot import HostSnapshot, HostState, HostStatus, Silence

_MAX_NAMES_IN_MESSAGE = 5


class Ring(NamedTuple):
    """The ring of one address family, as one node sees it. All IP addresses are packed."""

    own: bytes
    """The InternalIP of this node."""
    services: frozenset[bytes]
    """The virtual IPs of Services."""
    claimants: Mapping[bytes, tuple[bytes, ...]] = MappingProxyType({})
    """The claimants of each Service address that has any, in ascending order."""
    lost: frozenset[tuple[bytes, bytes]] = frozenset()
    """Pairs of a Service address and a node that claims it, but cannot get its packets."""
    awaited: frozenset[bytes] = frozenset()
    """The Service addresses whose unknown packets are dropped for now, instead of being reset."""
    routed: frozenset[bytes] = frozenset()
    """The Service addresses that are in no subnet of this node."""
    ports: frozenset[FrontendKey] = frozenset()
    """The TCP frontends of Services. If there are none, any port may belong to a Service."""
    sources: frozenset[bytes] = frozenset()
    """The addresses from which this node sends path probes."""
    nodes: int = 1
    """The number of nodes in the cluster."""
    neighbor: bytes | None = None
    """The next node, in the order of addresses, that runs a detour. The status shows it."""


class _RingNode(NamedTuple):
    """Another node whose detour has acknowledged our pings."""

    packed: bytes
    address: str
    name: str
    claims: Claims


def ring_of(view: View, verdicts: HostSnapshot, size: int, *, is_last: bool = False) -> Ring | None:
    """Compute the ring for the addresses of ``size`` bytes (4 or 16).

    Returns None if there is no Service address or no InternalIP of that family.

    Pass ``is_last`` for the last ring before the detour exits for an upgrade. Its rules stay in the
    kernel, and nothing updates them until the next detour starts. Any node may claim an address in
    the meantime, so this ring treats every node as if it claimed every address.
    """
    services = frozenset(
        packed(address) for address in view.addresses if address_length(address) == size
    )
    own = view.node_addresses(size).get(view.node)
    if not services or own is None:
        return None
    nodes = _ring_nodes(view, verdicts, size)
    # The probe source of each Service address, where "" stands for this node's InternalIP. An
    # address that is in no subnet of this node is omitted. No path probe can be sent for such an
    # address, so it gets no claimants.
    sources = {address: source for address, source in view.sources().items() if address in services}

    @cache  # Addresses that share a bit and a probe source have the same claimants.
    def split(bit: int, source: str) -> tuple[tuple[bytes, ...], list[bytes]]:
        return _split_claiming(nodes, verdicts, bit, source, is_last=is_last)

    claimants = {}
    lost = set[tuple[bytes, bytes]]()
    for address, source in sources.items():
        usable, unusable = split(bit_of(address), source)
        if usable:
            claimants[address] = usable
        lost.update((address, node) for node in unusable)
    probe_sources = frozenset(packed(source or own) for source in sources.values())
    return Ring(
        own=packed(own),
        services=services,
        claimants=claimants,
        lost=frozenset(lost),
        awaited=services.intersection(_awaited_addresses(view, verdicts, nodes)),
        routed=_outside_subnets(view, services),
        ports=_tcp_ports(view, services),
        sources=probe_sources,
        nodes=len(view.hosts),
        neighbor=_neighbor(packed(own), nodes, verdicts),
    )


def _split_claiming(
    nodes: list[_RingNode], snapshot: HostSnapshot, bit: int, source: str, *, is_last: bool
) -> tuple[tuple[bytes, ...], list[bytes]]:
    """Split the nodes that claim an address into those that can get its packets, and the rest."""
    reached, filtered = snapshot.probes.trials(source)
    if is_last and not source:
        # Nodes without a claim have had no path probe. The probe source is our InternalIP here, so
        # the probe would stay in the nodes' own subnet and most likely pass. We therefore accept
        # each node that takes part in forwarding (``in_ring``), unless it has failed a probe.
        reached = snapshot.probes.in_ring - filtered
    usable = []
    unusable = []
    for node in nodes:
        is_claiming = is_last or node.claims.connections & bit
        if not is_claiming:
            continue
        if node.address in reached and not _has_lapsed(node, bit, snapshot):
            usable.append(node.packed)
        else:
            unusable.append(node.packed)
    return tuple(usable), unusable


def _outside_subnets(view: View, services: frozenset[bytes]) -> frozenset[bytes]:
    return frozenset(
        address for address in services if not any(subnet.has(address) for subnet in view.subnets)
    )


def _tcp_ports(view: View, services: frozenset[bytes]) -> frozenset[FrontendKey]:
    return frozenset(
        frontend.key
        for frontend in view.frontends
        if frontend.protocol == PROTOCOLS["TCP"] and frontend.address in services
    )


def _ring_nodes(view: View, snapshot: HostSnapshot, length: int) -> list[_RingNode]:
    """Return the other nodes in the ring, in ascending order of their addresses."""
    claims = snapshot.probes.claims
    # A bit in ``master`` identifies an address only if no other address shares that bit.
    unshared_bits = unambiguous_bits(
        packed(address) for address in view.addresses if address_length(address) == length
    )
    others = {
        address: name
        for name, address in view.node_addresses(length).items()
        if name != view.node and address in claims
    }
    nodes = []
    for address, name in others.items():
        node_claims = claims[address]._replace(master=claims[address].master & unshared_bits)
        nodes.append(_RingNode(packed(address), address, name, node_claims))
    return sorted(nodes)


def _has_lapsed(node: _RingNode, bit: int, snapshot: HostSnapshot) -> bool:
    """Return whether the node has been silent for too long to stay a claimant.

    The limit is shorter for a master. Another node takes over from a silent master at once, so the
    master's clients should reconnect at once too.
    """
    limit = Silence.MISSING if node.claims.master & bit else Silence.OVERDUE
    return snapshot.status_of(node.name).silence >= limit


def _awaited_addresses(
    view: View, snapshot: HostSnapshot, nodes: list[_RingNode]
) -> Iterator[bytes]:
    """Yield the spread addresses whose unknown packets are dropped for now, instead of reset."""
    if not snapshot.silent_at_least(Silence.ENDED):
        return
    reached = {node.name: node for node in nodes if node.address in snapshot.probes.reached}
    unfiltered = {node.name for node in nodes if node.address not in snapshot.probes.filtered}
    answering_again = snapshot.hosts_where(lambda host: host.silence is Silence.ENDED) & unfiltered
    missing = snapshot.silent_at_least(Silence.MISSING).intersection(reached)
    limits = view.reset_limits()
    for candidates in spread_candidates(view):
        address = packed(candidates.address)
        # A silent node may come back with its connections. We do not wait for a master, because it
        # is replaced at once.
        silent_nodes = [
            reached[name]
            for name in missing.intersection(candidates.nodes)
            if _may_return(snapshot.status_of(name), limits[address])
        ]
        is_in_doubt = any(not node.claims.master & bit_of(address) for node in silent_nodes)
        # A node has just begun to answer again. Other nodes may not list it as a claimant yet, so a
        # packet could bypass it, and a connection that still exists there would be reset.
        is_settling = not answering_again.isdisjoint(candidates.nodes)
        if is_in_doubt or is_settling:
            yield address


def _may_return(silent: HostStatus, limit_s: float | None) -> bool:
    """Return whether an address with this ``resetAfter`` still waits for a silent host."""
    if limit_s is None:
        return silent.silence < Silence.EXPIRED
    return silent.state is not HostState.UNKNOWN and not silent.is_gone(limit_s)


def _neighbor(own: bytes, nodes: list[_RingNode], snapshot: HostSnapshot) -> bytes | None:
    missing = snapshot.silent_at_least(Silence.MISSING)
    answering = [node.packed for node in nodes if node.name not in missing]
    return min(answering, key=lambda address: (address < own, address), default=None)


def addresses_with_lost_connections(before: Ring, now: Ring) -> frozenset[bytes]:
    """Return the addresses whose clients may have lost their connection between two rings.

    ``before`` is the previous ring and ``now`` the current one. The clients do not know of the loss
    yet, so the caller has to provoke a packet from them, which then gets a reset.
    """
    abandoned = {
        address
        for address, node in now.lost - before.lost
        if node in before.claimants.get(address, ())
    }
    return (before.awaited | abandoned) - now.awaited


def handover_warnings(
    view: View, verdicts: HostSnapshot, ring: Ring, held: frozenset[bytes]
) -> Iterator[str]:
    """Yield a warning for each reason why a planned move would reset open connections.

    ``held`` are the addresses of which this node is master.
    """
    sources = view.sources()
    held &= ring.services
    filtered = {source: verdicts.probes.trials(source).filtered for source in set(sources.values())}
    nodes = {node.packed: node for node in _ring_nodes(view, verdicts, len(ring.own))}
    # ``ring.lost`` also lists nodes that are silent. That is temporary, so only a failed path probe
    # is worth a warning.
    unreached = {
        nodes[node].name
        for address, node in ring.lost
        if nodes[node].address in filtered[sources[address]]
    }
    if unreached:
        yield (
            f"open connections of {_format_names(unreached)} are reset if an address moves to "
            "this node, because packets with a client's source address cannot travel between "
            "the nodes; check source filters, and the firewall and rp_filter of both nodes "
            "(docs/explanation/detour.md)"
        )
    # Only the master of an address reports the next two faults, or every node would repeat them.
    if outside := held - sources.keys():
        addresses = _format_names(str(ip_address(address)) for address in outside)
        yield (
            f"open connections to {addresses} are reset in a move, because this node has no "
            "IP address of its own in the same subnet; give the nodes one"
        )
    elif held and not nodes and verdicts.hosts_where(lambda host: host.is_responsive):
        version = ip_address(ring.own).version
        yield (
            f"open connections over IPv{version} are reset if an address leaves this node, "
            "because no other detour answers; allow pings, and keep the InternalIPs in one subnet"
        )


def _format_names(names: Iterable[str]) -> str:
    ordered = sorted(names)
    return ", ".join(ordered[:_MAX_NAMES_IN_MESSAGE]) + (
        " and others" if len(ordered) > _MAX_NAMES_IN_MESSAGE else ""
    )
