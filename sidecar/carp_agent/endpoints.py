"""/healthz, /readyz and /metrics.

None of them fails while the API server is down, because a restart of the agent would not help.
"""

__all__ = ["Endpoints", "Stats", "page"]

import contextlib
import socket
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import product
from socketserver import TCPServer
from typing import Any

from carp_agent import __version__
from carp_agent.errors import UsageError
from carp_agent.kubeapi import Contact
from carp_common.detour_view import SLOTS
from carp_common.logs import Log
from carp_common.times import read_time

_HUNG_S = 60.0
"""Seconds without a turn of the loop, which turns every 10 s, after which it counts as hung."""
_CLIENT_S = 2.0
"""Seconds a client may take for its request."""
_CLIENTS = 32
"""Connections at the same time. The oldest one makes room for a new one."""
_BIND_RETRY_S = 10.0
_METRICS = "text/plain; version=0.0.4; charset=utf-8"


class Stats:
    """Numbers for the metrics; written by the agent's loop, read by every thread."""

    def __init__(self, contact: Contact) -> None:
        self.contact = contact
        self.beat = time.monotonic()
        """When the loop turned last."""
        self.connected = False
        """The sidecar answers."""
        self.reports = {"ok": 0, "failed": 0}
        self.applies = {"ok": 0, "failed": 0, "refused": 0}
        self.detour: dict[str, Any] = {}
        self.view_is_outdated = False


def page(path: str, stats: Stats, now: float) -> tuple[int, str]:
    """Status and text of a page."""
    if path == "/healthz":
        silent_s = now - stats.beat
        return (200, "ok\n") if silent_s < _HUNG_S else (503, f"the loop has not turned for {silent_s:.0f} s\n")
    if path == "/readyz":
        return (200, "ok\n") if stats.connected else (503, "the sidecar does not answer\n")
    if path == "/metrics":
        return 200, _metrics(stats, now)
    return 404, "not found; this server has /metrics, /healthz and /readyz\n"


def _metrics(stats: Stats, now: float) -> str:
    contact = stats.contact
    lines = [
        *_head("build_info", "gauge", "always 1"),
        f'carp_agent_build_info{{version="{__version__}"}} 1',
        *_head("sidecar_up", "gauge", "1 if the sidecar answers"),
        f"carp_agent_sidecar_up {int(stats.connected)}",
        *_head("view_outdated", "gauge", "1 if the view of Services and their pods is old"),
        f"carp_agent_view_outdated {int(stats.view_is_outdated)}",
        *_head("api_requests_total", "counter", "requests to the API server, by verb and HTTP status; 0: no answer"),
        *(
            f'carp_agent_api_requests_total{{verb="{verb}",code="{code}"}} {count}'
            for (verb, code), count in sorted(contact.counts().items())
        ),
    ]
    if contact.last is not None:
        lines += _head("api_last_answer_seconds", "gauge", "time since the API server answered last; a watch alone is no answer")
        lines.append(f"carp_agent_api_last_answer_seconds {now - contact.last:.3f}")
    lines += _head("reports_total", "counter", "reports to the status of the CarpNode, by result")
    lines += [f'carp_agent_reports_total{{result="{result}"}} {count}' for result, count in stats.reports.items()]
    lines += _head("configurations_total", "counter", "attempts to make the sidecar run a configuration, by result")
    lines += [f'carp_agent_configurations_total{{result="{result}"}} {count}' for result, count in stats.applies.items()]
    if stats.detour:
        lines += _detour_metrics(stats.detour)
    return "\n".join(lines) + "\n"


def _detour_metrics(status: dict[str, Any]) -> list[str]:
    gauges = (
        ("active", "1 if the detour works on this node", status.get("active", False) and not status.get("problems")),
        ("unknown_hosts", "hosts whose death this node would not notice", len(status.get("unknownHosts", ()))),
        ("translated_services", "Services that are led around a host now", status.get("translatedServices", 0)),
        ("older_connections", "open connections at addresses that this node has handed over", status.get("olderConnections", 0)),
    )
    lines = []
    for name, meaning, value in gauges:
        lines += [*_head(f"detour_{name}", "gauge", meaning), f"carp_agent_detour_{name} {int(value)}"]
    lines += _head("detour_avoided_since_seconds", "gauge", "since when new connections avoid a host, as Unix time")
    for host in status.get("avoidedHosts", ()):
        labels = f'host="{host["name"]}",state="{host["state"]}"'
        lines.append(f"carp_agent_detour_avoided_since_seconds{{{labels}}} {read_time(host['since'])}")
    lines += _head("detour_share", "gauge", "the share of the clients of a spread address that a node serves, as its master reports it")
    for spread in status.get("spread", ()):
        for address, node in product(spread["addresses"], spread["nodes"]):
            lines.append(f'carp_agent_detour_share{{address="{address}",member="{node["name"]}"}} {node["slots"] / SLOTS}')
    return lines


def _head(name: str, kind: str, meaning: str) -> list[str]:
    return [f"# HELP carp_agent_{name} {meaning}", f"# TYPE carp_agent_{name} {kind}"]


class _Handler(BaseHTTPRequestHandler):
    """One request of one client."""

    timeout = _CLIENT_S
    protocol_version = "HTTP/1.1"
    stats: Stats

    def do_GET(self) -> None:
        status, text = page(self.path.partition("?")[0], self.stats, time.monotonic())
        body = text.encode()
        self.send_response(status)
        self.send_header("Content-Type", _METRICS)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Connection", "close")
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    do_HEAD = do_GET  # noqa: N815  the name that http.server looks for

    def log_message(self, *_: object) -> None:
        """Requests are no news."""


class _Server(ThreadingHTTPServer):
    """Each client has a thread, so that a slow one does not delay the others."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, host: str, port: int, handler: type[_Handler]) -> None:
        self.address_family = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0][0]
        self._clients: list[socket.socket] = []
        self._lock = threading.Lock()
        super().__init__((host, port), handler)

    def process_request(self, request: Any, client_address: Any) -> None:
        with self._lock, contextlib.suppress(OSError):
            self._clients.append(request)
            if len(self._clients) > _CLIENTS:
                # We only stop receiving, so a request that has arrived still gets its answer.
                self._clients.pop(0).shutdown(socket.SHUT_RD)
        super().process_request(request, client_address)

    def close_request(self, request: Any) -> None:
        with self._lock, contextlib.suppress(ValueError):
            self._clients.remove(request)
        super().close_request(request)

    def server_bind(self) -> None:
        """HTTPServer would ask DNS for the name of this host."""
        TCPServer.server_bind(self)

    def handle_error(self, *_: object) -> None:
        """A client that goes away in the middle is no event."""


class Endpoints:
    """``run`` it in a thread of its own. Raises UsageError for an address that is none."""

    def __init__(self, address: str, stats: Stats, log: Log) -> None:
        host, colon, port = address.rpartition(":")
        self._host = host.removeprefix("[").removesuffix("]")
        if not colon or not self._host or not (port.isascii() and port.isdigit()) or int(port) > 65_535:
            raise UsageError(f'{address!r} is not HOST:PORT; write for example "127.0.0.1:10113", or "" for no endpoints')
        self._port = int(port)
        self._handler = type("_Handler", (_Handler,), {"stats": stats})
        self._log = log
        self.bound: tuple[str, int] | None = None
        """Where it listens, once it does."""

    def run(self) -> None:
        """Serve without end. If the address is not available, try again."""
        complained = False
        while True:
            try:
                server = _Server(self._host, self._port, self._handler)
            except OSError as error:
                if not complained:
                    self._log.warning(f"cannot listen on {self._host}:{self._port} for metrics: {error.strerror or error}; trying again")
                complained = True
                time.sleep(_BIND_RETRY_S)
                continue
            self.bound = server.socket.getsockname()[:2]
            server.serve_forever()
