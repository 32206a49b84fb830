"""Formats the messages about the warnings and demotions of a group's members.

One message can cover several members that report the same problem.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from carp_common.objects.group_report import GroupReport
from carp_common.runtime.enumerations import join_names
from carp_common.status.sidecar import HEALTH_DEMOTION
from carp_operator.api.group import CarpGroup
from carp_operator.api.names import ENDPOINT_CHECK, KUBE_PROXY_CHECK
from carp_operator.api.reasons import Reason

NO_BACKUP = "no other node could take over; repair a member, or add a node"
_MAX_NAMED = 5
_DEMOTIONS = {
    "carrier": "its interface has no carrier",
    "configuration": "a cordon, maintenance or a label of its node",
    "detour": "it waits for the rules of its detour",
    "egress": "it waits for the rules for egress",
    "fence": "its fence does not work",
    "host": "clients would not reach it",
    "kernel": "its kernel refuses an address",
    "manual": "the command `carp-sidecar demote`",
    "outdated": "its node is out of date",
    "parked": "its addresses are parked",
    "resigned": "the command `carp-sidecar resign`",
    "sync-group": "another group of its sync group",
    "unclaimed": "another machine may have its addresses",
    "unlisted": "the peer list of another member lacks it",
}


class MemberWarning(NamedTuple):
    """A problem that a member reports, without the name of that member."""

    reason: Reason
    subject: str = ""
    """The MAC address of the other host, or the name of the health check."""
    detail: str = ""


def describe_warning(
    warning: MemberWarning, nodes: Sequence[str], group: CarpGroup, vhid: int
) -> str:
    """Return the message for a warning that all these nodes report."""
    names = join_nodes(nodes)
    match warning.reason:
        case Reason.ADDRESS_TAKEN if warning.detail:
            return describe_used_address(group, warning.detail, warning.subject)
        case Reason.ADDRESS_TAKEN:
            return _describe_conflict(group, warning.subject)
        case Reason.AUTHENTICATION_FAILED:
            return (
                f"{names} {'receive' if nodes[1:] else 'receives'} adverts with a wrong signature; "
                f"another group or router uses VHID {vhid}, or its key differs"
            )
        case Reason.PODS_UNREACHABLE:
            return f"{names} cannot reach the pods: {warning.detail}"
    detail = f": {warning.detail}" if warning.detail else ""
    return f"health check {warning.subject} fails on {names}{detail}"


def describe_used_address(group: CarpGroup, address: str, mac: str) -> str:
    """Explain why the members do not claim an address."""
    setting = "spec.takeUsedAddresses"
    if group.made:
        setting = f"spec.group.takeUsedAddresses in CarpPool {group.made.pool}"
    return (
        f"{address} is in use by {mac}, so the group does not take it; choose a free address, "
        f"remove it from that machine, or set {setting}"
    )


def _describe_conflict(group: CarpGroup, mac: str) -> str:
    # A report does not say for which address the other host has answered.
    first, *others = group.addresses or ["an address"]
    address = f"{first} or another address of this group" if others else first
    fault = f"another host, with the MAC {mac}, answers for {address}"
    if group.made is None:
        return (
            f"{fault}; choose a free address for this group, or remove the address from that host"
        )
    service = group.services[0] if len(group.services) == 1 else "SERVICE"
    return (
        f"{fault}; remove the address from that host, or remove it from CarpPool "
        f"{group.made.pool} and run `kubectl carp reassign {service}`"
    )


def describe_failure(check: str, error: str, entry: Mapping[str, Any]) -> str:
    """Return the error of a health check, with the port that it has in the group's ``entry``."""
    if check in (ENDPOINT_CHECK, KUBE_PROXY_CHECK):  # The user has not chosen their ports.
        return error
    settings = {one["name"]: one for one in entry.get("healthChecks", ())}.get(check, {})
    action = settings.get("httpGet") or settings.get("tcpSocket") or settings.get("dns") or {}
    port = action.get("port")
    return f"{error} (port {port})".lstrip() if port else error


def describe_demotion(report: GroupReport) -> str:
    """Return by how much a member is demoted, and why. The result is empty if it is not."""
    if not report.demotion.total:
        return ""
    return f"demoted by {report.demotion.total} ({describe_demotions(report.demotion.names)})"


def describe_demotions(names: Iterable[str]) -> str:
    """Convert the names of a member's demotions, such as ``carrier``, to a readable list of causes.

    An unknown name is returned as it is.
    """
    return ", ".join(
        _DEMOTIONS.get(name) or name.replace(HEALTH_DEMOTION, "health check ", 1) for name in names
    )


def join_nodes(nodes: Sequence[str]) -> str:
    """Format the names of nodes as "a, b and c".

    A long list ends with "more nodes". It gives no count, because each change of a stored message
    costs a write.
    """
    return join_names(nodes, _MAX_NAMED, rest="more nodes")
