"""Finds the nodes that have stopped responding, for the first line of the status."""

import math
from collections.abc import Iterable, Mapping

from carp_operator.api.group import parse_time
from carp_operator.api.reasons import MemberReason, Note
from carp_operator.cli.health.cluster_status import LostNode
from carp_operator.cli.health.findings import Finding
from carp_operator.cli.model.snapshot import GroupSnapshot, Snapshot
from carp_operator.cli.text import age
from carp_operator.groups.status.avoided_hosts import find_avoided

_LAST_REPORT_S = 3.0
"""The last report of a dead node can be stored this long after it has stopped answering pings."""
_STATE_TEXTS = {"Dead": "down", "Silent": "silent", "CutOff": "cut off from the other nodes"}


def silent_states(snapshot: Snapshot) -> dict[str, str]:
    """Map each host that answers no ping to "Silent", "Dead" or "CutOff".

    "CutOff" means that the host still reports to the API server.
    """
    return {
        host: "CutOff" if _reports_while_silent(snapshot, host) else state
        for host, state in snapshot.silent_hosts().items()
    }


def _reports_while_silent(snapshot: Snapshot, host: str) -> bool:
    """Return whether a host has written a report after it stopped answering pings.

    The clock of a node may be wrong, so all times are converted to those of the API server.
    """
    reported_at = snapshot.carp_nodes[host].reported_at if host in snapshot.carp_nodes else None
    if not reported_at or host not in (snapshot.nodes or ()):
        return False
    noticed = []
    written = []
    for name in snapshot.live_nodes() & snapshot.carp_nodes.keys():
        observer = snapshot.carp_nodes[name]
        if since := parse_time(observer.detour.avoided.get(host, "")):
            noticed.append(since - observer.clock_ahead_s)
            written.append(observer.reported_at or math.inf)
    # The host was certainly silent when the last node noticed it, and when the first reported it.
    return bool(noticed) and reported_at > min(max(noticed), *written) + _LAST_REPORT_S


def find_lost_nodes(
    snapshot: Snapshot,
    groups: Iterable[GroupSnapshot],
    node_findings: Mapping[str, tuple[Finding, ...]],
    now: float,
) -> tuple[LostNode, ...]:
    """Return the unresponsive nodes among the members of ``groups`` and the nodes with findings.

    Each node appears once. Its state comes from pings if possible, then from its Node's Ready
    condition, and last from a group's status.
    """
    members = [member for group in groups for member in group.members]
    lost = {
        member.node: LostNode(member.node, "silent")
        for member in members
        if member.reason == MemberReason.SILENT
    }
    for name, findings in node_findings.items():
        if any(finding.code == Note.NOT_READY for finding in findings):
            lost[name] = LostNode(name, "not ready")
    relevant = {*node_findings, *(member.node for member in members)}
    avoided = find_avoided(snapshot.nodes or {}, snapshot.carp_nodes)
    for name, state in silent_states(snapshot).items():
        if name in relevant:
            duration = age(avoided[name].since, now) if name in avoided else ""
            lost[name] = LostNode(name, _STATE_TEXTS[state], duration)
    return tuple(sorted(lost.values()))
