"""Finds out whether an interface reaches its network while no client sends anything.

A successor holds its resets for as long as it may be cut off (``carp_protocol.election.hold``). On
a quiet network it has to ask, or the first client to send would wait for the whole hold.

It probes the default gateway. The inner interface of a gateway has none, so there it probes the
last clients that have asked for the MAC of a virtual IP. A backup sees those requests too, because
they are multicast. A few clients may be cut off together with this host, so most have to answer.

The hold, the client list and the first claim of an address share the rounds, and each probe waits
for room in the interface's ``ArpBudget``.
"""

import asyncio
import contextlib
import math
from collections import deque
from collections.abc import Callable

from carp_common.kernel.routes import default_gateway
from carp_sidecar.packets.arp_budget import ArpBudget, Need

_MAX_CLIENTS = 8
_ANSWER_S = 0.25
"""How long ``reaches_gateway`` waits for an answer after the probe has left."""
_ANSWER_VALID_S = 0.05
"""The groups that take over together share an answer. An older one may precede a cut."""
_SILENCE_VALID_S = 0.5
"""Some routers ignore ARP probes, so asking more often would only use up the budget."""


class ContactProbe:
    """Probes in rounds for all groups of an interface. ``send`` probes one address."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, budget: ArpBudget, send: Callable[[str], None]
    ) -> None:
        self.successes = 0
        """The number of rounds that have had enough answers."""
        self._loop = loop
        self._budget = budget
        self._send = send
        self._clients: deque[str] = deque(maxlen=_MAX_CLIENTS)
        self._next_probe: asyncio.Handle | None = None
        self._probed_at = -math.inf
        self._unasked: deque[str] = deque()
        self._unanswered: set[str] = set()
        self._answers_needed = 0
        self._has_left = asyncio.Event()
        self._has_succeeded = asyncio.Event()

    def remember(self, client: str) -> None:
        """Record that the host with this address uses a virtual IP."""
        if client in self._clients:
            self._clients.remove(client)
        self._clients.append(client)

    def start_round(self, interface: str, *, unless_since: float) -> None:
        """Probe soon, unless a probe has left after that time. A takeover does not wait for it."""
        if self._next_probe is None and self._probed_at <= unless_since:
            self._unanswered = set()
            self._has_left.clear()
            self._has_succeeded.clear()
            self._next_probe = self._loop.call_soon(self._begin_round, interface)

    async def reaches_gateway(self, interface: str) -> bool:
        """Return whether the interface has a default gateway that answers."""
        if not default_gateway(interface):
            return False
        successes = self.successes
        valid_s = _ANSWER_VALID_S if self._has_succeeded.is_set() else _SILENCE_VALID_S
        self.start_round(interface, unless_since=self._loop.time() - valid_s)
        await self._has_left.wait()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_ANSWER_S):
                await self._has_succeeded.wait()
        # The next round may have begun before this task was woken.
        return self._has_succeeded.is_set() or self.successes > successes

    def answered(self, address: str) -> None:
        """Handle an ARP reply or a neighbor advertisement."""
        if address not in self._unanswered:
            return
        self._unanswered.remove(address)
        self._answers_needed -= 1
        if self._answers_needed == 0:
            self.successes += 1
            self._has_succeeded.set()
            self._end_probes()

    def close(self) -> None:
        """Cancel the probes that have not left."""
        self._end_probes()

    def _end_probes(self) -> None:
        if self._next_probe:
            self._next_probe.cancel()
        self._next_probe = None
        self._has_left.set()

    def _begin_round(self, interface: str) -> None:
        self._probed_at = self._loop.time()
        gateway = default_gateway(interface)
        self._unasked = deque([gateway] if gateway else self._clients)
        self._unanswered = set(self._unasked)
        self._answers_needed = len(self._unasked) // 2 + 1
        self._probe()

    def _probe(self) -> None:
        now = self._loop.time()
        while self._unasked:
            if ":" not in self._unasked[0] and not self._budget.allows_neighbor_probe(
                Need.HIGH, now
            ):
                self._next_probe = self._loop.call_at(self._budget.frees_at(now), self._probe)
                return
            self._probed_at = now
            self._send(self._unasked.popleft())
        self._end_probes()
