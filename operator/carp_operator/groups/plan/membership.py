"""Determines which nodes can be members of a group, on which interface, and why the rest cannot.

A node joins when the group's selector matches its labels and the node has reported a suitable
interface. It leaves when the selector no longer matches, or when the group moves to another
network. An interface or a report that is missing for a while changes nothing, because the CARP
daemon on the node knows its interfaces better than the operator's cache does.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from functools import lru_cache

from carp_common.documents.group_entry import GroupEntry
from carp_operator.api.group import CarpGroup
from carp_operator.api.node import CarpNode, Interface, Node
from carp_operator.api.reasons import Reason
from carp_operator.api.suffixes import read_prefixes
from carp_operator.groups.plan.networks import (
    find_interface,
    placement_of,
    placement_of_entry,
    why_node_address_is_needed,
)
from carp_operator.groups.world import Refusal, World

_MAX_NAMED_SUBNETS = 4
# Each of these reasons completes a message such as "3 nodes not selected by nodeSelector".
_NOT_SELECTED = "not selected by nodeSelector"
_NOT_REPORTING = "without an agent that reports (does the DaemonSet run there?)"
_UNREADABLE = "where the group did not run when it became unreadable"


@dataclass(frozen=True, slots=True)
class _Ineligible:
    """The result for a node that cannot be a member."""

    reason: str
    subnets: frozenset[str] | None = None
    """The subnets that the node does have, if the address is in none of them."""


@dataclass(slots=True)
class Membership:
    """The nodes that can run a group, and the reasons why the other nodes cannot."""

    nodes: dict[str, Interface | None] = field(default_factory=dict)
    """The interface that each eligible node would use, or None while it is missing."""
    refused: dict[str, str] = field(default_factory=dict)
    """The reason for each node that is not eligible."""
    subnets: dict[str, frozenset[str]] = field(default_factory=dict)
    """The subnets of each node that is not eligible because the address is in none of them."""
    selector: str = ""
    """The group's ``nodeSelector``, for messages."""

    @property
    def waiting(self) -> list[str]:
        """The nodes that may become members once they have reported their interfaces."""
        return [node for node, reason in self.refused.items() if reason == _NOT_REPORTING]

    def refusal(self) -> Refusal | None:
        """Return why no node can run the group, or None if one can."""
        if self.nodes:
            return None
        reasons = sorted(self.refused.values())
        counted = "; ".join(
            f"{_count(reasons.count(reason))} {self._explain(reason)}"
            for reason in sorted(set(reasons))
        )
        if set(reasons) == {_NOT_SELECTED}:
            counted = (
                f"the nodeSelector {self.selector} matches no node; "
                "correct it, or label a node (`kubectl get nodes --show-labels`)"
            )
        without_interface = reasons and not {_NOT_SELECTED, _NOT_REPORTING}.issuperset(reasons)
        reason = Reason.INTERFACE_NOT_FOUND if without_interface else Reason.NO_ELIGIBLE_NODE
        return Refusal(reason, f"no node can be a member: {counted or 'the cluster has no nodes'}")

    def _explain(self, reason: str) -> str:
        """Complete a reason with the values that the user has to compare."""
        if reason == _NOT_SELECTED:
            return f"{reason} {self.selector}"
        if all(self.refused[node] != reason for node in self.subnets):
            return reason
        subnets = sorted(frozenset[str]().union(*self.subnets.values()))
        if len(subnets) > _MAX_NAMED_SUBNETS:
            subnets[_MAX_NAMED_SUBNETS:] = ["..."]
        found = f", but only in {', '.join(subnets)}" if subnets else ""
        return (
            f"{reason}{found}; correct the address, "
            "or set interface and network if it belongs to another network"
        )

    def evaluate(self, group: CarpGroup, world: World, names: Iterable[str]) -> bool:
        """Evaluate these nodes again, and return whether the result can affect the group.

        The group is affected if one of the nodes is or was eligible, or is now ineligible for
        another reason.
        """
        is_affected = False
        self.selector = str(group.node_selector)
        for name in names:
            previous_reason = self.refused.pop(name, None)
            previous_subnets = self.subnets.pop(name, None)
            was_eligible = name in self.nodes
            self.nodes.pop(name, None)
            if name in world.nodes:
                result = _evaluate(group, world, name)
                if isinstance(result, _Ineligible):
                    self.refused[name] = result.reason
                    if result.subnets is not None:
                        self.subnets[name] = result.subnets
                else:
                    self.nodes[name] = result
            now = self.refused.get(name), self.subnets.get(name)
            if was_eligible or name in self.nodes or now != (previous_reason, previous_subnets):
                is_affected = True
        return is_affected


def _count(number: int) -> str:
    return "1 node" if number == 1 else f"{number} nodes"


def select_members(group: CarpGroup, world: World) -> Membership:
    """Evaluate all nodes of the cluster for one group."""
    membership = Membership()
    membership.evaluate(group, world, world.nodes)
    return membership


def _evaluate(group: CarpGroup, world: World, name: str) -> Interface | _Ineligible | None:
    """Return the interface that the node would use, or why the node is not eligible.

    The result is None for a node that stays a member although its interface is missing.
    """
    carp_node = world.carp_nodes.get(name)
    entry = world.entry(group, name)
    if group.unreadable:
        # The selector and the interface are unknown, so the group stays where it runs.
        if carp_node and entry:
            return find_interface(placement_of_entry(entry), carp_node.interfaces)
        return _Ineligible(_UNREADABLE)
    if not group.node_selector.matches(world.nodes[name].labels):
        return _Ineligible(_NOT_SELECTED)
    if carp_node:
        placement = placement_of(group)
        if interface := find_interface(placement, carp_node.interfaces):
            return interface
        # A group with its own routes can use an interface without an address. So this second search
        # finds an interface that would be suitable if it had an address.
        if unaddressed := find_interface(replace(placement, has_routes=True), carp_node.interfaces):
            # A member that has lost its address may get it back. But an edit of the group must not
            # take the routes away from a member that depends on them.
            has_lost_address = runs_here(group, entry) and "network" not in (entry or ())
            if has_lost_address:
                return None
            consequence = why_node_address_is_needed(group)
            return _Ineligible(f"without an address on {unaddressed.name}, so {consequence}")
    if runs_here(group, entry) and not _is_in_former_prefix(group, world):
        # The node stays a member, because its interface or its report may come back.
        return None
    if carp_node and carp_node.reported:
        return _missing_interface(group, world.nodes[name], carp_node)
    return _Ineligible(_NOT_REPORTING)


def _is_in_former_prefix(group: CarpGroup, world: World) -> bool:
    """Return whether a pool has left the IPv6 prefix of its group.

    A node that has rebooted since then does not get that prefix again.
    """
    pool = world.pools.get(group.made.pool) if group.made else None
    former = read_prefixes(pool.prefix.former) if pool else ()
    return any(group.addresses[0] in prefix for prefix in former)


def runs_here(group: CarpGroup, entry: GroupEntry | None) -> bool:
    """Return whether a CarpNode's entry for the group is on the network in the group's spec.

    If the spec cannot be read, the result is True for every existing entry.
    """
    if group.unreadable:
        return entry is not None
    return (
        entry is not None
        and entry["addresses"][0] == str(group.addresses[0])
        and entry.get("interface") == group.interface
        and entry.get("interfacePattern") == group.interface_pattern
    )


def _missing_interface(group: CarpGroup, node: Node, carp_node: CarpNode) -> _Ineligible:
    if group.interface:
        return _Ineligible(f"without an interface {group.interface}")
    if group.interface_pattern:
        return _Ineligible(f"without an interface whose name matches {group.interface_pattern!r}")
    subnets = _usable_subnets(carp_node.interfaces, node.pod_subnets)
    return _Ineligible(f"without an interface in the subnet of {group.addresses[0]}", subnets)


@lru_cache(1024)
def _usable_subnets(interfaces: tuple[Interface, ...], of_pods: frozenset[str]) -> frozenset[str]:
    """Return the subnets of a node. The cache lets all groups share one set for each node."""
    # A point-to-point or host network has no room for a virtual IP.
    subnets = frozenset(
        str(address.network)
        for interface in interfaces
        for address in interface.addresses
        if address.network.num_addresses > 2
    )
    return subnets - of_pods
