"""``kubectl carp balance``: distributes the groups evenly among the nodes.

It plans which groups should get another master, and then runs one handover after the other.
A *unit* is what one handover moves: a single group, or all groups with the same ``syncGroup``.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import click

from carp_operator.cli.access.cluster import Cluster
from carp_operator.cli.access.session import DONE, Session, cluster_options, wait_options
from carp_operator.cli.arguments import complete_groups
from carp_operator.cli.health.group_findings import exclude_dead_members
from carp_operator.cli.lookup import GROUP_HELP, UnknownName, find_pool, groups_for
from carp_operator.cli.model.preference import candidates, destinations, preferred_to
from carp_operator.cli.model.snapshot import GroupSnapshot
from carp_operator.cli.moves.handover import TIMEOUT_S, hand_over
from carp_operator.cli.show.views import addresses
from carp_operator.cli.terminal import Screen, compact_table
from carp_operator.cli.text import listed
from carp_operator.groups.doubts import Doubt
from carp_protocol.settings.config import Mode

_HELP = f"""Balances the groups among nodes. After nodes have restarted one after the other, a few
of them have most of the groups, because a group stays where it is when a node comes back.

Groups move by handovers until no node is master of two groups more than another one.
Groups with `preemption` stay, because they return to their best member anyway, and so do groups in
Compatible mode. Groups with the same `syncGroup` move together, if that improves the balance.
A group with `preferredNodes` returns to the most preferred nodes that can serve it, and is balanced
only among those. It returns even if it has `preemption`, which a handover suspends.

Without arguments, any group can move except one that has the address of the API. If you name groups
or CarpPools, only those move, together with their sync groups.

{GROUP_HELP}

\b
examples:
  kubectl carp balance --dry-run
  kubectl carp balance
  kubectl carp balance carppool/lan
"""
_ONLY_BY_NAME = "the address of the API moves only if you name its group"


@dataclass(frozen=True, slots=True)
class Move:
    """A group, and the node that should become its master."""

    group: GroupSnapshot
    to: str
    followers: tuple[GroupSnapshot, ...] = ()
    """The other groups of its sync group, which the same handover moves."""


class _Step(NamedTuple):
    """A possible move of a unit. Steps compare by how useful they are, the best one last."""

    is_return: bool
    """Whether the unit leaves a node that is less preferred than another one."""
    gain: int
    """The load of the old master before the move, minus that of the new master after it."""
    unit: str
    to: str


@click.command("balance", help=_HELP, short_help="share the groups evenly among the nodes")
@click.argument("names", nargs=-1, metavar="[GROUP|POOL...]", shell_complete=complete_groups)
@click.option("--dry-run", is_flag=True, help="only show what would move")
@wait_options(TIMEOUT_S)
@cluster_options(services="names")
@click.pass_obj
def command(
    session: Session, dry_run: bool, timeout: float, no_wait: bool, names: tuple[str, ...] = ()
) -> int:
    """Run ``kubectl carp balance``, and return the exit code."""
    screen = Screen()
    groups = _read_groups(session.cluster)
    only = _named_groups(session.cluster, groups, names) if names else None
    moves = plan_moves(groups, only)
    if not moves:
        for line in _why_nothing_moves(groups, only):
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


def _read_groups(cluster: Cluster) -> list[GroupSnapshot]:
    """Read the groups, and mark the members whose sidecar has stopped as not ready.

    The status of a large group shows a stopped sidecar only after a delay. Its node is master of
    nothing, so it would otherwise be the first choice.
    """
    stopped = {
        name: Doubt.SIDECAR_NOT_RUNNING
        for name, carp_node in cluster.visible_carp_nodes().items()
        if not carp_node.sidecar_running
    }
    return [exclude_dead_members(group, stopped, {}) for group in cluster.groups().values()]


def _named_groups(
    cluster: Cluster, groups: Iterable[GroupSnapshot], words: Iterable[str]
) -> set[str]:
    """Return the names of the groups that the arguments refer to. Raises OperatorError."""
    by_name = {group.name: group for group in groups}
    services = cluster.services()
    pools = cluster.pools(optional=True)
    names: set[str] = set()
    for word in words:
        try:
            names.update(groups_for(word, by_name, services, has_pools=bool(pools)))
        except UnknownName:
            if not (pool := find_pool(word, pools)):
                raise
            names.update(name for name, group in by_name.items() if group.pool == pool.name)
    return names


def plan_moves(groups: Iterable[GroupSnapshot], only: Collection[str] | None = None) -> list[Move]:
    """Return the handovers that balance the groups. ``only`` names those that may move.

    The load of a node is the number of groups that it is master of. We repeatedly take the step
    with the largest gain, until no step has any. A return to a preferred node needs no gain.
    """
    groups = sorted(groups, key=lambda group: group.name)
    units = {unit[0].name: unit for unit in _units(groups) if _may_move(unit, only)}
    masters = {name: unit[0].master for name, unit in units.items()}
    load = Counter(group.master for group in groups)
    targets = {name: destinations(unit) for name, unit in units.items()}
    while steps := _useful_steps(units, targets, masters, load):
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


def _may_move(unit: Sequence[GroupSnapshot], only: Collection[str] | None) -> bool:
    """The API's address moves only on request, because that ends all watches in the cluster."""
    if only is None:
        return not any(group.has_api_address for group in unit)
    return any(group.name in only for group in unit)


def _why_nothing_moves(groups: Iterable[GroupSnapshot], only: Collection[str] | None) -> list[str]:
    """Explain why nothing moves: the groups are balanced, or some of them cannot move."""
    groups = sorted((group for group in groups if group.master), key=lambda group: group.name)
    load = Counter(group.master for group in groups)
    groups = [group for group in groups if only is None or group.name in only]
    if not groups:
        return ["no group has a master, so nothing can move"]
    stuck: defaultdict[str, list[str]] = defaultdict(list)
    for group in groups:
        if targets := _desirable_nodes(group, load):
            may_move = _may_move([group], only)
            why = _why_stuck(group, targets) if may_move else _ONLY_BY_NAME
            stuck[why].append(group.name)
    if not stuck:
        return ["the groups are balanced"]
    reasons = [f"{listed(names)}: {why}" for why, names in stuck.items()]
    return ["the groups are not balanced, but none can move", *reasons]


def _desirable_nodes(group: GroupSnapshot, load: Counter[str]) -> set[str]:
    """Return the members that are preferred to the master, or equal to it and have fewer groups."""
    preferred = preferred_to(group, group.master)
    if preferred:
        return preferred
    idle = {one.node for one in group.members if load[one.node] + 1 < load[group.master]}
    return {node for node in idle if group.master not in preferred_to(group, node)}


def _why_stuck(group: GroupSnapshot, targets: set[str]) -> str:
    """Return why a group cannot move to any of these members."""
    is_on_fallback = bool(preferred_to(group, group.master))
    if is_on_fallback and targets.isdisjoint(candidates(group)):
        return "no preferred member can take it now"
    if group.preempts and not is_on_fallback:
        return "preemption would move it back"
    if group.mode is not Mode.STRICT:
        return "Compatible mode cannot choose a successor"
    if targets.isdisjoint(candidates(group)):
        return "no healthy member has fewer groups"
    return "its sync group moves only as a whole"


def _units(groups: Iterable[GroupSnapshot]) -> list[list[GroupSnapshot]]:
    """Divide the groups into units: one for each sync group, and one for each other group."""
    by_sync_group: defaultdict[str, list[GroupSnapshot]] = defaultdict(list)
    for group in groups:
        by_sync_group[group.sync_group].append(group)
    alone = by_sync_group.pop("", [])
    return [[group] for group in alone] + list(by_sync_group.values())


def _useful_steps(
    units: Mapping[str, Sequence[GroupSnapshot]],
    targets: Mapping[str, set[str]],
    masters: Mapping[str, str],
    load: Counter[str],
) -> list[_Step]:
    """Return the steps that improve the balance, or lead to a preferred node."""
    steps = []
    for name, unit in units.items():
        preferred = {node for group in unit for node in preferred_to(group, masters[name])}
        for node in targets[name]:
            gain = load[masters[name]] - (load[node] + len(unit))
            # With a gain of 0, the two nodes would only swap their loads.
            if gain > 0 or node in preferred:
                steps.append(_Step(node in preferred, gain, name, node))
    return steps
