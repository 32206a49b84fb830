"""Which clients the cluster protects when a node dies or an address moves, and why it does not protect the others. No IO."""

__all__ = ["Protection", "Protections", "State", "find_protections"]

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

from carp_operator.api.node import DetourReport

from .snapshot import OperatorLease, Snapshot
from .text import listed


class State(StrEnum):
    """The values are the words of the JSON document."""

    PROTECTED = "Protected"
    NOT_PROTECTED = "NotProtected"
    UNKNOWN = "Unknown"


_HEADINGS = {
    State.PROTECTED: "protected",
    State.NOT_PROTECTED: "not protected",
    State.UNKNOWN: "unknown",
}


@dataclass(frozen=True, slots=True)
class Protection:
    state: State
    reason: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Protections:
    new_connections: Protection
    """Those to a Service avoid the pods of a dead node."""
    open_connections: Protection
    """Those to a Service survive a planned move."""
    behind_ingress: Protection
    """Ingress controllers and NodePorts avoid the pods of a dead node."""
    is_relevant: bool
    """False for a cluster that has only CarpGroups, where the line would be noise."""

    @property
    def line(self) -> str:
        named = {
            "new connections": self.new_connections,
            "open connections": self.open_connections,
            "pods behind an ingress controller": self.behind_ingress,
        }
        phrases: dict[State, list[str]] = {state: [] for state in State}
        for name, protection in named.items():
            phrases[protection.state].append(
                f"{name} ({protection.reason})" if protection.reason else name
            )
        return "; ".join(
            f"{_HEADINGS[state]}: {', '.join(found)}" for state, found in phrases.items() if found
        )


def find_protections(snapshot: Snapshot) -> Protections:
    detours = _current_detours(snapshot)
    by_marks = _by_marks(snapshot.operator, detours)
    has_detour = any(detour.reported for detour in detours.values())
    has_service = any(service.addresses for service in snapshot.services)
    return Protections(
        new_connections=_of_new_connections(detours, by_marks),
        open_connections=_of_open_connections(detours),
        behind_ingress=by_marks,
        is_relevant=has_detour or has_service,
    )


def _current_detours(snapshot: Snapshot) -> dict[str, DetourReport]:
    """By node. The report of a node that is not ready may be old. A user who may not list Nodes gets all reports."""
    detours = {
        name: node.detour for name, node in sorted(snapshot.carp_nodes.items()) if node.reported
    }
    if snapshot.nodes is None:
        return detours
    ready = {name for name, node in snapshot.nodes.items() if node.ready}
    return {name: detour for name, detour in detours.items() if name in ready}


def _by_marks(operator: OperatorLease | None, detours: Mapping[str, DetourReport]) -> Protection:
    if operator is None:
        return Protection(State.UNKNOWN, "the operator's Lease is not visible")
    if not operator.marks_pods:
        return Protection(State.NOT_PROTECTED, "detour.markPods is off")
    probing = sum(detour.probing for detour in detours.values())
    if 2 * probing <= len(detours):
        return Protection(State.NOT_PROTECTED, "too few nodes look for dead hosts")
    return Protection(State.PROTECTED)


def _of_new_connections(detours: Mapping[str, DetourReport], by_marks: Protection) -> Protection:
    if (
        by_marks.state is State.PROTECTED
    ):  # Every proxy avoids a pod that is not ready, so this needs no rules of the detour.
        return by_marks
    if off := _where_off(detours):
        return Protection(State.NOT_PROTECTED, off)
    # A problem of the ring is a warning too, and does not concern new connections.
    if failing := [
        name
        for name, detour in detours.items()
        if set(detour.problems) - set(detour.handover_warnings)
    ]:
        return Protection(State.UNKNOWN, f"the detour has a problem on {listed(failing)}")
    return Protection(State.PROTECTED)


def _of_open_connections(detours: Mapping[str, DetourReport]) -> Protection:
    if off := _where_off(detours):
        return Protection(State.NOT_PROTECTED, off)
    if warning := [name for name, detour in detours.items() if detour.handover_warnings]:
        return Protection(State.NOT_PROTECTED, f"see the note of {listed(warning)}")
    return Protection(State.PROTECTED)


def _where_off(detours: Mapping[str, DetourReport]) -> str:
    """Empty if the detour has its rules on all nodes."""
    off = [name for name, detour in detours.items() if detour.reason or not detour.reported]
    if len(off) == len(detours):
        return "the detour is off"
    return f"the detour is off on {listed(off)}" if off else ""
