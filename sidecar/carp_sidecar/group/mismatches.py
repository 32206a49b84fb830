"""Explains why the adverts of another host have a different digest (HMAC) than this member expects.

A digest depends on the key and on settings such as the list of addresses. ``carp_protocol`` tries
likely variations of our settings until one produces the advert's digest. That search is slow, so
this module runs it in small steps when the event loop is idle, and keeps the result as a warning
for the status.
"""

import logging
from collections.abc import Iterator
from itertools import islice

from carp_protocol.packets.compatible import ROLLOUT_S
from carp_protocol.packets.messages import Origin
from carp_protocol.packets.mismatch import has_two_digests, search_untrusted
from carp_sidecar.group.state import GroupState

_SEARCH_INTERVAL_S = 10.0
"""The minimum time between two searches. Anybody can send adverts with a wrong digest."""
_WARNING_LIFETIME_S = 2.5 * _SEARCH_INTERVAL_S
_GUESSES_PER_STEP = 8


class MismatchAnalyzer:
    """Searches for the cause of a digest mismatch in one group, for one advert at a time."""

    def __init__(self, group: GroupState) -> None:
        self._group = group
        self._next_step = group.breaker.around(self._search_step)
        self._search: Iterator[str] | None = None
        self._bad_digests = 0
        self._next_search_at = 0.0
        self._shown_until = 0.0
        self._rollout_until = 0.0
        """Until when other hosts may still use the previous configuration."""
        self._cause = ""

    def warning(self, now: float) -> str:
        """Return a message with the cause that was found last, or "" if there is no recent one."""
        return self._cause if now < self._shown_until else ""

    def packet_received(self, payload: bytes, origin: Origin) -> None:
        """Start a search if this packet needs one. Call this after the election has seen it."""
        group = self._group
        rejected_before = self._bad_digests
        self._bad_digests = group.statistics.rejected["bad-digest"]
        has_bad_digest = self._bad_digests > rejected_before
        # Even an accepted advert may use another form of the digest, or the previous list of
        # addresses.
        may_differ = group.now() < self._rollout_until or has_two_digests(group.config)
        if not has_bad_digest and (origin.own_address or not may_differ):
            return
        if self._search is None and group.now() >= self._next_search_at:
            self._next_search_at = group.now() + _SEARCH_INTERVAL_S
            self._search = search_untrusted(
                group.config, payload, origin, is_accepted=not has_bad_digest
            )
            group.services.idle_queue.call(self._next_step)

    def forget(self) -> None:
        """Discard the search and its result, because the group's configuration has changed."""
        self._search = None
        self._next_search_at = 0.0
        self._shown_until = 0.0
        if self._group.engine.strict is None:
            self._rollout_until = self._group.now() + ROLLOUT_S

    def _search_step(self) -> None:
        results = list(islice(self._search or (), _GUESSES_PER_STEP))
        cause = next(filter(None, results), "")
        if results and not cause:
            self._group.services.idle_queue.call(self._next_step)
            return
        self._search = None
        if cause:
            now = self._group.now()
            if cause != self.warning(now):
                self._group.log(logging.WARNING, cause)
            self._cause = cause
            self._shown_until = now + _WARNING_LIFETIME_S
