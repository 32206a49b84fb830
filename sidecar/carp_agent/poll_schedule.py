"""When to ask the sidecar for its status: soon after a change, and seldom without one. No IO.

A status of 255 groups takes the sidecar 40 ms (measured). So the longer an answer takes, the longer we wait for the end of a burst of
changes, and the less often we ask without a change.
"""

__all__ = ["PollSchedule", "RateLimiter"]

import math

_BURST, _EVERY_S = 3.0, 1.0
"""Three at once, because a handover is three changes within milliseconds, and then one a second."""
_QUIET_S, _LOUD_S = 0.05, 0.25
"""Longest wait for the end of a burst: seconds after its last change, and after its first."""
_SETTLE_S = 0.5
"""Seconds after a change until we ask again, because the kernel gets addresses a moment after a transition."""
_POLL_S, _LONGEST_POLL_S = 10.0, 30.0
"""Seconds between two questions without a change. Some fields change without an event, such as warnings."""
_SHARE = 500.0
"""Polling takes at most one part in this number of the sidecar's time."""


class RateLimiter:
    """A bucket of tokens: ``take`` takes one and returns 0, or returns the seconds until there is one."""

    def __init__(self, burst: float = _BURST, every_s: float = _EVERY_S) -> None:
        self._burst = burst
        self._every_s = every_s
        self._tokens = burst
        self._at = 0.0

    def take(self, now: float) -> float:
        """Seconds to wait; 0 if it may be done now, which is counted."""
        self._tokens = min(self._burst, self._tokens + max(0.0, now - self._at) / self._every_s)
        self._at = now
        if self._tokens >= 1.0:
            self._tokens -= 1.0
            return 0.0
        return (1.0 - self._tokens) * self._every_s


class PollSchedule:
    """Of one connection, which begins with a status."""

    def __init__(self, limiter: RateLimiter) -> None:
        self._limiter = limiter
        self._took_s = 0.0
        self._first_change: float | None = None
        self._last_change = 0.0
        self._look_at = math.inf

    def changed(self, now: float) -> None:
        """The sidecar has reported a change."""
        if self._first_change is None:
            self._first_change = now
        self._last_change = now

    def answered(self, now: float, took_s: float) -> None:
        """A status has arrived. It includes all changes that were reported before it."""
        settling = self._first_change is not None
        self._took_s = took_s
        self._first_change = None
        self._look_at = now + (
            _SETTLE_S if settling else min(max(_POLL_S, _SHARE * took_s), _LONGEST_POLL_S)
        )

    def ask_by(self, due: float) -> None:
        """The status will have changed by then, without an event."""
        self._look_at = min(self._look_at, due)

    def wait_s(self, now: float) -> float:
        """Seconds until the next question; 0: ask now, which is counted."""
        due = self._look_at
        if self._first_change is not None:
            quiet_at = self._last_change + min(self._took_s, _QUIET_S)
            due = min(due, quiet_at, self._first_change + _LOUD_S)
        return due - now if due > now else self._limiter.take(now)
