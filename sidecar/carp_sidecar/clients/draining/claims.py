"""Decides which host has a connection if two hosts report the same one. It does no IO.

A host can miss the end of a connection, because it was restarting, or because the client sent
nothing. If the client then reuses its source port at a later master, both hosts have a connection
with the same key, and the dead one would capture the packets of the other.

So each former master *claims* its connections when it meets a master, which applies two rules:

- Of two former masters, the one that stepped down later has the connection.
- The master loses what it has kept from an earlier time, but only to a host that stepped down later
  than it did.

The older of the two connections is closed, and the client's packets can be delayed until then. If
the old connection was still draining, its host counts it as reset. A working connection can be
closed by mistake in two cases:

- The address returns to the host with the old connection, and leaves it again before the other host
  has reported its connections.
- Containers on two members have the same address, as on Docker's default network, and connect to
  the virtual IP from the same port.

The client of a container can still hang after a further move in a group without ``drain_for``,
because kubecarp then does not delete the old conntrack entry.
"""

import math
from collections.abc import Iterable, Mapping

from carp_sidecar.clients.table import MAX_CONNECTIONS


class DrainingConnections:
    """The connections that one former master has reported to this master."""

    def __init__(self) -> None:
        self.keys: set[bytes] = set()
        self.stepped_down_at = math.inf

    def add(self, keys: Iterable[bytes], stepped_down_at: float) -> None:
        """Add the connections of one message. A message can be late, so the first time counts."""
        self.stepped_down_at = min(self.stepped_down_at, stepped_down_at)
        if len(self.keys) < MAX_CONNECTIONS:
            self.keys.update(keys)


class Kept:
    """The connections that this host may still have from its last time as master.

    If ``keys`` is None, that is any connection, because the daemon has just started and its
    containers live on. ``sockets`` has the handles that a draining has found last.
    """

    def __init__(
        self, keys: Iterable[bytes] | None, sockets: Mapping[bytes, bytes] | None = None
    ) -> None:
        self._keys = None if keys is None else set(keys)
        self._sockets = sockets or {}
        self._claimed: set[bytes] = set()
        self._dead_sockets: list[tuple[bytes, bytes]] = []
        self.needs_cleanup = False
        """Whether connections were given up since the last call of ``take_dead_sockets``."""

    def __contains__(self, key: bytes) -> bool:
        return (self._keys is None or key in self._keys) and key not in self._claimed

    def give_up(self, keys: Iterable[bytes]) -> None:
        """Drop the connections that a former master has claimed."""
        lost = [key for key in keys if key in self]
        if not lost or len(self._claimed) >= MAX_CONNECTIONS:
            return
        self._claimed.update(lost)
        self._dead_sockets += [(key, self._sockets[key]) for key in lost if key in self._sockets]
        self.needs_cleanup = True

    def take_dead_sockets(self) -> list[tuple[bytes, bytes]]:
        """Return and forget the keys and handles of the sockets that were given up.

        A handle never matches a socket that this host has accepted since, even with the same key.
        """
        dead_sockets = self._dead_sockets
        self._dead_sockets = []
        self.needs_cleanup = False
        return dead_sockets
