"""Decides to which nodes a packet of an unknown connection is passed. Each IP version has its own
ring.

A node is a *claimant* of an address while it claims it (``plan/claims``), passes the trial
(``plan/calls``), and answers. Without a claimant, the packet stays here and its client is reset, as
it would be without the detour. So doubt about a node costs no client any time, with two exceptions
that have a limit:

    a stall      A node that is not the master stays a claimant until it is overdue.
    slots        Without the detour, the connections of a spread address would not depend on the owner of their slot. So while an owner
                 is silent, for at most ``resetAfter``, the address is *awaited*: unknown packets are dropped, and their clients try again.
"""

__all__ = ["Ring", "addresses_with_lost_connections", "handover_warnings", "ring_of"]

from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from ipaddress import ip_address
from types import MappingProxyType
from typing import NamedTuple

from carp_common.detour_view import PROTOCOLS, FrontendKey, View, address_length, packed
from carp_detour.plan.claims import Claims, bit_of, unambiguous_bits
from carp_detour.plan.slots import spread_candidates
from carp_detour.plan.snapshot import Verdicts

_MOST_NAMED = 5


class Ring(NamedTuple):
    """As one node sees it. All addresses are packed."""

    own: bytes
    services: frozenset[bytes]
    claimants: Mapping[bytes, tuple[bytes, ...]] = MappingProxyType({})
    """For each address that has any, in ascending order."""
    lost: frozenset[tuple[bytes, bytes]] = frozenset()
    """An address, and a node that claims it in vain."""
    awaited: frozenset[bytes] = frozenset()
    routed: frozenset[bytes] = frozenset()
    """The addresses that are in no subnet of this node."""
    ports: frozenset[FrontendKey] = frozenset()
    """Those of TCP. If the view lists none, any port may belong to a Service."""
    sources: frozenset[bytes] = frozenset()
    """From where this node sends trials."""
    nodes: int = 1
    """How many the cluster has."""
    neighbor: bytes | None = None
    """The next node by address that runs a detour. It is only for the status."""


class _Node(NamedTuple):
    """Another node whose rules have answered."""

    packed: bytes
    address: str
    name: str
    claims: Claims


def ring_of(view: View, verdicts: Verdicts, size: int, *, is_last: bool = False) -> Ring | None:
    """For addresses of this size.

    The ``is_last`` ring stays while this pod is replaced, so it includes nodes that may claim
    later.
    """
    services = frozenset(
        packed(address) for address in view.addresses if address_length(address) == size
    )
    own = view.node_addresses(size).get(view.node)
    if not services or own is None:
        return None
    nodes = _nodes(view, verdicts, size)
    sources = {address: source for address, source in view.sources().items() if address in services}

    @cache  # Many addresses may have the same bit.
    def split(bit: int, source: str) -> tuple[tuple[bytes, ...], list[bytes]]:
        return _split_claiming(nodes, verdicts, bit, source, is_last=is_last)

    # An address without a source is in no subnet of this node. No trial can prove its way, so it
    # gets no claimants.
    claimants = {}
    lost = set[tuple[bytes, bytes]]()
    for address, source in sources.items():
        usable, unusable = split(bit_of(address), source)
        if usable:
            claimants[address] = usable
        lost.update((address, node) for node in unusable)
    # An empty source stands for the InternalIP.
    return Ring(
        own=packed(own),
        services=services,
        claimants=claimants,
        lost=frozenset(lost),
        awaited=services.intersection(_awaited(view, verdicts, nodes)),
        routed=_outside_subnets(view, services),
        ports=_tcp_ports(view, services),
        sources=frozenset(packed(source or own) for source in sources.values()),
        nodes=len(view.hosts),
        neighbor=_neighbor(packed(own), nodes, verdicts),
    )


def _split_claiming(
    nodes: list[_Node], verdicts: Verdicts, bit: int, source: str, *, is_last: bool
) -> tuple[tuple[bytes, ...], list[bytes]]:
    """Of the nodes that claim the address with this bit: those that can get its packets, and those
    that claim it in vain.
    """
    reached, filtered = verdicts.answers.trials(source)
    if is_last and not source:
        # A node without a claim has had no trial. It is in our own subnet, so it most likely passes
        # one.
        reached = verdicts.answers.in_ring - filtered
    usable = []
    unusable = []
    for node in nodes:
        is_claiming = is_last or node.claims.connections & bit
        if not is_claiming:
            continue
        if node.address in reached and not _has_lapsed(node, bit, verdicts):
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
        one.key
        for one in view.frontends
        if one.protocol == PROTOCOLS["TCP"] and one.address in services
    )


def _nodes(view: View, verdicts: Verdicts, size: int) -> list[_Node]:
    """In ascending order of their addresses."""
    claims = verdicts.answers.claims
    unambiguous = unambiguous_bits(
        packed(address) for address in view.addresses if address_length(address) == size
    )
    others = {
        address: name
        for name, address in view.node_addresses(size).items()
        if name != view.node and address in claims
    }
    nodes = []
    for address, name in others.items():
        trusted = claims[address]._replace(master=claims[address].master & unambiguous)
        nodes.append(_Node(packed(address), address, name, trusted))
    return sorted(nodes)


def _has_lapsed(node: _Node, bit: int, verdicts: Verdicts) -> bool:
    """A silent master is replaced at once, and its clients should connect again at once."""
    silences = verdicts.silences
    return node.name in (silences.missing if node.claims.master & bit else silences.overdue)


def _awaited(view: View, verdicts: Verdicts, nodes: list[_Node]) -> Iterator[bytes]:
    """The spread addresses whose unknown packets are dropped for now, instead of being answered
    with a reset.
    """
    silences = verdicts.silences
    if not (silences.missing or silences.ended):
        return
    reached = {node.name: node for node in nodes if node.address in verdicts.answers.reached}
    unfiltered = {node.name for node in nodes if node.address not in verdicts.answers.filtered}
    returned = silences.ended & unfiltered
    may_return = (silences.missing - silences.expired).intersection(reached)
    with_living_pod = _with_living_pod(view, verdicts)
    for offer in spread_candidates(view):
        address = packed(offer.address)
        # A silent owner may come back with its connections. We do not wait for a master, because it
        # is replaced at once.
        silent_owners = [reached[name] for name in may_return.intersection(offer.nodes)]
        is_in_doubt = any(not owner.claims.master & bit_of(address) for owner in silent_owners)
        # Until every node has the returned one as a claimant again, a packet may pass it by.
        is_settling = not returned.isdisjoint(offer.nodes)
        # A client that is reset connects again, which helps only if a pod is left.
        has_dead_owner = not verdicts.dead.isdisjoint(offer.nodes)
        is_reset_useless = has_dead_owner and address not in with_living_pod
        if is_in_doubt or is_settling or is_reset_useless:
            yield address


def _with_living_pod(view: View, verdicts: Verdicts) -> set[bytes]:
    return {
        frontend.address
        for frontend in view.frontends
        if any(pod.host not in verdicts.dead for pod in frontend.endpoints)
    }


def _neighbor(own: bytes, nodes: list[_Node], verdicts: Verdicts) -> bytes | None:
    answering = [node.packed for node in nodes if node.name not in verdicts.silences.missing]
    return min(answering, key=lambda address: (address < own, address), default=None)


def addresses_with_lost_connections(before: Ring, now: Ring) -> frozenset[bytes]:
    """The addresses of which some clients have just lost their connection, and do not know it
    yet.
    """
    abandoned = {
        address
        for address, node in now.lost - before.lost
        if node in before.claimants.get(address, ())
    }
    return (before.awaited | abandoned) - now.awaited


def handover_warnings(
    view: View, verdicts: Verdicts, ring: Ring, held: frozenset[bytes]
) -> Iterator[str]:
    """Why a planned move would reset open connections.

    ``held``: the addresses of which this node is master.
    """
    sources = view.sources()
    held &= ring.services
    filtered = {
        source: verdicts.answers.trials(source).filtered for source in set(sources.values())
    }
    nodes = {node.packed: node for node in _nodes(view, verdicts, len(ring.own))}
    # A claim is also lost while its node is silent. That is temporary, so only a failed trial is
    # worth a warning.
    unreached = {
        nodes[node].name
        for address, node in ring.lost
        if nodes[node].address in filtered[sources[address]]
    }
    if unreached:
        yield (
            f"open connections of {_listed(unreached)} are reset if an address moves from there "
            "to this node, because packets with the source address of a client do not get there "
            "and back; check source filters, and the firewall and rp_filter of both nodes "
            "(docs/explanation/detour.md)"
        )
    # Only the master of an address reports the next two faults, or every node would repeat them.
    if outside := held - sources.keys():
        addresses = _listed(str(ip_address(address)) for address in outside)
        yield (
            f"open connections to {addresses} are reset in a move, because this node has no "
            "address in that subnet; give the nodes one"
        )
    elif held and verdicts.alive and not nodes:
        version = ip_address(ring.own).version
        yield (
            f"open connections over IPv{version} are reset if an address leaves this node, "
            "because no other detour answers; allow pings, and keep the InternalIPs in one subnet"
        )


def _listed(words: Iterable[str]) -> str:
    ordered = sorted(words)
    return ", ".join(ordered[:_MOST_NAMED]) + (" and others" if len(ordered) > _MOST_NAMED else "")
