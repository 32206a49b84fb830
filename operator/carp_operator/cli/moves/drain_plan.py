"""Simulates the drain of a node: which member would take over each virtual IP. No IO.

The simulation uses the reported state of the members, and the order in which they take over
(``groups/status/successor.py``). ``drain.py`` prints the result.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from carp_operator.api.names import CORDON_DEMOTION
from carp_operator.cli.model.snapshot import GroupSnapshot, Snapshot
from carp_operator.cli.text import listed

ONLY_POD = "no other member has a ready pod of the Service; start one on another member first"
"""The message for a node that has the only ready pods of a Service."""
_KEEPS_ON_CORDON = "when the node goes down: onCordon is Keep"


@dataclass(frozen=True, slots=True, kw_only=True)
class Move:
    """An address that would leave the node."""

    address: str
    group: str
    next: str
    """The member that would take the address over. It is empty if there is none."""
    note: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Stay:
    """A group in which the node is only a backup, so its addresses stay where they are."""

    group: str
    master: str
    note: str


@dataclass(frozen=True, slots=True, kw_only=True)
class LostShare:
    """The node's share of the clients of a spread address, which several nodes serve at once.

    The other nodes would take the share over.
    """

    address: str
    group: str
    percent: float
    note: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Drain:
    """The result of the simulation."""

    node: str
    moves: tuple[Move, ...]
    stays: tuple[Stay, ...]
    shares: tuple[LostShare, ...]
    outages: tuple[tuple[str, str], ...] = ()
    """The node's groups whose clients already get no answer, each with the reason.

    A drain makes these outages no worse, so their addresses are not listed in ``lost``.
    """

    @property
    def lost(self) -> list[str]:
        """The addresses that no other member could take over and serve."""
        return [move.address for move in self.moves if not move.next]


def simulate(node: str, groups: Iterable[GroupSnapshot], snapshot: Snapshot) -> Drain:
    """Work out what would happen to ``groups`` if the node were drained and then shut down."""
    moves: list[Move] = []
    stays: list[Stay] = []
    shares: list[LostShare] = []
    outages: list[tuple[str, str]] = []
    for group in sorted(groups, key=lambda group: group.name):
        if group.outage and group.master == node:
            outages.append((group.name, group.outage.message))
        shares += _lost_shares(node, group, snapshot)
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


def _lost_shares(node: str, group: GroupSnapshot, snapshot: Snapshot) -> Iterable[LostShare]:
    note = _KEEPS_ON_CORDON if group.keeps_on_cordon else ""
    for address, spread in snapshot.sharing_of(group).items():
        for share in spread.shares:
            # A node with 100 % is the master and serves alone, which is reported as a Move.
            if share.node == node and 0 < share.percent < 100:
                yield LostShare(address=address, group=group.name, percent=share.percent, note=note)


def _can_serve(node: str, group: GroupSnapshot, snapshot: Snapshot) -> bool:
    """Whether clients would get an answer if this member were master."""
    if member := group.member(node):
        return not member.fitness.is_unable
    # A status lists only 64 members. For the others, we read the report in their CarpNode.
    carp_node = snapshot.carp_nodes.get(node)
    report = carp_node.groups.get(group.name) if carp_node else None
    return report is None or not report.fitness.is_unable


def _successor(excluded: set[str], group: GroupSnapshot, snapshot: Snapshot) -> str | None:
    """Return the member that would take over without the ``excluded`` nodes.

    Returns None if there is none, or if that member could not serve clients that the master serves
    now.
    """
    best = group.best(excluded)
    is_worse = _can_serve(group.master, group, snapshot) and not _can_serve(best, group, snapshot)
    return best if best and not is_worse else None


def _moves(node: str, group: GroupSnapshot, snapshot: Snapshot) -> Iterable[Move]:
    successor = _successor({node}, group, snapshot)
    note = _delay_note(successor, group, snapshot) if successor else _loss_note(node, group)
    return [
        Move(address=address, group=group.name, next=successor or "", note=note)
        for address in group.addresses
    ]


def _loss_note(node: str, group: GroupSnapshot) -> str:
    """Explain why no other member could take over."""
    if group.has_pods_only_on(node):
        return ONLY_POD
    reasons = [
        f"{member.node}: {group.why_unable(member)}"
        for member in group.members
        if member.node != node
    ]
    return listed(reasons) or "it has no other member"


def _stays_on_cordon(group: GroupSnapshot, snapshot: Snapshot) -> bool:
    """Return whether a cordoned master keeps the group. A sync group shares its demotions."""
    if not group.sync_group:
        return group.keeps_on_cordon
    return all(
        other.keeps_on_cordon
        for other in snapshot.groups
        if other.sync_group == group.sync_group and other.member(group.master)
    )


def _delay_note(successor: str, group: GroupSnapshot, snapshot: Snapshot) -> str:
    """Explain why the addresses would move only when the node goes down.

    The note is empty in the usual case, in which they move as soon as the node is cordoned.
    """
    if _stays_on_cordon(group, snapshot):
        return _KEEPS_ON_CORDON
    # A cordon only demotes the master. The addresses stay if the successor is demoted as much.
    member = group.member(successor)
    if member is not None and member.demotion >= CORDON_DEMOTION:
        return f"when the node goes down: {successor} is demoted by {member.demotion}"
    return ""


def _stay_note(node: str, group: GroupSnapshot, snapshot: Snapshot) -> str:
    """Warn if the group has no master, or if the node is its last backup."""
    if not group.master:
        return "no node has it now"
    has_other_backup = _successor({node, group.master}, group, snapshot) is not None
    return "" if has_other_backup else f"without a backup for {group.master} then"
