"""The HTTP server for metrics and health checks: waitress, with limits against floods of clients.

Any host may open connections, and waitress stops accepting when it has too many. So we close the
oldest connections whose clients send no request or read no response. A connection carries one
request, which lets an idle server sleep until the next client connects.

A path can have a rate limit, and then has its own threads too. So the clients of a busy path never
delay those of another.

The kubelet kills a container that does not answer its probes. So a server that listens on all
addresses has a second socket for the loopback address, with limits of its own. A flood from the
network then cannot block the kubelet's probes.
"""

import contextlib
import logging
import os
import re
import socket
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from typing import Any
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

from waitress import wasyncore
from waitress.channel import HTTPChannel
from waitress.parser import HTTPRequestParser
from waitress.server import TcpWSGIServer
from waitress.task import ThreadedTaskDispatcher
from waitress.utilities import Error

from carp_protocol.rate_limit import TokenBucket

_THREADS = 2
"""How many requests of one queue are served at a time."""
_MAX_WAITING_CLIENTS = 64
"""How many clients may be sending a request to one socket."""
_MAX_QUEUED_REQUESTS = 128
"""How many complete requests may wait in one queue."""
_MAX_UNREAD_RESPONSES = 8
"""How many responses may wait in memory for slow clients. One can have a megabyte."""
_CLIENT_TIMEOUT_S = 10.0
"""Seconds that a client may take to send its request, or may pause in reading the response."""
_PAUSE_S = 0.01
"""Seconds between two rounds of accepting and reading.

The pause keeps a flood of clients from taking much processor time from the CARP elections.
"""
_ACCEPTS_PER_ROUND = 8
_LISTEN_BACKLOG = 128
_ADJUSTMENTS: Mapping[str, Any] = {
    "ident": "kubecarp",
    "backlog": _LISTEN_BACKLOG,
    "connection_limit": 1000,  # Our own limits apply long before this one.
    "max_request_header_size": 65_536,
    "max_request_body_size": 65_536,
    # A larger response would go into a temporary file, and our file system may be read-only.
    "outbuf_overflow": 2**30,
    "outbuf_high_watermark": 2**30,
    "log_socket_errors": False,
}
_LOOPBACK = {"0.0.0.0": "127.0.0.1", "::": "::1"}
"""For each wildcard address, the loopback address to which the kubelet sends its probes."""
_HOST_HEADER = re.compile(rb"\r\nhost:[^\r]*", re.IGNORECASE)
_METHODS = ("GET", "HEAD", "OPTIONS")
"""HAProxy's health check uses OPTIONS by default."""
OTHER_PATHS = ""
"""The key in ``rates`` for all paths that have no limit of their own."""
_REFUSALS = "refusals"
"""The queue of the requests that get status 429."""

# Its warnings are about clients and full queues, so anybody could fill our log with them.
logging.getLogger("waitress").setLevel(logging.ERROR)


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

    ``rates`` has the most requests per second for each path, which protects the time-critical CARP
    elections in the same process. Call ``listen`` for each address, and then ``run`` in a thread.
    """

    def __init__(self, page: _Responder, rates: Mapping[str, int] | None = None) -> None:
        self._page = page
        self._rates = rates or {}
        self._sockets: dict[int, Any] = {}
        """Everything that waitress polls, by file descriptor."""
        self._listeners: list[_Listener] = []
        self._stop = threading.Event()

    def listen(self, host: str, port: int, *, dual_stack: bool = True) -> tuple[str, int]:
        """Bind, and return the real address and port. Raises OSError.

        An empty ``host`` means all addresses. With ``dual_stack``, "::" includes those of IPv4.
        """
        if not host:
            host = "::" if socket.has_dualstack_ipv6() else "0.0.0.0"
        sockets = _listen(host, port, dual_stack=dual_stack)
        self._listeners += [
            _Listener(self._respond, listening, self._sockets, self._rates) for listening in sockets
        ]
        bound: tuple[str, int] = sockets[0].getsockname()[:2]
        return bound

    def listen_when_possible(
        self, host: str, port: int, *, retry_s: float, warn: Callable[[str], None]
    ) -> tuple[str, int] | None:
        """Retry ``listen`` until it succeeds. Return None if the server is stopped first.

        The address may belong to an interface that appears later. ``warn`` is called once, with a
        message about the first failure.
        """
        has_warned = False
        while not self._stop.is_set():
            try:
                return self.listen(host, port)
            except OSError as error:
                if not has_warned:
                    warn(
                        f"cannot listen on {host}:{port} for metrics: {error.strerror or error}; "
                        "trying again"
                    )
                has_warned = True
            self._stop.wait(retry_s)
        return None

    def run(self) -> None:
        """Serve until ``stop`` is called, and then close all sockets."""
        try:
            while not self._stop.is_set():
                has_clients = any(listener.active_channels for listener in self._listeners)
                wasyncore.poll2(1.0 if has_clients else None, self._sockets)  # type: ignore[arg-type]
                for listener in self._listeners:
                    listener.drop_slow_clients()
                time.sleep(_PAUSE_S)
        finally:
            self.close()

    def stop(self) -> None:
        """Make ``run`` or ``listen_when_possible`` return. Any thread may call this."""
        self._stop.set()
        for listener in self._listeners:
            listener.pull_trigger()

    def close(self) -> None:
        """Close the sockets of a server that does not run."""
        for listener in self._listeners:
            for queue in listener.queues.values():
                queue.set_thread_count(0)
        wasyncore.close_all(self._sockets)

    def _respond(self, request: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        if request["REQUEST_METHOD"] in _METHODS:
            response = self._page(request["PATH_INFO"], request.get("HTTP_ACCEPT", ""))
        else:
            response = HttpResponse(HTTPStatus.NOT_IMPLEMENTED, b"use GET, HEAD or OPTIONS\n")
        status = f"{response.status:d} {HTTPStatus(response.status).phrase}"
        length = str(len(response.body))
        start_response(
            status, [("Content-Type", response.content_type), ("Content-Length", length)]
        )
        return [response.body]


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


class _Parser(HTTPRequestParser):
    """Ignores Host, which load balancers may omit or get wrong, and turns keep-alive off."""

    def parse_header(self, header_plus: bytes) -> None:
        without_host = _HOST_HEADER.sub(b"", header_plus)
        super().parse_header(without_host.replace(b"\r\n", b"\r\nHost: localhost\r\n", 1))
        self.headers = {**self.headers, "CONNECTION": "close"}
        self.connection_close = True


class _Connection(HTTPChannel):
    """Accepts lines that end without a carriage return, as scripts may send them."""

    parser_class = _Parser

    def received(self, data: bytes) -> bool:
        return super().received(data.replace(b"\r", b"").replace(b"\n", b"\r\n"))


class _TooManyRequests(Error):
    code = HTTPStatus.TOO_MANY_REQUESTS.value
    reason = HTTPStatus.TOO_MANY_REQUESTS.phrase


class _Listener(TcpWSGIServer):
    """One listening socket, with its clients, its rate limits and its queues."""

    channel_class = _Connection
    active_channels: dict[int, _Connection]  # type: ignore[assignment]
    """The open connections, the oldest first."""

    def __init__(
        self,
        application: WSGIApplication,
        listening: socket.socket,
        sockets: dict[int, Any],
        rates: Mapping[str, int],
    ) -> None:
        self.queues: dict[str, ThreadedTaskDispatcher] = {}
        # The burst lets many load balancers probe at the same moment.
        self._buckets = {
            path: TokenBucket(rate, rate + _MAX_WAITING_CLIENTS) for path, rate in rates.items()
        }
        super().__init__(
            application,
            sockets,
            _sock=listening,
            dispatcher=ThreadedTaskDispatcher(),  # It has no threads, because add_task skips it.
            sockinfo=(listening.family, listening.type, listening.proto, listening.getsockname()),
            bind_socket=False,
            **_ADJUSTMENTS,
        )
        # waitress reads from a copy of its trigger's pipe, so the original only uses up a file.
        trigger: Any = self.trigger
        unused, *trigger._fds = trigger._fds  # noqa: SLF001
        os.close(unused)

    def handle_accept(self) -> None:
        for _ in range(_ACCEPTS_PER_ROUND):
            super().handle_accept()

    def add_task(self, task: Any) -> None:
        """Queue the complete request of a connection, or its refusal."""
        request = task.requests[0]
        path = request.path if request.path in self._buckets else OTHER_PATHS
        bucket = self._buckets.get(path)
        is_full = len(self._queue(path).queue) >= _MAX_QUEUED_REQUESTS
        if is_full or (bucket and not bucket.take(time.monotonic())):
            request.error = _TooManyRequests("try again later")
            path = _REFUSALS
        self._queue(path).add_task(task)

    def _queue(self, path: str) -> ThreadedTaskDispatcher:
        """Return a queue. Its threads start only now, because most paths are never requested."""
        queue = self.queues.setdefault(path, ThreadedTaskDispatcher())
        queue.set_thread_count(_THREADS)
        return queue

    def drop_slow_clients(self) -> None:
        """Close the connections that have taken too long, and the oldest if there are too many."""
        clients = [one for one in self.active_channels.values() if not one.requests]
        sending = [one for one in clients if not one.close_when_flushed]
        reading = [one for one in clients if one.total_outbufs_len]
        deadline = time.time() - _CLIENT_TIMEOUT_S
        late = [one for one in sending if one.creation_time < deadline]
        late += [one for one in reading if one.last_activity < deadline]
        for client in {*sending[:-_MAX_WAITING_CLIENTS], *reading[:-_MAX_UNREAD_RESPONSES], *late}:
            client.handle_close()
