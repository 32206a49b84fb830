"""Clients that keep some connections open, and go on opening short and long ones, whatever happens to the server.

They speak with ``lab.traffic.web_server`` or ``lab.programs.answering_program``. One thread serves all connections,
and no connection waits for another.
"""

import contextlib
import errno
import heapq
import itertools
import math
import random
import resource
import selectors
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import NamedTuple

from lab.hosts.namespace import wait_until
from lab.programs.answering_program import TICK


class Kind(NamedTuple):
    """A connection ends after so many ``requests``, and waits for ``gap_s`` between an answer and the next request."""

    requests: float
    gap_s: float


IDLE = Kind(math.inf, math.inf)
BUSY = Kind(math.inf, 0.1)
SHORT = Kind(2, 0.05)
LONG = Kind(11, 0.5)
LONG_S = (LONG.requests - 1) * LONG.gap_s
EACH = 6
"""The number of idle connections, and that of busy ones, at each address."""
RATES = {SHORT: 20, LONG: 5}
"""New connections in a second at each address."""
LOW_RATES = {SHORT: 3, LONG: 2}
"""The rates for clients of many addresses."""
PATIENCE_S = 10.0
"""How long a new connection waits for its first answer."""


@dataclass(slots=True)
class Connection:
    """The record of one connection. Its times are those of the monotonic clock."""

    address: str
    kind: Kind
    asked_at: float | None
    """When it began to connect, or sent the request that has no answer yet."""
    server: str | None = None
    accepted_at: float = math.inf
    """When its first answer arrived."""
    answers: int = 0
    longest_wait_s: float = 0.0
    ended_at: float = math.inf
    error: str | None = None
    """The name of the exception, if the connection was lost."""


class MixedClients:
    """Runs the clients during a ``with`` block, which begins when the idle and busy connections are open."""

    def __init__(self, namespace, addresses, rates=RATES, port=80):
        self.namespace = namespace
        self.addresses = addresses
        self._rates = rates
        self._port = port
        self._all = []
        self._open = {}
        self._timers = []
        self._order = itertools.count()
        self._deadline = math.inf
        self._is_finishing = False

    def __enter__(self):
        # Thousands of connections pile up during a long fault.
        _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
        self._selector = selectors.DefaultSelector()
        self._thread = ThreadPoolExecutor(1)
        self._running = self._thread.submit(self.namespace.call, self._run)
        kept = 2 * EACH * len(self.addresses)
        try:
            wait_until(lambda: sum(bool(one.server) for one in self._all[:kept]) == kept, PATIENCE_S, "clients connect")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        try:
            self.finish(0)
        finally:
            self._thread.shutdown()
            self._selector.close()

    def finish(self, limit_s):
        """Open no more connections, and return the records of all. Each open one needs an answer within ``limit_s``."""
        self._deadline = time.monotonic() + limit_s
        self._running.result()
        return self._all

    def _run(self):
        for address, kind in itertools.product(self.addresses, [IDLE, BUSY] * EACH):
            self._connect(address, kind)
        for address, (kind, rate) in itertools.product(self.addresses, self._rates.items()):
            # Begin with the connections that would be open by now, so that their number is steady from the start.
            for number in range(round(rate * (kind.requests - 1) * kind.gap_s)):
                self._connect(address, kind._replace(requests=2 + number // (rate * kind.gap_s)))
            self._after(random.random() / rate, self._keep_connecting, address, kind)
        while self._deadline == math.inf:
            self._step()
        self._is_finishing = True
        for stream in list(self._open):
            self._ask(stream)
        while self._open and time.monotonic() < self._deadline:
            self._step()
        for stream in list(self._open):
            self._end(stream, TimeoutError)

    def _step(self):
        due = self._timers[0][0] if self._timers else math.inf
        for key, events in self._selector.select(min(0.05, due - time.monotonic())):
            try:
                if events & selectors.EVENT_WRITE:
                    self._selector.modify(key.fileobj, selectors.EVENT_READ)
                    key.fileobj.send(b"GET /open HTTP/1.0\r\n\r\n")
                else:
                    self._read(key.fileobj)
            except OSError as error:
                self._end(key.fileobj, type(error))
        while self._timers and self._timers[0][0] <= time.monotonic():
            _, _, action, arguments = heapq.heappop(self._timers)
            action(*arguments)

    def _after(self, delay_s, action, *arguments):
        heapq.heappush(self._timers, (time.monotonic() + delay_s, next(self._order), action, arguments))

    def _keep_connecting(self, address, kind):
        if not self._is_finishing:
            self._after(1 / self._rates[kind], self._keep_connecting, address, kind)
            self._connect(address, kind)

    def _connect(self, address, kind):
        stream = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
        stream.setblocking(False)
        self._open[stream] = Connection(address, kind, time.monotonic())
        self._all.append(self._open[stream])
        self._selector.register(stream, selectors.EVENT_WRITE)
        self._after(PATIENCE_S, self._give_up, stream)
        if stream.connect_ex((address, self._port)) not in (0, errno.EINPROGRESS):
            self._end(stream, OSError)

    def _give_up(self, stream):
        if stream in self._open and not self._open[stream].answers:
            self._end(stream, TimeoutError)

    def _ask(self, stream):
        if stream in self._open and self._open[stream].asked_at is None:
            self._open[stream].asked_at = time.monotonic()
            with contextlib.suppress(OSError):  # The next read finds the connection closed.
                stream.send(b"?")

    def _read(self, stream):
        connection, now = self._open[stream], time.monotonic()
        if not (received := stream.recv(4096)):
            raise ConnectionAbortedError
        answer = received.strip(TICK)
        if not answer or connection.asked_at is None:
            return
        if not connection.answers:
            connection.server, connection.accepted_at = answer.decode(), now
        connection.answers += 1
        connection.longest_wait_s = max(connection.longest_wait_s, now - connection.asked_at)
        connection.asked_at = None
        if self._is_finishing or connection.answers >= connection.kind.requests:
            self._end(stream)
        else:
            self._after(connection.kind.gap_s, self._ask, stream)

    def _end(self, stream, error=None):
        connection = self._open.pop(stream)
        connection.ended_at = time.monotonic()
        connection.error = error and error.__name__
        self._selector.unregister(stream)
        stream.close()
