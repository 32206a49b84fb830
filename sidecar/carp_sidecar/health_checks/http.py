"""Builds the request of an HTTP health check, and parses the status of the response, without IO.

People copy their health checks from the probes of their pods. So this module follows the kubelet: a
server that passes the kubelet's probe should pass our check.
"""

import re
from collections.abc import Container
from functools import lru_cache

from carp_protocol.errors import BadPacket
from carp_protocol.settings.config import HttpGet

_STATUS_LINE_BYTES = 8192
"""The status code has to be within this many bytes. The rest of a longer line is ignored."""
_MAX_INTERIM_RESPONSES = 1000
"""The maximum number of 1xx responses before the final one.

Without a limit, a server that sends endless 1xx responses would keep the event loop busy, and
the CARP adverts would be late.
"""
_SWITCHING_PROTOCOLS = 101
"""The only 1xx status that is final."""
_ILLEGAL_IN_PATH = r"[^A-Za-z0-9._~!$&'()*+,;=:@/\[\]%-]|%(?![0-9A-Fa-f]{2})"
"""Matches the characters of a path that need escaping.

This follows RFC 3986, except that the kubelet and browsers do not escape square brackets.
"""
_ILLEGAL_IN_QUERY = r"[^!-~]"
"""Matches the characters of a query that need escaping. The kubelet escapes no printable ones."""


@lru_cache(maxsize=256)
def request(action: HttpGet) -> bytes:
    """Return the complete HTTP request. Configured headers replace the default ones."""
    headers = [("Host", _host_header(action))]
    configured = [(name, value.strip(" \t")) for name, value in action.headers]
    configured_names = {name.lower() for name, _ in configured}
    defaults = [("User-Agent", "kubecarp-probe"), ("Accept", "*/*"), ("Connection", "close")]
    headers += [(name, value) for name, value in defaults if name.lower() not in configured_names]
    for name, value in configured:
        if _is_sent(name.lower(), value, {earlier.lower() for earlier, _ in headers}):
            headers.append((name, value))
    lines = [
        f"GET {_target(action.path)} HTTP/1.1",
        *(f"{name}: {value}" for name, value in headers),
        "",
        "",
    ]
    return "\r\n".join(lines).encode("utf-8", "replace")


def _is_sent(name: str, value: str, already_sent: Container[str]) -> bool:
    if name in ("host", "user-agent") and name in already_sent:
        return False
    if name in ("accept", "user-agent", "connection"):
        return bool(value)  # An empty value only removes the default.
    announces_body = name == "transfer-encoding" or (name == "content-length" and value != "0")
    return not announces_body  # The server would wait for a body that we do not send.


def _target(configured: str) -> str:
    """Return the path and query, percent-encoded where necessary and without a fragment."""
    without_fragment = configured.partition("#")[0]
    path, question_mark, query = without_fragment.partition("?")
    return (
        re.sub(_ILLEGAL_IN_PATH, _escape, path)
        + question_mark
        + re.sub(_ILLEGAL_IN_QUERY, _escape, query)
    )


def _escape(illegal: re.Match[str]) -> str:
    return "".join(f"%{byte:02X}" for byte in illegal[0].encode("utf-8", "replace"))


def _host_header(action: HttpGet) -> str:
    """Return the first configured Host header, or else the host and port.

    The result is ASCII, and has no zone in an IPv6 address.
    """
    configured = next(
        (value.strip() for name, value in action.headers if name.lower() == "host"), ""
    )
    host = f"[{action.host}]" if ":" in action.host else action.host
    header = configured or f"{host}:{action.port}"
    if header.startswith("["):
        return re.sub(r"%[^\]]*", "", header)
    name, colon, port = header.partition(":")
    return header if name.isascii() else name.encode("idna").decode() + colon + port


def server_name(action: HttpGet) -> str:
    """Return the name for TLS SNI: the configured one, or else the Host header without its port.

    Python sends no SNI if the result is an IP address. Raises UnicodeError for an invalid name.
    """
    if action.server_name:
        return action.server_name
    header = _host_header(action)
    name = header[1:].partition("]")[0] if header.startswith("[") else header.partition(":")[0]
    name.encode("idna")  # Fail now. asyncio would fail after connecting, and leak the connection.
    # RFC 6066 forbids a trailing dot, and Go servers abort the handshake if there is one.
    return name.removesuffix(".") or action.host


class StatusParser:
    """An incremental parser that finds the status code in an HTTP response.

    It skips interim responses such as 103 Early Hints (RFC 9110, section 15.2).
    """

    def __init__(self, passing: Container[int]) -> None:
        """``passing`` are the statuses that pass the check. They are never skipped as interim."""
        self._passing = passing
        self._buffer = bytearray()
        self._is_skipping = False
        self._interim_responses = 0

    def feed_untrusted(self, data: bytes) -> int | None:
        """Parse more bytes. Return the status code, or None if the parser needs more data.

        Empty ``data`` means that the connection was closed. Raises BadPacket.
        """
        if not data and self._interim_responses:
            raise BadPacket("not-http", "the connection was closed before the final HTTP status")
        if not data:
            raise BadPacket("not-http", "the answer is not HTTP")
        self._buffer += data
        # Each iteration reads one status line, because the data may hold several responses.
        while True:
            if self._is_skipping and not self._skip_interim_response():
                return None
            line, newline, _ = self._buffer[:_STATUS_LINE_BYTES].partition(b"\n")
            has_enough = bool(newline) or len(line) >= _STATUS_LINE_BYTES
            if not has_enough:
                return None
            status = _parse_status_line_untrusted(bytes(line))
            is_interim = 100 <= status < 200 and status != _SWITCHING_PROTOCOLS
            if not is_interim or status in self._passing:
                return status
            # The headers of the interim response come before the next status line.
            self._is_skipping = True
            self._interim_responses += 1
            if self._interim_responses > _MAX_INTERIM_RESPONSES:
                raise BadPacket(
                    "not-http",
                    f"more than {_MAX_INTERIM_RESPONSES} interim answers (1xx), and no final one",
                )

    def _skip_interim_response(self) -> bool:
        """Discard everything up to the next empty line. Return whether that line has arrived."""
        end = re.search(rb"\n\r?\n", self._buffer)
        if end is None:
            del self._buffer[:-2]  # The last two bytes may be the beginning of the empty line.
            return False
        del self._buffer[: end.end()]
        self._is_skipping = False
        return True


def _parse_status_line_untrusted(line: bytes) -> int:
    """Return the status code of a line like ``HTTP/1.1 200 OK``.

    Like the kubelet, we accept other versions too, such as ``HTTP/2.0``.
    """
    parts = line.split(None, 2)
    if (
        len(parts) < 2
        or not re.match(rb"HTTP/[0-9]\.", parts[0])
        or len(parts[1]) != 3
        or not parts[1].isdigit()
    ):
        raise BadPacket("not-http", "the answer is not HTTP")
    return int(parts[1])
