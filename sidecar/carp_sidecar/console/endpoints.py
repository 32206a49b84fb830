"""/metrics, /healthz, /readyz and /groups/NAME/master, and the thread that serves them."""

__all__ = ["Endpoints", "LoopHangs", "ServedDaemon", "parse_address"]

import asyncio
import concurrent.futures
import logging
import os
import re
import threading
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Protocol, TypeVar

from carp_common.logs import log_event
from carp_common.webserver import HttpResponse, listen_when_possible
from carp_protocol.errors import ConfigError, Problem
from carp_protocol.host_port import parse_host_port
from carp_sidecar.console.control import StatusSource, groups_in_steps
from carp_sidecar.console.metrics import render
from carp_sidecar.runtime.measurements import Measurements
from carp_sidecar.runtime.timers import in_slices

_LOOP_ANSWER_S = 2.0
"""Seconds after which a loop that does not answer counts as hung: far above any delay after which a master may stay master."""
_KERNEL_ANSWER_S = 0.5
"""Seconds a scrape waits for the kernel."""
_KERNEL_LIMIT_S = 1.0
"""Seconds in which /healthz expects an answer from the thread that changes addresses."""
_BIND_RETRY_S = 10.0
"""Seconds between attempts to bind: the address may belong to an interface that comes later."""
_STOP_S = 2.0
"""Seconds ``close`` waits for the thread."""

_MASTER = re.compile(r"/groups/([^/]+)/master")

_log = logging.getLogger(__name__)
_T = TypeVar("_T")


class ServedDaemon(StatusSource, Protocol):
    """What the pages are made of; called in the event loop."""

    async def catch_up(self, timeout_s: float) -> bool:
        """Bring the status up to date with the kernel. False: the kernel does not answer, so no address can be added or removed."""


class LoopHangs(Exception):
    """The event loop did not answer in time."""


def parse_address(text: str) -> tuple[str, int] | None:
    """``HOST:PORT`` or ``[IPV6]:PORT``; None for an empty text (no endpoints). Raises ConfigError."""
    if not text:
        return None
    try:
        return parse_host_port(text)
    except ValueError as error:
        sentence = f'"{text}" is not HOST:PORT; write for example "127.0.0.1:10112", "[::1]:10112", or "" for no endpoints'
        raise ConfigError([Problem("metrics_address", sentence)]) from error


class Endpoints:
    """Serves the pages from a thread of its own; a failure here is logged and never reaches the election."""

    def __init__(
        self,
        address: str,
        daemon: ServedDaemon,
        measurements: Measurements,
        *,
        bind_retry_s: float = _BIND_RETRY_S,
    ) -> None:
        self._address = parse_address(address)
        self._daemon = daemon
        self._measurements = measurements
        self._bind_retry_s = bind_retry_s
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stop = threading.Event()
        self._wake = -1
        """A file descriptor that wakes the thread when it should stop."""
        self._thread: threading.Thread | None = None
        self.bound: tuple[str, int] | None = None
        """Where it listens, once it does."""

    def start(self) -> None:
        """Begin to serve, if that has not begun; call it in the event loop that runs the daemon."""
        if self._address is None or self._thread is not None:
            return
        self._loop = asyncio.get_running_loop()
        self._wake = os.eventfd(0)
        self._thread = threading.Thread(
            target=self._serve, args=self._address, name="endpoints", daemon=True
        )
        self._thread.start()

    async def close(self) -> None:
        """Stop serving; waits for the thread, but not for long."""
        thread, self._thread = self._thread, None
        if thread is None:
            return
        self._stop.set()
        os.eventfd_write(self._wake, 1)
        await asyncio.get_running_loop().run_in_executor(None, thread.join, _STOP_S)
        if not thread.is_alive():
            os.close(self._wake)

    def _serve(self, host: str, port: int) -> None:
        complain = partial(log_event, _log, logging.WARNING, retry_s=self._bind_retry_s)
        server = listen_when_possible(
            host, port, self.page, retry_s=self._bind_retry_s, stop=self._stop, complain=complain
        )
        if server is None:
            return
        self.bound = server.bound
        log_event(
            _log, logging.INFO, f"serving /metrics, /healthz and /readyz on {host}:{self.bound[1]}"
        )
        server.run(self._wake)

    def page(self, path: str, accept: str) -> HttpResponse:
        """The answer to GET ``path``; called by the server's threads."""
        pages: dict[str, Callable[[str], HttpResponse]] = {
            "/metrics": self._metrics,
            "/healthz": self._healthz,
            "/readyz": self._readyz,
        }
        group = _MASTER.fullmatch(path)
        make = (lambda _: self._master(group[1])) if group else pages.get(path)
        if make is None:
            return HttpResponse(
                404,
                b"not found; this server has /metrics, /healthz, /readyz and /groups/NAME/master\n",
            )
        try:
            return make(accept)
        except LoopHangs as error:
            return HttpResponse(503, f"{error}\n".encode())
        except Exception:  # noqa: BLE001  a defect in a page must not kill its thread with a traceback
            _log.exception("the page %s failed because of an internal error", path)
            return HttpResponse(500, b"internal error; the log of the sidecar says more\n")

    def _healthz(self, _accept: str) -> HttpResponse:
        if self._ask(partial(self._daemon.catch_up, _KERNEL_LIMIT_S)):
            return HttpResponse(200, b"ok\n")
        return HttpResponse(
            503,
            f"the kernel did not answer netlink requests within {_KERNEL_LIMIT_S:g} s\n".encode(),
        )

    def _readyz(self, _accept: str) -> HttpResponse:
        problems = _not_ready(self._ask(self._status))
        return (
            HttpResponse(503, "".join(f"{problem}\n" for problem in problems).encode())
            if problems
            else HttpResponse(200, b"ok\n")
        )

    def _master(self, name: str) -> HttpResponse:
        """200 if this host is the master of the group and its kernel has the addresses."""

        async def look() -> tuple[bool, list[dict[str, Any]]]:
            # This also lets the loop handle its timers first: after a pause of the process, they end the time as master.
            return await self._daemon.catch_up(_KERNEL_ANSWER_S), self._daemon.status([name])[
                "groups"
            ]

        answers, groups = self._ask(look)
        if not groups:
            return HttpResponse(404, b"no group of this name runs on this host\n")
        problem = "" if answers else "the kernel does not answer"
        return HttpResponse(*_describe_master(groups[0], problem))

    def _metrics(self, accept: str) -> HttpResponse:
        async def snapshot() -> tuple[dict[str, Any], Measurements]:
            if not await self._daemon.catch_up(_KERNEL_ANSWER_S):
                log_event(
                    _log,
                    logging.WARNING,
                    "the kernel does not answer netlink requests, so the metrics may be out of date",
                )
            return await self._status(), self._measurements.copy()

        status, measurements = self._ask(snapshot)
        assert self._loop  # It has just answered.
        body, content_type = in_slices(self._loop, render, status, measurements, accept)
        return HttpResponse(200, body, content_type)

    async def _status(self) -> dict[str, Any]:
        """The status document, made in steps."""
        groups = [
            entry
            async for some in groups_in_steps(self._daemon, self._daemon.group_names())
            for entry in some
        ]
        return self._daemon.status(()) | {"groups": groups}

    def _ask(self, question: Callable[[], Coroutine[Any, Any, _T]]) -> _T:
        """Run ``question`` in the event loop and wait for its answer in this thread."""
        if self._loop is None or self._loop.is_closed():
            raise LoopHangs("the sidecar is not running")
        future = asyncio.run_coroutine_threadsafe(question(), self._loop)
        try:
            return future.result(_LOOP_ANSWER_S)
        except concurrent.futures.TimeoutError as error:
            future.cancel()
            raise LoopHangs(f"the event loop did not answer within {_LOOP_ANSWER_S:g} s") from error
        except concurrent.futures.CancelledError as error:
            raise LoopHangs("the sidecar is stopping") from error


def _not_ready(status: dict[str, Any]) -> list[str]:
    """Why this sidecar cannot do its work yet; a refused reload is not a reason, the old configuration runs on."""
    return [
        f"group {group['name']}: {group['warnings'][0]}"
        for group in status["groups"]
        if group["interface_state"] == "missing"
    ]


def _describe_master(group: dict[str, Any], problem: str) -> tuple[int, bytes]:
    """Status and line of /groups/NAME/master. ``problem``: why it is not known whether the kernel has the addresses."""
    state, master = group["state"], group["master"]
    if missing := ", ".join(entry["address"] for entry in group["addresses"] if not entry["held"]):
        problem = problem or f"the kernel does not have {missing}"
    if state == "MASTER" and problem:
        return 503, f"{state}, but {problem}\n".encode()
    # During a handover, the status still names this host as the master.
    known = (
        f": the master is {master['source']}"
        if master and master["source"] and state != "HANDOVER"
        else ""
    )
    return 200 if state == "MASTER" else 503, f"{state}{known}\n".encode()
