"""Passes the kernel's netlink notifications to callbacks, so that no program has to poll.

A notification can be lost, because the kernel does not wait for a slow reader. A callback then gets
None, and has to compare the kernel's state with its own. It also gets None at the start, and every
few seconds if the kernel refuses the subscription. So a callback that handles None needs no timer.

A large transaction of another program causes thousands of notifications. A callback should search
the raw datagram for what concerns it, and decode only the few datagrams that match.
"""

import contextlib
import errno
import os
import select
import socket
import threading
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from carp_common.kernel.socket_buffers import enlarge_buffers

Callback = Callable[[bytes | None], None]

_BUFFER_BYTES = 2 << 20
_READ_BYTES = 1 << 16
_RETRY_MS = 2000


class Source(NamedTuple):
    """A netlink family, and the numbers of its multicast groups."""

    protocol: int
    groups: tuple[int, ...]
    prepare: Callable[[socket.socket], None] = lambda _: None
    """Gets the new socket, for example to attach a filter."""


NFTABLES = Source(protocol=12, groups=(7,))  # NETLINK_NETFILTER, NFNLGRP_NFTABLES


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


def _subscribe(source: Source) -> socket.socket:
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, source.protocol)
    try:
        enlarge_buffers(sock, receive=_BUFFER_BYTES)
        source.prepare(sock)
        sock.bind((0, sum(1 << group - 1 for group in source.groups)))
    except OSError:
        sock.close()
        raise
    return sock
