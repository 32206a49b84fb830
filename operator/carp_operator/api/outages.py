"""That clients get no answer, as ``status.unserved`` of a CarpGroup and a condition of a Service record it."""

__all__ = ["MAX_OUTAGES", "Outage", "outage_of", "read_outages", "read_unserved"]

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from .conditions import storable_text
from .names import UNSERVED_CONDITION

MAX_OUTAGES = 128
"""Of one group, which has up to 32 addresses. Services may share them."""


@dataclass(frozen=True, slots=True)
class Outage:
    """One entry of ``status.unserved``."""

    reason: str
    message: str
    """With the remedy."""
    service: str = ""
    """As namespace/name. Empty: all addresses of the group."""

    def entry(self) -> dict[str, str]:
        return {"reason": str(self.reason), "message": storable_text(self.message)} | (
            {"service": self.service} if self.service else {}
        )


def read_outages(status: Mapping[str, Any]) -> list[Outage]:
    """Those in the status of a group."""
    return [
        Outage(one.get("reason", ""), one.get("message", ""), one.get("service", ""))
        for one in status.get("unserved") or ()
    ]


def outage_of(service: str, outages: Iterable[Outage]) -> Outage | None:
    """The first of a group's outages that concerns one of its Services."""
    return next((outage for outage in outages if outage.service in ("", service)), None)


def read_unserved(service: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """The condition in a Service of the API server, if it has it."""
    conditions = (service.get("status") or {}).get("conditions") or ()
    return next((one for one in conditions if one.get("type") == UNSERVED_CONDITION), None)
