"""The rank of every member: named priorities as they are, the others below them.

A group keeps the ranks that stand in the CarpNodes, so nothing moves because another group or node comes or goes. A member that is new to
the group takes a rank that is free: one that a node has left, else one below the others. If that makes it the best, it is the node that is
the best of the fewest groups; the second best follows in the same way, so that the groups of a node that dies spread over the others.
"""

__all__ = ["MAX_MEMBERS", "WIDEST_STEP", "RankBalancer", "rank_members", "shuffled"]

import hashlib
from collections import Counter
from collections.abc import Iterable, Mapping
from types import MappingProxyType

MAX_MEMBERS = 255
"""advskew 0 to 254; 255 never becomes master."""
WIDEST_STEP = 16
"""Between neighbours, so that an advert of the better one silences the worse before it acts; of more than 16 between the best."""
_LOWEST = 254
_NO_RANKS: Mapping[str, int] = MappingProxyType({})


class RankBalancer:
    """Which node is the best of which group, and which one the second best. It follows from the ranks, so losing it costs nothing."""

    def __init__(self) -> None:
        self._order: dict[str, tuple[str, str]] = {}
        """The best and the second best node by group; empty if there is none."""
        self._first: Counter[str] = Counter()
        self._second: Counter[str] = Counter()
        self._pairs: Counter[tuple[str, str]] = Counter()

    def note(self, group: str, first: str, second: str) -> None:
        self.forget(group)
        self._order[group] = first, second
        self._count(first, second, 1)

    def forget(self, group: str) -> None:
        if group in self._order:
            self._count(*self._order.pop(group), -1)

    def _count(self, first: str, second: str, change: int) -> None:
        self._first[first] += change
        self._second[second] += change
        self._pairs[first, second] += change

    def first_of(self, nodes: Iterable[str]) -> str:
        """The one that should be the best of the next group. Of equal ones it is the first; empty if there is none."""
        return min(nodes, key=lambda node: self._first[node], default="")

    def second_of(self, nodes: Iterable[str], first: str) -> str:
        return min(
            nodes, key=lambda node: (self._pairs[first, node], self._second[node]), default=""
        )


def rank_members(
    group: str,
    nodes: Iterable[str],
    priorities: Mapping[str, int],
    *,
    before: Mapping[str, int] = _NO_RANKS,
    waiting: Iterable[str] = (),
    balance: RankBalancer | None = None,
) -> dict[str, int]:
    """advskew by node, best first; no two alike but for priority 0. Of more than 255 nodes only the best are members.

    ``before``: the ranks that the group has. ``waiting``: nodes that may still become members, because their agents have not reported yet.
    The best rank is left free for one of them if it is its turn; otherwise the node whose agent is the first to report would be the best
    of all groups. ``balance`` is brought up to date; without one the order is a hash of group and node.
    """
    balance = RankBalancer() if balance is None else balance
    balance.forget(group)
    nodes = set(nodes)
    waiting = set(waiting)

    # 1. A node with a priority has the rank that follows from it. Priority 0 takes no rank, because it never becomes master.
    named = {node: 255 - priorities[node] for node in nodes | waiting if node in priorities}
    taken = {advskew for advskew in named.values() if advskew <= _LOWEST}
    # Nodes that are named and not there may come later. Then no other rank has to change, unless there are too many nodes.
    has_room_for_absent = len(nodes) + len(priorities) <= MAX_MEMBERS
    reserved = (
        {255 - priority for priority in priorities.values() if priority}
        if has_room_for_absent
        else taken
    )

    # 2. The other members keep their ranks, so that no address moves.
    unnamed = nodes - named.keys()
    ranks = _kept({node: before[node] for node in unnamed if node in before}, taken, len(unnamed))
    newcomers = shuffled(group, unnamed - ranks.keys())

    # 3. If a full step is free above the best member, the node that is the best of the fewest groups gets it.
    best_rank, first = min(
        ((rank, node) for node, rank in (named | ranks).items()), default=(_LOWEST + 1, "")
    )
    top_rank = max(reserved, default=-WIDEST_STEP) + WIDEST_STEP
    # If a priority has taken a rank, the user has chosen the best node, so nothing is balanced or kept free.
    is_top_free = not taken and best_rank >= top_rank + WIDEST_STEP
    if is_top_free:
        candidates = shuffled(group, {*newcomers, *waiting} - named.keys())
        first = balance.first_of(candidates) or first
    first_is_awaited = not taken and first in waiting
    places = _places(len(newcomers), reserved, set(ranks.values()), spare=first_is_awaited)
    if first in newcomers:
        newcomers.remove(first)
        ranks[first] = places.pop(0)

    # 4. If the second place is free too, it is balanced, so that the groups of a node that dies spread over the others.
    ranked = named | ranks
    others = [node for node, _ in _best_first(ranked) if node != first]
    second = others[0] if others else ""
    newcomer_is_second = newcomers and places and (not others or places[0] < ranked[second])
    if newcomer_is_second:
        second = balance.second_of(newcomers, first)
        newcomers.remove(second)
        ranks[second] = places.pop(0)
    balance.note(group, first, second)

    # 5. The other newcomers take the remaining places. A node for which none is left is no member, and nor is one that is waiting.
    ranks |= {node: rank for node, rank in named.items() if node in nodes}
    ranks |= dict(zip(newcomers, places, strict=False))
    return dict(_best_first(ranks)[:MAX_MEMBERS])


def _best_first(ranks: Mapping[str, int]) -> list[tuple[str, int]]:
    return sorted(ranks.items(), key=lambda item: (item[1], item[0]))


def shuffled(group: str, nodes: Iterable[str]) -> list[str]:
    """In an order that differs from group to group."""
    return sorted(nodes, key=lambda node: hashlib.sha256(f"{group}\0{node}".encode()).digest())


def _kept(before: Mapping[str, int], taken: set[int], count: int) -> dict[str, int]:
    """The ranks that members go on with: those they have, unless priorities have changed so that they are not below the named ones."""
    before = {node: rank for node, rank in before.items() if rank <= _LOWEST}
    ranks, highest = set(before.values()), max(taken, default=-WIDEST_STEP)
    has_room = count <= _LOWEST - max(highest, -1)
    if (
        len(ranks) == len(before)
        and not ranks & taken
        and (not has_room or min(ranks, default=_LOWEST) > highest)
    ):
        return before
    order = sorted(before, key=lambda node: (before[node], node))
    return dict(zip(order, _free(len(order), taken), strict=False))


def _places(count: int, taken: set[int], kept: set[int], *, spare: bool) -> list[int]:
    """``count`` ranks, the best first: gaps that others have left, then those below. ``spare``: the best one stays free."""
    if not count:
        return []
    start = max(taken, default=-WIDEST_STEP) + WIDEST_STEP
    gaps = [
        rank
        for rank in range(start, max(kept, default=0), WIDEST_STEP)
        if all(abs(rank - one) >= WIDEST_STEP for one in kept)
    ]
    gaps = gaps[: count + spare]
    below = _free(count + spare - len(gaps), taken | kept | set(gaps))
    return sorted(gaps + below)[spare:]


def _free(count: int, taken: set[int]) -> list[int]:
    """Free ranks, the best first: below the named ones as long as there is room, else between. Fewer if there are fewer."""
    above = max(taken, default=-WIDEST_STEP)
    if count <= _LOWEST - max(above, -1):
        # Who takes over is nearly always one of the best: they are a full step apart, and the others share what is left.
        wide = min(count, (_LOWEST - above - count) // (WIDEST_STEP - 1))
        last = above + WIDEST_STEP * wide
        return [above + WIDEST_STEP * place for place in range(1, wide + 1)] + [
            last + place for place in range(1, count - wide + 1)
        ]
    found: list[int] = []
    for step in range(WIDEST_STEP, 0, -1):
        found = _from_below(count, taken, step)
        if len(found) == count:
            break
    return found[::-1]


def _from_below(count: int, taken: set[int], step: int) -> list[int]:
    """At most ``count`` ranks, the lowest first, of which each is at least ``step`` away from every other one."""
    found: list[int] = []
    rank = _LOWEST
    while rank >= 0 and len(found) < count:
        near = [other for other in taken if abs(other - rank) < step]
        if near:
            rank = min(near) - step
        else:
            found.append(rank)
            rank -= step
    return found
