"""Classes that are part of the released interface, and that no program uses.

They delete the conntrack entries of closed connections in the slots that have left this node.
``closed_rules.py`` says why the detour keeps these entries.
"""

import time
from collections.abc import Mapping
from functools import cache
from queue import SimpleQueue
from typing import NamedTuple

from carp_common.detour_view import SLOTS, FrontendKey
from carp_common.kernel import conntrack
from carp_common.slots import slot_of
from carp_detour.kernel.access import Kernel
from carp_detour.worker import Worker

ALL_SLOTS = frozenset(range(SLOTS))
_LINGER_S = 2.0
"""For so long the master may go on sending clients of a slot that this node counts as lost."""
_MIN_PAUSE_S = 2.0
_MAX_PAUSE_S = 30.0
_PAUSE_FACTOR = 200
"""The pause after a scan, as a multiple of its processor time. A move of slots ends the pause."""
_CLOSED_STATES = conntrack.TIME_WAIT, conntrack.CLOSE


class Share(NamedTuple):
    """The slots that this node has at one TCP port of a spread address."""

    slots: frozenset[int] = ALL_SLOTS
    by_address: bool = False
    """Whether the slot of a client does not depend on its port."""
    out_of_touch: frozenset[str] = frozenset()
    """The nodes that this one does not reach. Their master may have taken any slot from it."""

    def lost_since(self, before: "Share") -> frozenset[int]:
        """Return the slots whose clients may have gone to another node."""
        if before.out_of_touch - self.out_of_touch or before.by_address != self.by_address:
            return ALL_SLOTS
        return before.slots - self.slots


class _Loss(NamedTuple):
    shares: Mapping[FrontendKey, Share]
    """The slots that were lost."""
    settled_at: float


class ClosedConnections:
    """Scans conntrack in a thread, until the last connection in a lost slot has ended."""

    def __init__(self, kernel: Kernel) -> None:
        self._netfilter = kernel.connect()
        self._shares: Mapping[FrontendKey, Share] = {}
        self._new_losses = SimpleQueue[_Loss]()
        self._losses: list[_Loss] = []
        self._left_behind: dict[int, bytes] = {}
        """The address of each unclosed connection in a lost slot, by the hash of its identity."""
        self._worker = Worker("closed connections", self._step, self._netfilter.close)
        self.problem = ""
        """Why the last scan has failed, or an empty string."""

    def follow(self, shares: Mapping[FrontendKey, Share]) -> None:
        """Note the slots that this node has now. At a new port, it may have had all of them."""
        if shares == self._shares:
            return
        lost_since = cache(Share.lost_since)  # Thousands of ports may have the same share.
        lost = {
            key: share._replace(slots=slots)
            for key, share in shares.items()
            if (slots := lost_since(share, self._shares.get(key, Share())))
        }
        self._shares = shares
        self._scan_soon(lost)

    def doubt_all_slots(self) -> None:
        """Note that this node has stood still, so that others may have had its slots."""
        self._scan_soon({key: one._replace(slots=ALL_SLOTS) for key, one in self._shares.items()})

    def close(self) -> None:
        """Stop the thread."""
        self._worker.stop()

    def _scan_soon(self, lost: Mapping[FrontendKey, Share]) -> None:
        if lost:
            self._new_losses.put(_Loss(lost, time.monotonic() + _LINGER_S))
        if lost or self._worker.has_started:  # A slot that returns must be clean at once.
            self._worker.wake()

    def _step(self) -> float | None:
        while not self._new_losses.empty():
            self._losses.append(self._new_losses.get())
        if not (self._losses or self._left_behind):
            return None
        now = time.monotonic()
        began = time.thread_time()
        try:
            self._scan()
        except OSError as error:
            self.problem = f"clients that reuse a port may hang, because conntrack fails: {error}"
        else:
            self.problem = ""
        self._losses = [loss for loss in self._losses if loss.settled_at > now]
        if self._losses:
            return _LINGER_S
        pause_s = _PAUSE_FACTOR * (time.thread_time() - began)
        return min(max(pause_s, _MIN_PAUSE_S), _MAX_PAUSE_S)

    def _scan(self) -> None:
        addresses = {key[0] for loss in self._losses for key in loss.shares}
        addresses.update(self._left_behind.values())
        closed = []
        left_behind = {}
        for connection in conntrack.connections(
            self._netfilter, status=conntrack.TRANSLATED, mask=conntrack.TRANSLATED, hints=addresses
        ):
            identity = hash(connection.identity)
            is_known = identity in self._left_behind
            if not (is_known or self._is_in_lost_slot(connection.original)):
                continue
            # A SYN without an answer has failed only if the last scan has seen it too.
            if connection.tcp_state in _CLOSED_STATES or (is_known and not connection.is_open):
                closed.append(connection)
            else:
                left_behind[identity] = connection.original.destination
        conntrack.delete_connections(self._netfilter, closed)
        self._left_behind = left_behind

    def _is_in_lost_slot(self, client: conntrack.Direction) -> bool:
        key = client.destination, client.protocol, client.destination_port
        return any(
            slot_of(client.source, None if lost.by_address else client.source_port) in lost.slots
            for loss in self._losses
            if (lost := loss.shares.get(key))
        )
