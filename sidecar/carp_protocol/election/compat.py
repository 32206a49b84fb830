"""Adapters for the election of earlier releases. Only old imports lead here.

``carp_compat.old_imports`` adds the members of each ``Old`` class to its base class.
"""

from collections.abc import Callable

from carp_protocol.effects import Reason
from carp_protocol.election import follower
from carp_protocol.election.absence import Absence
from carp_protocol.election.advertiser import Advertiser
from carp_protocol.election.damping import Damping
from carp_protocol.election.member import Member
from carp_protocol.election.preemption import Motive, PreemptionHoldOff, Suspension
from carp_protocol.election.returns import FLAP_WINDOW_S, If
from carp_protocol.election.rules import takeover_reason
from carp_protocol.election.schedule import TakeoverSchedule
from carp_protocol.fitness import is_fitter
from carp_protocol.packets.messages import Message, Origin
from carp_protocol.rank import Rank

_MISSED_TIMER_S = 0.01
"""A timer that fires more than this late shows that the process was paused."""


class OldAbsence(Absence):
    """The methods that ``Absence`` has lost."""

    def may_return(self, successor: Rank, now: float) -> bool:
        """Return whether this member takes the addresses back from the sender of an advert."""
        is_blocked = self._member.hold_off.blocking(Motive.RETURN, now)
        return not is_blocked and self.own_return.would_return(successor, now)

    @property
    def is_interrupted(self) -> bool:
        """Whether this member was master, and knows of no successor that has ended its hold."""
        return self.own_return.is_interrupted

    @property
    def has_right(self) -> bool:
        """Whether this member was master, and may still take the addresses back."""
        return self.own_return.may_return

    def is_brief(self, now: float) -> bool:
        """Return whether this member may return, and was master at most ``reset_after`` ago."""
        return self.own_return.is_brief(now)

    def is_unnoticed(self, now: float) -> bool:
        """Return whether this member has a hook, and its carrier back before any takeover."""
        has_hook = self.own_return.is_interrupted and self._member.has_hook
        return has_hook and self.own_return.is_true(If.UNNOTICED, now)

    def would_preempt(self, now: float) -> bool:
        """Return whether this member would replace any successor that it knows."""
        return self.own_return.is_true(If.PREEMPTS, now)

    def would_return(self, successor: Rank, now: float) -> bool:
        """Return whether this member has a motive to take the addresses back from this master."""
        return self.own_return.would_return(successor, now)

    def is_recovering_too(self, advert: Message, now: float) -> bool:
        """Return whether this backup has just recovered from an outage that hit its master too."""
        return now < self._recovery_ends_at(advert, now)

    def note_bow_out(self, rank: Rank) -> None:
        """Record that the master of this backup leaves."""
        self.receive_bow_out(rank, self._listens_since)


class OldDamping(Damping):
    """The method that ``Damping`` has lost."""

    def delays_takeover(self, master: Rank, master_for_s: float, now: float) -> bool:
        """Return whether this backup leaves the addresses with the master for now."""
        return master_for_s < self.wait_s(master, now)


class OldMember(Member):
    """The members that ``Member`` has lost."""

    @property
    def provisional_until(self) -> float:
        """When the master counts as established."""
        return self.provisional.ends_at

    @provisional_until.setter
    def provisional_until(self, at: float) -> None:
        self.provisional.end(at)

    def note_return(self, now: float) -> None:
        """Record that a master has returned."""
        self.returned_at.append(now)
        self.hold_off.note_flapping(self.returned_at[0] + FLAP_WINDOW_S)

    def reason_to_take_over(self, master: Rank, now: float, *, preempt: bool) -> Reason | None:
        """Return why this backup takes over from a master of this rank, or None if it does not."""
        if master.fitness is None and not master.is_bow_out and self.has_fitter_peer(now):
            return None
        if is_fitter(self.rank.fitness, master.fitness) and self.hold_off.overlooks_fitness(now):
            master = master._replace(fitness=None)
        tolerated = self.hold_off.tolerated_demotion(self.demotions.total, now)
        mode = self.config.authentication.mode
        return takeover_reason(self.rank, master, mode, preempt, tolerated)


class OldHoldOff(PreemptionHoldOff):
    """The method that ``PreemptionHoldOff`` has lost."""

    def sparing(self, master: Rank, mine: Rank, now: float) -> Suspension | None:
        """Return why a master that is less fit or more demoted keeps the addresses, or None."""
        if is_fitter(mine.fitness, master.fitness):
            return self.blocking(Motive.FITNESS, now)
        if is_fitter(master.fitness, mine.fitness) or master.demotion <= mine.demotion:
            return None
        if master.demotion <= self.successor_demotion:
            return Suspension.HANDOVER
        return self.blocking(Motive.DEMOTION, now)


class Follower(follower.Follower):
    """The follower of 0.5.0, which detects the pauses of its own process."""

    def __init__(
        self,
        member: Member,
        schedule: TakeoverSchedule,
        advertiser: Advertiser,
        engine_timer: Callable[[], float | None] | Absence = lambda: None,
        absence: Absence | None = None,
    ) -> None:
        """``engine_timer`` returns the earliest timer. 0.6.0 passes ``absence`` in its place."""
        self._engine_timer: Callable[[], float | None] = lambda: None
        if isinstance(engine_timer, Absence):
            absence = engine_timer
        else:
            self._engine_timer = engine_timer
        super().__init__(member, schedule, advertiser, absence or Absence(member))

    def receive_advert(
        self, message: Message, origin: Origin, now: float, *, was_paused: bool = False
    ) -> None:
        """Handle an advert as a backup: wait for the next one, or plan a takeover."""
        was_paused = was_paused or self._has_missed_timer(now)
        super().receive_advert(message, origin, now, was_paused=was_paused)

    def note_missed_timer(self, now: float) -> None:
        """Record a vacancy if this process was paused, as it may have missed an election."""
        if self._has_missed_timer(now):
            self._schedule.note_pause(now)

    def _has_missed_timer(self, now: float) -> bool:
        due = self._engine_timer()
        return due is not None and now - due > _MISSED_TIMER_S
