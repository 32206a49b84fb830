"""Which nodes are members of a group, and on which interface. Every "no" has a reason.

A node joins when its labels are selected and its agent has reported an interface that fits. It leaves when it is not selected any more, or
when the group moves to another network; an interface that is missing for a while, or a report that is, changes nothing: the sidecar knows
better than a cache.
"""

__all__ = ["Membership", "runs_here", "select_members"]

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Address, IPv6Address
from typing import Any

from carp_operator.api.group import CarpGroup, read_addresses
from carp_operator.api.node import Interface
from carp_operator.api.reasons import Reason

from .networks import find_interface, placement_of, placement_of_entry, why_node_address_is_needed
from .world import Refusal, World

_NOT_SELECTED, _NOT_REPORTING = (
    "not selected by nodeSelector",
    "without an agent that reports (does the DaemonSet run there?)",
)
_UNREADABLE = "where the group did not run when it became unreadable"


@dataclass(slots=True)
class Membership:
    """Nodes that can run a group, with the interface they would use, and why the others cannot."""

    nodes: dict[str, Interface | None] = field(default_factory=dict)
    refused: dict[str, str] = field(default_factory=dict)

    @property
    def waiting(self) -> list[str]:
        """Nodes that may become members when their agents report."""
        return [node for node, reason in self.refused.items() if reason == _NOT_REPORTING]

    def refusal(self) -> Refusal | None:
        """Why no node can run it; None if one can."""
        if self.nodes:
            return None
        reasons = sorted(self.refused.values())
        counted = "; ".join(
            f"{_count(reasons.count(reason))} {reason}" for reason in sorted(set(reasons))
        )
        without_interface = reasons and not {_NOT_SELECTED, _NOT_REPORTING}.issuperset(reasons)
        reason = Reason.INTERFACE_NOT_FOUND if without_interface else Reason.NO_ELIGIBLE_NODE
        return Refusal(reason, f"no node can be a member: {counted or 'the cluster has no nodes'}")

    def judge(self, group: CarpGroup, world: World, names: Iterable[str]) -> bool:
        """Look at these nodes again. Returns whether one of them is a member, or was one, or has another reason."""
        touched = False
        for name in names:
            reason, known = self.refused.pop(name, None), name in self.nodes
            self.nodes.pop(name, None)
            if name in world.nodes:
                verdict = _judge(group, world, name)
                if isinstance(verdict, str):
                    self.refused[name] = verdict
                else:
                    self.nodes[name] = verdict
            touched = touched or known or name in self.nodes or self.refused.get(name) != reason
        return touched


def _count(number: int) -> str:
    return "1 node" if number == 1 else f"{number} nodes"


def select_members(group: CarpGroup, world: World) -> Membership:
    membership = Membership()
    membership.judge(group, world, world.nodes)
    return membership


def _judge(group: CarpGroup, world: World, name: str) -> Interface | str | None:
    """The interface, None if the member has none now, or why it is no member."""
    carp_node = world.carp_nodes.get(name)
    entry = world.entry(group, name)
    if group.unreadable:  # Its selector and its interface are unknown, so it stays where it runs.
        return (
            find_interface(placement_of_entry(entry), carp_node.interfaces)
            if carp_node and entry
            else _UNREADABLE
        )
    if not group.node_selector.matches(world.nodes[name].labels):
        return _NOT_SELECTED
    if carp_node:
        place = placement_of(group)
        if interface := find_interface(place, carp_node.interfaces):
            return interface
        # With routes of its own, a group can use an interface without an address. So this search finds one that lacks only that.
        if bare := find_interface(replace(place, has_routes=True), carp_node.interfaces):
            # A member that has lost its address may get it back. But a change must not take the routes from one that depends on them.
            has_lost_address = runs_here(group, entry) and "network" not in (entry or ())
            return (
                None
                if has_lost_address
                else f"without an address on {bare.name}, so {why_node_address_is_needed(group)}"
            )
    if runs_here(group, entry):
        return None  # It stays a member, because its interface or its report may be missing only for a while.
    return _wanted(group) if carp_node and carp_node.reported else _NOT_REPORTING


def runs_here(group: CarpGroup, entry: Mapping[str, Any] | None) -> bool:
    """Whether the entry is on the network where the group is now. A group that cannot be read is where it runs."""
    if group.unreadable:
        return entry is not None
    return (
        entry is not None
        and _is_address(entry["addresses"][0], group.addresses[0])
        and entry.get("interface") == group.interface
        and entry.get("interfacePattern") == group.interface_pattern
    )


def _is_address(text: str, address: IPv4Address | IPv6Address) -> bool:
    """The first release wrote an address as the user had spelled it."""
    return text == str(address) or address in read_addresses([text])


def _wanted(group: CarpGroup) -> str:
    if group.interface:
        return f"without an interface {group.interface}"
    if group.interface_pattern:
        return f"without an interface whose name matches {group.interface_pattern!r}"
    return f"without an interface whose subnet holds {group.addresses[0]} (name one in spec.interface to use it all the same)"
