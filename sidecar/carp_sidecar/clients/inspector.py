"""Finds out which connections this host has, and whether it is connected to its network."""

import asyncio
import contextlib
import socket
import struct
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import chain, islice, product
from pathlib import Path

from carp_common.kernel import conntrack, netlink
from carp_common.kernel import route_messages as rt
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.routes import policy_rules
from carp_common.kernel.rtnetlink import RTM_DELROUTE, RTM_NEWROUTE
from carp_sidecar.clients.kernel import sockets
from carp_sidecar.clients.member import GATHER_S, Inspector
from carp_sidecar.clients.table import (
    MAX_CONNECTIONS,
    OUTGOING,
    UNKNOWN,
    Record,
    client_of,
    server_of,
)
from carp_sidecar.clients.tasks import Tasks
from carp_sidecar.runtime.timers import in_slices

_TRACKED_COUNT = Path("/proc/sys/net/netfilter/nf_conntrack_count")
_OPEN_STATES = (conntrack.ESTABLISHED, conntrack.FIN_WAIT, conntrack.CLOSE_WAIT)
_PORTS = struct.Struct("!HH")
_LAST_METRIC = struct.pack("=I", 2**31 - 1)


_ByAddress = dict[bytes, list[Record]]


class KernelInspector(Inspector):
    """The inspector of all groups.

    ``lacks`` returns the addresses that no interface has. ``reaches_gateway`` probes the default
    gateway of the interface with that index.
    """

    def __init__(
        self,
        lacks: Callable[[Collection[bytes]], list[bytes]],
        reaches_gateway: Callable[[int], Awaitable[bool]],
    ) -> None:
        self._lacks = lacks
        self._reaches_gateway = reaches_gateway
        self._loop = asyncio.get_running_loop()
        self._thread = ThreadPoolExecutor(1, "client-survey")
        self._tasks = Tasks("the search for existing connections")
        self._running = asyncio.Lock()
        self._sought: set[bytes] = set()
        self._next: asyncio.Future[_ByAddress | None] | None = None

    def close(self) -> None:
        """Stop all work."""
        self._tasks.cancel()
        self._thread.shutdown(wait=False, cancel_futures=True)

    def own_addresses(self, addresses: Collection[bytes], /) -> set[bytes]:
        return set(addresses).difference(self._lacks(addresses))

    async def reaches_gateway(self, link: int, /) -> bool:
        return await self._reaches_gateway(link)

    async def reroute(self, addresses: Collection[bytes], link: int, /) -> None:
        if ipv6 := [address for address in addresses if len(address) == 16]:
            await self._loop.run_in_executor(self._thread, _outdate_cached_routes, ipv6, link)

    async def survey(self, addresses: Collection[bytes], /) -> list[Record] | None:
        self._sought.update(addresses)
        if self._next is None:
            self._next = self._loop.create_future()
            self._tasks.start(self._run(self._next))
        found = await asyncio.shield(self._next)
        if found is None:
            return None
        return list(chain.from_iterable(found.get(address, ()) for address in addresses))

    async def _run(self, result: asyncio.Future[_ByAddress | None]) -> None:
        async with self._running:
            await asyncio.sleep(GATHER_S)
            addresses = self._sought
            self._sought = set()
            self._next = None
            found = None
            try:
                with contextlib.suppress(OSError):
                    found = await self._loop.run_in_executor(
                        self._thread, in_slices, self._loop, _survey, addresses
                    )
            finally:
                result.set_result(found)


def _outdate_cached_routes(addresses: Collection[bytes], link: int) -> None:
    """Add and delete a route to each IPv6 address, so that sockets look their route up again.

    A socket keeps its route until that route's own table changes, but a new address changes only
    the local table. So a client on the new master would go on sending to the network. With policy
    routing, the route of a socket can come from any table that a rule names.
    """
    tables = {rt.RT_TABLE_MAIN}
    with contextlib.suppress(OSError):
        tables.update(table for _, table in policy_rules(socket.AF_INET6))
    header = rt.own_route_header(socket.AF_INET6, 128, rt.RT_TABLE_MAIN, rt.RTN_UNICAST)
    header += netlink.attribute(rt.RTA_OIF, struct.pack("=I", link))
    header += netlink.attribute(rt.RTA_PRIORITY, _LAST_METRIC)
    with contextlib.closing(Netfilter(socket.NETLINK_ROUTE)) as kernel:
        for address, table in product(addresses, tables - {0, rt.RT_TABLE_LOCAL}):
            route = header + netlink.attribute(rt.RTA_DST, address)
            route += netlink.attribute(rt.RTA_TABLE, struct.pack("=I", table))
            for kind, flags in ((RTM_NEWROUTE, netlink.CREATE), (RTM_DELROUTE, 0)):
                with contextlib.suppress(OSError):
                    kernel.ask(netlink.request(kind, netlink.ACK | flags, route))


def _survey(addresses: Collection[bytes]) -> _ByAddress:
    found = defaultdict(list)
    for record in islice(chain(_of_sockets(addresses), _of_nat(addresses)), MAX_CONNECTIONS):
        found[server_of(record[0])].append(record)
    return found


def _of_sockets(addresses: Collection[bytes]) -> Iterator[Record]:
    """Yield the connections of sockets. Only a listener at its port shows that one was accepted."""
    ports = sockets.listening_ports()
    for key in sockets.find_sockets(addresses):
        has_client = key[-2:] in ports or client_of(key) in addresses
        yield key, UNKNOWN if has_client else OUTGOING


def _of_nat(addresses: Collection[bytes]) -> Iterator[Record]:
    """Yield the connections that this host translates from or to these addresses."""
    # The request would load the modules of connection tracking on a host that does not use it.
    if not _TRACKED_COUNT.exists() or not int(_TRACKED_COUNT.read_text()):
        return
    with contextlib.closing(Netfilter()) as kernel:
        for entry in conntrack.connections(kernel, hints=addresses):
            if entry.original.protocol != socket.IPPROTO_TCP or entry.tcp_state not in _OPEN_STATES:
                continue
            if entry.original.destination in addresses:
                if entry.status & conntrack.TRANSLATED:
                    yield key_of(entry.original), UNKNOWN
            elif entry.reply.destination in addresses and entry.original.source not in addresses:
                yield key_of(entry.reply), OUTGOING


def key_of(arriving: conntrack.Direction) -> bytes:
    """Return the key of a connection, given the direction whose packets go to the virtual IP."""
    ports = _PORTS.pack(arriving.source_port, arriving.destination_port)
    return arriving.source + arriving.destination + ports
