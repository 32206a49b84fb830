"""Applies a group's ``preferredNodes``, a list of label selectors, to the ranks of its members.

The *tier* of a node is the position of the first selector that it matches, counted from 1. The
nodes that match no selector form the last tier, the *fallback*.

This module only permutes the ranks that ``ranks.py`` has chosen, so that the members of an earlier
tier get the better ranks. The nodes therefore follow the preference even while no operator runs. As
always, their election compares fitness and demotions before ranks.
"""

from collections.abc import Collection, Container, Mapping

from carp_common.objects.group import FALLBACK_TIER
from carp_operator.api.group import CarpGroup
from carp_operator.api.node import Node
from carp_operator.groups.plan.ranks import RankBalancer


def tiers_of(group: CarpGroup, names: Collection[str], nodes: Mapping[str, Node]) -> dict[str, int]:
    """Map each of the nodes ``names`` to the position of the first preferred selector it matches.

    Positions count from 1. A node that matches no selector in ``preferredNodes`` is left out.
    """
    tiers: dict[str, int] = {}
    for tier, selector in enumerate(group.preferred_nodes, 1):
        for name in names:
            if name not in tiers and selector.matches(nodes[name].labels):
                tiers[name] = tier
    return tiers


def order_by_tier(
    group: str,
    ranks: Mapping[str, int],
    tiers: Mapping[str, int],
    prioritized: Container[str],
    balance: RankBalancer,
    *,
    rebalance: bool,
) -> dict[str, int]:
    """Permute a group's ranks so that the members of more preferred tiers get the better ones.

    ``ranks`` and the result map nodes to ranks, with the best member first. The nodes in
    ``prioritized`` have an explicit priority, and keep their ranks. The order within a tier stays,
    so that preemption moves no address between equally preferred nodes. With ``rebalance``, the
    best two members are chosen again by the counts in ``balance``.
    """
    movable = [node for node in ranks if node not in prioritized]
    order = sorted(movable, key=lambda node: tiers.get(node, FALLBACK_TIER))
    leading = [node for node in order if node in tiers]
    balance.forget(group)
    # Do not rebalance if the best member has an explicit priority, because the counts would then
    # give all groups the same successor.
    if rebalance and leading and next(iter(ranks)) not in prioritized:
        first = balance.first_of(_best_tier(order, tiers))
        order.remove(first)
        second = balance.second_of(_best_tier(order, tiers), first)
        leading = list(dict.fromkeys(filter(None, [first, second, *leading])))

    # Each changed rank costs a write of a CarpNode. So a node of the fallback keeps its rank,
    # unless a preferred node needs it.
    movable_ranks = [ranks[node] for node in movable]
    displaced = [node for node in movable[: len(leading)] if node not in leading]
    vacated = [ranks[node] for node in movable[len(leading) :] if node in leading]
    result = dict(ranks)
    result.update(zip(leading, movable_ranks, strict=False))
    result.update(zip(displaced, vacated, strict=True))
    best_first = sorted(result, key=lambda node: (result[node], node))
    first, second, *_ = [*best_first, "", ""]
    balance.note(group, first, second)
    return {node: result[node] for node in best_first}


def _best_tier(order: list[str], tiers: Mapping[str, int]) -> list[str]:
    """Return the nodes of ``order`` that ``preferredNodes`` prefers as much as ``order[0]``."""
    return [node for node in order if tiers.get(node) == tiers.get(order[0])]
