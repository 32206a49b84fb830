"""``kubectl carp maintenance``: keeps a node free of addresses, and waits until it is."""

__all__ = ["command"]

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

import click

from carp_operator.api.errors import OperatorError
from carp_operator.api.names import MAINTENANCE_ANNOTATION, MAINTENANCE_DEMOTION
from carp_protocol.fitness import Fitness, is_fitter

from .arguments import complete_nodes
from .cluster import Cluster
from .drain_plan import ONLY_POD
from .session import DONE, FAILED, Session, cluster_options, wait_options
from .snapshot import GroupSnapshot, MemberSnapshot
from .terminal import Screen, compact_table
from .text import listed
from .views import addresses
from .waiting import Deadline

_TIMEOUT_S = 30
"""A handover takes a second with its report; a node may have many groups."""

_HELP = """Keeps a node free of addresses while you work on it. `on` moves its addresses to other members, without loss, and waits until
the node has none. If no other member can take an address, the node keeps it, and the exit code is 1. `off` ends the maintenance.

The node stays in maintenance until you turn it off, even if it reboots. Pods stay where they are; use `kubectl drain` to move them. If
you drain or cordon a node, it hands its addresses over too, so you do not need this command.

Without a node, the command lists all nodes in maintenance.

\b
examples:
  kubectl carp maintenance node-a on && ssh node-a reboot
  kubectl carp maintenance node-a off
  kubectl carp maintenance
"""


@click.command("maintenance", help=_HELP, short_help="keep a node free of addresses")
@click.argument("node", required=False, metavar="[NODE]", shell_complete=complete_nodes)
@click.argument("switch", required=False, type=click.Choice(["on", "off"]), metavar="[on|off]")
@wait_options(_TIMEOUT_S)
@cluster_options()
@click.pass_obj
def command(
    session: Session, node: str | None, switch: str | None, timeout: float, no_wait: bool
) -> int:
    """The command."""
    cluster, screen = session.cluster, Screen()
    if node is None:
        return _list(cluster, screen)
    known = cluster.node(node)
    if switch is None:
        screen.say(f"{node} is {'' if known.maintenance else 'not '}in maintenance")
        return DONE
    if switch == "off":
        cluster.annotate_node(node, MAINTENANCE_ANNOTATION, None)
        screen.say(
            f"{node} may have addresses again"
            if known.maintenance
            else f"{node} is not in maintenance"
        )
        return DONE
    before = cluster.groups()
    cluster.annotate_node(node, MAINTENANCE_ANNOTATION, "true")
    again = "already " if known.maintenance else ""
    screen.say(f"{node} is {again}in maintenance, until `kubectl carp maintenance {node} off`")
    return (
        DONE if no_wait else _wait(cluster, screen, node, before, Deadline(timeout, session.clock))
    )


def _list(cluster: Cluster, screen: Screen) -> int:
    nodes = cluster.nodes()
    if nodes is None:
        raise OperatorError("you may not list Nodes; name one")
    groups = cluster.groups().values()
    cells = [
        (name, ",".join(sorted(group.name for group in groups if group.master == name)))
        for name, node in sorted(nodes.items())
        if node.maintenance
    ]
    if cells:
        screen.show(compact_table(("NODE", "STILL HAS"), cells))
    else:
        screen.say("no node is in maintenance")
    return DONE


@dataclass(frozen=True, slots=True)
class _Standing:
    """How far a node has got rid of its addresses."""

    moving: tuple[str, ...]
    """Groups that are about to go."""
    stuck: Mapping[str, str]
    """Groups that have nowhere to go, and why."""
    unaware: tuple[str, ...]
    """Groups that might still come: their member there is not demoted yet."""

    @property
    def settled(self) -> bool:
        return not self.moving and not self.unaware


def _stand(node: str, groups: Iterable[GroupSnapshot]) -> _Standing:
    moving, stuck, unaware = [], {}, []
    for group in groups:
        member = group.member(node)
        if group.master == node:
            if why := _no_candidate(node, group):
                stuck[group.name] = why
            else:
                moving.append(group.name)
        elif member is not None and member.ready and member.demotion < MAINTENANCE_DEMOTION:
            unaware.append(group.name)
    return _Standing(tuple(moving), stuck, tuple(unaware))


def _no_candidate(node: str, group: GroupSnapshot) -> str:
    """Why no other member takes the group over from the node; empty if one does."""
    others = [member for member in group.members if member.node != node]
    master = group.member(node)
    obstacles = {
        member.node: _obstacle(group, member, master.fitness if master else Fitness.ABLE)
        for member in others
    }
    if not all(obstacles.values()):
        return ""
    if group.has_pods_only_on(node):
        return ONLY_POD
    said = [f"{name}: {obstacle}" for name, obstacle in obstacles.items()]
    return f"no other member could take over{f' ({listed(said)})' if said else ''}"


def _obstacle(group: GroupSnapshot, member: MemberSnapshot, master: Fitness) -> str:
    """Why a member does not take over from a master in maintenance; empty if it does."""
    # Members without a pod have the largest demotion already, so they do not take over even from a master without one.
    if not member.ready or group.lacks_pod(member):
        return group.why_unable(member)
    if is_fitter(master, member.fitness):
        return member.fitness.describe("it")
    if member.demotion < MAINTENANCE_DEMOTION or is_fitter(member.fitness, master):
        return ""
    return f"demoted by at least {MAINTENANCE_DEMOTION}, such as by maintenance"


def _wait(
    cluster: Cluster,
    screen: Screen,
    node: str,
    before: Mapping[str, GroupSnapshot],
    patience: Deadline,
) -> int:
    """Wait until all groups that can leave the node have left, and report the result. Returns the exit code. Raises OperatorError."""
    groups = dict(before)
    standing = _Standing((), {}, ())
    with screen.progress() as progress:
        for _ in patience:
            groups = patience.ask(cluster.groups)
            standing = _stand(node, groups.values())
            if (
                standing.settled
            ):  # Groups that are stuck do not count, because they have nowhere to go.
                break
            progress(f"waiting for {listed(standing.moving or standing.unaware)}")
    for name in sorted(before.keys() & groups.keys()):
        group = groups[name]
        if before[name].master != node:
            continue
        if group.master != node:
            screen.say(f"{name}: {group.master or 'nobody'} has {addresses(group)} (was {node})")
        if group.outage:
            screen.say(f"{name}: clients get no answer: {group.outage.message}", "yellow")
    for name, why in standing.stuck.items():
        screen.say(f"{name}: {addresses(groups[name])} stays on {node}: {why}", "yellow")
    if not standing.settled:
        waited = listed(standing.moving or standing.unaware)
        raise OperatorError(
            f"{node} was not free within {patience.elapsed_s:.0f} s: waiting for {waited}; does the operator run, and {node}'s pod?"
        )
    if standing.stuck:
        screen.say(
            f"taking {node} down now takes {listed(standing.stuck)} off the network", "yellow"
        )
        return FAILED
    screen.say(f"{node} has no addresses")
    return DONE
