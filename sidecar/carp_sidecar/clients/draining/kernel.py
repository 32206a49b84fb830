"""Keeps the kernel's rules and routes in step with what all groups want for connection draining."""

import asyncio
import contextlib
import errno
import logging
import os
import socket
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel import segments
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import acknowledgements
from carp_common.kernel.table_names import RING_TABLE
from carp_common.logs import log_event
from carp_sidecar.clients.draining import routes, rules
from carp_sidecar.clients.draining.state import Desired, Served, Tracked
from carp_sidecar.clients.tasks import Tasks
from carp_sidecar.kernel.requests import effective_errno, join_requests

_log = logging.getLogger("carp_sidecar.clients")

_CHECK_S = 3.0
"""How often we check whether another program has removed a table."""
_CHECK_DURING_MOVE_S = 0.25
_SETTLE_LIMIT_S = 30.0
_CLOSE_LIMIT_S = 2.0
_NETLINK_TIMEOUT_S = 5.0
_READ_BYTES = 4096


class DrainKernel:
    """The desired state, and the task that reconciles it.

    ``tables`` has our nftables table for each address length. ``record`` gets the requests that
    would remove all routes, before they are added, for the cleanup after a crash.
    """

    def __init__(
        self, tables: Mapping[int, nft.Table], record: Callable[[tuple[bytes, ...]], None]
    ) -> None:
        self.problem = ""
        """Why the kernel does not have the desired state. Empty if it does."""
        self._tables = tables
        self._record = record
        self._loop = asyncio.get_running_loop()
        # A transaction may wait for that of another program, and a probe must not wait with it.
        self._writer = ThreadPoolExecutor(1, "draining-rules")
        self._prober = ThreadPoolExecutor(1, "draining-probes")
        self._desired: dict[object, Desired] = {}
        self._routed: dict[bytes, routes.Requests] = {}
        self._has_rules_for_move: set[nft.Table] = set()
        self._changed = asyncio.Event()
        self._is_settled = asyncio.Event()
        self._tasks = Tasks("connection draining")
        self._tasks.start(self._keep())

    def set(self, owner: object, desired: Desired | None) -> None:
        """Replace what ``owner`` wants. None withdraws it."""
        if desired == self._desired.get(owner):
            return
        if desired is None:
            del self._desired[owner]
        else:
            self._desired[owner] = desired
        self._is_settled.clear()
        self._changed.set()

    async def settle(self, limit_s: float = _SETTLE_LIMIT_S) -> None:
        """Wait until the kernel has the desired state, but at most ``limit_s``."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(limit_s):
                await self._is_settled.wait()

    async def send_probe(self, probe: segments.Segment, master: bytes) -> None:
        """Send a probe to the master. An error has the effect of a lost probe."""
        with contextlib.suppress(OSError):
            await self._loop.run_in_executor(
                self._prober, lambda: segments.send(len(master), [probe], via=master)
            )

    async def has_probe_returned(self, address: bytes) -> bool:
        """Return whether a probe from this virtual IP has just returned."""
        return await self._finds_any([rules.find_probe(self._tables[len(address)], address)])

    async def has_services(self, addresses: Sequence[bytes]) -> bool:
        """Return whether the detour passes packets for one of these addresses between the nodes.

        Both use the TTL to find their way, so they cannot share an address.
        """
        ring = nft.Table(self._tables[len(addresses[0])].family, RING_TABLE)
        return await self._finds_any([ring.find_elements("services", [one]) for one in addresses])

    async def _finds_any(self, queries: Sequence[bytes]) -> bool:
        with contextlib.suppress(OSError):
            return await self._loop.run_in_executor(self._prober, _finds_any, queries)
        return False

    async def close(self) -> None:
        """Remove everything, unless another program blocks nftables for too long."""
        for owner in list(self._desired):
            self.set(owner, None)
        await self.settle(_CLOSE_LIMIT_S)
        self._tasks.cancel()
        self._writer.shutdown(wait=False)
        self._prober.shutdown(wait=False)

    async def _keep(self) -> None:
        while True:
            self._changed.clear()
            desired = list(self._desired.values())
            try:
                await self._reconcile_routes(desired)
                await self._loop.run_in_executor(self._writer, self._write_tables, desired)
            except OSError as error:
                self._set_problem(_describe(error))
            else:
                self._set_problem("")
                if not self._changed.is_set():
                    self._is_settled.set()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self._next_check_s(desired)):
                    await self._changed.wait()

    def _next_check_s(self, desired: Sequence[Desired]) -> float | None:
        if _is_move(desired):
            return _CHECK_DURING_MOVE_S
        return _CHECK_S if desired or self.problem else None

    def _set_problem(self, problem: str) -> None:
        if problem and problem != self.problem:
            log_event(_log, logging.WARNING, f"connections cannot drain: {problem}")
        self.problem = problem

    async def _reconcile_routes(self, desired: Iterable[Desired]) -> None:
        served = [one for one in desired if isinstance(one, Served)]
        lasts_s = {address: one.lasts_s for one in served for address in one.addresses}
        for address in self._routed.keys() - lasts_s.keys():
            await self._request(self._routed[address].drop)
            del self._routed[address]
            self._record_routes()
        for address in lasts_s.keys() - self._routed.keys():
            self._routed[address] = routes.requests_for(address, lasts_s[address])
            self._record_routes()
            await self._request(self._routed[address].add)

    def _record_routes(self) -> None:
        self._record(tuple(removal for one in self._routed.values() for removal in one.drop))

    async def _request(self, requests: Sequence[bytes]) -> None:
        await asyncio.sleep(0)  # The guardian gets its instructions in the next iteration.
        await self._loop.run_in_executor(self._writer, _send_together, requests)

    def _write_tables(self, desired: Sequence[Desired]) -> None:
        with contextlib.closing(Netfilter()) as kernel:
            for size, table in self._tables.items():
                of_family = [one for one in desired if len(one.addresses[0]) == size]
                if not of_family and kernel.finds(table.find()):
                    kernel.commit(table.remove())
                elif of_family and not kernel.finds(rules.find(table, of_family)):
                    self._write_table(kernel, table, of_family)

    def _write_table(self, kernel: Netfilter, table: nft.Table, desired: Sequence[Desired]) -> None:
        # Outside of a move, the table is replaced, so that none of its chains stays hooked.
        is_update = _is_move(desired) and table in self._has_rules_for_move
        start = [] if is_update else table.remove()
        self._has_rules_for_move.discard(table)
        try:
            kernel.commit([*start, *rules.build(table, desired, ip.Copier.DUP)])
        except FileNotFoundError:  # The kernel of Talos Linux lacks ``dup``.
            kernel.commit([*start, *rules.build(table, desired, ip.Copier.TEE)])
        if _is_move(desired):
            self._has_rules_for_move.add(table)


def _is_move(desired: Iterable[Desired]) -> bool:
    return not all(isinstance(one, Tracked) for one in desired)


def _finds_any(queries: Sequence[bytes]) -> bool:
    with contextlib.closing(Netfilter()) as kernel:
        return any(map(kernel.finds, queries))


def _send_together(requests: Sequence[bytes]) -> None:
    """Send routing requests in one datagram. Raises OSError.

    Between two of them, the virtual IP is local, and this host would answer ARP for it.
    """
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as sock:
        sock.settimeout(_NETLINK_TIMEOUT_S)
        sock.send(join_requests(requests))
        while True:
            for position, code in acknowledgements(sock.recv(_READ_BYTES)):
                if effective_errno(requests[position], code):
                    raise OSError(code, os.strerror(code))
                if position == len(requests) - 1:
                    return


def _describe(error: OSError) -> str:
    message = f"the kernel refuses the rules ({error.strerror or 'no answer'})"
    if error.errno in (errno.ENOENT, errno.EOPNOTSUPP):
        message += "; it needs policy routing, NFT_CT, NFT_DUP, NFT_FIB and NF_CONNTRACK_LABELS"
    return message
