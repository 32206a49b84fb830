"""Assigns a rank to every member of a group. The rank is CARP's advskew, so the lowest wins.

The ranks of a group obey these rules:

- A node with an explicit priority has ``rank = 255 - priority``. All other nodes get worse ranks,
  as long as enough of those are left.
- No two members have the same rank, so that they never take over at the same moment. The exception
  is priority 0, which never takes over.
- A member keeps the rank that is stored in its CarpNode, unless a priority displaces it. So no
  address moves when another group or node comes or goes.

A new member takes a rank that a former member has freed, or else one that is worse than all others.
If the best rank is free, it goes to the node that has the best rank in the fewest groups, which
distributes the masters over the nodes. The second rank is balanced in the same way, so that the
groups of a failed node are distributed over the others.
"""

import hashlib
from collections import Counter
from collections.abc import Iterable, Mapping
from types import MappingProxyType

MAX_MEMBERS = 255
"""The largest size of a group: one member for each advskew from 0 to 254. A member with 255 never
becomes master."""
WIDEST_STEP = 16
"""The preferred distance between two ranks. It lets the advert of the better member arrive before
the worse member takes over. In a group of more than 16 members, only the best members are this far
apart."""
_WORST_RANK = 254
_NO_RANKS: Mapping[str, int] = MappingProxyType({})


class RankBalancer:
    """Counts in how many groups each node ranks first or second, to distribute the masters evenly.

    The counts follow from the ranks, so they need not be stored.
    """

    def __init__(self) -> None:
        self._order: dict[str, tuple[str, str]] = {}
        """The best and the second best node of each group. A name is empty if there is none."""
        self._first: Counter[str] = Counter()
        self._second: Counter[str] = Counter()
        self._pairs: Counter[tuple[str, str]] = Counter()

    def note(self, group: str, first: str, second: str) -> None:
        """Count ``first`` and ``second`` as a group's best two nodes, in place of its last two."""
        self.forget(group)
        self._order[group] = first, second
        self._count(first, second, 1)

    def forget(self, group: str) -> None:
        """Stop counting the best and the second best node of a group."""
        if group in self._order:
            self._count(*self._order.pop(group), -1)

    def _count(self, first: str, second: str, change: int) -> None:
        self._first[first] += change
        self._second[second] += change
        self._pairs[first, second] += change

    def first_of(self, nodes: Iterable[str]) -> str:
        """Return the node that ranks first in the fewest groups, or "" if ``nodes`` is empty.

        In a tie, the earlier node wins.
        """
        return min(nodes, key=lambda node: self._first[node], default="")

    def second_of(self, nodes: Iterable[str], first: str) -> str:
        """Return the node that ranks second behind ``first`` in the fewest groups, or ""."""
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
    """Return the advskew of each member, best first.

    All ranks differ, except for nodes with priority 0. If there are more than 255 nodes, only the
    best become members. ``before`` holds the group's current ranks.

    ``waiting`` lists the nodes that may still become members, but have not reported yet. If
    balancing would make a waiting node the best member, the best rank is kept free for that node.
    Otherwise the first node to report would become the best of all groups.

    ``balance`` is updated with the result. Without it, a hash of group and node decides the order.
    """
    balance = RankBalancer() if balance is None else balance
    balance.forget(group)
    nodes = set(nodes)
    waiting = set(waiting)

    # 1. A node with a priority has the rank that follows from it. Priority 0 takes no rank, because
    # it never becomes master.
    explicit = {node: 255 - priorities[node] for node in nodes | waiting if node in priorities}
    taken = {advskew for advskew in explicit.values() if advskew <= _WORST_RANK}
    # A node that has a priority but is absent may join later. We reserve its rank, so that no other
    # rank has to change then, unless there are too many nodes.
    has_room_for_absent = len(nodes) + len(priorities) <= MAX_MEMBERS
    reserved = (
        {255 - priority for priority in priorities.values() if priority}
        if has_room_for_absent
        else taken
    )

    # 2. The other members keep their ranks, so that no address moves.
    without_priority = nodes - explicit.keys()
    ranks = _kept_ranks(
        {node: before[node] for node in without_priority if node in before},
        taken,
        len(without_priority),
    )
    newcomers = shuffled(group, without_priority - ranks.keys())

    # 3. If there is room for a rank that is ``WIDEST_STEP`` better than the best member's, that
    # rank goes to the node that is the best in the fewest groups.
    best_rank, first = min(
        ((rank, node) for node, rank in (explicit | ranks).items()), default=(_WORST_RANK + 1, "")
    )
    top_rank = max(reserved, default=-WIDEST_STEP) + WIDEST_STEP
    # If a priority has taken a rank, the user has chosen the best node, so nothing is balanced or
    # kept free.
    is_top_free = not taken and best_rank >= top_rank + WIDEST_STEP
    if is_top_free:
        candidates = shuffled(group, {*newcomers, *waiting} - explicit.keys())
        first = balance.first_of(candidates) or first
    first_is_awaited = not taken and first in waiting
    free_ranks = _ranks_for_newcomers(
        len(newcomers), reserved, set(ranks.values()), spare=first_is_awaited
    )
    if first in newcomers:
        newcomers.remove(first)
        ranks[first] = free_ranks.pop(0)

    # 4. If the second rank is free too, it is balanced, so that the groups of a failed node are
    # distributed over the others.
    ranked = explicit | ranks
    others = [node for node, _ in _best_first(ranked) if node != first]
    second = others[0] if others else ""
    newcomer_is_second = newcomers and free_ranks and (not others or free_ranks[0] < ranked[second])
    if newcomer_is_second:
        second = balance.second_of(newcomers, first)
        newcomers.remove(second)
        ranks[second] = free_ranks.pop(0)
    balance.note(group, first, second)

    # 5. The other newcomers take the remaining ranks. A node for which no rank is left does not
    # become a member, and neither does a waiting node.
    ranks |= {node: rank for node, rank in explicit.items() if node in nodes}
    ranks |= dict(zip(newcomers, free_ranks, strict=False))
    return dict(_best_first(ranks)[:MAX_MEMBERS])


def _best_first(ranks: Mapping[str, int]) -> list[tuple[str, int]]:
    return sorted(ranks.items(), key=lambda item: (item[1], item[0]))


def shuffled(group: str, nodes: Iterable[str]) -> list[str]:
    """Sort the nodes into a pseudo-random order that is stable for each group."""
    return sorted(nodes, key=lambda node: hashlib.sha256(f"{group}\0{node}".encode()).digest())


def _kept_ranks(before: Mapping[str, int], taken: set[int], count: int) -> dict[str, int]:
    """Return the ranks of the existing members that have no explicit priority.

    They keep their ranks, unless one of those ranks equals or beats a rank in ``taken``, the ranks
    that follow from priorities. In that case the members get new ranks in the same order. ``count``
    is the number of members without a priority, including the newcomers.
    """
    before = {node: rank for node, rank in before.items() if rank <= _WORST_RANK}
    ranks = set(before.values())
    worst_taken = max(taken, default=-WIDEST_STEP)
    are_unique = len(ranks) == len(before) and not ranks & taken
    has_room = count <= _WORST_RANK - max(worst_taken, -1)
    are_worse = min(ranks, default=_WORST_RANK) > worst_taken
    if are_unique and (are_worse or not has_room):
        return before
    order = sorted(before, key=lambda node: (before[node], node))
    return dict(zip(order, _free_ranks(len(order), taken), strict=False))


def _ranks_for_newcomers(count: int, taken: set[int], kept: set[int], *, spare: bool) -> list[int]:
    """Return ``count`` free ranks for new members, best first.

    The gaps that former members left between the ranks in ``kept`` are filled first, and then come
    worse ranks. If ``spare`` is true, the best free rank is skipped, which reserves it.
    """
    if not count:
        return []
    start = max(taken, default=-WIDEST_STEP) + WIDEST_STEP
    gaps = [
        rank
        for rank in range(start, max(kept, default=0), WIDEST_STEP)
        if all(abs(rank - other) >= WIDEST_STEP for other in kept)
    ]
    gaps = gaps[: count + spare]
    worse = _free_ranks(count + spare - len(gaps), taken | kept | set(gaps))
    return sorted(gaps + worse)[spare:]


def _free_ranks(count: int, taken: set[int]) -> list[int]:
    """Return up to ``count`` free ranks, best first.

    They are worse than all ranks in ``taken`` if there is room, and lie between them otherwise.
    """
    worst_taken = max(taken, default=-WIDEST_STEP)
    if count <= _WORST_RANK - max(worst_taken, -1):
        # The successor is nearly always one of the best members. So as many of the best as possible
        # are ``WIDEST_STEP`` apart, and the rest get consecutive ranks.
        wide_count = min(count, (_WORST_RANK - worst_taken - count) // (WIDEST_STEP - 1))
        wide = [worst_taken + WIDEST_STEP * index for index in range(1, wide_count + 1)]
        last_wide = worst_taken + WIDEST_STEP * wide_count
        consecutive = [last_wide + index for index in range(1, count - wide_count + 1)]
        return wide + consecutive
    ranks: list[int] = []
    for step in range(WIDEST_STEP, 0, -1):
        ranks = _worst_free_ranks(count, taken, step)
        if len(ranks) == count:
            break
    return ranks[::-1]


def _worst_free_ranks(count: int, taken: set[int], step: int) -> list[int]:
    """Return up to ``count`` ranks, worst first, each at least ``step`` away from all others."""
    ranks: list[int] = []
    rank = _WORST_RANK
    while rank >= 0 and len(ranks) < count:
        near = [other for other in taken if abs(other - rank) < step]
        if near:
            rank = min(near) - step
        else:
            ranks.append(rank)
            rank -= step
    return ranks
