"""The list of the TCP connections to the virtual IPs of one CARP group.

Keys and numbers are stored as the packet's raw bytes, because plain bytes take the least memory.
This module does no IO.
"""

from collections.abc import Iterable
from ipaddress import ip_address
from itertools import islice

Record = tuple[bytes, bytes]
"""The key of a connection, and its numbers or ``CLOSED``."""
CLOSED = b""
UNKNOWN = bytes(8)
"""The numbers of a connection that we know only from its socket, without having seen a packet."""
OUTGOING = b"\xff" * 8
"""In place of the numbers: the connection was opened from the virtual IP, so it has no client."""

MASTER = b""
"""The home of a connection that depends on the current master."""
NOWHERE = b"\1"
"""The home of a connection whose host has fallen silent."""
AWAY = b"\2"
"""The home of a connection that can continue only if its host gets the addresses back."""

MAX_CONNECTIONS = 131_072
"""The limit for all groups of one daemon together."""
_MAX_RESET = 16_384
_MAX_HALF_CLOSED = 1024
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


def home_at(address: str) -> bytes:
    """Return the home for a member's address, which may have a scope or be empty."""
    return ip_address(address.partition("%")[0]).packed if address else MASTER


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
            self._room = self._limit - sum(map(Table.size, self.tables))
            if self._room < 0:
                max(self.tables, key=Table.size).evict(_EVICTED_AT_ONCE)


class Table:
    """The connections of one group.

    ``own`` holds those that this host has seen itself, and ``inherited`` those that it knows from
    another master. Both map keys to numbers, and are ordered by the time of the last report. No key
    is in both.
    """

    def __init__(self, quota: Quota) -> None:
        self.own: dict[bytes, bytes] = {}
        self.inherited: dict[bytes, bytes] = {}
        self.outgoing: dict[bytes, bytes] = {}
        """The connections that were opened from a virtual IP. They are kept out of the list."""
        self._found_outgoing: set[bytes] = set()
        """Those of ``outgoing`` that this host has found itself."""
        self._by_home: dict[bytes, dict[bytes, bytes]] = {}
        """The keys of the connections at each home other than ``MASTER``."""
        self._half_closed: dict[bytes, None] = {}
        self._half_closed_outgoing: dict[bytes, None] = {}
        """These are counted apart, so that busy pods displace no client that waits."""
        self.evicted = 0
        """How many connections were forgotten because of the limit."""
        self._arrived: dict[bytes, bytes] = {}
        """The inherited connections whose packets have come here, with the inherited numbers."""
        self._reset: dict[bytes, bytes] = {}
        """The inherited connections that have ended at this host, with their last numbers."""
        self._quota = quota

    def __len__(self) -> int:
        return len(self.own) + len(self.inherited)

    def __contains__(self, key: bytes) -> bool:
        return key in self.own or key in self.inherited

    def size(self) -> int:
        """Return how many connections count towards the quota."""
        return len(self) + len(self.outgoing)

    def all_keys(self) -> list[bytes]:
        """Return the keys of all connections."""
        return [*self.inherited, *self.own]

    def numbers(self, key: bytes) -> bytes:
        """Return the numbers of a connection, or ``CLOSED`` if it is not in the table."""
        return self.own.get(key) or self.inherited.get(key, CLOSED)

    def was_inherited(self, key: bytes) -> bool:
        """Return whether an earlier master has listed a connection that is still open."""
        return key in self.inherited or key in self._arrived

    def observe(self, records: Iterable[Record]) -> list[Record]:
        """Apply the reports of this host's kernel, and return those that change the table."""
        changes = []
        for key, numbers in records:
            if key in self.inherited and len(self._arrived) + len(self._reset) < _MAX_RESET:
                self._arrived[key] = self.inherited[key]
            if not numbers and key in self._arrived:
                self._reset[key] = self._arrived.pop(key)
            if self._apply(key, numbers, self.own):
                changes.append((key, numbers))
            if numbers == OUTGOING:
                self._found_outgoing.add(key)
        self._quota.added(len(changes))
        return changes

    def inherit(self, records: Iterable[Record]) -> list[Record]:
        """Apply the records of another host, and return those that were not ignored.

        A record is ignored if this host has seen the connection itself, because that is newer.
        """
        changes = [one for one in records if one[0] not in self.own or one[1] == OUTGOING]
        for key, numbers in changes:
            self._apply(key, numbers, self.inherited)
        self._quota.added(len(changes))
        return changes

    def _apply(self, key: bytes, numbers: bytes, target: dict[bytes, bytes]) -> bool:
        """Apply one record, and return whether it has changed anything."""
        if key in self.outgoing:
            if numbers in (CLOSED, OUTGOING):  # A new connection may have the ports of an old one.
                self._half_closed_outgoing.pop(key, None)
            if not numbers:
                del self.outgoing[key]
                self._found_outgoing.discard(key)
            return not numbers
        was_listed = self.own.pop(key, None) or self.inherited.pop(key, None)
        if was_listed:
            self._half_closed.pop(key, None)
            if numbers in (CLOSED, OUTGOING):
                self._leave_home(key)
        if numbers == OUTGOING:
            self.outgoing[key] = OUTGOING
        elif numbers:
            target[key] = numbers
        return bool(numbers or was_listed)

    def half_close(self, keys: Iterable[bytes]) -> list[Record]:
        """Note that these clients have sent a FIN, and return the connections to count as closed.

        Such a client may still wait for its answer, so it stays listed until the server closes too.
        But we never see that if another host answers the client, so only the latest ones stay.
        The same holds for the server of an outgoing connection, whose pod may be on another node.
        """
        for key in keys:
            if key in self:
                self._half_closed[key] = None
            elif key in self.outgoing:
                self._half_closed_outgoing[key] = None
        return [
            (key, CLOSED)
            for half_closed in (self._half_closed, self._half_closed_outgoing)
            for key in islice(half_closed, max(0, len(half_closed) - _MAX_HALF_CLOSED))
        ]

    def homes(self) -> set[bytes]:
        """Return the homes other than ``MASTER`` that have connections."""
        return set(self._by_home)

    def keys_at(self, home: bytes) -> list[bytes]:
        """Return the connections at one of ``homes``."""
        return list(self._by_home.get(home, ()))

    def home_of(self, key: bytes) -> bytes:
        """Return the home of a connection."""
        for home, keys in self._by_home.items():
            if key in keys:
                return home
        return MASTER

    def depends_on_master(self, key: bytes) -> bool:
        """Return whether a connection is listed, and has no other home than the master."""
        return key in self and self.home_of(key) == MASTER

    def set_home(self, keys: Iterable[bytes], home: bytes) -> list[bytes]:
        """Set the home of listed connections, and return those that had another one."""
        moved = [key for key in keys if key in self and self.home_of(key) != home]
        for key in moved:
            self._leave_home(key)
            if home != MASTER:
                self._by_home.setdefault(home, {})[key] = home
        return moved

    def _leave_home(self, key: bytes) -> None:
        if (home := self.home_of(key)) != MASTER:
            del self._by_home[home][key]
            if not self._by_home[home]:
                del self._by_home[home]

    def remove(self, keys: Iterable[bytes]) -> dict[bytes, bytes]:
        """Forget these connections, and return the numbers of those that the table had."""
        removed = {key: self.numbers(key) for key in keys if key in self}
        for key in removed:
            self._apply(key, CLOSED, self.own)
            self._arrived.pop(key, None)
        return removed

    def take_reset(self) -> list[Record]:
        """Return and forget the inherited connections that have ended here.

        Their former master may still have their sockets.
        """
        records = list(self._reset.items())
        self._reset.clear()
        self._arrived.clear()
        return records

    def evict(self, count: int) -> None:
        """Forget the connections that were reported longest ago."""
        connections = max(self.inherited or self.own, self.outgoing, key=len)
        for key in list(islice(connections, count)):
            self._apply(key, CLOSED, connections)
            self.evicted += 1

    def clear(self) -> list[dict[bytes, bytes]]:
        """Empty the list. The outgoing connections that this host has found itself stay.

        They protect its own sockets. The others may have ended, and the master sends them again.

        It takes milliseconds to free a full table, so the caller gets the content and frees it in
        steps.
        """
        content = [self.own, self.inherited, self.outgoing, *self._by_home.values()]
        self.outgoing = dict.fromkeys(self._found_outgoing, OUTGOING)
        self._by_home = {}
        self._half_closed = {}
        self._half_closed_outgoing = {}
        self.own = {}
        self.inherited = {}
        return content
