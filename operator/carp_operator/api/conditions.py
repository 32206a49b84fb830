"""Reads and builds status conditions according to the Kubernetes API conventions.

In particular, ``lastTransitionTime`` changes only when the condition's status does.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from carp_common.status.fields import (
    ListOf,
    Number,
    Record,
    Text,
    Time,
)
from carp_operator.api.reasons import ConditionType, PoolReason, Reason

_MAX_MESSAGE_BYTES = 1024
"""The limit for a condition's message. Messages are also used in Events, and events.k8s.io/v1
rejects longer ones."""

CONDITION = Record(
    "A standard Kubernetes condition (metav1.Condition).",
    type=Text(
        "The type of the condition.",
        longest=316,
        pattern=(
            r"^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?"
            r"(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$"
        ),
    ),
    status=Text("True, False or Unknown.", longest=7, enum=["True", "False", "Unknown"]),
    observedGeneration=Number("The generation of the object that the condition describes."),
    lastTransitionTime=Time("When the status of the condition last changed."),
    reason=Text(
        "A machine-readable reason code.",
        longest=1024,
        minLength=1,
        pattern="^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$",
    ),
    message=Text("A human-readable message.", longest=32768),
    required=("type", "status", "lastTransitionTime", "reason", "message"),
)
CONDITION_LIST = ListOf("The current conditions of the object.", CONDITION, keys=("type",), most=16)


@dataclass(frozen=True, slots=True)
class Condition:
    """A condition without its timestamp and generation, which ``merge_conditions`` adds."""

    type: ConditionType
    status: bool | None
    """None stands for the status ``Unknown``."""
    reason: Reason | PoolReason
    message: str


def find_condition(status: Mapping[str, Any], kind: ConditionType) -> Mapping[str, Any]:
    """Return the condition of this type from a stored status, or {} if there is none."""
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
    """Serialize the new conditions, ``now``. Unchanged ones keep their times from ``before``."""
    previous = {entry.get("type"): entry for entry in before}
    merged = []
    for condition in now:
        status = "Unknown" if condition.status is None else str(condition.status)
        old = previous.get(condition.type, {})
        is_unchanged = old.get("status") == status and old.get("lastTransitionTime")
        merged.append(
            {
                "type": str(condition.type),
                "status": status,
                "observedGeneration": generation,
                "lastTransitionTime": old["lastTransitionTime"] if is_unchanged else time,
                "reason": str(condition.reason),
                "message": storable_text(condition.message),
            }
        )
    return merged


def storable_text(text: str, longest: int = _MAX_MESSAGE_BYTES) -> str:
    """Make text valid UTF-8 and cut it to ``longest`` bytes, so that it is stored as it is sent."""
    data = text.encode(errors="replace")
    if len(data) > longest:
        data = data[: longest - 3] + b"..."
    return data.decode(errors="ignore")
