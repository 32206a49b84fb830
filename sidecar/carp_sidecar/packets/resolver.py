"""Looks up the names of hosts in threads of its own.

asyncio has few threads for this. If a resolver does not answer, each lookup holds one of them for many seconds, and then other names, even
``localhost``, have to wait too.
"""

__all__ = ["look_up"]

import asyncio
import socket
from concurrent.futures import Future, ThreadPoolExecutor

_threads = ThreadPoolExecutor(256, "names")
"""They are started when needed. 256 is more than the names in any sensible configuration."""
_lookups: dict[str, Future[list[str] | OSError | UnicodeError]] = {}
"""The last one of each name."""


async def look_up(host: str) -> list[str]:
    """The addresses of a host, best first. An address is its own. Each name is looked up only once at a time.

    Raises OSError or UnicodeError.
    """
    try:
        socket.getaddrinfo(host, None, flags=socket.AI_NUMERICHOST)
    except socket.gaierror:
        lookup = _lookups.get(host)
        if lookup is None or lookup.done():
            lookup = _lookups[host] = _threads.submit(_ask_resolver, host)
        found = await asyncio.shield(asyncio.wrap_future(lookup))
        if isinstance(found, Exception):
            raise found from None
        return found
    return [host]


def _ask_resolver(host: str) -> list[str] | OSError | UnicodeError:
    """The error is a result, because asyncio logs exceptions that no task waits for any more."""
    try:
        return [
            str(address[0])
            for *_, address in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
        ]
    except (OSError, UnicodeError) as error:
        return error
