"""The connection to the kernel: a table of links and addresses that is kept current, and one thread that carries out requests.

Requests to add and remove addresses come encoded (``requests``), because they have to leave within a millisecond. pyroute2 makes all
others. What the kernel reports and what it answers reach the event loop through this thread, in one order. So when a request is answered,
the table shows its effect.
"""

__all__ = ["Netlink", "NetlinkFailed", "Task"]

import asyncio
import contextlib
import errno
import logging
import select
import socket
import struct
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple, TypeVar

from pyroute2 import IPRoute, NetlinkError
from pyroute2.netlink import (
    NLM_F_DUMP,
    NLM_F_DUMP_INTR,
    NLM_F_REQUEST,
    NLMSG_DONE,
    NLMSG_ERROR,
    rtnl,
)
from pyroute2.netlink.rtnl.ifaddrmsg import ifaddrmsg
from pyroute2.netlink.rtnl.ifinfmsg import ifinfmsg

from carp_common.kernel.netlink import acknowledgements, messages, split
from carp_common.kernel.socket_buffers import enlarge_buffers
from carp_protocol.errors import CarpError
from carp_sidecar.kernel import macvlan, reports, requests
from carp_sidecar.kernel.links import Address, Change, ChangeKind, Link, Links
from carp_sidecar.kernel.socket_options import attach, kernel_change_filter
from carp_sidecar.runtime.timers import URGENT_SLICE_S, IdleQueue

log = logging.getLogger(__name__)

_START_TIMEOUT_S = 10.0
_JOIN_TIMEOUT_S = 3.0  # longer than one answer may take
_ANSWER_TIMEOUT_S = 2  # whole seconds
_PAUSE_S = 0.1
"""Before the kernel is asked again for all links and addresses."""
_QUEUE_LIMIT = 8192
"""Batches that wait for a kernel that does not answer: 16 for each of 512 groups."""
_BEHIND = 256
"""So many requests take the kernel a part of what a takeover waits, even on a device with thousands of addresses."""
_SEND_LIMIT = 2048
"""Requests in one send. If all of them fail, their answers of 768 bytes fit into _RECEIVE_BUFFER."""
_SEND_BUFFER, _RECEIVE_BUFFER = 1 << 20, 4 << 20  # bytes
_READ_SIZE = 48 << 10
"""Bytes. The kernel sends at most 32 KiB at once. From 64 KiB on, malloc in our image would map new pages for each read."""
_BACKLOG = 256
"""Reports that wait for the event loop. Further ones stay in the kernel, which says if it had to drop some."""
_ATTEMPTS = 5
"""How often the lists of links and addresses are read if something changes meanwhile, as on a node where pods come and go."""

_SOL_NETLINK, _NETLINK_CAP_ACK = 270, 10  # acknowledgements without a copy of the request
_SKIP_STATISTICS = 8  # RTEXT_FILTER_SKIP_STATS
_GROUPS = (
    rtnl.RTMGRP_LINK | rtnl.RTMGRP_IPV4_IFADDR | rtnl.RTMGRP_IPV6_IFADDR | 1 << 23
)  # RTNLGRP_IPV4_NETCONF

_T = TypeVar("_T")

Task = Callable[[IPRoute], object]
"""Something that pyroute2 does in the thread. It may raise NetlinkError."""


class NetlinkFailed(CarpError):
    """The kernel could not be asked at all."""


class _Batch(NamedTuple):
    """Requests that belong together. ``expires``: the time of the loop after which they are not carried out."""

    requests: Sequence[bytes]
    done: Callable[[list[int]], None] | None
    expires: float | None


class Netlink:
    """One per process. All methods are for the thread of the event loop, and every callback runs there."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, on_change: Callable[[Change], None] = lambda _: None
    ) -> None:
        self.snapshot = Links()
        """Links and addresses, kept current from ``start`` on."""
        self.on_change = on_change
        self.unreadable = 0
        """How many messages of the kernel were skipped."""
        self._loop = loop
        self._steps = IdleQueue(loop)
        """Of its own, because a takeover waits for the answer of the kernel."""
        self._urgent: deque[_Batch] = deque()
        self._unanswered = 0
        """Requests whose ``done`` has not been called yet."""
        self._tasks: deque[tuple[Task, Callable[[int], None] | None]] = deque()
        self._after_reports: deque[Callable[[], None]] = deque()
        """These are called when the table shows all that the kernel has reported so far."""
        self._answers: deque[Callable[[], None]] = deque()
        self._news: deque[Callable[[], None]] = deque()
        """The thread passes these on to the loop. The loop takes all answers first, because later reports may contradict them."""
        self._waking = self._started = self._stopping = False
        self._wakeup: socket.socket | None = None
        """A byte that is sent here wakes the thread, which waits at the other end."""
        self._work: socket.socket
        self._monitor: socket.socket
        self._thread = threading.Thread(target=self._run, name="netlink", daemon=True)

    async def start(self) -> None:
        """Read all links and addresses. Raises NetlinkFailed."""
        try:
            self._monitor = _open_monitor()
        except OSError as error:
            raise NetlinkFailed(
                f"netlink cannot be opened ({error.strerror}): run as root or with NET_ADMIN"
            ) from None
        self._wakeup, self._work = socket.socketpair()
        self._thread.start()
        if not await self.catch_up(_START_TIMEOUT_S):
            raise NetlinkFailed(
                f"the kernel did not list its links within {_START_TIMEOUT_S:.0f} s"
            )

    async def catch_up(self, timeout_s: float) -> bool:
        """Wait until the table shows everything that the kernel has reported so far. False: the kernel does not answer in time."""
        caught_up = asyncio.Event()
        self._after_reports.append(caught_up.set)
        self._wake()
        try:
            async with asyncio.timeout(timeout_s):
                await caught_up.wait()
        except TimeoutError:
            return False
        return True

    def submit(
        self,
        batch: Sequence[bytes],
        done: Callable[[list[int]], None] | None = None,
        *,
        expires: float | None = None,
    ) -> None:
        """Carry out encoded requests at once and in order. ``done`` gets an errno for each of them; 0 is success.

        What has not begun at ``expires`` (loop time) is not carried out, and its errnos are ETIME.
        """
        if len(self._urgent) >= _QUEUE_LIMIT:
            log.error(
                "the kernel has not answered %d netlink requests: a change was not made",
                _QUEUE_LIMIT,
            )
            if done:
                self._loop.call_soon(done, [errno.ENOBUFS] * len(batch))
        elif batch:
            self._unanswered += len(batch) if done else 0
            self._urgent.append(_Batch(batch, done, expires))
            self._wake()
        elif done:
            self._loop.call_soon(done, [])

    def is_behind(self) -> bool:
        """Whether so many requests wait for their answer that further ones might get theirs too late."""
        return self._unanswered > _BEHIND

    def run(self, task: Task, done: Callable[[int], None] | None = None) -> None:
        """Carry out ``task`` when nothing urgent waits. ``done`` gets an errno; 0 is success."""
        self._tasks.append((task, done))
        self._wake()

    def after_tasks(self, done: Callable[[], object]) -> None:
        """Call ``done`` when the kernel has carried out all that it was asked for so far, and the table shows the effects."""

        def nothing(_routes: IPRoute) -> None:
            """Tasks run in order and after all urgent requests, so this one only holds a place in the queue."""

        def reached(_error: int) -> None:
            done()

        self.run(nothing, reached)

    def close(self) -> None:
        """Carry out what waits, and end the thread. This takes at most _JOIN_TIMEOUT_S."""
        self._stopping = True
        if self._wakeup:
            self._wake_now()
            self._thread.join(_JOIN_TIMEOUT_S)
            self._wakeup.close()
            self._work.close()  # not in the thread, which may end before it is woken
            self._wakeup = None

    def _wake(self) -> None:
        """Wake the thread once for all requests of this turn of the loop, so that they leave in one send."""
        if not self._waking:
            self._waking = True
            self._loop.call_soon(self._wake_now)

    def _wake_now(self) -> None:
        self._waking = False
        with contextlib.suppress(
            BlockingIOError
        ):  # many bytes wait already, because the thread waits for the kernel
            if self._wakeup:
                self._wakeup.send(b"\0", socket.MSG_DONTWAIT)

    # ---- what the thread passes on ----------------------------------------------------------------------------

    def _take_next(self) -> None:
        """Take a slice of answers, or one report, as a step, so that no deadline waits for hundreds of them."""
        if not (queue := self._answers or self._news):
            return
        ends_at = self._loop.time() + URGENT_SLICE_S
        try:
            queue[0]()
            while queue is self._answers and len(queue) > 1 and self._loop.time() < ends_at:
                queue.popleft()
                queue[0]()
        finally:
            queue.popleft()
            if self._answers or self._news:
                self._steps.call(self._take_next)
            if len(self._news) == _BACKLOG // 2:
                self._wake_now()  # the thread may read reports again

    def _answer(self, done: Callable[[list[int]], None], errnos: list[int]) -> None:
        self._unanswered -= len(errnos)
        done(errnos)

    def _replace(self, links: list[Link], addresses: list[Address]) -> None:
        changes = self.snapshot.replace(links, addresses)
        if self._started:  # the first list is no change
            for change in changes:
                self.on_change(change)
        self._started = True

    def _learn(self, data: bytes) -> None:
        """A report of the kernel. It is decoded here, because the thread would take the interpreter from a takeover for that."""
        for change in self._readable(data, self._change):
            self.on_change(change)

    def _readable(self, datagram: bytes, read: Callable[[bytes], _T | None]) -> Iterator[_T]:
        """What ``read`` finds in the messages. One that cannot be read costs only what it says itself."""
        for message in split(datagram):
            try:
                found = None if reports.kind_of(message) == NLMSG_DONE else read(message)
            except reports.DECODE_ERRORS as error:
                self.unreadable += 1
                if self.unreadable == 1:
                    log.warning(
                        "skipped an unreadable message of the kernel (%r); further ones are only counted; please report it",
                        error,
                    )
                continue
            if found is not None:
                yield found

    def _change(self, message: bytes) -> Change | None:
        table, kind = self.snapshot, reports.kind_of(message)
        if kind in (reports.NEWADDR, reports.DELADDR):
            if not (address := reports.address_of(message)):
                return None
            return (
                table.put_address(address)
                if kind == reports.NEWADDR
                else table.drop_address(address)
            )
        if kind not in (reports.NEWLINK, reports.DELLINK):
            index = reports.settings_index_of(message)
            return Change(ChangeKind.SETTINGS_CHANGED, index, table.get(index))
        if not (link := reports.link_of(message)):
            return None
        if kind == reports.DELLINK:
            return table.drop_link(link.index)
        known = table.get(link.index)
        if known and macvlan.is_ours(
            known
        ):  # It stays the device of its group, even if another program overwrites the mark.
            link = replace(link, name=known.name, alias=known.alias)
        return table.put_link(link)

    # ---- the thread -------------------------------------------------------------------------------------------

    def _run(self) -> None:
        """Send urgent requests first, then pass on what the kernel reports, then carry out tasks, one at a time."""
        events = select.poll()
        events.register(self._work, select.POLLIN)
        events.register(self._monitor, select.POLLIN)
        with IPRoute() as routes, self._monitor, contextlib.closing(_Channel()) as channel:
            self._read_all(channel)
            while True:
                # Never far ahead of the loop, or this thread would take the interpreter from it with each advert that it sends.
                may_read = len(self._news) < _BACKLOG
                if self._urgent:
                    self._send(channel)
                elif may_read and self._read_report(channel):
                    continue
                elif may_read and self._after_reports:
                    self._pass_on(self._news, self._after_reports.popleft())
                elif self._tasks:
                    self._carry_out(routes)
                elif self._stopping:
                    return
                else:
                    events.modify(self._monitor, select.POLLIN if may_read else 0)
                    events.poll()
                    with contextlib.suppress(BlockingIOError):
                        self._work.recv(_READ_SIZE, socket.MSG_DONTWAIT)

    def _send(self, channel: "_Channel") -> None:
        now = time.monotonic()
        # The event loop may add batches meanwhile. Those stay in the queue for the next send.
        batches = [self._urgent.popleft() for _ in range(len(self._urgent))]
        in_time = [batch for batch in batches if batch.expires is None or now <= batch.expires]
        late = [batch for batch in batches if batch.expires is not None and now > batch.expires]

        # All requests leave together, and their errnos come back in the same order. Each batch takes as many as it has requests.
        errnos = iter(
            channel.exchange([request for batch in in_time for request in batch.requests])
        )
        answers = [(batch.done, [next(errnos) for _ in batch.requests]) for batch in in_time]
        answers += [(batch.done, [errno.ETIME] * len(batch.requests)) for batch in late]
        callbacks = [partial(self._answer, done, result) for done, result in answers if done]
        self._pass_on(self._answers, *callbacks)

    def _carry_out(self, routes: IPRoute) -> None:
        task, done = self._tasks.popleft()
        failed = 0
        try:
            task(routes)
        except NetlinkError as error:
            failed = int(error.code)
        except OSError as error:
            failed = error.errno or errno.EIO
        if done:
            self._after_reports.append(partial(done, failed))

    def _read_report(self, channel: "_Channel") -> bool:
        """Pass on one report of the kernel. False: there is none."""
        try:
            data, (sender, _) = self._monitor.recvfrom(_READ_SIZE)
        except BlockingIOError:
            return False
        except OSError as error:
            log.info(
                "reports of the kernel were lost (%s), so all links and addresses are read again",
                error.strerror,
            )
            self._read_all(channel)
            return True
        if sender == 0:  # other programs may send to us; port 0 is the kernel
            self._pass_on(self._news, partial(self._learn, data))
        return True

    def _read_all(self, channel: "_Channel") -> None:
        """Read all links and addresses. If something changes meanwhile, the kernel may leave others out, so they are read again.

        While the kernel does not answer, for example because another program keeps it busy, the table stays as it is.
        """
        attempts = 0
        while True:
            self._discard_reports()
            try:
                links, addresses = (
                    _list(ifinfmsg(), rtnl.RTM_GETLINK),
                    _list(ifaddrmsg(), rtnl.RTM_GETADDR),
                )
            except OSError as error:
                if self._stopping:
                    return
                log.warning(
                    "the kernel did not list its links and addresses (%s); asking again",
                    error.strerror or error,
                )
                if self._urgent:
                    self._send(channel)
                time.sleep(_PAUSE_S)
                continue
            attempts += 1
            if (links.complete and addresses.complete) or attempts == _ATTEMPTS:
                break
        found = list(self._decode(links, reports.link_of, channel))
        self._pass_on(
            self._news,
            partial(
                self._replace, found, list(self._decode(addresses, reports.address_of, channel))
            ),
        )

    def _decode(
        self, listed: "_List", read: Callable[[bytes], _T | None], channel: "_Channel"
    ) -> Iterator[_T]:
        """The entries of a list. There may be thousands, so urgent requests are sent in between."""
        for data in listed.datagrams:
            yield from self._readable(data, read)
            if self._urgent:
                self._send(channel)

    def _discard_reports(self) -> None:
        """Empty the socket. After an overflow, the kernel drops further reports until that is done."""
        while True:
            try:
                self._monitor.recv(_READ_SIZE)
            except BlockingIOError:
                return
            except OSError as error:
                log.debug("reports of the kernel were lost (%s)", error.strerror)

    def _pass_on(self, queue: deque[Callable[[], None]], *items: Callable[[], None]) -> None:
        """Let the thread of the loop take ``items``."""
        queue.extend(items)
        if (
            0 < len(self._answers) + len(self._news) <= len(items)
        ):  # there was nothing, so the loop does not look
            with contextlib.suppress(RuntimeError):  # the loop was closed
                self._loop.call_soon_threadsafe(self._take_next)


class _List(NamedTuple):
    """What the kernel sent when it was asked for all links or addresses. ``complete``: nothing changed meanwhile."""

    datagrams: Sequence[bytes]
    complete: bool


def _list(request: Any, kind: int) -> _List:
    """Ask for all links or addresses. Raises OSError.

    The answer is decoded afterwards, because on a busy node something always changes while a thousand links are decoded.
    """
    request["attrs"] = [("IFLA_EXT_MASK", _SKIP_STATISTICS)] if kind == rtnl.RTM_GETLINK else []
    request["header"] = {
        "type": kind,
        "flags": NLM_F_REQUEST | NLM_F_DUMP,
        "pid": 0,
        "sequence_number": 1,
    }
    request.encode()
    datagrams, complete = list[bytes](), True
    with socket.socket(
        socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, socket.NETLINK_ROUTE
    ) as kernel:
        kernel.settimeout(_ANSWER_TIMEOUT_S)
        kernel.send(request.data)
        while True:
            datagrams.append(kernel.recv(_READ_SIZE))
            for message in messages(datagrams[-1]):
                if message.flags & NLM_F_DUMP_INTR:
                    complete = False
                if message.kind in (NLMSG_DONE, NLMSG_ERROR):
                    if message.errno:
                        raise OSError(
                            message.errno, "the kernel did not list all its links or addresses"
                        )
                    return _List(datagrams, complete)


class _Channel:
    """The socket on which encoded requests are sent and acknowledged."""

    def __init__(self) -> None:
        self._socket: socket.socket | None = self._open()

    def _open(self) -> socket.socket:
        channel = socket.socket(
            socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, socket.NETLINK_ROUTE
        )
        channel.setsockopt(_SOL_NETLINK, _NETLINK_CAP_ACK, 1)
        enlarge_buffers(channel, receive=_RECEIVE_BUFFER, send=_SEND_BUFFER)
        # The kernel's own timeout: Python's would add a poll to each read.
        channel.setsockopt(
            socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("@ll", _ANSWER_TIMEOUT_S, 0)
        )
        channel.bind((0, 0))
        return channel

    def close(self) -> None:
        """Close the socket. The next exchange opens another."""
        if self._socket is not None:
            self._socket.close()
        self._socket = None

    def exchange(self, batch: Sequence[bytes]) -> list[int]:
        """Send requests, and return an errno for each."""
        answers: list[int] = []
        for start in range(0, len(batch), _SEND_LIMIT):
            answers += self._exchange_once(batch[start : start + _SEND_LIMIT])
        return [
            requests.effective_errno(request, error) if error else 0
            for request, error in zip(batch, answers, strict=True)
        ]

    def _exchange_once(self, batch: Sequence[bytes]) -> list[int]:
        errnos: dict[int, int] = {}
        last = len(batch) - 1
        unanswered = (
            0  # if the kernel does not mention a request before the last one, it has succeeded
        )
        try:
            self._socket = self._socket or self._open()
            self._socket.sendto(requests.join_requests(batch), (0, 0))
            while last not in errnos:
                data, (sender, _) = self._socket.recvfrom(_READ_SIZE)
                if sender == 0:
                    errnos |= acknowledgements(data)
        except OSError as error:
            unanswered = (
                errno.ETIMEDOUT if error.errno == errno.EAGAIN else error.errno or errno.EIO
            )
            self.close()  # or a late acknowledgement would be taken for that of a later request
        return [errnos.get(place, unanswered) for place in range(len(batch))]


def _open_monitor() -> socket.socket:
    """Receives what the kernel reports, except renewals of our own addresses."""
    kind = socket.SOCK_RAW | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK
    monitor = socket.socket(socket.AF_NETLINK, kind, socket.NETLINK_ROUTE)
    try:
        enlarge_buffers(monitor, receive=_RECEIVE_BUFFER)
        attach(monitor, kernel_change_filter(requests.LIFETIME_S, requests.FENCED_LIFETIME_S))
        monitor.bind((0, _GROUPS))
    except OSError:
        monitor.close()
        raise
    return monitor
