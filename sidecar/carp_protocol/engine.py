"""One member of one group: bytes, answers and clock readings in; packets, effects and the next deadline out.

``carp_sidecar`` does three things after every input, in this order: carry out the effects, send the packets, arm one timer.
It calls ``handle_timer`` with a time no earlier than that deadline. ``election``, ``turns`` and ``tie`` decide, ``timing`` has
the durations, and the codecs verify packets.
"""

__all__ = ["Engine"]

import math
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import replace

from .compatible import CompatibleCodec
from .config import Detection, GroupConfig, Mode
from .counter import Identity
from .effects import (
    AddressConflict,
    Announce,
    DemotionChanged,
    Effect,
    IdentityChanged,
    MasterDead,
    PacketRejected,
    Prepare,
    ProbeAddress,
    ProbeMaster,
    Reason,
    ReleaseAddresses,
    SplitBrain,
    State,
    StateChanged,
    SuccessorReady,
    TakeAddresses,
)
from .election import (
    Demotions,
    Rank,
    Takeover,
    is_valid_transition,
    next_state,
    own_rank,
    should_step_down,
    step_down_reason,
    takeover_reason,
)
from .errors import BadPacket
from .failure_detector import FailureDetector, ProbeAnswer
from .fitness import Fitness, is_fitter
from .messages import Kind, MasterSeen, Message, Origin, Trust
from .packet import BOW_OUT, decode_untrusted
from .preemption import FORCED_S, PROVISIONAL_S, PreemptionHoldOff
from .preparation import Preparation, SuccessorProgress
from .rate_limit import TokenBucket
from .strict import StrictCodec
from .tie import TIE_WAIT_S, Tie, TieAction
from .timing import (
    FOLLOW_UP_S,
    HANDOVER_LIMIT_S,
    PARKED_S,
    RACE_S,
    SOLICIT_COUNT,
    SOLICIT_SPACING_S,
    VERIFY_WAIT_S,
    timing_of,
    widest_rank_delay_s,
)
from .turns import Bidding, Vacancy, bid_lead_s, is_close, may_collide

_MULTICAST_TTL = 255  # a multicast advert with less has passed a router: it is not from this segment (CARP.md 1.4, row 3)
_CONFIGURED = "configuration"
_ELECTION = (Kind.ADVERT, Kind.SOLICIT, Kind.NOTICE)
_OPEN_TO_ALL = (Reason.MASTER_BOWED_OUT, Reason.MASTER_DEMOTED)
"""For these reasons every backup takes over, also without preemption."""
_MISSED_TIMER_S = 0.01
"""A timer that is later than this shows that the process stood still."""
_PENDING_EFFECTS = 1024
"""``carp_sidecar`` takes all effects after every input. The limit is for a caller that does not."""
_RECORD_TRUSTED_S = 30.0
"""Backups send nothing, so a member on record may be gone. One that is there has taken over within this time."""


class Engine:
    """The election of one group on this member. Not thread-safe; never blocks; ``now`` is monotonic and in seconds.

    ``random_bits(n)`` gives n random bits, from the operating system outside tests.
    """

    def __init__(
        self, config: GroupConfig, identity: Identity, random_bits: Callable[[int], int]
    ) -> None:
        self.config = config
        self.state = State.INIT
        self.reason = Reason.STARTED
        self.since = self.noticed_at = 0.0
        """When this member noticed the cause of its last takeover. Then it waited for better backups."""
        self.master: MasterSeen | None = None
        """The master that this member follows; None: it knows none, or is the master itself."""
        self.predecessor: MasterSeen | None = None
        """The master that this member last took over from; None: there was none, or it left on purpose."""
        self.asked_since: float | None = None
        """When this member began to ask the host of ``predecessor``; None: it did not."""
        self.rival: MasterSeen | None = None
        """The last worse master that advertised while this member was master."""
        self.overlap_ends_at = 0.0
        """When ``rival`` counts as gone: it has said that it stepped down, or has been silent."""
        self._is_split_brain_reported = False
        self.sources: Sequence[str] = ()
        """The addresses from which this member sends. They break ties in Compatible mode."""
        self._tie = Tie()
        self._bidding = Bidding()
        self._vacancy: Vacancy | None = None
        self.demotions = Demotions()
        self.demotions.is_in_sync_group = bool(config.sync_group)
        self._fitness_counts = True
        self.demotions.set(_CONFIGURED, config.demotion)
        self._random_bits = random_bits
        strict = config.authentication.mode is Mode.STRICT
        self.strict = (
            StrictCodec(config, identity, random_bits, self._identity_changed) if strict else None
        )
        """The codec of a Strict group, for its identity and the peers on record."""
        self._codec: StrictCodec | CompatibleCodec = self.strict or CompatibleCodec(
            config, random_bits
        )
        self._effects: deque[Effect] = deque(maxlen=_PENDING_EFFECTS)
        self._packets: list[bytes] = []
        self._reassertions, self._probes = (TokenBucket(rate_per_s=20, burst=20) for _ in range(2))
        self._detector: FailureDetector | None = None
        self._takeover: Takeover | None = None
        self._dead_at: float | None = None
        self._advert_at: float | None = None
        self._handover_until: float | None = None
        self._solicit_at: float | None = None
        self._solicits_left = self._successor_id = 0
        self._advertised_at = self._provisional_until = 0.0
        self.restraint = PreemptionHoldOff()
        self._lost_link_as_master = False
        """Whether this member was master when it lost its link. Its host lives, so no other member would consider it dead."""
        self._closing = self._dead_held = False
        self._foreign_owner = ""
        self._has_overruled_owner = False
        """Whether this member took over although another host answered for the addresses."""
        self._preparation: Preparation | None = None
        self._assignment: SuccessorProgress | None = None
        self._derive()

    def start(self, now: float, up_since: float | None = None) -> None:
        """Enter the election. A Strict member asks whether there is a master, a Compatible one listens for a dead time.

        ``up_since``: when the host got its network, if only the group is new. None: now.
        """
        self._enter_backup(Reason.STARTED, now, now if up_since is None else up_since)
        self._seek(now)

    def link_changed(self, up: bool, now: float) -> None:
        """The interface has lost its carrier, so everything is dropped at once, or has it again."""
        if not up and self.state is not State.INIT:
            self._lost_link_as_master = self.state is State.MASTER and self.strict is not None
            self._change(Reason.LINK_DOWN, now)
        elif up and self.state is State.INIT and not self._closing:
            self._enter_backup(Reason.LINK_UP, now, now)
            if self._lost_link_as_master:
                self._send_bow_outs(0, now)

    def receive_packet(self, data: bytes, origin: Origin, now: float) -> None:
        """An IP payload of protocol 112 for this VHID."""
        if self.state is State.INIT:
            return
        self._step_down_if_stalled(now)
        try:
            # Named peers may be behind a router, so the TTL of their adverts proves nothing.
            is_multicast = not self.config.peers.addresses
            if is_multicast and origin.ttl != _MULTICAST_TTL:
                raise BadPacket("ttl", str(origin.ttl))
            message = self._codec.receive_untrusted(data, origin, now)
        except BadPacket as error:
            self._effects.append(PacketRejected(error.reason, origin.source, error.detail))
            return
        is_fresh = message.trust is Trust.FRESH  # Any other packet may be a recording.
        if self.strict:
            if message.kind not in _ELECTION:
                if is_fresh:
                    self._receive_preparation(self.strict, message, origin, now)
                return
            # An unknown sender gets its answer too. Otherwise two members that have just started could never verify each other.
            if message.challenge:
                master_for_s = now - self.since if self.state is State.MASTER else None
                replies = self.strict.reply(self._current_rank(now), message, master_for_s, now)
                self._packets += replies
                if replies and self._takeover and self._bidding.has_bid:
                    self._packets.append(
                        self.strict.bid(self._rank)
                    )  # The asker could not verify the first one.
            if not is_fresh:
                self._doubt(
                    self.strict, message, origin, now
                )  # after the reply, which may already prove that the sender lives
        if not is_fresh:
            return
        if message.kind is Kind.ADVERT:
            self._receive_advert(message, origin, now)
        elif message.kind is Kind.NOTICE and message.master_for_s and self.state is State.MASTER:
            # The sender was master too, and has stepped down for this member.
            self._note_overlap(message, origin, now, won=True)
            self.overlap_ends_at = now
            self._effects.append(Announce())  # Clients may still have the MAC of the loser.
        elif message.is_bid:
            self._receive_bid(message.rank, now)

    def packets_sent(self, now: float) -> None:
        """Call after the packets of a master have been sent.

        If the process froze between signing and sending, an advert has just left that is no longer
        true. A successor may step down for it, so a bow-out follows, which makes it take over again.
        """
        if self.state is State.MASTER and self._is_stalled(now):
            self._send_bow_out(now, 0)
            self._change(Reason.STALLED, now)

    def is_signed_untrusted(self, data: bytes, source: str, destination: str) -> bool:
        """Whether one of our keys has signed the packet, which may be a recording. This changes nothing."""
        try:
            return self._codec.has_signed(
                decode_untrusted(data, source=source, destination=destination), data
            )
        except BadPacket:
            return False

    def receive_probe_answer(self, answer: ProbeAnswer, source: str, now: float) -> None:
        """The master's host, or the sidecar on it, answered a ProbeMaster."""
        if self._detector and self._detector.source == source and self.state is State.BACKUP:
            self._conclude(self._detector, self._detector.receive_probe_answer(answer), now)

    def questions_changed(self) -> None:
        """The master is asked from another address or at another port now, so this member learns again what it answers."""
        if self._detector:
            self._detector.forget_answers()

    def learn_of_death(self, dead: MasterDead, now: float) -> None:
        """Another group of this host found a master dead; if ours was on the same host and is silent too, it is."""
        if (
            self._detector
            and self._detector.source == dead.source
            and self._detector.confirms(dead.reason, dead.silent_since)
        ):
            self._plan_takeover(dead.reason, now)

    def address_answered(self, owner: str) -> None:
        """Another host answers for an address of the group: a master, or a host without CARP. Listen for the dead time."""
        if self._solicit_at is not None or (
            self._takeover and self._takeover.reason is Reason.NOBODY_THERE
        ):
            self._foreign_owner = owner
            self._stop_soliciting()

    @property
    def would_yield(self) -> bool:
        """Whether this master would leave the addresses to a host that answers without adverts.

        Such a host may have parked them, and then it serves better than a master that cannot serve.
        Parking is limited in time, so a host that has outlasted that limit once is a conflict.
        """
        is_strict_master = self.state is State.MASTER and self.strict is not None
        is_unable = self.demotions.fitness.is_unable
        may_part = not self.config.sync_group
        return is_strict_master and is_unable and may_part and not self._has_overruled_owner

    def yield_to(self, owner: str, now: float) -> None:
        """Step down for the host with the MAC ``owner``, for as long as a parking can last.

        The last advert announces that pause as its interval. Otherwise the next backup that cannot
        serve would take over, and its gratuitous ARP would silence the parked host.
        """
        paused = replace(self.config, advertisement_interval_s=PARKED_S)
        rank = self._rank._replace(advbase=round(PARKED_S))
        self._codec.reconfigure(paused, now)
        self._send(self._codec.advert(rank, now - self.since, now), now)
        self._codec.reconfigure(self.config, now)
        self._change(Reason.PARKED_ELSEWHERE, now)
        self._foreign_owner = owner

    def addresses_failed(self, now: float) -> None:
        """This host cannot have the addresses, so the member steps down."""
        if is_valid_transition(self.state, Reason.ADDRESS_FAILED):
            self._send(self._codec.bow_out(self._rank, 0), now)
            self.restraint.refused(now)  # or it would take over and fail again and again
            self._change(Reason.ADDRESS_FAILED, now)

    def addresses_lost(self, now: float) -> None:
        """Another program removed an address. It is added again, unless this member was late and has to step down."""
        self._step_down_if_stalled(now)
        if self.state is State.MASTER:
            self._effects.append(TakeAddresses())

    def lease_ends_at(self, now: float) -> float | None:
        """When the fence silences the addresses unless this member advertises before. None: it does not have them, or was late."""
        self._step_down_if_stalled(now)
        return (
            self._advertised_at + self._timing.lease_s(self.state)
            if self.state.holds_addresses
            else None
        )

    def call_backups(self, now: float) -> None:
        """Ask who could take over from this Strict master. The answers put their senders on record, and begin no preparation."""
        if self.state is State.MASTER and self.strict:
            self._packets.append(
                self.strict.prepare(
                    self._rank._replace(advbase=BOW_OUT, advskew=BOW_OUT), 0.0, 0, now
                )
            )

    def prepare(self, now: float, successor_id: int = 0, demotion: int | None = None) -> None:
        """Let the successor of a Strict master prepare for a planned handover. ``SuccessorReady`` follows within 30 s.

        ``demotion``: the master will not leave, but have this one. So only members that would then take over prepare.
        """
        self._step_down_if_stalled(now)
        if self.state is State.MASTER and self.strict:
            rank = (
                self._rank._replace(advbase=BOW_OUT, advskew=BOW_OUT)
                if demotion is None
                else self._rank._replace(demotion=demotion)
            )
            self._preparation = Preparation(rank, now - self.since, successor_id, now)
            self._ask_successor(self.strict, self._preparation, now)
        else:
            self._effects.append(SuccessorReady(successor_id))

    def prepared(self, *, ready: bool) -> None:
        """The program of the effect ``Prepare`` has ended."""
        if self._assignment:
            self._assignment.answer = Kind.PREPARED if ready else Kind.UNPREPARED

    def handover(self, now: float, successor_id: int = 0, *, force: bool = False) -> bool:
        """Give the addresses to the best backup, or to ``successor_id``; False when not MASTER.

        This member takes them back from a successor that is less fit. With ``force``, it first waits for 30 s.
        """
        self._step_down_if_stalled(now)
        if self.state is not State.MASTER:
            return False
        self.restraint.handed_over = True
        self.restraint.forced_until = now + FORCED_S if force else 0.0
        self._bow_out(Reason.REQUESTED, now, successor_id)
        return True

    def count_fitness(self, counts: bool) -> None:
        """A group in a sync group with a Compatible one compares only demotions, as that one does. Otherwise they would part."""
        if counts != self._fitness_counts:
            self._fitness_counts = counts
            self._derive()

    def set_demotion(
        self, name: str, amount: int | None, now: float, fitness: Fitness = Fitness.ABLE
    ) -> None:
        """Set, change or (amount 0) lift one named demotion; None takes the member out of the election. ``fitness``: what it implies."""
        self._step_down_if_stalled(now)
        could_be_master = self._may_be_master
        if self.demotions.set(name, amount, fitness):
            self._effects.append(DemotionChanged(self.demotions.total, self.demotions.excluded))
            self._derive()
            self._rank_changed(could_be_master, now)

    def reconfigure(self, config: GroupConfig, now: float) -> None:
        """Go on with other settings and without leaving the state. VHID, interface and mode cannot change this way."""
        resigned = _signed_settings(config) != _signed_settings(self.config)
        has_new_priority = config.advskew != self.config.advskew
        self._step_down_if_stalled(now)
        could_be_master = self._may_be_master
        self.config = config
        self._fitness_counts |= not config.sync_group
        self.demotions.is_in_sync_group = bool(config.sync_group)
        self.demotions.set(_CONFIGURED, config.demotion)
        self._derive()
        if resigned:
            self._codec.reconfigure(config, now)
        if has_new_priority and self.strict and self.master:
            # Any packet updates the records by which the other backups decide whether they bid.
            self._packets.append(self.strict.question(self._rank, now, self.master))
        self._rank_changed(could_be_master, now)

    def close(self, now: float, successor_id: int = 0) -> None:
        """Leave for good. Afterwards ``closed`` is true."""
        self._step_down_if_stalled(now)
        self._closing = True
        if self.state is State.MASTER:
            self._bow_out(Reason.CLOSED, now, successor_id)
        elif self.state is State.BACKUP:
            self._change(Reason.CLOSED, now)

    def handle_timer(self, now: float) -> None:
        """Call when ``next_timer`` has come, with a time not before it."""
        # Several timers may be due, and a step may cancel or set later ones. So each is read only when its turn has come.
        self._step_down_if_stalled(now)
        self._note_missed_timer(now)
        if self._handover_until is not None and now >= self._handover_until:
            self._end_handover(self._handover_until, now)
        if self._advert_at is not None and now >= self._advert_at:
            if self.state is State.MASTER:
                # An equal master steps down for this advert in silence, and clients may have its MAC.
                self._effects += [Announce()] if self._tie.is_open(now) else []
                self._advertise(now)
            else:
                self._send_bow_out(
                    now, self._successor_id
                )  # No successor has advertised, so the first one may have been lost.
        if self._solicit_at is not None and now >= self._solicit_at:
            self._solicit(now)
        if self._preparation and self.strict and now >= self._preparation.next_timer():
            self._ask_successor(self.strict, self._preparation, now)
        if self._detector and self.state is State.BACKUP:
            self._ask_late_master(self._detector, now)
        if (
            self._dead_at is not None
            and now - max(self._dead_at, self._bidding.not_before) > self._timing.interval_s
        ):
            # This process was late, so it has not listened. Check this before a bid hides it.
            self._dead_at = now + self._timing.interval_s
        if self.strict and (bid_at := self._bid_at()) is not None and now >= bid_at:
            self._bid(self.strict, now)
        if now < self._bidding.not_before:
            return
        if self._takeover and now >= self._takeover.at:
            self._take_over(self._takeover.reason, self._takeover.noticed_at, now)
        if self._dead_at is not None and now >= self._dead_at:
            self._master_timed_out(self._dead_at, now)

    def next_timer(self) -> float | None:
        """When ``handle_timer`` is due; None: only an input can change anything."""
        due = self._bid_at()
        if due is None:
            due = self._turn_at()
        detector_at = self._detector.next_timer() if self._detector else None
        preparation_at = self._preparation.next_timer() if self._preparation else None
        for timer in (
            self._advert_at,
            self._handover_until,
            self._solicit_at,
            detector_at,
            preparation_at,
        ):
            if timer is not None and (due is None or timer < due):
                due = timer
        return due

    def packets_to_send(self) -> list[bytes]:
        """The IP payloads to send now, in order."""
        packets, self._packets = self._packets, []
        return packets

    def next_effect(self) -> Effect | None:
        return self._effects.popleft() if self._effects else None

    def presigned_bow_out(self) -> bytes:
        """A bow-out that is signed in advance. The guardian sends it if this process is killed."""
        return self._codec.presigned_bow_out(self._rank)

    def presigned_bow_outs(self, now: float) -> list[bytes]:
        """The same, and its copies for members that still have a former list of addresses."""
        return self._with_copies(self.presigned_bow_out(), now)

    def provisional_s(self, now: float) -> int:
        """For how many more seconds the group's master is provisional, as far as this member knows; 0: it is established."""
        return max(0, int(self._provisional_until - now)) if self.strict else 0

    @property
    def closed(self) -> bool:
        return self._closing and self.state is State.INIT

    def _ask_successor(self, strict: StrictCodec, preparation: Preparation, now: float) -> None:
        if result := preparation.handle_timer(now):
            self._end_preparation(result)
        else:
            self._packets.append(
                strict.prepare(
                    preparation.rank, preparation.master_for_s, preparation.successor_id, now
                )
            )

    def _end_preparation(self, result: SuccessorReady) -> None:
        self._preparation = None
        self._effects.append(result)

    def _receive_preparation(
        self, strict: StrictCodec, message: Message, origin: Origin, now: float
    ) -> None:
        """The master is about to leave and asks this member, or a member answers such a question."""
        if message.kind is Kind.PREPARE:
            self._answer_leaving_master(strict, message, now)
        elif self._preparation and (
            result := self._preparation.receive(message, origin.source, now)
        ):
            self._end_preparation(result)

    def _answer_leaving_master(self, strict: StrictCodec, question: Message, now: float) -> None:
        """The master asks one member whether it is ready, or all members who would take over."""
        is_from_our_master = self.master and self.master.rank.sender_id == question.rank.sender_id
        if not (self.state is State.BACKUP and is_from_our_master and self._may_be_master):
            return
        if question.peer_id == strict.sender_id:
            progress = self._assign(question)
            self._packets.append(strict.prepare_answer(progress, self._rank, question))
            return
        # The checks of a member with ``prepare`` may pass only after that program has run. So it counts as fit as the master.
        may_become_fit = self.config.prepare and not self.demotions.fitness.is_about_host
        master = question.rank
        if may_become_fit and is_fitter(master.fitness, self._rank.fitness):
            master = master._replace(fitness=self._rank.fitness)
        is_for_all = not question.peer_id
        if is_for_all and self._reason_to_take_over(master, now, preempt=False):
            self._packets.append(strict.prepare_answer(Kind.PREPARING, self._rank, question))

    def _assign(self, question: Message) -> Kind:
        """Begin to prepare with the first question, unless the program of an earlier handover still runs. How far this member is."""
        current = self._assignment
        if current is None or not (current.answer is Kind.PREPARING or current.is_for(question)):
            answer = Kind.PREPARING if self.config.prepare else Kind.PREPARED
            current = self._assignment = SuccessorProgress(
                question.rank.sender_id, question.master_for_s, answer
            )
            self._effects += [Prepare()] if self.config.prepare else []
        return current.answer

    def _receive_advert(self, message: Message, origin: Origin, now: float) -> None:
        self._foreign_owner = ""
        self._stop_soliciting()
        if self.state is State.MASTER and not message.rank.is_bow_out:
            self._meet_master(message, origin, now)
        elif self.state is State.HANDOVER and not (message.rank.is_bow_out or message.is_delayed):
            self.restraint.succeeded_by(
                message.rank.demotion, is_synced=bool(self.config.sync_group)
            )
            self._change(Reason.SUCCESSOR_HEARD, now)
        if self.state is State.BACKUP:
            self._follow(message, origin, now)

    def _meet_master(self, message: Message, origin: Origin, now: float) -> None:
        """Two masters meet. The worse one steps down, and the better one advertises at once."""
        if message.is_delayed:
            # The sender may have frozen after signing. If it is still master, it answers this advert.
            self._reassert(now)
            return
        mine = self._current_rank(now)
        rules = self.config.authentication.mode, self.config.authentication.dialect
        loses = should_step_down(mine, message.rank, *rules)
        action = TieAction.STEP_DOWN if loses else TieAction.STAY
        if loses and should_step_down(message.rank, mine, *rules):
            rival = _seen(self.rival, message, origin, now)
            action = self._tie.receive_advert(rival, self.sources, self._own_dead_time_s, now)
        self._note_overlap(message, origin, now, won=action is not TieAction.STEP_DOWN)
        if action is TieAction.STEP_DOWN:
            self._change(Reason.BETTER_MASTER, now)
        elif action is not TieAction.WAIT:
            self._reassert(now)
        if action is TieAction.CHALLENGE:
            # The random part keeps the next adverts of the two masters from crossing as well.
            self._advert_at = now + TIE_WAIT_S * (1 + self._random_bits(8) / 256)

    def _reassert(self, now: float) -> None:
        """Take clients and switches back from another master, and let it know of this one."""
        if self._reassertions.take(now):
            self._effects.append(Announce())
            self._advertise(now)

    @property
    def _own_dead_time_s(self) -> float:
        return self._timing.dead_time_s(self._timing.interval_s)

    def _current_rank(self, now: float) -> Rank:
        """The rank for a packet. Only a Strict master adds whether it is provisional."""
        is_strict_master = self.strict and self.state is State.MASTER
        return (
            self._rank._replace(provisional_s=self.provisional_s(now))
            if is_strict_master
            else self._rank
        )

    def _note_overlap(self, message: Message, origin: Origin, now: float, *, won: bool) -> None:
        """Report a race if the later master lost it, and a split brain once, also if it began as a race.

        A Strict loser notifies the winner.
        """
        last_rival = self.rival
        self.rival = _seen(last_rival, message, origin, now)
        is_same_overlap = (
            last_rival and last_rival.source == self.rival.source and now < self.overlap_ends_at
        )
        self.overlap_ends_at = now + self._own_dead_time_s
        if not is_same_overlap:
            self._is_split_brain_reported = False
        our_s = now - self.since
        their_s = message.master_for_s
        if (
            their_s is None
        ):  # Compatible adverts carry no age, so the winner counts as the later master.
            their_s = math.inf if won else 0.0
        race = min(our_s, their_s) < RACE_S
        if is_same_overlap and (race or self._is_split_brain_reported):
            return
        self._is_split_brain_reported = not race
        they_came_later = their_s < our_s
        loser_came_later = they_came_later if won else not they_came_later
        if race and not loser_came_later:
            return  # A better member has just taken over, as it does in every preemption.
        # A race is reported by the winner alone, which learns of it from the loser's advert or notice.
        if won or not race:
            self._effects.append(SplitBrain(origin.source, won=won, race=race))
        if self.strict and not won:
            self._packets.append(self.strict.notice(self._rank, message, our_s))

    def _follow(self, message: Message, origin: Origin, now: float) -> None:
        """As BACKUP, receive an advert of a master: wait for the next one, or take over."""
        if message.rank.is_bow_out:
            self._receive_bow_out(message, origin, now)
            return
        if self.strict and self.master is None and self.reason is Reason.LINK_UP:
            # Backups verify a member that asks for the master. Without that, they ignore its bids.
            self._packets.append(self.strict.question(self._rank, now))
        was_overtaken = self._review_vacancy(message, now)
        master = _seen(self.master, message, origin, now)
        self._listen(master, message.interval_s, now)
        self.restraint.master_advertised(master.source, master.rank, now)
        self._provisional_until = now + (
            message.rank.provisional_s or 0
        )  # Its successor is provisional for as long.
        healthy_s = 0.0 if self.demotions.total else now - self.since
        # Only a higher priority displaces a provisional master. The ids that break ties are no reason to move an address.
        is_displaceable = (
            bool(message.rank.provisional_s) and self._rank.advskew < message.rank.advskew
        )
        preempt = self.restraint.may_preempt(
            self.config.preemption, is_displaceable, healthy_s, now
        )
        if reason := self._reason_to_take_over(message.rank, now, preempt=preempt or was_overtaken):
            # A demoted BSD may have been quicker than a healthy backup. The member that has handed over lets that one go first.
            is_last_resort = self.restraint.handed_over and self.strict is None
            self._plan_takeover(
                reason,
                now,
                2 * widest_rank_delay_s(self._timing.interval_s) if is_last_resort else None,
            )
        elif not self._has_jumped_the_queue(message.rank):
            self._takeover = None
            self._bidding = Bidding()

    def _review_vacancy(self, advert: Message, now: float) -> bool:
        """Return whether this backup may preempt the sender, which got ahead of it in an election."""
        was_overtaken = False
        if self._vacancy and self._vacancy.is_settled(now):
            if self._vacancy.was_filled_by_worse(self._rank, advert, now):
                was_overtaken = self.restraint.may_correct(self._vacancy.since, now)
            else:
                self._vacancy = None
        self._note_missed_timer(now)
        return was_overtaken

    def _note_missed_timer(self, now: float) -> None:
        """A backup whose process stood still may have missed an election.

        Lost adverts do not count, because a bow-out that named the successor may be among them.
        """
        due = self.next_timer() if self.master and self._vacancy is None else None
        if due is not None and now - due > _MISSED_TIMER_S:
            self._note_vacancy(now)

    def _note_vacancy(self, now: float, chosen_id: int = 0) -> None:
        """The master that this Strict backup follows has left, or has to."""
        if not (self.strict and self.master):
            return
        since = self.master.seen_at
        if self._vacancy and not self._vacancy.is_settled(now):
            # A process that thaws reads old adverts first, which would hide how long it was away.
            since = self._vacancy.since
        self._vacancy = Vacancy(since, now, self.master.rank.sender_id, chosen_id)

    def _has_jumped_the_queue(self, master: Rank) -> bool:
        """Whether a worse Compatible member took over while this one waited for its turn.

        The BSDs do not wait, whatever their advskew is.
        """
        if (
            self.strict
            or self.restraint.handed_over
            or self._takeover is None
            or self._takeover.reason not in _OPEN_TO_ALL
        ):
            return False
        authentication = self.config.authentication
        return (
            step_down_reason(self._rank, master, authentication.mode, authentication.dialect)
            is None
        )

    def _reason_to_take_over(self, master: Rank, now: float, *, preempt: bool) -> Reason | None:
        """Why this backup takes over from a master of this rank; None: it does not."""
        if master.fitness is None and not master.is_bow_out and self._knows_fitter_member(now):
            # The master is of an earlier version. The fitter member would take the addresses from this one, and could lose them to
            # that master again because of a demotion. So they would go round for ever.
            return None
        if is_fitter(self._rank.fitness, master.fitness) and self.restraint.overlooks_fitness(now):
            master = master._replace(fitness=None)
        tolerated = self.restraint.tolerated_demotion(self.demotions.total, now)
        return takeover_reason(
            self._rank, master, self.config.authentication.mode, preempt, tolerated
        )

    def _knows_fitter_member(self, now: float) -> bool:
        if self.strict is None or self._rank.fitness is Fitness.ABLE:
            return False
        recent = (
            peer for peer in self.strict.peers.values() if now - peer.seen_at < _RECORD_TRUSTED_S
        )
        return any(is_fitter(peer.fitness, self._rank.fitness) for peer in recent)

    def _receive_bow_out(self, message: Message, origin: Origin, now: float) -> None:
        """The master leaves. The successor that it chose goes first, then the others by rank. Bow-outs of others are ignored."""
        if self.master and not self.master.sends_from(origin.source):
            return
        self._note_vacancy(now, message.peer_id)
        self.master = self._detector = None
        self._provisional_until = (
            now  # The master leaves on purpose, so its successor is not provisional.
        )
        chosen = self.strict is not None and message.peer_id == self.strict.sender_id
        if chosen:
            self._bidding = Bidding(is_pending=False)
        behind_s = widest_rank_delay_s(self._timing.interval_s) if message.peer_id else 0.0
        self._plan_takeover(
            Reason.MASTER_BOWED_OUT,
            now,
            0.0 if chosen else behind_s + self._timing.rank_delay_s(self._rank),
        )

    def _listen(self, master: MasterSeen, interval_s: float, now: float) -> None:
        self.master, self._advert_at = master, None
        self._wait_for_death(interval_s if self.strict else self._timing.interval_s, now)
        if (
            not (self._uses_detector and self._may_be_master)
            or master.source in self._unprobeable_sources
        ):
            self._detector = None
            return
        if self._detector is None or self._detector.source != master.source:
            self._detector = FailureDetector(master.source)
        due_s = self._timing.advert_interval_s(master.rank.advskew, interval_s)
        if self._detector.receive_advert(due_s, now) and self._probes.take(now):
            self._effects.append(ProbeMaster(master.source))

    def _doubt(self, strict: StrictCodec, message: Message, origin: Origin, now: float) -> None:
        """The digest is right, but the packet may be a recording. Ask the sender, and wait a moment before acting against it."""
        if message.is_bid and message.trust is Trust.UNKNOWN and self._takeover:
            # In a large group, there would be too many packets if every backup asked every bidder.
            if is_close(self._rank, message.rank.advskew) and self._is_outranked_by(message.rank):
                self._packets += strict.challenge(self._rank, message, now)
            return
        if message.kind is not Kind.ADVERT:
            self._packets += (
                strict.challenge_newcomer(self._rank, message, now)
                if self.state is State.BACKUP
                else []
            )
            return
        self._effects.append(
            PacketRejected(message.trust.value, origin.source, f"{message.rank.sender_id:016x}")
        )
        self._packets += strict.challenge(self._rank, message, now)
        verified_at = (
            now + VERIFY_WAIT_S + self._timing.rank_delay_s(self._rank)
        )  # or all members would act at the same time
        if self._takeover and not self._takeover.held:
            self._takeover.at, self._takeover.held = max(self._takeover.at, verified_at), True
        if self._dead_at is not None and not self._dead_held:
            self._dead_at, self._dead_held = max(self._dead_at, verified_at), True

    def _step_down_if_stalled(self, now: float) -> None:
        """A master that is this late has a successor. It steps down before it does anything else."""
        if self._is_stalled(now):
            self._change(Reason.STALLED, now)

    def _is_stalled(self, now: float) -> bool:
        limit_s = (
            2 * HANDOVER_LIMIT_S if self.state is State.HANDOVER else self._timing.stall_limit_s
        )
        return self.state.holds_addresses and now - self._advertised_at > limit_s

    def _advertise(self, now: float, *, again: bool = False) -> None:
        """Send an advert. ``again``: repeat it after 10 ms, because it is news that one lost packet must not delay by an interval."""
        self._send(self._codec.advert(self._current_rank(now), now - self.since, now), now)
        self._advertised_at = now
        self._advert_at = self._timing.next_advert_at(self._rank.advskew, now)
        if again and self.strict:
            self._advert_at = min(self._advert_at, now + FOLLOW_UP_S)

    def _wait_for_death(self, master_interval_s: float, now: float) -> None:
        """Start the dead time. carp(4) has no tie-break, so a random part of a step of advskew separates equal members."""
        jitter_s = 0.0 if self.strict else self._random_bits(8) / 256 / 256
        self._dead_at, self._dead_held = (
            now + self._timing.dead_time_s(master_interval_s) + jitter_s,
            False,
        )

    def _seek(self, now: float) -> None:
        """No master is known. Ask for one, and listen for the dead time in case the answers are lost."""
        self._wait_for_death(self._timing.interval_s, now)
        self._bidding = Bidding()
        if self.strict and self._may_be_master:
            self._solicits_left = SOLICIT_COUNT
            self._solicit(now)
            self._effects.append(ProbeAddress())

    def _solicit(self, now: float) -> None:
        """Ask whether there is a master. If no member answers, the best of those who asked takes over."""
        late = (
            self._solicit_at is not None and now - self._solicit_at > SOLICIT_SPACING_S
        )  # answers may wait to be read
        if self.strict and (self._solicits_left or late):
            self._solicits_left = max(0, self._solicits_left - (not late))
            self._packets.append(self.strict.question(self._rank, now))
            self._solicit_at = now + SOLICIT_SPACING_S
        else:
            self._solicit_at = None
            self._plan_takeover(Reason.NOBODY_THERE, now)

    def _stop_soliciting(self) -> None:
        self._solicit_at = None
        if self._takeover and self._takeover.reason is Reason.NOBODY_THERE:
            self._takeover = None

    def _ask_late_master(self, detector: FailureDetector, now: float) -> None:
        due = detector.next_timer()
        if due is None or now < due:
            return
        ask, verdict = detector.handle_timer(now)
        if ask and detector.process_answered and self.strict and self.master:
            self._packets.append(
                self.strict.question(self._rank, now, self.master)
            )  # for an advert
        elif ask:
            self._effects.append(ProbeMaster(detector.source))
        self._conclude(detector, verdict, now)

    def _conclude(self, detector: FailureDetector, verdict: Reason | None, now: float) -> None:
        if verdict and detector.silent_since is not None:
            if (
                self._takeover is None or self._takeover.reason is not verdict
            ):  # else the other groups know it already
                self._effects.append(MasterDead(detector.source, verdict, detector.silent_since))
            self._plan_takeover(verdict, now)

    def _master_timed_out(self, due: float, now: float) -> None:
        if self._leaves_parked_addresses(now):
            self._dead_at = now + self._timing.interval_s
        else:
            self._take_over(Reason.MASTER_TIMED_OUT, due, now)

    def _leaves_parked_addresses(self, now: float) -> bool:
        """A host that answers for an address without adverts may have parked it. A member that cannot serve would only do harm."""
        may_be_parked = (
            bool(self._foreign_owner) and self.strict is not None and now - self.since < PARKED_S
        )
        return may_be_parked and self.demotions.fitness.is_unable

    def _plan_takeover(self, reason: Reason, now: float, delay_s: float | None = None) -> None:
        """Take over when the better ranks have had their turn, unless an earlier takeover is planned already."""
        at = now + (self._timing.rank_delay_s(self._rank) if delay_s is None else delay_s)
        if self._may_be_master and (self._takeover is None or at < self._takeover.at):
            self._takeover = Takeover(at, reason, now)
            if reason is not Reason.PREEMPTED_WORSE:
                self._note_vacancy(now)

    def _turn_at(self) -> float | None:
        """When this backup takes over if it receives nothing more."""
        turn_at = self._dead_at
        if self._takeover and (turn_at is None or self._takeover.at < turn_at):
            turn_at = self._takeover.at
        return None if turn_at is None else max(turn_at, self._bidding.not_before)

    def _bid_at(self) -> float | None:
        """When this backup decides whether it bids for its turn."""
        knows_backup = self.strict and len(self.strict.peers) > bool(self.master)
        may_bid = (
            (knows_backup or self._has_time_to_bid)
            and self._bidding.is_pending
            and self._may_be_master
        )
        if not may_bid or (turn_at := self._turn_at()) is None:
            return None
        due = self._bidding.due_at(turn_at, self._timing.interval_s)
        return max(due, min(self._takeover.noticed_at, turn_at)) if self._takeover else due

    @property
    def _has_time_to_bid(self) -> bool:
        """Whether the turn is so late that a bid costs no time. It may reach backups that are not on record."""
        if not (self.strict and self._takeover):
            return False
        return self._takeover.at - self._takeover.noticed_at >= bid_lead_s(self._timing.interval_s)

    def _bid(self, strict: StrictCodec, now: float) -> None:
        self._bidding.is_pending = False
        master_id = self._vacancy.former_id if self._vacancy else 0
        if self.master:
            master_id = self.master.rank.sender_id
        if self._has_time_to_bid or may_collide(self._rank, strict.peers.values(), master_id):
            self._packets.append(strict.bid(self._rank))
            self._bidding.sent(self._timing.interval_s, now)

    def _receive_bid(self, bidder: Rank, now: float) -> None:
        """Let a better backup go first, even if this one has not noticed yet that the master is gone."""
        if self.state is State.BACKUP and self._is_outranked_by(bidder):
            self._bidding.outbid(self._timing.interval_s, now)

    def _is_outranked_by(self, backup: Rank) -> bool:
        return should_step_down(self._rank, backup, Mode.STRICT, self.config.authentication.dialect)

    def _take_over(self, reason: Reason, noticed_at: float, now: float) -> None:
        self._takeover, self.noticed_at = None, noticed_at
        if not self._may_be_master:
            self._dead_at = self.master = None
            return
        self._has_overruled_owner = bool(self._foreign_owner)
        if self._foreign_owner:
            self._effects.append(AddressConflict(self._foreign_owner))
        self.predecessor, self.asked_since = (
            self.master,
            self._detector.silent_since if self._detector else None,
        )
        self._change(reason, now)

    def _change(self, reason: Reason, now: float) -> None:
        """Go where ``reason`` leads, and set up what the new state needs."""
        old = self.state
        new = next_state(old, reason)
        self.state = new
        self.reason = reason
        # After a handover that found no successor, this member has had the addresses all the time.
        stays_master = old is State.HANDOVER and new is State.MASTER
        if not stays_master:
            self.since = now
        self._effects.append(StateChanged(old, new, reason))
        # No timer outlives its state. The new state sets those that it needs.
        self._takeover = self._detector = self._dead_at = self._advert_at = self._handover_until = (
            self._solicit_at
        ) = None
        self._bidding = Bidding()
        self._vacancy = None
        self._tie = Tie()
        if self._preparation:
            self._end_preparation(SuccessorReady(0, "this host is not the master any more"))
        if old.holds_addresses and not new.holds_addresses:
            self._effects.append(ReleaseAddresses())
        if new is State.MASTER:
            self._become_master(now)
        elif new is State.BACKUP:
            if reason is Reason.STALLED:
                self.master = None
            self._wait_for_death(self._timing.interval_s, now)
            if self._closing:  # ``close`` has only waited for the end of the handover.
                self._change(Reason.CLOSED, now)
            elif reason is Reason.STALLED:
                self._seek(now)  # the other hosts may have slept as well
        elif new is State.INIT:
            self.master = None

    def _become_master(self, now: float) -> None:
        self.master, self._foreign_owner = None, ""
        self.overlap_ends_at = now
        self.restraint.became_master()
        self._provisional_until = max(
            self._provisional_until, self.restraint.doubtful_until(self.reason, now)
        )
        self._effects.append(TakeAddresses())
        self._advertise(now, again=True)

    def _enter_backup(self, reason: Reason, now: float, up_since: float) -> None:
        self.restraint.up_since, self.restraint.steady_since = up_since, now
        self._provisional_until = up_since + PROVISIONAL_S
        self._change(reason, now)

    def _bow_out(self, reason: Reason, now: float, successor_id: int = 0) -> None:
        """Send a bow-out, and keep answering until the successor advertises."""
        self._change(reason, now)
        self._send_bow_outs(successor_id, now)
        self._advertised_at, self._handover_until = now, now + HANDOVER_LIMIT_S

    def _send_bow_outs(self, successor_id: int, now: float) -> None:
        """Send it now, and again if no successor advertises. A second one would make carp(4) take over from the successor."""
        self._successor_id = successor_id
        self._send_bow_out(now, successor_id)
        self._advert_at = now + FOLLOW_UP_S if self.strict else None

    def _send_bow_out(self, now: float, successor_id: int) -> None:
        self._send(self._codec.bow_out(self._rank, successor_id), now)
        self._advert_at = None

    def _send(self, packet: bytes, now: float) -> None:
        self._packets += self._with_copies(packet, now)

    def _with_copies(self, packet: bytes, now: float) -> list[bytes]:
        return [
            packet,
            *(self._codec.repeat(now) if isinstance(self._codec, CompatibleCodec) else []),
        ]

    def _end_handover(self, due: float, now: float) -> None:
        """No successor took over. A member that has to leave does so, and one that was only asked to stays master."""
        if (
            now - due > HANDOVER_LIMIT_S / 4
        ):  # this process was late, and adverts of the successor may wait to be read
            self._handover_until = now + HANDOVER_LIMIT_S / 4
        else:
            stays = Reason.NO_SUCCESSOR if self._may_be_master else Reason.EXCLUDED
            self._change(Reason.CLOSED if self._closing else stays, now)

    def _rank_changed(self, could_be_master: bool, now: float) -> None:
        """Advertise the new rank at once, so that a better member can take over. A master that may not stay one leaves."""
        self.restraint.steady_since = now
        if self.state is State.MASTER:
            if self._may_be_master:
                self._advertise(now, again=True)
            else:
                self._bow_out(Reason.EXCLUDED, now)
        elif not self._may_be_master:
            self._takeover = self._detector = self._solicit_at = None
        elif self.state is State.BACKUP and self.master is None and not could_be_master:
            self._seek(now)
        elif self.state is State.BACKUP and self.master and self._is_pausing(self.master, now):
            # This master has announced a long pause, as one does that parks its addresses. So no advert would bring the decision.
            self._take_over_if_fitter(self.master.rank, now)

    def _is_pausing(self, master: MasterSeen, now: float) -> bool:
        return (
            master.rank.advbase > self._rank.advbase
            or now - master.seen_at > self._timing.interval_s
        )

    def _take_over_if_fitter(self, master: Rank, now: float) -> None:
        if is_fitter(self._rank.fitness, master.fitness) and (
            reason := self._reason_to_take_over(master, now, preempt=False)
        ):
            self._plan_takeover(reason, now)

    def _identity_changed(self, epoch: int, twin: bool) -> None:
        self._effects.append(IdentityChanged(epoch, twin))
        self._derive()

    def _derive(self) -> None:
        """What follows from configuration, demotions and identity: computed when they change, not with every packet."""
        self._may_be_master = self.config.priority > 0 and not self.demotions.excluded
        fitness = self.demotions.ranked_fitness if self._fitness_counts else None
        self._rank = own_rank(
            self.config, self.demotions.total, self.strict.sender_id if self.strict else 0, fitness
        )
        # A carp(4) master of both families sends from two addresses in turn, so neither of them is late when the master is.
        self._uses_detector = self.config.detection is Detection.PROBE and (
            self.strict is not None or len({a.version for a in self.config.addresses}) == 1
        )
        # A master that sends from a virtual address, or from none, cannot be asked whether it is alive.
        self._unprobeable_sources = {
            "0.0.0.0",
            "::",
            *(str(address) for address in self.config.addresses),
        }
        self._timing = timing_of(self.config)


def _seen(before: MasterSeen | None, message: Message, origin: Origin, now: float) -> MasterSeen:
    """The sender of an advert. ``before``: the sender of the last one."""
    sender = MasterSeen(origin.source, message.rank, now)
    is_strict = bool(message.rank.sender_id)
    return sender if before is None or is_strict else before.followed_by(sender)


def _signed_settings(config: GroupConfig) -> tuple[object, ...]:
    """What the codec has to know."""
    return config.authentication, config.addresses, config.advertisement_interval_s
