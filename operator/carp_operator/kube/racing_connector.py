"""Gets a connection to an API server that answers, although another one at the same address is dead.

The ClusterIP leads each connection to a random API server, and keeps a dead one for half a minute.
A repeated SYN goes to the same server, so only a new connection gets a new chance. As with Happy
Eyeballs, the earlier attempts go on meanwhile, so a server that is only slow is not given up.
"""

__all__ = ["RacingConnector"]

import asyncio
from typing import Any

from aiohttp import ClientSSLError, TCPConnector
from aiohttp.connector import Connection

_STAGGER_S = 0.5
_ATTEMPTS = 6
"""If one of three API servers is dead, all attempts draw it for one connection in 729."""


class RacingConnector(TCPConnector):
    """Starts another attempt to connect whenever one has failed or is late. The first to succeed wins."""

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
    """Whether it has succeeded, or failed because of TLS, which would fail again."""
    return attempt.done() and isinstance(attempt.exception(), ClientSSLError | None)


def _discard(attempt: asyncio.Task[Connection]) -> None:
    if not attempt.cancelled() and attempt.exception() is None:
        attempt.result().close()
