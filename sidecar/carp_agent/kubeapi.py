"""A small HTTPS client for the Kubernetes API: one connection, used by one thread.

It reads the token for every request and the CA for every connection, so both can be replaced at any time. Every wait has a limit, and so
has everything that is read.
"""

__all__ = ["REQUEST_TIMEOUT_S", "ApiHealth", "Connection", "Server"]

import contextlib
import json
import os
import re
import socket
import ssl
import threading
import time
from collections.abc import Iterator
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
from carp_common.logs import Log
from carp_common.user_files import MB, BadFile, read_text

REQUEST_TIMEOUT_S = 10.0
"""Seconds for one request and its answer; an API server that is well takes milliseconds."""
_CONNECT_TIMEOUT_S = 5.0
"""Seconds for a connection and its handshake."""
_EARLY_CONNECTS_S = (0.25, 0.25, 0.5, 0.5, 1.0)
"""The limits of the first attempts to connect. The last attempt gets the rest of the time."""
_MAX_IDLE_S = 60.0
"""Seconds after which a kept connection is not trusted any more: servers and balancers drop idle ones after 90 s and more."""
_MAX_BYTES = 4 * 1024 * 1024
"""Of an answer, or of a line of a watch. etcd holds at most 1.5 MB of an object."""
_MAX_FILE_BYTES = 8 * MB
"""Of a token or a CA file."""
_READ_BYTES = 65_536
_KEEPALIVE_IDLE_S, _KEEPALIVE_EVERY_S = 15, 5
"""A server whose host died is noticed within 20 s, however long a watch is silent."""
_UNACKNOWLEDGED_MS = 2000
"""Even the kernel of a busy server acknowledges at once. The report of a dead node must not wait for an API server that died with it."""
_TOKEN = re.compile(r"[\x21-\x7e]+")
_SERVER = re.compile(
    r"https://(\[[0-9a-fA-F:.]+\]|[A-Za-z0-9][-A-Za-z0-9._]*)(?::(\d{1,5}))?(/[^\s?#]*)?"
)
_RETRY_AFTER = re.compile(r"\d{1,4}")
_MAX_SAID_CHARS = 300
_CLOSED = "the connection was closed in the middle of an answer"


class Server:
    """Where the API server is, and the files with the CA and the token."""

    def __init__(self, url: str, *, token_file: str, ca_file: str) -> None:
        found = _SERVER.fullmatch(url)
        if not found or int(found[2] or 443) > 65_535:
            raise UsageError(
                f"{url!r} is not an address of an API server; write it as https://HOST:PORT"
            )
        self.host = found[1].strip("[]")
        self.port = int(found[2] or 443)
        self.host_header = f"{found[1]}:{self.port}"
        self.prefix = (found[3] or "").rstrip("/")
        self._token_file = token_file
        self._ca_file = ca_file
        self._ca_state: tuple[int, ...] = ()
        self._context: ssl.SSLContext | None = None
        self._lock = threading.Lock()

    def token(self) -> str:
        """The token as it is now. Raises ApiError."""
        text = _read(self._token_file).strip()
        if not _TOKEN.fullmatch(text):
            raise ApiError(f"{self._token_file} holds no token")
        return text

    def context(self) -> ssl.SSLContext:
        """TLS that accepts the CA file as it is now. Raises ApiError."""
        with self._lock:
            try:
                found = os.stat(self._ca_file)
                state = (found.st_ino, found.st_size, found.st_mtime_ns)
                if self._context is None or state != self._ca_state:
                    self._context, self._ca_state = _trusting(self._ca_file), state
            except OSError as error:
                raise ApiError(
                    f"the CA file {self._ca_file} cannot be used: {error.strerror or error}"
                ) from error
            return self._context


def _trusting(ca_file: str) -> ssl.SSLContext:
    """Accepts what kubectl accepts: any certificate of the file is an anchor, and so are old CAs without key identifiers.

    Not ``ssl.create_default_context``: from Python 3.13 on it refuses the CAs of many clusters (VERIFY_X509_STRICT).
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
        raise ApiError(f"{path} {error.sentence}") from error


class ApiHealth:
    """Whether the API server answers: counts requests, and logs an outage once when it begins and once when it ends."""

    def __init__(self, log: Log | None) -> None:
        self._log = log
        self._lock = threading.Lock()
        self._out_since: float | None = None
        self._requests: dict[tuple[str, int], int] = {}
        self.last: float | None = None
        """Monotonic time of the last answer."""

    def counts(self) -> dict[tuple[str, int], int]:
        """Requests by verb and HTTP status; 0: no answer."""
        with self._lock:
            return dict(self._requests)

    def note(self, verb: str, status: int, why: str = "") -> None:
        """One request has ended. Without an answer, or with one that says the server cannot work, an outage begins."""
        now = time.monotonic()
        out = status in {0, 401, 429} or status >= 500
        with self._lock:
            self._requests[verb, status] = self._requests.get((verb, status), 0) + 1
            began = self._out_since
            if not out:
                self.last = now
                self._out_since = None
            elif began is None:
                self._out_since = now
        if self._log is None:
            return
        if out and began is None:
            self._log.warning(f"the API server cannot be used: {why}; what runs goes on without it")
        elif not out and began is not None:
            self._log.info(
                f"the API server answers again, after {now - began:.1f} s",
                outage_s=round(now - began, 1),
            )


class Connection:
    """One kept connection for requests one after the other. Its methods raise ApiError and nothing else."""

    def __init__(self, server: Server, contact: ApiHealth, user_agent: str) -> None:
        self._server = server
        self._contact = contact
        self._user_agent = user_agent
        self._http: HTTPSConnection | None = None
        self._socket: socket.socket | None = None
        """That of ``_http``, which forgets it when the server announces the end of the connection."""
        self._used_at = 0.0

    def close(self) -> None:
        """Hang up; the next request connects again."""
        if self._http is not None:
            self._http.close()
        self._http = self._socket = None

    def request(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        media_type: str = "",
        accept: str = "application/json",
    ) -> bytes:
        """Ask, and give the body of the answer."""
        deadline = time.monotonic() + REQUEST_TIMEOUT_S
        content = None if body is None else json.dumps(body, separators=(",", ":")).encode()
        with _Counted(self._contact, method.lower()) as counted:
            response = self._begin(method, path, content, media_type, accept, deadline)
            data = self._read(response, deadline)
            counted.status = response.status
            self._finish(response)
            if not 200 <= response.status < 300:
                raise _refusal(response, data)
        return data

    def stream(self, path: str, *, silence_s: float) -> Iterator[bytes]:
        """Ask for a stream, and yield its lines as they come, until the server ends it. Silence for longer is an error."""
        deadline = time.monotonic() + REQUEST_TIMEOUT_S
        with _Counted(self._contact, "watch") as counted:
            response = self._begin("GET", path, None, "", "application/json", deadline)
            counted.status = response.status
            if response.status != 200:
                data = self._read(response, deadline)
                self._finish(response)
                raise _refusal(response, data)
        return self._lines(response, silence_s)

    def _lines(self, response: HTTPResponse, silence_s: float) -> Iterator[bytes]:
        # Not ``readline``: it takes a connection that breaks for the end of the answer.
        rest = b""
        while True:
            self._wait_at_most(silence_s)
            try:
                data = response.read1(_READ_BYTES)
            except (OSError, HTTPException) as error:
                raise self._broken(_phrase(error)) from error
            if not data:
                break
            *lines, rest = (rest + data).split(b"\n")
            yield from lines
            if len(rest) > _MAX_BYTES:
                raise self._broken("a line of the watch is too long", ResponseTooLarge)
        self._finish(response)

    def _read(self, response: HTTPResponse, deadline: float) -> bytes:
        """The body, in time."""
        data = bytearray()
        try:
            while block := response.read1(_READ_BYTES):
                data += block
                if len(data) > _MAX_BYTES:
                    raise self._broken("the answer is too long", ResponseTooLarge)
                self._wait_at_most(deadline - time.monotonic())
        except (OSError, HTTPException) as error:
            raise self._broken(_phrase(error)) from error
        if response.length:
            raise self._broken(_CLOSED)
        response.read()  # nothing is left, and now the connection can take another request
        return bytes(data)

    def _wait_at_most(self, seconds: float) -> None:
        if seconds <= 0:
            raise TimeoutError
        if self._socket is not None:
            self._socket.settimeout(seconds)

    def _begin(
        self,
        method: str,
        path: str,
        content: bytes | None,
        media_type: str,
        accept: str,
        deadline: float,
    ) -> HTTPResponse:
        """Send a request and read the head of its answer; once more on a new connection if a kept one proves dead."""
        headers = {
            "Authorization": f"Bearer {self._server.token()}",
            "Accept": accept,
            "User-Agent": self._user_agent,
        }
        if content is not None:
            headers["Content-Type"] = media_type
        if self._http is not None and time.monotonic() - self._used_at < _MAX_IDLE_S:
            with contextlib.suppress(
                OSError, HTTPException
            ):  # The server has closed it meanwhile, or its host has died.
                return self._exchange(self._http, method, path, content, headers, deadline)
        self.close()
        self._http = self._connect(deadline)
        try:
            return self._exchange(self._http, method, path, content, headers, deadline)
        except (OSError, HTTPException) as error:
            raise self._broken(_phrase(error)) from error

    def _connect(self, deadline: float) -> HTTPSConnection:
        server = self._server
        context = server.context()
        try:
            with _open_socket(
                server, min(deadline, time.monotonic() + _CONNECT_TIMEOUT_S)
            ) as plain:
                self._socket = context.wrap_socket(plain, server_hostname=server.host)
        except OSError as error:
            raise ApiError(
                f"no connection to {server.host_header}: {_phrase(error)}", unreachable=True
            ) from error
        connection = HTTPSConnection(server.host, server.port, context=context)
        connection.auto_open = 0  # or it would connect again without a limit
        connection.sock = self._socket
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _KEEPALIVE_IDLE_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _KEEPALIVE_EVERY_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, _UNACKNOWLEDGED_MS)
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
        self._wait_at_most(deadline - time.monotonic())
        connection.request(method, self._server.prefix + path, body=content, headers=headers)
        return connection.getresponse()

    def _finish(self, response: HTTPResponse) -> None:
        """Keep the connection for the next request if it can take one."""
        self._used_at = time.monotonic()
        if not response.isclosed() or response.will_close:
            self.close()

    def _broken(self, why: str, kind: type[ApiError] = ApiError) -> ApiError:
        self.close()
        return kind(f"{self._server.host_header}: {why}")


def _open_socket(server: Server, deadline: float) -> socket.socket:
    """A TCP connection whose timeout is the time left. Raises OSError.

    The ClusterIP leads each connection to a random API server, also to a dead one. A repeated SYN
    goes to the same server, so we soon try a new connection instead.
    """

    def left_s() -> float:
        return max(0.001, deadline - time.monotonic())

    address = (server.host, server.port)
    for limit_s in _EARLY_CONNECTS_S:
        with contextlib.suppress(TimeoutError):
            opened = socket.create_connection(address, min(limit_s, left_s()))
            break
    else:
        opened = socket.create_connection(address, left_s())
    opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    opened.settimeout(left_s())
    return opened


class _Counted:
    """Note how a request ended. A refusal is an answer too, unless the server is down."""

    def __init__(self, contact: ApiHealth, verb: str) -> None:
        self._contact = contact
        self._verb = verb
        self.status = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        if error is None or isinstance(error, ApiError):
            self._contact.note(self._verb, self.status, str(error or ""))


def _refusal(answer: HTTPResponse, body: bytes) -> ApiError:
    """What the server said, as one sentence; the body of a refusal is a Status object."""
    after = answer.headers.get("Retry-After", "")
    retry_after_s = float(after) if _RETRY_AFTER.fullmatch(after) else 0.0
    said = _message_untrusted(body)
    return ApiError(
        f"HTTP status {answer.status}{f': {said}' if said else ''}",
        status=answer.status,
        retry_after_s=retry_after_s,
    )


def _message_untrusted(body: bytes) -> str:
    try:
        document: Any = json.loads(body)
        said = document["message"]
    except (ValueError, RecursionError, TypeError, KeyError):
        return ""
    text = said if isinstance(said, str) else ""
    return "".join(char if char.isprintable() else " " for char in text[:_MAX_SAID_CHARS]).strip()


def _phrase(error: Exception) -> str:
    """``Connection refused`` and its like, without numbers of files and lines."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not trusted: {error.verify_message}"
    if isinstance(error, TimeoutError):
        return "no answer in time"
    if isinstance(error, (RemoteDisconnected, IncompleteRead, NotConnected)):
        return _CLOSED
    if isinstance(error, HTTPException):
        return "the answer is not HTTP"
    has_own_numbers = isinstance(
        error, (ssl.SSLError, socket.gaierror)
    )  # Their errno is not one of the system.
    if isinstance(error, OSError) and error.errno and not has_own_numbers:
        return os.strerror(error.errno)
    # An SSLError has its short form in ``reason``, and a place in the source in ``strerror``. An error of the resolver has only that.
    said = str(getattr(error, "reason", None) or getattr(error, "strerror", None) or error)
    return said[:_MAX_SAID_CHARS] or type(error).__name__
