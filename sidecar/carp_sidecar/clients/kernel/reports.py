"""Learns from the kernel which TCP connections the virtual IPs have.

This module installs the nftables table that ``rules.py`` defines, restores it if another program
removes it, and reads the packet headers that the table logs through NFLOG.
"""

import asyncio
import contextlib
import errno
import logging
import os
import socket
import struct
from collections.abc import Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import NamedTuple

from carp_common.kernel import netlink
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.socket_buffers import enlarge_buffers
from carp_common.kernel.table_names import RING_TABLE
from carp_common.runtime.logs import log_event
from carp_protocol.rate_limit import TokenBucket
from carp_sidecar.clients.kernel.rules import REPORTED_BYTES, Rules
from carp_sidecar.clients.table import CLOSED, OUTGOING
from carp_sidecar.clients.tasks import Tasks

_log = logging.getLogger("carp_sidecar.clients")

_RETRY_S = 30.0
_PAUSE_S = 0.2
"""The pause between two writes of the table. Many groups may change one after the other."""
_CLOSE_LIMIT_S = 2.0
_BATCH = 512
"""The kernel sends its reports when it has this many, or after 10 ms."""
_BATCH_BYTES = 32_000
_BATCHES_PER_S = 200
"""How many batches we read per second at most, to limit the CPU time that a flood can take.

The kernel drops the reports that do not fit into the socket.
"""
_BUFFER_BYTES = 4 << 20
_DETOUR_TABLES = [nft.Table(family, RING_TABLE) for family in (nft.IPV4, nft.IPV6)]

# linux/netlink.h, linux/netfilter/nfnetlink_log.h
_NETLINK_NETFILTER = 12
_SOL_NETLINK = 270
_NETLINK_NO_ENOBUFS = 5
_PACKET = 0x400
_CONFIGURE = 0x401
_COMMAND, _MODE, _BUFFER_SIZE, _TIMEOUT, _THRESHOLD = range(1, 6)
_BIND = 1
_COPY_PACKET = 2
_START = struct.Struct("=IH10xB9xB")
"""The start of an NFLOG message.

It holds the length and type, the packet's address family, and the netfilter hook from the first
attribute.
"""
_HEADER_BYTES = 16
_PRE_ROUTING = 0
_LAYOUTS = {
    socket.AF_INET.value: (struct.Struct("!B11x4s4s2s2s8sxB2x"), 0x45),
    socket.AF_INET6.value: (struct.Struct("!6xBx16s16s2s2s8sxB2x"), socket.IPPROTO_TCP),
}
"""The fields of a reported packet, and the value of the first one if it has no IP options."""
_FIN = 0x1
_SYN = 0x2
_RST = 0x4
_CONTROL_FLAGS = _FIN | _SYN | _RST


class Batch(NamedTuple):
    """The reports that the kernel has sent together."""

    records: dict[bytes, bytes]
    """The last record of each connection."""
    half_closed: set[bytes]
    """The keys of the connections whose client has sent a FIN."""
    reopened: set[bytes]
    """The keys with which one connection has ended and another has begun, as NFS clients do it."""


def parse_reports_untrusted(datagram: bytes) -> dict[bytes, bytes]:
    """The same as ``parse_batch_untrusted``, but a half-closed connection counts as ``CLOSED``."""
    batch = parse_batch_untrusted(datagram)
    return batch.records | dict.fromkeys(batch.half_closed, CLOSED)


def parse_batch_untrusted(datagram: bytes, aborted: list[bytes] | None = None) -> Batch:
    """Return the reports of one or more consecutive datagrams from NFLOG.

    This never raises, and skips packets with IP options. The packet is the last attribute of a
    message and has a fixed length, so no other attribute is read. ``aborted`` gets the keys of the
    connections for which this host has sent a reset.
    """
    records: dict[bytes, bytes] = {}
    half_closed: set[bytes] = set()
    ended: set[bytes] = set()
    size = len(datagram)
    last_start = size - _START.size
    end = 0
    while end <= last_start:
        length, kind, family, hook = _START.unpack_from(datagram, end)
        end += length
        if length < _HEADER_BYTES or end > size:
            break
        if kind != _PACKET or family not in _LAYOUTS:
            continue
        layout, plain = _LAYOUTS[family]
        if length < layout.size:
            continue
        fields = layout.unpack_from(datagram, end - layout.size)
        first, source, destination, source_port, destination_port, numbers, flags = fields
        if first != plain:
            continue
        if hook == _PRE_ROUTING:
            key = source + destination + source_port + destination_port
        else:
            key = destination + source + destination_port + source_port
        is_midway = not flags & _CONTROL_FLAGS
        if is_midway and records.get(key) == OUTGOING:
            continue  # Its numbers would make the other end a client.
        half_closed.discard(key)
        if is_midway:
            records[key] = numbers
        elif flags & _SYN:
            records[key] = OUTGOING
        elif flags & _RST or hook != _PRE_ROUTING:
            records[key] = CLOSED
            ended.add(key)
            if aborted is not None and flags & _RST and hook != _PRE_ROUTING:
                aborted.append(key)
        elif records.get(key) != CLOSED:
            half_closed.add(key)
    return Batch(records, half_closed, {key for key in ended if records[key] != CLOSED})


class Reports:
    """Reads the kernel's reports of connections, and calls ``receive`` with each batch.

    ``half_closed`` gets the connections whose client has sent a FIN. Without it, they count as
    closed. ``rebuilt`` is called when the table has been written.
    """

    def __init__(
        self,
        rules: Rules,
        receive: Callable[[dict[bytes, bytes]], None],
        half_closed: Callable[[set[bytes]], None] | None = None,
        rebuilt: Callable[[], None] = lambda: None,
    ) -> None:
        self._half_closed = half_closed
        self._rebuilt = rebuilt
        self.on_aborted: Callable[[Collection[bytes]], None] | None = None
        """Gets the connections that this host has reset, before the list changes."""
        self.has_detour = False
        """Whether the detour's rules pass packets of unknown connections on to other nodes."""
        self.problem = ""
        """Why the kernel reports nothing. Empty if it reports connections."""
        self._loop = asyncio.get_running_loop()
        self._rules = rules
        self._thread = ThreadPoolExecutor(1, "client-rules")
        self._receive = receive
        self._tasks = Tasks("reading the kernel's reports about clients")
        self._addresses: frozenset[bytes] = frozenset()
        self._log_group = 0
        self._changed = asyncio.Event()
        self._keeper: asyncio.Task[None] | None = None
        self._is_closing = False
        self._is_damaged = False
        self._is_urgent = False
        self._socket: socket.socket | None = None
        self._socket_group = 0
        self._buffer = memoryview(bytearray(2 * _BATCH_BYTES))
        """A new buffer for each read would make the heap grow and shrink each time."""
        self._read_limit = TokenBucket(_BATCHES_PER_S, burst=_BATCHES_PER_S)

    def watch(self, addresses: frozenset[bytes], log_group: int) -> None:
        """Report the connections of these addresses from now on.

        ``log_group`` is the number of the NFLOG group. If there are no addresses, the table is
        removed.
        """
        if (addresses, log_group) != (self._addresses, self._log_group):
            self._addresses = addresses
            self._log_group = log_group
            self._changed.set()
        if self._keeper is None or self._keeper.done():
            self._keeper = self._tasks.create(self._keep())

    def review(self, *, is_damaged: bool = False, is_urgent: bool = False) -> None:
        """Check the table. Pass ``is_damaged`` if another program has certainly changed it.

        An urgent check skips the pause after the previous one, unless that pause has begun.
        """
        self._is_damaged |= is_damaged
        self._is_urgent |= is_urgent
        self._changed.set()

    async def close(self) -> None:
        """Remove the table, unless another program blocks nftables for too long."""
        self._is_closing = True
        self.watch(frozenset(), 0)
        self._changed.set()
        await self._tasks.wait(_CLOSE_LIMIT_S)
        self._tasks.cancel()
        self._thread.shutdown(wait=False)

    async def _keep(self) -> None:
        """Keep the socket and the table up to date, until ``close``."""
        while True:
            self._changed.clear()
            self._is_urgent = False
            is_last = self._is_closing
            try:
                await self._reconcile(self._addresses, self._log_group)
            except OSError as error:
                self._set_problem(_describe(error, self._log_group) if self._addresses else "")
            else:
                self._set_problem("")
            if is_last:
                return
            rests_until = self._loop.time() + _PAUSE_S
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_RETRY_S if self.problem else None):
                    await self._changed.wait()
            if not (self._is_closing or self._is_urgent):
                await asyncio.sleep(rests_until - self._loop.time())

    async def _reconcile(self, addresses: frozenset[bytes], log_group: int) -> None:
        """Open or close the NFLOG socket as needed, and update the table.

        Even opening and closing a netfilter socket can be blocked by other programs, so all of this
        runs in the thread.
        """
        if self._socket and not (addresses and log_group == self._socket_group):
            former = self._socket
            self._socket = None
            self._loop.remove_reader(former)
            await self._loop.run_in_executor(self._thread, former.close)
        if addresses and not self._socket:
            self._socket = await self._loop.run_in_executor(self._thread, _open_log, log_group)
            self._socket_group = log_group
            self._resume()
        write = partial(self._write_table, addresses, log_group, is_damaged=self._is_damaged)
        self._is_damaged = False
        if await self._loop.run_in_executor(self._thread, write):
            self._rebuilt()

    def _write_table(
        self, addresses: frozenset[bytes], log_group: int, *, is_damaged: bool
    ) -> bool:
        """Write or remove the table if necessary, and return whether it was written."""
        with contextlib.closing(Netfilter()) as kernel:
            self.has_detour = any(kernel.finds(table.find()) for table in _DETOUR_TABLES)
            for table in self._rules.obsolete:
                if kernel.finds(table.find()):
                    kernel.commit(table.remove())
            self._rules.obsolete = []
            if not addresses:
                if kernel.finds(self._rules.find_any()):
                    kernel.commit(self._rules.removal())
            elif is_damaged or not all(map(kernel.finds, self._rules.find(addresses, log_group))):
                kernel.commit(self._rules.build(addresses, log_group))
                return True
        return False

    def _set_problem(self, problem: str) -> None:
        if problem and problem != self.problem:
            log_event(
                _log,
                logging.WARNING,
                f"{problem}; clients that only listen will not learn that this host has died",
            )
        self.problem = problem

    def _resume(self) -> None:
        if self._socket:
            self._loop.add_reader(self._socket, self._tasks.call, self._read, self._socket)

    def _read(self, source: socket.socket) -> None:
        """Read one batch in each turn of the event loop."""
        if not self._read_limit.take(self._loop.time()):
            self._loop.remove_reader(source)
            self._loop.call_later(4 / _BATCHES_PER_S, self._tasks.call, self._resume)
            return
        datagram = self._receive_waiting(source)
        if not datagram:
            return
        if self._half_closed:
            aborted: list[bytes] | None = [] if self.on_aborted else None
            batch = parse_batch_untrusted(datagram, aborted)
            if self.on_aborted and aborted:
                self.on_aborted(aborted)
            # The new connection must not inherit the home of the one that has ended.
            if batch.reopened:
                self._receive(dict.fromkeys(batch.reopened, CLOSED))
            self._receive(batch.records)
            self._half_closed(batch.half_closed)
        else:
            self._receive(parse_reports_untrusted(datagram))

    def _receive_waiting(self, source: socket.socket) -> bytes:
        """Return the datagrams that wait in the socket, joined into one batch of the usual limit.

        Most of the work is for each batch and not for each report. So a daemon that lacks
        processor time needs less of it in this way.
        """
        size = 0
        with contextlib.suppress(OSError):
            while size < _BATCH_BYTES // 2:
                size += source.recv_into(self._buffer[size:])
        return self._buffer[:size].tobytes()


def _open_log(group: int) -> socket.socket:
    """Return a socket that gets the packets of an NFLOG group. Raises OSError."""
    settings = {
        _COMMAND: bytes([_BIND]),
        _MODE: struct.pack("!IBx", max(REPORTED_BYTES.values()), _COPY_PACKET),
        _BUFFER_SIZE: _BATCH_BYTES.to_bytes(4),
        _TIMEOUT: (1).to_bytes(4),  # in hundredths of a second
        _THRESHOLD: _BATCH.to_bytes(4),
    }
    body = struct.pack("!xxH", group) + b"".join(
        netlink.attribute(kind, value) for kind, value in settings.items()
    )
    sock = socket.socket(
        socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, _NETLINK_NETFILTER
    )
    try:
        enlarge_buffers(sock, receive=_BUFFER_BYTES)
        sock.setsockopt(_SOL_NETLINK, _NETLINK_NO_ENOBUFS, 1)
        sock.send(netlink.request(_CONFIGURE, netlink.ACK, body))
        for _, error_code in netlink.acknowledgements(sock.recv(2 * _BATCH_BYTES)):
            if error_code:
                raise OSError(error_code, os.strerror(error_code))
    except OSError:
        sock.close()
        raise
    return sock


def _describe(error: OSError, log_group: int) -> str:
    if error.errno in (errno.EPERM, errno.EBUSY):
        return (
            f"the kernel refuses NFLOG group {log_group} ({error.strerror}); "
            "if another program uses it, change probe_port"
        )
    remedy = "it needs nftables with NFT_LOG, NFT_CT and NETFILTER_NETLINK_LOG"
    return f"the kernel cannot report connections ({error.strerror or 'no answer'}); {remedy}"
