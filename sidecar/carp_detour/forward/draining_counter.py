"""Counts the draining connections: those that still need this node after their address has moved.

A node that loses its slots has draining connections too. The node's status shows the count. As long
as a node has draining connections, it asks the other nodes to forward their packets to it.

Each count also deletes the conntrack entries of closed connections. A client behind a NAT may reuse
the same ports for a new connection through another node. If a packet of that connection were
forwarded here, it would match the old entry, and our pod would reset it.
"""

import time
from collections.abc import Iterable

from carp_common.kernel import conntrack
from carp_common.kernel.netfilter import Netfilter

_MIN_PAUSE_S = 1.5
_PAUSE_FACTOR = 50
"""The pause after a count, as a multiple of the processor time that the count took.

A count reads all NAT connections of the node. This factor limits the cost to 2 % of a core.
"""
_OPEN_STATES = conntrack.ESTABLISHED, conntrack.FIN_WAIT, conntrack.CLOSE_WAIT
_MAX_DELETED = 5000
"""How many closed connections one count deletes at most.

Updates of the forwarding rules have to wait until the deletions are done.
"""
_LINGER_S = 2.0
"""How long an address still counts as served here after this node has lost its slots.

The master, which distributes the clients, may not know yet, and may still send new connections.
"""


class DrainingCounter:
    """Counts from the moment an address leaves until its last connection has ended."""

    def __init__(self, netfilter: Netfilter) -> None:
        self._netfilter = netfilter
        self._served: frozenset[bytes] | None = None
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

        The connections to those addresses are not draining, so ``left`` does not count them.
        """
        return bool(self._served)

    @property
    def in_use(self) -> frozenset[bytes]:
        """The addresses at which this node has open connections, or accepts new ones."""
        return self._leaving.union(self._served or (), self._draining.values())

    @property
    def is_idle(self) -> bool:
        """Whether ``refresh`` would do nothing with the same arguments."""
        return not (self._draining or self._leaving or self._slots_until)

    def refresh(
        self, services: frozenset[bytes], local: Iterable[bytes], with_slots: set[bytes]
    ) -> None:
        """Count again if an address has left or a count is due. Raises OSError.

        ``services`` are the addresses of all Services, and ``local`` are the addresses of this
        node. ``with_slots`` are the addresses in which this node may have slots, although they are
        assigned to another node.
        """
        if not services:
            self._served = None
            self._draining = {}
            self._leaving = frozenset()
            return
        now = time.monotonic()
        self._slots_until = {
            address: until for address, until in self._slots_until.items() if now < until
        }
        self._slots_until |= dict.fromkeys(with_slots, now + _LINGER_S)
        served = services.intersection([*self._slots_until, *local])
        # At the first refresh, it is unknown which addresses this node served before this process
        # started.
        moved = (services if self._served is None else services & self._served) - served
        if moved or ((self._draining or self._leaving) and now >= self._count_at):
            self._count(services - served, moved | self._leaving)
            self._leaving = moved & (self._served or frozenset())
        self._served = served

    def _count(self, elsewhere: frozenset[bytes], moved: frozenset[bytes]) -> None:
        # The pods of this node connect to these addresses too. A connection that begins after the
        # move comes from such a pod, and must not keep the count going.
        began = time.thread_time()
        draining: dict[int, bytes] = {}
        closed: list[conntrack.Connection] = []
        for connection in conntrack.connections(
            self._netfilter, status=conntrack.TRANSLATED, mask=conntrack.TRANSLATED, hints=elsewhere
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
