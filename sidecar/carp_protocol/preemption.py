"""Whether a healthy backup may take the addresses from a master that works. ``election`` decides whether it is the better one."""

__all__ = ["FORCED_S", "PROVISIONAL_S", "PreemptionHoldOff", "Suspension"]

from dataclasses import dataclass
from enum import Enum

from .config import Preemption
from .effects import Reason
from .election import DEMOTED_ADVSKEW, Rank
from .fitness import Fitness
from .sync_group import APART_DEMOTION, UNABLE_DEMOTION

PROVISIONAL_S = 300.0
"""A master that has found no other one since it started, or since its link came up, is provisional for this long."""
FORCED_S = 30.0
"""After a forced or prepared handover, the successor has this long to become able to serve. That is three default periods of a check."""
_UNSETTLED_S = 30.0
"""If the master falls silent this soon after our link came up, our own network may be the cause: bonds and some switches pause then."""
_SILENCES = (Reason.MASTER_TIMED_OUT, Reason.MASTER_HOST_DEAD)
_HEALTHY_S = 30.0
"""A better backup takes over from a provisional master after it has been healthy for this long."""
_REFUSED_S, _LONGEST_REFUSED_S = 60.0, 480.0
"""After the kernel refused the addresses, the member waits before it preempts. The wait doubles while the kernel keeps refusing."""
_ANY_DEMOTION = 255
"""Larger than any demotion that an advert can carry."""


class Suspension(Enum):
    """Why a member does not preempt, although its configuration may allow it."""

    HANDOVER = "handover"
    """It handed the addresses over on request. This lasts until ``carp-sidecar undemote``, or until it is master again."""
    ADDRESS_FAILED = "address-failed"
    """The kernel refused the addresses a short time ago."""
    DELAY = "delay"
    """It started, or its rank changed, less than ``preemption.delay`` ago."""


@dataclass(slots=True)
class PreemptionHoldOff:
    """What keeps one member from preempting."""

    handed_over: bool = False
    successor_demotion: int = 0
    """The least that the successor was demoted since this member handed over to it. That much is no reason to take the addresses back."""
    refused_until: float = 0.0
    up_since: float = 0.0
    """When the member started, or when its link came up."""
    steady_since: float = 0.0
    """When the member came up, or when its configuration or its demotion last changed."""
    waits_for_first: bool = False
    """This host is not the master of the first group of the sync group, so it would have to give this group back soon."""
    _refused_s: float = 0.0
    patient_until: float = 0.0
    """Until then the master may still change its MAC, which this member has to know before it takes over."""
    forced_until: float = 0.0
    """Until then the successor keeps the addresses although it cannot serve yet."""
    _is_successor_demoted: bool = False
    _successor: tuple[str, int] | None = None
    """The address of a carp(4) successor, and the lowest advskew that it has sent."""

    def refused(self, now: float) -> None:
        """The kernel refused the addresses."""
        again = now - self.refused_until < self._refused_s
        self._refused_s = min(2 * self._refused_s, _LONGEST_REFUSED_S) if again else _REFUSED_S
        self.refused_until = now + self._refused_s

    def succeeded_by(self, demotion: int, *, is_synced: bool) -> None:
        """Another member has taken over. A successor that cannot serve all groups of a sync group does not keep this one."""
        is_accepted = self.handed_over and not (is_synced and demotion >= UNABLE_DEMOTION)
        self.successor_demotion = demotion if is_accepted else 0

    def master_advertised(self, source: str, rank: Rank, now: float) -> None:
        """A handover accepts the successor as it was. ReportProblem that it gets later counts as if there had been no handover."""
        self.successor_demotion = min(self.successor_demotion, rank.demotion)
        if rank.fitness is Fitness.ABLE:
            self.forced_until = 0.0
        if not rank.sender_id and self.handed_over and now >= self.forced_until:
            self._judge_carp_successor(source, rank)

    def _judge_carp_successor(self, source: str, rank: Rank) -> None:
        """No member can ask a carp(4) backup whether it can serve. So a demoted successor does not keep the addresses."""
        self.successor_demotion = 0
        # Most dialects show a demotion only as a higher advskew, and only preemption acts on that.
        successor, advskew = self._successor or (source, rank.advskew)
        has_risen = successor == source and rank.advskew > advskew
        self._is_successor_demoted = rank.advskew == DEMOTED_ADVSKEW
        if has_risen:
            self.became_master()
        else:
            self._successor = source, rank.advskew

    def became_master(self) -> None:
        """The former master is gone, and so is the reason to leave the addresses to it."""
        self.handed_over, self.successor_demotion = False, 0
        self.forced_until, self._successor, self._is_successor_demoted = 0.0, None, False

    def doubtful_until(self, reason: Reason, now: float) -> float:
        """Until when a new master is provisional because its own network may have paused, and not the master before it."""
        return (
            self.up_since + PROVISIONAL_S
            if reason in _SILENCES and now - self.up_since < _UNSETTLED_S
            else 0.0
        )

    def lift(self) -> None:
        """The user wants this member to preempt again as configured."""
        self.became_master()
        self.refused_until = 0.0

    def suspension(self, delay_s: float, now: float) -> Suspension | None:
        """What suspends preemption now; None: nothing does."""
        if self.handed_over and not self._is_successor_demoted:
            return Suspension.HANDOVER
        if now < self.refused_until:
            return Suspension.ADDRESS_FAILED
        return Suspension.DELAY if now < self.steady_since + delay_s else None

    def may_preempt(
        self, config: Preemption, provisional_master: bool, healthy_s: float, now: float
    ) -> bool:
        """``healthy_s``: for how long this member has been a backup that is not demoted."""
        if self.waits_for_first or now < self.patient_until or self.suspension(config.delay_s, now):
            return False
        return config.enabled or (
            provisional_master and min(healthy_s, now - self.steady_since) >= _HEALTHY_S
        )

    def may_correct(self, vacant_since: float, now: float) -> bool:
        """Return whether this member may take over from a worse one that was quicker.

        It would have won had it been on time, so handovers and the preemption settings do not
        count. A member that has started or changed since then would not have won.
        """
        if self.waits_for_first or now < max(self.patient_until, self.refused_until):
            return False
        return self.steady_since <= vacant_since

    def overlooks_fitness(self, now: float) -> bool:
        """Whether a master that is less fit keeps the addresses for now. A member whose kernel refuses them would serve no better."""
        return now < max(self.forced_until, self.refused_until)

    def tolerated_demotion(self, own: int, now: float) -> int:
        """A master that is demoted by no more than this keeps the addresses. ``own``: how much this member is demoted."""
        if now < self.refused_until:
            return _ANY_DEMOTION
        # A master that is apart from the first group of its sync group gives way only to the master of that group.
        return max(self.successor_demotion, own + APART_DEMOTION if self.waits_for_first else 0)
