"""A deterministic discrete-event simulation of one CARP group on one network.

The clock advances only in ``run()``, and one seed decides all delays and losses, so every run can
be repeated.

``dice`` is the seeded random number generator, and ``weather`` describes the loss and delay of the
network. The guardian is the process that supervises a daemon, and cleans up after a crash.
"""

# ruff: noqa: S311 - the random numbers decide delays and losses, not secrets

import heapq
from collections.abc import Callable, Sequence
from functools import partial
from itertools import count
from random import Random

from carp_protocol.effects import AddAddresses, ProbeAddress, ProbeMaster, RemoveAddresses
from carp_protocol.election.engine import Engine
from carp_protocol.election.failure_detector import ProbeAnswer
from carp_protocol.packets.counter import Identity
from carp_protocol.settings.config import GroupConfig
from carp_sidecar.demo.simulated.host import KernelBehaviour, SimulatedHost
from carp_sidecar.demo.simulated.network import Impairments, Network, address_of, origin_of

CLIENT = 0
"""The client's number on the network. Members are numbered from 1."""
KERNEL_S = 0.3
"""How long a slow kernel takes to add or remove addresses."""
REFUSAL_S = 0.001
"""How long a kernel takes to reject a request."""
GUARDIAN_S = 0.1
"""How long after a crash of the daemon its guardian process removes the addresses.

The real guardian waits for the successor's gratuitous ARP, which this network does not carry.
"""


class World:
    """The hosts, the network and the clock. Host 1 runs the first of ``configs``, and so on."""

    def __init__(
        self, configs: Sequence[GroupConfig], seed: int = 0, weather: Impairments | None = None
    ) -> None:
        self.dice = Random(seed)
        self.network = Network(self.dice, weather or Impairments())
        self.now = 100.0
        self.hosts = {
            number: SimulatedHost(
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
        """Start the daemon on these hosts, or on all hosts if none is given.

        A daemon stores its sender ID and an epoch, which counts its starts. With ``lost``, it
        starts without that state. With ``rolled_back``, it keeps its ID but has an old epoch, as
        after a restore from backup. ``up_since`` is the time at which the host came up, if it was
        already running.
        """
        for number in numbers or self.hosts:
            host = self.hosts[number]
            if lost:
                identity = Identity(self.dice.getrandbits(64), 1)
            else:
                epoch = 1 if rolled_back else host.identity.epoch + 1
                identity = Identity(host.identity.sender_id, epoch)
            host.boot(self.now, identity, up_since)
            self._dispatch_output(host)

    def crash(self, number: int, *, host: bool = True) -> None:
        """Stop the whole host at once, or only its daemon if ``host`` is false."""
        self.hosts[number].die(host=host)

    def kill(self, number: int) -> None:
        """Send SIGKILL to the daemon, and simulate its guardian process.

        The guardian sends the bow-out, an advert signed in advance that tells the backups to take
        over at once. It removes the addresses a little later.
        """
        host = self.hosts[number]
        presigned_bow_out = None
        if host.engine and host.holds:
            presigned_bow_out = host.engine.presigned_bow_outs(self.now)[0]
        host.die(host=False)

        def release() -> None:
            host.holds = host.holds and host.engine is not None

        if presigned_bow_out:
            host.holds = True
            host.outbox.append(presigned_bow_out)
            self._schedule(GUARDIAN_S, release)
        self._dispatch_output(host)

    def do(self, number: int, action: Callable[[Engine, float], object]) -> None:
        """Call ``action`` with the engine of one host, for inputs other than packets and timers."""
        self.hosts[number].feed(action, self.now)
        self._dispatch_output(self.hosts[number])

    def run(self, seconds: float) -> None:
        """Advance the clock, and process the events and timers in their order."""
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
                self._dispatch_output(self.hosts[number])

    def engine(self, number: int) -> Engine:
        """Return the engine of a host whose daemon is running."""
        engine = self.hosts[number].engine
        assert engine is not None
        return engine

    def ping(self) -> tuple[SimulatedHost, float] | None:
        """Ping the group's address from the client.

        Returns the host that replies and the round-trip time in seconds, or None without a reply.
        If several reachable hosts have the address, the one that announced it last replies.
        """
        candidates = [
            host
            for host in self.hosts.values()
            if host.holds and self.network.reaches(CLIENT, host.number)
        ]
        if not candidates:
            return None
        host = max(candidates, key=lambda candidate: candidate.announced_at)
        delay_s = self._round_trip(CLIENT, host.number)
        return None if delay_s is None else (host, delay_s)

    def _schedule(self, delay_s: float, event: Callable[[], None]) -> None:
        heapq.heappush(self._events, (self.now + delay_s, next(self._order), event))

    def _dispatch_output(self, host: SimulatedHost) -> None:
        """Put a host's packets on the network, and start its probes and kernel requests."""
        packets = host.outbox
        host.outbox = []
        for packet in packets:
            self.network.recorded.append((host.number, packet))
            for receiver in self.hosts:
                if receiver != host.number:
                    for delay_s in self.network.copies(host.number, receiver):
                        deliver = partial(self._deliver, packet, host.number, receiver)
                        self._schedule(delay_s, deliver)
        effects = host.pending
        host.pending = []
        for effect in effects:
            if isinstance(effect, ProbeMaster):
                self._probe_master(host, effect.source)
            elif isinstance(effect, ProbeAddress):
                self._probe_address(host)
            elif isinstance(effect, (AddAddresses, RemoveAddresses)):
                self._schedule_kernel_reply(host, effect)

    def _deliver(self, data: bytes, sender: int, receiver: int) -> None:
        host = self.hosts[receiver]
        host.feed(lambda engine, now: engine.receive_packet(data, origin_of(sender), now), self.now)
        self._dispatch_output(host)

    def _round_trip(self, sender: int, receiver: int) -> float | None:
        """Return the round-trip time of a request, or None if it or its reply is lost."""
        is_connected = self.network.reaches(sender, receiver) and self.network.reaches(
            receiver, sender
        )
        if not is_connected or not (self.network.survives() and self.network.survives()):
            return None
        return self.network.delay_s() + self.network.delay_s()

    def _probe_master(self, host: SimulatedHost, source: str) -> None:
        """Simulate a backup's probes of the master's host and of its daemon."""
        for other in self.hosts.values():
            if other.address != source or not other.alive or other is host:
                continue
            answers = [ProbeAnswer.HOST_ANSWERED]
            if other.engine is None:
                answers.append(ProbeAnswer.PORT_UNREACHABLE)
            elif not other.stalled:
                answers.append(ProbeAnswer.PROCESS_ANSWERED)
            for answer in answers:
                self._schedule_probe_answer(host, other, answer)

    def _schedule_probe_answer(
        self, host: SimulatedHost, other: SimulatedHost, answer: ProbeAnswer
    ) -> None:
        delay_s = self._round_trip(host.number, other.number)
        if delay_s is not None:
            self._schedule_input(
                delay_s,
                host,
                lambda engine, now: engine.receive_probe_answer(answer, other.address, now),
            )

    def _probe_address(self, host: SimulatedHost) -> None:
        """Simulate an ARP probe, which every other host with the virtual address answers."""
        for other in self.hosts.values():
            delay_s = self._round_trip(host.number, other.number)
            if other is not host and other.alive and other.holds and delay_s is not None:
                self._schedule_address_answer(delay_s, host, other.address)

    def _schedule_address_answer(self, delay_s: float, host: SimulatedHost, source: str) -> None:
        self._schedule_input(delay_s, host, lambda engine, _: engine.address_answered(source))

    def _schedule_input(
        self, delay_s: float, host: SimulatedHost, action: Callable[[Engine, float], object]
    ) -> None:
        def arrive() -> None:
            host.feed(action, self.now)
            self._dispatch_output(host)

        self._schedule(delay_s, arrive)

    def _schedule_kernel_reply(
        self, host: SimulatedHost, effect: AddAddresses | RemoveAddresses
    ) -> None:
        ownership = host.ownership
        assert ownership is not None

        def answer(_: Engine, now: float) -> None:
            # Drop the reply if the daemon has exited in the meantime.
            if ownership is host.ownership:
                host.kernel_answers(effect, ownership, now)

        delay_s = KERNEL_S if host.kernel is KernelBehaviour.SLOW else REFUSAL_S
        self._schedule_input(delay_s, host, answer)
