"""Builds status conditions according to the Kubernetes API conventions.

In particular, ``lastTransitionTime`` changes only when the condition's status does.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from msgspec import structs

from carp_common.objects import k8s
from carp_operator.api.reasons import ConditionType, PoolReason, Reason

_MAX_MESSAGE_BYTES = 1024
"""The limit for a condition's message. Messages are also used in Events, and events.k8s.io/v1
rejects longer ones."""


@dataclass(frozen=True, slots=True)
class Condition:
    """A condition without its timestamp and generation, which ``merge_conditions`` adds."""

    type: ConditionType
    status: bool | None
    """None stands for the status ``Unknown``."""
    reason: Reason | PoolReason
    message: str


def next_condition(
    before: k8s.Condition, kind: str, status: bool | None, reason: str, message: str, time: str
) -> k8s.Condition:
    """Return the condition that replaces ``before``. It is equal if nothing has changed.

    ``time`` is the current time. The caller makes sure that ``message`` is ``storable_text``.
    """
    status_text = "Unknown" if status is None else str(status)
    since = before.last_transition_time if before.status == status_text else ""
    return k8s.Condition(
        type=str(kind),
        status=status_text,
        observed_generation=before.observed_generation,
        last_transition_time=since or time,
        reason=str(reason),
        message=message,
    )


def merge_conditions(
    before: k8s.Status, now: Iterable[Condition], *, generation: int, time: str
) -> tuple[k8s.Condition, ...]:
    """Complete the new conditions, ``now``. Unchanged ones keep their times from ``before``."""
    merged = []
    for one in now:
        message = storable_text(one.message)
        old = before.condition(one.type)
        new = next_condition(old, one.type, one.status, one.reason, message, time)
        merged.append(structs.replace(new, observed_generation=generation))
    return tuple(merged)


def storable_text(text: str, longest: int = _MAX_MESSAGE_BYTES) -> str:
    """Make text valid UTF-8 and cut it to ``longest`` bytes, so that it is stored as it is sent."""
    data = text.encode(errors="replace")
    if len(data) > longest:
        data = data[: longest - 3] + b"..."
    return data.decode(errors="ignore")
