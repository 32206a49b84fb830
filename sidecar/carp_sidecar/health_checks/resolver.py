"""Resolves host names for health checks, in a thread pool of its own.

The default executor of asyncio has few threads. If a DNS server does not answer, each lookup
occupies one of them for many seconds, and then other names, even those in /etc/hosts,
have to wait too.
"""

import asyncio
import contextlib
import socket
from concurrent.futures import Future, ThreadPoolExecutor

_threads = ThreadPoolExecutor(256, "names")
"""The pool for lookups. Threads start on demand.

No sensible configuration has more than 256 names.
"""
_lookups: dict[str, Future[list[str] | OSError | UnicodeError]] = {}
"""The latest lookup of each name."""


async def look_up(host: str) -> list[str]:
    """Return the IP addresses of a host, the best first. ``host`` may be an address itself.

    Concurrent calls for one name share a single lookup. Raises OSError or UnicodeError.
    """
    # Many /etc/hosts list localhost only for IPv4, although it means both (RFC 6761, 6.3).
    if host == "localhost":
        return ["127.0.0.1", "::1"] if _has_ipv6_loopback() else ["127.0.0.1"]
    if _is_address(host):
        return [host]
    lookup = _lookups.get(host)
    if lookup is None or lookup.done():
        lookup = _lookups[host] = _threads.submit(_resolve_blocking, host)
    result = await asyncio.shield(asyncio.wrap_future(lookup))
    if isinstance(result, Exception):
        raise result from None
    return result


def _is_address(host: str) -> bool:
    with contextlib.suppress(OSError):  # This is the usual case, and costs far less.
        return bool(socket.inet_pton(socket.AF_INET6 if ":" in host else socket.AF_INET, host))
    try:
        socket.getaddrinfo(host, None, flags=socket.AI_NUMERICHOST)
    except socket.gaierror:
        return False
    return True


def _has_ipv6_loopback() -> bool:
    """Return whether ::1 exists. If not, its error would hide a refusal at 127.0.0.1."""
    try:
        with socket.socket(socket.AF_INET6, socket.SOCK_STREAM) as probe:
            probe.bind(("::1", 0))
    except OSError:
        return False
    return True


def _resolve_blocking(host: str) -> list[str] | OSError | UnicodeError:
    """Return the addresses or the error.

    We do not raise the error, because asyncio logs an exception for which no task waits any more.
    """
    try:
        return [
            str(address[0])
            for *_, address in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
        ]
    except (OSError, UnicodeError) as error:
        return error
