"""Keeps a member with a hook from preempting until its carrier has stayed up for a while.

Each takeover lets a hook start the service. Without this wait, a preferred host with a bad cable
would restart the service whenever its carrier is back.

    the member has lost its carrier      it preempts once the carrier has been back for
    once                                 4 s, about as long as keepalived listens
    again during that wait               60 s

A longer ``preemption.delay`` applies instead. The wait never keeps a member from replacing a master
that is dead, leaves or is demoted.

One exception makes a single blink cheap. If the carrier had settled before, and is back before any
backup has taken over, a master without a delay *resumes* (``absence.py``). That starts the service
once instead of twice. Nobody can know by then that more losses will follow, so a carrier that flaps
causes one more start than it would otherwise.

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
    """Whether this host has one of the groups, or resumes it. The others must not stay behind."""


class CarrierSettling:
    """Remembers the last loss of a member's carrier."""

    def __init__(self) -> None:
        self._is_lost = False
        self._is_flapping = False
        self._back_at = -math.inf

    def observe(self, now: float, *, is_lost: bool) -> None:
        """Record whether the member lacks a carrier now."""
        if is_lost and not self._is_lost:
            self._is_flapping = now < self._back_at + self._settle_s
        elif self._is_lost and not is_lost:
            self._back_at = now
        self._is_lost = is_lost

    def may_resume(self, shared: SharedPreemption) -> bool:
        """Return whether a former master that no backup has replaced yet may take over again."""
        has_to_wait = shared.settings.delay_s or self._is_flapping
        return shared.settings.enabled and (shared.has_master or not has_to_wait)

    def preempts_from(self, shared: SharedPreemption) -> float:
        """Return the time from which the member may preempt."""
        if shared.has_master:
            return -math.inf
        return self._back_at + max(self._settle_s, shared.settings.delay_s)

    @property
    def _settle_s(self) -> float:
        return _FLAPPING_SETTLE_S if self._is_flapping else _SETTLE_S
