"""Finds the connections that a former master still has: its sockets, and its NAT entries."""

import asyncio
import contextlib
import socket
from collections import defaultdict
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from carp_common.kernel import conntrack
from carp_common.kernel.netfilter import Netfilter
from carp_sidecar.clients import sockets
from carp_sidecar.clients.inspector import key_of
from carp_sidecar.clients.table import server_of
from carp_sidecar.runtime.timers import in_slices

_SHORTEST_REST_S = 0.4
_REST_FACTOR = 10
"""The pause after a census, as a multiple of its duration. It reads the whole conntrack table."""


@dataclass
class Connections:
    """The TCP connections at some virtual IPs, by their keys."""

    sockets: dict[bytes, bytes] = field(default_factory=dict)
    """The handle of each socket."""
    translated: dict[bytes, conntrack.Connection] = field(default_factory=dict)
    """The conntrack entry of each connection to a published port."""


class Census:
    """Searches the kernel for all groups together, in a thread."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._thread = ThreadPoolExecutor(1, "draining-census")
        self._running = asyncio.Lock()
        self._wanted: set[bytes] = set()
        self._fresh: set[bytes] = set()
        self._next: asyncio.Task[dict[bytes, Connections] | None] | None = None
        self._rests_until = 0.0

    async def take(self, addresses: Collection[bytes], *, is_first: bool) -> Connections | None:
        """Return the result of the next search, or None if the kernel has refused it."""
        self._wanted.update(addresses)
        if is_first:
            self._fresh.update(addresses)
        if self._next is None:
            self._next = asyncio.create_task(self._run())
        by_address = await asyncio.shield(self._next)
        if by_address is None:
            return None
        found = Connections()
        for address in addresses:
            found.sockets |= by_address[address].sockets
            found.translated |= by_address[address].translated
        return found

    async def delete(self, entries: Collection[conntrack.Connection]) -> None:
        """Delete NAT entries. They would otherwise outlive their connections by days."""
        with contextlib.suppress(OSError):
            await self._loop.run_in_executor(self._thread, in_slices, self._loop, _delete, entries)

    def close(self) -> None:
        """Stop all work."""
        if self._next:
            self._next.cancel()
        self._thread.shutdown(wait=False, cancel_futures=True)

    async def _run(self) -> dict[bytes, Connections] | None:
        async with self._running:
            await asyncio.sleep(self._rests_until - self._loop.time())
            addresses = self._wanted
            fresh = self._fresh
            self._wanted = set()
            self._fresh = set()
            self._next = None
            began_at = self._loop.time()
            try:
                return await self._loop.run_in_executor(
                    self._thread, in_slices, self._loop, _search, addresses, fresh
                )
            except OSError:
                return None
            finally:
                now = self._loop.time()
                self._rests_until = now + max(_SHORTEST_REST_S, _REST_FACTOR * (now - began_at))


def _search(addresses: Collection[bytes], fresh: Collection[bytes]) -> dict[bytes, Connections]:
    """Return the connections by virtual IP, and prepare those at the addresses ``fresh``.

    Conntrack takes a segment outside of its window for invalid. A master ignores such a segment,
    but a former master would send it back, and the master would reset a living connection.
    """
    found: dict[bytes, Connections] = defaultdict(Connections)
    for key, handle in sockets.find_sockets(addresses, with_transparent=True).items():
        found[server_of(key)].sockets[key] = handle
    status = conntrack.SEEN_REPLY if fresh else conntrack.SEEN_REPLY | conntrack.TRANSLATED
    with contextlib.closing(Netfilter()) as kernel:
        candidates = conntrack.connections(
            kernel, status=status, mask=status, hints=addresses, protocols=[socket.IPPROTO_TCP]
        )
        entries = [
            one for one in candidates if one.is_open and one.original.destination in addresses
        ]
        conntrack.stop_checking_windows(
            kernel, (entry for entry in entries if entry.original.destination in fresh)
        )
    for entry in entries:
        if entry.status & conntrack.TRANSLATED:
            found[entry.original.destination].translated[key_of(entry.original)] = entry
    return found


def _delete(entries: Collection[conntrack.Connection]) -> None:
    with contextlib.closing(Netfilter()) as kernel:
        conntrack.delete_connections(kernel, entries)
