"""Decides whether the last report of a node may be stale, and what follows from that.

A *doubt* is a sign that a report may be stale, such as a missed heartbeat. An *effect* is a
consequence, such as that the node cannot be a successor. The rule is::

    a node has an effect  <=>  _EFFECTS lists that effect for one of find_doubts(node)

The operator and ``kubectl carp`` both use this table, so they agree on what a sign means.

The signs are needed because a node writes its report only when something changes, apart from a slow
heartbeat. So an old report looks like a current one. The effects differ between the signs because
some signs can appear on all nodes together. In an outage of the API server, every agent misses its
heartbeat, and no client may be moved for that.
"""

import math
from collections.abc import Iterable, Mapping
from enum import Enum, auto

from carp_common.objects.group import GroupStatus
from carp_operator.api.node import CarpNode, Node
from carp_operator.api.reasons import MemberReason


class Doubt(Enum):
    """The signs that a node's report may be stale.

    The order is that of causes before effects: each sign may explain those listed after it.
    """

    NODE_NOT_READY = auto()
    """The Node object is gone, or its Ready condition is not true."""
    SIDECAR_NOT_RUNNING = auto()
    """The agent reports that the sidecar does not run, or the agent has never reported."""
    NO_REPORT_SINCE_READY = auto()
    """The Node is ready again, but its agent has not yet sent the requested fresh report."""
    MISSED_ROLL_CALL = auto()
    """The node and another one both claim to be master, and it has not answered the roll call."""
    IGNORES_CHANGES = auto()
    """The agent is overdue in confirming a change of its CarpNode (``silent_agents.py``)."""
    UNREADABLE = auto()
    """The CarpNode cannot be parsed."""
    OUTDATED_VIEW = auto()
    """The agent reports that it cannot watch the Services."""
    AGENT_NOT_READY = auto()
    """The agent's container is not ready."""
    MISSED_HEARTBEAT = auto()
    """The agent's periodic report, its heartbeat, is overdue."""


class Effect(Enum):
    """The consequences that a possibly stale report has for its node."""

    NO_NEW_GROUPS = auto()
    """No group moves to the node, and it does not count as a healthy member."""
    REPORT_IGNORED = auto()
    """The member's state is unknown, its warnings are hidden, and no rollout waits for it."""
    MEMBER_NOT_READY = auto()
    """The member is not listed as ready or as the successor, and serves no spread address."""
    SERVICES_OUTDATED = auto()
    """The conditions of Services that depend on the node's report are not set to True."""
    FINDING = auto()
    """``kubectl carp status`` reports a problem with the node."""
    NO_EVIDENCE = auto()
    """``kubectl carp status`` does not conclude from the report that a group has a master."""
    NO_OTHER_FINDINGS = auto()
    """``kubectl carp status`` ignores the node's logged warnings and the results of its pings."""


_EFFECTS_IF_DOWN = {
    Effect.NO_NEW_GROUPS,
    Effect.REPORT_IGNORED,
    Effect.MEMBER_NOT_READY,
    Effect.FINDING,
}
_EFFECTS_IF_STALE = {Effect.MEMBER_NOT_READY, Effect.SERVICES_OUTDATED, Effect.NO_EVIDENCE}
_EFFECTS = {
    Doubt.NODE_NOT_READY: {*_EFFECTS_IF_DOWN, *_EFFECTS_IF_STALE, Effect.NO_OTHER_FINDINGS},
    Doubt.SIDECAR_NOT_RUNNING: {*_EFFECTS_IF_DOWN, Effect.NO_EVIDENCE},
    Doubt.NO_REPORT_SINCE_READY: _EFFECTS_IF_STALE,
    Doubt.MISSED_ROLL_CALL: {*_EFFECTS_IF_STALE, Effect.REPORT_IGNORED},
    Doubt.IGNORES_CHANGES: _EFFECTS_IF_STALE,
    Doubt.UNREADABLE: {Effect.NO_NEW_GROUPS},
    Doubt.OUTDATED_VIEW: {Effect.SERVICES_OUTDATED, Effect.FINDING},
    Doubt.AGENT_NOT_READY: {Effect.FINDING, Effect.NO_EVIDENCE},
    Doubt.MISSED_HEARTBEAT: {Effect.FINDING, Effect.NO_EVIDENCE},
}
MEMBER_REASONS = {
    Doubt.NODE_NOT_READY: MemberReason.NODE_NOT_READY,
    Doubt.SIDECAR_NOT_RUNNING: MemberReason.SIDECAR_NOT_RUNNING,
    Doubt.NO_REPORT_SINCE_READY: MemberReason.NOT_REPORTING,
    Doubt.MISSED_ROLL_CALL: MemberReason.SILENT,
    Doubt.IGNORES_CHANGES: MemberReason.NOT_REPORTING,
}
"""The reason code in ``status.members`` for each doubt that makes a member not ready."""
MEMBER_MESSAGES = {
    Doubt.NODE_NOT_READY: "the node is not ready",
    Doubt.SIDECAR_NOT_RUNNING: "the sidecar does not run; look at its pod",
    Doubt.NO_REPORT_SINCE_READY: (
        "its agent has not reported since the node came back; check that kube-proxy and the "
        "kubecarp pod run there"
    ),
    Doubt.MISSED_ROLL_CALL: (
        "it was master until {master} took over, and has stopped responding; check that the host "
        "runs and reaches the API server, then read its agent's log"
    ),
    Doubt.IGNORES_CHANGES: (
        "its agent does not react to changes; read its log, and check that the node reaches the "
        "API server"
    ),
}


def find_doubts(
    node: Node | None,
    carp_node: CarpNode | None,
    *,
    missed_roll_call: bool = False,
    ignores_changes: bool = False,
    is_unreadable: bool = False,
    has_unready_agent: bool = False,
    now: float = -math.inf,
) -> list[Doubt]:
    """Return the signs that the report of one node may be stale, in the order of ``Doubt``.

    The keyword arguments are the signs that the Node and the CarpNode do not show. A caller passes
    those that it knows. ``now`` is the current time by the API server's clock.
    """
    doubts = []
    if node is None or not node.ready:
        doubts.append(Doubt.NODE_NOT_READY)
    if carp_node is None or not carp_node.sidecar_running:
        doubts.append(Doubt.SIDECAR_NOT_RUNNING)
    if node and carp_node and not carp_node.has_reported_since_ready(node):
        doubts.append(Doubt.NO_REPORT_SINCE_READY)
    if missed_roll_call:
        doubts.append(Doubt.MISSED_ROLL_CALL)
    if ignores_changes:
        doubts.append(Doubt.IGNORES_CHANGES)
    if is_unreadable:
        doubts.append(Doubt.UNREADABLE)
    if carp_node and carp_node.status.outdated_view:
        doubts.append(Doubt.OUTDATED_VIEW)
    if has_unready_agent:
        doubts.append(Doubt.AGENT_NOT_READY)
    # A pod that has stopped says so in its last report, and then owes no heartbeat.
    if carp_node and carp_node.sidecar_running and carp_node.is_overdue(now):
        doubts.append(Doubt.MISSED_HEARTBEAT)
    return doubts


def with_effect(doubts: Iterable[Doubt], effect: Effect) -> list[Doubt]:
    """Filter the signs of a stale report, and return those that have the consequence ``effect``."""
    return [doubt for doubt in doubts if effect in _EFFECTS[doubt]]


def unaffected_nodes(
    nodes: Mapping[str, Node], carp_nodes: Mapping[str, CarpNode], effect: Effect
) -> set[str]:
    """Return the nodes that show no sign of a stale report with the consequence ``effect``.

    Only the signs in the Node and the CarpNode are considered.
    """
    return {
        name
        for name, node in nodes.items()
        if not with_effect(find_doubts(node, carp_nodes.get(name)), effect)
    }


def has_effect(reason: str, effect: Effect) -> bool:
    """Return whether a reason code in ``status.members`` means a stale report with this effect."""
    doubts = (doubt for doubt, code in MEMBER_REASONS.items() if code == reason)
    return bool(with_effect(doubts, effect))


def unheard_members(status: GroupStatus) -> dict[str, str]:
    """Return the members that a group's stored status shows as not ready due to a stale report.

    The result maps each node to its message. Only the doubts that affect the conditions of Services
    count, which are those with the effect ``SERVICES_OUTDATED``.
    """
    return {
        member.node: member.message
        for member in status.members
        if not member.ready and has_effect(member.reason, Effect.SERVICES_OUTDATED)
    }


def doubt_about(node: str, unheard: Mapping[str, str], carp_nodes: Mapping[str, CarpNode]) -> str:
    """Return a message if the node's report is too stale for a Service's condition, or else "".

    ``unheard`` is the result of ``unheard_members``. It covers all relevant doubts except
    ``OUTDATED_VIEW``, which this function reads from the CarpNode.
    """
    cause = unheard.get(node)
    if (
        not cause
        and node in carp_nodes
        and Effect.SERVICES_OUTDATED in _EFFECTS[Doubt.OUTDATED_VIEW]
    ):
        cause = carp_nodes[node].status.outdated_view
    return f"its report may be outdated, because {cause}" if cause else ""
