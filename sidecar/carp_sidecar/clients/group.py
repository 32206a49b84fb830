"""Decides when the silent TCP clients of one group are woken, and when its sockets are closed.

To wake a client is to send it a *tickle*, a TCP keep-alive that makes it reply and so learn that
its connection is gone. The package's docstring has the overview, and ``Host`` does the IO.

A member goes through these phases. Each has its own tasks, which end with it.

    backup         It copies the list of the master. It also closes the sockets that are left from
                   its own time as master.
    new master     It asks the former master whether that still serves, and wakes the clients if
                   not. After a planned handover, it wakes the remaining clients if that host dies.
    master         It keeps the list, and sends it to its best backups.
    former master  After a planned handover, it tells its successor which connections cannot
                   continue, and closes their sockets.

Which connections can go on after a handover? Those of a pod or a container have no socket at the
virtual address, and the detour may keep them. A host cannot send from an IPv4 address that it has
lost, so its IPv4 sockets are dead. But it can do that with IPv6, and a slow request still gets its
answer. So an IPv6 socket stays until its client has sent a packet to the new master, which resets
it.
"""

__all__ = ["NO_PASSWORD", "GroupClients", "Host", "Role"]

import asyncio
import contextlib
from collections.abc import Callable, Collection, Sequence
from ipaddress import ip_address
from typing import Any, NamedTuple, Protocol

from carp_protocol.config import GroupConfig
from carp_sidecar.clients.audience import Audience, Subscriber
from carp_sidecar.clients.connection import Channel
from carp_sidecar.clients.follower import Endpoint, Subscription
from carp_sidecar.clients.stream import MAX_RECORDS, Kind, Message
from carp_sidecar.clients.table import (
    CLOSED,
    MAX_CONNECTIONS,
    UNKNOWN,
    Quota,
    Record,
    Table,
    client_of,
    is_ipv4,
)
from carp_sidecar.clients.tasks import Tasks, in_batches, take_turn

_ASK_S = 0.2
_POLL_S = 0.02
_STALE_S = 10.0
"""A backup that hears its master but cannot reach it drops its copy after this time."""
_SUCCESSOR_S = 2.0
"""A former master waits this long for the question of its successor."""
_ROUNDS = (
    (False, 0.2),
    (True, 0.8),
    (False, 2.0),
    (True, 4.0),
    (False, 8.0),
    (True, 16.0),
    (False, 1.0),
)
"""For each round of tickles: whether they have the flag SYN, and how long the clients get to reply.

A host answers only a limited number of SYNs a second, so they come second. Linux replies to only
one tickle of a connection in half a second. The later rounds reach a client whose switch port did
not forward at first, which can take 30 s with spanning tree.
"""
_TICKLES_AT_ONCE = 16
NO_PASSWORD = b"\0"
"""The key of a group that has none on its BSD members. It must not open the list."""


class Role(NamedTuple):
    """What the election says about this member."""

    is_master: bool = False
    has_addresses: bool = False
    """Whether the kernel has them. That follows ``is_master`` after a moment."""
    has_handed_over: bool = False
    """Whether the last change of state was that this member served until it heard its successor."""
    master: str = ""
    """The address of the master that this backup follows."""
    rank: bytes = bytes(11)
    link: int = 0
    """The index of the interface with the addresses."""
    advert_link: int = 0


class Host(Protocol):
    """What the groups of a sidecar share."""

    port: int
    quota: Quota

    @property
    def kernel_problem(self) -> str:
        """Why the kernel reports no connections. Empty if it does."""

    def subscribe(self, subscription: Subscription) -> None: ...

    def unsubscribe(self, subscription: Subscription) -> None: ...

    async def probe(self, endpoint: Endpoint) -> bool:
        """Return whether the host answers. This takes half a second."""

    def tickle(self, records: Sequence[Record], scope: int, *, with_syn: bool) -> None: ...

    def lacks(self, addresses: Collection[bytes]) -> list[bytes]:
        """Return those that no interface of this host has."""

    async def find_sockets(self, addresses: Collection[bytes]) -> dict[bytes, bytes]: ...

    async def close_sockets(self, chosen: Sequence[tuple[bytes, bytes]]) -> None: ...


class GroupClients:
    """The clients of one group. Call ``review`` whenever its role may have changed."""

    def __init__(self, config: GroupConfig, host: Host, role: Callable[[], Role]) -> None:
        self.config = config
        self.addresses: frozenset[bytes] = frozenset()
        self.keys: tuple[bytes, ...] = ()
        self._host = host
        self._role = role
        self._loop = asyncio.get_running_loop()
        self._table = Table(host.quota)
        self._tasks = Tasks(f"the list of clients of group {config.name}")
        """Those of the current phase."""
        self._lasting_tasks = Tasks(f"the list of clients of group {config.name}")
        self._audience = Audience(self._table, self._lasting_tasks)
        self._is_master = False
        self._is_closed = False
        self._woken = 0

        self._master = ""
        """The master whose list this member copies. For a new master, it is the former one."""
        self._subscription: Subscription | None = None
        self._copy: Message | None = None
        """The last of BEGIN, COMPLETE and STANDBY in this subscription."""

        self._in_touch_at = self._loop.time()

        self._is_unsettled = False
        """Whether this member has inherited clients for which it has not decided yet."""
        self._served_at = 0.0
        self._predecessor_left = asyncio.Event()
        self._named: list[bytes] = []
        """The connections that another member has named as dead, and whose clients are not woken
        yet.
        """

        self._leaving: asyncio.Task[None] | None = None
        self._successor: Subscriber | None = None
        self._may_have_sockets = True  # An earlier process may have been master.
        self._backup_since = self._loop.time()
        self._lingering: dict[bytes, tuple[bytes, bytes]] = {}
        """The IPv6 sockets that can still answer their clients, each with its handle and the last
        numbers that this host knew.
        """
        self._ended: dict[bytes, bytes] = {}
        """The connections that have ended at another master, and for which this host may have
        sockets.
        """

        host.quota.tables.add(self._table)
        self.configure(config)

    # ---- from the daemon -------------------------------------------------------------------------

    def configure(self, config: GroupConfig) -> None:
        self.config = config
        self.addresses = frozenset(address.packed for address in config.addresses)
        self.keys = tuple(
            key
            for key in (config.authentication.key, *config.authentication.accept)
            if key != NO_PASSWORD
        )
        self._audience.keep_only(self.keys)

    def review(self, heard: str = "") -> None:
        """Follow the election.

        ``heard`` is a master that this member has just followed, and may have preempted since.
        """
        if not self._is_closed:
            self._tasks.call(self._review, heard)

    def observe(self, records: list[Record]) -> None:
        """Take reports of the kernel. A backup gets some too, if it routes packets of clients."""
        if not self._is_master and self._role().is_master:
            self.review()
        if self._is_master:
            self._audience.publish(self._table.observe(records))

    def connections(self) -> list[bytes]:
        """Return the keys of all connections in the list."""
        return self._table.all_keys()

    def give_up(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Remove these connections from the list, and return their numbers."""
        return self._table.remove(keys)

    async def close(self) -> None:
        """Finish a handover that has begun, and end."""
        self.review()
        self._is_closed = True
        if self._leaving:
            await asyncio.wait([self._leaving], timeout=_SUCCESSOR_S)
        self._tasks.cancel()
        self._lasting_tasks.cancel()
        self._unsubscribe()
        self._audience.keep_only(())
        self._host.quota.tables.discard(self._table)

    def status(self) -> dict[str, Any]:
        """The part of the group's status that this object knows."""
        state, reason = self._state_as_master() if self._is_master else self._state_as_backup()
        return {
            "state": state,
            "reason": self._tasks.problem or self._lasting_tasks.problem or reason,
            "connections": len(self._table),
            "backups": self._audience.backups_with_list,
            "woken": self._woken,
            "evicted": self._table.evicted,
        }

    def _state_as_master(self) -> tuple[str, str]:
        if self._host.kernel_problem:
            return "Unshared", self._host.kernel_problem
        if not self._audience.backups_with_list:
            return "Unshared", "no backup has fetched the list; the status of a backup says why"
        return "Shared", ""

    def _state_as_backup(self) -> tuple[str, str]:
        if not self._subscription:
            return (
                "Missing",
                "the master has no address of its own" if self._master else "no master is known",
            )
        if self._subscription.problem:
            return "Missing", self._subscription.problem
        if self._copy is None or self._copy.kind is Kind.BEGIN:
            return "Missing", f"{self._master} has not sent the list yet"
        if self._copy.text:
            return "Missing", f"on {self._master}, {self._copy.text}"
        return (
            ("Standby", "two better backups have the list")
            if self._copy.kind is Kind.STANDBY
            else ("Copied", "")
        )

    # ---- phases ----------------------------------------------------------------------------------

    def _review(self, heard: str) -> None:
        role = self._role()
        if self._is_master and not role.is_master:
            self._step_down(role)
        if not self._is_master:
            self._master = role.master or heard or self._master
            if role.is_master:
                self._take_over(role)
            elif not self._leaving:
                self._subscribe(role)
                self._drop_stale_copy(role)
        if self._is_master:
            self._audience.report_problem(self._host.kernel_problem)
            self._audience.choose()

    def _take_over(self, role: Role) -> None:
        self._tasks.cancel()
        self._is_master = True
        self._leaving = None
        self._successor = None
        self._may_have_sockets = True
        self._lingering = {}
        self._predecessor_left.clear()
        self._is_unsettled = True
        self._subscribe(role)
        self._tasks.start(self._settle())

    def _step_down(self, role: Role) -> None:
        self._tasks.cancel()
        self._is_master = False
        self._backup_since = self._loop.time()
        self._named = []
        self._ended = {}
        self._master = ""
        self._unsubscribe()
        if role.has_handed_over and self._audience.subscribers:
            self._leaving = self._tasks.create(self._leave())
            self._leaving.add_done_callback(self._has_left)
        else:
            self._audience.dismiss()

    def _has_left(self, leaving: asyncio.Task[None]) -> None:
        if leaving is self._leaving:
            self._leaving = None
            self._audience.dismiss()
            self.review()

    # ---- as a backup -----------------------------------------------------------------------------

    def _subscribe(self, role: Role) -> None:
        """Have a subscription with the current master, key and rank."""
        endpoint = _endpoint(self._master, self._host.port, role.advert_link)
        key = self.config.authentication.key
        if self._subscription and (self._subscription.endpoint, self._subscription.key) != (
            endpoint,
            key,
        ):
            self._unsubscribe()
        if endpoint is None:
            return
        request = Message(Kind.SUBSCRIBE, rank=role.rank, addresses=self.addresses)
        if self._subscription is None:
            self._subscription = Subscription(
                endpoint, self.config.vhid, key, request, self.from_master
            )
        elif self._subscription.request != request:
            self._subscription.request = request
            self._subscription.send(request)
        self._host.subscribe(self._subscription)

    def _drop_stale_copy(self, role: Role) -> None:
        """Such a master could not say that it still serves, so a split brain would reset its
        clients.
        """
        now = self._loop.time()
        if not (role.master and self._subscription and self._subscription.problem):
            self._in_touch_at = now
        elif now - self._in_touch_at > max(_STALE_S, 4 * self.config.advertisement_interval_s):
            self._lasting_tasks.start(_free(self._table.clear()))

    def _unsubscribe(self) -> None:
        """The copy stays until another one begins, because the next master may die at once."""
        if self._subscription:
            self._host.unsubscribe(self._subscription)
        self._subscription = None
        self._copy = None

    def from_master(self, message: Message) -> None:
        """Handle a message of the master, or of the former master."""
        self._tasks.call(self._from_master, message)

    def _from_master(self, message: Message) -> None:
        match message.kind:
            case Kind.RECORDS:
                self._audience.publish(self._table.inherit(message.records))
                self._close_lingering(message.records)
            case Kind.BEGIN | Kind.COMPLETE | Kind.STANDBY if not self._is_master:
                self._copy = message
                if message.kind is not Kind.COMPLETE:
                    self._lasting_tasks.start(_free(self._table.clear()))
                if message.kind is not Kind.BEGIN and self._may_have_sockets:
                    self._may_have_sockets = False
                    self._tasks.start(self._clean_up())
            case Kind.SERVING:
                self._served_at = self._loop.time()
            case Kind.DEAD if self._is_master:
                self._wake_named(message.records)
            case Kind.LEFT:
                self._predecessor_left.set()

    async def _clean_up(self) -> None:
        """Close the sockets that are left from this host's time as master, when the move has lasted
        for ``reset_after``.

        This begins only when the master has answered. A master without this feature would not wake
        the clients, and if the addresses came back, they would wait for sockets that are gone.
        """
        self._is_unsettled = False
        await self._tell_master(Kind.RESET, self._table.take_reset())
        await asyncio.sleep(self._backup_since + self.config.silence_limit_s - self._loop.time())
        sockets = await self._host.find_sockets(self._host.lacks(self.addresses))
        has_list = self._state_as_backup()[0] == "Copied"
        dead = await self._take_out(
            sockets, lambda key: self._is_dead(key) or (has_list and self._has_ended(key))
        )
        await self._let_linger(sockets)
        await self._tell_master(Kind.DEAD, [(key, UNKNOWN) for key, _ in dead])
        await self._host.close_sockets(dead)

    def _has_ended(self, key: bytes) -> bool:
        """The master's list says nothing about a connection that this host had not listed either,
        such as a half-closed one.
        """
        was_unlisted = key in self._lingering and self._lingering[key][1] == CLOSED
        return key not in self._table and not was_unlisted

    async def _tell_master(self, kind: Kind, records: list[Record]) -> None:
        if self._subscription and self._subscription.channel:
            await self._subscription.channel.send_records(kind, records)

    async def _let_linger(self, sockets: dict[bytes, bytes]) -> None:
        async for batch in in_batches(list(sockets), MAX_RECORDS):
            self._lingering |= {key: (sockets[key], self._table.numbers(key)) for key in batch}

    def _close_lingering(self, records: Sequence[Record]) -> None:
        """Other numbers show that the client has reached the new master, perhaps with a new
        connection from the same port.
        """
        ended = []
        for key, numbers in records if self._lingering else ():
            if key in self._lingering and (numbers == CLOSED or numbers != self._lingering[key][1]):
                handle, _ = self._lingering.pop(key)
                ended.append((key, handle))
        if ended:
            self._lasting_tasks.start(self._host.close_sockets(ended))

    # ---- as a new master -------------------------------------------------------------------------

    async def _settle(self) -> None:
        """Wake all inherited clients, unless the former master hands over in order.

        While it still serves, they are fine.
        """
        self._served_at = self._loop.time()
        while not self._predecessor_left.is_set():
            await take_turn()
            left_s = self._served_at + self.config.silence_limit_s - self._loop.time()
            if left_s <= 0:
                await self._wake(list(self._table.inherited))
                break
            if self._subscription:
                self._subscription.send(Message(Kind.ASK))
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(left_s, _ASK_S)):
                    await self._predecessor_left.wait()
        self._is_unsettled = False
        predecessor = self._subscription.endpoint if self._subscription else None
        self._unsubscribe()
        if predecessor and self._predecessor_left.is_set():
            await self._watch_predecessor(predecessor)

    async def _watch_predecessor(self, endpoint: Endpoint) -> None:
        """Wake the clients that have stayed with the former master, if its host falls silent.

        Only the host counts, because its sockets and containers work without a sidecar.
        """
        answered_at = self._loop.time()
        while self._table.inherited:
            if await self._host.probe(endpoint):
                answered_at = self._loop.time()
            elif self._loop.time() - answered_at >= self.config.silence_limit_s:
                await self._wake(list(self._table.inherited))
                return

    def _wake_named(self, records: Sequence[Record]) -> None:
        if len(self._named) >= MAX_CONNECTIONS:
            return
        self._table.inherit([(key, numbers) for key, numbers in records if key not in self._table])
        if not self._named:
            self._tasks.start(self._wake_when_named())
        self._named += [key for key, _ in records]

    async def _wake_when_named(self) -> None:
        """Collect the names for a moment, so that a long list does not start hundreds of tasks."""
        await asyncio.sleep(_POLL_S)
        keys = self._named
        self._named = []
        await self._wake(keys)

    async def _wake(self, keys: list[bytes]) -> None:
        """Tickle these clients until they reply, and forget those that do not.

        A reply takes its key out of ``inherited``.
        """
        # A member that does not get the addresses steps down, which ends this task.
        while not self._role().has_addresses:
            await _pause()
        scope = self._role().link
        inherited = self._table.inherited
        keys.reverse()  # Clients that were active lately come first.
        for number, (with_syn, reply_s) in enumerate(_ROUNDS):
            is_done = True
            async for batch in in_batches(keys, _TICKLES_AT_ONCE):
                if silent := [(key, inherited[key]) for key in batch if key in inherited]:
                    self._host.tickle(silent, scope, with_syn=with_syn)
                    is_done = False
                if number == 0:
                    self._woken += len(silent)
            if is_done:
                return
            await asyncio.sleep(reply_s)
        async for batch in in_batches(keys, MAX_RECORDS):
            self._audience.publish(
                self._table.inherit([(key, CLOSED) for key in batch if key in inherited])
            )

    # ---- as a master -----------------------------------------------------------------------------

    def subscribed(self, channel: Channel, peer: str, rank: bytes) -> None:
        """A backup has opened a channel."""
        self._audience.add(channel, peer, rank)
        self.review()

    def from_backup(self, channel: Channel, message: Message) -> None:
        """Handle a message of a subscriber."""
        if subscriber := self._audience.subscribers.get(channel):
            self._tasks.call(self._from_backup, subscriber, message)

    def _from_backup(self, subscriber: Subscriber, message: Message) -> None:
        match message.kind:
            case Kind.SUBSCRIBE:
                subscriber.rank = message.rank
                self.review()
            case Kind.UNSUBSCRIBE:
                self._audience.remove(subscriber.channel)
                if self._is_master:
                    self._audience.choose()
            case Kind.ASK:
                # The event loop that sends the adverts gives this answer, so a sidecar that hangs
                # gives none.
                self.review()
                self._successor = subscriber
                if self._is_master:
                    subscriber.channel.send(Message(Kind.SERVING))
            case Kind.DEAD if self._is_master:
                self._wake_named(message.records)
            case Kind.RESET if (
                self._is_master
                and not self._host.kernel_problem
                and len(self._ended) < MAX_CONNECTIONS
            ):
                if not self._ended:
                    self._tasks.start(self._close_ended())
                self._ended.update(message.records)

    async def _close_ended(self) -> None:
        """Close the sockets of clients that another master has reset while this one was away."""
        await asyncio.sleep(_ASK_S)
        ended = self._ended
        self._ended = {}
        sockets = await self._host.find_sockets(self.addresses)
        own = self._table.own
        # With other numbers, the client has connected again from the same port.
        dead = await self._take_out(
            sockets, lambda key: key in ended and own.get(key, ended[key]) == ended[key]
        )
        async for batch in in_batches(dead, MAX_RECORDS):
            self._audience.publish(self._table.observe([(key, CLOSED) for key, _ in batch]))
        await self._host.close_sockets(dead)

    # ---- as a former master ----------------------------------------------------------------------

    async def _leave(self) -> None:
        """Name the dead connections to the successor, and close them.

        If no successor asks, ``_clean_up`` does that later.
        """
        ends_at = self._loop.time() + _SUCCESSOR_S
        while self._role().has_addresses or not (
            self._successor and self._successor.channel in self._audience.subscribers
        ):
            if self._loop.time() >= ends_at or not self._audience.subscribers:
                return
            await _pause()
        successor = self._successor
        self._audience.supply(successor)
        sockets = await self._host.find_sockets(self._host.lacks(self.addresses))
        dead = await self._take_out(sockets, self._is_dead)
        keys = [key for key, _ in dead]
        # This member had no time to wake the clients of its own predecessor.
        if self._is_unsettled:
            keys += self._table.inherited
        if successor.sending:
            await asyncio.wait([successor.sending])
        async for batch in in_batches(keys, MAX_RECORDS):
            await successor.channel.send_records(
                Kind.DEAD, [(key, self._table.numbers(key) or UNKNOWN) for key in batch]
            )
        successor.channel.send(Message(Kind.LEFT))
        await self._let_linger(sockets)
        await self._host.close_sockets(dead)
        # The successor unsubscribes when it has read everything. A process that ended before would
        # reset the connection.
        while successor.channel in self._audience.subscribers and self._loop.time() < ends_at:
            await _pause()

    def _is_dead(self, key: bytes) -> bool:
        """Whether a socket is useless without its address.

        A client on this host has the virtual address at both ends.
        """
        return is_ipv4(key) or client_of(key) in self.addresses

    @staticmethod
    async def _take_out(
        sockets: dict[bytes, bytes], is_chosen: Callable[[bytes], bool]
    ) -> list[tuple[bytes, bytes]]:
        """Remove some of the sockets from the dictionary, and return them."""
        chosen = []
        async for batch in in_batches(list(sockets), MAX_RECORDS):
            chosen += [(key, sockets.pop(key)) for key in batch if is_chosen(key)]
        return chosen


def _endpoint(master: str, port: int, link: int) -> Endpoint | None:
    if not master:
        return None
    address = ip_address(master.partition("%")[0])
    if address.is_unspecified:
        return None
    return Endpoint(
        str(address), port, link if address.version == 6 and address.is_link_local else 0
    )


async def _pause() -> None:
    """Wait before the next look at the role or the subscribers."""
    await asyncio.sleep(_POLL_S)
    await take_turn()


async def _free(dictionaries: list[dict[bytes, bytes]]) -> None:
    """Empty them in steps."""
    for dictionary in dictionaries:
        while dictionary:
            for _ in range(min(len(dictionary), 4 * MAX_RECORDS)):
                dictionary.popitem()
            await take_turn()
