"""Chooses the members of a large group that report whose adverts they receive.

``masters.py`` needs that to recognize a master that is not ready, or that is outside the cluster.
One member would be enough. If all named the master, each move of an address would make every node
rewrite its CarpNode at the same moment. They cannot do so later either, because a stale name would
confirm a dead master. So a few *witnesses* name the master, and the others omit it.

The operator chooses them, because only it knows which members are alive. It lists the group in
``spec.omitMasterOf`` of the other members. An agent that ignores that field, or whose operator does
not write it, is just one more witness.
"""

from collections.abc import Collection, Container

from carp_common.large_clusters import SMALL_CLUSTER_NODES

from .ranks import shuffled
from .world import World

WITNESSES = 3
"""One of them may be the master, and another may fail before the operator has replaced it."""


def members_that_omit(
    world: World, group: str, members: Collection[str], working: Container[str]
) -> frozenset[str]:
    """Return the members that should omit the master of this group from their reports.

    Each change costs a write of a CarpNode. So a witness stays one while it can, and one that has
    failed is dismissed only when it is back.
    """
    if len(members) <= SMALL_CLUSTER_NODES:
        return frozenset()
    current = {node for node in members if _is_witness(world, node, group)}
    able = {node for node in members if node in working and _can_hear(world, node, group)}
    chosen = current & able
    if len(chosen) > WITNESSES:
        chosen = set(_in_order(world, chosen)[:WITNESSES])
    elif len(chosen) < WITNESSES:
        chosen.update(_in_order(world, able - chosen)[: WITNESSES - len(chosen)])
    return frozenset(members) - chosen - (current - able)


def _is_witness(world: World, node: str, group: str) -> bool:
    carp_node = world.carp_nodes.get(node)
    if carp_node is None:
        return False
    return group in carp_node.spec_groups and group not in carp_node.omit_master_of


def _can_hear(world: World, node: str, group: str) -> bool:
    report = world.carp_nodes[node].groups.get(group)
    return report is None or report.interface_state == "Up"


def _in_order(world: World, nodes: Collection[str]) -> list[str]:
    """Sort the nodes in the same way for all groups, with the witnesses of other groups first.

    Then the same few nodes report a death, however many groups it moves.
    """
    return sorted(shuffled("", nodes), key=lambda node: bool(world.carp_nodes[node].omit_master_of))
