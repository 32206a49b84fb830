"""The part that lets several nodes serve one address.

While no address is spread, it has nothing in the kernel.
"""

__all__ = ["Spreader"]

import contextlib
from collections import Counter, defaultdict
from functools import cache, partial
from itertools import count
from typing import Any

from carp_common.detour_view import FrontendKey, View, address_length, packed
from carp_common.kernel.netfilter import Netfilter
from carp_detour.kernel import slot_rules as rules
from carp_detour.kernel.features import Feature, Features
from carp_detour.kernel.ip_rules import Copier
from carp_detour.kernel.leases import fingerprint
from carp_detour.kernel.uplink import find_uplink, local_addresses
from carp_detour.plan.slots import (
    SlotAssignment,
    SpreadCandidates,
    assign_slots,
    owners,
    spread_candidates,
)
from carp_detour.plan.snapshot import Verdicts

_MOST_REPORTS = 256
_MOST_ADDRESSES = 1024
"""Limits of the schema of CarpNode."""

_BRIDGE = (
    "the master has its InternalIP on a bridge, where the rules cannot tell clients from pods; "
    "switch spread off"
)

_Routes = dict[FrontendKey, rules.Route]


class Spreader:
    """A ``Part``."""

    def __init__(self) -> None:
        self._netfilter = Netfilter()
        self._tables = {size: _Table(self._netfilter, size) for size in rules.TABLES}
        self._shares: dict[str, SlotAssignment] = {}
        self._reports: list[dict[str, Any]] = []

    def update(self, view: View, verdicts: Verdicts) -> None:
        offers = list(spread_candidates(view))
        self._shares = {}
        for size, table in self._tables.items():
            of_version = [offer for offer in offers if address_length(offer.address) == size]
            addresses = view.node_addresses(size) if of_version else {}
            table.own = addresses.get(view.node, "")
            table.wanted = {}
            # Thousands of addresses may have the same nodes.
            decide = cache(partial(_decide, view.node, addresses, verdicts))
            for offer in of_version:
                self._shares[offer.address], route = decide(
                    offer._replace(address="", frontends=())
                )
                table.wanted |= dict.fromkeys(offer.frontends, route) if route else {}
        self.renew()

    def renew(self) -> None:
        shares = dict(self._shares)
        addresses = local_addresses() if shares else []
        for size, table in self._tables.items():
            if problem := _keep(table, addresses):
                shares |= {
                    address: SlotAssignment(problem=problem)
                    for address in shares
                    if address_length(address) == size
                }
        held = {address for _, address in addresses}
        self._reports = _reports(
            {address: share for address, share in shares.items() if packed(address) in held}
        )

    def status(self) -> dict[str, Any]:
        """Only the master reports an address, so that a pod that starts changes one CarpNode."""
        return {"spread": self._reports} if self._reports else {}

    def close(self, view: View | None) -> None:  # noqa: ARG002  these rules never outlast the process
        with contextlib.closing(self._netfilter):
            for table in self._tables.values():
                table.keep({})


def _keep(table: "_Table", addresses: list[tuple[int, bytes]]) -> str:
    """Returns why the table cannot be as it is wanted."""
    is_bridge = bool(table.wanted) and find_uplink(packed(table.own), addresses).is_bridge
    try:
        table.keep({} if is_bridge else table.wanted)
    except OSError as error:
        return table.features.explain(error, Feature.DUP, Feature.FIB, Feature.HASH)
    return _BRIDGE if is_bridge else ""


def _decide(
    own: str, addresses: dict[str, str], verdicts: Verdicts, offer: SpreadCandidates
) -> tuple[SlotAssignment, rules.Route | None]:
    """There is no route if this node would pass nothing on."""
    share = assign_slots(offer, own, addresses, verdicts)
    nodes = tuple(None if node == own else packed(addresses[node]) for node in share.nodes)
    return share, rules.Route(nodes, owners(share.nodes), by_address=offer.has_affinity) if any(
        nodes
    ) else None


def _reports(shares: dict[str, SlotAssignment]) -> list[dict[str, Any]]:
    alike: defaultdict[SlotAssignment, list[str]] = defaultdict(list)
    for address, share in sorted(shares.items()):
        alike[share].append(address)
    reports = []
    for share, addresses in list(alike.items())[:_MOST_REPORTS]:
        slots = Counter(owners(share.nodes))
        nodes = [{"name": name, "slots": slots[place]} for place, name in enumerate(share.nodes)]
        nodes += [
            {"name": name, "slots": 0, "reason": reason.value} for name, reason in share.left_out
        ]
        reports.append(
            {"addresses": addresses[:_MOST_ADDRESSES], "nodes": nodes}
            | ({"problem": share.problem} if share.problem else {})
        )
    return reports


class _Table:
    """The rules of one IP version.

    ``own`` is the address of this node, and ``wanted`` what the plan has for the table.
    """

    def __init__(self, netfilter: Netfilter, size: int) -> None:
        self.own = ""
        self.wanted: _Routes = {}
        self.features = Features(netfilter, size)
        self._netfilter = netfilter
        self._size = size
        self._table = rules.TABLES[size]
        self._in_kernel: _Routes | None = None
        """None if that is unknown: at the start, and after an error."""
        self._fingerprint: list[bytes] = []
        self._chains: dict[rules.Route, str] = {}
        self._gateways = set[bytes]()
        """The nodes that have a chain for ``TEE``."""
        self._numbers = count(1)

    def keep(self, routes: _Routes) -> None:
        """Write what differs, and renew the lease. Raises OSError."""
        before = self._in_kernel
        self._in_kernel = None
        if routes:
            has_table = (
                bool(before) and fingerprint(self._netfilter, self._table) == self._fingerprint
            )
            if not has_table or routes != before:
                self._write(routes, has_table=has_table)
                self._fingerprint = fingerprint(self._netfilter, self._table)
            rules.LEASES[self._size].renew(self._netfilter, [self._size])
        elif before != {} and self._netfilter.finds(self._table.find()):
            self._netfilter.commit(self._table.remove())
        self._in_kernel = routes

    def _write(self, routes: _Routes, *, has_table: bool) -> None:
        """A table of slots that has not changed stays, because there may be hundreds."""
        copier = self.features.copier()
        messages = []
        if not has_table:
            messages += rules.create_table(self._size)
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
                self._chains[route] = f"slots-{next(self._numbers)}"
                messages += rules.add_chain(self._size, self._chains[route], route, copier)
        messages += rules.set_frontends(
            self._size, {key: self._chains[route] for key, route in routes.items()}
        )
        messages += map(self._table.remove_chain, unused.values())
        self._netfilter.commit(messages)
