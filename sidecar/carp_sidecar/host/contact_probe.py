"""Finds out whether an interface reaches its network while no client sends anything.

A successor holds its resets for as long as it may be cut off (``carp_protocol.election.hold``). On
a quiet network it has to ask, or the first client to send would wait for the whole hold.

It probes the default gateway. The inner interface of a gateway has none, so there it probes the
last clients that have asked for the MAC of a virtual IP. A backup sees those requests too, because
they are multicast. A few clients may be cut off together with this host, so most have to answer.
"""

import asyncio
import math
from collections import deque
from collections.abc import Callable

from carp_common.kernel.routes import default_gateway

_MAX_CLIENTS = 8


class ContactProbe:
    """Probes in rounds for all groups of an interface. ``send`` probes one address."""

    def __init__(self, loop: asyncio.AbstractEventLoop, send: Callable[[str], None]) -> None:
        self.successes = 0
        """The number of rounds that have had enough answers."""
        self._loop = loop
        self._send = send
        self._clients: deque[str] = deque(maxlen=_MAX_CLIENTS)
        self._next_round: asyncio.Handle | None = None
        self._probed_at = -math.inf
        self._unanswered: set[str] = set()
        self._answers_needed = 0

    def remember(self, client: str) -> None:
        """Record that the host with this address uses a virtual IP."""
        if client in self._clients:
            self._clients.remove(client)
        self._clients.append(client)

    def start_round(self, interface: str, *, unless_since: float) -> None:
        """Probe soon, unless a round has begun after that time. A takeover does not wait for it."""
        if self._next_round is None and self._probed_at <= unless_since:
            self._next_round = self._loop.call_soon(self._probe, interface)

    def answered(self, address: str) -> None:
        """Handle an ARP reply or a neighbor advertisement."""
        if address not in self._unanswered:
            return
        self._unanswered.remove(address)
        self._answers_needed -= 1
        if self._answers_needed == 0:
            self.successes += 1

    def close(self) -> None:
        """Cancel the next round."""
        if self._next_round:
            self._next_round.cancel()
        self._next_round = None

    def _probe(self, interface: str) -> None:
        self._next_round = None
        self._probed_at = self._loop.time()
        gateway = default_gateway(interface)
        targets = [gateway] if gateway else list(self._clients)
        self._unanswered = set(targets)
        self._answers_needed = len(targets) // 2 + 1
        for target in targets:
            self._send(target)
