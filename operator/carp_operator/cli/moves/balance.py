"""``kubectl carp balance``: distributes the groups evenly among the nodes.

It plans which groups should get another master, and then runs one handover after the other.
A *unit* is what one handover moves: a single group, or all groups with the same ``syncGroup``.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import click

from carp_operator.cli.session import DONE, Session, cluster_options, wait_options
from carp_operator.cli.show.views import addresses
from carp_operator.cli.snapshot import GroupSnapshot
from carp_operator.cli.terminal import Screen, compact_table
from carp_operator.cli.text import listed
from carp_protocol.settings.config import Mode

from .handover import TIMEOUT_S, hand_over

_HELP = """Balances the groups among nodes. After nodes have restarted one after the other, a few of
them have most of the groups, because a group stays where it is when a node comes back.

Groups move by handovers until no node is master of two groups more than another one.
Groups with `preemption` stay, because they return to their best member anyway, and so do groups in
Compatible mode. Groups with the same `syncGroup` move together, if that improves the balance.

\b
examples:
  kubectl carp balance --dry-run
  kubectl carp balance
"""


@dataclass(frozen=True, slots=True)
class Move:
    """A group, and the node that should become its master."""

    group: GroupSnapshot
    to: str
    followers: tuple[GroupSnapshot, ...] = ()
    """The other groups of its sync group, which the same handover moves."""


class _Step(NamedTuple):
    """A possible move of a unit. Of two steps, the greater one is better."""

    gain: int
    """The load of the old master before the move, minus that of the new master after it."""
    unit: str
    to: str


@click.command("balance", help=_HELP, short_help="share the groups evenly among the nodes")
@click.option("--dry-run", is_flag=True, help="only show what would move")
@wait_options(TIMEOUT_S)
@cluster_options()
@click.pass_obj
def command(session: Session, dry_run: bool, timeout: float, no_wait: bool) -> int:
    """Run ``kubectl carp balance``, and return the exit code."""
    screen = Screen()
    groups = session.cluster.groups().values()
    moves = plan_moves(groups)
    if not moves:
        for line in _why_nothing_moves(groups):
            screen.say(line)
        return DONE
    if dry_run:
        cells = [
            (group.name, addresses(group), group.master, move.to)
            for move in moves
            for group in (move.group, *move.followers)
        ]
        screen.show(compact_table(("GROUP", "ADDRESSES", "FROM", "TO"), cells))
        return DONE
    return max(hand_over(session, move.group, move.to, timeout, no_wait=no_wait) for move in moves)


def plan_moves(groups: Iterable[GroupSnapshot]) -> list[Move]:
    """Return the handovers that balance the groups.

    The load of a node is the number of groups that it is master of. We repeatedly take the step
    with the largest gain, until no step has any.
    """
    groups = sorted(groups, key=lambda group: group.name)
    units = {unit[0].name: unit for unit in _units(groups) if _is_movable(unit)}
    masters = {name: unit[0].master for name, unit in units.items()}
    load = Counter(group.master for group in groups)
    while steps := _useful_steps(units, masters, load):
        step = max(steps)
        size = len(units[step.unit])
        load[masters[step.unit]] -= size
        load[step.to] += size
        masters[step.unit] = step.to
    # The loop may have moved a unit several times, but it needs only one handover.
    return [
        Move(first, masters[name], tuple(followers))
        for name, (first, *followers) in sorted(units.items())
        if masters[name] != first.master
    ]


def _why_nothing_moves(groups: Iterable[GroupSnapshot]) -> list[str]:
    """Say that the groups are balanced, or what keeps each surplus group on its node."""
    groups = sorted((group for group in groups if group.master), key=lambda group: group.name)
    if not groups:
        return ["no group has a master, so nothing can move"]
    load = Counter(group.master for group in groups)
    stuck: defaultdict[str, list[str]] = defaultdict(list)
    for group in groups:
        idle = {one.node for one in group.members if load[one.node] + 1 < load[group.master]}
        if idle:
            stuck[_why_stuck(group, idle)].append(group.name)
    if not stuck:
        return ["the groups are balanced"]
    reasons = [f"{listed(names)}: {why}" for why, names in stuck.items()]
    return ["the groups are not balanced, but none can move", *reasons]


def _why_stuck(group: GroupSnapshot, idle: set[str]) -> str:
    """Say why a group does not move to one of these members, which have fewer groups."""
    if group.preempts:
        return "preemption would move it back"
    if group.mode is not Mode.STRICT:
        return "Compatible mode cannot choose a successor"
    if idle.isdisjoint(_candidates(group)):
        return "no healthy member has fewer groups"
    return "its sync group moves only as a whole"


def _units(groups: Iterable[GroupSnapshot]) -> list[list[GroupSnapshot]]:
    """Divide the groups into units."""
    by_sync_group: defaultdict[str, list[GroupSnapshot]] = defaultdict(list)
    for group in groups:
        by_sync_group[group.sync_group].append(group)
    alone = by_sync_group.pop("", [])
    return [[group] for group in alone] + list(by_sync_group.values())


def _is_movable(unit: Sequence[GroupSnapshot]) -> bool:
    """Return whether one handover would bring all these groups to a chosen node for good."""
    master = unit[0].master
    # In Compatible mode (classic CARP) a handover cannot name its successor. A group with
    # preemption would move back to its member with the highest priority.
    return bool(master) and all(
        group.master == master and group.mode is Mode.STRICT and not group.preempts
        for group in unit
    )


def _useful_steps(
    units: Mapping[str, Sequence[GroupSnapshot]], masters: Mapping[str, str], load: Counter[str]
) -> list[_Step]:
    """Return the steps that improve the balance."""
    steps = []
    for name, unit in units.items():
        for node in set.intersection(*map(_candidates, unit)):
            gain = load[masters[name]] - (load[node] + len(unit))
            # With a gain of 0, the two nodes would only swap their loads.
            if gain > 0:
                steps.append(_Step(gain, name, node))
    return steps


def _candidates(group: GroupSnapshot) -> set[str]:
    """Return the members that could serve the group as well as its master does."""
    master = group.member(group.master)
    # Fitness level 0 means fully able to serve. A demotion is a penalty in the election.
    healthy = [member for member in group.members if member.ready and not member.fitness.level]
    return {member.node for member in healthy if master and member.demotion <= master.demotion}
