"""The agent's client for the control socket of the sidecar.

It sends the agent's commands, and keeps a connection open to follow the sidecar's status. After
each event it requests the whole status, so it does not need to interpret events. The manual
describes the protocol under "The control socket".
"""

import math
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, cast

from carp_agent.errors import BadResponse, SidecarGone, SidecarRefused
from carp_agent.sidecar.client_lists import ClientLists
from carp_agent.sidecar.poll_schedule import PollSchedule, RateLimiter
from carp_common.documents.control_requests import (
    HandoverRequest,
    LocalPodsRequest,
    OutdatedRequest,
    ReloadRequest,
    StatusRequest,
    WatchRequest,
)
from carp_common.documents.json_types import Json
from carp_common.documents.schema import Document, salvage
from carp_common.runtime.control_connection import ControlConnection
from carp_common.status.sidecar import SidecarStatus

_ANSWER_S = 5.0
"""The timeout for a response of the sidecar."""
_RELOAD_S = 35.0
"""The timeout for a reload, which is longer than the sidecar's own limit."""
_RETRY_S = 0.2
"""The pause between attempts to connect while the sidecar is down. An attempt is very cheap."""
_RECONNECT_S = 0.01
"""The pause before reconnecting. If the reconnection succeeds, the disconnect is not reported."""
_START_GRACE_S = 3.0
"""How long a new agent waits before it reports the sidecar absent. The two start together."""
_MAX_LINE_BYTES = 16 * 1024 * 1024
"""The size limit for a response. The status of 255 groups takes less than 1 MB."""


class SidecarConnection(ControlConnection):
    """A connection to the control socket.

    Its methods raise SidecarGone if the connection breaks, and BadResponse for a malformed line.
    """

    def __init__(self, path: str) -> None:
        super().__init__(path, _ANSWER_S, _MAX_LINE_BYTES)

    def _unreachable(self, error: OSError | ValueError) -> Exception:
        if isinstance(error, (FileNotFoundError, ConnectionRefusedError)):
            return SidecarGone("")
        return SidecarGone(
            f"the control socket {self._path} cannot be used: "
            f"{getattr(error, 'strerror', None) or error}"
        )

    def _gone(self, silence: str = "") -> Exception:
        return SidecarGone(silence)

    def _bad_line(self, fault: str) -> Exception:
        return BadResponse(f"the sidecar sent a line that is {fault}")


class _Response(Document):
    """The sidecar's response to any request."""

    ok: bool = False
    result: Any = None
    error: str = "the sidecar refused"
    problems: tuple[Any, ...] = ()


class _Reloaded(Document):
    """The fields of the sidecar's ``ConfigStatus`` that say how a reload has ended."""

    refused: tuple[str, ...] = ()
    problems: tuple[str, ...] = ()


def reload(path: str, timeout_s: float = _RELOAD_S) -> tuple[list[str], list[str]]:
    """Ask the sidecar to reload its configuration file.

    Returns the names of the groups whose new entries it rejected, and all its error messages.
    Raises SidecarRefused if it rejects the whole file, and otherwise SidecarGone or BadResponse.
    """
    with SidecarConnection(path) as control:
        response = control.ask(timeout_s, **ReloadRequest(command="reload"))
    reloaded = salvage(_Reloaded, _expect_ok(response).result)
    return list(reloaded.refused), list(reloaded.problems)


def handover(path: str, group: str, to: str | None, *, force: bool = False) -> None:
    """Ask the master of ``group`` to pass its addresses to the member ``to``, or to the best one.

    Raises SidecarRefused, SidecarGone or BadResponse.
    """
    request = HandoverRequest(command="handover", group=group, to=to or None, force=force or None)
    with SidecarConnection(path) as control:
        _expect_ok(control.ask(_ANSWER_S, **request))


def set_outdated(path: str, groups: Iterable[str]) -> None:
    """Demote this node in ``groups`` as out of date, and in no other group.

    Raises SidecarRefused, SidecarGone or BadResponse.
    """
    request = OutdatedRequest(command="outdated", groups=sorted(groups))
    with SidecarConnection(path) as control:
        _expect_ok(control.ask(_ANSWER_S, **request))


def send_local_pods(control: SidecarConnection, pods: Mapping[str, bool]) -> None:
    """Say whether each of these addresses has a ready pod on this node.

    Raises SidecarRefused, SidecarGone or BadResponse.
    """
    request = LocalPodsRequest(
        command="local-pods",
        addresses=[address for address, has_pod in pods.items() if has_pod],
        without=[address for address, has_pod in pods.items() if not has_pod],
    )
    _expect_ok(control.ask(_ANSWER_S, **request))


def _expect_ok(line: Json) -> _Response:
    response = salvage(_Response, line)
    if not response.ok:
        raise SidecarRefused(list(map(str, response.problems)) or [response.error])
    return response


class StatusFollower:
    """Follows the sidecar's status, and reconnects as needed.

    Run it in a dedicated thread.

    ``report`` is called with each status, and once with None when the sidecar has exited.
    ``warn`` is called with warnings for the log.
    """

    def __init__(
        self,
        path: str,
        report: Callable[[SidecarStatus | None], None],
        warn: Callable[[str], None],
        *,
        start_grace_s: float = _START_GRACE_S,
        timeout_s: float = _ANSWER_S,
    ) -> None:
        self._timeout_s = timeout_s
        self._path = path
        self._report = report
        self._warn = warn
        self._limiter = RateLimiter()
        self._report_absence_at = time.monotonic() + start_grace_s
        self._last_warning = ""
        self._ended = threading.Event()

    def run(self) -> None:
        """Follow the sidecar until ``end()`` is called."""
        while not self._ended.is_set():
            self.once()
            self._ended.wait(_RETRY_S)

    def hurry(self) -> None:
        """Allow more polls, because the sidecar is about to exit and its last status matters."""
        self._limiter.hurry()

    def end(self) -> None:
        """Make ``run()`` return when the current connection ends."""
        self._ended.set()

    def once(self) -> None:
        """Follow the sidecar until it cannot be reached, and then report its absence."""
        while self._follow_once():
            self._report_absence_at = time.monotonic()
            time.sleep(_RECONNECT_S)
        if time.monotonic() >= self._report_absence_at:
            self._report_absence_at = math.inf
            self._report(None)

    def _follow_once(self) -> bool:
        """Follow one connection to its end. Returns whether any status arrived."""
        received = 0
        try:
            with SidecarConnection(self._path) as control:
                for _ in self._statuses(control):
                    received += 1
        except (SidecarGone, BadResponse) as error:
            if str(error) not in {"", self._last_warning}:
                self._last_warning = str(error)
                self._warn(self._last_warning)
        return received > 0

    def _statuses(self, control: SidecarConnection) -> Iterator[None]:
        """Report each status, and yield after it. Only an exception ends this generator."""
        control.send(**WatchRequest(command="watch"))
        schedule = PollSchedule(self._limiter)
        client_lists = ClientLists()
        # At most one request is outstanding, and None means that there is none. The sidecar
        # responds to "watch" with a first status.
        requested_at: float | None = time.monotonic()
        while True:
            now = time.monotonic()
            if requested_at is not None:
                wait_s = requested_at + self._timeout_s - now
                if wait_s <= 0:
                    raise SidecarGone(f"the sidecar did not answer within {self._timeout_s:g} s")
            else:
                wait_s = schedule.wait_s(now)
                if not wait_s:
                    control.send(**StatusRequest(command="status"))
                    requested_at = now
                    continue
            line = control.read(wait_s)
            now = time.monotonic()
            if line is None:
                continue
            if "event" in line:
                schedule.changed(now, line["event"])
            else:
                # The status covers all earlier events, because the sidecar builds and sends it in
                # one step.
                took_s = 0.0 if requested_at is None else now - requested_at
                schedule.answered(now, took_s)
                requested_at = None
                document = _document_untrusted(line)
                listening_s = document.get("listening_s")
                if isinstance(listening_s, float) and listening_s > 0:
                    # The sidecar is still listening for the VHIDs (group IDs) that foreign routers
                    # use. The agent's first report waits for that, so poll again when it ends.
                    schedule.ask_by(now + listening_s)
                schedule.ask_by(client_lists.confirm(document, now))
                self._report(document)
                self._last_warning = ""
                yield


def _document_untrusted(line: Json) -> SidecarStatus:
    response = salvage(_Response, line)
    if not response.ok or not isinstance(response.result, dict):
        raise BadResponse(f"the sidecar refused to report its status: {response.error[:200]}")
    return cast(SidecarStatus, response.result)
