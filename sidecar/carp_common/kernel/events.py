"""Passes the kernel's netlink notifications to callbacks, so that no program has to poll.

A notification can be lost, because the kernel does not wait for a slow reader. A callback then gets
None, and has to compare the kernel's state with its own. It also gets None at the start, and every
few seconds if the kernel refuses the subscription. So a callback that handles None needs no timer.

Work that runs at an interval anyway needs no callback. It asks a ``ChangeFlag`` whether it can be
left out this time.

Never subscribe to the notifications of nftables. As soon as one socket on the machine does, each
transaction holds 8 KB of kernel memory for every rule and element until it ends. A firewall that
loads a blocklist of 100 000 addresses would need 800 MB. Ask a ``NftablesFlag`` instead.
"""

import contextlib
import errno
import os
import select
import socket
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.socket_buffers import enlarge_buffers

Callback = Callable[[bytes | None], None]

_BUFFER_BYTES = 2 << 20
_READ_BYTES = 1 << 16
_RETRY_MS = 2000
_RECHECK_S = 10.0
_MAX_FLAG_READS = 64


class Source(NamedTuple):
    """A netlink family, and the numbers of its multicast groups."""

    protocol: int
    groups: tuple[int, ...]
    prepare: Callable[[socket.socket], None] = lambda _: None
    """Gets the new socket, for example to attach a filter."""


NETWORK = Source(protocol=0, groups=(1, 5, 7, 8, 9, 11, 19, 24, 25, 32))  # NETLINK_ROUTE
"""Links, addresses, routes, next hops, policy rules, and the sysctls forwarding and rp_filter."""


class NftablesFlag:
    """Tells whether any program has changed nftables, by the number of the last transaction."""

    def __init__(self) -> None:
        self._kernel = Netfilter()
        self._generation: bytes | None = None
        self._retry_at = 0.0

    def take(self) -> bool:
        """Return whether this is the first call, or nftables may have changed since the last."""
        if time.monotonic() < self._retry_at:
            return False
        former = self._generation
        try:
            self._generation = self._kernel.generation()
        except OSError:  # A kernel without nftables tries to load its module for each request.
            self._generation = None
            self._retry_at = time.monotonic() + _RECHECK_S
        return former is None or self._generation != former

    def close(self) -> None:
        """Close the socket."""
        self._kernel.close()


class ChangeFlag:
    """Records whether the kernel has reported a change since a periodic job last ran.

    Only the existence of a notification matters, so the sockets have the smallest buffer, and
    nothing wakes up for them. A storm of changes therefore costs no more than a single one.
    """

    def __init__(self, *sources: Source, with_nftables: bool = False) -> None:
        self._nftables = NftablesFlag() if with_nftables else None
        self._sockets: dict[Source, socket.socket | None] = dict.fromkeys(sources)
        self._recheck_at = 0.0

    def take(self) -> bool:
        """Return whether to read the kernel's state now, and clear the flag.

        That is also true at first, while a subscription is refused, and every ``_RECHECK_S``, for
        the few settings that change without a notification and can wait that long.
        """
        now = time.monotonic()
        is_set = now >= self._recheck_at
        for source, sock in self._sockets.items():
            if sock is None:
                with contextlib.suppress(OSError):
                    self._sockets[source] = _subscribe(source, buffer_bytes=1)
            is_set |= sock is None or _discard_pending(sock)
        if self._nftables:
            is_set |= self._nftables.take()
        if is_set:
            self._recheck_at = now + _RECHECK_S
        return is_set

    def close(self) -> None:
        """Close the sockets."""
        if self._nftables:
            self._nftables.close()
        for sock in filter(None, self._sockets.values()):
            sock.close()
        self._sockets = dict.fromkeys(self._sockets)


def _discard_pending(sock: socket.socket) -> bool:
    """Empty a socket, and return whether a notification has arrived or was lost."""
    for count in range(_MAX_FLAG_READS):
        try:
            sock.recv(1)
        except BlockingIOError:
            return count > 0
        except OSError:
            continue
    return True


class KernelEvents:
    """A thread that calls the callbacks of each source with its datagrams. They must not block."""

    def __init__(self, callbacks: Mapping[Source, Sequence[Callback]]) -> None:
        self._callbacks = callbacks
        self._stop, self._stopper = os.pipe()
        threading.Thread(target=self._run, name="kernel-events", daemon=True).start()

    def close(self) -> None:
        """Let the thread end. A callback may still be running when this returns."""
        os.close(self._stopper)

    def _run(self) -> None:
        sockets: dict[Source, socket.socket] = {}
        poll = select.poll()
        poll.register(self._stop, select.POLLIN)
        with contextlib.ExitStack() as stack:
            stack.callback(os.close, self._stop)
            while True:
                for source in self._callbacks.keys() - sockets.keys():
                    with contextlib.suppress(OSError):
                        sockets[source] = stack.enter_context(_subscribe(source))
                        poll.register(sockets[source], select.POLLIN)
                    self._call(source, None)
                ready = dict(poll.poll(_RETRY_MS if len(sockets) < len(self._callbacks) else None))
                if self._stop in ready:
                    return
                for source, sock in sockets.items():
                    if sock.fileno() in ready:
                        self._read(source, sock)

    def _read(self, source: Source, sock: socket.socket) -> None:
        """Read all datagrams. A loss is reported last, because it happened after they came."""
        has_lost = False
        while True:
            try:
                datagram = sock.recv(_READ_BYTES)
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    break
                has_lost = True
            else:
                self._call(source, datagram)
        if has_lost:
            self._call(source, None)

    def _call(self, source: Source, datagram: bytes | None) -> None:
        for callback in self._callbacks[source]:
            callback(datagram)


def _subscribe(source: Source, buffer_bytes: int = _BUFFER_BYTES) -> socket.socket:
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, source.protocol)
    try:
        enlarge_buffers(sock, receive=buffer_bytes)
        source.prepare(sock)
        sock.bind((0, sum(1 << group - 1 for group in source.groups)))
    except OSError:
        sock.close()
        raise
    return sock
