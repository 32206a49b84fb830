"""What one group has sent, received and noticed since its sidecar started. The status and the metrics show it."""

__all__ = ["Sighting", "Statistics"]

import time
from collections import Counter
from dataclasses import dataclass, field
from typing import NamedTuple

_SIGHTING_S = 60.0


class Sighting(NamedTuple):
    """Another host that disturbs the group. The status names it for a minute after it was last seen."""

    host: str
    since: float
    """Seconds since the epoch."""
    seen_at: float
    """Time of the event loop."""

    def is_recent(self, now: float) -> bool:
        return now - self.seen_at < _SIGHTING_S


@dataclass(slots=True)
class Statistics:
    """``sent`` and ``received`` count adverts, and ``rejected`` and ``transitions`` by reason."""

    sent: int = 0
    received: int = 0
    rejected: Counter[str] = field(default_factory=Counter)
    transitions: Counter[str] = field(default_factory=Counter)
    split_brains: int = 0
    address_conflicts: int = 0
    wrong_key: Sighting | None = None
    """The host that last sent an advert signed with another key."""
    other_owner: Sighting | None = None
    """The host without adverts that last answered for an address of the group, by its MAC."""

    def reject(self, reason: str, source: str, now: float) -> None:
        """An advert from ``source`` was rejected."""
        self.rejected[reason] += 1
        if reason == "bad-digest":
            self.wrong_key = _sighting(self.wrong_key, source, now)

    def conflict(self, mac: str, now: float) -> None:
        """Another host answered for an address."""
        self.address_conflicts += 1
        self.other_owner = _sighting(self.other_owner, mac, now)


def _sighting(before: Sighting | None, host: str, now: float) -> Sighting:
    stays = before and before.host == host and before.is_recent(now)
    return Sighting(host, before.since if before and stays else time.time(), now)
