"""Decides whether a new master is on the minority side of a network partition.

    minority = (connections of the sampled clients that stay silent)
               > (connections of the clients that reach this host)

A master that is cut off, perhaps with a few neighbors, must not outrank the former master. Nor may
it send TCP keep-alives (*tickles*) to that master's clients: when the partition heals, the ARP
request for a tickle would draw them here, where they would be reset.

While a new master suppresses its TCP resets (the *hold*), a tickle is harmless. So it probes a
sample of the latest clients at once, with one tickle each, and applies the formula. If a gateway
answers, all clients count as reachable.

Without a hold, no tickle is harmless, so the master cannot count. It then waits for *contact*: an
answer of the gateway, of another member, or of any client that it wakes.

No other part of this package decides whether the host is cut off.
"""

import asyncio
import math
from collections import Counter
from collections.abc import Sequence
from itertools import count

from carp_protocol.election.hold import CONTACT_S, MAX_HOLD_S, Reachability
from carp_sidecar.clients.member import ListMember, pause
from carp_sidecar.clients.table import Record, client_of, home_at
from carp_sidecar.clients.tasks import in_batches
from carp_sidecar.clients.transport.stream import MAX_RECORDS

_SAMPLE_SIZE = 64
_MAX_REACHABLE = 1024
_ROUND_S = 0.55
"""The time between two rounds of probes. Linux replies to one keep-alive every half second."""
_ARP_RETRIES_S = 2.0
"""How long the kernel repeats the ARP request for a keep-alive.

A probe is repeated only if resets stay suppressed for at least that long.
"""


class PartitionDetector:
    """Probes clients, the gateway and other members, to find out whether this master is cut off.

    One object exists for each time as master.
    """

    def __init__(self, member: ListMember, predecessor: bytes) -> None:
        self._member = member
        self._predecessor = predecessor
        self.counts_clients = member.role().holds_until is not None
        """Whether clients can be probed, because this master began by suppressing TCP resets."""
        self._listed = list(reversed(member.table.inherited)) if self.counts_clients else []
        self._sample: dict[bytes, bytes] = {}
        """The latest connection of each client in the sample."""
        self._connections = Counter[bytes]()
        """How many connections each of those clients has."""
        self._contact_since: float | None = None
        self._minority_ends_at = math.inf
        self._is_minority = bool(self._listed)
        """Whether most connections may still be with the former master."""
        self._has_given_up = False
        """Whether the predecessor is back as a backup, and does not take the addresses back."""
        self._reachable: set[bytes] = set()
        """The addresses of the clients that have sent a packet to this host."""

    def start(self) -> None:
        """Start probing clients and other hosts, to learn whether this new master is cut off.

        This does nothing unless the master is in its hold, in which the probes are harmless.
        """
        if self.counts_clients:
            self._member.tasks.start(self._probe_clients())
            self._member.tasks.start(self._probe_hosts())

    def reachability(self) -> Reachability:
        """Return the evidence so far on whether this master is cut off, for the election."""
        return Reachability(self._contact_since, self._is_minority, self._has_given_up)

    def in_reach(self, clients: set[bytes]) -> set[bytes]:
        """Return those of these clients that are known to be on this side of any partition."""
        if not self._is_minority:
            return clients
        return (clients & self._reachable) | self._member.inspector.own_addresses(clients)

    async def wait_for_majority(self) -> None:
        """Wait until this master no longer counts as the minority side of a partition."""
        while self._is_minority:
            await pause()

    async def wait_for_contact(self, home: bytes) -> None:
        """Wait for evidence that the host ``home`` is gone, and that this host is not cut off.

        The evidence is a reply from a client, the gateway or another member. The timeout is a
        minute.
        """
        member = self._member
        woken_before = member.woken
        ends_at = member.now() + MAX_HOLD_S
        was_cut_off = False
        while member.now() < ends_at:
            await asyncio.sleep(CONTACT_S)
            has_contact = (
                member.woken > woken_before
                or await self._reaches_gateway()
                or await self._reaches_member(home)
            )
            if has_contact or member.woken > woken_before:  # A client may have replied meanwhile.
                break
            was_cut_off = True
        if was_cut_off:  # The next advert of another master may make this one step down.
            await asyncio.sleep(1.5 * member.config.advertisement_interval_s)

    def note_given_up(self) -> None:
        """Record that the previous master is now a backup, and will not take the addresses back."""
        self._has_given_up = self.counts_clients

    def observe(self, records: Sequence[Record]) -> None:
        """Count the clients in these connection reports as evidence that clients reach us."""
        if not (self._is_minority and records):
            return
        for client in (client_of(key) for key, _ in records):
            if client in self._sample or len(self._reachable) < _MAX_REACHABLE:
                self._reachable.add(client)
        # Silent clients may also have vanished long ago. So once any client has reached this host,
        # it counts as the minority for only a limited time.
        self._minority_ends_at = min(self._minority_ends_at, self._member.now() + MAX_HOLD_S)
        self._count()

    def _count(self) -> None:
        if self._listed:
            return  # The sample is not complete yet.
        answered = sum(
            self._connections[client] for client in self._sample.keys() & self._reachable
        )
        missing = self._connections.total() - answered
        here = max(answered, len(self._member.table.own))
        self._is_minority &= missing > here and self._member.now() < self._minority_ends_at

    async def _probe_clients(self) -> None:
        """Send keep-alives to the sampled clients in rounds, while TCP resets are suppressed."""
        member = self._member
        await self._take_sample()
        while not member.role().has_addresses:
            await pause()
        if member.config.drain_for_s and member.role().silent_since is None:
            # A preempted master has the addresses for a moment, and would reset its own clients.
            await asyncio.sleep(CONTACT_S)
        for round_number in count():
            role = member.role()
            margin_s = _ARP_RETRIES_S if round_number else 0.0
            if role.holds_until is None or not self._is_minority:
                return
            if member.now() + margin_s < role.holds_until:
                silent = (
                    key for client, key in self._sample.items() if client not in self._reachable
                )
                records = [
                    (key, member.table.numbers(key)) for key in silent if key in member.table
                ]
                member.host.tickle(records, role.link, with_syn=bool(round_number % 2))
            await asyncio.sleep(_ROUND_S)

    async def _take_sample(self) -> None:
        """Choose up to 64 recent clients of the virtual IPs, and count their connections.

        Their answers will show whether this master is cut off from most of the network.
        Clients that run on this host or on the previous master are left out.
        """
        inspector = self._member.inspector
        async for batch in in_batches(self._listed, MAX_RECORDS):
            clients = list(map(client_of, batch))
            if len(self._sample) < _SAMPLE_SIZE:
                on_masters = {self._predecessor} | inspector.own_addresses(set(clients))
                for client, key in zip(clients, batch, strict=True):
                    if client not in on_masters and len(self._sample) < _SAMPLE_SIZE:
                        self._sample.setdefault(client, key)
            self._connections.update(filter(self._sample.__contains__, clients))
        self._listed = []
        self._count()

    async def _probe_hosts(self) -> None:
        """Probe the gateway and the other members, to learn whether this master is cut off.

        The probing ends when no further answer could change that result.
        """
        member = self._member
        while self._is_minority or (self._contact_since is None and member.role().holds_until):
            asked_at = member.now()
            is_back = self._predecessor in self._backups()
            reaches_everybody = is_back or await self._reaches_gateway()
            self._is_minority &= not reaches_everybody
            self._count()
            if self._contact_since is None and (
                reaches_everybody or await self._reaches_member(self._predecessor)
            ):
                self._contact_since = asked_at
            await asyncio.sleep(asked_at + _ROUND_S - member.now())

    def _backups(self) -> set[bytes]:
        return {home_at(one.peer) for one in self._member.audience.subscribers.values()}

    async def _reaches_gateway(self) -> bool:
        """Return whether a router on the clients' interface answers."""
        return await self._member.inspector.reaches_gateway(self._member.role().link)

    async def _reaches_member(self, home: bytes) -> bool:
        """Return whether the host ``home``, or that of any subscribed backup, answers a probe."""
        member = self._member
        peers = map(member.endpoint, {home, *self._backups()})
        return any(await asyncio.gather(*(member.host.probe(peer) for peer in peers if peer)))
