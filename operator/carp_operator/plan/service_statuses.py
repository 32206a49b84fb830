"""What the status of a Service should say: its addresses, the condition kubecarp.io/AddressAssigned, and the annotation for a restore."""

__all__ = ["ServiceWrite", "release_write", "status_write"]

from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from carp_operator.api.conditions import storable_text
from carp_operator.api.names import ASSIGNED_CONDITION
from carp_operator.api.reasons import ServiceReason
from carp_operator.api.service import Service, last_addresses_text

from .service_addresses import Address, AddressProblem, Assignment

Json = dict[str, Any]

_HARMLESS = (
    ServiceReason.NOT_SHARED,
    ServiceReason.REQUEST_IGNORED,
    ServiceReason.CONTROL_PLANE_ADDRESS,
)
"""With these remarks the Service works, so its condition is true."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceWrite:
    """What the status of a Service should say."""

    service: Service
    addresses: tuple[Address, ...]
    condition: Json | None
    """None: the Service is not ours any more, and the condition is removed."""
    last_text: str = ""
    """Its annotation for a restore; empty: it is removed."""


class _Verdict(NamedTuple):
    is_true: bool
    reason: ServiceReason
    message: str


def status_write(
    service: Service,
    assignment: Assignment,
    running: Container[Address],
    refused: Mapping[Address, AddressProblem],
    time: str,
) -> ServiceWrite | None:
    """What the status should say, if it does not say so yet. ``refused``: the addresses whose group cannot take them."""
    shown = _shown(service, assignment, running, refused)
    refusals = [refused[address] for address in assignment.addresses if address in refused]
    waiting = assignment.waiting or next(iter(refusals), None)
    if waiting is None and (shown != assignment.addresses or not shown):
        return None  # The group does not run with it yet.
    verdict = (
        _of_waiting(service, shown, waiting)
        if waiting
        else _of_served(service, shown, assignment.remark)
    )
    condition = {
        "type": ASSIGNED_CONDITION,
        "status": str(verdict.is_true),
        "reason": str(verdict.reason),
        "message": verdict.message,
    }
    last_text = _last_text(service, assignment, shown, waiting)
    before = service.condition
    if (
        condition.items() <= before.items()
        and shown == service.addresses
        and last_text == service.last_text
    ):
        return None
    # In Kubernetes, this time changes only with the status of a condition, and not with its reason or message.
    since = (
        before.get("lastTransitionTime") if before.get("status") == condition["status"] else None
    )
    return ServiceWrite(
        service=service,
        addresses=shown,
        condition=condition | {"lastTransitionTime": since or time},
        last_text=last_text,
    )


def _shown(
    service: Service,
    assignment: Assignment,
    running: Container[Address],
    refused: Container[Address],
) -> tuple[Address, ...]:
    """A new address enters the status when a group runs with it. Until then, the former one of its IP version stays there."""
    former = {address.version: address for address in service.addresses if address in running}
    shown = []
    for address in assignment.addresses:
        is_served = address in running and address not in refused
        if is_served or address in service.addresses:
            shown.append(address)
        elif address.version in former:
            shown.append(former[address.version])
    return tuple(shown)


def _of_served(
    service: Service, shown: tuple[Address, ...], remark: AddressProblem | None
) -> _Verdict:
    if remark and remark.reason in _HARMLESS:
        return _Verdict(True, remark.reason, storable_text(f"{_names(shown)}: {remark.message}"))
    if remark:
        return _Verdict(False, remark.reason, _keeps(shown, remark))
    if service.condition.get("reason") == ServiceReason.KEPT and shown == service.addresses:
        # This is the answer to the user who asked for another address, so it stays.
        return _Verdict(True, ServiceReason.KEPT, service.condition.get("message", ""))
    return _Verdict(True, ServiceReason.ASSIGNED, _names(shown))


def _of_waiting(service: Service, shown: tuple[Address, ...], waiting: AddressProblem) -> _Verdict:
    if not shown:
        return _Verdict(False, waiting.reason, storable_text(waiting.message))
    if service.reassigned and len(shown) == len(service.addresses):
        return _Verdict(
            True, ServiceReason.KEPT, _keeps(shown, waiting)
        )  # The request ends here, and the Service works as before.
    return _Verdict(False, waiting.reason, _keeps(shown, waiting))


def _keeps(shown: Sequence[Address], why: AddressProblem) -> str:
    """Agents of 0.2.0 recognize their addresses by these first two words, so they must not change."""
    return storable_text(f"it keeps {_names(shown)}: {why.message}")


def _names(addresses: Sequence[Address]) -> str:
    return " and ".join(map(str, addresses))


def _last_text(
    service: Service,
    assignment: Assignment,
    shown: Sequence[Address],
    waiting: AddressProblem | None,
) -> str:
    """The annotation for a restore. A former address stays in it while the Service may still get it again."""
    if waiting is None:
        return last_addresses_text(shown, waits=False)
    is_lost = waiting.reason in (ServiceReason.POOL_EXHAUSTED, ServiceReason.ADDRESS_TAKEN)
    lacking = set(service.versions) - {address.version for address in shown}
    former = [address for address in service.last_addresses if address.version in lacking]
    if is_lost:
        former = [address for address in former if address in assignment.addresses]
    # The wait for the rest of a backup does not count, or it would be its own reason to go on.
    waits = service.has_waited or waiting.reason is not ServiceReason.RESTORING
    return last_addresses_text([*shown, *former], waits=waits)


def release_write(service: Service) -> ServiceWrite:
    """For a Service that is not ours any more. One that only lacks a pool may get its former address when the pool is restored."""
    may_return = service.is_load_balancer and not service.addresses
    last_text = (
        last_addresses_text(
            service.last_addresses, waits=service.has_waited and service.is_restored
        )
        if may_return
        else ""
    )
    return ServiceWrite(
        service=service, addresses=service.addresses, condition=None, last_text=last_text
    )
