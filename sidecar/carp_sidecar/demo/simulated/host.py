"""A host with one member: the election, the kernel, and a model of the shell that checks what every shell relies on.

Time is what ``now`` says. A stalled host gets neither packets nor timers, and on waking gets the packets first.
"""

__all__ = ["Host", "InvariantViolation", "KernelBehaviour"]

import random
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum

from carp_protocol.config import GroupConfig
from carp_protocol.counter import Identity
from carp_protocol.effects import (
    AddAddresses,
    AddressesHeld,
    Announce,
    Effect,
    IdentityChanged,
    Reason,
    RemoveAddresses,
    State,
    StateChanged,
)
from carp_protocol.engine import Engine
from carp_protocol.ownership import AddressState, Ownership
from carp_protocol.packet import HEADER_LENGTH, decode_untrusted

Input = Callable[[Engine, float], object]

_MAX_ROUNDS = 50
"""An engine that wants its timer again at the same instant this often never lets go of it."""
_LEASE_FACTOR = 2.75
_HANDOVER_S = 0.5
"""Later than this after its last advert or bow-out a member has let go: in intervals as MASTER, in seconds in HANDOVER."""


class InvariantViolation(AssertionError):
    """A promise of the engine is broken."""


class KernelBehaviour(Enum):
    """What the kernel does when it is asked to add or to remove addresses."""

    PROMPT = "prompt"
    SLOW = "slow"
    SILENT = "silent"
    REFUSING = "refusing"
    """It adds none, and removes them."""


@dataclass(slots=True)
class Host:
    """``address`` is its own; ``holds`` says whether it answers for the group's addresses."""

    number: int
    address: str
    config: GroupConfig
    dice: random.Random
    identity: Identity
    version: type[Engine] = Engine
    engine: Engine | None = None
    ownership: Ownership | None = None
    kernel: KernelBehaviour = KernelBehaviour.PROMPT
    alive: bool = True
    """The host; the process is alive when it also has an engine."""
    stalled: bool = False
    holds: bool = False
    announced_at: float = 0.0
    """When it last told the segment that the addresses are here."""
    timer: float | None = None
    spoke_at: float = 0.0
    waiting: deque[Input] = field(default_factory=deque)
    effects: list[tuple[float, Effect]] = field(default_factory=list)
    sent_at: deque[float] = field(default_factory=deque)
    outbox: list[bytes] = field(default_factory=list)
    pending: list[Effect] = field(default_factory=list)

    @property
    def state(self) -> State:
        return self.engine.state if self.engine else State.INIT

    @property
    def is_master(self) -> bool:
        return self.state is State.MASTER

    def boot(self, now: float, identity: Identity, up_since: float | None = None) -> None:
        """Start the process, with what it found of its state. ``up_since``: the host is up, and the group is new on it."""
        self.die(host=False)
        self.alive, self.identity = True, identity
        self.engine = self.version(self.config, identity, self.dice.getrandbits)
        self.ownership = Ownership(self.engine)
        self.feed(lambda engine, at: engine.start(at, up_since), now)

    def die(self, *, host: bool) -> None:
        """End the process at once, or the whole host; whatever outlives the process removes the addresses."""
        self.engine = self.ownership = self.timer = None
        self.holds = self.stalled = False
        self.waiting.clear()
        self.alive = not host

    def feed(self, give: Input, now: float) -> None:
        """One input, then what the shell does after every input."""
        if self.engine is None or self.ownership is None:
            return
        if self.stalled:
            self.waiting.append(give)
            return
        give(self.engine, now)
        self._drain(self.engine, self.ownership, now)

    def tick(self, now: float) -> None:
        """Give the engine its timer; it must not ask for the same instant for ever."""
        for _ in range(_MAX_ROUNDS):
            if self.ownership is None or self.stalled or self.timer is None or self.timer > now:
                return
            self.feed(self._give_timer, now)
        raise InvariantViolation(f"host {self.number} spins at {now}: {self.state}")

    def _give_timer(self, _: Engine, now: float) -> None:
        if self.ownership:
            self.ownership.handle_timer(now)

    def wake(self, now: float) -> None:
        """End a stall: packets that waited come first, then the timer."""
        self.stalled = False
        while self.waiting:
            self.feed(self.waiting.popleft(), now)

    def _drain(self, engine: Engine, ownership: Ownership, now: float) -> None:
        while (effect := ownership.next_effect(now)) is not None:
            self._carry_out(effect, ownership, now)
        for packet in ownership.packets_to_send():
            self._check_before_sending(engine, packet, now)
            self.sent_at.append(now)
            self.outbox.append(packet)
        self.timer = ownership.next_timer()
        if (
            ownership.state in (AddressState.HELD, AddressState.FREE)
            and engine.state.holds_addresses != self.holds
        ):
            raise InvariantViolation(
                f"host {self.number} is {engine.state} and holds addresses: {self.holds}"
            )
        if engine.state in (State.MASTER, State.HANDOVER) and self.timer is None:
            raise InvariantViolation(f"host {self.number} is {engine.state} without a deadline")

    def kernel_answers(
        self, effect: AddAddresses | RemoveAddresses, ownership: Ownership, now: float
    ) -> None:
        """It did what it was asked, or refused."""
        if isinstance(effect, RemoveAddresses):
            ownership.removed(effect.request, now)
        elif self.kernel is KernelBehaviour.REFUSING:
            ownership.added(effect.request, now, "the kernel refused")
        else:
            ownership.added(effect.request, now)
            self.holds = ownership.state is AddressState.HELD

    def _carry_out(self, effect: Effect, ownership: Ownership, now: float) -> None:
        self.effects.append((now, effect))
        if isinstance(effect, (AddressesHeld, Announce)):
            self.announced_at = now
        elif isinstance(effect, (AddAddresses, RemoveAddresses)):
            if isinstance(
                effect, RemoveAddresses
            ):  # The fence silences at once what the kernel has not removed yet.
                self.holds = False
            if self.kernel is KernelBehaviour.PROMPT:
                self.kernel_answers(effect, ownership, now)
            elif self.kernel is not KernelBehaviour.SILENT:
                self.pending.append(effect)
        elif (
            isinstance(effect, StateChanged)
            and effect.new is State.MASTER
            and effect.reason is not Reason.NO_SUCCESSOR
        ):
            # The time for the next advert begins with a takeover. A master that found no successor has never let the addresses go.
            self.spoke_at = now
        elif isinstance(effect, IdentityChanged):
            sender_id = (
                self.dice.getrandbits(64) if effect.twin else self.identity.sender_id
            )  # A twin has the same id as this host.
            self.identity = Identity(sender_id, effect.epoch)
        else:
            self.pending.append(effect)

    def _check_before_sending(self, engine: Engine, packet: bytes, now: float) -> None:
        """A master that was late has released before any advert leaves."""
        header = decode_untrusted(packet)
        is_advert = len(packet) == HEADER_LENGTH or packet[HEADER_LENGTH + 1] == 1
        if header.is_bow_out:
            self.spoke_at = now
        if not is_advert or header.is_bow_out:
            return
        if (
            now - self.spoke_at
            > max(_LEASE_FACTOR * self.config.advertisement_interval_s, _HANDOVER_S)
            and self.holds
        ):
            raise InvariantViolation(
                f"host {self.number} advertises {now - self.spoke_at:.3f} s after its last advert and never let go"
            )
        if not engine.state.holds_addresses:
            raise InvariantViolation(f"host {self.number} advertises as {engine.state}")
        self.spoke_at = now
