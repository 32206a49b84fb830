"""What would happen to every address if a node went: the next master of each, or that there is none. No IO.

By the reported state, and by the order in which members take over (``plan.successor``).
"""

__all__ = ["ONLY_POD", "Drain", "LostShare", "Move", "Stay", "simulate"]

from collections.abc import Iterable
from dataclasses import dataclass

from carp_operator.api.names import CORDON_DEMOTION

from .snapshot import GroupSnapshot, Snapshot
from .text import listed

ONLY_POD = "no other member has a ready pod of the Service; start one on another member first"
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
    outages: tuple[tuple[str, str], ...] = ()
    """Groups of the node whose clients get no answer now, each with the reason. A drain makes that no worse."""

    @property
    def lost(self) -> list[str]:
        """Addresses that no node would have, or at which clients would no longer get an answer."""
        return [move.address for move in self.moves if not move.next]


def simulate(node: str, groups: Iterable[GroupSnapshot], snapshot: Snapshot) -> Drain:
    moves: list[Move] = []
    stays: list[Stay] = []
    shares: list[LostShare] = []
    outages: list[tuple[str, str]] = []
    for group in sorted(groups, key=lambda one: one.name):
        if group.outage and group.master == node:
            outages.append((group.name, group.outage.message))
        shares += _shares(node, group, snapshot)
        if group.master == node:
            moves += _moves(node, group, snapshot)
        elif group.member(node) is not None:
            stays.append(
                Stay(group=group.name, master=group.master, note=_stay_note(node, group, snapshot))
            )
    return Drain(
        node=node,
        moves=tuple(moves),
        stays=tuple(stays),
        shares=tuple(shares),
        outages=tuple(outages),
    )


def _shares(node: str, group: GroupSnapshot, snapshot: Snapshot) -> Iterable[LostShare]:
    note = _KEEPS if group.keeps_on_cordon else ""
    for address, sharing in snapshot.sharing_of(group).items():
        for share in sharing.shares:
            if (
                share.node == node and 0 < share.percent < 100
            ):  # A master that serves alone has a move instead.
                yield LostShare(address=address, group=group.name, percent=share.percent, note=note)


def _can_serve(node: str, group: GroupSnapshot, snapshot: Snapshot) -> bool:
    """A status lists only 64 members, so for the others we read their own report."""
    if member := group.member(node):
        return not member.fitness.is_unable
    report = (
        snapshot.carp_nodes[node].groups.get(group.name) if node in snapshot.carp_nodes else None
    )
    return report is None or not report.fitness.is_unable


def _successor(without: set[str], group: GroupSnapshot, snapshot: Snapshot) -> str:
    """The member that takes over if these nodes could not; empty if there is none, or if clients would lose their answers by that."""
    best = group.best(without)
    is_worse = _can_serve(group.master, group, snapshot) and not _can_serve(best, group, snapshot)
    return "" if is_worse else best


def _moves(node: str, group: GroupSnapshot, snapshot: Snapshot) -> Iterable[Move]:
    successor = _successor({node}, group, snapshot)
    note = _why_late(successor, group) if successor else _why_lost(node, group)
    return [
        Move(address=address, group=group.name, next=successor, note=note)
        for address in group.addresses
    ]


def _why_lost(node: str, group: GroupSnapshot) -> str:
    if group.has_pods_only_on(node):
        return ONLY_POD
    obstacles = [
        f"{one.node}: {group.why_unable(one)}" for one in group.members if one.node != node
    ]
    return listed(obstacles) or "it has no other member"


def _why_late(successor: str, group: GroupSnapshot) -> str:
    """Why the addresses would move only when the node goes down; empty if they move at the cordon."""
    if group.keeps_on_cordon:
        return _KEEPS
    # A cordon only demotes the master, so it moves nothing to a member that is demoted as much.
    member = group.member(successor)
    if member is not None and member.demotion >= CORDON_DEMOTION:
        return f"when the node goes down: {successor} is demoted by {member.demotion}"
    return ""


def _stay_note(node: str, group: GroupSnapshot, snapshot: Snapshot) -> str:
    if not group.master:
        return "no node has it now"
    return (
        ""
        if _successor({node, group.master}, group, snapshot)
        else f"without a backup for {group.master} then"
    )
