"""Reads the progress of connection draining (``drainFor``) from the report of a node."""

from carp_common.objects.group_report import GroupReport
from carp_common.runtime.output import shell_quote
from carp_common.status.sidecar import DrainingState
from carp_operator.api.node import CarpNode
from carp_operator.cli.text import count, listed

_EXACT_UP_TO = 10
"""A node rounds higher numbers of connections up."""


def reports(node: CarpNode | None) -> list[GroupReport]:
    """Return the reports of the groups whose connections can drain on this node."""
    groups = node.groups.values() if node else ()
    return [report for report in groups if report.draining.state not in ("", DrainingState.OFF)]


def connections(node: CarpNode | None) -> int:
    """Return about how many connections the node still serves as a former master."""
    return sum(report.draining.connections for report in reports(node))


def describe(name: str, node: CarpNode | None) -> str:
    """Return a message about the groups that drain on a node, or "" if none does."""
    groups = _in_state(node, DrainingState.DRAINING)
    total = connections(node)
    amount = ("up to " if total > _EXACT_UP_TO else "") + count(total, "connection", "connections")
    return f"{name} is finishing {amount} of {listed(groups)}" if groups else ""


def waiting_for(name: str, node: CarpNode | None) -> str:
    """Return why the node cannot be switched off yet, or "" if its connections have drained."""
    if groups := _in_state(node, DrainingState.SERVING):
        return (
            f"{name} is still master of {listed(groups)}; "
            f"`kubectl carp maintenance {shell_quote(name)} on` ends that"
        )
    return describe(name, node)


def pending(node: CarpNode | None) -> list[str]:
    """Return the groups with ``drainFor`` that the node serves or still drains."""
    return _in_state(node, DrainingState.SERVING) + _in_state(node, DrainingState.DRAINING)


def resets(node: CarpNode | None) -> dict[str, str]:
    """Return a message for each group that could not finish all connections of its last move."""
    return {
        report.name: f"the last move of {report.name} reset "
        f"{count(report.draining.reset, 'connection', 'connections')}, "
        f"because {report.draining.reason}"
        for report in reports(node)
        if report.draining.reset
    }


def _in_state(node: CarpNode | None, state: DrainingState) -> list[str]:
    return [report.name for report in reports(node) if report.draining.state == state]
