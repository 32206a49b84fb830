"""The phase after a planned handover: the former master says which connections cannot continue.

If the former master is about to take the address back, as after a restart with preemption, its idle
connections are reset only after 4 s. They survive if the address has returned by then.
"""

import asyncio
from collections.abc import Collection, Sequence

from carp_sidecar.clients.member import ListMember, pause
from carp_sidecar.clients.phases.leftovers import Leftovers
from carp_sidecar.clients.table import AWAY, NOWHERE, UNKNOWN, Record, home_at, server_of
from carp_sidecar.clients.tasks import in_batches, select
from carp_sidecar.clients.transport.audience import Subscriber
from carp_sidecar.clients.transport.stream import MAX_RECORDS, Kind, Message

SUCCESSOR_TIMEOUT_S = 2.0
"""How long a former master waits for the ``ASK`` message of its successor."""
_SUBSCRIBER_TIMEOUT_S = 0.5
"""How long a former master waits for ``ASK`` if none of its subscribers can be master.

A member that preempts at its start subscribes only then.
"""


class FormerMaster:
    """Tells the successor after a planned handover which connections are lost.

    If no successor asks, the phase ``Backup`` closes their sockets later.

    ``unsettled`` are the connections of earlier masters that this member had no time to wake.
    ``awaited_host`` is this member's own predecessor, if that may still return. At the addresses
    ``postponed``, this member was asked to wake all clients, whichever host they depend on.
    """

    def __init__(
        self,
        member: ListMember,
        leftovers: Leftovers,
        unsettled: list[bytes],
        awaited_host: bytes | None,
        postponed: Collection[bytes],
    ) -> None:
        self.leftovers = leftovers
        self._member = member
        self._unsettled = unsettled
        self._awaited_host = awaited_host
        self._postponed = postponed
        self._reclaims_above = member.role().reclaims_above
        self._is_listing = True
        self.task = member.tasks.create(self._leave())

    def observe(self, records: Sequence[Record]) -> None:
        """List the connections that this host accepts until its kernel has lost the addresses."""
        if self._is_listing:
            self._member.audience.publish(self._member.table.observe(records))

    async def _leave(self) -> None:
        member = self._member
        audience = member.audience
        ends_at = member.now() + SUCCESSOR_TIMEOUT_S
        alone_until = member.now() + _SUBSCRIBER_TIMEOUT_S
        while not (successor := audience.successor) or member.role().has_addresses:
            if member.now() >= (ends_at if audience.has_candidate else alone_until):
                return
            await pause()
        await pause()  # The kernel's last reports are still on their way.
        self._is_listing = False
        await self._hand_over(successor)
        # The successor unsubscribes when it has read everything. If this process exited earlier,
        # the kernel would reset our connection to the successor.
        while successor.channel in audience.subscribers and member.now() < ends_at:
            await pause()

    async def _hand_over(self, successor: Subscriber) -> None:
        member = self._member
        member.audience.supply(successor)
        await member.drainer.wait_ready()
        dead = await self.leftovers.find_dead()
        unsettled = await select(self._unsettled, self._needs_waking)
        if successor.sending:
            await asyncio.wait([successor.sending])
        gets_grace = self._reclaims_above is not None and successor.rank > self._reclaims_above
        awaits_another = self._awaited_host not in (None, home_at(successor.peer))
        at_once = Message(Kind.DEAD)
        after_limit = Message(Kind.HOME, home=NOWHERE)
        after_grace = Message(Kind.HOME, home=AWAY)
        await self._send(successor, after_limit if awaits_another else at_once, unsettled)
        await self._send(successor, after_grace if gets_grace else at_once, list(dead))
        if not gets_grace:
            successor.channel.send(Message(Kind.FOR_GOOD))
        successor.channel.send(Message(Kind.LEFT))
        self.leftovers.are_reported = True
        if gets_grace:
            self.leftovers.close_at = member.now() + member.grace_s
        else:
            await member.close_sockets(list(dead.items()))

    def _needs_waking(self, key: bytes) -> bool:
        table = self._member.table
        return table.depends_on_master(key) or (key in table and server_of(key) in self._postponed)

    async def _send(self, successor: Subscriber, message: Message, keys: list[bytes]) -> None:
        async for batch in in_batches(keys, MAX_RECORDS):
            records = [(key, self._member.table.numbers(key) or UNKNOWN) for key in batch]
            successor.channel.send(message._replace(records=records))
            await successor.channel.connection.drain()
