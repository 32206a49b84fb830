"""Exponential backoff for retries. It only computes delays, and the caller does the waiting."""

import os


def jittered(seconds: float) -> float:
    """Return a random delay between half of ``seconds`` and ``seconds``.

    The jitter keeps the nodes of a large cluster from all retrying at the same moment.
    """
    return seconds * (0.5 + int.from_bytes(os.urandom(2)) / 131_072)


class Backoff:
    """A retry delay that starts at ``first_s`` and doubles up to ``longest_s``."""

    def __init__(self, first_s: float, longest_s: float, *, jitter: bool = True) -> None:
        self._jitter = jitter
        self._first_s = first_s
        self._longest_s = longest_s
        self._next_s = first_s

    def next_s(self, *, longest_s: float | None = None) -> float:
        """Return the seconds to wait before the next attempt, and double the delay.

        ``longest_s`` is a lower cap for a kind of failure that should be retried sooner. Another
        kind of failure then begins near that cap, and not at the longest delay.
        """
        wait_s = min(self._next_s, self._longest_s if longest_s is None else longest_s)
        self._next_s = min(2 * wait_s, self._longest_s)
        return jittered(wait_s) if self._jitter else wait_s

    def reset(self) -> None:
        """Return to the initial delay. Call this after an attempt has succeeded."""
        self._next_s = self._first_s
