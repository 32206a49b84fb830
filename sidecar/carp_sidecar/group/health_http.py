"""What an HTTP health check sends, and how it finds the status in the answer. There is no IO here.

People copy their checks from the probes of pods, so a server that passes the kubelet's probe should pass ours.
"""

__all__ = ["StatusParser", "request", "server_name"]

import re
from collections.abc import Container

from carp_protocol.config import HttpGet
from carp_protocol.errors import BadPacket

_STATUS_LINE_BYTES = 8192
"""The status has to be within this many bytes. The rest of a longer line is ignored."""
_MOST_INTERIM_ANSWERS = 1000
"""Without a limit, a server that sends them without end would keep the event loop busy, and adverts would be late."""
_SWITCHING_PROTOCOLS = 101
"""The only status below 200 that no other one follows."""
_ILLEGAL_IN_PATH = r"[^A-Za-z0-9._~!$&'()*+,;=:@/\[\]%-]|%(?![0-9A-Fa-f]{2})"
"""As in RFC 3986, but the kubelet and browsers leave square brackets alone."""
_ILLEGAL_IN_QUERY = r"[^!-~]"
"""The kubelet sends every printable character of a query as it is."""


def request(action: HttpGet) -> bytes:
    """The whole request. Given headers replace the default ones."""
    headers = [("Host", _host_header(action))]
    given = [(name, value.strip(" \t")) for name, value in action.headers]
    given_names = {name.lower() for name, _ in given}
    defaults = [("User-Agent", "kubecarp-probe"), ("Accept", "*/*"), ("Connection", "close")]
    headers += [(name, value) for name, value in defaults if name.lower() not in given_names]
    for name, value in given:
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
    return not announces_body  # The server would wait for it.


def _target(configured: str) -> str:
    """Path and query, with escapes for what a server may reject. A fragment is never sent."""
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
    """The first one that is given, or else host and port. It is ASCII, and lacks the zone of an IPv6 address."""
    given = next((value.strip() for name, value in action.headers if name.lower() == "host"), "")
    host = f"[{action.host}]" if ":" in action.host else action.host
    header = given or f"{host}:{action.port}"
    if header.startswith("["):
        return re.sub(r"%[^\]]*", "", header)
    name, colon, port = header.partition(":")
    return header if name.isascii() else name.encode("idna").decode() + colon + port


def server_name(action: HttpGet) -> str:
    """The name for SNI: the configured one, or that of the Host header without its port. Python sends none for an IP address.

    Raises UnicodeError if it is no name.
    """
    if action.server_name:
        return action.server_name
    header = _host_header(action)
    name = header[1:].partition("]")[0] if header.startswith("[") else header.partition(":")[0]
    name.encode("idna")  # asyncio would find out with a connection open, and leave it open
    return (
        name.removesuffix(".") or action.host
    )  # RFC 6066 forbids the dot, and servers in Go end the handshake.


class StatusParser:
    """Finds the status in the bytes from a server. It skips interim answers such as 103 Early Hints (RFC 9110, 15.2)."""

    def __init__(self, passing: Container[int]) -> None:
        """``passing``: the statuses that the check waits for. They count even if they are interim ones."""
        self._passing = passing
        self._unread = bytearray()
        self._is_skipping = False
        self._interim_answers = 0

    def feed_untrusted(self, data: bytes) -> int | None:
        """The status, or None if more bytes are needed. Empty ``data`` is the end of the connection. Raises BadPacket."""
        if not data and self._interim_answers:
            raise BadPacket("not-http", "the connection was closed before the final HTTP status")
        if not data:
            raise BadPacket("not-http", "the answer is not HTTP")
        self._unread += data
        while (
            True
        ):  # Each round reads one status line, because the data may contain several answers.
            if self._is_skipping and not self._skip_interim_answer():
                return None
            line, newline, _ = self._unread[:_STATUS_LINE_BYTES].partition(b"\n")
            has_enough = bool(newline) or len(line) >= _STATUS_LINE_BYTES
            if not has_enough:
                return None
            status = _parse_status_line_untrusted(bytes(line))
            is_interim = 100 <= status < 200 and status != _SWITCHING_PROTOCOLS
            if (
                not is_interim or status in self._passing
            ):  # A check may list an interim status among those that pass.
                return status
            self._is_skipping = (
                True  # The headers of the interim answer come before the next status line.
            )
            self._interim_answers += 1
            if self._interim_answers > _MOST_INTERIM_ANSWERS:
                raise BadPacket(
                    "not-http",
                    f"more than {_MOST_INTERIM_ANSWERS} interim answers (1xx), and no final one",
                )

    def _skip_interim_answer(self) -> bool:
        """Drop everything up to the next empty line; true if that has arrived."""
        end = re.search(rb"\n\r?\n", self._unread)
        if end is None:
            del self._unread[:-2]  # The last two bytes may be the beginning of that end.
            return False
        del self._unread[: end.end()]
        self._is_skipping = False
        return True


def _parse_status_line_untrusted(line: bytes) -> int:
    """The status of ``HTTP/1.1 200 OK``. Like the kubelet, this accepts other versions too, such as ``HTTP/2.0``."""
    words = line.split(None, 2)
    if (
        len(words) < 2
        or not re.match(rb"HTTP/[0-9]\.", words[0])
        or len(words[1]) != 3
        or not words[1].isdigit()
    ):
        raise BadPacket("not-http", "the answer is not HTTP")
    return int(words[1])
