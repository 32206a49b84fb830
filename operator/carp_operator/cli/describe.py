"""``kubectl carp describe``: everything about one group. Asks once; ``detail`` knows how it looks."""

__all__ = ["command"]

import click

from carp_common.output import write_document

from .arguments import complete_groups
from .detail import Detail, render_detail
from .documents import as_text, event_documents, group_document, spread_documents
from .findings import evaluate
from .lookup import GROUP_HELP, find_group
from .rotation_progress import read_rotation
from .session import DONE, Session, cluster_options, output_option
from .terminal import Screen

_HELP = f"""Shows everything about a group: its members in the order in which they take over, each node's share of a spread address, the
conditions as sentences, the progress of a key rotation, the last Events, and a command that shows its adverts on the network.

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
    """The command."""
    cluster, screen = session.cluster, Screen()
    group = find_group(cluster, group)
    snapshot, events = cluster.snapshot(), cluster.events(group)
    now = session.cluster_time()
    verdict = evaluate(snapshot, now, [group])
    (seen,), findings = verdict.groups, (*verdict.group_findings[group], *verdict.operator_findings)
    used, spread = snapshot.services_of(seen), snapshot.sharing_of(seen)
    if output != "table":
        document = group_document(seen, findings, used) | (
            {"spread": spread_documents(spread)} if spread else {}
        )
        write_document(as_text(document | {"events": event_documents(events)}, output))
        return DONE
    detail = Detail(
        group=seen,
        findings=findings,
        events=tuple(events),
        rotation=read_rotation(group, snapshot.carp_nodes),
        nodes=snapshot.nodes or {},
        services=used,
        spread=spread,
    )
    screen.show(*render_detail(detail, now))
    return DONE
