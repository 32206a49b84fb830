"""Explains how the traffic of a spread address is divided among the nodes.

The master's detour divides the clients into slots, and reports how many slots each node has.

This module turns that report into percentages, and gives a reason for each node that has no share.
Both the operator and ``kubectl carp`` use it.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from carp_common.objects.detour_report import DetourReport, SpreadReport
from carp_common.objects.group import GroupStatus
from carp_common.runtime.enumerations import join_names
from carp_operator.api.names import ENDPOINT_CHECK
from carp_operator.api.node import CarpNode
from carp_operator.api.reasons import SpreadReason
from carp_operator.groups.doubts import doubt_about, unheard_members

_REMEDIES: Mapping[str, str] = {
    SpreadReason.FILTERED: (
        "packets of clients do not arrive there; let switch, hypervisor, firewall and rp_filter "
        "pass their addresses, and TCP of which they see one direction"
    ),
    SpreadReason.NO_DETOUR: (
        "no detour of this version answers there; run it, allow pings, and keep the InternalIPs "
        "in one subnet"
    ),
    SpreadReason.OTHER_NETWORK: (
        "the InternalIP is not on the interface of the group; use a pool in the network of the "
        "InternalIPs"
    ),
    SpreadReason.AVOIDED: "it is silent or has just come back; kubectl carp status says more",
}
"""The messages for faults that leave a node without a share, the most persistent fault first."""
_NOT_READY = "NotReady"
_DEMOTED = "Demoted"
_NO_POD = "NoPod"
_CAUSES: Mapping[str, str] = {
    _NOT_READY: "it is not a ready member",
    "Draining": (
        "it takes no new clients, because it lacks the rules of kube-proxy or its Node, or because "
        "its pod of kubecarp has stopped"
    ),
    _DEMOTED: "it is demoted, for example by a cordon or maintenance",
    SpreadReason.PENDING: "the master is still testing the path, or sees no ready pod there",
}
"""The messages for other reasons why a node has no share. A condition uses these instead of the
member's own message, which may name the master and would change with every handover."""
_WITHOUT_POD = "it has no ready pod of the Service"
_NO_NETWORK = (
    "nodes pass packets on between their InternalIPs, but clients reach this address by another "
    "network; use a pool without group.network, whose interface has the InternalIPs"
)
_NO_DETOUR = (
    "the master reports no detour; set detour.enabled=true in the values of the chart, and let "
    "the upgrade of its pod finish"
)
_NO_REPORT = "waiting for the master to report the shares of the nodes"
_ONE_NODE = (
    "only one node can serve; another one has to be ready, not cordoned, and with policy Local "
    "have a ready pod"
)


@dataclass(frozen=True, slots=True)
class Share:
    """The part of an address's clients that one member serves."""

    node: str
    percent: float = 0.0
    reason: str = ""
    """The reason code, if the member serves no clients."""
    message: str = ""


@dataclass(frozen=True, slots=True)
class SpreadStatus:
    """Whether one address is spread, and over which nodes."""

    reason: SpreadReason
    message: str
    shares: tuple[Share, ...] = ()
    """Empty until the master has reported the shares."""


def as_optional(status: SpreadStatus) -> SpreadStatus:
    """Return the status for the value ``TCP``, which asks for spread only where it is possible.

    Whatever prevents spread is then no fault, because the master serves the address. A filter is
    still named, because it is outside the cluster, where nothing else would show it.
    """
    unchanged = (
        SpreadReason.SPREAD,
        SpreadReason.PENDING,
        SpreadReason.OUTDATED,
        SpreadReason.ONE_NODE,
        SpreadReason.FILTERED,
    )
    if status.reason in unchanged:
        return status
    return replace(status, reason=SpreadReason.MASTER_SERVES)


def evaluate_spread(
    address: str, group: str, status: GroupStatus, carp_nodes: Mapping[str, CarpNode]
) -> SpreadStatus:
    """Evaluate one address of the group named ``group``, whose status is ``status``.

    Only the report of the current master is used, because a former master may have died and left a
    stale report.
    """
    master = status.master_node
    if (
        address not in status.spread.all_addresses
        or master not in carp_nodes
        or not status.ready_count
    ):
        return SpreadStatus(
            SpreadReason.PENDING,
            f"waiting for CarpGroup {group} to have a master and ready members",
        )
    if doubt := doubt_about(master, unheard_members(status), carp_nodes):
        return SpreadStatus(SpreadReason.OUTDATED, f"the master is {master}, and {doubt}")
    detour = carp_nodes[master].detour
    if not detour.reported or detour.reason:
        return SpreadStatus(
            SpreadReason.DETOUR_OFF,
            f"the detour of the master is off: {detour.reason}" if detour.reason else _NO_DETOUR,
        )
    report = detour.spread_at(address)
    if problem := _detour_error(detour, report):
        return SpreadStatus(SpreadReason.DETOUR_PROBLEM, problem)
    # The operator lists the best ready members whose InternalIP is on the group's interface. It
    # lists none if the group sets ``spec.network``, or if the master's InternalIP is on another
    # interface. There are ready members, so only the network can be the cause.
    if not status.spread.nodes:
        return SpreadStatus(SpreadReason.OTHER_NETWORK, _NO_NETWORK)
    if report is None:
        return SpreadStatus(SpreadReason.PENDING, _NO_REPORT)
    # The master's report about a node takes precedence over what we infer from the status.
    shares = {share.node: share for share in _inferred_shares(group, status, carp_nodes)}
    shares |= {share.node: share for share in _reported_shares(report)}
    master_serves_alone = not report.serving
    # Every packet arrives at the master, which serves a client itself unless a slot assigns that
    # client to another node.
    if master_serves_alone:
        shares[master] = Share(master, 100.0)
    return _summarize(tuple(shares[node] for node in sorted(shares)), report)


def _detour_error(detour: DetourReport, report: SpreadReport | None) -> str:
    """Return the error that keeps the master from spreading the address, or "" if there is none.

    If the master serves alone while another part of its detour fails, that failure is the likely
    cause.
    """
    if report and (report.problem or report.serving > 1):
        return report.problem
    return "; ".join(detour.problems)


def _reported_shares(report: SpreadReport) -> Iterator[Share]:
    """Yield the share of each node that the master lists."""
    total = sum(node.slots for node in report.nodes)
    for node in report.nodes:
        if node.slots:
            yield Share(node.name, round(100 * node.slots / total, 1))
        else:
            messages = {_NO_POD: _WITHOUT_POD, **_CAUSES, **_REMEDIES}
            yield Share(node.name, 0.0, node.reason, messages.get(node.reason, ""))


def _inferred_shares(
    group: str, status: GroupStatus, carp_nodes: Mapping[str, CarpNode]
) -> Iterator[Share]:
    """Yield, for each member, the reason why it has no share if the master does not list it."""
    members = status.members
    lowest_demotion = min((member.demotion for member in members if member.ready), default=0)
    for member in members:
        node = member.node
        if not member.ready:
            yield Share(node, 0.0, _NOT_READY, member.message)
        elif node in carp_nodes and _lacks_pod(carp_nodes[node], group):
            yield Share(node, 0.0, _NO_POD, _WITHOUT_POD)
        elif node in status.spread.nodes:
            # The operator allows this node a share, so the master has yet to give it one.
            yield Share(node, 0.0, SpreadReason.PENDING.value, _CAUSES[SpreadReason.PENDING])
        elif member.fitness_name:
            # The status has this field only for a member that is not fully healthy.
            yield Share(node, 0.0, _DEMOTED, member.fitness.describe("it"))
        elif member.demotion > lowest_demotion:
            message = "it is cordoned, in maintenance or excluded from load balancers"
            yield Share(node, 0.0, _DEMOTED, message)
        else:
            # The status does not say why the operator left it out, but no other reason remains.
            reason = SpreadReason.OTHER_NETWORK
            yield Share(node, 0.0, reason.value, _REMEDIES[reason])
    # A status lists at most 64 members. In a large cluster, most of the others have no pod.
    if len(members) < status.member_count:
        for node in carp_nodes.keys() - {member.node for member in members}:
            if _lacks_pod(carp_nodes[node], group):
                yield Share(node, 0.0, _NO_POD, _WITHOUT_POD)


def _lacks_pod(carp_node: CarpNode, group: str) -> bool:
    return group in carp_node.groups and ENDPOINT_CHECK in carp_node.groups[group].failing_checks


def _summarize(shares: tuple[Share, ...], report: SpreadReport) -> SpreadStatus:
    """Summarize the shares.

    The message does not name the master, so a handover does not change it.
    """
    nodes_by_fault = {
        fault: [share.node for share in shares if share.reason == fault] for fault in _REMEDIES
    }
    left_out = {fault: nodes for fault, nodes in nodes_by_fault.items() if nodes}
    faults = [
        f"no share for {join_names(nodes, 1)}: {_REMEDIES[reason]}"
        for reason, nodes in left_out.items()
    ]
    serving = sum(share.percent > 0 for share in shares)
    # With the policy Cluster, the master reports the nodes that could serve but have no pod.
    if serving > 1 or any(node.reason == _NO_POD for node in report.nodes):
        parts = [
            f"{serving} nodes serve the address" if serving > 1 else "1 node serves the address"
        ]
        parts += [*faults, *_other_causes(shares)]
        if report.note:
            parts.append(report.note)
        return SpreadStatus(SpreadReason.SPREAD, "; ".join(parts), shares)
    if left_out:
        most_persistent = next(iter(left_out))  # They are in the order of _REMEDIES.
        return SpreadStatus(SpreadReason(most_persistent), "; ".join(faults), shares)
    if any(share.reason == SpreadReason.PENDING for share in shares):
        return SpreadStatus(SpreadReason.PENDING, _NO_REPORT, shares)
    return SpreadStatus(SpreadReason.ONE_NODE, _ONE_NODE, shares)


def _other_causes(shares: tuple[Share, ...]) -> Iterator[str]:
    """Yield a message for each reason that is not a fault.

    Nodes without a pod come last, because that is normal with ``externalTrafficPolicy: Local``.
    """
    idle: dict[str, list[str]] = {reason: [] for reason in _CAUSES}
    for share in shares:
        if not share.percent and share.reason not in _REMEDIES:
            idle.setdefault(share.reason, []).append(share.node)
    without_pod = idle.pop(_NO_POD, [])
    for reason, nodes in idle.items():
        if nodes:
            cause = _CAUSES.get(reason) or f"the master reports {reason or 'no reason'}"
            yield f"no share for {join_names(nodes, 1)}: {cause}"
    if without_pod:
        yield (
            f"no share is needed for {join_names(without_pod, 1)}: "
            "the Service has no ready pod there"
        )
