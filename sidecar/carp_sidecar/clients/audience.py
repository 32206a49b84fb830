"""Sends a master's list of TCP clients to the backups that have subscribed to it.

Only the two backups that would take over first get a copy. The others are on standby.
"""

__all__ = ["Audience", "Subscriber"]

import asyncio
from dataclasses import dataclass
from enum import Enum, auto

from carp_sidecar.clients.connection import Channel
from carp_sidecar.clients.stream import MAX_RECORDS, Kind, Message, encode
from carp_sidecar.clients.table import Record, Table
from carp_sidecar.clients.tasks import Tasks, in_batches

_MAX_COPIES = 2
"""Each copy costs the master processor time for every connection.

Two are enough if the master and one backup die together.
"""


class _Copy(Enum):
    NONE = auto()
    STANDBY = auto()
    PARTIAL = auto()
    COMPLETE = auto()


@dataclass(eq=False)
class Subscriber:
    """A backup that has opened a channel."""

    channel: Channel
    peer: str
    rank: bytes
    copy: _Copy = _Copy.NONE
    sending: asyncio.Task[None] | None = None

    def stop_sending(self, copy: _Copy = _Copy.NONE) -> None:
        self.copy = copy
        if self.sending:
            self.sending.cancel()


class Audience:
    """The subscribers of one group. They may subscribe before this member is master."""

    def __init__(self, table: Table, tasks: Tasks) -> None:
        self.subscribers: dict[Channel, Subscriber] = {}
        self._table = table
        self._tasks = tasks
        self._problem = ""

    @property
    def backups_with_list(self) -> list[str]:
        return sorted(one.peer for one in self.subscribers.values() if one.copy is _Copy.COMPLETE)

    def add(self, channel: Channel, peer: str, rank: bytes) -> None:
        """A new subscriber replaces an earlier one of the same host, whose connection may have died
        unnoticed.
        """
        for earlier in [one for one in self.subscribers.values() if one.peer == peer]:
            self.remove(earlier.channel)
            earlier.channel.refuse()  # If it lives after all, its backup subscribes again.
        self.subscribers[channel] = Subscriber(channel, peer, rank)

    def remove(self, channel: Channel) -> None:
        if subscriber := self.subscribers.pop(channel, None):
            subscriber.stop_sending()

    def keep_only(self, keys: tuple[bytes, ...]) -> None:
        """End the channels that use another key.

        Their backups subscribe again with the key that they have then.
        """
        for channel in [channel for channel in self.subscribers if channel.key not in keys]:
            self.remove(channel)
            channel.refuse()

    def choose(self) -> None:
        """Give the list to the best backups, and take it from the others."""
        ranked = sorted(self.subscribers.values(), key=lambda one: one.rank)
        for subscriber in ranked[:_MAX_COPIES]:
            self.supply(subscriber)
        for subscriber in ranked[_MAX_COPIES:]:
            if subscriber.copy is not _Copy.STANDBY:
                subscriber.stop_sending(_Copy.STANDBY)
                subscriber.channel.send(Message(Kind.STANDBY))

    def supply(self, subscriber: Subscriber) -> None:
        """Begin to send the list, unless the subscriber gets it already."""
        if subscriber.copy in (_Copy.NONE, _Copy.STANDBY):
            subscriber.copy = _Copy.PARTIAL
            subscriber.channel.send(Message(Kind.BEGIN))
            subscriber.sending = self._tasks.create(self._send_list(subscriber))

    def dismiss(self) -> None:
        """This member is not master any more.

        If it becomes master again, every subscriber starts from the beginning.
        """
        for subscriber in self.subscribers.values():
            subscriber.stop_sending()

    def publish(self, changes: list[Record]) -> None:
        """Send changes of the list, which have to fit into one message."""
        receivers = [
            one.channel
            for one in self.subscribers.values()
            if one.copy in (_Copy.PARTIAL, _Copy.COMPLETE)
        ]
        if changes and receivers:
            plain = encode(Message(Kind.RECORDS, records=changes))
            for channel in receivers:
                channel.send_encoded(plain)

    def report_problem(self, problem: str) -> None:
        """Tell the backups why this host's kernel reports no connections, or that it does again."""
        if problem != self._problem:
            self._problem = problem
            for subscriber in self.subscribers.values():
                if subscriber.copy is _Copy.COMPLETE:
                    subscriber.channel.send(Message(Kind.COMPLETE, text=problem))

    async def _send_list(self, subscriber: Subscriber) -> None:
        """Changes are published meanwhile.

        Each batch is read when it is sent, so it never overwrites a newer change.
        """
        async for keys in in_batches(self._table.all_keys(), MAX_RECORDS):
            subscriber.channel.send(
                Message(Kind.RECORDS, records=[(key, self._table.numbers(key)) for key in keys])
            )
            await subscriber.channel.connection.drain()
        subscriber.copy = _Copy.COMPLETE
        subscriber.channel.send(Message(Kind.COMPLETE, text=self._problem))
