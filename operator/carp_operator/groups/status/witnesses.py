"""Chooses the *witnesses* of a large group: the few members that report who is master.

In a group of more than ``SMALL_CLUSTER_NODES`` members, ``WITNESSES`` working members report from
which master they receive adverts, and the other working members omit that. So a failover causes the
same small number of status writes, however large the group is.

``masters.py`` needs these reports to recognize a master whose Node is not ready, or that is outside
the cluster. One member would be enough for that. If all members reported the master, each move of
an address would make every node rewrite its CarpNode at the same moment. The nodes could not defer
those writes either, because a stale report would confirm a dead master.

The operator chooses the witnesses, because only it knows which members are alive. It lists the
group in ``spec.omitMasterOf`` of the other members. An agent that ignores that field, or whose
operator does not write it, is just one more witness.
"""

from collections.abc import Collection, Container

from carp_common.documents.large_clusters import SMALL_CLUSTER_NODES
from carp_operator.groups.plan.ranks import shuffled
from carp_operator.groups.world import World

WITNESSES = 3
"""How many members of a large group report from which master they receive adverts.

One of them may be the master itself, and another may fail before the operator has replaced it.
"""


def members_that_omit(
    world: World, group: str, members: Collection[str], working: Container[str]
) -> frozenset[str]:
    """Return the members that should omit the master of this group from their reports.

    Each change costs a write of a CarpNode. So a member that reports the master keeps doing so
    while it works. If it fails, another member takes its role, but its own CarpNode is updated only
    when it is back.
    """
    if len(members) <= SMALL_CLUSTER_NODES:
        return frozenset()
    current = {node for node in members if _is_witness(world, node, group)}
    able = {
        node for node in members if node in working and _can_receive_adverts(world, node, group)
    }
    chosen = current & able
    if len(chosen) > WITNESSES:
        chosen = set(_by_preference(world, chosen)[:WITNESSES])
    elif len(chosen) < WITNESSES:
        chosen.update(_by_preference(world, able - chosen)[: WITNESSES - len(chosen)])
    return frozenset(members) - chosen - (current - able)


def _is_witness(world: World, node: str, group: str) -> bool:
    carp_node = world.carp_nodes.get(node)
    if carp_node is None:
        return False
    return group in carp_node.spec_groups and group not in carp_node.omit_master_of


def _can_receive_adverts(world: World, node: str, group: str) -> bool:
    report = world.carp_nodes[node].groups.get(group)
    return report is None or report.interface_state == "Up"


def _by_preference(world: World, nodes: Collection[str]) -> list[str]:
    """Sort the nodes by their suitability as witnesses, which report the master of a group.

    The order is the same for all groups, and begins with the nodes that already report the masters
    of all their groups. Then the same few nodes report a death, however many groups fail over.
    """
    return sorted(shuffled("", nodes), key=lambda node: bool(world.carp_nodes[node].omit_master_of))
