"""The counters of one CARP group since the daemon started. The status and the metrics show them."""

import time
from collections import Counter, deque
from dataclasses import dataclass, field
from typing import NamedTuple

_RECENT_S = 60.0
"""How long the status shows an interfering host after it was last seen."""


class Sighting(NamedTuple):
    """A record of another host that interferes with the group.

    The status shows it for a minute after the host was last seen.
    """

    host: str
    """The IP address or the MAC of the host."""
    since: float
    """When the host was first seen, as Unix time."""
    seen_at: float
    """When the host was last seen, as the time of the event loop."""

    def is_recent(self, now: float) -> bool:
        """Return whether the status should still show this host."""
        return now - self.seen_at < _RECENT_S


@dataclass(slots=True)
class Statistics:
    """The counters of one group.

    ``sent`` and ``received`` count adverts. ``rejected`` and ``transitions`` count by reason code.
    """

    sent: int = 0
    received: int = 0
    rejected: Counter[str] = field(default_factory=Counter)
    transitions: Counter[str] = field(default_factory=Counter)
    split_brains: int = 0
    address_conflicts: int = 0
    wrong_key: Sighting | None = None
    """The last host that sent an advert signed with a different key."""
    other_owner: Sighting | None = None
    """The MAC of the last host that answered for a virtual IP without sending adverts."""
    master_changes: deque[tuple[str, float]] = field(default_factory=lambda: deque(maxlen=3))
    """The last masters that this backup has begun to follow, each with the time."""

    def rivals(self, since: float) -> frozenset[str]:
        """Return the two masters that this backup has heard in turn since then, or none."""
        match [source for source, at in self.master_changes if at >= since]:
            case [first, second, third] if first == third != second:
                return frozenset({first, second})
        return frozenset()

    def reject(self, reason: str, source: str, now: float) -> None:
        """Count a rejected advert from ``source``."""
        self.rejected[reason] += 1
        if reason == "bad-digest":
            self.wrong_key = _update_sighting(self.wrong_key, source, now)

    def conflict(self, mac: str, now: float) -> None:
        """Count that the host with this MAC has answered for a virtual IP."""
        self.address_conflicts += 1
        self.other_owner = _update_sighting(self.other_owner, mac, now)


def _update_sighting(previous: Sighting | None, host: str, now: float) -> Sighting:
    if previous and previous.host == host and previous.is_recent(now):
        return previous._replace(seen_at=now)
    return Sighting(host, time.time(), seen_at=now)
