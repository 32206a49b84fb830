"""``kubectl carp balance``: shares the groups evenly among the nodes, by one handover after the other."""

__all__ = ["Move", "command", "plan_moves"]

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

import click

from carp_protocol.config import Mode

from .handover import TIMEOUT_S, hand_over
from .session import DONE, Session, cluster_options, wait_options
from .snapshot import GroupSnapshot
from .terminal import Screen, compact_table
from .views import addresses

_HELP = """Balances the groups among nodes. After nodes have restarted one after the other, a few of them have most of the groups,
because a group stays where it is when a node comes back.

Groups move by handovers, without loss, until no node is master of two groups more than another one. Groups with `preemption` stay,
because they return to their best member anyway, and so do groups in Compatible mode.

\b
examples:
  kubectl carp balance --dry-run
  kubectl carp balance
"""


@dataclass(frozen=True, slots=True)
class Move:
    """A group that should have another master."""

    group: GroupSnapshot
    to: str


@click.command(
    "balance", help=_HELP, short_help="share the groups evenly among the nodes, without loss"
)
@click.option("--dry-run", is_flag=True, help="only show what would move")
@wait_options(TIMEOUT_S)
@cluster_options()
@click.pass_obj
def command(session: Session, dry_run: bool, timeout: float, no_wait: bool) -> int:
    """The command."""
    screen = Screen()
    moves = plan_moves(session.cluster.groups().values())
    if not moves:
        screen.say("the groups are balanced, or cannot move")
    elif dry_run:
        screen.show(
            compact_table(
                ("GROUP", "ADDRESSES", "FROM", "TO"),
                ((m.group.name, addresses(m.group), m.group.master, m.to) for m in moves),
            )
        )
    else:
        return max(
            hand_over(session, move.group, move.to, timeout, no_wait=no_wait) for move in moves
        )
    return DONE


def plan_moves(groups: Iterable[GroupSnapshot]) -> list[Move]:
    """The moves after which no node is master of two groups more than another one that could have one of them."""
    groups = list(groups)  # An iterator would be empty after the first of three passes.
    # In Compatible mode a handover cannot name its successor, and a group that preempts would return to its best member.
    movable = {
        one.name: one
        for one in groups
        if one.master and one.mode is Mode.STRICT and not one.preempts
    }
    masters = {one.name: one.master for one in groups if one.master}
    load = {member.node: 0 for one in groups for member in one.members if member.ready}
    for master in masters.values():
        load[master] = load.get(master, 0) + 1
    while steps := _possible_steps(movable, masters, load):
        difference, name, node = max(steps)
        if difference < 2:
            break  # A move would even nothing out. With a difference of one, the two nodes would only swap their loads.
        load[masters[name]] -= 1
        load[node] += 1
        masters[name] = node
    # A group may have been moved several times on paper, but it needs only one handover.
    return [
        Move(one, masters[name])
        for name, one in sorted(movable.items())
        if masters[name] != one.master
    ]


def _possible_steps(
    movable: Mapping[str, GroupSnapshot], masters: Mapping[str, str], load: Mapping[str, int]
) -> list[tuple[int, str, str]]:
    """For each group and each other node that could have it: how many groups more its master has, its name, and that node."""
    steps = []
    for name, group in movable.items():
        master = masters[name]
        steps += [
            (load[master] - load[node], name, node) for node in _others(group) if node != master
        ]
    return steps


def _others(group: GroupSnapshot) -> list[str]:
    """Members that could have the addresses as well as the master."""
    master = group.member(group.master)
    able = [one for one in group.members if one.ready and not one.fitness.level]
    return [one.node for one in able if master and one.demotion <= master.demotion]
