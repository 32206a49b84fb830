"""A small HTTP server in threads, with limits for clients, connections and time.

Any host may open connections. A client gets a thread only when its request is complete, and the oldest silent client makes room for a
new one. Kubelet ends a container that does not answer it, so programs of this host also have a socket of their own.
"""

__all__ = ["HttpResponse", "WebServer", "listen_when_possible"]

import contextlib
import io
import select
import socket
import threading
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from http.server import BaseHTTPRequestHandler
from typing import Any

_CLIENTS = 8
"""Requests that one socket serves at the same time, and in ``_TURN_S`` if it is rationed. A scraper and two probes need three."""
_TURN_S = 1.0
"""Seconds after which a client that does not read its answer has to make room for one that waits."""
_WAITING = 64
"""Connections of one socket that are not being served yet."""
_READ_S = 5.0
"""Seconds a client may take to read its answer."""
_CONNECTION_S = 10.0
"""Seconds a client may take to send its request."""
_REQUEST_BYTES = 65_536
"""We stop reading after this many bytes. http.server rejects a longer line."""
_PAUSE_S = 0.01
"""Seconds between two rounds of accepting and reading, so that a crowd takes little processor time from the elections."""
_QUEUE = 128
"""Connections that wait to be accepted."""
_THIS_HOST = {"0.0.0.0": "127.0.0.1", "::": "::1"}
"""The address at which kubelet asks, if the server listens on all addresses."""


@dataclass(frozen=True, slots=True)
class HttpResponse:
    """An HTTP answer."""

    status: int
    body: bytes
    content_type: str = "text/plain; charset=utf-8"


_Pages = Callable[[str, str], HttpResponse]


class WebServer:
    """Serves ``page(path, accept)`` for GET, HEAD and OPTIONS. Raises OSError if it cannot bind.

    An empty ``host`` means every address. With ``dual_stack``, "::" includes those of IPv4. ``rationed`` limits the requests in a
    second, which protects the elections of a process. But it also lets a busy client hold up all others at its socket.
    """

    def __init__(
        self, host: str, port: int, page: _Pages, *, dual_stack: bool = True, rationed: bool = True
    ) -> None:
        if not host:
            host = "::" if socket.has_dualstack_ipv6() else "0.0.0.0"
        self._servers = [
            _Server(listening, page, rationed=rationed)
            for listening in _listen(host, port, dual_stack=dual_stack)
        ]

    @property
    def bound(self) -> tuple[str, int]:
        """Address and port it really listens on."""
        return self._servers[0].bound

    def run(self, stop: int | None) -> None:
        """Serve until the file descriptor ``stop`` is readable. Without one, serve until the process ends."""
        try:
            while True:
                poll = select.poll()
                if stop is not None:
                    poll.register(stop, select.POLLIN)
                for server in self._servers:
                    for connection in (server.socket, *server.silent):
                        poll.register(connection, select.POLLIN)
                # No socket wakes us when a request that waits gets its turn, so we look again soon.
                some_wait = any(server.ready for server in self._servers)
                timeout_s = _PAUSE_S if some_wait else _TURN_S
                readable = {descriptor for descriptor, _ in poll.poll(timeout_s * 1000)}
                if stop in readable:
                    return
                for server in self._servers:
                    server.step(readable)
                time.sleep(_PAUSE_S)
        finally:
            self.close()

    def close(self) -> None:
        """``run`` does this when it ends."""
        for server in self._servers:
            server.close()


def listen_when_possible(
    host: str,
    port: int,
    page: _Pages,
    *,
    retry_s: float,
    stop: threading.Event,
    complain: Callable[[str], None],
    rationed: bool = True,
) -> WebServer | None:
    """Try until it works, because the address may belong to an interface that comes later. None if ``stop`` is set before that."""
    complained = False
    while not stop.is_set():
        try:
            return WebServer(host, port, page, rationed=rationed)
        except OSError as error:
            if not complained:
                complain(
                    f"cannot listen on {host}:{port} for metrics: {error.strerror or error}; trying again"
                )
            complained = True
        stop.wait(retry_s)
    return None


def _listen(host: str, port: int, *, dual_stack: bool) -> list[socket.socket]:
    """A socket for all hosts and, at the same port, one for this host. TCP prefers the one with the more specific address."""
    family, *_, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
    listen = partial(
        socket.create_server,
        family=family,
        backlog=_QUEUE,
        dualstack_ipv6=dual_stack and family == socket.AF_INET6,
    )
    listening = [listen(address)]
    if this_host := _THIS_HOST.get(str(address[0])):
        # Only now, so that a port of another program is refused and not shared.
        listening[0].setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        with contextlib.suppress(OSError):  # there is no such address on this host
            listening.append(listen((this_host, listening[0].getsockname()[1]), reuse_port=True))
    return listening


class _Handler(BaseHTTPRequestHandler):
    """Answers a request that has been read already."""

    timeout = _READ_S
    server_version = "kubecarp"
    sys_version = ""

    def __init__(self, connection: socket.socket, request: bytes, page: _Pages) -> None:
        self._request = request
        self._page = page
        super().__init__(connection, ("", 0), None)  # type: ignore[arg-type]

    def setup(self) -> None:
        super().setup()
        self.rfile.close()
        self.rfile = io.BytesIO(self._request)

    def do_GET(self) -> None:
        page = self._page(self.path.partition("?")[0], self.headers.get("Accept", ""))
        self.send_response(page.status)
        self.send_header("Content-Type", page.content_type)
        self.send_header("Content-Length", str(len(page.body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(page.body)

    do_HEAD = do_GET  # noqa: N815  the name http.server calls
    do_OPTIONS = do_GET  # noqa: N815  HAProxy asks like this unless its configuration names a method

    def log_message(self, format: str, *args: Any) -> None:  # noqa: A002
        """A request is no event."""


class _Server:
    """One listening socket. Its clients are first silent, then ready, then served. Each of these tables has the oldest client first."""

    def __init__(self, listening: socket.socket, page: _Pages, *, rationed: bool) -> None:
        listening.setblocking(False)
        self.socket = listening
        self.bound: tuple[str, int] = listening.getsockname()[:2]
        self.silent: dict[socket.socket, tuple[float, bytearray]] = {}
        """When each client connected, and the part of its request that has arrived."""
        self.ready: deque[tuple[socket.socket, bytes]] = deque()
        self._served: dict[socket.socket, float] = {}
        self._lock = threading.Lock()
        """For ``_served``, from which each thread removes its client."""
        self._starts = deque([-_TURN_S] * _CLIENTS, _CLIENTS)
        self._rationed = rationed
        self._page = page

    def step(self, readable: set[int]) -> None:
        """Do what is possible without waiting."""
        now = time.monotonic()
        for connection, (opened, _) in list(self.silent.items()):
            if now - opened > _CONNECTION_S:
                self._drop(connection)
            elif connection.fileno() in readable:
                self._read_untrusted(connection)
        if self.socket.fileno() in readable:
            self._accept(now)
        while self.ready and self._may_start(now) and self._take_place(self.ready[0][0], now):
            self._starts.append(now)
            connection, request = self.ready.popleft()
            try:
                threading.Thread(
                    target=self._answer, args=(connection, request), daemon=True
                ).start()
            except RuntimeError:  # The process has reached its limit of threads.
                self._release(connection)

    def close(self) -> None:
        for connection in (self.socket, *self.silent, *dict(self.ready)):
            connection.close()

    def _may_start(self, now: float) -> bool:
        return not self._rationed or now - self._starts[0] >= _TURN_S

    def _accept(self, now: float) -> None:
        for _ in range(_CLIENTS):
            try:
                connection = self.socket.accept()[0]
            except OSError:
                return
            connection.setblocking(False)
            self.silent[connection] = (now, bytearray())
            if len(self.silent) + len(self.ready) > _WAITING:
                self._drop(next(iter(self.silent)))

    def _read_untrusted(self, connection: socket.socket) -> None:
        _, request = self.silent[connection]
        try:
            data = connection.recv(_REQUEST_BYTES)
        except OSError:
            self._drop(connection)
            return
        request += data
        has_whole_head = b"\n\r\n" in request or b"\n\n" in request
        is_too_long = len(request) > _REQUEST_BYTES  # http.server then answers with an error.
        has_ended_after_a_line = not data and request.endswith(
            b"\n"
        )  # as with `echo GET /healthz | nc`
        if has_whole_head or is_too_long or has_ended_after_a_line:
            del self.silent[connection]
            self.ready.append((connection, bytes(request)))
        elif not data:
            self._drop(connection)

    def _drop(self, connection: socket.socket) -> None:
        del self.silent[connection]
        connection.close()

    def _take_place(self, connection: socket.socket, now: float) -> bool:
        """Whether the client can be served now. If not, we hang up on the slowest one, whose thread then frees its place."""
        with self._lock:
            if len(self._served) < _CLIENTS:
                self._served[connection] = now
                return True
            slowest, since = next(iter(self._served.items()))
            if now - since >= _TURN_S:
                with contextlib.suppress(OSError):
                    slowest.shutdown(socket.SHUT_RDWR)
            return False

    def _answer(self, connection: socket.socket, request: bytes) -> None:
        try:
            with contextlib.suppress(OSError):  # A client that goes away in the middle is no event.
                _Handler(connection, request, self._page)
                connection.shutdown(socket.SHUT_WR)
        finally:
            self._release(connection)

    def _release(self, connection: socket.socket) -> None:
        with self._lock:
            del self._served[connection]
        connection.close()
