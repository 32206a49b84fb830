"""Sends a master's list of TCP clients to the backups that have subscribed to it.

Only the two backups that would take over first get a copy. The others are on standby.
"""

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

from carp_sidecar.clients.table import OUTGOING, Record, Table
from carp_sidecar.clients.tasks import Tasks, in_batches
from carp_sidecar.clients.transport.connection import Channel
from carp_sidecar.clients.transport.stream import MAX_RECORDS, Kind, Message, encode

_MAX_COPIES = 2
"""How many backups get a copy of the list.

Each copy costs the master CPU time for every connection. Two copies are enough even if the master
and one backup die together.
"""
_OUT_OF_ELECTION = b"\xff"
"""The first byte of the rank of a member that never becomes master."""
_HEALTHY = bytes(2)
"""The first bytes of the rank of a member that can serve and is not demoted."""


class _CopyState(Enum):
    """How much of the list a subscriber has."""

    NONE = auto()
    STANDBY = auto()
    PARTIAL = auto()
    COMPLETE = auto()


@dataclass(eq=False)
class Subscriber:
    """A backup that has opened a channel."""

    channel: Channel
    peer: str
    """The IP address of the backup."""
    rank: bytes
    copy: _CopyState = _CopyState.NONE
    sending: asyncio.Task[None] | None = None
    """The task that sends the initial copy of the list."""
    held: set[bytes] = field(default_factory=set)
    """The connections of its ``HELD`` messages so far."""
    changed_at: float = 0.0
    """When it subscribed, changed its addresses, or stopped being healthy."""

    def update(self, request: Message, now: float) -> None:
        """Take the rank and the addresses from a repeated ``SUBSCRIBE``."""
        if self.rank.startswith(_HEALTHY) or request.addresses != self.channel.addresses:
            self.changed_at = now
        self.rank = request.rank
        self.channel.addresses = request.addresses

    def stop_sending(self, copy: _CopyState = _CopyState.NONE) -> None:
        """Stop sending the list to this backup, and set the state of its copy to ``copy``."""
        self.copy = copy
        if self.sending:
            self.sending.cancel()


class Backups(NamedTuple):
    """The subscribers of a group, for the status."""

    connected: Sequence[Subscriber]
    changed_at: float
    """When the configuration was loaded, or the last subscriber left."""


class Audience:
    """Replicates one group's client list to the backups that have subscribed to it.

    They may subscribe before this host is master.
    """

    def __init__(self, table: Table, tasks: Tasks) -> None:
        self.subscribers: dict[Channel, Subscriber] = {}
        self.successor: Subscriber | None = None
        """The subscriber that last said that it has become master."""
        self._table = table
        self._tasks = tasks
        self._problem = ""

    @property
    def backups_with_list(self) -> list[str]:
        """The addresses of the backups that have a complete copy."""
        return sorted(
            subscriber.peer
            for subscriber in self.subscribers.values()
            if subscriber.copy is _CopyState.COMPLETE
        )

    @property
    def has_candidate(self) -> bool:
        """Whether a subscriber takes part in the election."""
        return any(one.rank[:1] != _OUT_OF_ELECTION for one in self.subscribers.values())

    def add(self, channel: Channel, peer: str, rank: bytes) -> None:
        """Add the backup at the address ``peer`` as a subscriber.

        It replaces an earlier subscriber from the same host, whose connection may have died
        unnoticed.
        """
        for earlier in [other for other in self.subscribers.values() if other.peer == peer]:
            self.remove(earlier.channel)
            earlier.channel.refuse()  # If it is still alive, its backup subscribes again.
        self.subscribers[channel] = Subscriber(channel, peer, rank)

    def remove(self, channel: Channel) -> None:
        """Remove the subscriber that uses this channel, if there is one."""
        if subscriber := self.subscribers.pop(channel, None):
            subscriber.stop_sending()
            if subscriber is self.successor:
                self.successor = None

    def keep_only(self, keys: tuple[bytes, ...]) -> None:
        """Close the channels whose encryption key is not among ``keys``.

        Their backups subscribe again with their current key.
        """
        for channel in [channel for channel in self.subscribers if channel.key not in keys]:
            self.remove(channel)
            channel.refuse()

    def choose(self) -> None:
        """Send the list to the backups with the best ranks, and put the others on standby."""
        ranked = sorted(self.subscribers.values(), key=lambda subscriber: subscriber.rank)
        for subscriber in ranked[:_MAX_COPIES]:
            self.supply(subscriber)
        for subscriber in ranked[_MAX_COPIES:]:
            if subscriber.copy is not _CopyState.STANDBY:
                subscriber.stop_sending(_CopyState.STANDBY)
                subscriber.channel.send(Message(Kind.STANDBY))

    def supply(self, subscriber: Subscriber) -> None:
        """Begin to send the list, unless the subscriber is already receiving it."""
        if subscriber.copy in (_CopyState.NONE, _CopyState.STANDBY):
            subscriber.copy = _CopyState.PARTIAL
            subscriber.channel.send(Message(Kind.BEGIN))
            subscriber.sending = self._tasks.create(self._send_list(subscriber))

    def dismiss(self) -> None:
        """Stop sending the list, because this host is no longer master.

        If it becomes master again, every subscriber gets the whole list again.
        """
        for subscriber in self.subscribers.values():
            subscriber.stop_sending()

    def publish(self, changes: list[Record]) -> None:
        """Send changes of the list to the backups with a copy.

        They have to fit into one message.
        """
        for message in _messages(changes):
            self._send_to_copies(message)

    def set_home(self, keys: Sequence[bytes], home: bytes) -> None:
        """Set the home of one batch of connections, in the table and in its copies."""
        if moved := self._table.set_home(keys, home):
            self._send_to_copies(Message(Kind.HOME, self._records(moved), home=home))

    def _records(self, keys: Sequence[bytes]) -> list[Record]:
        table = self._table
        return [(key, table.outgoing.get(key) or table.numbers(key)) for key in keys]

    def _send_to_copies(self, message: Message) -> None:
        receivers = [
            subscriber.channel
            for subscriber in self.subscribers.values()
            if subscriber.copy in (_CopyState.PARTIAL, _CopyState.COMPLETE)
        ]
        if receivers:
            plaintext = encode(message)
            for channel in receivers:
                channel.send_encoded(plaintext)

    def report_problem(self, problem: str) -> None:
        """Tell the backups why this host's kernel reports no connections.

        An empty ``problem`` means that the kernel reports them again.
        """
        if problem != self._problem:
            self._problem = problem
            for subscriber in self.subscribers.values():
                if subscriber.copy is _CopyState.COMPLETE:
                    subscriber.channel.send(Message(Kind.COMPLETE, text=problem))

    async def _send_list(self, subscriber: Subscriber) -> None:
        """Send the whole list to one subscriber, in batches.

        ``publish`` keeps sending changes in the meantime. Each batch is read from the table at the
        moment it is sent, so it never overwrites a newer change.
        """
        table = self._table
        async for keys in in_batches([*table.outgoing, *table.all_keys()], MAX_RECORDS):
            for message in _messages(self._records(keys)):
                subscriber.channel.send(message)
            for home in table.homes():
                if there := [key for key in keys if table.home_of(key) == home]:
                    subscriber.channel.send(Message(Kind.HOME, self._records(there), home=home))
            await subscriber.channel.connection.drain()
        subscriber.copy = _CopyState.COMPLETE
        subscriber.channel.send(Message(Kind.COMPLETE, text=self._problem))


def _messages(records: Sequence[Record]) -> Iterator[Message]:
    """Yield the messages for these records. Outgoing connections have their own kind."""
    if listed := [record for record in records if record[1] != OUTGOING]:
        yield Message(Kind.RECORDS, listed)
    if len(listed) < len(records):
        yield Message(Kind.OUTGOING, [record for record in records if record[1] == OUTGOING])
