"""``kubectl carp describe``: shows everything about one group or pool.

This module reads the objects, and ``detail.py`` or ``pool.py`` lays them out.
"""

from dataclasses import replace

import click
from msgspec import structs

from carp_common.runtime.output import write_document
from carp_common.status.notes import rule_of
from carp_operator.api.pool import CarpPool
from carp_operator.cli.access.session import DONE, Session, cluster_options, output_option
from carp_operator.cli.access.static_pods import StaticPods
from carp_operator.cli.arguments import complete_groups
from carp_operator.cli.health.cluster_status import ClusterStatus
from carp_operator.cli.health.evaluation import evaluate
from carp_operator.cli.health.findings import Finding
from carp_operator.cli.health.node_findings import warning_findings
from carp_operator.cli.health.repeats import mark_repeats, merge_by_cause
from carp_operator.cli.lookup import (
    GROUP_HELP,
    UnknownName,
    find_group,
    find_pool,
    only_group,
    select_groups,
)
from carp_operator.cli.model.rotation_progress import read_rotation
from carp_operator.cli.model.snapshot import GroupSnapshot, Snapshot
from carp_operator.cli.show.detail import Detail, render_detail
from carp_operator.cli.show.documents import (
    as_text,
    egress_documents,
    event_documents,
    group_document,
    spread_documents,
)
from carp_operator.cli.show.egress import find_egress
from carp_operator.cli.show.pool import find_pool_detail, pool_document, render_pool
from carp_operator.cli.terminal import Screen
from carp_operator.groups.status.member_messages import describe_demotion

_HELP = f"""Shows everything about a group: its members in the order in which they take over, each
node's share of a spread address and its ports for egress, the conditions with their messages, the
progress of a key rotation, the last Events, and a command that shows its adverts on the network.

{GROUP_HELP} The name of a CarpPool shows that pool, with its Services.

\b
examples:
  kubectl carp describe intranet
  kubectl carp describe intranet -o yaml
  kubectl carp describe 192.0.2.10
  kubectl carp describe default/web
  kubectl carp describe carppool/lan
"""


@click.command("describe", help=_HELP, short_help="show everything about one group or pool")
@click.argument("group", metavar="GROUP", shell_complete=complete_groups)
@output_option("table", "json", "yaml")
@cluster_options(services="group")
@click.pass_obj
def command(session: Session, group: str, output: str) -> int:
    """Run ``kubectl carp describe``, and return the exit code."""
    cluster = session.cluster
    try:
        snapshot, name = _find(session, group)
    except UnknownName:
        if pool := find_pool(group, cluster.pools(optional=True)):
            return _describe_pool(session, pool, output)
        raise
    now = session.cluster_time()
    status = evaluate(snapshot, now, [name])
    (described,) = status.groups
    events = [] if described.is_static else cluster.events(name, described.uid)
    status = mark_repeats(replace(status, node_findings=_member_warnings(snapshot, name, now)))
    services = snapshot.services_of(described)
    spread = snapshot.sharing_of(described)
    egress = tuple(find_egress(snapshot, described))
    if output != "table":
        document = group_document(described, _findings(status, name), services)
        if spread:
            document["spread"] = spread_documents(spread)
        if egress:
            document["egress"] = egress_documents(egress)
        document["events"] = event_documents(events)
        write_document(as_text(document, output))
        return DONE
    detail = Detail(
        group=_without_member_warnings(described, snapshot),
        findings=_findings(status.without_repeats(), name, merge=True),
        events=tuple(events),
        rotation=read_rotation(name, snapshot.carp_nodes),
        nodes=snapshot.nodes or {},
        services=services,
        spread=spread,
        egress=egress,
        reports={
            node: report
            for node in snapshot.carp_nodes
            if (report := snapshot.report_of(node, name))
        },
    )
    Screen().show(*render_detail(detail, now))
    return DONE


def _member_warnings(snapshot: Snapshot, group: str, now: float) -> dict[str, tuple[Finding, ...]]:
    """Return the warnings of the nodes that run the group, by node."""
    warnings: dict[str, tuple[Finding, ...]] = {}
    for node, finding in warning_findings(snapshot, now, [group]):
        if snapshot.report_of(node, group):
            warnings[node] = (*warnings.get(node, ()), finding)
    return warnings


def _findings(status: ClusterStatus, group: str, *, merge: bool = False) -> tuple[Finding, ...]:
    """Return the findings in one list. With ``merge``, each cause appears once."""
    own = [*status.group_findings[group], *status.write_findings, *status.operator_findings]
    pairs = [("", finding) for finding in own]
    pairs += [(node, one) for node, found in status.node_findings.items() for one in found]
    return tuple(
        replace(finding, message=f"{node}: {finding.message}") if node else finding
        for node, finding in (merge_by_cause(pairs) if merge else pairs)
    )


def _without_member_warnings(group: GroupSnapshot, snapshot: Snapshot) -> GroupSnapshot:
    """Remove the warnings from the messages of ready members, because the findings have them."""
    live = snapshot.live_nodes()
    members = []
    for member in group.members:
        report = snapshot.report_of(member.node, group.name)
        if (
            member.ready
            and member.node in live
            and report
            and (report.warnings or report.fence.reason)
        ):
            unlisted = (text for text, code in report.coded_warnings if not rule_of(code).is_listed)
            notes = filter(None, (describe_demotion(report), *unlisted))
            members.append(structs.replace(member, message="; ".join(notes)))
        else:
            members.append(member)
    return replace(group, members=tuple(members))


def _find(session: Session, word: str) -> tuple[Snapshot, str]:
    """Return a snapshot, and the name of the group that ``word`` refers to."""
    cluster = session.cluster
    if cluster.static_pods():
        snapshot, names = select_groups(cluster.snapshot(), [word], StaticPods(session))
        return snapshot, only_group(word, names)
    name = find_group(cluster, word)
    return cluster.snapshot(), name


def _describe_pool(session: Session, pool: CarpPool, output: str) -> int:
    snapshot = session.cluster.snapshot()
    detail = find_pool_detail(pool, snapshot, evaluate(snapshot, session.cluster_time()))
    if output == "table":
        Screen().show(*render_pool(detail))
    else:
        write_document(as_text(pool_document(detail), output))
    return DONE
