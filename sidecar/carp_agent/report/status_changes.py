"""Classifies a change of a CarpNode's status as urgent or deferrable. It does no IO.

A change can be deferred if one event causes it on all nodes at once, as when every node notices the
same dead host. ``pacing.py`` spreads the reports of such changes over time. A change of any field
that this module does not list as common to all nodes is urgent.
"""

from enum import Enum, auto

from msgspec import structs

from carp_common.objects.detour_report import DetourReport
from carp_common.objects.group_report import ClientListState, SeenMaster
from carp_common.objects.node import NodeStatus


class ChangeKind(Enum):
    """The kinds of change in a node's status, with the most urgent first."""

    MASTERS = auto()
    """A change in the fields from which the operator determines a master. It is never deferred."""
    OWN = auto()
    """Any other urgent change, such as a health check that fails on this node.

    It is deferred only after two writes in a row have timed out.
    """
    COMMON = auto()
    """A change that all nodes see, or only a heartbeat that is due. A large cluster defers it."""


def classify(
    latest: NodeStatus, written: NodeStatus, *, marks_pods: bool, is_recent: bool
) -> ChangeKind:
    """Return the most urgent kind of change from the stored status ``written`` to ``latest``.

    With ``marks_pods``, a change in the set of dead hosts is urgent, because the operator marks
    their pods as not ready. With ``is_recent``, which says that ``written`` has only just been
    stored, the recovery of an avoided host is urgent.
    """
    if master_evidence(latest) != master_evidence(written):
        return ChangeKind.MASTERS
    is_own = (
        (marks_pods and _dead_hosts(latest) != _dead_hosts(written))
        # The operator would otherwise keep blaming an outdated view that is current again.
        or (written.outdated_view and not latest.outdated_view)
        or _without_common_fields(latest) != _without_common_fields(written)
        or (is_recent and written.detour.avoided.keys() - latest.detour.avoided.keys())
    )
    return ChangeKind.OWN if is_own else ChangeKind.COMMON


def master_evidence(status: NodeStatus) -> tuple[object, ...]:
    """Return the parts of a status from which the operator determines the master of each group.

    They must cover everything that ``carp_operator.groups.status.masters`` reads.
    """
    return (
        status.sidecar,
        status.roll_call,
        {group.name: group.since for group in status.groups if group.state == "Master"},
        {group.name: group.master for group in status.groups if group.master != SeenMaster()},
    )


def _without_common_fields(status: NodeStatus) -> tuple[object, ...]:
    """Return the parts of a status, without the fields that one event changes on all nodes."""
    # The death of one host changes these fields of every detour.
    own_detour = structs.replace(
        status.detour,
        avoided_hosts=(),
        unknown_hosts=(),
        translated_services=None,
        skipped_services=None,
        spread=(),
    )
    # Except for ``Failing``, the state of a client list changes on all nodes with the master.
    groups = [
        (structs.replace(one, client_list=None), one.client_list.state == ClientListState.FAILING)
        for one in status.groups
    ]
    own = structs.replace(status, outdated_view="", groups=(), detour=own_detour)
    return own, groups, _spread_outcomes(status.detour)


def _spread_outcomes(detour: DetourReport) -> dict[str, tuple[object, ...]]:
    """Return for each spread address whether several nodes serve it, and its two messages.

    The messages are the fields ``problem`` and ``note``. An address also counts as spread if a node
    is left out for having no pod.

    These values decide the reason of a Service's condition, so a new master must report them at
    once. The shares of the nodes are left out, because they change with every node that comes or
    goes.
    """
    outcomes: dict[str, tuple[object, ...]] = {}
    for entry in detour.spread:
        is_spread = entry.serving > 1 or any(node.reason == "NoPod" for node in entry.nodes)
        outcomes |= dict.fromkeys(entry.addresses, (is_spread, entry.problem, entry.note))
    return outcomes


def _dead_hosts(status: NodeStatus) -> set[str]:
    return {host.name for host in status.detour.avoided_hosts if host.state == "Dead"}
