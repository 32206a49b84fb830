"""The master's part of the client list, the table of TCP connections to the virtual IPs.

The master keeps the list and replicates it to its backups. It also probes the former masters on
which some connections still depend (their *homes*). If such a host is gone, the master *wakes* its
clients: it sends each a TCP keep-alive, so that the client replies and learns of the failover.
"""

import asyncio
from collections.abc import Collection, Sequence

from carp_protocol.election.hold import Reachability
from carp_sidecar.clients.member import GATHER_S, ListMember
from carp_sidecar.clients.phases.new_master import NewMaster
from carp_sidecar.clients.phases.partition import PartitionDetector
from carp_sidecar.clients.phases.waker import Waker
from carp_sidecar.clients.table import (
    AWAY,
    CLOSED,
    MAX_CONNECTIONS,
    NOWHERE,
    OUTGOING,
    Record,
    client_of,
    home_at,
    server_of,
)
from carp_sidecar.clients.tasks import in_batches, select
from carp_sidecar.clients.transport.audience import Subscriber
from carp_sidecar.clients.transport.stream import MAX_RECORDS, Kind, Message
from carp_sidecar.clients.upstream import Upstream

NO_BACKUP = "no backup has the list; if a backup is running, its status says why"
_REQUESTS_S = 3.0
"""How long a new master waits at most for the requests of busy former masters that drain."""


class Master:
    """Maintains the client list while this member is master, and wakes the clients of dead hosts.

    One object exists from a takeover until this member steps down.
    """

    def __init__(self, member: ListMember, upstream: Upstream) -> None:
        self._member = member
        self._upstream = upstream
        self._began_at = member.now()
        self._predecessor_channel = upstream.channel
        self._partition = PartitionDetector(member, home_at(upstream.master))
        self._waker = Waker(member, self._partition)
        self._watched: set[bytes] = set()
        """The former masters that a task is monitoring, because connections depend on them."""
        self._ended: dict[bytes, bytes] = {}
        """The connections that ended at another master, for which this host may have sockets."""
        self.postponed: set[bytes] = set()
        """The virtual IPs at which ``wake`` has deferred the clients of the previous master."""
        self._takeover: NewMaster | None = NewMaster(member, upstream, self._waker, self._partition)
        self._has_replaced_silent_master = member.role().silent_since is not None
        self._left_for_good: bytes | None = None
        """The address of the previous master, if it has said that it does not plan to return."""
        member.audience.successor = None
        member.tasks.start(self._await_predecessor(self._takeover))
        self._partition.start()

    def review(self) -> None:
        """Choose the backups that get a copy of the client list, and watch the former masters.

        If reports of the kernel were missed, also scan for the connections that the list lacks.
        """
        member = self._member
        member.audience.report_problem(member.host.kernel_problem)
        member.audience.choose()
        self._watch_homes()
        if member.has_missed_reports and not member.host.kernel_problem:
            member.has_missed_reports = False
            member.tasks.start(self._list_existing())

    def state(self) -> tuple[str, str]:
        """Return "Shared" if a backup has the client list, or else "Unshared" with the reason."""
        if self._member.host.kernel_problem:
            return "Unshared", self._member.host.kernel_problem
        if not self._member.audience.backups_with_list:
            return "Unshared", NO_BACKUP
        return "Shared", ""

    @property
    def awaited_host(self) -> bytes | None:
        """The address of the previous master, until it has handed over or counts as gone."""
        return self._takeover.predecessor if self._takeover else None

    def awaits_former_master(self) -> bool:
        """Return whether a former master may be about to ask for the packets of its connections.

        The predecessor asks before it says ``LEFT``, unless its process has ended.
        """
        member = self._member
        if self._has_replaced_silent_master or member.now() >= self._began_at + _REQUESTS_S:
            return False
        channel = self._upstream.channel
        if self._takeover and channel and channel is self._predecessor_channel:
            return True
        # The master before the predecessor may still be busy with the previous move. The list's
        # homes do not say who drains, because a vanished client keeps its home.
        follows_closely = member.now() < self._upstream.followed_since + _REQUESTS_S
        return follows_closely and member.role().has_third_member

    def stands_in_for(self, host: bytes) -> bool:
        """Return whether this is an interim master, which has replaced ``host`` in a silence."""
        return self._has_replaced_silent_master and host == self.awaited_host

    def reachability(self) -> Reachability:
        """Return the evidence on whether this master is cut off from clients and other hosts."""
        return self._partition.reachability()

    def unsettled(self) -> list[bytes]:
        """Return the connections of earlier masters whose clients may still have to be woken."""
        return [*self._waker.lost, *(self._takeover.connections() if self._takeover else ())]

    def observe(self, records: Sequence[Record]) -> None:
        """Update the list from the kernel's connection reports, and replicate the changes."""
        self._member.audience.publish(self._member.table.observe(records))
        self._waker.observe(records)
        self._partition.observe(records)

    async def wake(
        self, addresses: Collection[bytes], only: Collection[bytes] | None = None
    ) -> None:
        """Send a TCP keep-alive to all clients of these addresses, so that each of them replies.

        The clients of a previous master are deferred while that master may still serve them. All
        clients are deferred while this host may be cut off, because the keep-alives would draw them
        here when the partition heals. With ``only``, just the clients with these keys are woken.
        """
        await self._partition.wait_for_majority()
        await self._waker.wait_until_sole_master()
        table = self._member.table
        if only is not None:
            await self._waker.wake(await select(list(only), table.__contains__))
            return
        keys = await select(table.all_keys(), lambda key: server_of(key) in addresses)
        if takeover := self._takeover:
            self.postponed.update(addresses)
            keys = await select(keys, lambda key: key not in takeover)
        await self._waker.wake(keys)

    async def wake_unlisted(self, connections: dict[bytes, bytes]) -> None:
        """Wake the clients of those ``connections`` that the current client list lacks.

        ``connections`` are from this host's previous time as master.
        """
        async for batch in in_batches(list(connections), MAX_RECORDS):
            table = self._member.table
            self._wake_lost([(key, connections[key]) for key in batch if key not in table])

    def from_master(self, message: Message) -> None:
        """Handle a message from the previous master."""
        if message.kind is Kind.DEAD:
            self._wake_lost(message.records)
        elif self._takeover:
            self._takeover.from_master(message)

    def from_backup(self, subscriber: Subscriber, message: Message) -> None:
        """Handle a message from a backup that has subscribed to the client list."""
        member = self._member
        match message.kind:
            case Kind.ASK:
                # This reply comes from the event loop that also sends the adverts. So a daemon that
                # hangs, and whose fence therefore blocks its clients, does not reply.
                subscriber.channel.send(Message(Kind.SERVING))
            case Kind.DEAD:
                self._wake_lost(message.records)
            case Kind.HOME:
                self._add_from_second_master(message.records)
            case Kind.RIVAL:
                self._waker.note_rival()
                if self._takeover and self._takeover.predecessor == message.home:
                    self._takeover.still_serves()
            case Kind.HELD if len(subscriber.held) < MAX_CONNECTIONS:
                subscriber.held.update(key for key, _ in message.records)
            case Kind.ALL_HELD:
                if self.awaited_host == home_at(subscriber.peer):
                    self._partition.note_given_up()
                member.tasks.start(
                    self._wake_lost_by_returning_member(home_at(subscriber.peer), subscriber.held)
                )
                subscriber.held = set()
            case Kind.RESET if (
                not member.host.kernel_problem and len(self._ended) < MAX_CONNECTIONS
            ):
                if not self._ended:
                    member.tasks.start(self._close_ended())
                # Another master cannot reset a client that has the virtual IP itself.
                self._ended.update(
                    one for one in message.records if client_of(one[0]) not in member.addresses
                )

    def _wake_lost(self, records: Sequence[Record]) -> None:
        table = self._member.table
        if len(self._waker.lost) < MAX_CONNECTIONS:
            unlisted = [record for record in records if record[0] not in table]
            self._member.audience.publish(table.inherit(unlisted))
            self._waker.give_up([key for key, _ in records])

    def _add_from_second_master(self, records: Sequence[Record]) -> None:
        """Add to the client list the connections of the other master of a split brain.

        That host has stepped down, but may become master again.
        """
        member = self._member
        unlisted = [record for record in records if record[0] not in member.table]
        member.audience.publish(member.table.inherit(unlisted))
        member.audience.set_home([key for key, _ in unlisted], AWAY)
        self._watch_homes()

    # ---- the connections of other hosts ----------------------------------------------------------

    async def _await_predecessor(self, takeover: NewMaster) -> None:
        await takeover.run()
        self._takeover = None
        if takeover.has_left_for_good:
            self._left_for_good = takeover.predecessor
        if self.postponed:
            self._member.tasks.start(self._wake_postponed(takeover))
        # These connections depend on this very host, from an earlier time as master. A tickle shows
        # whether it still has them.
        for home in self._homes_here():
            await self._wake_lost_at(home)
        self._watch_homes()

    async def _wake_postponed(self, takeover: NewMaster) -> None:
        keys = await select(
            takeover.connections(),
            lambda key: server_of(key) in self.postponed and key not in self._waker.lost,
        )
        await self._waker.wake(keys)

    async def _wake_lost_at(self, home: bytes, spared: Collection[bytes] = ()) -> None:
        async for batch in in_batches(self._member.table.keys_at(home), MAX_RECORDS):
            self._waker.give_up([key for key in batch if key not in spared])

    def _homes_here(self) -> set[bytes]:
        hosts = self._member.table.homes() - {NOWHERE, AWAY}
        return self._member.inspector.own_addresses(hosts) if hosts else set()

    def _watch_homes(self) -> None:
        for home in self._member.table.homes() - self._watched - self._homes_here():
            self._watched.add(home)
            self._member.tasks.start(self._watch(home))

    async def _watch(self, home: bytes) -> None:
        """Monitor the former master at ``home``, and wake the clients with connections there.

        The clients are woken once after the move, and again when that host is gone. If ``home`` is
        ``NOWHERE`` or ``AWAY``, there is no host to probe, and they are woken after a timeout.
        """
        member = self._member
        if home in (NOWHERE, AWAY):
            await asyncio.sleep(member.grace_s if home == AWAY else member.limit_s)
            await self._wake_lost_at(home)
        else:
            member.tasks.start(self._wake_after_move(home))
            await self._probe_until_gone(home)
            await self._waker.presume_lost(member.table.keys_at(home), home)
        self._watched.remove(home)

    async def _wake_after_move(self, home: bytes) -> None:
        """Wake the clients of a live former master, unless it takes the addresses back soon.

        The server on that host may never send to those clients again. A connection survives if the
        client's reply is forwarded to that host.
        """
        if home != self._left_for_good:
            await asyncio.sleep(self._member.grace_s)
        await self._waker.wake(self._member.table.keys_at(home))

    async def _probe_until_gone(self, home: bytes) -> None:
        """Probe a former master until it is silent for ``reset_after`` or has no connections left.

        This probes the host and not its daemon, because sockets and containers work without the
        daemon.
        """
        member = self._member
        answered_at = member.now()
        while home in member.table.homes() and (endpoint := member.endpoint(home)):
            if await member.host.probe(endpoint):
                answered_at = member.now()
            # The silent host may be the second master that a backup hears.
            elif member.now() - answered_at >= member.limit_s and not self._waker.has_rival:
                return

    async def _wake_lost_by_returning_member(self, home: bytes, held: set[bytes]) -> None:
        """Wake the clients whose connections the returning member ``home`` has lost.

        ``held`` has the connections that it still has. Their clients are left alone.
        """
        table = self._member.table
        if self._takeover and self._takeover.predecessor == home:
            async for batch in in_batches(list(held), MAX_RECORDS):
                self._member.audience.set_home(list(filter(table.depends_on_master, batch)), home)
            self._watch_homes()
        await self._wake_lost_at(home, spared=held)

    # ---- the connections of this host ------------------------------------------------------------

    async def _list_existing(self) -> None:
        """Scan the kernel for open connections that the client list lacks, and add them.

        The kernel's reports miss a connection that was opened before they began, and is idle.
        """
        member = self._member
        found = await member.survey()
        async for batch in in_batches(found or (), MAX_RECORDS):
            # The kernel would not report the end of a connection from this host itself.
            own = member.inspector.own_addresses({client_of(key) for key, _ in batch})
            missed = [
                (key, numbers)
                for key, numbers in batch
                if client_of(key) not in own and (numbers == OUTGOING or key not in member.table)
            ]
            member.audience.publish(member.table.observe(missed))

    async def _close_ended(self) -> None:
        """Close the sockets of clients that another master reset while this host was cut off."""
        member = self._member
        await asyncio.sleep(GATHER_S)
        ended = self._ended
        self._ended = {}
        sockets = await member.host.find_sockets(member.addresses)
        own = member.table.own
        # If the numbers differ, the client has connected again from the same port.
        dead = await select(
            list(sockets), lambda key: key in ended and own.get(key, ended[key]) == ended[key]
        )
        async for batch in in_batches(dead, MAX_RECORDS):
            member.audience.publish(member.table.observe([(key, CLOSED) for key in batch]))
        await member.close_sockets([(key, sockets[key]) for key in dead])
