"""The phase after a takeover: the new master finds out whether its predecessor is gone."""

import asyncio
import contextlib
from collections.abc import Sequence

from carp_sidecar.clients.member import SERVING_INTERVAL_S, ListMember
from carp_sidecar.clients.phases.partition import PartitionDetector
from carp_sidecar.clients.phases.waker import Waker
from carp_sidecar.clients.table import CLOSED, Record, client_of, home_at
from carp_sidecar.clients.tasks import in_batches, select, take_turn
from carp_sidecar.clients.transport.stream import MAX_RECORDS, Kind, Message
from carp_sidecar.clients.upstream import Upstream

_SHORTEST_WAIT_S = 0.01
_DETOUR_LAG_S = 0.3
"""The detour holds packets by its own clock, and would drop the reply to an earlier tickle."""


class NewMaster:
    """Asks the previous master whether it still serves, and wakes its clients if it is gone.

    It runs beside ``Master``, until the predecessor has handed over or counts as gone.
    """

    def __init__(
        self,
        member: ListMember,
        upstream: Upstream,
        waker: Waker,
        partition: PartitionDetector | None = None,
    ) -> None:
        self.predecessor = home_at(upstream.master)
        self._member = member
        self._upstream = upstream
        self._waker = waker
        self._partition = partition or PartitionDetector(member, self.predecessor)
        self._copied = member.table.inherited.copy()
        """The predecessor's list. A client stays in it when its packets pass through this host."""
        self._served_at = member.role().silent_since or member.now()
        """When the predecessor last advertised, or confirmed that it still serves."""
        if member.host.has_detour:
            self._served_at = min(self._served_at + _DETOUR_LAG_S, member.now())
        if member.role().has_third_member:
            # That member may still hear the predecessor, and says so after the next advert.
            report_s = member.config.advertisement_interval_s + 2 * SERVING_INTERVAL_S
            self._served_at = max(self._served_at, member.now() + report_s - member.limit_s)
        self._has_left = asyncio.Event()
        self.has_left_for_good = False
        """Whether the predecessor has said that it does not plan to return."""

    def __contains__(self, key: bytes) -> bool:
        return key in self._copied

    def connections(self) -> list[bytes]:
        """Return the keys of the predecessor's list."""
        return list(self._copied)

    def from_master(self, message: Message) -> None:
        """Handle a message of the predecessor."""
        match message.kind:
            case Kind.RECORDS | Kind.OUTGOING:
                self._inherit(message.records)
            case Kind.HOME:
                self._inherit([one for one in message.records if one[0] not in self._member.table])
                self._member.audience.set_home([key for key, _ in message.records], message.home)
            case Kind.SERVING:
                self.still_serves()
            case Kind.FOR_GOOD:
                self.has_left_for_good = True
            case Kind.LEFT:
                self._has_left.set()

    def still_serves(self) -> None:
        """Note that the predecessor is still a master, as it or a backup has said."""
        self._served_at = self._member.now()

    def _inherit(self, records: Sequence[Record]) -> None:
        self._member.audience.publish(self._member.table.inherit(records))
        for key, numbers in records:
            if numbers == CLOSED:
                self._copied.pop(key, None)
            else:
                self._copied[key] = numbers

    async def run(self) -> None:
        """Wake the predecessor's clients if it is gone, or else note that they depend on it."""
        member = self._member
        await self._ask_while_it_serves()
        self._upstream.unsubscribe()
        keys = await select(self.connections(), self._is_unsettled)
        if self._has_left.is_set():
            async for batch in in_batches(keys, MAX_RECORDS):
                member.audience.set_home(batch, self.predecessor)
        elif self._partition.counts_clients:
            member.tasks.start(self._wake_in_reach(keys))
        else:
            await self._waker.presume_lost(keys, self.predecessor)

    def _is_unsettled(self, key: bytes) -> bool:
        return self._member.table.depends_on_master(key) and key not in self._waker.lost

    async def _wake_in_reach(self, keys: list[bytes]) -> None:
        """Wake the clients on this side of a possible cut, and the others when there is none."""
        member = self._member
        postponed: list[bytes] = []
        async for batch in in_batches(keys, MAX_RECORDS):
            clients = self._partition.in_reach(set(map(client_of, batch)))
            self._waker.give_up([key for key in batch if client_of(key) in clients])
            postponed += [key for key in batch if client_of(key) not in clients]
        if not postponed:
            return
        await self._partition.wait_for_majority()
        # A first contact begins the hold again, with the next advert. The tickles wait for it.
        await asyncio.sleep(2 * member.config.advertisement_interval_s)
        async for batch in in_batches(postponed, MAX_RECORDS):
            self._waker.give_up(list(filter(self._is_unsettled, batch)))

    async def _ask_while_it_serves(self) -> None:
        member = self._member
        while not self._has_left.is_set():
            await take_turn()
            remaining_s = self._served_at + member.limit_s - member.now()
            if (holds_until := member.role().holds_until) is not None:
                remaining_s = max(remaining_s, holds_until - member.now(), _SHORTEST_WAIT_S)
            if remaining_s <= 0:
                return
            self._upstream.send(Message(Kind.ASK))
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(remaining_s, SERVING_INTERVAL_S)):
                    await self._has_left.wait()
