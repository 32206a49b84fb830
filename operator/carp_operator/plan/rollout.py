"""Whether the newest generation of a group or a pool runs, in the form that deployment tools read.

``kubectl wait`` ignores a condition whose observedGeneration is behind. Flux and Helm 4 use kstatus, which ignores that field, but waits
while Reconciling is True and fails if Stalled is. So both forms are written, and Ready can stay True while the addresses work.
"""

__all__ = [
    "has_rolled_out",
    "pool_rollout_condition",
    "reconciling",
    "stalled",
    "with_rollout_condition",
]

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from carp_operator.api.conditions import Condition, find_condition, merge_conditions
from carp_operator.api.group import CarpGroup
from carp_operator.api.pool import CarpPool
from carp_operator.api.reasons import ConditionType, PoolReason, Reason

from .service_feasibility import FeasibilityCheck

_OBSTACLES = (ConditionType.STALLED, ConditionType.RECONCILING)


def stalled(reason: Reason | PoolReason, message: str) -> Condition:
    """The newest generation will not run until a user changes something."""
    return Condition(ConditionType.STALLED, True, reason, message)


def reconciling(reason: Reason | PoolReason, message: str) -> Condition:
    """The newest generation may still come to run."""
    return Condition(ConditionType.RECONCILING, True, reason, message)


def has_rolled_out(status: Mapping[str, Any], generation: int) -> bool:
    """Whether this generation has run already. A node that joins or a Service that is added later begins no new rollout."""
    return status.get("observedGeneration") == generation and not any(
        find_condition(status, kind) for kind in _OBSTACLES
    )


def with_rollout_condition(
    before: Mapping[str, Any],
    conditions: Sequence[Condition],
    obstacle: Condition | None,
    *,
    generation: int,
    time: str,
) -> list[dict[str, Any]]:
    """The conditions of the status that follows ``before``. ``obstacle``: why this generation does not run; None if it does."""
    known = before.get("conditions") or ()
    if obstacle is None:
        return merge_conditions(known, conditions, generation=generation, time=time)
    merged = merge_conditions(known, [*conditions, obstacle], generation=generation, time=time)
    ran_last = find_condition(before, ConditionType.READY).get("observedGeneration", 0)
    for condition in merged:
        if condition["type"] == ConditionType.READY and condition["status"] == "True":
            condition["observedGeneration"] = max(0, min(ran_last, generation - 1))
    return merged


def pool_rollout_condition(
    pool: CarpPool,
    ready: Condition,
    groups: Iterable[CarpGroup],
    unwritten: Iterable[str],
    trial: FeasibilityCheck,
) -> Condition | None:
    """A pool runs when the ``groups`` that are made from it do. ``unwritten``: those of them that still have to be created or changed."""
    # A refusal ends without a user if nodes have only not reported yet or do not work. Then a deployment tool should wait, not fail.
    if ready.reason is PoolReason.GROUP_REFUSED and not trial.waits_for_nodes(pool.group):
        return stalled(ready.reason, ready.message)
    if not ready.status:
        return reconciling(ready.reason, ready.message)  # The agents may be starting.
    waiting = set(unwritten)
    for group in sorted(groups, key=lambda group: group.name):
        status = group.status.raw
        is_status_outdated = (
            group.name in waiting or status.get("observedGeneration") != group.generation
        )
        if is_status_outdated:
            waiting.add(group.name)  # A refusal in its status is that of an earlier version.
        elif refusal := find_condition(status, ConditionType.STALLED):
            return stalled(
                PoolReason.GROUP_REFUSED, f"CarpGroup {group.name}: {refusal.get('message')}"
            )
        elif (
            find_condition(status, ConditionType.RECONCILING)
            or find_condition(status, ConditionType.READY).get("status") != "True"
        ):
            waiting.add(group.name)
    if not waiting or has_rolled_out(pool.status, pool.generation):
        return None
    return reconciling(
        PoolReason.PENDING, f"waiting for CarpGroup {min(waiting)} to run the newest version"
    )
