"""Decides when a backup has to refrain from preempting, that is, from replacing a working master.

``election.py`` decides whether the backup is the better member. This module tracks the reasons why
a better member should still wait, such as a handover that the user has just requested.
"""

__all__ = ["FORCED_S", "PROVISIONAL_S", "PreemptionHoldOff", "Suspension"]

from dataclasses import dataclass, field
from enum import Enum

from .config import Preemption
from .damping import Damping
from .effects import Reason
from .election import DEMOTED_ADVSKEW, Rank
from .fitness import Fitness
from .sync_group import APART_DEMOTION, UNABLE_DEMOTION

PROVISIONAL_S = 300.0
"""For how long a master is provisional if it found no other master when it started.

A provisional master may have been cut off at its start, so it loses to an established master.
"""
FORCED_S = 30.0
"""After a forced or prepared handover, the successor has this long to become able to serve.

That is three default periods of a health check.
"""
_UNSETTLED_S = 30.0
"""If the master falls silent this soon after our link came up, our own network may be the cause.

Bonded interfaces and some switches briefly stop forwarding after a link comes up.
"""
_SILENT_MASTER_REASONS = (Reason.MASTER_TIMED_OUT, Reason.MASTER_HOST_DEAD)
_HEALTHY_S = 30.0
"""A better backup takes over from a provisional master after it has been healthy for this long."""
_MIN_BACKOFF_S = 60.0
_MAX_BACKOFF_S = 480.0
"""After the kernel has refused the addresses, the member waits before it preempts again.

The wait doubles with each further failure, between these bounds.
"""
_ANY_DEMOTION = 255
"""Larger than any demotion that an advert can carry."""


class Suspension(Enum):
    """Why a member does not preempt, although its configuration may allow it."""

    HANDOVER = "handover"
    """It handed the addresses over on request.

    This lasts until the user runs ``carp-sidecar undemote``, or until the member is master again.
    """
    ADDRESS_FAILED = "address-failed"
    """The kernel refused the addresses a short time ago."""
    DELAY = "delay"
    """It started, or its rank changed, less than ``preemption.delay`` ago."""
    OVERLOAD = "overload"
    """A health check has timed out on one master after another."""


@dataclass(slots=True)
class PreemptionHoldOff:
    """The conditions and timers that keep one member from preempting."""

    handed_over: bool = False
    """Whether this member has handed the addresses over on request."""
    successor_demotion: int = 0
    """The lowest demotion of the successor since the handover.

    A demotion up to this amount is no reason to take the addresses back.
    """
    refused_until: float = 0.0
    """The end of the back-off after the kernel refused the addresses."""
    up_since: float = 0.0
    """When the member started, or when its link came up."""
    steady_since: float = 0.0
    """When the member came up, or when its configuration or its demotion last changed."""
    waits_for_first: bool = False
    """Whether another host is master of the first group of this group's sync group.

    Groups of a sync group stay on one host, so this member would soon have to give the addresses
    back.
    """
    _refused_s: float = 0.0
    """The length of the last back-off."""
    patient_until: float = 0.0
    """Until this time the member does not preempt, because the master may still change its MAC.

    This member has to know the final MAC before it takes over.
    """
    forced_until: float = 0.0
    """Until this time the successor keeps the addresses even if it cannot serve yet."""
    _is_successor_demoted: bool = False
    _successor: tuple[str, int] | None = None
    """The IP address of a carp(4) successor, and the lowest advskew that it has sent."""
    damping: Damping = field(default_factory=Damping)

    def refused(self, now: float) -> None:
        """Start or extend the back-off, because the kernel has refused the addresses."""
        again = now - self.refused_until < self._refused_s
        self._refused_s = min(2 * self._refused_s, _MAX_BACKOFF_S) if again else _MIN_BACKOFF_S
        self.refused_until = now + self._refused_s

    def succeeded_by(self, demotion: int, *, is_synced: bool) -> None:
        """Record the demotion of the member that has taken over.

        That demotion is tolerated from now on, unless it shows that the successor cannot serve all
        groups of its sync group. ``is_synced`` says whether the group belongs to a sync group.
        """
        is_accepted = self.handed_over and not (is_synced and demotion >= UNABLE_DEMOTION)
        self.successor_demotion = demotion if is_accepted else 0

    def master_advertised(self, source: str, rank: Rank, now: float) -> None:
        """Record an advert of the master.

        A handover accepts the successor in the condition that it had at the time. A problem that
        the successor develops later counts as if there had been no handover.
        """
        self.successor_demotion = min(self.successor_demotion, rank.demotion)
        if rank.fitness is Fitness.ABLE:
            self.forced_until = 0.0
        if not rank.sender_id and self.handed_over and now >= self.forced_until:
            self._evaluate_carp_successor(source, rank)

    def _evaluate_carp_successor(self, source: str, rank: Rank) -> None:
        """End the hold-off if a carp(4) successor turns out to be demoted.

        A carp(4) backup cannot be asked before the handover whether it can serve.
        """
        self.successor_demotion = 0
        # Most CARP implementations show a demotion only as a higher advskew, and only preemption
        # acts on that.
        successor, advskew = self._successor or (source, rank.advskew)
        has_risen = successor == source and rank.advskew > advskew
        self._is_successor_demoted = rank.advskew == DEMOTED_ADVSKEW
        if has_risen:
            self.became_master()
        else:
            self._successor = source, rank.advskew

    def became_master(self) -> None:
        """Forget the last handover, because the successor is no longer master."""
        self.handed_over = False
        self.successor_demotion = 0
        self.forced_until = 0.0
        self._successor = None
        self._is_successor_demoted = False

    def doubtful_until(self, reason: Reason, now: float) -> float:
        """Return until when a member that takes over for this reason is provisional, or 0.

        If the old master fell silent just after our link came up, it may be our own network that
        has paused.
        """
        if reason in _SILENT_MASTER_REASONS and now - self.up_since < _UNSETTLED_S:
            return self.up_since + PROVISIONAL_S
        return 0.0

    def lift(self) -> None:
        """Let the member preempt as configured again, at the user's request."""
        self.became_master()
        self.refused_until = 0.0
        self.damping.no_preemption_until = 0.0

    def suspension(self, delay_s: float, now: float) -> Suspension | None:
        """Return why preemption is suspended, or None if it is not."""
        if self.handed_over and not self._is_successor_demoted:
            return Suspension.HANDOVER
        if now < self.refused_until:
            return Suspension.ADDRESS_FAILED
        if now < self.damping.no_preemption_until:
            return Suspension.OVERLOAD
        return Suspension.DELAY if now < self.steady_since + delay_s else None

    def may_preempt(
        self, config: Preemption, provisional_master: bool, healthy_s: float, now: float
    ) -> bool:
        """Return whether this member may replace a worse master now.

        ``healthy_s`` is how long the member has been a backup without a demotion. A provisional
        master may be replaced even if preemption is switched off.
        """
        if self.waits_for_first or now < self.patient_until or self.suspension(config.delay_s, now):
            return False
        return config.enabled or (
            provisional_master and min(healthy_s, now - self.steady_since) >= _HEALTHY_S
        )

    def may_correct(self, vacant_since: float, now: float) -> bool:
        """Return whether this member may take over from a worse one that was quicker.

        This member would have won had it been on time, so earlier handovers and the preemption
        settings are ignored. That does not apply if the member has started or changed its rank
        since ``vacant_since``, the time at which the old master left.
        """
        if self.waits_for_first or now < max(self.patient_until, self.refused_until):
            return False
        return self.steady_since <= vacant_since

    def overlooks_fitness(self, now: float) -> bool:
        """Return whether a master that is less able to serve keeps the addresses for now.

        This is the case after a forced handover, and while this member's kernel refuses the
        addresses, since this member would serve no better.
        """
        return now < max(self.forced_until, self.refused_until)

    def tolerated_demotion(self, own: int, now: float) -> int:
        """Return the highest demotion with which a master keeps the addresses.

        ``own`` is the demotion of this member.
        """
        if now < self.refused_until:
            return _ANY_DEMOTION
        # A master that is demoted only because another host has the first group of the sync group
        # must hand over to that host, and not to a third one.
        return max(self.successor_demotion, own + APART_DEMOTION if self.waits_for_first else 0)
