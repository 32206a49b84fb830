"""``kubectl carp drain``: what would move where, and which connections still need the node. Only --move changes something."""

__all__ = ["command"]

from collections.abc import Iterator
from dataclasses import asdict
from typing import Any

import click
from rich.console import RenderableType
from rich.text import Text

from carp_common.output import shell_quote, write_document
from carp_operator.api.errors import OperatorError
from carp_operator.api.node import CarpNode, DetourReport
from carp_operator.plan.avoided_hosts import find_avoided

from .arguments import complete_nodes
from .control_plane import StaticSidecar, drain_note
from .documents import as_text
from .drain_plan import Drain, Move, simulate
from .findings import evaluate
from .session import DONE, FAILED, Session, cluster_options, output_option, timeout_option
from .snapshot import Snapshot
from .terminal import Screen, message_table, styled, wrapping_table
from .text import clean, count, listed, unknown
from .waiting import Deadline

_TIMEOUT_S = 300
_MOVE_S = 30
"""A handover takes less than a second, unless no other member can serve."""
_IS_IT_ON = "is the Helm value detour.enabled on?"
_NOBODY = "*** NO CANDIDATE ***"

_HELP = """Shows what would happen to each address if you drained a node and it went down: where the address is now, which node would take
it over, and whether it would be lost. It is also lost if the next node cannot serve, for example without a ready pod of a Service with
the policy Local. The exit code is 1 then, and also if the operator is silent, because the state is then old. Only --move changes something.

To drain the node, use `kubectl drain`. A cordoned node hands its addresses and its shares of spread addresses over, but it still carries
the connections to Services that were open then. --wait returns when these have ended, or with exit code 1 after --timeout.

A drain does not move the address of the control plane. If a static pod of kubecarp on the node has it, --move hands it over.

\b
examples:
  kubectl carp drain --simulate node-a
  kubectl carp drain --simulate node-a && kubectl drain node-a --ignore-daemonsets
  kubectl cordon node-a && kubectl carp drain --wait node-a
  kubectl carp drain --move cp-1
"""


@click.command("drain", help=_HELP, short_help="show what would move where if a node were drained")
@click.argument("node", metavar="NODE", shell_complete=complete_nodes)
@click.option("--simulate", "simulated", is_flag=True, help="show what would move where")
@click.option(
    "--wait", is_flag=True, help="first wait until no open connection to a Service needs the node"
)
@click.option(
    "--move",
    is_flag=True,
    help="first hand over the address of the control plane, if the node has it",
)
@timeout_option(_TIMEOUT_S)
@output_option("table", "json", "yaml")
@cluster_options()
@click.pass_obj
def command(
    session: Session,
    node: str,
    simulated: bool,
    *,
    wait: bool,
    timeout: float,
    output: str,
    move: bool = False,
) -> int:
    """The command."""
    if not (simulated or wait or move):
        raise click.UsageError(
            f"this only shows what would happen: add --simulate or --wait. To drain the node use `kubectl drain {shell_quote(node)}`"
        )
    snapshot = session.cluster.snapshot()
    screen = Screen()
    verdict = evaluate(snapshot, session.cluster_time())
    # A user may not be allowed to list Nodes, so the names in CarpNodes and groups count too.
    known = {
        *(snapshot.nodes or ()),
        *snapshot.carp_nodes,
        *(member.node for group in verdict.groups for member in group.members),
    }
    if node not in known:
        raise OperatorError(unknown("node", node, sorted(known)))
    if move:
        _move(session, snapshot, node, min(timeout, _MOVE_S))
    if wait:
        _refuse_futile_wait(snapshot, node)
        _wait(session, screen, node, timeout)
        snapshot = session.cluster.snapshot()  # The first one may be minutes old by now.
        verdict = evaluate(snapshot, session.cluster_time())
    left = _detour(snapshot.carp_nodes.get(node)).older_connections
    # Notes go to stderr, so that a program can still read the JSON or YAML on stdout.
    for finding in verdict.operator_findings:
        click.echo(f"note: {clean(finding.sentence)}", err=True)
    for warning in session.cluster.handover_warnings():
        click.echo(f"note: {clean(warning)}", err=True)
    drain = simulate(node, verdict.groups, snapshot)
    control_plane = drain_note(session, snapshot, node)
    if output == "table":
        screen.show(*_picture(drain, control_plane))
        if left:
            screen.say(
                f"{_carried(node, left)}; `kubectl carp drain --wait {shell_quote(node)}` waits for the last one",
                "yellow",
            )
        elif wait:
            screen.say(f"no open connection needs {node}")
    else:
        note = {"controlPlane": control_plane} if control_plane else {}
        write_document(as_text(_document(drain) | {"olderConnections": left} | note, output))
    # If the operator is silent, the statuses are old. Then the simulation cannot promise that a drain is safe.
    return FAILED if drain.lost or verdict.operator_findings else DONE


def _move(session: Session, snapshot: Snapshot, node: str, timeout_s: float) -> None:
    """Raises OperatorError."""
    pod = snapshot.control_plane.static_pods.get(node) if snapshot.control_plane else None
    if pod is None:
        raise OperatorError(
            f"you see no static pod of kubecarp on {node}; with systemd, run `carp-sidecar handover GROUP` there"
        )
    StaticSidecar(session, pod).hand_over(timeout_s)
    click.echo(f"note: {node} does not have the address of the control plane now", err=True)


def _detour(node: CarpNode | None) -> DetourReport:
    return node.detour if node else DetourReport()


def _carried(node: str, left: int) -> str:
    return f"{node} still carries {count(left, 'open connection', 'open connections')} to addresses that other nodes serve now"


def _refuse_futile_wait(snapshot: Snapshot, node: str) -> None:
    """Raises OperatorError if no new count will come."""
    nodes = snapshot.nodes or {}
    if node in find_avoided(nodes, snapshot.carp_nodes) or (
        node in nodes and not nodes[node].ready
    ):
        raise OperatorError(
            f"{node} has stopped answering, so its count of connections is old; if it is down, none is left"
        )
    if not any(carp_node.detour.reported for carp_node in snapshot.carp_nodes.values()):
        raise OperatorError(f"{node} does not count its connections: {_IS_IT_ON}")


def _wait(session: Session, screen: Screen, node: str, timeout_s: float) -> None:
    """Raises OperatorError."""
    patience, obstacle = Deadline(timeout_s, session.clock), ""
    with screen.progress() as progress:
        for _ in patience:
            detour = _detour(patience.ask(lambda: session.cluster.carp_node(node)))
            if detour.older_connections is None or detour.reason:
                reason = detour.reason or listed(detour.problems) or _IS_IT_ON
                obstacle = f"{node} does not count its connections: {reason}"
            elif detour.has_addresses:
                obstacle = f"{node} still serves addresses of Services, as master or with a share; `kubectl cordon {shell_quote(node)}` ends that"
            elif detour.older_connections:
                obstacle = _carried(node, detour.older_connections)
            else:
                return
            progress(obstacle)
    raise OperatorError(f"after {timeout_s:g} s, {obstacle}")


def _picture(drain: Drain, control_plane: str) -> Iterator[RenderableType]:
    if drain.moves or drain.shares or not control_plane:
        yield Text(clean(_headline(drain)), style=_headline_style(drain))
    if control_plane:
        yield Text(clean(control_plane), style="yellow")
    if drain.moves:
        yield Text()
        yield wrapping_table(
            ("ADDRESS", "GROUP", "CURRENT", "", "SUCCESSOR", "NOTE"),
            (_row(drain.node, move) for move in drain.moves),
        )
    if drain.shares:
        yield Text()
        cells = (
            (share.address, share.group, f"{share.percent:.1f}%", share.note)
            for share in drain.shares
        )
        yield wrapping_table(("SPREAD ADDRESS", "GROUP", "SHARE", "NOTE"), cells)
    if drain.stays:
        yield Text()
        yield wrapping_table(
            ("GROUP", "STAYS ON", "NOTE"),
            ((stay.group, stay.master, stay.note) for stay in drain.stays),
        )
    if drain.outages:
        yield Text()
        yield message_table([(group, sentence, "yellow") for group, sentence in drain.outages])


def _headline_style(drain: Drain) -> str:
    if drain.lost:
        return "bold red"
    return "yellow" if drain.outages else "green"


def _headline(drain: Drain) -> str:
    if drain.lost:
        return f"draining {drain.node} would take offline: {listed(drain.lost)}"
    if drain.moves:
        unserved = listed(group for group, _ in drain.outages)
        outcome = (
            f"but some clients of {unserved} get no answer even now"
            if drain.outages
            else "none would be lost"
        )
        return f"{count(len(drain.moves), 'address', 'addresses')} would move, {outcome}"
    if drain.shares:
        spread = count(len(drain.shares), "spread address", "spread addresses")
        return (
            f"{drain.node} is not a master, but its share of {spread} would go to the other nodes"
        )
    return f"{drain.node} has no addresses: nothing would move"


def _row(node: str, move: Move) -> list[object]:
    following = styled(move.next, "") if move.next else styled(_NOBODY, "bold red")
    return [move.address, move.group, node, "->", following, move.note]


def _document(drain: Drain) -> dict[str, Any]:
    return {
        "node": drain.node,
        "safe": not drain.lost,
        "moves": [
            {
                "address": move.address,
                "group": move.group,
                "from": drain.node,
                "to": move.next or None,
                "note": move.note,
            }
            for move in drain.moves
        ],
        "stays": [
            {"group": stay.group, "master": stay.master or None, "note": stay.note}
            for stay in drain.stays
        ],
        "shares": [asdict(share) for share in drain.shares],
        "unserved": [{"group": group, "message": sentence} for group, sentence in drain.outages],
    }
