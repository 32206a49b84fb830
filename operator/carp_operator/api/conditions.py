"""Conditions as the API conventions want them: the time of a transition changes only with the status."""

__all__ = ["Condition", "find_condition", "merge_conditions", "storable_text"]

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from .reasons import ConditionType, PoolReason, Reason

_LONGEST_MESSAGE = 1024
"""Bytes. events.k8s.io/v1 refuses longer notes."""


@dataclass(frozen=True, slots=True)
class Condition:
    """One condition, before it is known when it last changed."""

    type: ConditionType
    status: bool | None
    """None: unknown."""
    reason: Reason | PoolReason
    message: str


def find_condition(status: Mapping[str, Any], kind: ConditionType) -> Mapping[str, Any]:
    """A condition of a status that was written; empty if it has none of this kind."""
    return next(
        (
            condition
            for condition in status.get("conditions") or ()
            if condition.get("type") == kind
        ),
        {},
    )


def merge_conditions(
    before: Iterable[Mapping[str, Any]], now: Iterable[Condition], *, generation: int, time: str
) -> list[dict[str, Any]]:
    """The conditions of a status, in the order of ``now``."""
    known = {entry.get("type"): entry for entry in before}
    merged = []
    for condition in now:
        status = "Unknown" if condition.status is None else str(condition.status)
        old = known.get(condition.type, {})
        same = old.get("status") == status and old.get("lastTransitionTime")
        merged.append(
            {
                "type": str(condition.type),
                "status": status,
                "observedGeneration": generation,
                "lastTransitionTime": old["lastTransitionTime"] if same else time,
                "reason": str(condition.reason),
                "message": storable_text(condition.message),
            }
        )
    return merged


def storable_text(text: str, longest: int = _LONGEST_MESSAGE) -> str:
    """Text that the API server stores as it is sent: whole characters, and at most ``longest`` bytes."""
    data = text.encode(errors="replace")
    if len(data) > longest:
        data = data[: longest - 3] + b"..."
    return data.decode(errors="ignore")
