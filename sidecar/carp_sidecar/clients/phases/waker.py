"""Wakes the clients of a master: sends them tickles, in rounds, until they reply.

A tickle is harmless only if the reply comes to this host. A second master would get the replies of
living connections too, and reset them. So no tickle is sent while a backup hears another master.
None is sent during a hold either, because the reply would get no reset.
"""

import asyncio
import math
from collections.abc import Sequence

from carp_sidecar.clients.member import ListMember, pause
from carp_sidecar.clients.phases.partition import PartitionDetector
from carp_sidecar.clients.table import CLOSED, MASTER, NOWHERE, Record, client_of, is_ipv4
from carp_sidecar.clients.tasks import in_batches
from carp_sidecar.clients.transport.stream import MAX_RECORDS

_ROUNDS = (
    (False, 0.2),
    (True, 0.8),
    (False, 2.0),
    (True, 4.0),
    (False, 8.0),
    (True, 16.0),
    (False, 1.0),
)
"""For each round of tickles: whether they have the SYN flag, and the seconds to wait for replies.

A host answers only a limited number of SYNs a second, so the first round has no SYN. Linux replies
to at most one tickle per connection every half second. The later rounds reach a client whose switch
port did not forward at first, which can take 30 s with spanning tree.
"""
_AGAIN_S = 0.6
"""The time from a client's reply to its last tickle. It outlasts the detour's drop of 0.5 s."""
_TICKLES_AT_ONCE = 16
_LATE_ADVERT_S = 1.0
"""How much longer than the advertisement interval the next advert of a rival may take."""


class Waker:
    """Sends TCP keep-alives (tickles) to clients until they reply, during one time as master."""

    def __init__(self, member: ListMember, partition: PartitionDetector | None = None) -> None:
        self.lost: set[bytes] = set()
        """The connections that are known to be lost, and whose clients have yet to reply."""
        self._member = member
        self._partition = partition or PartitionDetector(member, NOWHERE)
        self._awaited: dict[bytes, object] = {}
        """For each tickled connection, the call of ``wake`` that repeats its tickle."""
        self._queue: list[bytes] = []
        self._replied: list[bytes] = []
        self._has_rival_until = -math.inf

    @property
    def has_rival(self) -> bool:
        """Whether there may be a second master."""
        return self._member.now() < self._has_rival_until

    def note_rival(self) -> None:
        """Note that a backup has heard another master. It says so again after the next advert."""
        interval_s = self._member.config.advertisement_interval_s
        self._has_rival_until = self._member.now() + interval_s + _LATE_ADVERT_S

    async def wait_until_sole_master(self) -> None:
        """Wait until no backup hears another master, and no former one is expected back."""
        while self.has_rival or self._member.role().holds_until is not None:
            await pause()

    def observe(self, records: Sequence[Record]) -> None:
        """Note the kernel's reports. A client that has sent a packet is awake."""
        member = self._member
        replied = (
            [key for key, _ in records if self._awaited.pop(key, None)] if self._awaited else []
        )
        member.woken += len(replied)
        if not member.host.has_detour:
            self.lost.difference_update(replied)
            return
        if replied and not self._replied:
            member.tasks.start(self._tickle_again())
        self._replied += replied

    def give_up(self, keys: Sequence[bytes]) -> None:
        """Mark one batch of connections as lost, and wake their clients.

        Many calls share a task.
        """
        if (fresh := self._mark_lost(keys)) and not self._queue:
            self._member.tasks.start(self._wake_queued())
        self._queue += fresh

    async def presume_lost(self, keys: Sequence[bytes], home: bytes) -> None:
        """Begin to wake the clients of ``home``, which has been silent for too long.

        It may be this host that is cut off. Its tickles then reach only its own clients, whose
        connections would work again later. So those clients wait until another host answers.
        """
        member = self._member
        local: list[bytes] = []
        remote: list[bytes] = []
        async for batch in in_batches(keys, MAX_RECORDS):
            own = member.inspector.own_addresses({client_of(key) for key in batch})
            for key in self._mark_lost(batch):
                (local if client_of(key) in own else remote).append(key)
        if local:
            member.tasks.start(self._wake_after_contact(local, home))
        member.tasks.start(self.wake(remote))

    async def wake(self, keys: Sequence[bytes]) -> None:
        """Send keep-alives to these clients until they reply. A later call replaces the retries."""
        member = self._member
        # A member that does not get the addresses steps down, which ends this task.
        while not member.role().has_addresses:
            await pause()
        scope = member.role().link
        await self._reroute_own_clients(keys, scope)
        call = object()
        silent = keys[::-1]  # Clients that were active lately come first.
        for round_number, (with_syn, reply_s) in enumerate(_ROUNDS):
            tickled: list[bytes] = []
            async for batch in in_batches(silent, _TICKLES_AT_ONCE):
                await self.wait_until_sole_master()
                if round_number == 0:
                    self._awaited |= dict.fromkeys(batch, call)
                if records := self._still_silent(batch, call):
                    member.host.tickle(records, scope, with_syn=with_syn)
                    tickled += [key for key, _ in records]
            silent = tickled
            if not silent:
                return
            await asyncio.sleep(reply_s)
        async for batch in in_batches(silent, MAX_RECORDS):
            unanswered = [key for key, _ in self._still_silent(batch, call)]
            member.unanswered += len(unanswered)
            ended = [(key, CLOSED) for key in unanswered if key in self.lost]
            member.audience.publish(member.table.inherit(ended))
            self._stop_awaiting(unanswered)

    async def _tickle_again(self) -> None:
        """Make the clients that have replied, and are still connected, send one more packet.

        The detour drops the first packets of a connection that no node knows, unless it knows of a
        lost node. It relies on a retransmission, but nothing repeats the reply to a tickle.
        """
        member = self._member
        await pause()
        keys = self._replied
        self._replied = []
        await asyncio.sleep(_AGAIN_S)
        async for batch in in_batches(keys, _TICKLES_AT_ONCE):
            await self.wait_until_sole_master()
            table = member.table
            if records := [(key, table.numbers(key)) for key in batch if key in table]:
                member.host.tickle(records, member.role().link, with_syn=False)
            self.lost.difference_update(key for key in batch if key not in self._awaited)

    async def _reroute_own_clients(self, keys: Sequence[bytes], link: int) -> None:
        """Let the replies of IPv6 clients on this host arrive here, if ``keys`` has such a client.

        Rerouting affects all of them, so it would otherwise reset those that we still spare.
        """
        inspector = self._member.inspector
        async for batch in in_batches(keys, MAX_RECORDS):
            clients = {client_of(key) for key in batch if not is_ipv4(key)}
            if clients and inspector.own_addresses(clients):
                await inspector.reroute(self._member.addresses, link)
                return

    def _still_silent(self, keys: Sequence[bytes], call: object) -> list[Record]:
        table = self._member.table
        self._stop_awaiting([key for key in keys if key not in table])
        return [(key, table.numbers(key)) for key in keys if self._awaited.get(key) is call]

    def _stop_awaiting(self, keys: Sequence[bytes]) -> None:
        for key in keys:
            self._awaited.pop(key, None)
            self.lost.discard(key)

    def _mark_lost(self, keys: Sequence[bytes]) -> list[bytes]:
        """Mark connections as lost, and return those that were not marked yet.

        They depend on this host from now on, so the next master wakes them if this host dies.
        """
        self._member.audience.set_home(keys, MASTER)
        fresh = [key for key in keys if key not in self.lost]
        self.lost.update(fresh)
        return fresh

    async def _wake_queued(self) -> None:
        await pause()
        keys = self._queue
        self._queue = []
        await self.wake(keys)

    async def _wake_after_contact(self, keys: list[bytes], home: bytes) -> None:
        await self._partition.wait_for_contact(home)
        await self.wake(keys)
