"""``kubectl carp timeline``: what happened in the last failover of a group, from the logs of its members."""

__all__ = ["command"]

from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import click

from carp_common.output import write_document
from carp_common.timeline import Failover, TimelineEvent, last_failover
from carp_common.timeline_page import timeline_page
from carp_operator.api.errors import OperatorError
from carp_operator.api.group import parse_time

from .arguments import complete_groups
from .cluster import Cluster
from .lookup import GROUP_HELP, look_up_group
from .session import DONE, Session, cluster_options, output_option
from .snapshot import EventSnapshot
from .terminal import Screen, wrapping_table
from .text import listed

_HELP = f"""Shows what the members of a group saw in its last failover, and when: the last advert of the old master, the questions to its
host, the takeover, and the first announcement. It reads the logs of the kubecarp pods, so you need the right to read them.

{GROUP_HELP}

\b
examples:
  kubectl carp timeline intranet
  kubectl carp timeline intranet -o html > incident.html
"""
_MARKED_WITHIN_S = (-2.0, 60.0)
"""Marks from this long before and after the takeover belong to the failover. The operator waits up to a minute for an API server."""


@click.command(
    "timeline", help=_HELP, short_help="show what happened in the last failover of a group"
)
@click.argument("group", metavar="GROUP", shell_complete=complete_groups)
@output_option("table", "html")
@cluster_options()
@click.pass_obj
def command(session: Session, group: str, output: str) -> int:
    """The command."""
    cluster, screen = session.cluster, Screen()
    seen = look_up_group(cluster, group)
    group = seen.name
    logs, missing = _logs(cluster, {member.node for member in seen.members})
    failover = last_failover(group, logs)
    if failover is None:
        raise OperatorError(
            f"{group}: the logs of {listed(logs) or 'its members'} show no failover{_without(missing)}"
        )
    failover = _with_marks(failover, cluster.marks())
    if output == "html":
        write_document(timeline_page(failover))
        return DONE
    _show(screen, failover)
    if missing:
        screen.write("\n")
        screen.say(f"This is not everything{_without(missing)}")
    return DONE


def _with_marks(failover: Failover, marks: list[EventSnapshot]) -> Failover:
    """The operator appears beside the members if it has marked pods."""
    earliest_s, latest_s = _MARKED_WITHIN_S
    added = []
    for mark in marks:
        after_s = (parse_time(mark.time) or 0.0) - failover.began.timestamp()
        if earliest_s <= after_s <= latest_s:
            added.append(TimelineEvent(after_s, "operator", mark.note))
    if not added:
        return failover
    moments = sorted([*failover.moments, *added], key=lambda moment: moment.after_s)
    return replace(failover, moments=tuple(moments), states={"operator": "", **failover.states})


def _show(screen: Screen, failover: Failover) -> None:
    began = (
        f"{failover.began.astimezone():%Y-%m-%d %H:%M:%S}.{failover.began.microsecond // 1000:03}"
    )
    screen.say(f"{failover.master} took over {failover.group} at {began}")
    screen.write("\n")
    moments = (
        (f"{moment.after_s * 1000:+.0f} ms".rjust(9), moment.member, moment.text)
        for moment in failover.moments
    )
    screen.show(wrapping_table(("     TIME", "MEMBER", "EVENT"), moments))


def _logs(cluster: Cluster, nodes: set[str]) -> tuple[dict[str, list[str]], dict[str, str]]:
    """The log of the sidecar on each of the nodes, and why some have none. A node that is down takes long to fail, so ask all at once."""
    logs, missing = dict[str, list[str]](), dict.fromkeys(nodes, "it has no kubecarp pod")

    def read(node: str, pod: str) -> None:
        try:
            logs[node] = cluster.log(pod, "sidecar")
            del missing[node]
            logs[node] += cluster.log(pod, "detour")
        except OperatorError as error:
            if node not in logs:
                missing[node] = str(error)
            elif (
                getattr(error, "reason", "") == "Unreachable"
            ):  # A refusal is normal, because the detour may be switched off.
                missing[f"the detour on {node}"] = str(error)

    with ThreadPoolExecutor(max_workers=16) as threads:
        for node, pod in cluster.agent_pods().items():
            if node in nodes:
                threads.submit(read, node, pod)
    return logs, missing


def _without(missing: dict[str, str]) -> str:
    return "".join(f"; no log of {node}: {why}" for node, why in sorted(missing.items()))
