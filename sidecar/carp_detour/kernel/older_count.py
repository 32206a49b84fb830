"""Counts the open connections that still need this node, although their address or their slot has moved to another one."""

__all__ = ["OlderCount", "local_addresses"]

import contextlib
import socket
import sys
import time

from carp_sidecar.kernel import conntrack
from carp_sidecar.kernel.netfilter import Netfilter, attributes
from carp_sidecar.kernel.nft_encoding import DUMP, HEADER, REQUEST

_PAUSE_S = 1.5
_PAUSE_FACTOR = 50
"""A count reads all translated connections of the node. The pause after it keeps that at 2 % of a core."""
_LINGER_S = 2.0
"""The master may learn later than this node that it has lost its slots, and sends it new connections until then."""
_GETADDR, _IFA_ADDRESS = 22, 1  # linux/rtnetlink.h


class OlderCount:
    """Nothing is counted until an address leaves, and nothing after the last of its connections has ended."""

    def __init__(self, netfilter: Netfilter) -> None:
        self._netfilter = netfilter
        self._held: frozenset[bytes] | None = None
        self._older: set[int] = set()
        self._count_at = 0.0
        self._slots_until: dict[bytes, float] = {}

    @property
    def left(self) -> int:
        return len(self._older)

    @property
    def has_addresses(self) -> bool:
        """Whether the node served addresses of Services at the last look. Their connections are not in ``left``."""
        return bool(self._held)

    def refresh(self, services: frozenset[bytes], with_slots: set[bytes]) -> None:
        """``with_slots``: the spread addresses that this node may serve without having them. Raises OSError."""
        if not services:
            self._held, self._older = None, set()
            return
        now = time.monotonic()
        self._slots_until = {address: until for address, until in self._slots_until.items() if now < until}
        self._slots_until |= dict.fromkeys(with_slots, now + _LINGER_S)
        held = services.intersection([*self._slots_until, *(address for _, address in local_addresses())])
        moved = (services if self._held is None else services & self._held) - held  # the former pod may have had any of them
        if moved or (self._older and now >= self._count_at):
            self._count(services - held, moved)
        self._held = held

    def _count(self, elsewhere: frozenset[bytes], moved: frozenset[bytes]) -> None:
        # Pods of this node connect to the addresses too. Connections that begin after the move are theirs, and must not keep us counting.
        began = time.thread_time()
        self._older = {
            hash(connection.identity)
            for connection in conntrack.connections(self._netfilter, status=conntrack.TRANSLATED, mask=conntrack.TRANSLATED)
            if connection.tcp_state == conntrack.ESTABLISHED
            and connection.original.destination in elsewhere
            and (connection.original.destination in moved or hash(connection.identity) in self._older)
        }
        self._count_at = time.monotonic() + max(_PAUSE_S, _PAUSE_FACTOR * (time.thread_time() - began))


def local_addresses() -> list[tuple[int, bytes]]:
    """Each with the index of its device. Raises OSError."""
    request = HEADER.pack(HEADER.size + 8, _GETADDR, REQUEST | DUMP, 0, 0) + bytes(8)
    with contextlib.closing(Netfilter(socket.NETLINK_ROUTE)) as kernel:
        return [
            (
                int.from_bytes(answer[:4], sys.byteorder),
                next((value for kind, value in attributes(answer[4:]) if kind == _IFA_ADDRESS), b""),
            )
            for answer in kernel.dump(request)
        ]
