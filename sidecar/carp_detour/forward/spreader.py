"""The part of the detour that lets several nodes serve one virtual IP, which is called *spread*.

``slots.py`` assigns the slots, and ``slot_rules.py`` builds the rules. While no address is spread,
the part has no rules in the kernel.
"""

__all__ = ["Spreader"]

import contextlib
from collections import Counter, defaultdict
from functools import cache, partial
from itertools import count
from typing import Any

from carp_common.detour_view import FrontendKey, View, address_length, packed
from carp_common.kernel.ip_rules import Copier
from carp_common.kernel.netfilter import Netfilter
from carp_detour.forward import slot_rules as rules
from carp_detour.forward.slots import (
    SlotAssignment,
    SpreadCandidates,
    assign_slots,
    owners,
    spread_candidates,
)
from carp_detour.kernel.features import Feature, Features
from carp_detour.kernel.leases import fingerprint
from carp_detour.kernel.uplink import find_uplink, local_addresses
from carp_detour.liveness.snapshot import HostSnapshot

_MAX_REPORTS = 256
"""A CarpNode shows no more, and each report needs the owners of all slots."""

_BRIDGE_ERROR = (
    "the master has its InternalIP on a bridge, where the rules cannot tell clients from pods; "
    "switch spread off"
)

_Routes = dict[FrontendKey, rules.Route]


class _CannotSpread(Exception):
    """The rules of one address family cannot be installed. The message says why."""


class Spreader:
    """The ``Part`` that forwards the clients of spread addresses to the owners of their slots."""

    def __init__(self) -> None:
        self._netfilter = Netfilter()
        self._tables = {length: _SlotTable(self._netfilter, length) for length in rules.TABLES}
        self._assignments: dict[str, SlotAssignment] = {}
        self._reports: list[dict[str, Any]] = []

    def update(self, view: View, verdicts: HostSnapshot) -> None:
        """Assign the slots of all spread addresses again, and write the rules that differ."""
        all_candidates = list(spread_candidates(view))
        self._assignments = {}
        for length, table in self._tables.items():
            of_family = [
                candidates
                for candidates in all_candidates
                if address_length(candidates.address) == length
            ]
            addresses = view.node_addresses(length) if of_family else {}
            table.own = addresses.get(view.node, "")
            table.desired = {}
            # Thousands of addresses may have the same nodes, so the cache key leaves the address
            # out.
            plan_route = cache(partial(_plan_route, view.node, addresses, verdicts))
            for candidates in of_family:
                assignment, route = plan_route(candidates._replace(address="", frontends=()))
                self._assignments[candidates.address] = assignment
                if route:
                    table.desired |= dict.fromkeys(candidates.frontends, route)
        self.renew()

    def renew(self) -> None:
        """Bring the rules of both address families up to date, and restart their timeout."""
        assignments = dict(self._assignments)
        addresses = local_addresses() if assignments else []
        for length, table in self._tables.items():
            try:
                _apply(table, addresses)
            except _CannotSpread as error:
                for address in assignments:
                    if address_length(address) == length:
                        assignments[address] = SlotAssignment(problem=str(error))
        local_ips = {address for _, address in addresses}
        self._reports = _reports(
            {
                address: assignment
                for address, assignment in assignments.items()
                if packed(address) in local_ips
            }
        )

    def status(self) -> dict[str, Any]:
        """Return the slots of the addresses of which this node is master.

        Only the master reports an address, so that a new pod changes one CarpNode and not all.
        """
        return {"spread": self._reports} if self._reports else {}

    def close(self, view: View | None) -> None:  # noqa: ARG002
        """Remove the rules."""
        with contextlib.closing(self._netfilter):
            for table in self._tables.values():
                table.reconcile({})


def _apply(table: "_SlotTable", addresses: list[tuple[int, bytes]]) -> None:
    """Write the desired routes of the table to the kernel, or raise ``_CannotSpread``."""
    is_bridge = bool(table.desired) and find_uplink(packed(table.own), addresses).is_bridge
    try:
        table.reconcile({} if is_bridge else table.desired)
    except OSError as error:
        cause = table.features.explain(error, Feature.DUP, Feature.FIB, Feature.HASH)
        raise _CannotSpread(cause) from error
    if is_bridge:
        raise _CannotSpread(_BRIDGE_ERROR)


def _plan_route(
    own_name: str, addresses: dict[str, str], snapshot: HostSnapshot, candidates: SpreadCandidates
) -> tuple[SlotAssignment, rules.Route | None]:
    """Assign the slots of one address. The route is None if this node would forward nothing."""
    assignment = assign_slots(candidates, own_name, addresses, snapshot)
    nodes = tuple(
        None if node == own_name else packed(addresses[node]) for node in assignment.nodes
    )
    if not any(nodes):
        return assignment, None
    return assignment, rules.Route(
        nodes, owners(assignment.nodes), by_address=candidates.has_affinity
    )


def _reports(assignments: dict[str, SlotAssignment]) -> list[dict[str, Any]]:
    """Return the entries of the status. Addresses with the same assignment share one entry."""
    addresses_by_assignment: defaultdict[SlotAssignment, list[str]] = defaultdict(list)
    for address, assignment in sorted(assignments.items()):
        addresses_by_assignment[assignment].append(address)
    reports = []
    for assignment, addresses in list(addresses_by_assignment.items())[:_MAX_REPORTS]:
        slots = Counter(owners(assignment.nodes))
        nodes = [
            {"name": name, "slots": slots[index]} for index, name in enumerate(assignment.nodes)
        ]
        nodes += [
            {"name": name, "slots": 0, "reason": reason.value}
            for name, reason in assignment.left_out
        ]
        reports.append(
            {"addresses": addresses, "nodes": nodes}
            | ({"problem": assignment.problem} if assignment.problem else {})
        )
    return reports


class _SlotTable:
    """The nftables table of one address family."""

    def __init__(self, netfilter: Netfilter, length: int) -> None:
        self.own = ""
        """The InternalIP of this node in this family, if any address is spread."""
        self.desired: _Routes = {}
        self.features = Features(netfilter, length)
        self._netfilter = netfilter
        self._address_length = length
        self._table = rules.TABLES[length]
        self._in_kernel: _Routes | None = None
        """The routes in the kernel's table.

        None if they are unknown, at the start or after an error.
        """
        self._fingerprint: list[bytes] = []
        self._chains: dict[rules.Route, str] = {}
        self._gateways = set[bytes]()
        """The nodes that already have their own chain, which kernels without ``dup`` need."""
        self._chain_numbers = count(1)

    def reconcile(self, routes: _Routes) -> None:
        """Write the routes that differ from those in the kernel, and restart their timeout.

        Raises OSError.
        """
        before = self._in_kernel
        self._in_kernel = None
        if routes:
            has_table = (
                bool(before) and fingerprint(self._netfilter, self._table) == self._fingerprint
            )
            if not has_table or routes != before:
                self._write(routes, has_table=has_table)
                self._fingerprint = fingerprint(self._netfilter, self._table)
            rules.LEASES[self._address_length].renew(self._netfilter, [self._address_length])
        elif before != {} and self._netfilter.finds(self._table.find()):
            self._netfilter.commit(self._table.remove())
        self._in_kernel = routes

    def _write(self, routes: _Routes, *, has_table: bool) -> None:
        """Change the table in one transaction.

        Unchanged chains stay, because there may be hundreds.
        """
        copier = self.features.copier()
        messages = []
        if not has_table:
            messages += rules.create_table(self._address_length)
            self._chains = {}
            self._gateways = set()
        distinct_routes = dict.fromkeys(routes.values())
        if copier is Copier.TEE:
            owning_nodes = {node for route in distinct_routes for node in route.nodes if node}
            for node in sorted(owning_nodes - self._gateways):
                messages += rules.add_gateway(node)
            self._gateways |= owning_nodes
        unused = self._chains
        self._chains = {}
        for route in distinct_routes:
            if route in unused:
                self._chains[route] = unused.pop(route)
            else:
                self._chains[route] = f"slots-{next(self._chain_numbers)}"
                messages += rules.add_chain(
                    self._address_length, self._chains[route], route, copier
                )
        messages += rules.set_frontends(
            self._address_length, {key: self._chains[route] for key, route in routes.items()}
        )
        messages += map(self._table.remove_chain, unused.values())
        self._netfilter.commit(messages)
