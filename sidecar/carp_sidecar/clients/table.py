"""The list of the TCP connections to the virtual IPs of one CARP group.

After a failover, the new master uses this list to make idle clients notice it. This module does no
IO.

A connection is identified by its *key*: the client's address, the virtual address, the client's
port and the server's port. Its *numbers* are the sequence number and the acknowledgement number of
one of the client's segments. Keys and numbers are stored as the packet's raw bytes, because plain
bytes take the least memory.
"""

__all__ = [
    "CLOSED",
    "MAX_CONNECTIONS",
    "UNKNOWN",
    "Quota",
    "Record",
    "Table",
    "client_of",
    "is_ipv4",
    "server_of",
]

from collections.abc import Iterable
from itertools import islice

Record = tuple[bytes, bytes]
"""The key of a connection, and its numbers or ``CLOSED``."""
CLOSED = b""
UNKNOWN = bytes(8)
"""The numbers of a connection that we know only from its socket, without having seen a packet."""

MAX_CONNECTIONS = 131_072
"""The limit for all groups of one daemon together."""
_MAX_RESET = 16_384
_EVICTED_AT_ONCE = 256
_PORTS_SIZE = 4


def is_ipv4(key: bytes) -> bool:
    """Return whether the connection with this key uses IPv4."""
    return len(key) == 2 * 4 + _PORTS_SIZE


def client_of(key: bytes) -> bytes:
    """Return the packed address of the client."""
    return key[: (len(key) - _PORTS_SIZE) // 2]


def server_of(key: bytes) -> bytes:
    """Return the packed virtual IP."""
    return key[(len(key) - _PORTS_SIZE) // 2 : -_PORTS_SIZE]


class Quota:
    """Limits the total number of connections in all tables of one daemon.

    Connections are evicted from the largest table, so a flood at one address does not affect the
    other groups.
    """

    def __init__(self, limit: int = MAX_CONNECTIONS) -> None:
        self.tables: set[Table] = set()
        self._limit = limit
        self._room = 0

    def added(self, count: int) -> None:
        """Note that a table has grown.

        The tables are counted only when the limit may have been reached.
        """
        self._room -= count
        while self._room < 0:
            self._room = self._limit - sum(map(len, self.tables))
            if self._room < 0:
                max(self.tables, key=len).evict(_EVICTED_AT_ONCE)


class Table:
    """The connections of one group.

    ``own`` holds those that this host has seen itself, and ``inherited`` those that it knows from
    another master. Both map keys to numbers, and are ordered by the time of the last report. No key
    is in both.
    """

    def __init__(self, quota: Quota) -> None:
        self.own: dict[bytes, bytes] = {}
        self.inherited: dict[bytes, bytes] = {}
        self.evicted = 0
        """How many connections were forgotten because of the limit."""
        self._reset: dict[bytes, bytes] = {}
        """The inherited connections that have ended at this host, with their last numbers."""
        self._quota = quota

    def __len__(self) -> int:
        return len(self.own) + len(self.inherited)

    def __contains__(self, key: bytes) -> bool:
        return key in self.own or key in self.inherited

    def all_keys(self) -> list[bytes]:
        """Return the keys of all connections."""
        return [*self.inherited, *self.own]

    def numbers(self, key: bytes) -> bytes:
        """Return the numbers of a connection, or ``CLOSED`` if it is not in the table."""
        return self.own.get(key) or self.inherited.get(key, CLOSED)

    def observe(self, records: Iterable[Record]) -> list[Record]:
        """Apply the reports of this host's kernel, and return those that change the list."""
        changes = []
        for key, numbers in records:
            seen = self.own.pop(key, None)
            inherited = self.inherited.pop(key, None)
            if numbers:
                self.own[key] = numbers
            elif inherited and len(self._reset) < _MAX_RESET:
                self._reset[key] = inherited
            if numbers or seen or inherited:
                changes.append((key, numbers))
        self._quota.added(len(changes))
        return changes

    def inherit(self, records: Iterable[Record]) -> list[Record]:
        """Apply the records of another host, and return those that were not ignored.

        A record is ignored if this host has seen the connection itself, because that is newer.
        """
        changes = [record for record in records if record[0] not in self.own]
        for key, numbers in changes:
            self.inherited.pop(key, None)
            if numbers:
                self.inherited[key] = numbers
        self._quota.added(len(changes))
        return changes

    def remove(self, keys: Iterable[bytes]) -> dict[bytes, bytes]:
        """Forget these connections, and return the numbers of those that the table had."""
        removed = {key: self.numbers(key) for key in keys if key in self}
        for key in removed:
            self.own.pop(key, None)
            self.inherited.pop(key, None)
        return removed

    def take_reset(self) -> list[Record]:
        """Return and forget the inherited connections that have ended here.

        Their former master may still have their sockets.
        """
        records = list(self._reset.items())
        self._reset.clear()
        return records

    def evict(self, count: int) -> None:
        """Forget the connections that were reported longest ago."""
        connections = self.inherited or self.own
        for key in list(islice(connections, count)):
            del connections[key]
            self.evicted += 1

    def clear(self) -> list[dict[bytes, bytes]]:
        """Empty the table.

        It takes milliseconds to free a full table, so the caller gets the content and frees it in
        steps.
        """
        content = [self.own, self.inherited]
        self.own = {}
        self.inherited = {}
        return content
