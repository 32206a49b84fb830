"""A small threaded HTTP server for metrics and health checks, which resists floods of clients.

Any host may open connections, so the server limits the number of connections and threads, and the
time that a client may take. One thread accepts connections and reads their requests. A client gets
a thread of its own only when its request is complete. When too many clients wait, the oldest one
with an incomplete request is disconnected.

A path can have a rate limit, and then has its own queue and threads too. So the clients of a busy
path never delay those of another. A queued request is dropped when its client leaves.

The kubelet kills a container that does not answer its probes. So a server that listens on all
addresses has a second socket for the loopback address, with limits of its own. A flood from the
network then cannot block the kubelet's probes.
"""

import contextlib
import io
import math
import re
import select
import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from http.server import BaseHTTPRequestHandler
from types import MappingProxyType
from typing import Any

_MAX_ACTIVE_CLIENTS = 8
"""How many requests of one queue are served at a time. A scraper and two probes need three."""
_CLIENT_TURN_S = 1.0
"""Seconds after which a client that does not read its response must make room for a waiting one."""
_RATE_PERIOD_S = 1.0
_MAX_WAITING_CLIENTS = 64
"""How many clients may be sending a request to one socket, and how many may wait in one queue."""
_RESPONSE_TIMEOUT_S = 5.0
"""Seconds that a client may take to read its response."""
_REQUEST_TIMEOUT_S = 10.0
"""Seconds that a client may take to send its request."""
_REQUEST_BYTES = 65_536
"""The size at which we stop reading a request. ``http.server`` rejects a longer line."""
_REQUEST_PATH = re.compile(rb"\S+ +([^\s?]+)")
_PAUSE_S = 0.01
"""Seconds between two rounds of accepting and reading.

The pause keeps a flood of clients from taking much processor time from the CARP elections.
"""
_LISTEN_BACKLOG = 128
_LOOPBACK = {"0.0.0.0": "127.0.0.1", "::": "::1"}
"""For each wildcard address, the loopback address to which the kubelet sends its probes."""
_NO_LIMITS: Mapping[str, int] = MappingProxyType({})
OTHER_PATHS = ""
"""The key in ``rates`` for all paths that have no limit of their own."""


@dataclass(frozen=True, slots=True)
class HttpResponse:
    """The status code, body and content type of a response."""

    status: int
    body: bytes
    content_type: str = "text/plain; charset=utf-8"


_Responder = Callable[[str, str], HttpResponse]
"""Returns the response for a path and the value of the Accept header."""


class WebServer:
    """Answers GET, HEAD and OPTIONS requests with the result of ``page(path, accept)``.

    An empty ``host`` means all addresses. With ``dual_stack``, "::" includes those of IPv4.
    ``rates`` has the most requests per second for each path, which protects the time-critical CARP
    elections in the same process.

    The constructor raises OSError if it cannot bind.
    """

    def __init__(
        self,
        host: str,
        port: int,
        page: _Responder,
        *,
        dual_stack: bool = True,
        rates: Mapping[str, int] = _NO_LIMITS,
    ) -> None:
        if not host:
            host = "::" if socket.has_dualstack_ipv6() else "0.0.0.0"
        self._listeners = [
            _Listener(listening, page, rates)
            for listening in _listen(host, port, dual_stack=dual_stack)
        ]

    @property
    def bound(self) -> tuple[str, int]:
        """The address and the port on which the server really listens."""
        return self._listeners[0].bound

    def run(self, stop: int | None) -> None:
        """Serve until the file descriptor ``stop`` is readable, or forever if it is None."""
        try:
            while True:
                poll = select.poll()
                if stop is not None:
                    poll.register(stop, select.POLLIN)
                for listener in self._listeners:
                    for connection in (listener.socket, *listener.incomplete):
                        poll.register(connection, select.POLLIN)
                queued = [one for listener in self._listeners for one in listener.queued]
                for connection in queued:
                    poll.register(connection, select.POLLRDHUP)
                # A queued request starts when a thread or the rate limit allows it. No socket
                # signals that moment, so we poll again soon.
                timeout_s = _PAUSE_S if queued else _CLIENT_TURN_S
                readable = {descriptor for descriptor, _ in poll.poll(timeout_s * 1000)}
                if stop in readable:
                    return
                for listener in self._listeners:
                    listener.step(readable)
                time.sleep(_PAUSE_S)
        finally:
            self.close()

    def close(self) -> None:
        """Close the sockets. ``run`` does this itself when it returns."""
        for listener in self._listeners:
            listener.close()


def listen_when_possible(
    host: str,
    port: int,
    page: _Responder,
    *,
    retry_s: float,
    stop: threading.Event,
    complain: Callable[[str], None],
    rates: Mapping[str, int] = _NO_LIMITS,
) -> WebServer | None:
    """Return a server as soon as it can bind, or None if ``stop`` is set first.

    Binding is retried because the address may belong to an interface that appears later.
    ``complain`` is called once, with a warning about the first failure.
    """
    has_warned = False
    while not stop.is_set():
        try:
            return WebServer(host, port, page, rates=rates)
        except OSError as error:
            if not has_warned:
                complain(
                    f"cannot listen on {host}:{port} for metrics: {error.strerror or error}; "
                    "trying again"
                )
            has_warned = True
        stop.wait(retry_s)
    return None


def _listen(host: str, port: int, *, dual_stack: bool) -> list[socket.socket]:
    """Open the listening socket and, for a wildcard address, a loopback socket on the same port.

    The kernel gives each connection to the socket with the more specific address.
    """
    family, *_, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
    listen = partial(
        socket.create_server,
        family=family,
        backlog=_LISTEN_BACKLOG,
        dualstack_ipv6=dual_stack and family == socket.AF_INET6,
    )
    listening = [listen(address)]
    if loopback := _LOOPBACK.get(str(address[0])):
        # We set SO_REUSEPORT only after binding, so that the bind fails if another program has the
        # port, instead of sharing the port with it.
        listening[0].setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        with contextlib.suppress(OSError):  # This host lacks the loopback address.
            listening.append(listen((loopback, listening[0].getsockname()[1]), reuse_port=True))
    return listening


class _Handler(BaseHTTPRequestHandler):
    """Answers a request that has been read already."""

    timeout = _RESPONSE_TIMEOUT_S
    server_version = "kubecarp"
    sys_version = ""

    def __init__(self, connection: socket.socket, request: bytes, responder: _Responder) -> None:
        self._request = request
        self._responder = responder
        super().__init__(connection, ("", 0), None)  # type: ignore[arg-type]

    def setup(self) -> None:
        super().setup()
        self.rfile.close()
        self.rfile = io.BytesIO(self._request)

    def do_GET(self) -> None:
        response = self._responder(self.path.partition("?")[0], self.headers.get("Accept", ""))
        self.send_response(response.status)
        self.send_header("Content-Type", response.content_type)
        self.send_header("Content-Length", str(len(response.body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(response.body)

    # http.server looks up these names. HAProxy's health check uses OPTIONS by default.
    do_HEAD = do_GET  # noqa: N815
    do_OPTIONS = do_GET  # noqa: N815

    def log_message(self, format: str, *args: Any) -> None:  # noqa: A002
        """Do not log requests."""


class _Listener:
    """One listening socket and its clients.

    A client is in ``incomplete`` while it sends its request, and then in the queue of its path.
    """

    def __init__(
        self, listening: socket.socket, responder: _Responder, rates: Mapping[str, int]
    ) -> None:
        listening.setblocking(False)
        self.socket = listening
        self.bound: tuple[str, int] = listening.getsockname()[:2]
        self.incomplete: dict[socket.socket, tuple[float, bytearray]] = {}
        """When each client connected, and the part of its request that has arrived."""
        self._queues = {
            path: _Queue(responder, rate) for path, rate in {OTHER_PATHS: 0, **rates}.items()
        }

    @property
    def queued(self) -> list[socket.socket]:
        """The clients that wait for a thread or for the rate limit."""
        return [connection for queue in self._queues.values() for connection in queue.waiting]

    def step(self, readable: set[int]) -> None:
        """Read, accept and start serving as much as is possible without blocking."""
        now = time.monotonic()
        for queue in self._queues.values():
            queue.drop_departed(readable)
        for connection, (opened, _) in list(self.incomplete.items()):
            if now - opened > _REQUEST_TIMEOUT_S:
                self._drop(connection)
            elif connection.fileno() in readable:
                self._read_untrusted(connection)
        if self.socket.fileno() in readable:
            self._accept(now)
        for queue in self._queues.values():
            queue.start_requests(now)

    def close(self) -> None:
        for connection in (self.socket, *self.incomplete, *self.queued):
            connection.close()

    def _accept(self, now: float) -> None:
        for _ in range(_MAX_ACTIVE_CLIENTS):
            try:
                connection = self.socket.accept()[0]
            except OSError:
                return
            connection.setblocking(False)
            self.incomplete[connection] = (now, bytearray())
            if len(self.incomplete) > _MAX_WAITING_CLIENTS:
                self._drop(next(iter(self.incomplete)))

    def _read_untrusted(self, connection: socket.socket) -> None:
        _, request = self.incomplete[connection]
        try:
            data = connection.recv(_REQUEST_BYTES)
        except OSError:
            self._drop(connection)
            return
        request += data
        has_all_headers = b"\n\r\n" in request or b"\n\n" in request
        is_too_long = len(request) > _REQUEST_BYTES  # http.server then answers with an error.
        # For example, `echo GET /healthz | nc` sends one line and closes its side.
        has_ended_after_a_line = not data and request.endswith(b"\n")
        if has_all_headers or is_too_long or has_ended_after_a_line:
            del self.incomplete[connection]
            queue = self._queues.get(_path_untrusted(request), self._queues[OTHER_PATHS])
            queue.add(connection, bytes(request))
        elif not data:
            self._drop(connection)

    def _drop(self, connection: socket.socket) -> None:
        del self.incomplete[connection]
        connection.close()


def _path_untrusted(request: bytearray) -> str:
    target = _REQUEST_PATH.match(request)
    return target[1].decode("latin-1") if target else OTHER_PATHS


class _Queue:
    """The complete requests that share a rate limit and ``_MAX_ACTIVE_CLIENTS`` threads.

    A ``rate`` of 0 means no limit. ``waiting`` and ``_served`` have the oldest client first.
    """

    def __init__(self, responder: _Responder, rate: int) -> None:
        self.waiting: dict[socket.socket, bytes] = {}
        self._served: dict[socket.socket, float] = {}
        self._lock = threading.Lock()
        """Protects ``_served``, from which each thread removes its own client."""
        self._start_times = deque([-math.inf] * rate, rate)
        self._responder = responder

    def add(self, connection: socket.socket, request: bytes) -> None:
        self.waiting[connection] = request
        if len(self.waiting) > _MAX_WAITING_CLIENTS:
            self._drop(next(iter(self.waiting)))

    def drop_departed(self, closed: set[int]) -> None:
        """Drop the requests of the clients whose file descriptors are in ``closed``.

        A client that has closed only its sending side looks the same. It still gets its response if
        its request does not have to wait.
        """
        for connection in [one for one in self.waiting if one.fileno() in closed]:
            self._drop(connection)

    def start_requests(self, now: float) -> None:
        for connection in list(self.waiting):
            is_limited = self._start_times and now - self._start_times[0] < _RATE_PERIOD_S
            if is_limited or not self._reserve_thread(connection, now):
                return
            self._start_times.append(now)
            arguments = connection, self.waiting.pop(connection)
            try:
                threading.Thread(target=self._respond, args=arguments, daemon=True).start()
            except RuntimeError:  # The process has reached its limit of threads.
                self._release(connection)

    def _drop(self, connection: socket.socket) -> None:
        del self.waiting[connection]
        connection.close()

    def _reserve_thread(self, connection: socket.socket, now: float) -> bool:
        """Reserve one of the limited threads for a client, and return whether one was free.

        If none is free and the oldest client has been served for ``_CLIENT_TURN_S``, we disconnect
        that client. Its thread then ends, and a later call succeeds.
        """
        with self._lock:
            if len(self._served) < _MAX_ACTIVE_CLIENTS:
                self._served[connection] = now
                return True
            slowest, since = next(iter(self._served.items()))
            if now - since >= _CLIENT_TURN_S:
                with contextlib.suppress(OSError):
                    slowest.shutdown(socket.SHUT_RDWR)
            return False

    def _respond(self, connection: socket.socket, request: bytes) -> None:
        try:
            # A client that disconnects early is not worth a log line.
            with contextlib.suppress(OSError):
                _Handler(connection, request, self._responder)
                connection.shutdown(socket.SHUT_WR)
        finally:
            self._release(connection)

    def _release(self, connection: socket.socket) -> None:
        with self._lock:
            del self._served[connection]
        connection.close()
