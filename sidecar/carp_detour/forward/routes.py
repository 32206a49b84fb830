"""Decides to which nodes the master forwards the clients of each port of a spread address.

In a large cluster, every node is a candidate of every address, but only a few have its pods. A
route names only the nodes that own slots. The death of a node or a new pod therefore changes only
the routes of the Services that it concerns, and the others are not computed again.
"""

from collections.abc import Iterable, Mapping
from functools import cache, partial
from typing import NamedTuple

from carp_common.documents.detour_view import PROTOCOLS, FrontendKey, packed
from carp_detour.forward.slot_rules import Route
from carp_detour.forward.slots import SlotAssignment, SpreadCandidates, choose_nodes, weigh_nodes
from carp_detour.liveness.snapshot import HostSnapshot


class _Shares(NamedTuple):
    """Everything on which a route depends, except for the addresses of the nodes."""

    nodes: tuple[str, ...]
    weights: tuple[int, ...]
    by_address: bool


class RoutePlanner:
    """Plans the routes of one address family, and keeps them from one plan to the next."""

    def __init__(self) -> None:
        self._next_hops: dict[str, bytes | None] = {}
        """The packed InternalIP of each node. None stands for this node."""
        self._routes: dict[_Shares, Route | None] = {}

    def plan(
        self,
        all_candidates: Iterable[SpreadCandidates],
        node: str,
        addresses: Mapping[str, str],
        snapshot: HostSnapshot,
        *,
        is_draining: bool,
    ) -> tuple[dict[str, SlotAssignment], dict[FrontendKey, Route]]:
        """Return the assignment of each address, and the route of each port that is forwarded.

        The arguments are those of ``assign_slots``.
        """
        known = self._follow_nodes(node, addresses)
        choose = partial(
            choose_nodes, node=node, addresses=addresses, snapshot=snapshot, is_draining=is_draining
        )
        choose_once = cache(choose)
        assignments = {}
        routes = {}
        self._routes = {}
        for candidates in all_candidates:
            assignment = weigh_nodes(candidates, choose_once(candidates.nodes), snapshot)
            assignments[candidates.address] = assignment
            for key in candidates.frontends:
                shares = _shares(assignment, key, by_address=candidates.has_affinity)
                if shares not in known:
                    known[shares] = self._route(shares)
                route = self._routes[shares] = known[shares]
                if route:
                    routes[key] = route
        return assignments, routes

    def _follow_nodes(self, node: str, addresses: Mapping[str, str]) -> dict[_Shares, Route | None]:
        """Note the addresses of the nodes, and return the routes that are still valid."""
        before = self._next_hops
        self._next_hops = {
            name: None if name == node else packed(address) for name, address in addresses.items()
        }
        changed = {name for name, _ in before.items() - self._next_hops.items()}
        return {
            shares: route
            for shares, route in self._routes.items()
            if changed.isdisjoint(shares.nodes)
        }

    def _route(self, shares: _Shares) -> Route | None:
        """Return the route, or None if this node keeps all clients."""
        nodes = tuple(self._next_hops[name] for name in shares.nodes)
        owners = SlotAssignment(shares.nodes, weights=shares.weights).tcp_owners
        is_forwarded = any(nodes[owner] for owner in set(owners))
        return Route(nodes, owners, shares.by_address) if is_forwarded else None


def _shares(assignment: SlotAssignment, key: FrontendKey, *, by_address: bool) -> _Shares:
    _, protocol, _ = key
    if protocol != PROTOCOLS["TCP"]:
        return _Shares(assignment.nodes, (), by_address)
    tcp = assignment.for_tcp
    return _Shares(tcp.nodes, tcp.weights, by_address)
