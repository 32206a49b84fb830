"""``kubectl carp handover``: orders a handover by annotation, and follows it from the operator over the agent to the successor."""

__all__ = ["TIMEOUT_S", "command", "hand_over"]

from collections.abc import Iterator

import click

from carp_operator.api.errors import OperatorError
from carp_operator.api.group import HANDOVER_TTL_S, format_time
from carp_operator.api.names import (
    ENDPOINT_CHECK,
    HANDOVER_ANNOTATION,
    HANDOVER_FORCE_ANNOTATION,
    HANDOVER_TO_ANNOTATION,
)
from carp_protocol.config import Mode

from .arguments import complete_groups, complete_nodes
from .cluster import Cluster
from .lookup import GROUP_HELP, look_up_group
from .session import DONE, FAILED, Session, cluster_options, wait_options
from .snapshot import GroupSnapshot, MemberSnapshot
from .terminal import Screen
from .text import clean, listed, unknown
from .views import addresses
from .waiting import Clock, Deadline

TIMEOUT_S = 15
"""The operator and an agent need a fraction of a second each; reports are written at most once a second."""

_HELP = f"""Moves the addresses of a group to another member now, without loss. The old master keeps answering until the new one does.

Without --to, the best other member takes over. In Compatible mode you cannot choose the member. If the group has `preemption` on, a
member that is better than the new master takes the addresses from it, but the old master does not.

The master refuses a member that cannot serve, for example because a health check fails there. With --force, that member gets the
addresses all the same. They return if it still cannot serve after 30 s.

The operator passes the request to the master's node. If the node does not carry it out within --timeout, the request is withdrawn.

{GROUP_HELP}

\b
examples:
  kubectl carp handover intranet
  kubectl carp handover intranet --to node-b
"""


@click.command("handover", help=_HELP, short_help="move the addresses of a group now, without loss")
@click.argument("group", metavar="GROUP", shell_complete=complete_groups)
@click.option(
    "--to",
    default="",
    metavar="NODE",
    help="the member that should take over (default: the best one)",
    shell_complete=complete_nodes,
)
@click.option("--force", is_flag=True, help="also to a member that cannot serve")
@wait_options(TIMEOUT_S)
@cluster_options()
@click.pass_obj
def command(
    session: Session, group: str, to: str, timeout: float, no_wait: bool, force: bool = False
) -> int:
    """The command."""
    before = look_up_group(session.cluster, group)
    for warning in session.cluster.handover_warnings():
        click.echo(f"note: {clean(warning)}", err=True)
    return hand_over(session, before, to, timeout, no_wait=no_wait, force=force)


def hand_over(
    session: Session,
    before: GroupSnapshot,
    to: str,
    timeout_s: float,
    *,
    no_wait: bool,
    force: bool = False,
) -> int:
    """Ask the master of a group to hand over, and report the result. Returns the exit code. Raises OperatorError."""
    cluster, screen, group = session.cluster, Screen(), before.name
    if to and to == before.master:
        screen.say(f"{group}: {to} has {addresses(before)} already")
        return DONE
    _check(before, to, force=force)
    identity = _request(cluster, group, to, session.clock, force=force)
    if no_wait:
        screen.say(
            f"{group}: {before.master} was asked to hand over to {to or 'the best of the others'}"
        )
        return DONE
    patience = Deadline(timeout_s, session.clock)
    with screen.progress() as progress:
        for stage in _follow(cluster, before, identity, patience):
            if isinstance(stage, GroupSnapshot):
                break
            progress(stage)
        else:
            cluster.annotate_group(
                group, dict.fromkeys((HANDOVER_ANNOTATION, HANDOVER_TO_ANNOTATION))
            )
            raise OperatorError(
                f"{group}: no other node took over within {timeout_s:g} s, the request is withdrawn: {stage}"
            )
    now = f"{stage.master} has {addresses(stage)} (was {before.master}), after {patience.elapsed_s:.1f} s"
    wrong = f"; {to} was asked for" if to and stage.master != to else ""
    screen.say(f"{group}: {now}{wrong}")
    return FAILED if wrong else DONE


def _check(group: GroupSnapshot, to: str, *, force: bool) -> None:
    """Refuses what cannot succeed, before anything is ordered."""
    name = group.name
    if not group.master:
        raise OperatorError(
            f"{name}: no node has its addresses, so there is nothing to hand over; `kubectl carp describe {name}` says why"
        )
    if to and group.mode is Mode.COMPATIBLE:
        raise OperatorError(
            f"{name}: in Compatible mode no member can be named: leave --to out, and the best of the others takes over"
        )
    others = [member for member in group.members if member.node != group.master]
    obstacles = {member.node: _obstacle(group, member, force=force) for member in others}
    ready = [node for node, obstacle in obstacles.items() if not obstacle]
    if not to:
        if not ready:
            said = listed(f"{node}: {obstacle}" for node, obstacle in obstacles.items())
            why = f": {said}" if said else ", it has none"
            raise OperatorError(f"{name}: no other member could take over{why}")
        return
    target = group.member(to)
    # A status lists only 64 members. In a larger group, the operator has to judge a name that is not among them.
    knows_all_members = len(group.members) == group.member_count
    if target is None and knows_all_members:
        raise OperatorError(f"{name}: {unknown('member', to, [member.node for member in others])}")
    if target is not None and (obstacle := obstacles[target.node]):
        instead = (
            f"; choose {' or '.join(ready)}"
            if ready
            else ", and no other member could take over either"
        )
        raise OperatorError(f"{name}: {to} could not take over: {obstacle}{instead}")


def _obstacle(group: GroupSnapshot, member: MemberSnapshot, *, force: bool) -> str:
    """Why a member could not take over; empty: it could."""
    if not member.ready:
        return member.message or member.reason or "not ready"
    master = group.member(group.master)
    has_no_pod = (
        ENDPOINT_CHECK in group.health_checks
        and master is not None
        and member.demotion > master.demotion
    )
    return "it has no ready pod of the Service" if has_no_pod and not force else ""


def _request(cluster: Cluster, group: str, to: str, clock: Clock, *, force: bool) -> str:
    """Write the annotations. Returns the id of the request. If our clock makes the request void, the time is the API server's."""
    now = clock.time()
    there = cluster.annotate_group(group, _annotations(now, to, force=force))
    if there is not None and abs(there - now) >= HANDOVER_TTL_S:
        now = there
        cluster.annotate_group(group, _annotations(now, to, force=force))
    return format_time(now, "milliseconds")


def _annotations(at: float, to: str, *, force: bool) -> dict[str, str | None]:
    time = format_time(at, "milliseconds")
    annotations = {HANDOVER_ANNOTATION: time, HANDOVER_TO_ANNOTATION: to or None}
    return annotations | {HANDOVER_FORCE_ANNOTATION: time} if force else annotations


def _follow(
    cluster: Cluster, before: GroupSnapshot, identity: str, patience: Deadline
) -> Iterator[str | GroupSnapshot]:
    """What is waited for, again and again; at last the group with its new master. Raises OperatorError for a refusal."""
    old = before.master
    for _ in patience:
        group = patience.ask(lambda: cluster.group(before.name))
        if group.master not in {"", old}:
            yield group
            return
        node = patience.ask(lambda: cluster.carp_node(old))
        report = node.groups.get(before.name) if node else None
        if report is not None and report.handover_id == identity:
            if report.handover_refusal:
                raise OperatorError(f"{before.name}: {old} refuses: {report.handover_refusal}")
            yield f"{old} has bowed out, and no other member reports that it has the addresses"
            continue
        ordered = (
            node is not None
            and (node.spec_groups.get(before.name, {}).get("handover") or {}).get("id") == identity
        )
        yield (
            f"the agent on {old} has not answered; does its pod run?"
            if ordered
            else "the operator has not passed it on; does it run?"
        )
