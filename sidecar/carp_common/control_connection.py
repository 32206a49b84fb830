"""The client's end of the control socket, for the commands and for the agent. It needs only the standard library."""

__all__ = ["Connection"]

import json
import socket
import time
from abc import ABC, abstractmethod
from typing import Any, Self


class Connection(ABC):
    """One blocking connection. Each program supplies the exceptions, because its users need other advice."""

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
        """Send a request; fields of None are left out."""
        request = {name: value for name, value in fields.items() if value is not None}
        self._socket.settimeout(self._send_s)
        try:
            self._socket.sendall(json.dumps(request).encode() + b"\n")
        except OSError as error:
            raise self._gone() from error

    def read(self, timeout_s: float) -> dict[str, Any] | None:
        """The next line, or None if none comes in time."""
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
        """The whole answer to a request, refusals too, on a connection that does not watch."""
        if timeout_s is None:
            timeout_s = self._send_s
        self.send(**fields)
        answer = self.read(timeout_s)
        if answer is None:
            raise self._gone(f"the sidecar did not answer within {timeout_s:g} s")
        return answer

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
        """No connection was made."""

    @abstractmethod
    def _gone(self, silence: str = "") -> Exception:
        """The connection broke, or ``silence`` says for how long no answer came."""

    @abstractmethod
    def _bad_line(self, fault: str, /) -> Exception:
        """The other end sent a line that no sidecar sends."""
