"""Tells deployment tools whether the newest generation of a CarpGroup or CarpPool is running.

The tools read different things. ``kubectl wait`` ignores a condition whose observedGeneration is
outdated. Flux and Helm 4 use the library kstatus, which ignores that field, but waits while the
condition ``Reconciling`` is true and fails if ``Stalled`` is true. We write both forms, so that
``Ready`` can stay true as long as the addresses work.
"""

from collections.abc import Sequence

from msgspec import structs

from carp_common.objects import k8s
from carp_common.objects.group import GroupStatus
from carp_common.objects.pool import PoolStatus
from carp_operator.api.conditions import Condition, merge_conditions
from carp_operator.api.reasons import ConditionType, PoolReason, Reason

_ROLLOUT_CONDITIONS = (ConditionType.STALLED, ConditionType.RECONCILING)


def stalled(reason: Reason | PoolReason, message: str) -> Condition:
    """Build the condition for a generation that will not run until a user changes something."""
    return Condition(ConditionType.STALLED, True, reason, message)


def reconciling(reason: Reason | PoolReason, message: str) -> Condition:
    """Build the condition for a generation that does not run yet, but still may."""
    return Condition(ConditionType.RECONCILING, True, reason, message)


def has_rolled_out(status: GroupStatus | PoolStatus, generation: int) -> bool:
    """Return whether the status shows that this generation has already been rolled out.

    A node that joins later, or a Service that is added later, does not start a new rollout.
    """
    return status.observed_generation == generation and not any(
        status.condition(kind) for kind in _ROLLOUT_CONDITIONS
    )


def with_rollout_condition(
    before: k8s.Status,
    conditions: Sequence[Condition],
    rollout: Condition | None,
    *,
    generation: int,
    time: str,
) -> tuple[k8s.Condition, ...]:
    """Return the conditions for the status that replaces ``before``.

    ``rollout`` is the Stalled or Reconciling condition, or None if this generation runs. While
    such a condition exists, a true ``Ready`` condition keeps an older ``observedGeneration``, so
    that ``kubectl wait`` keeps waiting.
    """
    if rollout is None:
        return merge_conditions(before, conditions, generation=generation, time=time)
    merged = merge_conditions(before, [*conditions, rollout], generation=generation, time=time)
    last_ready_generation = before.condition(ConditionType.READY).observed_generation or 0
    ready_generation = max(0, min(last_ready_generation, generation - 1))
    return tuple(
        structs.replace(condition, observed_generation=ready_generation)
        if condition.type == ConditionType.READY and condition.status == "True"
        else condition
        for condition in merged
    )
