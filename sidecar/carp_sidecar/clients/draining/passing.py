"""The side of the master: it passes packets to one former master for as long as that asks."""

import asyncio
import contextlib
from collections.abc import Callable, Collection

from carp_sidecar.clients.draining.kernel import DrainKernel
from carp_sidecar.clients.draining.state import Passed
from carp_sidecar.clients.draining.timing import REPEAT_S, patience_s
from carp_sidecar.clients.member import Member


class Passing:
    """The counterpart of one ``Drain``."""

    def __init__(self, member: Member, passed: Passed, kernel: DrainKernel) -> None:
        self.is_over = False
        self._member = member
        self._passed = passed
        self._kernel = kernel
        self._asked_at = member.now()
        self._ended = asyncio.Event()

    def renew(self) -> None:
        """Handle a repetition of the request."""
        self._asked_at = self._member.now()

    def end(self) -> None:
        """Stop passing at once."""
        self.is_over = True
        self._ended.set()

    async def run(self, wake: Callable[[Collection[bytes]], object]) -> None:
        """Pass packets, and then ``wake`` the clients, because some may have lost their server."""
        self._kernel.set(self, self._passed)
        try:
            while self._is_needed():
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(REPEAT_S / 2):
                        await self._ended.wait()
        finally:
            self.is_over = True
            self._kernel.set(self, None)
        # A client replies only once. While the rules exist, that reply would not get a reset.
        await self._kernel.settle()
        wake(self._passed.addresses)

    def _is_needed(self) -> bool:
        member = self._member
        role = member.role()
        # A master that has stepped down gets packets until its kernel has lost the addresses.
        gets_packets = role.is_master or role.has_addresses
        is_asked = member.now() < self._asked_at + patience_s(member.config)
        return gets_packets and is_asked and not self.is_over
