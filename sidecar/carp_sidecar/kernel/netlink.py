"""The daemon's rtnetlink connection, which sends requests and tracks the host's links.

Theory of operation
===================

A netlink call can block for a long time, for example while another program holds the kernel's RTNL
lock. So one background thread makes all calls, and the event loop only exchanges queues with it.
The thread works in this order of priority:

- Urgent batches (``submit``). These requests add and remove addresses, and have to be sent within a
  millisecond. They are encoded in advance by ``carp_sidecar.kernel.requests``.
- Notifications of the kernel about links and addresses. The thread only forwards the bytes, and the
  event loop applies them to the snapshot.
- Tasks (``run``). These are slower calls of pyroute2, such as creating a macvlan.

Notifications and results both reach the event loop through this thread, in a defined order. The
callback of a task runs only when the snapshot shows the effect of that task. If the kernel had to
drop notifications, the thread reads all links and addresses again.

The module ``reports`` decodes the kernel's notifications and dumps.
"""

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

from pyroute2.iproute import IPRoute
from pyroute2.netlink import (
    NLM_F_DUMP,
    NLM_F_DUMP_INTR,
    NLM_F_REQUEST,
    NLMSG_DONE,
    NLMSG_ERROR,
    rtnl,
)
from pyroute2.netlink.exceptions import NetlinkError
from pyroute2.netlink.rtnl.ifaddrmsg import ifaddrmsg
from pyroute2.netlink.rtnl.ifinfmsg import ifinfmsg

from carp_common.kernel.netlink import acknowledgements, messages, split
from carp_common.kernel.rtnetlink import RTM_DELADDR, RTM_DELLINK, RTM_NEWADDR, RTM_NEWLINK
from carp_common.kernel.socket_buffers import enlarge_buffers
from carp_protocol.errors import CarpError
from carp_sidecar.kernel import macvlan, reports, requests
from carp_sidecar.kernel.links import Address, Change, ChangeKind, Link, Links
from carp_sidecar.kernel.socket_options import attach, kernel_change_filter
from carp_sidecar.runtime.timers import URGENT_SLICE_S, IdleQueue

log = logging.getLogger(__name__)

_START_TIMEOUT_S = 10.0
_JOIN_TIMEOUT_S = 3.0  # This is longer than one reply may take.
_REPLY_TIMEOUT_S = 2  # SO_RCVTIMEO gets this as whole seconds.
_RETRY_PAUSE_S = 0.1
"""The pause before a failed dump of the links and addresses is repeated."""
_QUEUE_LIMIT = 8192
"""How many batches may wait for a kernel that does not answer: 16 for each of 512 groups."""
_BACKLOG_THRESHOLD = 256
"""The number of unanswered requests above which ``is_behind`` is true.

A takeover fails if its request to add the addresses times out. The kernel processes this many
requests in a fraction of that timeout, even on a device with thousands of addresses.
"""
_SEND_LIMIT = 2048
"""The maximum number of requests in one send.

Even if all of them fail, their error messages of 768 bytes each fit into the receive buffer.
"""
_SEND_BUFFER = 1 << 20  # bytes
_RECEIVE_BUFFER = 4 << 20  # bytes
_READ_SIZE = 48 << 10
"""The size of one read, in bytes. The kernel sends at most 32 KiB at once.

We stay below 64 KiB, because for a buffer that large, the malloc in our container image would call
mmap on each read.
"""
_MAX_NOTIFICATIONS = 256
"""How many notifications may wait for the event loop.

Further ones stay in the socket, and the kernel tells us if it has to drop some.
"""
_DUMP_ATTEMPTS = 5
"""How often a dump is tried if changes interrupt it, as on a node where pods come and go."""

# NETLINK_CAP_ACK omits the copy of the request from each acknowledgement.
_SOL_NETLINK = 270
_NETLINK_CAP_ACK = 10
_SKIP_STATISTICS = 8  # RTEXT_FILTER_SKIP_STATS
_RTMGRP_IPV4_NETCONF = 1 << 23  # the bit for RTNLGRP_IPV4_NETCONF
_MULTICAST_GROUPS = (
    rtnl.RTMGRP_LINK | rtnl.RTMGRP_IPV4_IFADDR | rtnl.RTMGRP_IPV6_IFADDR | _RTMGRP_IPV4_NETCONF
)

_T = TypeVar("_T")

Task = Callable[[IPRoute], object]
"""A function that uses pyroute2 in the netlink thread. It may raise NetlinkError."""


class NetlinkFailed(CarpError):
    """The netlink socket cannot be opened, or the kernel does not list its links."""


class _Batch(NamedTuple):
    """Requests that share a callback. After the loop time ``expires``, they are not sent."""

    requests: Sequence[bytes]
    done: Callable[[list[int]], None] | None
    expires: float | None


class Netlink:
    """The connection to rtnetlink. A process needs only one.

    Call all methods in the thread of the event loop. All callbacks run there too, including
    ``on_change``, which receives each change of ``snapshot``.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, on_change: Callable[[Change], None] = lambda _: None
    ) -> None:
        self.snapshot = Links()
        """The links and addresses of this host, which are kept current after ``start``."""
        self.on_change = on_change
        self.unreadable = 0
        """How many messages of the kernel were skipped because they could not be decoded."""
        self._loop = loop
        self._idle_queue = IdleQueue(loop)
        """Schedules ``_run_callbacks`` in the event loop.

        An ``IdleQueue`` runs its callbacks for one time slice in each iteration of the loop, so it
        does not wait for the loop to be idle. This queue is not shared, so that a takeover's result
        need not wait behind unrelated work.
        """
        self._urgent: deque[_Batch] = deque()
        self._unanswered = 0
        """The number of requests whose callback has not run yet."""
        self._tasks: deque[tuple[Task, Callable[[int], None] | None]] = deque()
        self._after_notifications: deque[Callable[[], None]] = deque()
        """Callbacks to run when the snapshot has caught up with the kernel."""
        self._results: deque[Callable[[], None]] = deque()
        self._notifications: deque[Callable[[], None]] = deque()
        """This queue and ``_results`` carry callbacks from the thread to the loop.

        The loop runs the callbacks in ``_results`` first. A notification may report a later change,
        such as the removal of an address that a request added. In the other order, the outdated
        result would be the last thing that the caller hears.
        """
        self._waking = self._started = self._stopping = False
        self._wakeup: socket.socket | None = None
        """A byte that is sent here wakes the thread, which waits on the other end, ``_work``."""
        self._work: socket.socket
        self._monitor: socket.socket
        self._thread = threading.Thread(target=self._run, name="netlink", daemon=True)

    async def start(self) -> None:
        """Start the thread, and wait for the first snapshot. Raises NetlinkFailed."""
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
        """Wait until the snapshot shows everything that the kernel has reported so far.

        Return False if that takes longer than ``timeout_s``.
        """
        caught_up = asyncio.Event()
        self._after_notifications.append(caught_up.set)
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
        """Send encoded requests as soon as possible, in order.

        ``done`` receives an errno for each request, where 0 means success. If the batch has not
        been sent by the loop time ``expires``, it is dropped, and its errnos are ETIME.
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
        """Return whether so many requests are pending that a new one might be answered too late."""
        return self._unanswered > _BACKLOG_THRESHOLD

    def run(self, task: Task, done: Callable[[int], None] | None = None) -> None:
        """Run ``task`` when nothing urgent waits. ``done`` receives an errno, or 0 for success."""
        self._tasks.append((task, done))
        self._wake()

    def after_tasks(self, done: Callable[[], object]) -> None:
        """Call ``done`` when all earlier requests and tasks are finished and in the snapshot."""

        def nothing(_routes: IPRoute) -> None:
            """Only hold a place in the queue. Tasks run in order, after all urgent requests."""

        def reached(_error: int) -> None:
            done()

        self.run(nothing, reached)

    def close(self) -> None:
        """Finish the queued work and stop the thread, waiting at most ``_JOIN_TIMEOUT_S``."""
        self._stopping = True
        if self._wakeup:
            self._wake_now()
            self._thread.join(_JOIN_TIMEOUT_S)
            self._wakeup.close()
            # The thread may exit before we wake it. If the thread closed ``_work`` itself, our send
            # to ``_wakeup`` would then fail, so we close ``_work`` here.
            self._work.close()
            self._wakeup = None

    def _wake(self) -> None:
        """Wake the thread once per iteration of the loop, so that requests are sent together."""
        if not self._waking:
            self._waking = True
            self._loop.call_soon(self._wake_now)

    def _wake_now(self) -> None:
        self._waking = False
        # If the socket is full, the thread is blocked in the kernel and will wake up anyway.
        with contextlib.suppress(BlockingIOError):
            if self._wakeup:
                self._wakeup.send(b"\0", socket.MSG_DONTWAIT)

    # ---- callbacks that run in the event loop ----

    def _run_callbacks(self) -> None:
        """Process results for one time slice or, if there are none, one notification.

        We then return to the event loop. Otherwise a timer of an election might have to wait for
        hundreds of callbacks.
        """
        if not (queue := self._results or self._notifications):
            return
        ends_at = self._loop.time() + URGENT_SLICE_S
        try:
            queue[0]()
            while queue is self._results and len(queue) > 1 and self._loop.time() < ends_at:
                queue.popleft()
                queue[0]()
        finally:
            queue.popleft()
            if self._results or self._notifications:
                self._idle_queue.call(self._run_callbacks)
            if len(self._notifications) == _MAX_NOTIFICATIONS // 2:
                self._wake_now()  # The thread may read notifications again.

    def _complete_batch(self, done: Callable[[list[int]], None], errnos: list[int]) -> None:
        self._unanswered -= len(errnos)
        done(errnos)

    def _replace(self, links: list[Link], addresses: list[Address]) -> None:
        changes = self.snapshot.replace(links, addresses)
        if self._started:  # The first dump is not a change.
            for change in changes:
                self.on_change(change)
        self._started = True

    def _apply_notification(self, data: bytes) -> None:
        """Decode a notification and update the snapshot.

        This runs in the loop, because decoding in the thread would take the GIL from a takeover.
        """
        for change in self._decode_messages(data, self._apply_message):
            self.on_change(change)

    def _decode_messages(self, datagram: bytes, read: Callable[[bytes], _T | None]) -> Iterator[_T]:
        """Yield the result of ``read`` for each message, skipping those that cannot be decoded."""
        for message in split(datagram):
            try:
                decoded = None if reports.kind_of(message) == NLMSG_DONE else read(message)
            except reports.DECODE_ERRORS as error:
                self.unreadable += 1
                if self.unreadable == 1:
                    log.warning(
                        "skipped an unreadable message of the kernel (%r); "
                        "further ones are only counted; please report it",
                        error,
                    )
                continue
            if decoded is not None:
                yield decoded

    def _apply_message(self, message: bytes) -> Change | None:
        snapshot = self.snapshot
        kind = reports.kind_of(message)
        if kind in (RTM_NEWADDR, RTM_DELADDR):
            if not (address := reports.address_of(message)):
                return None
            if kind == RTM_NEWADDR:
                return snapshot.put_address(address)
            return snapshot.drop_address(address)
        if kind not in (RTM_NEWLINK, RTM_DELLINK):
            # The only other kind is a netconf message, which says that an interface's sysctls
            # changed.
            index = reports.settings_index_of(message)
            return Change(ChangeKind.SETTINGS_CHANGED, index, snapshot.get(index))
        if not (link := reports.link_of(message)):
            return None
        if kind == RTM_DELLINK:
            return snapshot.drop_link(link.index)
        previous = snapshot.get(link.index)
        # Our macvlan still belongs to its group if another program changes its name or alias.
        if previous and macvlan.is_ours(previous):
            link = replace(link, name=previous.name, alias=previous.alias)
        return snapshot.put_link(link)

    # ---- the netlink thread ----

    def _run(self) -> None:
        """Send urgent requests first, then forward notifications, and then run tasks one by one."""
        events = select.poll()
        events.register(self._work, select.POLLIN)
        events.register(self._monitor, select.POLLIN)
        with IPRoute() as routes, self._monitor, contextlib.closing(_Channel()) as channel:
            self._read_all(channel)
            while True:
                # We stop reading while the loop has too many notifications to process. Otherwise
                # this thread would take the GIL whenever the loop releases it to send a CARP
                # advertisement.
                may_read = len(self._notifications) < _MAX_NOTIFICATIONS
                if self._urgent:
                    self._send(channel)
                elif may_read and self._read_notification(channel):
                    continue
                elif may_read and self._after_notifications:
                    self._hand_to_loop(self._notifications, self._after_notifications.popleft())
                elif self._tasks:
                    self._run_next_task(routes)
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

        # All requests are sent together, and their errnos come back in the same order. Each batch
        # takes as many errnos as it has requests.
        all_requests = [request for batch in in_time for request in batch.requests]
        errnos = iter(channel.exchange(all_requests))
        answers = [(batch.done, [next(errnos) for _ in batch.requests]) for batch in in_time]
        answers += [(batch.done, [errno.ETIME] * len(batch.requests)) for batch in late]
        callbacks = [
            partial(self._complete_batch, done, result) for done, result in answers if done
        ]
        self._hand_to_loop(self._results, *callbacks)

    def _run_next_task(self, routes: IPRoute) -> None:
        task, done = self._tasks.popleft()
        code = 0
        try:
            task(routes)
        except NetlinkError as error:
            code = int(error.code)
        except OSError as error:
            code = error.errno or errno.EIO
        if done:
            self._after_notifications.append(partial(done, code))

    def _read_notification(self, channel: "_Channel") -> bool:
        """Forward one notification to the loop. Return False if none is waiting."""
        try:
            data, (sender, _) = self._monitor.recvfrom(_READ_SIZE)
        except BlockingIOError:
            return False
        except OSError as error:
            log.info(
                "kernel notifications were lost (%s), so all links and addresses are read again",
                error.strerror,
            )
            self._read_all(channel)
            return True
        # Other programs can send to this socket too. Only the kernel has port ID 0.
        if sender == 0:
            self._hand_to_loop(self._notifications, partial(self._apply_notification, data))
        return True

    def _read_all(self, channel: "_Channel") -> None:
        """Dump all links and addresses, and let the loop replace the snapshot.

        A change during a dump may make the kernel omit entries, so such a dump is repeated. While
        the kernel does not answer, for example because another program keeps it busy, the snapshot
        stays as it is.
        """
        attempts = 0
        while True:
            self._discard_notifications()
            try:
                links = _dump(ifinfmsg(), rtnl.RTM_GETLINK)
                addresses = _dump(ifaddrmsg(), rtnl.RTM_GETADDR)
            except OSError as error:
                if self._stopping:
                    return
                log.warning(
                    "the kernel did not list its links and addresses (%s); asking again",
                    error.strerror or error,
                )
                if self._urgent:
                    self._send(channel)
                time.sleep(_RETRY_PAUSE_S)
                continue
            attempts += 1
            if (links.complete and addresses.complete) or attempts == _DUMP_ATTEMPTS:
                break
        new_links = list(self._decode_dump(links, reports.link_of, channel))
        new_addresses = list(self._decode_dump(addresses, reports.address_of, channel))
        self._hand_to_loop(self._notifications, partial(self._replace, new_links, new_addresses))

    def _decode_dump(
        self, dump: "_Dump", read: Callable[[bytes], _T | None], channel: "_Channel"
    ) -> Iterator[_T]:
        """Yield the entries of a dump. There may be thousands, so urgent requests go in between."""
        for data in dump.datagrams:
            yield from self._decode_messages(data, read)
            if self._urgent:
                self._send(channel)

    def _discard_notifications(self) -> None:
        """Drain the socket. After an overflow, the kernel drops notifications until it is empty."""
        while True:
            try:
                self._monitor.recv(_READ_SIZE)
            except BlockingIOError:
                return
            except OSError as error:
                log.debug("kernel notifications were lost (%s)", error.strerror)

    def _hand_to_loop(self, queue: deque[Callable[[], None]], *items: Callable[[], None]) -> None:
        """Queue callbacks for the event loop, and wake it if necessary."""
        queue.extend(items)
        # If both queues were empty before, the loop is not working on them and has to be told.
        if 0 < len(self._results) + len(self._notifications) <= len(items):
            with contextlib.suppress(RuntimeError):  # The loop is closed.
                self._loop.call_soon_threadsafe(self._run_callbacks)


class _Dump(NamedTuple):
    """The raw reply to a dump request. It is ``complete`` if no change interrupted the dump."""

    datagrams: Sequence[bytes]
    complete: bool


def _dump(request: Any, kind: int) -> _Dump:
    """Request all links or all addresses. Raises OSError.

    The caller decodes the reply afterwards. Decoding during the dump would make it so slow that, on
    a busy node with a thousand links, a change would always interrupt it.
    """
    request["attrs"] = [("IFLA_EXT_MASK", _SKIP_STATISTICS)] if kind == rtnl.RTM_GETLINK else []
    request["header"] = {
        "type": kind,
        "flags": NLM_F_REQUEST | NLM_F_DUMP,
        "pid": 0,
        "sequence_number": 1,
    }
    request.encode()
    datagrams = list[bytes]()
    complete = True
    with socket.socket(
        socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, socket.NETLINK_ROUTE
    ) as kernel:
        kernel.settimeout(_REPLY_TIMEOUT_S)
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
                    return _Dump(datagrams, complete)


class _Channel:
    """The blocking socket on which encoded requests are sent and acknowledged."""

    def __init__(self) -> None:
        self._socket: socket.socket | None = self._open()

    def _open(self) -> socket.socket:
        channel = socket.socket(
            socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, socket.NETLINK_ROUTE
        )
        channel.setsockopt(_SOL_NETLINK, _NETLINK_CAP_ACK, 1)
        enlarge_buffers(channel, receive=_RECEIVE_BUFFER, send=_SEND_BUFFER)
        # We use the kernel's timeout, because Python's would add a poll to each read.
        channel.setsockopt(
            socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("@ll", _REPLY_TIMEOUT_S, 0)
        )
        channel.bind((0, 0))
        return channel

    def close(self) -> None:
        """Close the socket. The next exchange opens another."""
        if self._socket is not None:
            self._socket.close()
        self._socket = None

    def exchange(self, batch: Sequence[bytes]) -> list[int]:
        """Send requests and return an errno for each. 0 means success."""
        answers: list[int] = []
        for start in range(0, len(batch), _SEND_LIMIT):
            answers += self._exchange_once(batch[start : start + _SEND_LIMIT])
        # ``effective_errno`` turns "already exists" and "already gone" into success.
        return [
            requests.effective_errno(request, error) if error else 0
            for request, error in zip(batch, answers, strict=True)
        ]

    def _exchange_once(self, batch: Sequence[bytes]) -> list[int]:
        errnos: dict[int, int] = {}
        last = len(batch) - 1
        # Only the last request is acknowledged. An earlier one has succeeded unless the kernel
        # reports an error for it.
        default_errno = 0
        try:
            self._socket = self._socket or self._open()
            self._socket.sendto(requests.join_requests(batch), (0, 0))
            while last not in errnos:
                data, (sender, _) = self._socket.recvfrom(_READ_SIZE)
                if sender == 0:
                    errnos |= acknowledgements(data)
        except OSError as error:
            default_errno = (
                errno.ETIMEDOUT if error.errno == errno.EAGAIN else error.errno or errno.EIO
            )
            # We close the socket, because otherwise a late acknowledgement would be attributed to a
            # later request.
            self.close()
        return [errnos.get(position, default_errno) for position in range(len(batch))]


def _open_monitor() -> socket.socket:
    """Open the socket for notifications.

    Our virtual IPs have a limited lifetime that we keep renewing. A filter drops the notifications
    about these renewals, which it recognizes by the lifetime. ``FENCED_LIFETIME_S`` is the longer
    lifetime that is used if nftables rules (the fence) would block the address of a hung daemon.
    """
    kind = socket.SOCK_RAW | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK
    monitor = socket.socket(socket.AF_NETLINK, kind, socket.NETLINK_ROUTE)
    try:
        enlarge_buffers(monitor, receive=_RECEIVE_BUFFER)
        attach(monitor, kernel_change_filter(requests.LIFETIME_S, requests.FENCED_LIFETIME_S))
        monitor.bind((0, _MULTICAST_GROUPS))
    except OSError:
        monitor.close()
        raise
    return monitor
