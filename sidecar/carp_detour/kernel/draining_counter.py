"""Counts the open connections that still need this node, although their address or their slot has
moved to another one.

Each count also forgets those that are closed. A NAT may use their ports again through another node.
If the ring then brings such a connection here, the old entry would claim its packets, and our pod
would reset it.
"""

__all__ = ["DrainingCounter"]

import time
from collections.abc import Iterable

from carp_common.kernel import conntrack
from carp_common.kernel.netfilter import Netfilter

_PAUSE_S = 1.5
_PAUSE_FACTOR = 50
"""A count reads all translated connections of the node.

The pause after it keeps that at 2 % of a core.
"""
_OPEN = conntrack.ESTABLISHED, conntrack.FIN_WAIT, conntrack.CLOSE_WAIT
_MOST_FORGOTTEN = 5000
"""In one count, because the rules of the ring wait meanwhile."""
_LINGER_S = 2.0
"""The master may learn later than this node that it has lost its slots, and sends it new
connections until then.
"""


class DrainingCounter:
    """Nothing is counted until an address leaves, and nothing after the last of its connections has
    ended.
    """

    def __init__(self, netfilter: Netfilter) -> None:
        self._netfilter = netfilter
        self._held: frozenset[bytes] | None = None
        self._older: dict[int, bytes] = {}
        """The address of each connection, by the hash of its identity."""
        self._leaving = frozenset[bytes]()
        """They had just moved at the last count, which misses the connections that were still being
        opened.
        """
        self._count_at = 0.0
        self._slots_until: dict[bytes, float] = {}

    @property
    def left(self) -> int:
        return len(self._older)

    @property
    def has_addresses(self) -> bool:
        """Whether the node served addresses of Services at the last look.

        Their connections are not in ``left``.
        """
        return bool(self._held)

    @property
    def in_use(self) -> frozenset[bytes]:
        """The addresses of which this node has connections, or gets new ones."""
        return self._leaving.union(self._held or (), self._older.values())

    def refresh(
        self, services: frozenset[bytes], local: Iterable[bytes], with_slots: set[bytes]
    ) -> None:
        """``with_slots``: the spread addresses that this node may serve without having them.

        Raises OSError.
        """
        if not services:
            self._held = None
            self._older = {}
            self._leaving = frozenset()
            return
        now = time.monotonic()
        self._slots_until = {
            address: until for address, until in self._slots_until.items() if now < until
        }
        self._slots_until |= dict.fromkeys(with_slots, now + _LINGER_S)
        held = services.intersection([*self._slots_until, *local])
        # The former pod may have had any of them.
        moved = (services if self._held is None else services & self._held) - held
        if moved or ((self._older or self._leaving) and now >= self._count_at):
            self._count(services - held, moved | self._leaving)
            self._leaving = moved & (self._held or frozenset())
        self._held = held

    def _count(self, elsewhere: frozenset[bytes], moved: frozenset[bytes]) -> None:
        # Pods of this node connect to the addresses too. Connections that begin after the move are
        # theirs, and must not keep us counting.
        began = time.thread_time()
        older: dict[int, bytes] = {}
        closed: list[conntrack.Connection] = []
        for connection in conntrack.connections(
            self._netfilter, status=conntrack.TRANSLATED, mask=conntrack.TRANSLATED
        ):
            address = connection.original.destination
            identity = hash(connection.identity)
            if address not in elsewhere:
                continue
            if connection.tcp_state in _OPEN and (address in moved or identity in self._older):
                older[identity] = address
            elif connection.tcp_state == conntrack.TIME_WAIT and len(closed) < _MOST_FORGOTTEN:
                closed.append(connection)
        conntrack.delete_connections(self._netfilter, closed)
        self._older = older
        self._count_at = time.monotonic() + max(
            _PAUSE_S, _PAUSE_FACTOR * (time.thread_time() - began)
        )
