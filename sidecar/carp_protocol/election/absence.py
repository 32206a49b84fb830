"""Handles the absence of a master that may return, from both sides.

The successor holds its resets (``hold.py``), and says so in its adverts. A master that was
*interrupted*, by a long pause or a lost carrier, takes the addresses back from such a successor,
because its connections are still intact. It then continues with its former claim, exactly like a
master that was cut off without noticing it.
"""

from typing import NamedTuple

from carp_protocol.effects import Reason, ReportProblem, State
from carp_protocol.election.hold import DOUBT_S
from carp_protocol.election.member import Member
from carp_protocol.election.preemption import Motive
from carp_protocol.election.rules import should_step_down
from carp_protocol.fitness import Fitness
from carp_protocol.packets.counter import epoch_of
from carp_protocol.packets.messages import Kind, MasterSeen, Message, Origin
from carp_protocol.rank import Claim, Rank

_REASONS_OF_SILENCE = (Reason.MASTER_TIMED_OUT, Reason.MASTER_HOST_DEAD, Reason.NOBODY_THERE)
_GAP_S = 1.0
"""A backup that gets no advert for longer may have been without contact."""
_FLAPPING = (
    "this host was paused or lost its carrier ten times within a minute, so it leaves the "
    "addresses to its successor; check its cable and its load"
)


class _Run(NamedTuple):
    """Another master, and the epoch that grows with each of its starts."""

    master: MasterSeen
    epoch: int


class _Interruption(NamedTuple):
    """What a master was when it had to step down."""

    at: float
    term: int
    provisional_until: float
    was_holding: bool
    predecessor: _Run | None


class Absence:
    """Remembers the master that may still have connections, which can be this member."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._interruption: _Interruption | None = None
        self._last_master: _Run | None = None
        """The last other master, unless it has left for good. It outlasts a lost carrier."""
        self._its_predecessor: _Run | None = None
        """The last master that did not hold, for which a holding one waits."""
        self._its_hold_began_at: float | None = None
        self._heard_since = 0.0
        """Since when adverts have arrived without a long gap, which proves contact."""
        self.is_unplugged = False
        """Whether the clients cannot reach that master, although its adverts arrive."""

    # ---- this member was master ------------------------------------------------------------------

    def interrupt(self, now: float) -> None:
        """Note that this member steps down against its will, if it is a Strict master."""
        member = self._member
        if not (member.strict and member.state is State.MASTER):
            return
        if member.is_flapping(now):
            member.effects.append(ReportProblem(_FLAPPING))
        else:
            member.interrupted_at.append(now)
            term = member.claim.current(now).term
            was_holding = member.hold_ends_at(now) is not None
            self._interruption = _Interruption(
                now, term, member.provisional_until, was_holding, self._last_master
            )

    @property
    def is_interrupted(self) -> bool:
        """Whether this member was master, and may still continue."""
        return self._interruption is not None

    def is_brief(self, now: float) -> bool:
        """Return whether this member was master until at most ``reset_after`` ago."""
        interruption = self._interruption
        return interruption is not None and now - interruption.at <= self._member.config.hold_s

    def keeps_standing(self, now: float) -> bool:
        """Return whether a member whose link is back need not become provisional.

        Its port may not forward yet, so it may become a second master. If it knows the claim of the
        group, the clients decide which master stays, and that is better evidence.
        """
        knows_claim = self.is_interrupted or self._last_master is not None
        return self.is_brief(now) or (self._member.uses_claims and knows_claim)

    def may_return(self, successor: Rank, now: float) -> bool:
        """Return whether this member takes the addresses back from the sender of an advert."""
        member = self._member
        if self._interruption is None or not member.may_be_master:
            return False
        if member.hold_off.blocking(Motive.RETURN, now):
            return False
        own = member.rank._replace(
            provisional_s=max(0, int(self._provisional_until(self._interruption) - now)),
            claim=Claim(self._interruption.term) if member.uses_claims else None,
            is_holding=False,
        )
        authentication = member.config.authentication
        return should_step_down(successor, own, authentication.mode, authentication.dialect)

    def _provisional_until(self, interruption: _Interruption) -> float:
        return min(interruption.provisional_until, self._member.provisional_until)

    # ---- another member was master ---------------------------------------------------------------

    def follow(self, master: MasterSeen, advert: Message) -> None:
        """Record an advert that this member has received as a backup."""
        config = self._member.config
        before = self._last_master.master if self._last_master else None
        is_continuous = before is not None and master.seen_at - before.seen_at <= _GAP_S
        if not is_continuous:
            self._heard_since = master.seen_at
        self._last_master = _Run(master, self._epoch_of(master.rank.sender_id))
        self.is_unplugged = advert.rank.fitness is Fitness.UNREACHABLE
        master_for_s = advert.master_for_s or 0.0
        if advert.rank.is_holding:
            self._its_hold_began_at = master.seen_at - master_for_s
        else:
            self._its_hold_began_at = None
            self._its_predecessor = self._last_master
        # The hooks of both hosts have run by then, and may have moved the service too.
        is_late = master_for_s > config.hold_s and not self.is_brief(master.seen_at)
        if not advert.rank.is_holding or (config.hook and is_late):
            self._interruption = None

    def note_bow_out(self, rank: Rank) -> None:
        """Record that the master of this backup leaves."""
        self.is_unplugged = rank.fitness is Fitness.UNREACHABLE
        if not self.is_unplugged:
            self._last_master = None

    def receive_as_master(self, message: Message, origin: Origin) -> None:
        """End the hold if a fresh packet shows that the former master has given up or restarted."""
        if self._last_master is None:
            return
        former, epoch = self._last_master
        if not former.sends_from(origin.source):
            return
        is_shared_source = origin.source in self._member.unprobeable_sources
        # Several members may send from such an address, so only the ID identifies the sender.
        if is_shared_source and message.rank.sender_id != former.rank.sender_id:
            return
        has_lost = message.kind is Kind.NOTICE and bool(message.master_for_s)
        is_unplugged = message.rank.fitness is Fitness.UNREACHABLE
        # A master that bows out for lack of a carrier still has its connections, and may return.
        has_given_up = (message.rank.is_bow_out or has_lost) and not is_unplugged
        sender_id = message.rank.sender_id
        has_restarted = sender_id != former.rank.sender_id or self._epoch_of(sender_id) != epoch
        if has_given_up or has_restarted:
            self._member.hold.end()

    def give_way(self, now: float) -> None:
        """Note that this master is about to step down for a better one."""
        member = self._member
        if member.hold_ends_at(now) is not None:
            # It has only stood in, so a handover that the user had asked for still applies.
            member.hold_off.stood_in()
        if member.rank.fitness is Fitness.UNREACHABLE:
            self.interrupt(now)

    def is_recovering_too(self, advert: Message, now: float) -> bool:
        """Return whether this backup has just recovered from an outage that hit its master too.

        The master's checks may pass a moment later, so its demotion is no reason to replace it yet.
        """
        member = self._member
        hold_s = member.config.hold_s
        up_for_s = now - member.since
        was_away = member.reason is Reason.LINK_UP and up_for_s < DOUBT_S
        has_resumed = advert.rank.is_holding and (advert.master_for_s or 0.0) < up_for_s + hold_s
        return bool(was_away and has_resumed and now - member.hold_off.steady_since < hold_s)

    def _epoch_of(self, sender_id: int) -> int:
        strict = self._member.strict
        peer = strict.peers.get(sender_id) if strict else None
        return epoch_of(peer.counter) if peer else 0

    # ---- the takeover ----------------------------------------------------------------------------

    def take_over(self, reason: Reason, now: float, *, has_conflict: bool) -> None:
        """Begin the hold that this takeover calls for, and restore an interrupted claim.

        ``has_conflict`` says that a host without adverts answers for the addresses.
        """
        member = self._member
        interruption = self._interruption
        has_predecessor = bool(self._last_master or interruption or has_conflict)
        if self.is_unplugged or (reason in _REASONS_OF_SILENCE and has_predecessor):
            member.hold.begin(now)
        elif self._its_hold_began_at is not None and interruption is None:
            member.hold.begin(self._its_hold_began_at)  # The master before it may still return.
            member.hold.note_contact(self._heard_since)
            self._last_master = self._its_predecessor
        elif interruption and interruption.was_holding:
            member.hold.begin(now)
            self._last_master = interruption.predecessor
        if interruption and reason in (Reason.RETURNED, Reason.NOBODY_THERE):
            member.claim.resume(interruption.term)
            member.provisional_until = self._provisional_until(interruption)
        self._interruption = None
        self._its_hold_began_at = None
        self.is_unplugged = False
