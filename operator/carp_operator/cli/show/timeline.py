"""``kubectl carp timeline``: shows what happened in the last failover of a group.

This module fetches the logs of the members, and ``carp_common.timeline.events`` reconstructs the
failover from them.

The timeline includes the Events about pods that the operator has marked.
"""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import click

from carp_common.runtime.output import write_document
from carp_common.timeline.events import Failover, TimelineEvent, last_failover
from carp_common.timeline.page import timeline_page
from carp_operator.api.errors import OperatorError
from carp_operator.api.group import parse_time
from carp_operator.cli.access.cluster import Cluster
from carp_operator.cli.access.session import DONE, Session, cluster_options, output_option
from carp_operator.cli.arguments import complete_groups
from carp_operator.cli.lookup import GROUP_HELP, look_up_group
from carp_operator.cli.model.snapshot import EventSnapshot
from carp_operator.cli.terminal import Screen, wrapping_table
from carp_operator.cli.text import listed

_HELP = f"""Shows what the members of a group saw in its last failover, and when: the last advert of
the old master, the probes of its host, the takeover, and the first announcement. It reads the logs
of the kubecarp pods, so you need the right to read them.

{GROUP_HELP}

\b
examples:
  kubectl carp timeline intranet
  kubectl carp timeline intranet -o html > incident.html
"""
_MARKED_WITHIN_S = (-2.0, 60.0)
"""An Event about marked pods belongs to the failover if it is in this range around the takeover.

The operator keeps trying for up to a minute if no API server answers.
"""


@click.command(
    "timeline", help=_HELP, short_help="show what happened in the last failover of a group"
)
@click.argument("group", metavar="GROUP", shell_complete=complete_groups)
@output_option("table", "html")
@cluster_options(services="group")
@click.pass_obj
def command(session: Session, group: str, output: str) -> int:
    """Run ``kubectl carp timeline``, and return the exit code."""
    cluster = session.cluster
    screen = Screen()
    snapshot = look_up_group(cluster, group)
    group = snapshot.name
    logs, missing = _fetch_logs(cluster, {member.node for member in snapshot.members})
    failover = last_failover(group, logs)
    if failover is None:
        raise OperatorError(
            f"{group}: the logs of {listed(logs) or 'its members'} show no "
            f"failover{_describe_missing(missing)}"
        )
    failover = _with_marks(failover, cluster.marks())
    if output == "html":
        write_document(timeline_page(failover))
        return DONE
    _show(screen, failover)
    if missing:
        screen.write("\n")
        screen.say(f"This is not everything{_describe_missing(missing)}")
    return DONE


def _with_marks(failover: Failover, marks: list[EventSnapshot]) -> Failover:
    """Add the moments at which the operator has marked the pods of a dead host as not ready."""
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
    screen.say(f"{failover.headline} at {began}")
    screen.write("\n")
    moments = (
        (f"{moment.after_s * 1000:+.0f} ms".rjust(9), moment.member, moment.text)
        for moment in failover.moments
    )
    screen.show(wrapping_table(("     TIME", "MEMBER", "EVENT"), moments))


def _fetch_logs(cluster: Cluster, nodes: set[str]) -> tuple[dict[str, list[str]], dict[str, str]]:
    """Return the log lines of each node, and the reason for each log that is missing.

    The logs are fetched in parallel, because the request for a node that is down takes long to
    fail.
    """
    logs: dict[str, list[str]] = {}
    missing = dict.fromkeys(nodes, "it has no kubecarp pod")

    def read(node: str, pod: str) -> None:
        try:
            logs[node] = cluster.log(pod, "sidecar")
            del missing[node]
            logs[node] += cluster.log(pod, "detour")
        except OperatorError as error:
            if node not in logs:
                missing[node] = str(error)
            elif getattr(error, "reason", "") == "Unreachable":
                # Other errors are normal, because the container "detour", which steers connections
                # away from dead hosts, is optional.
                missing[f"the detour on {node}"] = str(error)

    with ThreadPoolExecutor(max_workers=16) as threads:
        for node, pod in cluster.agent_pods().items():
            if node in nodes:
                threads.submit(read, node, pod)
    return logs, missing


def _describe_missing(missing: dict[str, str]) -> str:
    return "".join(f"; no log of {node}: {reason}" for node, reason in sorted(missing.items()))
