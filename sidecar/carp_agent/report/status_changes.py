"""Classifies a change of a CarpNode's status as urgent or deferrable. It does no IO.

A change can be deferred if one event causes it on all nodes at once, as when every node notices the
same dead host. ``pacing.py`` spreads the reports of such changes over time. A change of any field
that this module does not list as common to all nodes is urgent.
"""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Any

from carp_common.status.fields import PARSE_ERRORS
from carp_common.status.group_report import ClientListState

Status = Mapping[str, Any]

_COMMON_IN_DETOUR = ("avoidedHosts", "unknownHosts", "translatedServices", "skippedServices")
"""The fields of the detour's status that the death of one host changes on all nodes."""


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


def classify(latest: Status, written: Status, *, marks_pods: bool, is_recent: bool) -> ChangeKind:
    """Return the most urgent kind of change from the stored status ``written`` to ``latest``.

    With ``marks_pods``, a change in the set of dead hosts is urgent, because the operator marks
    their pods as not ready. With ``is_recent``, which says that ``written`` has only just been
    stored, the recovery of an avoided host is urgent.
    """
    try:
        if _master_evidence(latest) != _master_evidence(written):
            return ChangeKind.MASTERS
        is_own = (
            (marks_pods and _dead_hosts(latest) != _dead_hosts(written))
            # The operator would otherwise keep blaming an outdated view that is current again.
            or ("outdatedView" in written and "outdatedView" not in latest)
            or _without_common_fields(latest) != _without_common_fields(written)
            or (is_recent and _has_host_recovered(latest, written))
        )
    except PARSE_ERRORS:  # Anyone may have edited the stored status.
        return ChangeKind.OWN
    return ChangeKind.OWN if is_own else ChangeKind.COMMON


def _master_evidence(status: Status) -> tuple[object, ...]:
    """Return the parts of a status from which the operator determines the master of each group.

    They must cover everything that ``carp_operator.groups.status.masters`` reads.
    """
    groups = status.get("groups", ())
    return (
        status.get("sidecar"),
        status.get("rollCall"),
        {group["name"]: group.get("since") for group in groups if group["state"] == "Master"},
        {group["name"]: group["master"] for group in groups if "master" in group},
    )


def _without_common_fields(status: Status) -> Status:
    """Return the status without the fields that one event changes on all nodes."""
    detour = status.get("detour", {})
    own_detour = {key: value for key, value in detour.items() if key not in _COMMON_IN_DETOUR}
    return {
        **status,
        "outdatedView": None,
        "groups": [
            {**group, "clientList": _client_list_fails(group)} for group in status.get("groups", ())
        ],
        "detour": own_detour | {"spread": _spread_outcomes(detour)},
    }


def _client_list_fails(group: Status) -> bool:
    """Return whether the group's client list is in the state ``Failing``.

    The list's other states and its reason change on all nodes when the master changes, so they are
    not urgent.
    """
    return bool(group.get("clientList", {}).get("state") == ClientListState.FAILING)


def _spread_outcomes(detour: Status) -> dict[str, tuple[object, ...]]:
    """Return for each spread address whether several nodes serve it, and its two messages.

    The messages are the fields ``problem`` and ``note``. An address also counts as spread if a node
    is left out for having no pod.

    These values decide the reason of a Service's condition, so a new master must report them at
    once. The shares of the nodes are left out, because they change with every node that comes or
    goes.
    """
    outcomes: dict[str, tuple[object, ...]] = {}
    for entry in detour.get("spread", ()):
        nodes = entry.get("nodes", ())
        serving = sum(bool(node["slots"]) for node in nodes)
        is_spread = serving > 1 or any(node.get("reason") == "NoPod" for node in nodes)
        outcome = is_spread, entry.get("problem"), entry.get("note")
        outcomes |= dict.fromkeys(entry.get("addresses", ()), outcome)
    return outcomes


def _has_host_recovered(latest: Status, written: Status) -> bool:
    """Return whether a host that the detour avoids in ``written`` is not avoided in ``latest``."""
    return bool(_avoided_hosts(written).keys() - _avoided_hosts(latest).keys())


def _dead_hosts(status: Status) -> set[str]:
    return {name for name, state in _avoided_hosts(status).items() if state == "Dead"}


def _avoided_hosts(status: Status) -> dict[str, str]:
    hosts = status.get("detour", {}).get("avoidedHosts", ())
    return {host["name"]: host.get("state") for host in hosts}
