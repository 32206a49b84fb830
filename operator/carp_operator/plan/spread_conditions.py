"""The condition kubecarp.io/Spread of each Service that wants several nodes to serve its address. No IO."""

__all__ = ["SpreadConditions", "SpreadWrite"]

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from carp_operator.api.conditions import storable_text
from carp_operator.api.group import CarpGroup, format_time
from carp_operator.api.names import (
    ASSIGNED_CONDITION,
    SPREAD_ANNOTATION,
    SPREAD_CONDITION,
    SPREAD_OFF,
    SPREAD_ON,
)
from carp_operator.api.reasons import SpreadReason
from carp_operator.api.service import Service

from .service_addresses import Address
from .shares import SpreadStatus, evaluate_spread
from .spread_requests import SpreadRequests
from .world import World

_PATIENCE_S = 10.0
"""In a handover, the reports of the two masters arrive seconds apart. Bad news has to last this long before a condition shows it."""
_OF_USERS = (SpreadReason.INVALID_REQUEST, SpreadReason.SHARED_ADDRESS)
"""These follow from what a user wrote, who waits for the answer."""


@dataclass(frozen=True, slots=True)
class SpreadWrite:
    """The condition that a Service should have; None removes it."""

    service: Service
    condition: dict[str, Any] | None


class SpreadConditions:
    """Remembers only which news it holds back, and until when."""

    def __init__(self) -> None:
        self._held_until: dict[str, float] = {}

    def plan(
        self,
        world: World,
        services: Iterable[Service],
        wishes: SpreadRequests,
        running: Mapping[Address, CarpGroup],
        now: float,
    ) -> list[SpreadWrite]:
        """The conditions of these Services that have to change. ``running``: the group of each address."""
        held_until, self._held_until = self._held_until, {}
        writes = []
        for service in services:
            before, sharing = service.spread_condition, _judge(service, wishes, running, world)
            if sharing is None:
                writes += [SpreadWrite(service, None)] if before else []
                continue
            condition = _condition(sharing, before, now)
            until = held_until.get(service.key, now + _PATIENCE_S)
            if condition.items() <= before.items():
                continue
            if now < until and _may_pass(sharing, before):
                self._held_until[service.key] = until
            else:
                writes.append(SpreadWrite(service, condition))
        return writes

    def again_in_s(self, now: float) -> float | None:
        """When to plan again, even if nothing changes."""
        return min(self._held_until.values()) - now if self._held_until else None


def _judge(
    service: Service, wishes: SpreadRequests, running: Mapping[Address, CarpGroup], world: World
) -> SpreadStatus | None:
    """None if the Service should have no condition. Of two addresses, one that is not spread decides."""
    if not service.condition:  # It is not ours, or the answer about its address comes first.
        return None
    if service.spread not in ("", SPREAD_ON, SPREAD_OFF):
        # An annotation may be much longer than the message of a condition.
        sentence = f"the annotation {SPREAD_ANNOTATION} is {service.spread[:64]!r}; write {SPREAD_ON} or {SPREAD_OFF}"
        return SpreadStatus(SpreadReason.INVALID_REQUEST, sentence)
    if service.spread == SPREAD_ON and not service.addresses:
        return SpreadStatus(
            SpreadReason.PENDING, f"it has no address; the condition {ASSIGNED_CONDITION} says why"
        )
    wanted = [address for address in service.addresses if wishes.wants(service, address)]
    if not wanted:
        return None
    sharings = {
        address: _judge_address(address, wishes, running.get(address), world) for address in wanted
    }
    not_spread = [
        address for address in wanted if sharings[address].reason is not SpreadReason.SPREAD
    ]
    deciding = (not_spread or wanted)[0]
    worst = sharings[deciding]
    # The message names its address only if it is not true of all addresses of the Service.
    is_of_all = len(sharings) == len(service.addresses) and all(
        one.message == worst.message for one in sharings.values()
    )
    return worst if is_of_all else SpreadStatus(worst.reason, f"{deciding}: {worst.message}")


def _judge_address(
    address: Address, wishes: SpreadRequests, group: CarpGroup | None, world: World
) -> SpreadStatus:
    if other := wishes.objectors.get(address):
        sentence = f"Service {other} has the same address and does not want it spread; annotate it with {SPREAD_ANNOTATION}={SPREAD_ON}"
        return SpreadStatus(SpreadReason.SHARED_ADDRESS, sentence)
    if group is None:
        return SpreadStatus(SpreadReason.PENDING, "waiting for a CarpGroup to run with the address")
    return evaluate_spread(str(address), group.name, group.status.raw, world.carp_nodes)


def _may_pass(sharing: SpreadStatus, before: Mapping[str, Any]) -> bool:
    """Whether this is what a handover looks like from the middle."""
    if (
        not before
        or sharing.reason is SpreadReason.SPREAD
        or sharing.reason in _OF_USERS
        or before.get("reason") in _OF_USERS
    ):
        return False
    return before.get("status") == "True" or sharing.reason is SpreadReason.PENDING


def _condition(sharing: SpreadStatus, before: Mapping[str, Any], now: float) -> dict[str, Any]:
    status = str(sharing.reason is SpreadReason.SPREAD)
    changed = before.get("lastTransitionTime") if before.get("status") == status else None
    return {
        "type": SPREAD_CONDITION,
        "status": status,
        "reason": str(sharing.reason),
        "message": storable_text(sharing.message),
        "lastTransitionTime": changed or format_time(now),
    }
