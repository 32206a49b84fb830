"""Counts the draining connections: those that still need this node after their address has moved.

The same happens when this node loses its share of an address that several nodes serve (its
*slots*). The status shows the count, and the node asks for forwarded packets as long as it has such
connections.

Each count also deletes the conntrack entries of closed connections. A client behind a NAT may reuse
the same ports for a new connection through another node. If a packet of that connection were
forwarded here, it would match the old entry, and our pod would reset it.
"""

__all__ = ["DrainingCounter"]

import time
from collections.abc import Iterable

from carp_common.kernel import conntrack
from carp_common.kernel.netfilter import Netfilter

_MIN_PAUSE_S = 1.5
_PAUSE_FACTOR = 50
"""A count reads all translated connections of the node.

The pause after it is this many times as long as the count, which limits the cost to 2 % of a core.
"""
_OPEN_STATES = conntrack.ESTABLISHED, conntrack.FIN_WAIT, conntrack.CLOSE_WAIT
_MAX_DELETED = 5000
"""The limit for one count, because updates of the forwarding rules wait in the meantime."""
_LINGER_S = 2.0
"""For this long after this node has lost its slots, the master may not know yet, and may still send
it new connections.
"""


class DrainingCounter:
    """Counts from the moment an address leaves until its last connection has ended."""

    def __init__(self, netfilter: Netfilter) -> None:
        self._netfilter = netfilter
        self._held: frozenset[bytes] | None = None
        self._draining: dict[int, bytes] = {}
        """The Service address of each connection, by the hash of the connection's identity."""
        self._leaving = frozenset[bytes]()
        """The addresses that had just moved at the last count, which may have missed connections
        that were still being opened.
        """
        self._count_at = 0.0
        self._slots_until: dict[bytes, float] = {}

    @property
    def left(self) -> int:
        """The number of draining connections."""
        return len(self._draining)

    @property
    def has_addresses(self) -> bool:
        """Whether the node served any address at the last refresh.

        Those connections are not in ``left``.
        """
        return bool(self._held)

    @property
    def in_use(self) -> frozenset[bytes]:
        """The addresses of which this node has connections, or accepts new ones."""
        return self._leaving.union(self._held or (), self._draining.values())

    def refresh(
        self, services: frozenset[bytes], local: Iterable[bytes], with_slots: set[bytes]
    ) -> None:
        """Count again if an address has left or a count is due. Raises OSError.

        ``services`` are the addresses of all Services, and ``local`` are the addresses of this
        node. ``with_slots`` are the addresses that this node may serve without having them.
        """
        if not services:
            self._held = None
            self._draining = {}
            self._leaving = frozenset()
            return
        now = time.monotonic()
        self._slots_until = {
            address: until for address, until in self._slots_until.items() if now < until
        }
        self._slots_until |= dict.fromkeys(with_slots, now + _LINGER_S)
        held = services.intersection([*self._slots_until, *local])
        # At the first refresh, the previous pod may have served any of the addresses.
        moved = (services if self._held is None else services & self._held) - held
        if moved or ((self._draining or self._leaving) and now >= self._count_at):
            self._count(services - held, moved | self._leaving)
            self._leaving = moved & (self._held or frozenset())
        self._held = held

    def _count(self, elsewhere: frozenset[bytes], moved: frozenset[bytes]) -> None:
        # The pods of this node connect to these addresses too. Connections that begin after the
        # move are theirs, and must not keep the count going.
        began = time.thread_time()
        draining: dict[int, bytes] = {}
        closed: list[conntrack.Connection] = []
        for connection in conntrack.connections(
            self._netfilter, status=conntrack.TRANSLATED, mask=conntrack.TRANSLATED
        ):
            address = connection.original.destination
            identity = hash(connection.identity)
            if address not in elsewhere:
                continue
            if connection.tcp_state in _OPEN_STATES and (
                address in moved or identity in self._draining
            ):
                draining[identity] = address
            elif connection.tcp_state == conntrack.TIME_WAIT and len(closed) < _MAX_DELETED:
                closed.append(connection)
        conntrack.delete_connections(self._netfilter, closed)
        self._draining = draining
        self._count_at = time.monotonic() + max(
            _MIN_PAUSE_S, _PAUSE_FACTOR * (time.thread_time() - began)
        )
