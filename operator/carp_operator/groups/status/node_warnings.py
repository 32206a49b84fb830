"""Lists the warnings in the report of a node: faults that clients would notice at the next failure.

``kubectl carp`` shows them, and the operator repeats them as Events of the Services.
"""

from collections.abc import Container, Iterator
from typing import NamedTuple

from carp_common.objects.detour_report import DetourReport
from carp_common.objects.group_report import ClientListState, GroupReport
from carp_common.runtime.enumerations import join_names
from carp_common.status.notes import rule_of
from carp_operator.api.node import CarpNode
from carp_operator.api.reasons import Note


class NodeWarning(NamedTuple):
    """A fault that one node reports, with its message and its impact on clients."""

    code: Note
    message: str
    group: str = ""
    """The group that the warning concerns. Empty if it concerns the whole node."""
    is_risk: bool = True
    """Whether clients could notice the fault."""
    is_urgent: bool = False
    """Whether clients may already fail."""


class Origin(NamedTuple):
    """What a node has reported, if the ``NodeWarning`` does not show it."""

    text: str = ""
    """The reported text, if the warning's message adds an explanation to it."""
    code: str = ""
    """The ``Code`` that came with the text, if any."""


def warnings_of(node: CarpNode, ready_nodes: Container[str]) -> Iterator[NodeWarning]:
    """Yield the lasting warnings in a node's status, from its logs, its groups and its detour.

    ``ready_nodes`` are the nodes whose Ready condition is true.
    """
    return (warning for warning, _ in warnings_with_origins(node, ready_nodes))


def warnings_with_origins(
    node: CarpNode, ready_nodes: Container[str]
) -> Iterator[tuple[NodeWarning, Origin]]:
    """Yield each warning of ``warnings_of`` together with what the node has reported."""
    # Logged warnings come first, because a full conntrack table or a lack of processor time causes
    # many of the others.
    for logged in node.status.logged_warnings:
        if logged.lasting:
            # Clients may already fail in two cases. The agent's lasting warnings concern the path
            # of their packets through the node. And if the sidecar gets too little processor time,
            # its fence drops their packets.
            is_starved = logged.condition == "processor"
            is_urgent = logged.program == "agent" or is_starved
            warning = NodeWarning(Note.WARNING, logged.message, logged.group, is_urgent=is_urgent)
            yield warning, Origin()
    for report in node.groups.values():
        if report.warnings or report.fence.reason or report.client_list.reason:
            yield from _member_warnings(report)
    yield from ((one, Origin()) for one in _detour_warnings(node.detour, ready_nodes))


def _member_warnings(report: GroupReport) -> Iterator[tuple[NodeWarning, Origin]]:
    if report.client_list.state == ClientListState.FAILING:
        message = f"waiting clients could hang after a failover: {report.client_list.reason}"
        origin = Origin(report.client_list.reason)
        yield NodeWarning(Note.CLIENTS_WOULD_HANG, message, report.name), origin
    if report.fence.reason and not report.is_unfenced_by_choice:
        message = (
            "if it hangs as master, only the lifetime of its addresses silences it: "
            f"{report.fence.reason}"
        )
        yield NodeWarning(Note.WARNING, message, report.name), Origin(report.fence.reason)
    for message, code in report.coded_warnings:
        if (rule := rule_of(code)).is_listed:
            warning = NodeWarning(Note.WARNING, message, report.name, rule.is_risk, rule.is_urgent)
            yield warning, Origin(code=code)


def _detour_warnings(detour: DetourReport, ready_nodes: Container[str]) -> Iterator[NodeWarning]:
    if detour.hangs:
        yield NodeWarning(Note.DETOUR_PROBLEM, detour.reason)
    if detour.outdated_proxy:
        yield NodeWarning(Note.OUTDATED_PROXY, detour.outdated_proxy, is_urgent=True)
    for problem in detour.problems:
        if problem not in detour.handover_warnings:
            yield NodeWarning(Note.DETOUR_PROBLEM, problem)
    for warning in detour.handover_warnings:
        yield NodeWarning(Note.RESETS_IN_HANDOVER, warning)
    # These hosts do not answer pings, but are not avoided. If Kubernetes says that one is ready, a
    # firewall probably drops the pings.
    if unknown := sorted(host for host in detour.unknown_hosts if host in ready_nodes):
        hosts = join_names(unknown, 1 if len(unknown) > 2 else None)
        message = f"its pings to {hosts} get no answer; allow them between the nodes"
        yield NodeWarning(Note.NO_PING, message)
    elif detour.isolated:
        message = (
            "most nodes do not answer its pings, so it avoids no dead node; "
            "check its network, and allow pings between the nodes"
        )
        yield NodeWarning(Note.NO_PING, message)
