"""Decides from the probes for which of its blocks the replies reach this node. No IO."""

from collections.abc import Iterable

from carp_detour.egress.plan import Source

PATIENCE_S = 10.0
"""How long the probes of a source may go unanswered.

This is much longer than a failover, in which a new connection should wait for the next master
instead of leaving with the wrong address.
"""
ANSWER_LIFETIME_S = 2.0
"""How long the kernel remembers that a probe has returned."""
_INTERVAL_S = 1.0
_FIRST_INTERVAL_S = 0.1


class Proofs:
    """One round of answered probes proves a source, and ``PATIENCE_S`` without one ends the proof.

    ``proven`` are the sources that the previous process has proven, so a restart changes nothing.
    """

    def __init__(self, proven: Iterable[Source] = ()) -> None:
        self.proven = frozenset(proven)
        self.failed = frozenset[Source]()
        self._silent_s: dict[Source, float] = {}
        self._stepped_at = 0.0

    def step(self, needed: set[Source], answered: frozenset[Source], now: float) -> None:
        """Record which of the ``needed`` sources have been answered lately."""
        # A late step shows no silence, because the answers may have expired before it read them.
        gap_s = now - self._stepped_at
        elapsed_s = min(gap_s, _INTERVAL_S) if gap_s < ANSWER_LIFETIME_S else 0.0
        self._stepped_at = now
        self._silent_s = {
            source: self._silent_s[source] + elapsed_s if source in self._silent_s else 0.0
            for source in needed - answered
        }
        self.failed = frozenset(
            source for source, silent_s in self._silent_s.items() if silent_s >= PATIENCE_S
        )
        self.proven = self.proven.union(answered).intersection(needed) - self.failed

    @property
    def interval_s(self) -> float:
        """The time until the next probes. It is short while new pods wait for their address."""
        is_undecided = self._silent_s.keys() - self.proven - self.failed
        return _FIRST_INTERVAL_S if is_undecided else _INTERVAL_S
