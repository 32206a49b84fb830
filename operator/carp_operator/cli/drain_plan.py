"""What would happen to every address if a node went: the next master of each, or that there is none. No IO.

By the reported state, and by the order in which members take over (``plan.successor``).
"""

__all__ = ["Drain", "LostShare", "Move", "Stay", "simulate"]

from collections.abc import Iterable
from dataclasses import dataclass

from carp_operator.api.names import CORDON_DEMOTION

from .snapshot import GroupSeen, Snapshot
from .text import listed

_KEEPS = "when the node goes down: onCordon is Keep"


@dataclass(frozen=True, slots=True, kw_only=True)
class Move:
    """An address that leaves the node."""

    address: str
    group: str
    next: str
    """Empty: no member could take it over."""
    note: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Stay:
    """A group that the node is a member of, and has not."""

    group: str
    master: str
    note: str


@dataclass(frozen=True, slots=True, kw_only=True)
class LostShare:
    """The node's share of a spread address, which would go to the other nodes."""

    address: str
    group: str
    percent: float
    note: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Drain:
    """The outcome."""

    node: str
    moves: tuple[Move, ...]
    stays: tuple[Stay, ...]
    shares: tuple[LostShare, ...]

    @property
    def lost(self) -> list[str]:
        """Addresses that no node would have."""
        return [move.address for move in self.moves if not move.next]


def simulate(node: str, groups: Iterable[GroupSeen], snapshot: Snapshot) -> Drain:
    moves: list[Move] = []
    stays: list[Stay] = []
    shares: list[LostShare] = []
    for group in sorted(groups, key=lambda one: one.name):
        shares += _shares(node, group, snapshot)
        if group.master == node:
            moves += _moves(node, group)
        elif group.member(node) is not None:
            stays.append(Stay(group=group.name, master=group.master, note=_stay_note(node, group)))
    return Drain(node=node, moves=tuple(moves), stays=tuple(stays), shares=tuple(shares))


def _shares(node: str, group: GroupSeen, snapshot: Snapshot) -> Iterable[LostShare]:
    note = _KEEPS if group.keeps_on_cordon else ""
    for address, sharing in snapshot.sharing_of(group).items():
        for share in sharing.shares:
            if share.node == node and 0 < share.percent < 100:  # A master that serves alone has a move instead.
                yield LostShare(address=address, group=group.name, percent=share.percent, note=note)


def _moves(node: str, group: GroupSeen) -> Iterable[Move]:
    best, note = group.best({node}), ""
    taker = group.member(best)
    if not best:
        said = [f"{one.node}: {one.message or one.reason or 'not ready'}" for one in group.members if one.node != node]
        note = listed(said) or "it has no other member"
    elif group.keeps_on_cordon:
        note = _KEEPS
    elif taker is not None and taker.demotion >= CORDON_DEMOTION:
        note = f"when the node goes down: {best} is demoted by {taker.demotion}"
    return [Move(address=address, group=group.name, next=best, note=note) for address in group.addresses]


def _stay_note(node: str, group: GroupSeen) -> str:
    if not group.master:
        return "no node has it now"
    return "" if group.best({node, group.master}) else f"without a backup for {group.master} then"
