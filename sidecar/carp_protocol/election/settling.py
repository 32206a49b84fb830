"""Keeps a member with a hook from preempting until its carrier has stayed up for a while.

Each takeover lets a hook start the service. Without this wait, a preferred host with a bad cable
would restart the service whenever its carrier is back.

    the member has lost its carrier                   it preempts after the carrier is back
    once, for a *blink* that connections survive      at once
    once, for longer                                  4 s later, much like keepalived
    again within 4 s, or during the minute below      60 s later

A longer ``preemption.delay`` applies instead. The wait never keeps a member from replacing a master
that is dead, leaves or is demoted.

A master that need not wait, and that no backup has replaced yet, *resumes* (``absence.py``). That
starts the service once instead of twice. It cannot know by then whether more losses will follow,
so a flapping carrier pays for its first blink. Single blinks are far more common.

The groups of a sync group decide alike, because each of them sees the lost carriers of the others
as its fitness ``UNREACHABLE``, and all use the strictest of their settings.
"""

import math
from typing import NamedTuple

from carp_protocol.settings.config import Preemption

_SETTLE_S = 4.0
_FLAPPING_SETTLE_S = 60.0


class SharedPreemption(NamedTuple):
    """What a group knows of its whole sync group on this host."""

    settings: Preemption
    """Preemption is enabled if it is in all groups, and has the longest of their delays."""
    has_master: bool = False
    """Whether this host is master of one of the groups, so that the others must not stay behind."""


class CarrierSettling:
    """Remembers the last loss of a member's carrier."""

    def __init__(self) -> None:
        self._lost_at: float | None = None
        self._back_at = -math.inf
        self._is_flapping = False
        self._wait_s = 0.0

    def observe(self, now: float, blink_s: float, *, is_lost: bool) -> None:
        """Record whether the member lacks a carrier now. A blink lasts up to ``blink_s``."""
        if is_lost and self._lost_at is None:
            self._lost_at = now
            self._is_flapping = now - self._back_at < max(self._wait_s, _SETTLE_S)
        elif not is_lost and self._lost_at is not None:
            if self._is_flapping:
                self._wait_s = _FLAPPING_SETTLE_S
            else:
                self._wait_s = _SETTLE_S if now - self._lost_at > blink_s else 0.0
            self._lost_at = None
            self._back_at = now

    def may_resume(self, shared: SharedPreemption) -> bool:
        """Return whether a former master that no backup has replaced yet may take over again."""
        has_to_wait = shared.settings.delay_s or self._is_flapping
        return shared.settings.enabled and (shared.has_master or not has_to_wait)

    def preempts_from(self, shared: SharedPreemption) -> float:
        """Return the time from which the member may preempt."""
        if shared.has_master:
            return -math.inf
        return self._back_at + max(self._wait_s, shared.settings.delay_s)
