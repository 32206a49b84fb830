"""Decides from the egress probes which blocks of source ports get their replies. No IO."""

from collections.abc import Iterable

from carp_detour.egress.plan import Source

PATIENCE_S = 10.0
"""How long the probes of a block of source ports may go unanswered before it is no longer used.

This is much longer than a failover, in which a new connection should wait for the next master
instead of being refused.
"""
ANSWER_LIFETIME_S = 2.0
"""How long the kernel remembers that a probe has returned."""
_INTERVAL_S = 1.0
_FIRST_INTERVAL_S = 0.1


class Proofs:
    """Tracks which blocks of source ports are *proven*, which means that replies reach this node.

    A block is proven as soon as one set of its probes has returned. It has *failed* after
    ``PATIENCE_S`` without an answer. The argument ``proven`` has the blocks that the previous
    process has proven, so that a restart changes nothing.
    """

    def __init__(self, proven: Iterable[Source] = ()) -> None:
        self.proven = frozenset(proven)
        self.failed = frozenset[Source]()
        self._silent_s: dict[Source, float] = {}
        self._stepped_at = 0.0

    def step(self, needed: set[Source], answered: frozenset[Source], now: float) -> None:
        """Update ``proven`` and ``failed`` from the blocks whose probes were ``answered`` lately.

        ``needed`` are all blocks that are being probed.
        """
        # The time before a late call does not count as silence, because answers may have expired in
        # the kernel before they were read.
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
