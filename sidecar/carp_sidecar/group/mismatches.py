"""Finds out why another host has other digests than this member, in the pauses between more urgent work."""

__all__ = ["MismatchAnalyzer"]

import logging
from collections.abc import Iterator
from itertools import islice

from carp_protocol.compatible import ROLLOUT_S
from carp_protocol.messages import Origin
from carp_protocol.mismatch import has_two_digests, search_untrusted
from carp_sidecar.group.state import GroupState

_PAUSE_S = 10.0
"""Anybody can send adverts with a wrong digest, so only one is examined in this time."""
_SHOWN_S = 2.5 * _PAUSE_S
_GUESSES_AT_ONCE = 8


class MismatchAnalyzer:
    """Examines one advert at a time."""

    def __init__(self, group: GroupState) -> None:
        self._group = group
        self._continue = group.breaker.around(self._guess)
        self._search: Iterator[str] | None = None
        self._rejected = 0
        self._next_at = self._shown_until = self._rollout_until = 0.0
        self._cause = ""

    def warning(self, now: float) -> str:
        """The cause that was found last, a sentence; empty if there is none any more."""
        return self._cause if now < self._shown_until else ""

    def packet_received(self, payload: bytes, origin: Origin) -> None:
        """Call this after the engine has judged the packet."""
        group = self._group
        rejected_before, self._rejected = self._rejected, group.statistics.rejected["bad-digest"]
        has_bad_digest = self._rejected > rejected_before
        # An advert that we accept can still have another form of the digest, or the former list of addresses.
        may_differ = group.now() < self._rollout_until or has_two_digests(group.config)
        if not has_bad_digest and (origin.own_address or not may_differ):
            return
        if self._search is None and group.now() >= self._next_at:
            self._next_at = group.now() + _PAUSE_S
            self._search = search_untrusted(
                group.config, payload, origin, is_accepted=not has_bad_digest
            )
            group.services.idle_queue.call(self._continue)

    def forget(self) -> None:
        """The group has other settings now."""
        self._search, self._next_at, self._shown_until = None, 0.0, 0.0
        if self._group.engine.strict is None:
            self._rollout_until = self._group.now() + ROLLOUT_S

    def _guess(self) -> None:
        results = list(islice(self._search or (), _GUESSES_AT_ONCE))
        cause = next(filter(None, results), "")
        if results and not cause:
            self._group.services.idle_queue.call(self._continue)
            return
        self._search = None
        if cause:
            now = self._group.now()
            if cause != self.warning(now):
                self._group.log(logging.WARNING, cause)
            self._cause, self._shown_until = cause, now + _SHOWN_S
