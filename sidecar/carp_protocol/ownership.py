"""Whether the kernel of this host has the addresses of a group: the second state machine of a member, beside ``election``.

Rule 1: everything that decides about its transitions is here. The engine reports what the election wants, and
``carp_sidecar`` what the kernel did.
Rule 2: nothing here knows netlink, nftables or devices.

Theory of operation
===================

A member that becomes master asks the kernel to add the addresses, and a member that steps down asks it to remove them. The
kernel needs a millisecond for that, or seconds while another program holds its lock, and it may refuse. So every state that
waits for the kernel has a deadline, and the deadline has a consequence:

TAKING    The kernel was asked to add the addresses. If it refuses, or does not answer until the deadline, the member steps
          down, so that a backup can serve.
HELD      The kernel has the addresses. If another program removes them, they are added again.
YIELDING  The successor has advertised. For 40 ms it answers packets that still arrive here, but no ARP request.
DROPPING  The kernel was asked to remove the addresses. It is asked again until it has removed them, and the fence silences
          them until then.
FREE      The kernel has none of the addresses.

A predecessor that still answers leaves when it receives the first advert of its successor. So the successor does not advertise
before its own kernel answers for the addresses, or no host would answer clients for a moment.
"""

__all__ = ["KERNEL_DEMOTION_NAME", "TRANSITIONS", "AddressState", "Ownership"]

from collections import deque
from enum import Enum

from .conflict import ConflictDetector
from .effects import (
    AddAddresses,
    AddressConflict,
    AddressesFree,
    AddressesHeld,
    Announce,
    Effect,
    LeaveToSuccessor,
    Reason,
    ReleaseAddresses,
    RemoveAddresses,
    ReportProblem,
    State,
    StateChanged,
    TakeAddresses,
)
from .engine import Engine
from .rate_limit import KeyedTokenBucket
from .timing import timing_of, widest_rank_delay_s

KERNEL_DEMOTION_NAME = "kernel"
"""The demotion of a member whose kernel refused the addresses several times."""

_INTERVALS_FOR_KERNEL, _SHORTEST_LIMIT_S = 2, 0.5
"""How long the kernel may need to add addresses. It takes less than a millisecond, unless a program or a driver holds its lock."""
YIELDING_S = 0.04
"""A successor announces the addresses again 7, 15 and 31 ms after the first time. That corrects a switch that a late answer misled."""
_REMOVE_AGAIN_S = 0.5
_LIVE_PREDECESSOR = frozenset(
    {
        Reason.MASTER_BOWED_OUT,
        Reason.MASTER_DEMOTED,
        Reason.MASTER_PROCESS_DEAD,
        Reason.PREEMPTED_WORSE,
    }
)
_SUCCESSOR_THERE = frozenset({Reason.SUCCESSOR_HEARD, Reason.BETTER_MASTER})
_PATIENCE = 2
"""After this many refusals in a row, the member pauses before it asks the kernel again. The first ones may be a lack of memory."""
_LONGEST_PAUSE_S = 60.0
_SOON_S = 60.0
"""A member that the kernel refused becomes master again this soon only if no other member can serve."""


class AddressState(Enum):
    """The addresses in the kernel of this host, as far as this member knows."""

    FREE = "free"
    TAKING = "taking"
    HELD = "held"
    YIELDING = "yielding"
    DROPPING = "dropping"


class _Event(Enum):
    """What leads from one state to another."""

    WANTED = "wanted"
    """The election made this member master, or an address was lost, or the configuration has other addresses now."""
    ADDED = "added"
    SUCCESSOR_THERE = "successor-there"
    UNWANTED = "unwanted"
    """The member stepped down, or its time to yield is over, or the kernel has not removed the addresses yet."""
    REMOVED = "removed"


TRANSITIONS: dict[AddressState, dict[_Event, AddressState]] = {
    AddressState.FREE: {_Event.WANTED: AddressState.TAKING},
    AddressState.TAKING: {
        _Event.WANTED: AddressState.TAKING,
        _Event.ADDED: AddressState.HELD,
        _Event.SUCCESSOR_THERE: AddressState.YIELDING,
        _Event.UNWANTED: AddressState.DROPPING,
    },
    AddressState.HELD: {
        _Event.WANTED: AddressState.TAKING,
        _Event.SUCCESSOR_THERE: AddressState.YIELDING,
        _Event.UNWANTED: AddressState.DROPPING,
    },
    AddressState.YIELDING: {
        _Event.WANTED: AddressState.TAKING,
        _Event.UNWANTED: AddressState.DROPPING,
    },
    AddressState.DROPPING: {
        _Event.WANTED: AddressState.TAKING,
        _Event.UNWANTED: AddressState.DROPPING,
        _Event.REMOVED: AddressState.FREE,
    },
}


class Ownership:
    """Stands between an engine and the kernel. Not thread-safe; never blocks; ``now`` is monotonic and in seconds.

    ``carp_sidecar`` gives the engine what comes from the network and the user, and this object what the kernel did. After every input, it
    takes effects, packets and the next deadline from here. Those of the engine are among them.
    """

    def __init__(self, engine: Engine) -> None:
        self.state = AddressState.FREE
        self.fenced = False
        """Whether a fence can suppress ARP while this member yields. ``carp_sidecar`` keeps it up to date."""
        self.refusal = ""
        """Why this member cannot serve all addresses, a sentence; empty if it can."""
        self.took_s: float | None = None
        """How long the kernel needed for the last takeover."""
        self._engine = engine
        self._effects: deque[Effect] = deque()
        self._held_back: list[bytes] = []
        """Packets that wait until the kernel answers for the addresses."""
        self._request = 0
        """The number of the latest request. Answers to earlier ones mean nothing any more."""
        self._deadline: float | None = None
        """When the state ends that waits for the kernel or for a successor."""
        self._silent_until: float | None = None
        """When the packets leave at the latest; None: they leave at once."""
        self._unanswered: set[str] = set()
        """IPv6 addresses that the kernel has added, but does not answer for yet."""
        self._decided_at: float | None = None
        """When this member became master; None: the kernel has answered since."""
        self._reason = Reason.STARTED
        self._losses = KeyedTokenBucket(rate_per_s=1, burst=10)
        """For each address, because a program that removes all of them at once has removed each one once."""
        self._refusals = 0
        self._refused_at = 0.0
        self._incomplete = False
        """Whether this member serves only some of the addresses, because no other member can serve all of them."""
        self._retry_at: float | None = None
        """When the kernel is asked again after several refusals."""
        self._conflicts = ConflictDetector(engine)
        self._advertised_at = 0.0
        self._received_at_step_down: int | None = None

    # ---- what carp_sidecar takes ------------------------------------------------------------------------------

    def next_effect(self, now: float) -> Effect | None:
        """What to do next; None: nothing."""
        while not self._effects:
            effect = self._engine.next_effect()
            if effect is None:
                return None
            self._follow(effect, now)
        return self._effects.popleft()

    def packets_to_send(self) -> list[bytes]:
        """The IP payloads to send now, in order."""
        packets = self._held_back + self._engine.packets_to_send()
        self._held_back = packets if self.is_silent else []
        return [] if self.is_silent else packets

    def next_timer(self) -> float | None:
        """When ``handle_timer`` is due; None: only an input can change anything."""
        due = self._engine.next_timer()
        for timer in (
            self._deadline,
            self._silent_until,
            self._retry_at,
            self._conflicts.next_timer(),
        ):
            if timer is not None and (due is None or timer < due):
                due = timer
        return due

    def warning(self, now: float) -> str:
        """``refusal``, unless this member is a backup that may be master again by now."""
        waits = self._retry_at is not None or now < self._engine.restraint.refused_until
        return self.refusal if waits or self._engine.state.holds_addresses else ""

    @property
    def is_silent(self) -> bool:
        """Whether the member sends nothing yet, because its predecessor still answers."""
        return self._silent_until is not None

    @property
    def is_using_addresses(self) -> bool:
        """Whether the kernel has the addresses, or was asked to add them."""
        return self.state not in (AddressState.DROPPING, AddressState.FREE)

    # ---- inputs -----------------------------------------------------------------------------------------------

    def handle_timer(self, now: float) -> None:
        """Call when ``next_timer`` has come, with a time not before it."""
        if self._silent_until is not None and now >= self._silent_until:
            self._send_waiting()
        if self._deadline is not None and now >= self._deadline:
            self._deadline_passed(self._deadline, now)
        if self._retry_at is not None and now >= self._retry_at:
            self._retry(now)
        if mac := self._conflicts.judge(now):
            if self._engine.would_yield:
                self._engine.yield_to(mac, now)
            else:
                self._effects += [AddressConflict(mac), Announce()]
        due = self._engine.next_timer()
        if due is not None and now >= due:
            self._engine.handle_timer(now)

    def added(
        self, request: int, now: float, refusal: str = "", *, some_held: bool = False
    ) -> None:
        """The kernel has answered ``AddAddresses``. ``refusal``: why it refused some, a sentence; ``some_held``: it has the others."""
        if request != self._request or self.state is not AddressState.TAKING:
            return
        if refusal and not self._may_stay(refusal, now, some_held=some_held):
            return
        if not refusal:
            self._refusals, self.refusal = 0, ""
        self._enter(_Event.ADDED, None)
        if self._decided_at is not None:
            self.took_s = now - self._decided_at
        if not self._unanswered:
            self._send_waiting()

    def answers(self, address: str, now: float) -> None:
        """The kernel answers for an address from now on. For IPv6 this is a moment after it was added.

        If the kernel refused an address before, it is asked again at once, because it may have accepted a renewal since.
        """
        if self._incomplete and self._retry_at is not None:
            self._retry_at = now
        if address in self._unanswered:
            self._unanswered.discard(address)
            if not self._unanswered and self.state is AddressState.HELD:
                self._send_waiting()

    def removed(self, request: int, now: float, *, failed: bool = False) -> None:
        """The kernel has answered ``RemoveAddresses``."""
        if request != self._request or self.state is not AddressState.DROPPING:
            return
        if failed:
            self._deadline = now + _REMOVE_AGAIN_S
        else:
            self._enter(_Event.REMOVED, None)
            self._effects.append(AddressesFree())

    def lost(self, what: str, now: float) -> None:
        """``what`` another program did to the addresses, a phrase. They are added again, but each at most ten times in ten seconds."""
        if self.state is not AddressState.HELD or not self._engine.state.holds_addresses:
            return  # what is lost together is added together
        if self._losses.take(what, now):
            self._effects.append(ReportProblem(f"{what} by another program; putting it back"))
            self._engine.addresses_lost(now)
        else:
            self._effects.append(
                ReportProblem(f"{what} again and again; stepping down", severe=True)
            )
            self._engine.addresses_failed(now)

    def claimed(self, mac: str, now: float) -> None:
        """Another host with this ``mac`` answers for an address, or claims it."""
        if self._engine.state is State.MASTER:
            self._conflicts.claimed(mac, now)
        else:
            self._engine.address_answered(mac)

    def changed(self, now: float, *, more: bool) -> None:
        """The configuration or the device changed. ``more``: the kernel has to add something."""
        if more and self.state in (AddressState.TAKING, AddressState.HELD):
            self._ask(now)

    def stop_yielding(self, now: float) -> None:
        """Remove the addresses now: soon ``carp_sidecar`` does not know any more which they are."""
        if self.state is AddressState.YIELDING:
            self._drop(now)

    def reconsider(self, now: float) -> None:
        """The configuration is another one, so the kernel may accept now what it refused."""
        self._refusals, self.refusal, self._retry_at = 0, "", None
        self._engine.set_demotion(KERNEL_DEMOTION_NAME, 0, now)
        if self._incomplete:
            self._engine.addresses_lost(now)

    def advertised(self, now: float, error: str = "", received: int = 0) -> bool:
        """The master has sent an advert, or failed to (``error``). Returns whether it may go on answering for its addresses.

        If all adverts fail until its lease has ended, it steps down, because a backup takes over then. If it is master again and no member
        has sent anything since (``received`` counts their packets), no other member serves. Then it stays, although no host receives its
        adverts.
        """
        remedy = "look for a firewall or tc rule on this host that drops IP protocol 112"
        if not error and self._received_at_step_down is not None:
            self._received_at_step_down, self.refusal = None, ""
        if not error or received == self._received_at_step_down:
            self._advertised_at = now
            if error:
                self.refusal = (
                    f"no advert can be sent ({error}), so no other member would take over; {remedy}"
                )
            return True
        if (silent_s := now - self._advertised_at) > timing_of(self._engine.config).lease_s():
            self._received_at_step_down = received
            self._may_stay(f"no advert could be sent for {silent_s:.1f} s ({error}); {remedy}", now)
        return False

    # ---- transitions ------------------------------------------------------------------------------------------

    def _follow(self, effect: Effect, now: float) -> None:
        """An effect of the engine: do what concerns the addresses, and pass the others on."""
        match effect:
            case StateChanged():
                self._effects.append(effect)
                self._reason = effect.reason
                if effect.new is State.MASTER:
                    self._decided_at = self._advertised_at = now
                    self._incomplete = False
                elif effect.new is State.HANDOVER:
                    self._effects.append(LeaveToSuccessor())
            case TakeAddresses():
                # The engine also asks when a master has lost an address, and then there is no predecessor.
                is_new_master = self._decided_at is not None
                if is_new_master and self._reason in _LIVE_PREDECESSOR:
                    # The predecessor leaves at our first advert, so that waits until the kernel answers for the addresses.
                    self._silent_until = now + widest_rank_delay_s(
                        self._engine.config.advertisement_interval_s
                    )
                    self._unanswered = {
                        str(address)
                        for address in self._engine.config.addresses
                        if address.version == 6
                    }
                self._ask(now)
            case ReleaseAddresses():
                self._release(now)
            case Announce() if self.is_silent:
                pass  # it announces them soon anyway
            case _:
                self._effects.append(effect)

    def _enter(self, event: _Event, deadline: float | None) -> None:
        self.state = TRANSITIONS[self.state][event]
        self._deadline = deadline

    def _ask(self, now: float) -> None:
        self._enter(_Event.WANTED, now + self._limit_s)
        self._request += 1
        self._effects.append(AddAddresses(self._request, self._limit_s))

    @property
    def _limit_s(self) -> float:
        return max(
            _SHORTEST_LIMIT_S, _INTERVALS_FOR_KERNEL * self._engine.config.advertisement_interval_s
        )

    def _send_waiting(self) -> None:
        """Let the packets go that wait. If the kernel has the addresses, they are announced first: then clients are here already."""
        self._silent_until, self._unanswered = None, set()
        if self.state is AddressState.HELD and self._engine.state is State.MASTER:
            self._effects.append(
                AddressesHeld(self.took_s if self._decided_at is not None else None)
            )
            self._decided_at = None

    def _release(self, now: float) -> None:
        self._decided_at = self._silent_until = None
        self._unanswered, self._held_back = set(), []
        if self.state in (AddressState.FREE, AddressState.DROPPING):
            return
        if self.fenced and self._reason in _SUCCESSOR_THERE:
            self._enter(_Event.SUCCESSOR_THERE, now + YIELDING_S)
            self._effects.append(LeaveToSuccessor())
        else:
            self._drop(now)

    def _drop(self, now: float) -> None:
        self._enter(_Event.UNWANTED, now + _REMOVE_AGAIN_S)
        self._request += 1
        self._effects.append(RemoveAddresses(self._request))

    def _deadline_passed(self, due: float, now: float) -> None:
        if self.state is not AddressState.TAKING:
            self._drop(now)
        elif (
            now - due > _SHORTEST_LIMIT_S / 4
        ):  # this process was late itself, and the answer may be waiting to be read
            self._deadline = now + _SHORTEST_LIMIT_S / 4
        else:
            self._deadline = None
            remedy = "look for a driver or program that blocks `ip link`"
            self._may_stay(
                f"the kernel did not add the addresses within {self._limit_s:g} s; {remedy}", now
            )

    # ---- a kernel that refuses --------------------------------------------------------------------------------

    def _may_stay(self, refusal: str, now: float, *, some_held: bool = False) -> bool:
        """Whether the member stays master although the kernel refused some addresses.

        It steps down, so that another member can serve them all. But if it is master again soon, no other member can. Then it serves
        those that the kernel has, if there are any.
        """
        soon, self._refused_at = now - self._refused_at < _SOON_S, now
        self._refusals += 1
        stayed = self._incomplete
        self._incomplete = some_held and (stayed or (soon and self._refusals > _PATIENCE))
        self.refusal = refusal
        if not stayed:
            self._effects.append(ReportProblem(refusal, severe=True))
        if self._incomplete and not stayed:
            self._effects.append(
                ReportProblem(
                    "no other member can be master, so this one serves only the addresses that its kernel accepted"
                )
            )
        if not self._incomplete:
            self._engine.addresses_failed(now)
        if self._refusals > _PATIENCE:
            self._retry_at = now + min(2.0 ** min(self._refusals - _PATIENCE, 10), _LONGEST_PAUSE_S)
            if not self._incomplete:
                self._engine.set_demotion(KERNEL_DEMOTION_NAME, None, now)
        return self._incomplete

    def _retry(self, now: float) -> None:
        self._retry_at = None
        if self._incomplete:
            self._engine.addresses_lost(now)
        else:
            self._engine.set_demotion(KERNEL_DEMOTION_NAME, 0, now)
