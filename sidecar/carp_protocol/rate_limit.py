"""Token buckets, mainly to limit the replies that received packets can trigger."""

from collections.abc import Hashable

_MAX_BUCKETS = 256
"""How many keys have their own bucket. A group has a few members, and each needs a few keys."""


class TokenBucket:
    """Allows ``rate_per_s`` actions per second on average, and ``burst`` actions at once.

    ``gap_s`` is the minimum time between two actions, even within a burst.
    """

    def __init__(self, rate_per_s: float, burst: int, gap_s: float = 0.0) -> None:
        self._rate_per_s = rate_per_s
        self._burst = burst
        self._gap_s = gap_s
        self._tokens = float(burst)
        self._refilled_at: float | None = None
        self._taken_at: float | None = None

    def take(self, now: float) -> bool:
        """Return whether an action is allowed now, and count it if so."""
        if self._refilled_at is not None:
            self._tokens = min(
                self._burst, self._tokens + (now - self._refilled_at) * self._rate_per_s
            )
        self._refilled_at = now
        if self._tokens < 1 or (self._taken_at is not None and now - self._taken_at < self._gap_s):
            return False
        self._tokens -= 1
        self._taken_at = now
        return True


class KeyedTokenBucket:
    """One token bucket for each key, so that a flood under one key does not starve the others.

    If there are too many keys, the least recently used one is dropped.
    """

    def __init__(self, rate_per_s: float, burst: int, gap_s: float = 0.0) -> None:
        self._rate_per_s = rate_per_s
        self._burst = burst
        self._gap_s = gap_s
        self._buckets: dict[Hashable, TokenBucket] = {}

    def take(self, name: Hashable, now: float) -> bool:
        """Return whether an action is allowed now for the key ``name``, and count it if so."""
        bucket = self._buckets.pop(name, None)
        if bucket is None:
            bucket = TokenBucket(self._rate_per_s, self._burst, self._gap_s)
        if len(self._buckets) >= _MAX_BUCKETS:
            del self._buckets[next(iter(self._buckets))]
        self._buckets[name] = bucket
        return bucket.take(now)
