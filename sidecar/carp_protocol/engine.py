"""The election engine: runs CARP for one member of one group, without any input or output.

Theory of operation
===================

A group is a set of hosts that share virtual IP addresses. The *master* has the addresses and sends
an *advert* in every interval. The *backups* send nothing and listen. Each advert carries the *rank*
of its sender, and all members compare ranks by the same rules (``election.py``).

The engine has no sockets and reads no clock. The caller passes in each event together with the
current time, and then does three things in this order:

- It carries out the effects from ``next_effect()``, such as adding the addresses.
- It sends the packets from ``packets_to_send()``.
- It sets one timer for ``next_timer()``, and calls ``handle_timer()`` no earlier than that.

A backup takes over in three steps. First it notices that the master is gone: the master sends a
*bow-out* (a last advert that says that it is leaving), its host fails the probes of
``failure_detector.py``, or no advert arrives for the *dead time* of about three intervals. Then the
backup waits for its *turn*, which comes earlier the better its rank is (``turns.py``). Finally,
unless an advert of a better backup has arrived in the meantime, it becomes master.

A process can be paused at any moment, for example during a snapshot of its virtual machine. The
engine therefore never trusts a late timer. A master that is late steps down before it does anything
else, because a backup may have taken over. A backup that is late listens for a while longer,
because adverts may be waiting in its socket.

There are two modes. *Compatible* mode is the CARP of the BSDs, as described in carp(4). *Strict*
mode is kubecarp's own: it protects against replayed packets, and adds packets with which members
can query each other. The codecs in ``compatible.py`` and ``strict.py`` sign and verify the packets,
``timing.py`` has the durations, and ``claim.py`` and ``tie.py`` decide between two equal masters.

Further terms:

- A *demotion* is a penalty in the rank, for example for a failing health check.
- The *fitness* says whether a member can serve at all, and is compared before the demotion.
- The *advskew* is CARP's inverted priority, so a lower one wins.
- A backup *preempts* when it replaces a working master that is worse than itself.
- A master is *provisional* if it found no other master at its start, and may have been cut off.
- A *bid* announces that a backup is about to take over, so that worse backups wait.
- A *vacancy* records when the master left, so that a backup can tell whether it missed its turn.
- The groups of a *sync group* have to stay on one host.

The suffix ``_untrusted`` marks a function that parses input from outside the process. In this
module, malformed input causes no exception.
"""

__all__ = ["Engine"]

import math
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import replace

from .claim import ClaimTracker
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

# A multicast advert with a lower TTL has passed a router, so it is not from this network segment
# (CARP.md 1.4, row 3).
_MULTICAST_TTL = 255
_CONFIGURED_DEMOTION_NAME = "configuration"
_ELECTION_KINDS = (Kind.ADVERT, Kind.SOLICIT, Kind.NOTICE)
_REASONS_WITHOUT_PREEMPTION = (Reason.MASTER_BOWED_OUT, Reason.MASTER_DEMOTED)
"""For these reasons a backup takes over even if preemption is switched off."""
_REASONS_OF_SILENCE = (
    Reason.MASTER_TIMED_OUT,
    Reason.MASTER_HOST_DEAD,
    Reason.MASTER_PROCESS_DEAD,
    Reason.NOBODY_THERE,
)
"""A backup that takes over for these reasons may itself be the host that is cut off."""
_MISSED_TIMER_S = 0.01
"""A timer that fires more than this late shows that the process was paused."""
_MAX_PENDING_EFFECTS = 1024
"""The limit on queued effects, in case of a caller that does not fetch the effects after every
input.
"""
_PEER_RECORD_MAX_AGE_S = 30.0
"""How long the last packet of a peer counts as a sign that the peer still exists.

Backups send nothing, so a known peer may be gone. A fitter peer that still exists would have taken
over within this time.
"""


class Engine:
    """Runs the election of one group for one member.

    The engine never blocks and is not thread-safe. ``now`` is always a reading of a monotonic clock
    in seconds. ``random_bits(n)`` returns n random bits, and should come from the operating system
    except in tests.
    """

    def __init__(
        self, config: GroupConfig, identity: Identity, random_bits: Callable[[int], int]
    ) -> None:
        self.config = config
        self.state = State.INIT
        self.reason = Reason.STARTED
        self.since = 0.0
        """When this member entered its current state."""
        self.noticed_at = 0.0
        """When this member noticed the cause of its last takeover, before its turn came."""
        self.master: MasterSeen | None = None
        """The master that this backup follows.

        None if no master is known or this member is master.
        """
        self.predecessor: MasterSeen | None = None
        """The master that this member last replaced. None if there was none, or if it bowed out."""
        self.asked_since: float | None = None
        """When this member began to probe the host of ``predecessor``, or None if it did not."""
        self.rival: MasterSeen | None = None
        """The last other master whose advert arrived while this member was master."""
        self.overlap_ends_at = 0.0
        """When ``rival`` counts as gone, because it has stepped down or has been silent."""
        self._is_split_brain_reported = False
        self.sources: Sequence[str] = ()
        """The IP addresses from which this member sends. They break ties in Compatible mode."""
        self._tie = Tie()
        self._bidding = Bidding()
        self._vacancy: Vacancy | None = None
        self._claim = ClaimTracker(config)
        self.demotions = Demotions()
        self.demotions.is_in_sync_group = bool(config.sync_group)
        self._is_fitness_ranked = True
        """Whether the fitness is part of this member's rank."""
        self.demotions.set(_CONFIGURED_DEMOTION_NAME, config.demotion)
        self._random_bits = random_bits
        self.strict: StrictCodec | None = None
        """The codec of a Strict group, which also knows the peers. None in Compatible mode."""
        if config.authentication.mode is Mode.STRICT:
            self.strict = StrictCodec(config, identity, random_bits, self._identity_changed)
        self._codec = self.strict or CompatibleCodec(config, random_bits)
        self._effects: deque[Effect] = deque(maxlen=_MAX_PENDING_EFFECTS)
        self._packets: list[bytes] = []
        self._reassert_limit = TokenBucket(rate_per_s=20, burst=20)
        self._probe_limit = TokenBucket(rate_per_s=20, burst=20)
        self._detector: FailureDetector | None = None
        self._takeover: Takeover | None = None
        self._dead_at: float | None = None
        """When the dead time ends, unless another advert arrives."""
        self._advert_at: float | None = None
        self._handover_until: float | None = None
        self._solicit_at: float | None = None
        self._solicits_left = 0
        self._successor_id = 0
        self._advertised_at = 0.0
        self._provisional_until = 0.0
        self.hold_off = PreemptionHoldOff()
        self._lost_link_as_master = False
        """Whether this member was master when it lost its link.

        When the link returns, the host answers probes again, so the backups would not take over on
        their own. The member therefore sends a bow-out.
        """
        self._is_closing = False
        self._is_dead_time_extended = False
        self._foreign_mac: str | None = None
        """The MAC of a host that answers for a virtual address although it sends no adverts."""
        self._took_over_despite_conflict = False
        """Whether this member took over although another host answered for the addresses."""
        self._preparation: Preparation | None = None
        self._successor_progress: SuccessorProgress | None = None
        self._update_derived_settings()

    def start(self, now: float, up_since: float | None = None) -> None:
        """Enter the election as a backup.

        A Strict member asks whether there is a master. A Compatible member listens for one dead
        time. If the host joined the network before this group was created, pass the time at which
        it joined as ``up_since``.
        """
        self._enter_backup(Reason.STARTED, now, now if up_since is None else up_since)
        self._search_for_master(now)

    def link_changed(self, up: bool, now: float) -> None:
        """Handle the loss or the return of the interface's carrier.

        Without a carrier, the member leaves the election and releases the addresses at once.
        """
        if not up and self.state is not State.INIT:
            self._lost_link_as_master = self.state is State.MASTER and self.strict is not None
            self._change_state(Reason.LINK_DOWN, now)
        elif up and self.state is State.INIT and not self._is_closing:
            self._enter_backup(Reason.LINK_UP, now, now)
            if self._lost_link_as_master:
                self._send_bow_outs(0, now)

    def receive_packet(self, data: bytes, origin: Origin, now: float) -> None:
        """Handle a received CARP packet. ``data`` is the payload of the IP packet."""
        if self.state is State.INIT:
            return
        self._step_down_if_stalled(now)
        try:
            # Unicast peers may be behind a router, so the TTL of their adverts proves nothing.
            is_multicast = not self.config.peers.addresses
            if is_multicast and origin.ttl != _MULTICAST_TTL:
                raise BadPacket("ttl", str(origin.ttl))
            message = self._codec.receive_untrusted(data, origin, now)
        except BadPacket as error:
            self._effects.append(PacketRejected(error.reason, origin.source, error.detail))
            return
        # A packet that is not fresh may be a replay.
        is_fresh = message.trust is Trust.FRESH
        if self.strict:
            if message.kind not in _ELECTION_KINDS:
                if is_fresh:
                    self._receive_preparation(self.strict, message, origin, now)
                return
            # An unverified sender gets a reply too. Otherwise two members that have just started
            # could never verify each other.
            if message.challenge:
                master_for_s = now - self.since if self.state is State.MASTER else None
                replies = self.strict.reply(self._current_rank(now), message, master_for_s, now)
                self._packets += replies
                if replies and self._takeover and self._bidding.has_bid:
                    # The sender had not verified this member yet, so it ignored the first bid.
                    self._packets.append(self.strict.bid(self._rank))
            if not is_fresh:
                # Our own challenge is sent after the reply, because the reply may already be enough
                # to get the sender verified.
                self._challenge_sender(self.strict, message, origin, now)
        if not is_fresh:
            return
        if message.kind is Kind.ADVERT:
            self._receive_advert(message, origin, now)
        elif message.kind is Kind.NOTICE and message.master_for_s and self.state is State.MASTER:
            # The sender was master too, and has stepped down for this member.
            self._report_overlap(message, origin, now, won=True)
            self.overlap_ends_at = now
            self._effects.append(Announce())  # Clients may still have the MAC of the loser.
        elif message.is_bid:
            self._receive_bid(message.rank, now)

    def packets_sent(self, now: float) -> None:
        """Tell the engine that the packets of a master have been sent.

        If the process was paused between signing and sending, an outdated advert has just been
        sent. A successor may step down because of that advert, so a bow-out follows, which makes
        the successor take over again.
        """
        if self.state is State.MASTER and self._is_stalled(now):
            self._send_bow_out(now, 0)
            self._change_state(Reason.STALLED, now)

    def is_signed_untrusted(self, data: bytes, source: str, destination: str) -> bool:
        """Return whether the packet was signed with one of the group's keys.

        The packet may still be a replay. This method changes no state.
        """
        try:
            return self._codec.has_signed(
                decode_untrusted(data, source=source, destination=destination), data
            )
        except BadPacket:
            return False

    def receive_probe_answer(self, answer: ProbeAnswer, source: str, now: float) -> None:
        """Handle an answer to ``ProbeMaster``, from the master's host or its CARP process."""
        if self._detector and self._detector.source == source and self.state is State.BACKUP:
            self._act_on_detection(self._detector, self._detector.receive_probe_answer(answer), now)

    def questions_changed(self) -> None:
        """Forget which probes the master answers. Call this if their source or port has changed."""
        if self._detector:
            self._detector.forget_answers()

    def learn_of_death(self, dead: MasterDead, now: float) -> None:
        """Use the finding of another group on this host that a master is dead.

        If this group's master is on the same host and has been silent for as long, the takeover
        begins without further probes.
        """
        if (
            self._detector
            and self._detector.source == dead.source
            and self._detector.confirms(dead.reason, dead.silent_since)
        ):
            self._plan_takeover(dead.reason, now)

    def address_answered(self, owner: str) -> None:
        """Note that the host with the MAC ``owner`` answers for an address of the group.

        That host may be a master or a host without CARP. A member that is searching for a master
        therefore waits for the whole dead time before it takes over.
        """
        if self._solicit_at is not None or (
            self._takeover and self._takeover.reason is Reason.NOBODY_THERE
        ):
            self._foreign_mac = owner
            self._stop_soliciting()

    @property
    def sends_claim(self) -> bool:
        """Whether this member is a master whose clients count if it meets another master.

        They do not with preemption, or in a sync group with a Compatible group. The priority would
        move the addresses afterwards anyway.
        """
        is_strict_master = self.state is State.MASTER and self.strict is not None
        return is_strict_master and self._is_fitness_ranked and not self.config.preemption.enabled

    @property
    def may_be_cut_off(self) -> bool:
        """Whether this master has replaced a silent one, to which it would still give way."""
        return self.sends_claim and self.predecessor is not None and self._claim.is_tentative

    def client_seen(self, now: float) -> None:
        """Note that clients have reached this master. Call this at least once a second if so."""
        if self.sends_claim:
            self._claim.client_seen(now)

    def damping_pause_s(self, now: float) -> float:
        """Return the pause between moves while a check times out on every master, or 0."""
        return self.hold_off.damping.pause_s(self.master.rank if self.master else self._rank, now)

    def would_yield(self, now: float) -> bool:
        """Return whether this master would give way to a host that answers without adverts.

        That host may have *parked* them: it keeps serving while its CARP process is replaced. Such
        a host serves clients better than a master that cannot serve. Parking has a time limit. So a
        claim counts as an address conflict instead if this member has been master for longer than
        that, or if the other host has already outlasted the limit.
        """
        is_strict_master = self.state is State.MASTER and self.strict is not None
        is_unable = self.demotions.fitness.is_unable
        may_move_alone = not self.config.sync_group
        may_be_parked = now - self.since < PARKED_S and not self._took_over_despite_conflict
        return is_strict_master and is_unable and may_move_alone and may_be_parked

    def solicit_other_masters(self, now: float) -> None:
        """Ask any other Strict master to advertise at once."""
        if self.strict:
            self._packets.append(self.strict.question(self._rank, now))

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
        self._change_state(Reason.PARKED_ELSEWHERE, now)
        self._foreign_mac = owner

    def addresses_failed(self, now: float) -> None:
        """Step down, because the kernel of this host cannot keep the addresses."""
        if is_valid_transition(self.state, Reason.ADDRESS_FAILED):
            self._send(self._codec.bow_out(self._rank, 0), now)
            # Without a hold-off, the member would take over and fail again and again.
            self.hold_off.refused(now)
            self._change_state(Reason.ADDRESS_FAILED, now)

    def addresses_lost(self, now: float) -> None:
        """Add the addresses again after another program removed one.

        A master that has been paused for too long steps down instead.
        """
        self._step_down_if_stalled(now)
        if self.state is State.MASTER:
            self._effects.append(TakeAddresses())

    def lease_ends_at(self, now: float) -> float | None:
        """Return when the fence blocks the addresses, unless this member advertises first.

        The fence is a firewall rule that keeps a hanging master from answering clients. The result
        is None if the member does not have the addresses, or has just stepped down because it was
        paused.
        """
        self._step_down_if_stalled(now)
        if not self.state.holds_addresses:
            return None
        return self._advertised_at + self._timing.lease_s(self.state)

    def call_backups(self, now: float) -> None:
        """As a Strict master, ask which backups could take over.

        The answers update ``strict.peers``. They do not start a handover.
        """
        if self.state is State.MASTER and self.strict:
            self._packets.append(self.strict.prepare(self._bow_out_rank, 0.0, 0, now))

    def prepare(self, now: float, successor_id: int = 0, demotion: int | None = None) -> None:
        """Let the successor of a Strict master prepare for a planned handover.

        The effect ``SuccessorReady`` follows within 30 s. Pass ``demotion`` if the master will not
        leave, but be demoted by this amount. Then only members that would take over from the
        demoted master prepare.
        """
        self._step_down_if_stalled(now)
        if not (self.state is State.MASTER and self.strict):
            self._effects.append(SuccessorReady(successor_id))
            return
        rank = self._bow_out_rank if demotion is None else self._rank._replace(demotion=demotion)
        self._preparation = Preparation(rank, now - self.since, successor_id, now)
        self._poll_successor(self.strict, self._preparation, now)

    def prepared(self, *, ready: bool) -> None:
        """Report the result of the program that the effect ``Prepare`` started."""
        if self._successor_progress:
            self._successor_progress.answer = Kind.PREPARED if ready else Kind.UNPREPARED

    def handover(self, now: float, successor_id: int = 0, *, force: bool = False) -> bool:
        """Give the addresses to ``successor_id``, or by default to the best backup.

        Returns False if this member is not master. The member takes the addresses back from a
        successor that is less able to serve. With ``force``, it waits for 30 s before it does so.
        """
        self._step_down_if_stalled(now)
        if self.state is not State.MASTER:
            return False
        self.hold_off.handed_over = True
        self.hold_off.forced_until = now + FORCED_S if force else 0.0
        self._bow_out(Reason.REQUESTED, now, successor_id)
        return True

    def count_fitness(self, counts: bool) -> None:
        """Set whether the member's fitness (``fitness.py``) is part of its rank.

        Compatible groups compare only demotions. A Strict group in the same sync group has to do
        the same, or the two groups could end up on different hosts.
        """
        if counts != self._is_fitness_ranked:
            self._is_fitness_ranked = counts
            self._update_derived_settings()

    def use_sender_id(self, sender_id: int) -> None:
        """Continue under another sender ID, which the other members verify like a new member."""
        if self.strict:
            self.strict.sender_id = sender_id
            self._identity_changed(self.strict.counter.epoch, twin=False)

    def set_demotion(
        self, name: str, amount: int | None, now: float, fitness: Fitness = Fitness.ABLE
    ) -> None:
        """Set or change the demotion with this name.

        An amount of 0 removes the demotion, and None takes the member out of the election.
        ``fitness`` says what the cause of the demotion means for the ability to serve.
        """
        self._step_down_if_stalled(now)
        could_be_master = self._may_be_master
        if self.demotions.set(name, amount, fitness):
            self._effects.append(DemotionChanged(self.demotions.total, self.demotions.excluded))
            self._update_derived_settings()
            self._rank_changed(could_be_master, now)

    def reconfigure(self, config: GroupConfig, now: float) -> None:
        """Apply new settings without leaving the current state.

        The VHID, the interface and the mode cannot be changed this way.
        """
        codec_has_changed = _signed_settings(config) != _signed_settings(self.config)
        has_new_priority = config.advskew != self.config.advskew
        self._step_down_if_stalled(now)
        could_be_master = self._may_be_master
        self.config = config
        self._claim.config = config
        self._is_fitness_ranked |= not config.sync_group
        self.demotions.is_in_sync_group = bool(config.sync_group)
        self.demotions.set(_CONFIGURED_DEMOTION_NAME, config.demotion)
        self._update_derived_settings()
        if codec_has_changed:
            self._codec.reconfigure(config, now)
        if has_new_priority and self.strict and self.master:
            # The other backups decide whether to bid by the priorities that they know. Any packet
            # tells them the new one.
            self._packets.append(self.strict.question(self._rank, now, self.master))
        self._rank_changed(could_be_master, now)

    def close(self, now: float, successor_id: int = 0) -> None:
        """Leave the election permanently.

        A master first hands the addresses over. ``closed`` becomes true when the member has left.
        """
        self._step_down_if_stalled(now)
        self._is_closing = True
        if self.state is State.MASTER:
            self._bow_out(Reason.CLOSED, now, successor_id)
        elif self.state is State.BACKUP:
            self._change_state(Reason.CLOSED, now)

    def handle_timer(self, now: float) -> None:
        """Run all timers that are due. ``now`` must not be earlier than ``next_timer()``."""
        # Several timers may be due, and one step may cancel or set the timers of later steps. Each
        # timer is therefore read only just before its step.
        self._step_down_if_stalled(now)
        self._note_missed_timer(now)
        if self._handover_until is not None and now >= self._handover_until:
            self._end_handover(self._handover_until, now)
        if self._advert_at is not None and now >= self._advert_at:
            if self.state is State.MASTER:
                # An equal master steps down for this advert without telling us, and clients may
                # still have its MAC.
                if self._tie.is_open(now):
                    self._effects.append(Announce())
                self._advertise(now)
            else:
                # No successor has advertised, so the first bow-out may have been lost.
                self._send_bow_out(now, self._successor_id)
        if self._solicit_at is not None and now >= self._solicit_at:
            self._solicit(now)
        if self._preparation and self.strict and now >= self._preparation.next_timer():
            self._poll_successor(self.strict, self._preparation, now)
        if self._detector and self.state is State.BACKUP:
            self._probe_late_master(self._detector, now)
        if (
            self._dead_at is not None
            and now - max(self._dead_at, self._bidding.not_before) > self._timing.interval_s
        ):
            # This process was paused, so it has not been listening. The check has to come before
            # the bid, which moves ``not_before``.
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
        """Return when ``handle_timer`` is due, or None if no timer is running."""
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
        """Remove and return the IP payloads that have to be sent now, in order."""
        packets = self._packets
        self._packets = []
        return packets

    def next_effect(self) -> Effect | None:
        """Remove and return the oldest pending effect, or None if there is none."""
        return self._effects.popleft() if self._effects else None

    def presigned_bow_out(self) -> bytes:
        """Return a bow-out that is signed in advance.

        A watchdog process (the guardian) sends it if this process is killed.
        """
        return self._codec.presigned_bow_out(self._rank)

    def presigned_bow_outs(self, now: float) -> list[bytes]:
        """Return the presigned bow-out, and copies for members with an older address list."""
        return self._with_rollout_copies(self.presigned_bow_out(), now)

    def provisional_s(self, now: float) -> int:
        """Return for how many more seconds the group's master is provisional, or 0.

        ``election.py`` explains provisional masters.
        """
        return max(0, int(self._provisional_until - now)) if self.strict else 0

    @property
    def closed(self) -> bool:
        """Whether the member has left the election after ``close()``."""
        return self._is_closing and self.state is State.INIT

    @property
    def restraint(self) -> PreemptionHoldOff:
        """Another name for ``hold_off``, which earlier releases used."""
        return self.hold_off

    @restraint.setter
    def restraint(self, hold_off: PreemptionHoldOff) -> None:
        self.hold_off = hold_off

    @property
    def _bow_out_rank(self) -> Rank:
        return self._rank._replace(advbase=BOW_OUT, advskew=BOW_OUT)

    def _poll_successor(self, strict: StrictCodec, preparation: Preparation, now: float) -> None:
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
        """Handle a master's request to prepare for a handover, or a backup's answer to it."""
        if message.kind is Kind.PREPARE:
            self._answer_leaving_master(strict, message, now)
        elif self._preparation:
            result = self._preparation.receive(message, origin.source, now)
            if result:
                self._end_preparation(result)

    def _answer_leaving_master(self, strict: StrictCodec, request: Message, now: float) -> None:
        """Answer a master that is about to leave.

        The master asks either one member whether it is ready, or all members whether they would
        take over.
        """
        is_from_our_master = self.master and self.master.rank.sender_id == request.rank.sender_id
        if not (self.state is State.BACKUP and is_from_our_master and self._may_be_master):
            return
        if request.peer_id == strict.sender_id:
            progress = self._start_preparing(request)
            self._packets.append(strict.prepare_answer(progress, self._rank, request))
            return
        # The health checks of a member with a ``prepare`` program may pass only after that program
        # has run. Such a member therefore counts as being as fit as the master.
        may_become_fit = self.config.prepare and not self.demotions.fitness.is_about_host
        master = request.rank
        if may_become_fit and is_fitter(master.fitness, self._rank.fitness):
            master = master._replace(fitness=self._rank.fitness)
        is_for_all = not request.peer_id
        if is_for_all and self._reason_to_take_over(master, now, preempt=False):
            self._packets.append(strict.prepare_answer(Kind.PREPARING, self._rank, request))

    def _start_preparing(self, request: Message) -> Kind:
        """Start the ``prepare`` program for a new handover, and return the progress to report.

        Nothing is started for a repeated request, or while the program of an earlier handover is
        still running.
        """
        progress = self._successor_progress
        if progress and (progress.answer is Kind.PREPARING or progress.is_for(request)):
            return progress.answer
        answer = Kind.PREPARING if self.config.prepare else Kind.PREPARED
        self._successor_progress = SuccessorProgress(
            request.rank.sender_id, request.master_for_s, answer
        )
        if self.config.prepare:
            self._effects.append(Prepare())
        return answer

    def _receive_advert(self, message: Message, origin: Origin, now: float) -> None:
        self._foreign_mac = None
        self._stop_soliciting()
        if self.state is State.MASTER and not message.rank.is_bow_out:
            self._resolve_two_masters(message, origin, now)
        elif self.state is State.HANDOVER and not (message.rank.is_bow_out or message.is_delayed):
            self.hold_off.succeeded_by(
                message.rank.demotion, is_synced=bool(self.config.sync_group)
            )
            self._change_state(Reason.SUCCESSOR_HEARD, now)
        if self.state is State.BACKUP:
            self._follow(message, origin, now)

    def _resolve_two_masters(self, message: Message, origin: Origin, now: float) -> None:
        """Handle the advert of another master.

        The worse master steps down, and the better one advertises at once.
        """
        if message.is_delayed:
            # The sender may have been paused after signing. If it is still master, it will answer
            # our advert with a current one.
            self._reassert(now)
            return
        if message.rank.claim and self.sends_claim:
            self._claim.match(message.rank.claim, now - (message.master_for_s or 0.0), now)
        rank = self._current_rank(now)
        if rank.claim:
            rank = rank._replace(claim=self._claim.defended(rank.claim, now))
        mode_and_dialect = self.config.authentication.mode, self.config.authentication.dialect
        loses = should_step_down(rank, message.rank, *mode_and_dialect)
        action = TieAction.STEP_DOWN if loses else TieAction.STAY
        if loses and should_step_down(message.rank, rank, *mode_and_dialect):
            rival = _sender_of_advert(self.rival, message, origin, now)
            action = self._tie.receive_advert(rival, self.sources, self._own_dead_time_s, now)
        self._report_overlap(message, origin, now, won=action is not TieAction.STEP_DOWN)
        if action is TieAction.STEP_DOWN:
            self._change_state(Reason.BETTER_MASTER, now)
        elif action is not TieAction.WAIT:
            self._reassert(now)
        if action is TieAction.CHALLENGE:
            # The random part keeps the next adverts of the two masters from crossing as well.
            self._advert_at = now + TIE_WAIT_S * (1 + self._random_bits(8) / 256)

    def _reassert(self, now: float) -> None:
        """Advertise and announce at once, to win clients and switches back from another master."""
        if self._reassert_limit.take(now):
            self._effects.append(Announce())
            self._advertise(now)

    @property
    def _own_dead_time_s(self) -> float:
        return self._timing.dead_time_s(self._timing.interval_s)

    def _current_rank(self, now: float) -> Rank:
        """Return the rank to send. Only a Strict master adds its provisional time and its claim."""
        if self.strict and self.state is State.MASTER:
            claim = self._claim.current(now) if self.sends_claim else None
            return self._rank._replace(provisional_s=self.provisional_s(now), claim=claim)
        return self._rank

    def _report_overlap(self, message: Message, origin: Origin, now: float, *, won: bool) -> None:
        """Report that two members were master at the same time.

        A short overlap is a *race*, and is reported only if the member that became master later
        lost it. A long overlap is a *split brain*, and is reported once, even if it began as a
        race. In Strict mode, the loser also notifies the winner.
        """
        last_rival = self.rival
        self.rival = _sender_of_advert(last_rival, message, origin, now)
        is_same_overlap = (
            last_rival and last_rival.source == self.rival.source and now < self.overlap_ends_at
        )
        self.overlap_ends_at = now + self._own_dead_time_s
        if not is_same_overlap:
            self._is_split_brain_reported = False
        own_age_s = now - self.since
        rival_age_s = message.master_for_s
        if rival_age_s is None:
            # Compatible adverts do not say how long the sender has been master, so the winner
            # counts as the later master.
            rival_age_s = math.inf if won else 0.0
        race = min(own_age_s, rival_age_s) < RACE_S
        if is_same_overlap and (race or self._is_split_brain_reported):
            return
        self._is_split_brain_reported = not race
        rival_came_later = rival_age_s < own_age_s
        loser_came_later = rival_came_later if won else not rival_came_later
        if race and not loser_came_later:
            return  # A better member has just taken over, as it does in every preemption.
        # A race is reported by the winner alone, which learns of it from the loser's advert or
        # notice.
        if won or not race:
            self._effects.append(SplitBrain(origin.source, won=won, race=race))
        if self.strict and not won:
            self._packets.append(self.strict.notice(self._rank, message, own_age_s))

    def _follow(self, message: Message, origin: Origin, now: float) -> None:
        """Handle an advert as a backup: wait for the next one, or plan a takeover."""
        if message.rank.is_bow_out:
            self._receive_bow_out(message, origin, now)
            return
        if self.strict and self.master is None and self.reason is Reason.LINK_UP:
            # The other backups verify a member when it asks for the master. Until then they would
            # ignore its bids.
            self._packets.append(self.strict.question(self._rank, now))
        was_overtaken = self._review_vacancy(message, now)
        master = _sender_of_advert(self.master, message, origin, now)
        self._track_master(master, message.interval_s, now)
        self.hold_off.master_advertised(master.source, master.rank, now)
        self.hold_off.damping.observe(message.rank, now, is_own=False)
        if message.rank.claim:
            self._claim.follow(message.rank.claim, now)
        # A successor of this master would stay provisional for the same time. Adverts round that
        # time down, and a backup that is cut off must not be established before its master.
        provisional_s = min(message.rank.provisional_s or 0, PROVISIONAL_S)
        self._provisional_until = now + provisional_s + 1 if provisional_s else now
        healthy_s = 0.0 if self.demotions.total else now - self.since
        # Only a higher priority displaces a provisional master. The sender IDs that break ties are
        # no reason to move an address.
        is_displaceable = (
            bool(message.rank.provisional_s) and self._rank.advskew < message.rank.advskew
        )
        preempt = self.hold_off.may_preempt(self.config.preemption, is_displaceable, healthy_s, now)
        reason = self._reason_to_take_over(message.rank, now, preempt=preempt or was_overtaken)
        is_damped = self.hold_off.damping.delays_takeover(
            message.rank, message.master_for_s or 0.0, now
        )
        if reason and not is_damped:
            # After a handover, a demoted BSD host may have taken over before a healthy backup
            # could. The member that handed over waits longer than usual, so that the healthy backup
            # can go first.
            is_last_resort = self.hold_off.handed_over and self.strict is None
            delay_s = 2 * widest_rank_delay_s(self._timing.interval_s) if is_last_resort else None
            self._plan_takeover(reason, now, delay_s)
        elif not self._was_overtaken_by_bsd(message.rank):
            self._takeover = None
            self._bidding = Bidding()

    def _review_vacancy(self, advert: Message, now: float) -> bool:
        """Return whether this backup may preempt a worse master that won only by being quicker."""
        was_overtaken = False
        if self._vacancy and self._vacancy.is_settled(now):
            if self._vacancy.was_filled_by_worse(self._rank, advert, now):
                was_overtaken = self.hold_off.may_correct(self._vacancy.since, now)
            else:
                self._vacancy = None
        self._note_missed_timer(now)
        return was_overtaken

    def _note_missed_timer(self, now: float) -> None:
        """Record a vacancy if this process was paused, as it may have missed an election.

        Adverts that were lost on the network create no vacancy, because one of them may have been a
        bow-out that named the successor.
        """
        due = self.next_timer() if self.master and self._vacancy is None else None
        if due is not None and now - due > _MISSED_TIMER_S:
            self._note_vacancy(now)

    def _note_vacancy(self, now: float, chosen_id: int = 0) -> None:
        """Record that the master of this Strict backup has left or has to leave."""
        if not (self.strict and self.master):
            return
        since = self.master.seen_at
        if self._vacancy and not self._vacancy.is_settled(now):
            # A process that resumes reads old adverts first, which would hide how long it was
            # paused.
            since = self._vacancy.since
        self._vacancy = Vacancy(since, now, self.master.rank.sender_id, chosen_id)

    def _was_overtaken_by_bsd(self, master: Rank) -> bool:
        """Return whether a worse Compatible member took over while this one waited for its turn.

        The BSDs take over without waiting, whatever their advskew is.
        """
        if (
            self.strict
            or self.hold_off.handed_over
            or self._takeover is None
            or self._takeover.reason not in _REASONS_WITHOUT_PREEMPTION
        ):
            return False
        authentication = self.config.authentication
        return (
            step_down_reason(self._rank, master, authentication.mode, authentication.dialect)
            is None
        )

    def _reason_to_take_over(self, master: Rank, now: float, *, preempt: bool) -> Reason | None:
        """Return why this backup takes over from a master of this rank, or None if it does not."""
        if master.fitness is None and not master.is_bow_out and self._has_fitter_peer(now):
            # The master runs an earlier version, which does not report its fitness. The fitter
            # member would take the addresses from this one, and could lose them to that master
            # again because of a demotion. The addresses would move in a circle for ever.
            return None
        if is_fitter(self._rank.fitness, master.fitness) and self.hold_off.overlooks_fitness(now):
            master = master._replace(fitness=None)
        tolerated = self.hold_off.tolerated_demotion(self.demotions.total, now)
        return takeover_reason(
            self._rank, master, self.config.authentication.mode, preempt, tolerated
        )

    def _has_fitter_peer(self, now: float) -> bool:
        if self.strict is None or self._rank.fitness is Fitness.ABLE:
            return False
        recent = (
            peer
            for peer in self.strict.peers.values()
            if now - peer.seen_at < _PEER_RECORD_MAX_AGE_S
        )
        return any(is_fitter(peer.fitness, self._rank.fitness) for peer in recent)

    def _receive_bow_out(self, message: Message, origin: Origin, now: float) -> None:
        """Plan a takeover, because the master is leaving.

        The successor that the master has named goes first, and the other backups follow by rank.
        The bow-out of any member but the current master is ignored.
        """
        if self.master and not self.master.sends_from(origin.source):
            return
        self._note_vacancy(now, message.peer_id)
        self.master = None
        self._detector = None
        # The master leaves on purpose, so its successor is not provisional.
        self._provisional_until = now
        if self.strict and message.peer_id == self.strict.sender_id:
            self._bidding = Bidding(is_pending=False)
            delay_s = 0.0
        else:
            delay_s = self._timing.rank_delay_s(self._rank)
            if message.peer_id:
                delay_s += widest_rank_delay_s(self._timing.interval_s)
        self._plan_takeover(Reason.MASTER_BOWED_OUT, now, delay_s)

    def _track_master(self, master: MasterSeen, interval_s: float, now: float) -> None:
        """Restart the dead time and the failure detector after an advert of ``master``."""
        self.master = master
        self._advert_at = None
        self._start_dead_time(interval_s if self.strict else self._timing.interval_s, now)
        if (
            not (self._uses_detector and self._may_be_master)
            or master.source in self._unprobeable_sources
        ):
            self._detector = None
            return
        if self._detector is None or self._detector.source != master.source:
            self._detector = FailureDetector(master.source)
        due_s = self._timing.advert_interval_s(master.rank.advskew, interval_s)
        if self._detector.receive_advert(due_s, now) and self._probe_limit.take(now):
            self._effects.append(ProbeMaster(master.source))

    def _challenge_sender(
        self, strict: StrictCodec, message: Message, origin: Origin, now: float
    ) -> None:
        """Ask the sender of a correctly signed packet to prove that the packet is no replay.

        If the packet is an advert, a takeover is postponed once, so that the proof can arrive.
        """
        if message.is_bid and message.trust is Trust.UNKNOWN and self._takeover:
            # In a large group, there would be too many packets if every backup challenged every
            # bidder.
            if is_close(self._rank, message.rank.advskew) and self._is_outranked_by(message.rank):
                self._packets += strict.challenge(self._rank, message, now)
            return
        if message.kind is not Kind.ADVERT:
            if self.state is State.BACKUP:
                self._packets += strict.challenge_newcomer(self._rank, message, now)
            return
        sender = f"{message.rank.sender_id:016x}"
        self._effects.append(PacketRejected(message.trust.value, origin.source, sender))
        self._packets += strict.challenge(self._rank, message, now)
        # Without the rank delay, all backups would take over at the same time after the wait.
        verified_at = now + VERIFY_WAIT_S + self._timing.rank_delay_s(self._rank)
        if self._takeover and not self._takeover.held:
            self._takeover.at = max(self._takeover.at, verified_at)
            self._takeover.held = True
        if self._dead_at is not None and not self._is_dead_time_extended:
            self._dead_at = max(self._dead_at, verified_at)
            self._is_dead_time_extended = True

    def _step_down_if_stalled(self, now: float) -> None:
        """Step down if this master has not advertised for so long that a backup has taken over."""
        if self._is_stalled(now):
            self._change_state(Reason.STALLED, now)

    def _is_stalled(self, now: float) -> bool:
        limit_s = (
            2 * HANDOVER_LIMIT_S if self.state is State.HANDOVER else self._timing.stall_limit_s
        )
        return self.state.holds_addresses and now - self._advertised_at > limit_s

    def _advertise(self, now: float, *, again: bool = False) -> None:
        """Send an advert and schedule the next one.

        With ``again``, a Strict master repeats the advert after 10 ms. Use it for a change that one
        lost packet must not delay by a whole interval.
        """
        self._send(self._codec.advert(self._current_rank(now), now - self.since, now), now)
        self.hold_off.damping.observe(self._rank, now, is_own=True)
        self._advertised_at = now
        self._advert_at = self._timing.next_advert_at(self._rank.advskew, now)
        if again and self.strict:
            self._advert_at = min(self._advert_at, now + FOLLOW_UP_S)

    def _start_dead_time(self, master_interval_s: float, now: float) -> None:
        """Start the dead time.

        carp(4) has no tie-break, so Compatible members add a random fraction of one advskew step,
        which separates equal backups.
        """
        jitter_s = 0.0 if self.strict else self._random_bits(8) / 256 / 256
        self._dead_at = now + self._timing.dead_time_s(master_interval_s) + jitter_s
        self._is_dead_time_extended = False

    def _search_for_master(self, now: float) -> None:
        """Ask whether there is a master, and start the dead time in case the answers are lost."""
        self._start_dead_time(self._timing.interval_s, now)
        self._bidding = Bidding()
        if self.strict and self._may_be_master:
            self._solicits_left = SOLICIT_COUNT
            self._solicit(now)
            self._effects.append(ProbeAddress())

    def _solicit(self, now: float) -> None:
        """Send the next request for a master, or plan the takeover if no master has answered."""
        # If this process was paused, answers may be waiting to be read. The attempt therefore does
        # not count towards ``SOLICIT_COUNT``.
        is_late = self._solicit_at is not None and now - self._solicit_at > SOLICIT_SPACING_S
        if self.strict and (self._solicits_left or is_late):
            if not is_late:
                self._solicits_left -= 1
            self._packets.append(self.strict.question(self._rank, now))
            self._solicit_at = now + SOLICIT_SPACING_S
        else:
            self._solicit_at = None
            self._plan_takeover(Reason.NOBODY_THERE, now)

    def _stop_soliciting(self) -> None:
        self._solicit_at = None
        if self._takeover and self._takeover.reason is Reason.NOBODY_THERE:
            self._takeover = None

    def _probe_late_master(self, detector: FailureDetector, now: float) -> None:
        due = detector.next_timer()
        if due is None or now < due:
            return
        should_probe, failure = detector.handle_timer(now)
        if should_probe and detector.process_answered and self.strict and self.master:
            # The master's process is alive, so request an advert instead of probing again.
            self._packets.append(self.strict.question(self._rank, now, self.master))
        elif should_probe:
            self._effects.append(ProbeMaster(detector.source))
        self._act_on_detection(detector, failure, now)

    def _act_on_detection(
        self, detector: FailureDetector, failure: Reason | None, now: float
    ) -> None:
        if failure and detector.silent_since is not None:
            if self._takeover is None or self._takeover.reason is not failure:
                # Tell the other groups on this host, but only once.
                self._effects.append(MasterDead(detector.source, failure, detector.silent_since))
            self._plan_takeover(failure, now)

    def _master_timed_out(self, due: float, now: float) -> None:
        if self._leaves_parked_addresses(now):
            self._dead_at = now + self._timing.interval_s
        else:
            self._take_over(Reason.MASTER_TIMED_OUT, due, now)

    def _leaves_parked_addresses(self, now: float) -> bool:
        """Return whether this member should leave the addresses with a host that sends no adverts.

        That host may have *parked* them: it keeps serving while its CARP process is replaced. A
        member that cannot serve would only do harm by taking over.
        """
        if not (self._foreign_mac and self.strict):
            return False
        return now - self.since < PARKED_S and self.demotions.fitness.is_unable

    def _plan_takeover(self, reason: Reason, now: float, delay_s: float | None = None) -> None:
        """Schedule a takeover for this member's turn, unless an earlier one is scheduled."""
        at = now + (self._timing.rank_delay_s(self._rank) if delay_s is None else delay_s)
        if self._may_be_master and (self._takeover is None or at < self._takeover.at):
            self._takeover = Takeover(at, reason, now)
            if reason is not Reason.PREEMPTED_WORSE:
                self._note_vacancy(now)

    def _turn_at(self) -> float | None:
        """Return when this backup takes over if no further packet arrives."""
        turn_at = self._dead_at
        if self._takeover and (turn_at is None or self._takeover.at < turn_at):
            turn_at = self._takeover.at
        return None if turn_at is None else max(turn_at, self._bidding.not_before)

    def _bid_at(self) -> float | None:
        """Return when this backup decides whether to send a bid (``turns.py``)."""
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
        """Whether the turn is so late that a bid does not delay the takeover.

        A bid is then always worth sending, because it may reach backups that this member does not
        know.
        """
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
        """Let a better backup go first, even if this one still thinks the master is alive."""
        if self.state is State.BACKUP and self._is_outranked_by(bidder):
            self._bidding.outbid(self._timing.interval_s, now)

    def _is_outranked_by(self, backup: Rank) -> bool:
        return should_step_down(self._rank, backup, Mode.STRICT, self.config.authentication.dialect)

    def _take_over(self, reason: Reason, noticed_at: float, now: float) -> None:
        self._takeover = None
        self.noticed_at = noticed_at
        if not self._may_be_master:
            self._dead_at = self.master = None
            return
        self._took_over_despite_conflict = bool(self._foreign_mac)
        if self._foreign_mac:
            self._effects.append(AddressConflict(self._foreign_mac))
        self.predecessor = self.master
        self.asked_since = self._detector.silent_since if self._detector else None
        self._claim.take_over(now, after_silence=reason in _REASONS_OF_SILENCE)
        self._change_state(reason, now)

    def _change_state(self, reason: Reason, now: float) -> None:
        """Make the transition for ``reason``, and set up what the new state needs."""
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
        self._takeover = None
        self._detector = None
        self._dead_at = None
        self._advert_at = None
        self._handover_until = None
        self._solicit_at = None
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
            self._start_dead_time(self._timing.interval_s, now)
            if self._is_closing:  # ``close`` has only waited for the end of the handover.
                self._change_state(Reason.CLOSED, now)
            elif reason is Reason.STALLED:
                # The other hosts may have been paused too, so there may be no master.
                self._search_for_master(now)
        elif new is State.INIT:
            self.master = None

    def _become_master(self, now: float) -> None:
        self.master = None
        self._foreign_mac = ""
        self.overlap_ends_at = now
        self.hold_off.became_master()
        self._provisional_until = max(
            self._provisional_until, self.hold_off.doubtful_until(self.reason, now)
        )
        self._effects.append(TakeAddresses())
        self._advertise(now, again=True)

    def _enter_backup(self, reason: Reason, now: float, up_since: float) -> None:
        self.hold_off.up_since = up_since
        self.hold_off.steady_since = now
        self._provisional_until = up_since + PROVISIONAL_S
        self._change_state(reason, now)

    def _bow_out(self, reason: Reason, now: float, successor_id: int = 0) -> None:
        """Send a bow-out, and keep serving clients until the successor advertises."""
        self._change_state(reason, now)
        self._send_bow_outs(successor_id, now)
        self._advertised_at = now
        self._handover_until = now + HANDOVER_LIMIT_S

    def _send_bow_outs(self, successor_id: int, now: float) -> None:
        """Send a bow-out, and in Strict mode repeat it if no successor advertises.

        In Compatible mode, a second bow-out would make a carp(4) backup take over from the
        successor.
        """
        self._successor_id = successor_id
        self._send_bow_out(now, successor_id)
        self._advert_at = now + FOLLOW_UP_S if self.strict else None

    def _send_bow_out(self, now: float, successor_id: int) -> None:
        self._send(self._codec.bow_out(self._rank, successor_id), now)
        self._advert_at = None

    def _send(self, packet: bytes, now: float) -> None:
        self._packets += self._with_rollout_copies(packet, now)

    def _with_rollout_copies(self, packet: bytes, now: float) -> list[bytes]:
        """Return the packet, and its copies for Compatible members with an older address list."""
        if isinstance(self._codec, CompatibleCodec):
            return [packet, *self._codec.repeat(now)]
        return [packet]

    def _end_handover(self, due: float, now: float) -> None:
        """End a handover in which no successor took over.

        A member that has to leave does so anyway. A member that was only asked to hand over stays
        master.
        """
        if now - due > HANDOVER_LIMIT_S / 4:
            # This process was paused, so adverts of the successor may be waiting to be read.
            self._handover_until = now + HANDOVER_LIMIT_S / 4
        elif self._is_closing:
            self._change_state(Reason.CLOSED, now)
        else:
            self._change_state(Reason.NO_SUCCESSOR if self._may_be_master else Reason.EXCLUDED, now)

    def _rank_changed(self, could_be_master: bool, now: float) -> None:
        """React to a change of this member's own rank.

        A master advertises the new rank at once, so that a better member can take over. A master
        that is now excluded from the election bows out.
        """
        self.hold_off.steady_since = now
        if self.state is State.MASTER:
            if self._may_be_master:
                self._advertise(now, again=True)
            else:
                self._bow_out(Reason.EXCLUDED, now)
        elif not self._may_be_master:
            self._takeover = self._detector = self._solicit_at = None
        elif self.state is State.BACKUP and self.master is None and not could_be_master:
            self._search_for_master(now)
        elif self.state is State.BACKUP and self.master and self._is_pausing(self.master, now):
            # This master has announced a long pause, as it does before its process is replaced. No
            # advert will arrive to trigger the comparison, so it is made here.
            self._take_over_if_fitter(self.master.rank, now)

    def _is_pausing(self, master: MasterSeen, now: float) -> bool:
        return (
            master.rank.advbase > self._rank.advbase
            or now - master.seen_at > self._timing.interval_s
        )

    def _take_over_if_fitter(self, master: Rank, now: float) -> None:
        if not is_fitter(self._rank.fitness, master.fitness):
            return
        if reason := self._reason_to_take_over(master, now, preempt=False):
            self._plan_takeover(reason, now)

    def _identity_changed(self, epoch: int, twin: bool) -> None:
        self._effects.append(IdentityChanged(epoch, twin))
        self._update_derived_settings()

    def _update_derived_settings(self) -> None:
        """Cache the values that follow from the configuration, the demotions and the identity.

        They are needed for every packet, but change rarely.
        """
        self._may_be_master = self.config.priority > 0 and not self.demotions.excluded
        fitness = self.demotions.ranked_fitness if self._is_fitness_ranked else None
        self._rank = own_rank(
            self.config, self.demotions.total, self.strict.sender_id if self.strict else 0, fitness
        )
        # A carp(4) master with IPv4 and IPv6 addresses sends from two source addresses in turn, so
        # the failure detector cannot tell from one of them that the master is late.
        self._uses_detector = self.config.detection is Detection.PROBE and (
            self.strict is not None or len({a.version for a in self.config.addresses}) == 1
        )
        # A master that sends from a virtual address, or without a source address, cannot be probed.
        self._unprobeable_sources = {
            "0.0.0.0",
            "::",
            *(str(address) for address in self.config.addresses),
        }
        self._timing = timing_of(self.config)


def _sender_of_advert(
    before: MasterSeen | None, message: Message, origin: Origin, now: float
) -> MasterSeen:
    """Describe the sender of an advert. ``before`` is the sender of the previous advert."""
    sender = MasterSeen(origin.source, message.rank, now)
    is_strict = bool(message.rank.sender_id)
    return sender if before is None or is_strict else before.followed_by(sender)


def _signed_settings(config: GroupConfig) -> tuple[object, ...]:
    """Return the settings on which the codec depends."""
    return config.authentication, config.addresses, config.advertisement_interval_s
