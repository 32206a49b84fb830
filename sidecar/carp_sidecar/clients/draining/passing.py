"""Forwards packets from the master to one former master, while that host renews its request."""

import asyncio
import contextlib
from collections.abc import Callable, Collection

from carp_sidecar.clients.draining.claims import Claim
from carp_sidecar.clients.draining.kernel import DrainKernel
from carp_sidecar.clients.draining.state import Passed
from carp_sidecar.clients.stream import Message


class Passing:
    """Forwards the packets of unknown connections to one former master, under a lease.

    The former master has to renew the lease. ``answer`` is the reply to each renewal.
    """

    def __init__(self, passed: Passed, answer: Message, kernel: DrainKernel) -> None:
        self.passed = passed
        self.claim = Claim()
        self.is_over = False
        self.send: Callable[[Message], None] = lambda _: None
        """Sends a message to the former master."""
        self._answer = answer
        self._kernel = kernel
        self._now = asyncio.get_running_loop().time
        self._ends_at = 0.0
        self._is_shortened = asyncio.Event()

    @property
    def is_pending(self) -> bool:
        """Whether the former master waits for rules that the kernel does not have yet."""
        return not self.is_over and self._kernel.is_pending(self.passed)

    def renew(self, send: Callable[[Message], None], lasts_s: float) -> None:
        """Extend the forwarding to ``lasts_s`` from now, and confirm that through ``send``."""
        self.send = send
        self._ends_at = self._now() + lasts_s
        send(self._answer)

    def change_addresses(self, addresses: tuple[bytes, ...]) -> None:
        """Forward the packets for these addresses from now on, because a reload changed them."""
        self.passed = self.passed._replace(addresses=addresses)
        if not self.is_over:
            self._kernel.set(self, self.passed)

    def end_within(self, seconds: float) -> None:
        """Shorten the lease, so that forwarding stops within ``seconds`` unless it is renewed."""
        self._ends_at = min(self._ends_at, self._now() + seconds)
        self._is_shortened.set()

    async def run(self, wake: Callable[[Collection[bytes]], object]) -> None:
        """Forward until the lease ends. Then ``wake`` the idle clients, which get a reset."""
        self._kernel.set(self, self.passed)
        try:
            while self._now() < self._ends_at:
                self._is_shortened.clear()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout_at(self._ends_at):
                        await self._is_shortened.wait()
        finally:
            self.is_over = True
            self._kernel.set(self, None)
        # A client replies only once. While the rules exist, that reply would not get a reset.
        await self._kernel.settle()
        wake(self.passed.addresses)
