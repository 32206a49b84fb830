"""A small HTTPS client for the Kubernetes API, built on the standard library.

The agent runs on every node, so it avoids large dependencies. This client reads the token for every
request and checks the CA file for every connection, so both can be rotated at any time. Every wait
has a timeout, and every response has a size limit.
"""

import contextlib
import json
import os
import random
import re
import socket
import ssl
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from http.client import (
    HTTPException,
    HTTPResponse,
    HTTPSConnection,
    IncompleteRead,
    NotConnected,
    RemoteDisconnected,
)
from typing import Any, Self

from carp_agent.errors import ApiError, ResponseTooLarge, UsageError
from carp_common.runtime.logs import Log
from carp_common.runtime.user_files import MB, BadFile, read_text

REQUEST_TIMEOUT_S = 10.0
"""The timeout for a request and its response. A healthy API server takes milliseconds."""
_CONNECT_TIMEOUT_S = 5.0
"""The timeout for the TCP connection and the TLS handshake together."""
_EARLY_CONNECT_TIMEOUTS_S = (0.25, 0.25, 0.5, 0.5, 1.0)
"""The timeouts of the first attempts to connect. The last attempt gets the remaining time."""
_CLUSTER_IP_TIMEOUT_S = 2.0
"""How long we try the ClusterIP if we also know the API servers' own addresses."""
_MAX_IDLE_S = 60.0
"""The longest idle time before reuse. Servers and load balancers drop a connection from 90 s on."""
_MAX_BYTES = 4 * 1024 * 1024
"""The limit for a response or a watch event. etcd stores at most 1.5 MB for an object."""
_MAX_FILE_BYTES = 8 * MB
"""The limit for the token file and the CA file."""
_READ_BYTES = 65_536
_KEEPALIVE_IDLE_S = 15
_KEEPALIVE_EVERY_S = 5
"""With TCP keepalive, we notice a dead server within 20 s, even on an idle watch."""
_TCP_USER_TIMEOUT_MS = 2000
"""How long sent data may stay unacknowledged.

Even the kernel of a busy server acknowledges at once. The timeout is short because a report about a
dead node must not wait for an API server that died with that node.
"""
_BUSY_GRACE_S = 5.0
"""How long we do not warn of the status 429. A server sends it while it loads a new CRD."""
_TOKEN = re.compile(r"[\x21-\x7e]+")
_SERVER = re.compile(
    r"https://(\[[0-9a-fA-F:.]+\]|[A-Za-z0-9][-A-Za-z0-9._]*)(?::(\d{1,5}))?(/[^\s?#]*)?"
)
_RETRY_AFTER = re.compile(r"\d{1,4}")
_MAX_MESSAGE_CHARS = 300
_CLOSED = "the connection was closed in the middle of an answer"


class Server:
    """The URL of the API server and the credentials for it. Raises UsageError for a bad URL."""

    def __init__(self, url: str, *, token_file: str, ca_file: str) -> None:
        match = _SERVER.fullmatch(url)
        if not match or int(match[2] or 443) > 65_535:
            raise UsageError(
                f"{url!r} is not an address of an API server; write it as https://HOST:PORT"
            )
        self.host = match[1].strip("[]")
        self.port = int(match[2] or 443)
        self.host_header = f"{match[1]}:{self.port}"
        self.prefix = (match[3] or "").rstrip("/")
        self.behind_service: Mapping[tuple[str, int], Sequence[tuple[str, int]]] = {}
        """The API servers behind each ClusterIP and port of the Service ``kubernetes``."""
        self._token_file = token_file
        self._ca_file = ca_file
        self._ca_signature: tuple[int, ...] = ()
        self._context: ssl.SSLContext | None = None
        self._lock = threading.Lock()

    def token(self) -> str:
        """Read the current bearer token. Raises ApiError."""
        text = _read(self._token_file).strip()
        if not _TOKEN.fullmatch(text):
            raise ApiError(f"{self._token_file} holds no token")
        return text

    def context(self) -> ssl.SSLContext:
        """Return a TLS context that trusts the current content of the CA file. Raises ApiError."""
        with self._lock:
            try:
                stat = os.stat(self._ca_file)
                signature = (stat.st_ino, stat.st_size, stat.st_mtime_ns)
                if self._context is None or signature != self._ca_signature:
                    self._context = _tls_context(self._ca_file)
                    self._ca_signature = signature
            except OSError as error:
                raise ApiError(
                    f"the CA file {self._ca_file} cannot be used: {error.strerror or error}"
                ) from error
            return self._context


def _tls_context(ca_file: str) -> ssl.SSLContext:
    """Create a TLS context that accepts the same certificates as kubectl.

    Any certificate in the file is a trust anchor, including old CAs without key identifiers.
    ``ssl.create_default_context`` would reject the CAs of many clusters from Python 3.13 on,
    because it sets VERIFY_X509_STRICT.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    # ssl takes only ASCII, and the comments of a bundle may have accents.
    context.load_verify_locations(cadata=_read(ca_file).encode("ascii", "ignore").decode() + "\n")
    return context


def _read(path: str) -> str:
    try:
        return read_text(path, _MAX_FILE_BYTES)
    except BadFile as error:
        raise ApiError(f"{path} {error.message}") from error


class ApiHealth:
    """Tracks whether the API server responds, across all connections that share this object.

    It counts requests for the metrics. If it has a ``log``, it logs the start and the end of each
    outage.
    """

    def __init__(self, log: Log | None) -> None:
        self._log = log
        self._lock = threading.Lock()
        self._outage_since: float | None = None
        self._has_warned = False
        self._requests: dict[tuple[str, int], int] = {}
        self.last: float | None = None
        """The monotonic time of the last response from a working server."""

    def counts(self) -> dict[tuple[str, int], int]:
        """Return the number of requests by verb and HTTP status. Status 0 means no response."""
        with self._lock:
            return dict(self._requests)

    def note(self, verb: str, status: int, why: str = "") -> None:
        """Record a finished request.

        ``why`` is its error message, if it failed.

        An outage begins when there is no response, or when the status shows that the server cannot
        serve any of our requests.
        """
        now = time.monotonic()
        is_outage = status in {0, 401, 429} or status >= 500
        with self._lock:
            self._requests[verb, status] = self._requests.get((verb, status), 0) + 1
            outage_since = now if self._outage_since is None else self._outage_since
            had_warned = self._has_warned
            is_in_grace = status == 429 and now - outage_since < _BUSY_GRACE_S
            must_warn = is_outage and not (had_warned or is_in_grace)
            self._has_warned = is_outage and (had_warned or must_warn)
            self._outage_since = outage_since if is_outage else None
            if not is_outage:
                self.last = now
        if self._log is None:
            return
        if must_warn:
            # No report can show the outage while it lasts, and afterwards none has to.
            self._log.warning(
                f"the API server cannot be used: {why}; what runs goes on without it",
                event="api-outage",
            )
        elif had_warned and not is_outage:
            self._log.info(
                f"the API server answers again, after {now - outage_since:.1f} s",
                outage_s=round(now - outage_since, 1),
            )


class ApiConnection:
    """A persistent connection to the API server, for use by one thread.

    Its methods raise only ApiError.
    """

    def __init__(self, server: Server, contact: ApiHealth, user_agent: str) -> None:
        self._server = server
        self._api_health = contact
        self._user_agent = user_agent
        self._http: HTTPSConnection | None = None
        self._socket: socket.socket | None = None
        """The socket of ``_http``.

        We keep it, because ``_http`` drops it on "Connection: close".
        """
        self._last_used_at = 0.0

    def close(self) -> None:
        """Close the connection. The next request opens a new one."""
        if self._http is not None:
            self._http.close()
        self._http = self._socket = None

    def interrupt(self) -> None:
        """Make the request that another thread waits for fail."""
        if (connected := self._socket) is not None:
            with contextlib.suppress(OSError):
                # The method of a TLS socket would also discard the state that the reader uses.
                socket.socket.shutdown(connected, socket.SHUT_RDWR)

    def request(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        media_type: str = "",
        accept: str = "application/json",
    ) -> bytes:
        """Send a request with an optional JSON ``body``, and return the body of the response."""
        deadline = time.monotonic() + REQUEST_TIMEOUT_S
        content = None if body is None else json.dumps(body, separators=(",", ":")).encode()
        with _RequestRecorder(self._api_health, method.lower()) as recorder:
            response = self._send(method, path, content, media_type, accept, deadline)
            data = self._read(response, deadline)
            recorder.status = response.status
            self._finish(response)
            if not 200 <= response.status < 300:
                raise _error_from_response(response, data)
        return data

    def stream(self, path: str, *, silence_s: float) -> Iterator[bytes]:
        """Open a watch, and return an iterator over its lines.

        The iterator ends when the server ends the watch. It raises ApiError if nothing arrives for
        ``silence_s`` seconds.
        """
        deadline = time.monotonic() + REQUEST_TIMEOUT_S
        with _RequestRecorder(self._api_health, "watch") as recorder:
            response = self._send("GET", path, None, "", "application/json", deadline)
            recorder.status = response.status
            if response.status != 200:
                data = self._read(response, deadline)
                self._finish(response)
                raise _error_from_response(response, data)
        return self._lines(response, silence_s)

    def _lines(self, response: HTTPResponse, silence_s: float) -> Iterator[bytes]:
        # ``readline`` would mistake a broken connection for the regular end of the response.
        partial_line = b""
        while True:
            self._set_timeout(silence_s)
            try:
                data = response.read1(_READ_BYTES)
            except (OSError, HTTPException) as error:
                raise self._abort(_describe_error(error)) from error
            if not data:
                break
            *lines, partial_line = (partial_line + data).split(b"\n")
            yield from lines
            if len(partial_line) > _MAX_BYTES:
                raise self._abort("a line of the watch is too long", ResponseTooLarge)
        self._finish(response)

    def _read(self, response: HTTPResponse, deadline: float) -> bytes:
        """Read the whole body before ``deadline``."""
        data = bytearray()
        try:
            while block := response.read1(_READ_BYTES):
                data += block
                if len(data) > _MAX_BYTES:
                    raise self._abort("the answer is too long", ResponseTooLarge)
                self._set_timeout(deadline - time.monotonic())
        except (OSError, HTTPException) as error:
            raise self._abort(_describe_error(error)) from error
        if response.length:
            raise self._abort(_CLOSED)
        # No data is left, but this call makes the connection ready for the next request.
        response.read()
        return bytes(data)

    def _set_timeout(self, seconds: float) -> None:
        if seconds <= 0:
            raise TimeoutError
        if self._socket is not None:
            self._socket.settimeout(seconds)

    def _send(
        self,
        method: str,
        path: str,
        content: bytes | None,
        media_type: str,
        accept: str,
        deadline: float,
    ) -> HTTPResponse:
        """Send a request and read the response headers.

        Reconnects once if the connection is dead.
        """
        headers = {
            "Authorization": f"Bearer {self._server.token()}",
            "Accept": accept,
            "User-Agent": self._user_agent,
        }
        if content is not None:
            headers["Content-Type"] = media_type
        if self._http is not None and time.monotonic() - self._last_used_at < _MAX_IDLE_S:
            # The server may have closed the idle connection, or its host may have died.
            with contextlib.suppress(OSError, HTTPException):
                return self._exchange(self._http, method, path, content, headers, deadline)
        self.close()
        self._http = self._connect(deadline)
        try:
            return self._exchange(self._http, method, path, content, headers, deadline)
        except (OSError, HTTPException) as error:
            raise self._abort(_describe_error(error)) from error

    def _connect(self, deadline: float) -> HTTPSConnection:
        server = self._server
        context = server.context()
        connect_deadline = min(deadline, time.monotonic() + _CONNECT_TIMEOUT_S)
        try:
            with _open_socket(server, connect_deadline) as plain:
                self._socket = context.wrap_socket(plain, server_hostname=server.host)
        except OSError as error:
            raise ApiError(
                f"no connection to {server.host_header}: {_describe_error(error)}", unreachable=True
            ) from error
        connection = HTTPSConnection(server.host, server.port, context=context)
        # Otherwise http.client would reconnect by itself, without a timeout.
        connection.auto_open = 0
        connection.sock = self._socket
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _KEEPALIVE_IDLE_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _KEEPALIVE_EVERY_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, _TCP_USER_TIMEOUT_MS)
        return connection

    def _exchange(
        self,
        connection: HTTPSConnection,
        method: str,
        path: str,
        content: bytes | None,
        headers: dict[str, str],
        deadline: float,
    ) -> HTTPResponse:
        self._set_timeout(deadline - time.monotonic())
        connection.request(method, self._server.prefix + path, body=content, headers=headers)
        return connection.getresponse()

    def _finish(self, response: HTTPResponse) -> None:
        """Keep the connection for the next request if it is reusable, and close it otherwise."""
        self._last_used_at = time.monotonic()
        if not response.isclosed() or response.will_close:
            self.close()

    def _abort(self, reason: str, kind: type[ApiError] = ApiError) -> ApiError:
        """Close the connection, and return the error for the caller to raise."""
        self.close()
        return kind(f"{self._server.host_header}: {reason}")


def _open_socket(server: Server, deadline: float) -> socket.socket:
    """Open a TCP connection, with the time left until ``deadline`` as its timeout.

    A node without the rules of kube-proxy does not reach the ClusterIP. It has to report just that,
    so we then connect to an API server directly. Raises OSError.
    """
    address = server.host, server.port
    own_addresses = server.behind_service.get(address)
    if not own_addresses:
        return _connect_to(address, deadline)
    try:
        tcp = _connect_to(address, min(deadline, time.monotonic() + _CLUSTER_IP_TIMEOUT_S))
    except OSError:
        return _connect_to(random.choice(own_addresses), deadline)  # noqa: S311
    tcp.settimeout(max(0.001, deadline - time.monotonic()))
    return tcp


def _connect_to(address: tuple[str, int], deadline: float) -> socket.socket:
    """Connect to one address before ``deadline``. Raises OSError.

    The ClusterIP of the Service ``kubernetes`` sends each connection to a random API server, which
    may be dead. A retransmitted SYN goes to the same server, so we give up early and try a new
    connection instead.
    """

    def remaining_s() -> float:
        return max(0.001, deadline - time.monotonic())

    for timeout_s in _EARLY_CONNECT_TIMEOUTS_S:
        with contextlib.suppress(TimeoutError):
            tcp = socket.create_connection(address, min(timeout_s, remaining_s()))
            break
    else:
        tcp = socket.create_connection(address, remaining_s())
    tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    tcp.settimeout(remaining_s())
    return tcp


class _RequestRecorder:
    """A context manager that reports the result of one request to ``ApiHealth``."""

    def __init__(self, api_health: ApiHealth, verb: str) -> None:
        self._api_health = api_health
        self._verb = verb
        self.status = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        if error is None or isinstance(error, ApiError):
            self._api_health.note(self._verb, self.status, str(error or ""))


def _error_from_response(response: HTTPResponse, body: bytes) -> ApiError:
    """Build the error for a failed request, whose body is a Kubernetes Status object."""
    retry_after = response.headers.get("Retry-After", "")
    retry_after_s = float(retry_after) if _RETRY_AFTER.fullmatch(retry_after) else 0.0
    message = f"HTTP status {response.status}"
    if detail := _message_untrusted(body):
        message += f": {detail}"
    return ApiError(message, status=response.status, retry_after_s=retry_after_s)


def _message_untrusted(body: bytes) -> str:
    """Return the printable message of a Status object, or an empty string if it has none."""
    try:
        document: Any = json.loads(body)
        message = document["message"]
    except (ValueError, RecursionError, TypeError, KeyError):
        return ""
    text = message if isinstance(message, str) else ""
    return "".join(
        char if char.isprintable() else " " for char in text[:_MAX_MESSAGE_CHARS]
    ).strip()


def _describe_error(error: Exception) -> str:
    """Describe a network error in words such as "Connection refused", without internals."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not trusted: {error.verify_message}"
    if isinstance(error, TimeoutError):
        return "no answer in time"
    if isinstance(error, (RemoteDisconnected, IncompleteRead, NotConnected)):
        return _CLOSED
    if isinstance(error, HTTPException):
        return "the answer is not HTTP"
    # The errno of these exceptions is not an error number of the operating system.
    has_own_error_codes = isinstance(error, (ssl.SSLError, socket.gaierror))
    if isinstance(error, OSError) and error.errno and not has_own_error_codes:
        return os.strerror(error.errno)
    # An SSLError has a short text in ``reason``, while its ``strerror`` includes a position in C
    # source code. A resolver error has only ``strerror``.
    message = str(getattr(error, "reason", None) or getattr(error, "strerror", None) or error)
    return message[:_MAX_MESSAGE_CHARS] or type(error).__name__
