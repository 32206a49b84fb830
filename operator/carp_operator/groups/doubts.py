"""Answers whether the last report of a node can be trusted, for the operator and the plugin.

Apart from a slow heartbeat, a node writes its report only when something changes, so an old report
looks like a current one. A *doubt* is a sign that a report may be outdated. ``find_doubts``
collects the signs of one node, and ``_EFFECTS`` says what each of them counts for.

The effects differ because a sign can appear on all nodes together. In an outage of the API server,
every agent misses its heartbeat, and no client may be moved for that.
"""

import math
from collections.abc import Iterable, Mapping
from enum import Enum, auto
from typing import Any

from carp_operator.api.node import CarpNode, Node
from carp_operator.api.reasons import MemberReason


class Doubt(Enum):
    """The signs. An earlier one may be the cause of all later ones."""

    NODE_NOT_READY = auto()
    """The Node is gone, or Kubernetes calls it not ready."""
    SIDECAR_NOT_RUNNING = auto()
    """The agent says so, or has never reported."""
    NO_REPORT_SINCE_READY = auto()
    """The node has come back, and its agent has not answered the roll call for that."""
    MISSED_ROLL_CALL = auto()
    """The node calls itself master beside a newer one, and has not confirmed that."""
    IGNORES_CHANGES = auto()
    """The agent has long not confirmed the generation of its CarpNode (``silent_agents.py``)."""
    UNREADABLE = auto()
    """The CarpNode cannot be parsed."""
    OUTDATED_VIEW = auto()
    """The agent says that it cannot watch the Services."""
    AGENT_NOT_READY = auto()
    """The agent's container is not ready. Up to 0.7.0, that shows a lost API server."""
    MISSED_HEARTBEAT = auto()
    """The next report that the agent has announced is overdue."""


class Effect(Enum):
    """What a doubt counts for."""

    NO_NEW_GROUPS = auto()
    """No group moves to the node, and it does not count as a healthy member."""
    REPORT_IGNORED = auto()
    """The member's state is unknown, its warnings are hidden, and no rollout waits for it."""
    MEMBER_NOT_READY = auto()
    """The member is no successor, and gets no share of a spread address."""
    SERVICES_OUTDATED = auto()
    """The conditions of Services that rest on the report are not true."""
    FINDING = auto()
    """``kubectl carp status`` names the node."""
    NO_EVIDENCE = auto()
    """``kubectl carp status`` does not conclude from the report that a group has a master."""
    NO_OTHER_FINDINGS = auto()
    """The warnings of the node's programs, and the results of its pings, are ignored."""


_IS_DOWN = {Effect.NO_NEW_GROUPS, Effect.REPORT_IGNORED, Effect.MEMBER_NOT_READY, Effect.FINDING}
_IS_UNHEARD = {Effect.MEMBER_NOT_READY, Effect.SERVICES_OUTDATED, Effect.NO_EVIDENCE}
_EFFECTS = {
    Doubt.NODE_NOT_READY: {*_IS_DOWN, *_IS_UNHEARD, Effect.NO_OTHER_FINDINGS},
    Doubt.SIDECAR_NOT_RUNNING: {*_IS_DOWN, Effect.NO_EVIDENCE},
    Doubt.NO_REPORT_SINCE_READY: _IS_UNHEARD,
    Doubt.MISSED_ROLL_CALL: {*_IS_UNHEARD, Effect.REPORT_IGNORED},
    Doubt.IGNORES_CHANGES: _IS_UNHEARD,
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
"""How ``status.members`` shows the doubts with the effect ``MEMBER_NOT_READY``."""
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
    """Return the doubts about the report of one node, in the order of ``Doubt``.

    The keywords are the signs that the two objects do not show. A caller passes those that it
    knows. ``now`` is the time of the API server.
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
    if carp_node and carp_node.outdated_view:
        doubts.append(Doubt.OUTDATED_VIEW)
    if has_unready_agent:
        doubts.append(Doubt.AGENT_NOT_READY)
    # A pod that has stopped says so in its last report, and then owes no heartbeat.
    if carp_node and carp_node.sidecar_running and carp_node.is_overdue(now):
        doubts.append(Doubt.MISSED_HEARTBEAT)
    return doubts


def with_effect(doubts: Iterable[Doubt], effect: Effect) -> list[Doubt]:
    """Return those of the doubts that have this effect."""
    return [doubt for doubt in doubts if effect in _EFFECTS[doubt]]


def unaffected_nodes(
    nodes: Mapping[str, Node], carp_nodes: Mapping[str, CarpNode], effect: Effect
) -> set[str]:
    """Return the nodes whose two objects show no doubt with this effect."""
    return {
        name
        for name, node in nodes.items()
        if not with_effect(find_doubts(node, carp_nodes.get(name)), effect)
    }


def stored_doubts(reason: str, message: str) -> list[Doubt]:
    """Return the doubt that an item of ``status.members`` shows, or an empty list.

    Two doubts share a reason code, and their messages distinguish them.
    """
    doubts = [doubt for doubt, code in MEMBER_REASONS.items() if code == reason]
    return [doubt for doubt in doubts if MEMBER_MESSAGES[doubt] == message] or doubts[:1]


def unheard_members(status: Mapping[str, Any]) -> dict[str, str]:
    """Return the members whose stored reason has ``SERVICES_OUTDATED``, each with the message."""
    return {
        member["node"]: member.get("message", "")
        for member in status.get("members") or ()
        if not member.get("ready")
        if with_effect(
            stored_doubts(member.get("reason", ""), member.get("message", "")),
            Effect.SERVICES_OUTDATED,
        )
    }


def doubt_about(node: str, unheard: Mapping[str, str], carp_nodes: Mapping[str, CarpNode]) -> str:
    """Return a message if a doubt about this node has ``SERVICES_OUTDATED``, and otherwise "".

    ``unheard`` is the result of ``unheard_members``, which lacks only ``OUTDATED_VIEW``.
    """
    cause = unheard.get(node)
    if (
        not cause
        and node in carp_nodes
        and Effect.SERVICES_OUTDATED in _EFFECTS[Doubt.OUTDATED_VIEW]
    ):
        cause = carp_nodes[node].outdated_view
    return f"its report may be outdated, because {cause}" if cause else ""
