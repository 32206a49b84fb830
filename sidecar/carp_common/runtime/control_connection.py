"""A blocking client for the control socket of the sidecar.

The protocol is one JSON object per line over a Unix socket. The command line and the node agent
both use this client. It imports only the standard library, so that neither program loads the
other's dependencies.
"""

import json
import socket
import time
from abc import ABC, abstractmethod
from typing import Any, Self


class ControlConnection(ABC):
    """One connection to the control socket.

    A subclass supplies the exceptions, because each program gives its users different advice.
    ``send_s`` is the timeout for connecting and sending, and the default timeout for a response.
    """

    def __init__(self, path: str, send_s: float, max_line_bytes: int) -> None:
        self._path = path
        self._send_s = send_s
        self._max_line_bytes = max_line_bytes
        self._buffer = bytearray()
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.settimeout(send_s)
        try:
            self._socket.connect(path)
        except (OSError, ValueError) as error:
            self._socket.close()
            raise self._unreachable(error) from error

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()

    def send(self, **fields: Any) -> None:
        """Send a request of ``control_requests.py``. Fields whose value is None are omitted."""
        request = {name: value for name, value in fields.items() if value is not None}
        self._socket.settimeout(self._send_s)
        try:
            self._socket.sendall(json.dumps(request).encode() + b"\n")
        except OSError as error:
            raise self._gone() from error

    def read(self, timeout_s: float) -> dict[str, Any] | None:
        """Return the next JSON object from the sidecar, or None after the timeout."""
        deadline = time.monotonic() + timeout_s
        start = 0
        while (end := self._buffer.find(b"\n", start)) < 0:
            start = len(self._buffer)
            self._socket.settimeout(max(0.001, deadline - time.monotonic()))
            try:
                data = self._socket.recv(65_536)
            except TimeoutError:
                return None
            except OSError as error:
                raise self._gone() from error
            if not data:
                raise self._gone()
            self._buffer += data
            if len(self._buffer) > self._max_line_bytes:
                raise self._bad_line("too long")
        line = bytes(self._buffer[:end])
        del self._buffer[: end + 1]
        return self._parse_line_untrusted(line)

    def ask(self, timeout_s: float | None = None, **fields: Any) -> dict[str, Any]:
        """Send a request and return the whole response, even if it reports an error.

        Do not call this after a ``watch`` request, which subscribes to events, because an event
        would be mistaken for the response.
        """
        if timeout_s is None:
            timeout_s = self._send_s
        self.send(**fields)
        response = self.read(timeout_s)
        if response is None:
            raise self._gone(f"the sidecar did not answer within {timeout_s:g} s")
        return response

    def _parse_line_untrusted(self, line: bytes) -> dict[str, Any]:
        try:
            document = json.loads(line)
        except (ValueError, RecursionError) as error:
            raise self._bad_line("not JSON") from error
        if not isinstance(document, dict):
            raise self._bad_line("not an object")
        return document

    @abstractmethod
    def _unreachable(self, error: OSError | ValueError) -> Exception:
        """Return the exception for a connection attempt that failed."""

    @abstractmethod
    def _gone(self, silence: str = "") -> Exception:
        """Return the exception for a connection that broke or timed out.

        ``silence`` is the message for a timeout, and is empty if the connection broke.
        """

    @abstractmethod
    def _bad_line(self, fault: str, /) -> Exception:
        """Return the exception for a malformed line. ``fault`` is, for example, "not JSON"."""
