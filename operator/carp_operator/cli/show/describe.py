"""``kubectl carp describe``: shows everything about one group.

This module reads the objects, and ``detail.py`` lays them out.
"""

from dataclasses import replace

import click

from carp_common.output import write_document
from carp_operator.cli.arguments import complete_groups
from carp_operator.cli.evaluation import evaluate
from carp_operator.cli.lookup import GROUP_HELP, find_group, only_group, select_groups
from carp_operator.cli.node_findings import warning_findings
from carp_operator.cli.rotation_progress import read_rotation
from carp_operator.cli.session import DONE, Session, cluster_options, output_option
from carp_operator.cli.static_answers import StaticPods
from carp_operator.cli.static_groups import STATIC_PREFIX
from carp_operator.cli.terminal import Screen

from .detail import Detail, render_detail
from .documents import as_text, egress_documents, event_documents, group_document, spread_documents
from .egress import find_egress

_HELP = f"""Shows everything about a group: its members in the order in which they take over, each
node's share of a spread address and its ports for egress, the conditions with their messages, the
progress of a key rotation, the last Events, and a command that shows its adverts on the network.

{GROUP_HELP}

\b
examples:
  kubectl carp describe intranet
  kubectl carp describe intranet -o yaml
  kubectl carp describe 192.0.2.10
  kubectl carp describe default/web
"""


@click.command("describe", help=_HELP, short_help="show everything about one group")
@click.argument("group", metavar="GROUP", shell_complete=complete_groups)
@output_option("table", "json", "yaml")
@cluster_options()
@click.pass_obj
def command(session: Session, group: str, output: str) -> int:
    """Run ``kubectl carp describe``, and return the exit code."""
    cluster = session.cluster
    if cluster.static_pods():
        snapshot, names = select_groups(cluster.snapshot(), [group], StaticPods(session))
        name = only_group(group, names)
    else:
        name = find_group(cluster, group)
        snapshot = cluster.snapshot()
    events = [] if name.startswith(STATIC_PREFIX) else cluster.events(name)
    now = session.cluster_time()
    status = evaluate(snapshot, now, [name])
    (described,) = status.groups
    findings = (
        *status.group_findings[name],
        *status.write_findings,
        *status.operator_findings,
        *(
            replace(finding, sentence=f"{node}: {finding.sentence}")
            for node, finding in warning_findings(snapshot, now, [name])
            if name in snapshot.carp_nodes[node].groups
        ),
    )
    services = snapshot.services_of(described)
    spread = snapshot.sharing_of(described)
    egress = tuple(find_egress(snapshot, described))
    if output != "table":
        document = group_document(described, findings, services)
        if spread:
            document["spread"] = spread_documents(spread)
        if egress:
            document["egress"] = egress_documents(egress)
        document["events"] = event_documents(events)
        write_document(as_text(document, output))
        return DONE
    detail = Detail(
        group=described,
        findings=findings,
        events=tuple(events),
        rotation=read_rotation(name, snapshot.carp_nodes),
        nodes=snapshot.nodes or {},
        services=services,
        spread=spread,
        egress=egress,
    )
    Screen().show(*render_detail(detail, now))
    return DONE
