"""The condition kubecarp.io/Unserved, which a Service has while the status of its group names an outage that concerns it. No IO."""

__all__ = ["UnservedWrite", "plan_unserved"]

from collections.abc import Container, Mapping
from dataclasses import dataclass
from typing import Any

from carp_operator.api.group import CarpGroup
from carp_operator.api.names import UNSERVED_CONDITION
from carp_operator.api.outages import outage_of, read_outages
from carp_operator.api.reasons import EventReason
from carp_operator.api.service import Service

from .events import Event
from .service_addresses import Address
from .world import World


@dataclass(frozen=True, slots=True)
class UnservedWrite:
    """The condition that a Service should have; None removes it."""

    service: Service
    condition: dict[str, Any] | None

    @property
    def events(self) -> list[Event]:
        """`kubectl describe service` shows Events, but no conditions."""
        if self.condition is None:
            return []
        event = Event(
            kind="Service",
            namespace=self.service.namespace,
            group=self.service.name,
            uid=self.service.uid,
            reason=EventReason.UNSERVED,
            action="Serve",
            note=self.condition["message"],
            warning=True,
            when=self.condition["lastTransitionTime"],
        )
        return [event]


def plan_unserved(
    world: World, written: Container[str], running: Mapping[Address, CarpGroup], time: str
) -> list[UnservedWrite]:
    """The conditions that have to change, except of Services that are ``written`` already. ``running``: the group of each address."""
    outages = {group.name: read_outages(group.status.raw) for group in world.groups.values()}
    writes = []
    for service in world.services.values():
        if (
            service.key in written
        ):  # A second write in this round would name an old resourceVersion.
            continue
        before = world.unserved.get(service.key, {})
        ours = (
            service.addresses if service.condition else ()
        )  # Without our condition, another program has written them.
        groups = [running[address].name for address in ours if address in running]
        outage = outage_of(
            service.key, (outage for name in groups for outage in outages.get(name, ()))
        )
        if outage is None:
            if before:
                writes.append(UnservedWrite(service, None))
            continue
        condition = {
            "type": UNSERVED_CONDITION,
            "status": "True",
            "reason": outage.reason,
            "message": outage.message,
        }
        if not condition.items() <= before.items():
            writes.append(
                UnservedWrite(
                    service,
                    condition | {"lastTransitionTime": before.get("lastTransitionTime", time)},
                )
            )
    return writes
