"""Decides when the agent polls the sidecar for its status.

The agent polls soon after the sidecar announces a change, and rarely otherwise. This module does no
IO.

Building the status of 255 groups takes the sidecar 40 ms (measured), during which it runs no
elections. So the slower the response, the longer we wait for a burst of changes to end, and the
less often we poll while nothing changes.
"""

import math

_BURST = 3.0
_EVERY_S = 1.0
"""The rate limit: three polls at once, and then one a second.

A planned move of a group's addresses causes three changes in quick succession.
"""
_PROBE_RESULTS = ("probed", "address-in-use")
"""The events that allow another burst, because a Service waits for them.

A new group has used up the burst by then.
"""
_REFILL_FACTOR = 25.0
"""Those bursts are this multiple of the time apart that the last poll took."""
_STOPPING_EVERY_S = 0.2
"""The rate limit while the pod stops. A sidecar that parks addresses says so for only 0.5 s."""
_DEBOUNCE_S = 0.05
"""The longest wait after the latest change of a burst."""
_MAX_DEBOUNCE_S = 0.25
"""The longest wait after the first change of a burst."""
_SETTLE_S = 0.5
"""The delay of a second poll after a change.

The first poll may miss the addresses, which are added only after the state transition.
"""
_POLL_S = 10.0
_LONGEST_POLL_S = 30.0
"""The range of the idle polling interval.

Some fields, such as warnings, change without an event.
"""
_PAUSE_FACTOR = 500.0
"""Within that range, the interval is this multiple of the time that the last poll took."""


class RateLimiter:
    """A token bucket that holds ``burst`` tokens and gains one every ``every_s`` seconds."""

    def __init__(self, burst: float = _BURST, every_s: float = _EVERY_S) -> None:
        self._burst = burst
        self._every_s = every_s
        self._tokens = burst
        self._refilled_at = 0.0

    def hurry(self) -> None:
        """Gain tokens at the higher rate of a stopping pod from now on."""
        self._every_s = _STOPPING_EVERY_S

    def refill(self) -> None:
        """Allow a full burst."""
        self._tokens = self._burst

    def take(self, now: float) -> float:
        """Take a token and return 0, or return the seconds until one is available."""
        self._tokens = min(
            self._burst, self._tokens + max(0.0, now - self._refilled_at) / self._every_s
        )
        self._refilled_at = now
        if self._tokens >= 1.0:
            self._tokens -= 1.0
            return 0.0
        return (1.0 - self._tokens) * self._every_s


class PollSchedule:
    """The polling schedule of one control connection. It starts with the first status received."""

    def __init__(self, limiter: RateLimiter) -> None:
        self._limiter = limiter
        self._latency_s = 0.0
        self._first_change: float | None = None
        self._last_change = 0.0
        self._poll_at = math.inf
        self._next_refill_at = 0.0

    def changed(self, now: float, event: object = "") -> None:
        """Record that the sidecar has announced a change with this event."""
        if event in _PROBE_RESULTS and now >= self._next_refill_at:
            self._limiter.refill()
            self._next_refill_at = now + _REFILL_FACTOR * self._latency_s
        if self._first_change is None:
            self._first_change = now
        self._last_change = now

    def answered(self, now: float, took_s: float) -> None:
        """Record that a status has arrived. It covers all changes announced before it."""
        settling = self._first_change is not None
        self._latency_s = took_s
        self._first_change = None
        idle_interval_s = min(max(_POLL_S, _PAUSE_FACTOR * took_s), _LONGEST_POLL_S)
        self._poll_at = now + (_SETTLE_S if settling else idle_interval_s)

    def ask_by(self, due: float) -> None:
        """Poll no later than ``due``, because the status will change then without an event."""
        self._poll_at = min(self._poll_at, due)

    def wait_s(self, now: float) -> float:
        """Return the seconds until the next poll.

        A result of 0 means poll now, and uses a token.
        """
        due = self._poll_at
        if self._first_change is not None:
            quiet_at = self._last_change + min(self._latency_s, _DEBOUNCE_S)
            due = min(due, quiet_at, self._first_change + _MAX_DEBOUNCE_S)
        return due - now if due > now else self._limiter.take(now)
