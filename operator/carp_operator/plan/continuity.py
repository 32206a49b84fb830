"""What ran before runs on: an address leaves a place only if the user removed it, or the next place can serve it.

This module says what "can serve" means. The planner asks it before a group leaves its nodes, and ``service_groups`` before a group gets
other settings or an address leaves its group.
"""

__all__ = [
    "choose_members",
    "desired_member_count",
    "refuse_placement",
    "refuse_unservable",
    "substitute_members",
    "working_nodes",
]

from collections.abc import Collection, Iterable, Mapping
from enum import IntEnum
from typing import Any

from carp_operator.api.group import CarpGroup
from carp_operator.api.node import Interface
from carp_operator.api.reasons import Reason
from carp_protocol.config import PeerMode

from .entries import demotion_of
from .membership import Membership
from .networks import find_interface, networks_of, placement_of_entry
from .ranks import MAX_MEMBERS, RankBalancer, shuffled
from .world import Refusal, World

_SHARED_MEMBERS = 8
"""Healthy members of a group that Services share. Each new Service is written into the CarpNode of every member."""
_MASTER_AND_BACKUP = 2


class _Health(IntEnum):
    """How well a node would serve a group."""

    HEALTHY = 0
    DEMOTED = 1
    """It is cordoned, in maintenance or excluded from load balancers."""
    UNPLUGGED = 2
    """Its interface is down. Only members report that, so such a member stays, or it would be chosen again."""
    DEAD = 3


def working_nodes(world: World) -> set[str]:
    """The nodes that are ready and whose sidecar runs."""
    return {node for node in world.nodes if _works(world, node)}


def _works(world: World, node: str) -> bool:
    carp_node = world.carp_nodes.get(node)
    return (
        carp_node is not None
        and carp_node.sidecar_running
        and world.nodes[node].ready
        and node not in world.unreadable_nodes
    )


def _health(world: World, group: CarpGroup, node: str) -> _Health:
    if not _works(world, node) or group.priorities.get(node) == 0:
        return _Health.DEAD
    report = world.carp_nodes[node].groups.get(group.name)
    if report and report.interface_state != "Up":
        return _Health.UNPLUGGED
    return _Health.DEMOTED if demotion_of(group, world.nodes[node]) else _Health.HEALTHY


def _has_link(world: World, group: CarpGroup, node: str, interface: Interface | None) -> bool:
    """If the interface is not in the list of the node, only its sidecar knows."""
    carp_node = world.carp_nodes[node]
    if interface:
        return group.config.ignore_carrier or interface.name not in carp_node.links_down
    report = carp_node.groups.get(group.name)
    return report is None or report.interface_state == "Up"


def refuse_unservable(world: World, group: CarpGroup, membership: Membership) -> Refusal | None:
    """None if a node that the group selects can have its addresses now."""
    for node, interface in membership.nodes.items():
        if (
            _works(world, node)
            and group.priorities.get(node) != 0
            and _has_link(world, group, node, interface)
        ):
            return None
    sentence = (
        "every node that could be a member is not ready, runs no sidecar, has no link on the interface or has priority 0; "
        "repair one of them, or correct nodeSelector and interface"
    )
    return membership.refusal() or Refusal(Reason.NO_ELIGIBLE_NODE, sentence)


def refuse_placement(world: World, group: CarpGroup, membership: Membership) -> Refusal | None:
    """Why the group does not go to these members: there are none, or it would leave a working place for places that do not work."""
    refusal = refuse_unservable(world, group, membership)
    if refusal is None or not membership.nodes:
        return refusal
    for node, entry in world.entries(group).items():
        if not _works(world, node):
            continue
        former = find_interface(placement_of_entry(entry), world.carp_nodes[node].interfaces)
        if node not in membership.nodes or (
            former != membership.nodes[node] and _has_link(world, group, node, former)
        ):
            return refusal
    return None


def desired_member_count(group: CarpGroup) -> int:
    """A group that follows pods needs all nodes, because a pod may start on any of them while no operator runs.

    A group with a spread address gets all nodes too. But with unicast, each further member would change the entries of the others.
    """
    wants_all = group.follows_pods or (group.spread and group.peer_mode is PeerMode.MULTICAST)
    return _SHARED_MEMBERS if group.made and not wants_all else MAX_MEMBERS


def choose_members(
    world: World,
    group: CarpGroup,
    candidates: Collection[str],
    present: Iterable[str],
    balance: RankBalancer,
) -> set[str]:
    """The members among ``candidates``. Only healthy nodes count towards the limit, and none of those that are ``present`` leaves."""
    wanted = desired_member_count(group)
    if len(candidates) <= wanted:
        return set(candidates)
    health = {node: _health(world, group, node) for node in candidates}
    members = _fill(group, health, health.keys() & present, wanted, balance)
    # A node that restarts keeps its rank. It loses it only when so many are away that the group has doubled.
    surplus = max(0, len(members) - min(2 * wanted, MAX_MEMBERS))
    master = group.status.master.node if group.status.master else ""
    idle = [
        node
        for node in members
        if health[node] in (_Health.DEMOTED, _Health.DEAD) and node != master
    ]
    idle.sort(key=lambda node: (-health[node], node))
    return members.difference(idle[:surplus])


def _fill(
    group: CarpGroup,
    health: Mapping[str, _Health],
    present: Iterable[str],
    wanted: int,
    balance: RankBalancer,
) -> set[str]:
    """Add nodes until ``wanted`` members are healthy. If there are too few of those, the next best fill the places."""
    members = set(present)
    for worst in _Health:
        good_enough = {node for node in health if health[node] <= worst}
        missing = wanted - len(members & good_enough)
        if missing > 0:
            others = shuffled(group.name, good_enough - members)
            least_busy = balance.first_of(others)
            others.sort(key=least_busy.__ne__)
            members.update(others[:missing])
    return members


def substitute_members(
    world: World, group: CarpGroup, held: Mapping[str, Mapping[str, Any]]
) -> set[str]:
    """Nodes that join the running version of a refused group, so that it does not die with its members. ``held``: its entries.

    The former selector is unknown, so they have to match the present one, and be on the network where the group runs.
    """
    if (
        not held or group.unreadable
    ):  # Nothing runs that a node could join, or no selector says which nodes may.
        return set()
    if group.follows_pods:  # It has all nodes already, each with a check of its own.
        return set()
    health = {node: _health(world, group, node) for node in held}
    healthy_members = list(health.values()).count(_Health.HEALTHY)
    if healthy_members >= _MASTER_AND_BACKUP:
        return set()
    # One entry stands for all. We take that of the first node by name, so that every plan takes the same.
    place = placement_of_entry(held[min(held)])
    networks = networks_of(
        place, [find_interface(place, world.carp_nodes[node].interfaces) for node in held]
    )
    for node in working_nodes(world) - held.keys():
        interface = find_interface(place, world.carp_nodes[node].interfaces)
        # A node with priority 0 never becomes master, so it could not stand in.
        is_allowed = (
            group.node_selector.matches(world.nodes[node].labels)
            and group.priorities.get(node) != 0
        )
        if interface and is_allowed and networks & networks_of(place, [interface]):
            health[node] = _health(world, group, node)
    members = _fill(group, health, held, _MASTER_AND_BACKUP, RankBalancer())
    return members - held.keys()
