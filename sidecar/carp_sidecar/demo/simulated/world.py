"""Hosts, a segment and a clock that only moves when told: the whole of a cluster in one process, decided by one seed."""

# ruff: noqa: S311 - the dice decide delays and losses, not secrets

__all__ = ["CLIENT", "World"]

import heapq
from collections.abc import Callable, Sequence
from itertools import count
from random import Random

from carp_protocol.config import GroupConfig
from carp_protocol.counter import Identity
from carp_protocol.effects import AddAddresses, ProbeAddress, ProbeMaster, RemoveAddresses
from carp_protocol.engine import Engine
from carp_protocol.failure_detector import ProbeAnswer
from carp_sidecar.demo.simulated.host import Host, KernelBehaviour
from carp_sidecar.demo.simulated.network import Impairments, Network, address_of, origin_of

CLIENT = 0
"""The client's number on the network. Members are numbered from 1."""
KERNEL_S = 0.3
"""How long a slow kernel needs."""
REFUSAL_S = 0.001
GUARDIAN_S = 0.1
"""From a guardian's bow-out to the removal of the addresses. The real one waits for an announcement, which this network does not carry."""


class World:
    """Members are numbered from 1. ``configs`` in that order."""

    def __init__(
        self, configs: Sequence[GroupConfig], seed: int = 0, weather: Impairments | None = None
    ) -> None:
        self.dice = Random(seed)
        self.network = Network(self.dice, weather or Impairments())
        self.now = 100.0
        self.hosts = {
            number: Host(
                number,
                address_of(number),
                config,
                Random(self.dice.random()),
                Identity(self.dice.getrandbits(64), 0),
            )
            for number, config in enumerate(configs, 1)
        }
        self._events: list[tuple[float, int, Callable[[], None]]] = []
        self._order = count()

    def boot(
        self,
        *numbers: int,
        lost: bool = False,
        rolled_back: bool = False,
        up_since: float | None = None,
    ) -> None:
        """Start members; ``lost``: without their state, ``rolled_back``: with the id but an epoch from long ago.

        ``up_since``: for how long their hosts are up, if they are not starting.
        """
        for number in numbers or self.hosts:
            host = self.hosts[number]
            identity = Identity(
                host.identity.sender_id, 1 if rolled_back else host.identity.epoch + 1
            )
            host.boot(
                self.now, Identity(self.dice.getrandbits(64), 1) if lost else identity, up_since
            )
            self._after(host)

    def crash(self, number: int, *, host: bool = True) -> None:
        self.hosts[number].die(host=host)

    def kill(self, number: int) -> None:
        """SIGKILL for the process alone: its guardian sends the bow-out that was signed in advance, and removes the addresses later."""
        host = self.hosts[number]
        presigned_bow_out = host.engine.presigned_bow_out() if host.engine and host.holds else None
        host.die(host=False)

        def release() -> None:
            host.holds = host.holds and host.engine is not None

        if presigned_bow_out:
            host.holds = True
            host.outbox.append(presigned_bow_out)
            self._at(GUARDIAN_S, release)
        self._after(host)

    def do(self, number: int, action: Callable[[Engine, float], object]) -> None:
        """Give one member an input of another kind than packets and timers."""
        self.hosts[number].feed(action, self.now)
        self._after(self.hosts[number])

    def run(self, seconds: float) -> None:
        """Let time pass."""
        end = self.now + seconds
        while True:
            timers = [
                (host.timer, host.number)
                for host in self.hosts.values()
                if host.timer is not None and not host.stalled
            ]
            timer, number = min(timers, default=(end + 1, 0))
            event_at = self._events[0][0] if self._events else end + 1
            at = min(timer, event_at)
            if at > end:
                self.now = end
                return
            self.now = max(self.now, at)
            if event_at <= timer:
                heapq.heappop(self._events)[2]()
            else:
                self.hosts[number].tick(self.now)
                self._after(self.hosts[number])

    def engine(self, number: int) -> Engine:
        engine = self.hosts[number].engine
        assert engine is not None
        return engine

    def ping(self) -> tuple[Host, float] | None:
        """A client pings the group's address. Returns the host that replies and the round trip in seconds, or None without a reply.

        If it reaches several hosts that hold the address, the one that announced it last replies.
        """
        holders = [
            host
            for host in self.hosts.values()
            if host.holds and self.network.reaches(CLIENT, host.number)
        ]
        if not holders:
            return None
        host = max(holders, key=lambda one: one.announced_at)
        delay_s = self._round_trip(CLIENT, host.number)
        return None if delay_s is None else (host, delay_s)

    def _at(self, delay_s: float, event: Callable[[], None]) -> None:
        heapq.heappush(self._events, (self.now + delay_s, next(self._order), event))

    def _after(self, host: Host) -> None:
        """What a host put out goes on its way."""
        packets, host.outbox = host.outbox, []
        for packet in packets:
            self.network.recorded.append((host.number, packet))
            for receiver in self.hosts:
                if receiver != host.number:
                    for delay_s in self.network.copies(host.number, receiver):
                        self._at(
                            delay_s,
                            lambda to=receiver, data=packet: self._deliver(data, host.number, to),  # type: ignore[misc]
                        )
        effects, host.pending = host.pending, []
        for effect in effects:
            if isinstance(effect, ProbeMaster):
                self._probe_master(host, effect.source)
            elif isinstance(effect, ProbeAddress):
                self._probe_address(host)
            elif isinstance(effect, (AddAddresses, RemoveAddresses)):
                self._kernel_answers(host, effect)

    def _deliver(self, data: bytes, sender: int, receiver: int) -> None:
        host = self.hosts[receiver]
        host.feed(lambda engine, now: engine.receive_packet(data, origin_of(sender), now), self.now)
        self._after(host)

    def _round_trip(self, asker: int, asked: int) -> float | None:
        """The time until an answer is back; None: it does not come."""
        there_and_back = self.network.reaches(asker, asked) and self.network.reaches(asked, asker)
        if not there_and_back or not (self.network.survives() and self.network.survives()):
            return None
        return self.network.delay_s() + self.network.delay_s()

    def _probe_master(self, host: Host, source: str) -> None:
        for other in self.hosts.values():
            if other.address != source or not other.alive or other is host:
                continue
            answers = [ProbeAnswer.HOST_ANSWERED]
            if other.engine is None:
                answers.append(ProbeAnswer.PORT_UNREACHABLE)
            elif not other.stalled:
                answers.append(ProbeAnswer.PROCESS_ANSWERED)
            for evidence in answers:
                self._evidence(host, other, evidence)

    def _evidence(self, host: Host, other: Host, evidence: ProbeAnswer) -> None:
        delay_s = self._round_trip(host.number, other.number)
        if delay_s is not None:
            self._input(
                delay_s,
                host,
                lambda engine, now: engine.receive_probe_answer(evidence, other.address, now),
            )

    def _probe_address(self, host: Host) -> None:
        for other in self.hosts.values():
            delay_s = self._round_trip(host.number, other.number)
            if other is not host and other.alive and other.holds and delay_s is not None:
                self._input(
                    delay_s,
                    host,
                    lambda engine, _, who=other.address: engine.address_answered(who),  # type: ignore[misc]
                )

    def _input(self, delay_s: float, host: Host, give: Callable[[Engine, float], object]) -> None:
        def arrive() -> None:
            host.feed(give, self.now)
            self._after(host)

        self._at(delay_s, arrive)

    def _kernel_answers(self, host: Host, effect: AddAddresses | RemoveAddresses) -> None:
        asking = host.ownership
        assert asking is not None

        def answer(_: Engine, now: float) -> None:
            if asking is host.ownership:  # else the process has ended meanwhile
                host.kernel_answers(effect, asking, now)

        delay_s = KERNEL_S if host.kernel is KernelBehaviour.SLOW else REFUSAL_S
        self._input(delay_s, host, answer)
