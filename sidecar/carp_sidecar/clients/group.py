"""Decides when the idle TCP clients of one CARP group are woken, and when its sockets are closed.

To wake a client is to send it a *tickle*, a TCP keep-alive that makes it reply and so learn that
its connection is gone. The package's docstring has the overview, and ``Host`` does the IO.

The master keeps a *list* of the connections to the group's virtual IPs, and its backups copy that
list. A *member* (a host of the group) goes through the following phases. Each phase has its own
tasks, which are cancelled when the phase ends.

    backup         It copies the list of the master. It also closes the sockets that are left from
                   its own time as master.
    new master     It asks the former master whether that host still serves, and wakes the clients
                   if not. After a planned handover, it wakes the remaining clients if that host
                   dies.
    master         It keeps the list, and sends it to its best backups.
    former master  After a planned handover, it tells its successor which connections cannot
                   continue, and closes their sockets.

Some connections can continue after a handover. Those of a pod or a container have no socket at the
virtual IP, and the detour (kubecarp's program that forwards open connections to their old node) may
preserve them. A host cannot send from an IPv4 address that it has lost, so its IPv4 sockets are
dead. But a host can send from a lost IPv6 address, so a slow request still gets its response. An
IPv6 socket therefore *lingers* until its client has sent a packet to the new master, which resets
the connection.

Terms: A *record* is a connection's key (its addresses and ports) with its *numbers* (the TCP
sequence and acknowledgement numbers). A connection is *inherited* if this host knows it only from
another master's list. A *handle* identifies a socket in the kernel. A *channel* is one group's
encrypted message stream within a TCP connection between two daemons. ``silence_limit_s`` is the
setting ``reset_after`` in seconds.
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
    server_of,
)
from carp_sidecar.clients.tasks import Tasks, in_batches, take_turn

_ASK_INTERVAL_S = 0.2
"""How often a new master asks the former master whether it still serves."""
_POLL_S = 0.02
_STALE_S = 10.0
"""A backup that receives a master's adverts but cannot connect drops its copy after this time."""
_SUCCESSOR_TIMEOUT_S = 2.0
"""How long a former master waits for the ``ASK`` message of its successor."""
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
_TICKLES_AT_ONCE = 16
NO_PASSWORD = b"\0"
"""The key of a group whose BSD members have no password.

Anybody knows this key, so it must not give access to the list.
"""


class Role(NamedTuple):
    """This member's role in the group, according to the election."""

    is_master: bool = False
    has_addresses: bool = False
    """Whether the kernel has the virtual IPs. This follows ``is_master`` with a short delay."""
    has_handed_over: bool = False
    """Whether this member's last state change was an orderly handover to a successor."""
    master: str = ""
    """The address of the master that this backup follows."""
    rank: bytes = bytes(11)
    """A sort key. The backup with the lowest rank takes over first."""
    link: int = 0
    """The index of the interface with the addresses."""
    advert_link: int = 0
    """The index of the interface for adverts."""


class Host(Protocol):
    """The IO that all groups of one daemon share."""

    port: int
    quota: Quota

    @property
    def kernel_problem(self) -> str:
        """Why the kernel reports no connections. Empty if it does."""

    def subscribe(self, subscription: Subscription) -> None:
        """Start to fetch a master's list."""

    def unsubscribe(self, subscription: Subscription) -> None:
        """Stop fetching a master's list."""

    async def probe(self, endpoint: Endpoint) -> bool:
        """Return whether the host answers. This takes half a second."""

    def tickle(self, records: Sequence[Record], scope: int, *, with_syn: bool) -> None:
        """Send tickles. ``scope`` is the interface index for link-local addresses."""

    def lacks(self, addresses: Collection[bytes]) -> list[bytes]:
        """Return those of ``addresses`` that no interface of this host has."""

    async def find_sockets(self, addresses: Collection[bytes]) -> dict[bytes, bytes]:
        """Return the handles of the TCP sockets at these addresses, by connection key."""

    async def close_sockets(self, chosen: Sequence[tuple[bytes, bytes]]) -> None:
        """Abort these sockets, each given as its connection key and its handle."""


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
        """The tasks of the current phase."""
        self._lasting_tasks = Tasks(f"the list of clients of group {config.name}")
        """The tasks that outlive a change of phase."""
        self._audience = Audience(self._table, self._lasting_tasks)
        self._is_master = False
        self._is_closed = False
        self._woken = 0
        self._awaited: set[bytes] = set()
        """The connections whose clients have yet to reply after ``wake``."""

        self._master = ""
        """The master whose list this member copies. On a new master, it is the former master."""
        self._subscription: Subscription | None = None
        self._copy_status: Message | None = None
        """The last ``BEGIN``, ``COMPLETE`` or ``STANDBY`` message of this subscription."""

        self._last_contact_at = self._loop.time()

        self._may_have_to_wake = False
        """Whether this member has yet to decide if its inherited clients need waking."""
        self._served_at = 0.0
        """When the former master last confirmed that it still serves."""
        self._predecessor_left = asyncio.Event()
        self._reported_dead: list[bytes] = []
        """The connections that another member has reported as dead, and that await their tickle."""

        self._leaving: asyncio.Task[None] | None = None
        self._successor: Subscriber | None = None
        self._may_have_sockets = True  # An earlier process may have been master.
        self._backup_since = self._loop.time()
        self._lingering: dict[bytes, tuple[bytes, bytes]] = {}
        """The handle and the last known numbers of each IPv6 socket that can still answer."""
        self._ended: dict[bytes, bytes] = {}
        """The connections that ended at another master, for which this host may have sockets."""

        host.quota.tables.add(self._table)
        self.configure(config)

    # ---- from the daemon -------------------------------------------------------------------------

    def configure(self, config: GroupConfig) -> None:
        """Use a new configuration of the group."""
        self.config = config
        self.addresses = frozenset(address.packed for address in config.addresses)
        self.keys = tuple(
            key
            for key in (config.authentication.key, *config.authentication.accept)
            if key != NO_PASSWORD
        )
        self._audience.keep_only(self.keys)

    def review(self, heard: str = "") -> None:
        """Switch to the phase that matches this member's current role.

        ``heard`` is the address of a master whose advert this member has just received. The role
        may no longer show that master, because this member may have preempted it since.
        """
        if not self._is_closed:
            self._tasks.call(self._review, heard)

    def observe(self, records: list[Record]) -> None:
        """Add the kernel's reports of connections to the list, if this member is master.

        A backup gets reports too if it routes packets of clients, but ignores them.
        """
        if not self._is_master and self._role().is_master:
            self.review()
        if self._is_master:
            self._audience.publish(self._table.observe(records))
            self._awaited.difference_update(key for key, _ in records)

    def wake(self, addresses: Collection[bytes]) -> bool:
        """Begin to wake all clients of these addresses. Return False on a backup."""
        if self._is_master:
            self._tasks.start(self._wake_all(addresses))
        return self._is_master

    async def _wake_all(self, addresses: Collection[bytes]) -> None:
        keys = [key for key in self._table.all_keys() if server_of(key) in addresses]
        self._awaited.update(keys)
        for with_syn, reply_s in _ROUNDS:
            async for batch in in_batches(keys, _TICKLES_AT_ONCE):
                silent = [key for key in batch if key in self._awaited and key in self._table]
                records = [(key, self._table.numbers(key)) for key in silent]
                self._host.tickle(records, self._role().link, with_syn=with_syn)
            await asyncio.sleep(reply_s)
        self._awaited.difference_update(keys)

    def connections(self) -> list[bytes]:
        """Return the keys of all connections in the list."""
        return self._table.all_keys()

    def give_up(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Remove these connections from the list, and return their numbers."""
        return self._table.remove(keys)

    async def close(self) -> None:
        """Finish a handover that has begun, and stop all tasks."""
        self.review()
        self._is_closed = True
        if self._leaving:
            await asyncio.wait([self._leaving], timeout=_SUCCESSOR_TIMEOUT_S)
        self._tasks.cancel()
        self._lasting_tasks.cancel()
        self._unsubscribe()
        self._audience.keep_only(())
        self._host.quota.tables.discard(self._table)

    def status(self) -> dict[str, Any]:
        """Return the fields for ``client_list`` in the group's status."""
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
        if self._copy_status is None or self._copy_status.kind is Kind.BEGIN:
            return "Missing", f"{self._master} has not sent the list yet"
        if self._copy_status.text:
            return "Missing", f"on {self._master}, {self._copy_status.text}"
        return (
            ("Standby", "two better backups have the list")
            if self._copy_status.kind is Kind.STANDBY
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
        self._may_have_to_wake = True
        self._subscribe(role)
        self._tasks.start(self._wake_inherited())

    def _step_down(self, role: Role) -> None:
        self._tasks.cancel()
        self._is_master = False
        self._backup_since = self._loop.time()
        self._reported_dead = []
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
        """Subscribe to the current master's list, or update the subscription's key and rank."""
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
        """Drop the copy of the list if the master advertises but has long been unreachable.

        Such a master could not confirm that it still serves. In a split brain, we would then wake
        its clients and reset their working connections.
        """
        now = self._loop.time()
        if not (role.master and self._subscription and self._subscription.problem):
            self._last_contact_at = now
        elif now - self._last_contact_at > max(_STALE_S, 4 * self.config.advertisement_interval_s):
            self._lasting_tasks.start(_free(self._table.clear()))

    def _unsubscribe(self) -> None:
        """Cancel the subscription.

        We keep our copy of the list until a new copy begins, because the next master may die at
        once.
        """
        if self._subscription:
            self._host.unsubscribe(self._subscription)
        self._subscription = None
        self._copy_status = None

    def from_master(self, message: Message) -> None:
        """Handle a message of the master, or of the former master."""
        self._tasks.call(self._from_master, message)

    def _from_master(self, message: Message) -> None:
        match message.kind:
            case Kind.RECORDS:
                self._audience.publish(self._table.inherit(message.records))
                self._close_lingering(message.records)
            case Kind.BEGIN | Kind.COMPLETE | Kind.STANDBY if not self._is_master:
                self._copy_status = message
                if message.kind is not Kind.COMPLETE:
                    self._lasting_tasks.start(_free(self._table.clear()))
                if message.kind is not Kind.BEGIN and self._may_have_sockets:
                    self._may_have_sockets = False
                    self._tasks.start(self._clean_up())
            case Kind.SERVING:
                self._served_at = self._loop.time()
            case Kind.DEAD if self._is_master:
                self._queue_wake(message.records)
            case Kind.LEFT:
                self._predecessor_left.set()

    async def _clean_up(self) -> None:
        """Close the sockets that are left from this host's time as master.

        This waits until the host has been a backup for ``reset_after``, and begins only when the
        new master has answered. A master without this feature would not wake the clients. If the
        addresses then came back, the clients would wait for sockets that are gone.
        """
        self._may_have_to_wake = False
        await self._tell_master(Kind.RESET, self._table.take_reset())
        await asyncio.sleep(self._backup_since + self.config.silence_limit_s - self._loop.time())
        sockets = await self._host.find_sockets(self._host.lacks(self.addresses))
        has_list = self._state_as_backup()[0] == "Copied"
        dead = await self._pop_matching(
            sockets, lambda key: self._is_dead(key) or (has_list and self._has_ended(key))
        )
        await self._let_linger(sockets)
        await self._tell_master(Kind.DEAD, [(key, UNKNOWN) for key, _ in dead])
        await self._host.close_sockets(dead)

    def _has_ended(self, key: bytes) -> bool:
        """Return whether the master's list shows that a connection has ended.

        Being absent from that list means nothing for a connection that this host had not listed
        either, such as a half-closed one.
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
        """Close the lingering sockets whose connections have ended, according to ``records``.

        If a record's numbers differ from ours, the client has reached the new master, perhaps with
        a new connection from the same port.
        """
        ended = []
        for key, numbers in records if self._lingering else ():
            if key in self._lingering and (numbers == CLOSED or numbers != self._lingering[key][1]):
                handle, _ = self._lingering.pop(key)
                ended.append((key, handle))
        if ended:
            self._lasting_tasks.start(self._host.close_sockets(ended))

    # ---- as a new master -------------------------------------------------------------------------

    async def _wake_inherited(self) -> None:
        """Wake all inherited clients, unless the former master hands over in an orderly way.

        As long as the former master confirms that it still serves, the clients need no waking.
        """
        self._served_at = self._loop.time()
        while not self._predecessor_left.is_set():
            await take_turn()
            remaining_s = self._served_at + self.config.silence_limit_s - self._loop.time()
            if remaining_s <= 0:
                await self._wake(list(self._table.inherited))
                break
            if self._subscription:
                self._subscription.send(Message(Kind.ASK))
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(remaining_s, _ASK_INTERVAL_S)):
                    await self._predecessor_left.wait()
        self._may_have_to_wake = False
        predecessor = self._subscription.endpoint if self._subscription else None
        self._unsubscribe()
        if predecessor and self._predecessor_left.is_set():
            await self._watch_predecessor(predecessor)

    async def _watch_predecessor(self, endpoint: Endpoint) -> None:
        """Wake the clients that have stayed with the former master, if its host falls silent.

        We probe the host and not its daemon, because sockets and containers work without the
        daemon.
        """
        answered_at = self._loop.time()
        while self._table.inherited:
            if await self._host.probe(endpoint):
                answered_at = self._loop.time()
            elif self._loop.time() - answered_at >= self.config.silence_limit_s:
                await self._wake(list(self._table.inherited))
                return

    def _queue_wake(self, records: Sequence[Record]) -> None:
        """Schedule tickles for connections that another member has reported as dead."""
        if len(self._reported_dead) >= MAX_CONNECTIONS:
            return
        self._table.inherit([(key, numbers) for key, numbers in records if key not in self._table])
        if not self._reported_dead:
            self._tasks.start(self._wake_queued())
        self._reported_dead += [key for key, _ in records]

    async def _wake_queued(self) -> None:
        """Wake the queued clients after a moment, so that many reports share one task."""
        await asyncio.sleep(_POLL_S)
        keys = self._reported_dead
        self._reported_dead = []
        await self._wake(keys)

    async def _wake(self, keys: list[bytes]) -> None:
        """Tickle these clients until they reply, and forget those that do not.

        When a client replies, the kernel reports its connection, which removes it from
        ``inherited``.
        """
        # A member that does not get the addresses steps down, which ends this task.
        while not self._role().has_addresses:
            await _pause()
        scope = self._role().link
        inherited = self._table.inherited
        keys.reverse()  # Clients that were active lately come first.
        for round_number, (with_syn, reply_s) in enumerate(_ROUNDS):
            is_done = True
            async for batch in in_batches(keys, _TICKLES_AT_ONCE):
                if silent := [(key, inherited[key]) for key in batch if key in inherited]:
                    self._host.tickle(silent, scope, with_syn=with_syn)
                    is_done = False
                if round_number == 0:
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
        """Add a backup that has opened a channel. ``peer`` is its address."""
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
                # This reply comes from the event loop that also sends the adverts, so a daemon that
                # hangs does not reply.
                self.review()
                self._successor = subscriber
                if self._is_master:
                    subscriber.channel.send(Message(Kind.SERVING))
            case Kind.DEAD if self._is_master:
                self._queue_wake(message.records)
            case Kind.RESET if (
                self._is_master
                and not self._host.kernel_problem
                and len(self._ended) < MAX_CONNECTIONS
            ):
                if not self._ended:
                    self._tasks.start(self._close_ended())
                self._ended.update(message.records)

    async def _close_ended(self) -> None:
        """Close the sockets of clients that another master reset while this host was a backup."""
        await asyncio.sleep(_ASK_INTERVAL_S)
        ended = self._ended
        self._ended = {}
        sockets = await self._host.find_sockets(self.addresses)
        own = self._table.own
        # If the numbers differ, the client has connected again from the same port.
        dead = await self._pop_matching(
            sockets, lambda key: key in ended and own.get(key, ended[key]) == ended[key]
        )
        async for batch in in_batches(dead, MAX_RECORDS):
            self._audience.publish(self._table.observe([(key, CLOSED) for key, _ in batch]))
        await self._host.close_sockets(dead)

    # ---- as a former master ----------------------------------------------------------------------

    async def _leave(self) -> None:
        """Report the dead connections to the successor, and close their sockets.

        If no successor asks, ``_clean_up`` closes the sockets later.
        """
        ends_at = self._loop.time() + _SUCCESSOR_TIMEOUT_S
        while self._role().has_addresses or not (
            self._successor and self._successor.channel in self._audience.subscribers
        ):
            if self._loop.time() >= ends_at or not self._audience.subscribers:
                return
            await _pause()
        successor = self._successor
        self._audience.supply(successor)
        sockets = await self._host.find_sockets(self._host.lacks(self.addresses))
        dead = await self._pop_matching(sockets, self._is_dead)
        keys = [key for key, _ in dead]
        # This member had no time to wake the clients of its own predecessor.
        if self._may_have_to_wake:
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
        # The successor unsubscribes when it has read everything. If this process exited earlier,
        # the kernel would reset our connection to the successor.
        while successor.channel in self._audience.subscribers and self._loop.time() < ends_at:
            await _pause()

    def _is_dead(self, key: bytes) -> bool:
        """Return whether a socket is useless now that this host has lost the virtual IP.

        That is true for IPv4, and for a client on this host, which has the virtual IP at both ends.
        """
        return is_ipv4(key) or client_of(key) in self.addresses

    @staticmethod
    async def _pop_matching(
        sockets: dict[bytes, bytes], is_chosen: Callable[[bytes], bool]
    ) -> list[tuple[bytes, bytes]]:
        """Remove the sockets whose key satisfies ``is_chosen``, and return them with their keys."""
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
    """Wait before the next check of the role or the subscribers."""
    await asyncio.sleep(_POLL_S)
    await take_turn()


async def _free(dictionaries: list[dict[bytes, bytes]]) -> None:
    """Empty large dictionaries in steps, because freeing one at once would delay adverts."""
    for dictionary in dictionaries:
        while dictionary:
            for _ in range(min(len(dictionary), 4 * MAX_RECORDS)):
                dictionary.popitem()
            await take_turn()
