"""Chooses the members of a group so that a change never takes working addresses offline.

The invariant is that an address leaves the nodes that serve it only if the user has removed it, or
if its next nodes can serve it. A node *can serve* a group if the node is ready, its sidecar runs,
the group's interface is up, and its priority is not 0.

The planner checks the invariant before a group moves to other nodes. ``services.groups`` checks it
before a group gets new settings, and before an address moves to another group.
"""

from collections.abc import Collection, Iterable, Mapping
from enum import IntEnum
from types import MappingProxyType

from carp_common.documents.group_entry import GroupEntry
from carp_common.objects.group import FALLBACK_TIER
from carp_operator.api.group import CarpGroup
from carp_operator.api.node import Interface
from carp_operator.api.reasons import Reason
from carp_operator.groups.doubts import Effect, find_doubts, with_effect
from carp_operator.groups.plan.entries import demotion_of
from carp_operator.groups.plan.membership import Membership
from carp_operator.groups.plan.networks import find_interface, networks_of, placement_of_entry
from carp_operator.groups.plan.ranks import MAX_MEMBERS, RankBalancer, shuffled
from carp_operator.groups.world import Refusal, World
from carp_protocol.settings.config import PeerMode

_SERVICE_GROUP_MEMBERS = 8
"""The number of healthy members of a group that Services share.

It is limited because each new Service causes a write to the CarpNode of every member.
"""
_MASTER_AND_BACKUP = 2
_NO_TIERS: Mapping[str, int] = MappingProxyType({})


class _Health(IntEnum):
    """How well a node would serve a group. Lower values are better."""

    HEALTHY = 0
    DEMOTED = 1
    """The node is cordoned, in maintenance or excluded from load balancers."""
    UNPLUGGED = 2
    """The group's interface is down on the node.

    Only members report that, so the node has to stay a member. Otherwise the node would look
    healthy and be chosen again.
    """
    DEAD = 3


def working_nodes(world: World) -> set[str]:
    """Return the nodes that are ready and whose sidecar runs."""
    return {node for node in world.nodes if _works(world, node)}


def _works(world: World, node: str) -> bool:
    doubts = find_doubts(
        world.nodes.get(node),
        world.carp_nodes.get(node),
        is_unreadable=node in world.unreadable_nodes,
    )
    return not (doubts and with_effect(doubts, Effect.NO_NEW_GROUPS))


def _health(world: World, group: CarpGroup, node: str) -> _Health:
    if not _works(world, node) or group.priorities.get(node) == 0:
        return _Health.DEAD
    report = world.carp_nodes[node].groups.get(group.name)
    if report and report.interface_state != "Up":
        return _Health.UNPLUGGED
    return _Health.DEMOTED if demotion_of(group, world.nodes[node]) else _Health.HEALTHY


def _has_link(world: World, group: CarpGroup, node: str, interface: Interface | None) -> bool:
    """Return whether the group's interface is up on this node.

    If the interface is not in the node's list, only the node's report about the group shows its
    state.
    """
    carp_node = world.carp_nodes[node]
    if interface:
        return group.config.ignore_carrier or interface.name not in carp_node.links_down
    report = carp_node.groups.get(group.name)
    return report is None or report.interface_state == "Up"


def refuse_unservable(world: World, group: CarpGroup, membership: Membership) -> Refusal | None:
    """Refuse the group unless one of its selected nodes can serve its addresses now."""
    for node, interface in membership.nodes.items():
        if (
            _works(world, node)
            and group.priorities.get(node) != 0
            and _has_link(world, group, node, interface)
        ):
            return None
    message = (
        "every node that could be a member is not ready, runs no sidecar, has no link on the "
        "interface or has priority 0; repair one of them, or correct nodeSelector and interface"
    )
    return membership.refusal() or Refusal(Reason.NO_ELIGIBLE_NODE, message)


def refuse_placement(world: World, group: CarpGroup, membership: Membership) -> Refusal | None:
    """Refuse the group if it has no members, or would move from working nodes to failed ones."""
    refusal = refuse_unservable(world, group, membership)
    if refusal is None or not membership.nodes:
        return refusal
    for node, entry in world.entries(group).items():
        if not _works(world, node):
            continue
        current_interface = find_interface(
            placement_of_entry(entry), world.carp_nodes[node].interfaces
        )
        if node not in membership.nodes:
            return refusal
        if current_interface != membership.nodes[node] and _has_link(
            world, group, node, current_interface
        ):
            return refusal
    return None


def desired_member_count(group: CarpGroup) -> int:
    """Return how many healthy members the group should have.

    Only groups that the operator generates for Services are limited in size. Of those, a group
    whose master needs a local pod gets all nodes, because a pod may start on any node while no
    operator runs. A group with a spread address, which several nodes serve at once, gets all nodes
    too. The exception is a spread group with unicast adverts, because each further member would
    change the list of peers in the entries of all the others.
    """
    wants_all = group.follows_pods or (group.spread and group.peer_mode is PeerMode.MULTICAST)
    return _SERVICE_GROUP_MEMBERS if group.made and not wants_all else MAX_MEMBERS


def choose_members(
    world: World,
    group: CarpGroup,
    candidates: Collection[str],
    present: Iterable[str],
    balance: RankBalancer,
    tiers: Mapping[str, int] = _NO_TIERS,
) -> set[str]:
    """Choose the members of a group among ``candidates``.

    Only healthy nodes count towards the desired number. The current members, ``present``, normally
    stay. ``tiers`` has the preferred nodes, which join even if enough other members are healthy.
    """
    desired_count = desired_member_count(group)
    if len(candidates) <= desired_count:
        return set(candidates)
    health = {node: _health(world, group, node) for node in candidates}
    members = health.keys() & present
    spare: set[str] = set()
    for tier in sorted(set(tiers.values())):
        preferred = {
            node: _Health.HEALTHY
            for node in candidates
            if health[node] is _Health.HEALTHY and tiers.get(node, FALLBACK_TIER) <= tier
        }
        members = _add_members(group, preferred, members, desired_count, balance)
        if len(preferred) >= desired_count:
            others = members - preferred.keys() - group.priorities.keys()
            spare = {node for node in others if health[node] is _Health.HEALTHY}
            break
    members = _add_members(group, health, members, desired_count, balance)
    # A node that restarts keeps its membership and its rank in the election. It loses them only
    # when so many members are unavailable that the group has doubled in size. So does a healthy
    # node whose place preferred nodes have taken.
    surplus = max(0, len(members) - min(2 * desired_count, MAX_MEMBERS))
    master = group.status.master.node if group.status.master else ""
    removable = [
        node
        for node in members
        if (health[node] in (_Health.DEMOTED, _Health.DEAD) or node in spare) and node != master
    ]
    removable.sort(key=lambda node: (-health[node], node))
    return members.difference(removable[:surplus])


def _add_members(
    group: CarpGroup,
    health: Mapping[str, _Health],
    present: Iterable[str],
    desired_count: int,
    balance: RankBalancer,
) -> set[str]:
    """Return the members ``present``, plus enough nodes that ``desired_count`` are healthy.

    If too few nodes are healthy, those with the next best health are added.
    """
    members = set(present)
    for worst in _Health:
        good_enough = {node for node in health if health[node] <= worst}
        missing = desired_count - len(members & good_enough)
        if missing > 0:
            others = shuffled(group.name, good_enough - members)
            least_busy = balance.first_of(others)
            # Move the node that is the preferred master of the fewest groups to the front.
            others.sort(key=least_busy.__ne__)
            members.update(others[:missing])
    return members


def substitute_members(world: World, group: CarpGroup, held: Mapping[str, GroupEntry]) -> set[str]:
    """Return nodes to add to the running version of a refused group whose members are failing.

    Without them, the group would go offline with its last member. ``held`` contains the group's
    current entries by node. The node selector of the running version is unknown, so a substitute
    has to match the current selector and be on the network where the group runs.
    """
    # Either nothing runs that a node could join, or no selector says which nodes may join.
    if not held or group.unreadable:
        return set()
    # A group whose master needs a local pod already includes all nodes, each with its own health
    # check.
    if group.follows_pods:
        return set()
    health = {node: _health(world, group, node) for node in held}
    healthy_members = list(health.values()).count(_Health.HEALTHY)
    if healthy_members >= _MASTER_AND_BACKUP:
        return set()
    # Any entry would do. We take the entry of the first node by name, so that every plan agrees.
    placement = placement_of_entry(held[min(held)])
    networks = networks_of(
        placement, [find_interface(placement, world.carp_nodes[node].interfaces) for node in held]
    )
    for node in working_nodes(world) - held.keys():
        interface = find_interface(placement, world.carp_nodes[node].interfaces)
        # A node with priority 0 never becomes master, so it is useless as a substitute.
        is_allowed = (
            group.node_selector.matches(world.nodes[node].labels)
            and group.priorities.get(node) != 0
        )
        if interface and is_allowed and networks & networks_of(placement, [interface]):
            health[node] = _health(world, group, node)
    members = _add_members(group, health, held, _MASTER_AND_BACKUP, RankBalancer())
    return members - held.keys()
