"""Backs off from writing to a Service when another controller keeps undoing our writes.

This module applies the exponential backoff of ``undone_writes`` to the status and the annotation of
Services.
"""

from collections.abc import Hashable, Iterable
from typing import TypeVar

from msgspec import structs

from carp_operator.api.names import (
    EGRESS_CONDITION,
    LAST_ADDRESSES_ANNOTATION,
    SPREAD_CONDITION,
    UNSERVED_CONDITION,
)
from carp_operator.api.reasons import EventReason
from carp_operator.egress.planner import EgressWrite
from carp_operator.groups.status.events import Event
from carp_operator.groups.undone_writes import UndoneWrites, undone_note
from carp_operator.services.events import service_event
from carp_operator.services.spread_conditions import SpreadWrite
from carp_operator.services.statuses import ServiceWrite
from carp_operator.services.unserved_conditions import UnservedWrite

StatusWrite = ServiceWrite | SpreadWrite | UnservedWrite | EgressWrite
_W = TypeVar("_W", bound=StatusWrite)

_EMPTIED_PAUSE_S = 1.0
"""The longest pause before addresses are written again. kube-proxy serves none while they lack."""
_EMPTIED_NOTE = (
    "another program keeps undoing the status of this Service, and clients get no answer until "
    "kubecarp has restored it; switch other load balancers off, as with --disable=servicelb on k3s"
)


class ServiceWriteBackoff:
    """Filters the planned writes to Services.

    In each plan, call ``begin`` and then ``allowed``. Call ``note`` after each successful write.
    """

    def __init__(self) -> None:
        self._writes = UndoneWrites()
        self.waits_s: list[float] = []
        """The remaining delay of each write that the last plan held back."""

    def begin(self) -> None:
        """Start a new plan."""
        self.waits_s = []

    def allowed(self, writes: Iterable[_W], now: float) -> list[_W]:
        """Return the writes that may be sent now."""
        allowed = []
        for write in writes:
            limit = {"longest_s": _EMPTIED_PAUSE_S} if _restores_addresses(write) else {}
            wait_s = self._writes.wait_s(*_describe(write), now, **limit)
            if wait_s and not write.service.reassigned:
                self.waits_s.append(wait_s)
            else:
                allowed.append(write)
        return allowed

    def note(self, write: StatusWrite, now: float) -> Event | None:
        """Record a successful write. Return a warning Event if it starts a backoff."""
        service = write.service
        # Each `kubectl carp reassign` replaces our condition and may lead to the same write again.
        # Such a repetition is not a conflict with another controller.
        if service.reassigned or not self._writes.note(*_describe(write), now):
            return None
        note = _EMPTIED_NOTE if _restores_addresses(write) else undone_note(_undone_part(write))
        return service_event(service, EventReason.WRITE_UNDONE, note)


def _restores_addresses(write: StatusWrite) -> bool:
    return isinstance(write, ServiceWrite) and bool(write.addresses) and not write.service.addresses


def _describe(write: StatusWrite) -> tuple[Hashable, object]:
    """Return the target and the content of a write, so that repeated writes compare equal.

    The timestamp is left out, because it is new whenever the condition was removed.
    """
    condition = write.condition and structs.replace(write.condition, last_transition_time="")
    address_fields = (write.addresses, write.last_text) if isinstance(write, ServiceWrite) else ()
    grant = write.grant_condition if isinstance(write, EgressWrite) else None
    kind: type = type(write)
    target = write.service.key, write.service.uid, kind
    return target, (condition, grant and grant.message, address_fields)


def _undone_part(write: StatusWrite) -> str:
    if isinstance(write, SpreadWrite):
        return f"the condition {SPREAD_CONDITION}"
    if isinstance(write, EgressWrite):
        return f"the condition {EGRESS_CONDITION}"
    if isinstance(write, UnservedWrite):
        return f"the condition {UNSERVED_CONDITION}"
    if write.last_text != write.service.last_text:
        return f"the annotation {LAST_ADDRESSES_ANNOTATION}"
    return "the status of this Service"
