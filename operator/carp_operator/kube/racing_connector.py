"""An aiohttp connector that reaches a working API server while another one is dead.

The ClusterIP of the Service ``kubernetes`` routes each connection to a random API server, and a
dead server stays among its endpoints for half a minute. A retransmitted SYN goes to the same
server, so only a new connection can reach another one. We therefore start further attempts at short
intervals. As in Happy Eyeballs (RFC 8305), the earlier attempts continue, so a server that is only
slow is not abandoned.
"""

import asyncio
from typing import Any

from aiohttp import ClientSSLError, TCPConnector
from aiohttp.connector import Connection

_STAGGER_S = 0.5
"""The delay between the starts of two attempts."""
_ATTEMPTS = 6
"""The most attempts. With one of three servers dead, all reach it in 1 of 729 cases."""


class RacingConnector(TCPConnector):
    """Starts another attempt whenever one fails or is late. The first that succeeds wins."""

    async def connect(self, *arguments: Any, **options: Any) -> Connection:
        attempts: list[asyncio.Task[Connection]] = []
        winner = None
        try:
            while True:
                if len(attempts) < _ATTEMPTS:
                    attempts.append(asyncio.create_task(super().connect(*arguments, **options)))
                running = [attempt for attempt in attempts if not attempt.done()]
                if not running:
                    return attempts[-1].result()  # All have failed, so this raises.
                await asyncio.wait(running, timeout=_STAGGER_S, return_when=asyncio.FIRST_COMPLETED)
                winner = next(filter(_is_decisive, attempts), None)
                if winner is not None:
                    return winner.result()
        finally:
            for attempt in attempts:
                if attempt is not winner:
                    attempt.cancel()
                    attempt.add_done_callback(_discard)


def _is_decisive(attempt: asyncio.Task[Connection]) -> bool:
    """Whether the attempt has succeeded, or has a TLS error that a retry would get too."""
    return attempt.done() and isinstance(attempt.exception(), ClientSSLError | None)


def _discard(attempt: asyncio.Task[Connection]) -> None:
    """Close the connection of an attempt that succeeded but has lost the race."""
    if not attempt.cancelled() and attempt.exception() is None:
        attempt.result().close()
