"""The sidecar's control socket (docs/reference/control-socket.md): commands, and a connection that follows its status for as long as it lives.

It asks for the whole status after each event, so it need not understand events.
"""

__all__ = ["ControlConnection", "StatusFollower", "handover", "reload"]

import math
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from carp_agent.errors import BadResponse, SidecarGone, SidecarRefused
from carp_agent.poll_schedule import PollSchedule, RateLimiter
from carp_common.control_connection import Connection

_ANSWER_S = 5.0
"""Seconds the sidecar may take for an answer."""
_RELOAD_S = 35.0
"""Longer than the sidecar's own limit for a reload."""
_RETRY_S = 0.2
"""Seconds between attempts while there is no sidecar; one costs microseconds."""
_AGAIN_S = 0.01
"""Seconds before the first attempt after a connection broke. If it works, the break is not reported."""
_START_GRACE_S = 3.0
"""The agent and the sidecar start together, so the sidecar counts as absent only after this many seconds."""
_MAX_LINE_BYTES = 16 * 1024 * 1024
"""255 groups are below 1 MB."""


class ControlConnection(Connection):
    """One connection. Raises SidecarGone when it breaks and BadAnswer for what is no answer."""

    def __init__(self, path: str) -> None:
        super().__init__(path, _ANSWER_S, _MAX_LINE_BYTES)

    def _unreachable(self, error: OSError | ValueError) -> Exception:
        if isinstance(error, (FileNotFoundError, ConnectionRefusedError)):
            return SidecarGone("")
        return SidecarGone(
            f"the control socket {self._path} cannot be used: {getattr(error, 'strerror', None) or error}"
        )

    def _gone(self, silence: str = "") -> Exception:
        return SidecarGone(silence)

    def _bad_line(self, fault: str) -> Exception:
        return BadResponse(f"the sidecar sent a line that is {fault}")


def reload(path: str) -> tuple[list[str], list[str]]:
    """Ask the sidecar to read its configuration again. Returns the groups that stay as they are, and all problems.

    Raises SidecarRefused if all stays as it is, SidecarGone and BadAnswer.
    """
    with ControlConnection(path) as control:
        answer = control.ask(_RELOAD_S, command="reload")
    _expect_ok(answer)
    config = answer.get("result")
    refused, problems = (
        (config.get(key) for key in ("refused", "problems"))
        if isinstance(config, dict)
        else (None, None)
    )
    return [str(name) for name in refused or ()], [str(problem) for problem in problems or ()]


def handover(path: str, group: str, to: str | None, *, force: bool = False) -> None:
    """Begin a handover. Raises SidecarRefused, SidecarGone and BadAnswer."""
    with ControlConnection(path) as control:
        _expect_ok(
            control.ask(
                _ANSWER_S, command="handover", group=group, to=to or None, force=force or None
            )
        )


def _expect_ok(answer: dict[str, Any]) -> None:
    if answer.get("ok") is not True:
        problems = answer.get("problems")
        found = (
            problems
            if isinstance(problems, list) and problems
            else [answer.get("error", "the sidecar refused")]
        )
        raise SidecarRefused([str(problem) for problem in found])


class StatusFollower:
    """``run`` it in a thread of its own. It passes on each status, and None once when the sidecar has ended."""

    def __init__(
        self,
        path: str,
        report: Callable[[dict[str, Any] | None], None],
        complain: Callable[[str], None],
    ) -> None:
        self._path = path
        self._report = report
        self._complain = complain
        self._limiter = RateLimiter()
        self._tell_absence_at = time.monotonic() + _START_GRACE_S
        self._complaint = ""
        self._ended = threading.Event()

    def run(self) -> None:
        """Until ``end``."""
        while not self._ended.is_set():
            self.once()
            self._ended.wait(_RETRY_S)

    def end(self) -> None:
        """After the connection that is open now."""
        self._ended.set()

    def once(self) -> None:
        """Connect and follow until the connection ends. It tries again before it reports that the sidecar has ended."""
        while self._follow_once():
            self._tell_absence_at = time.monotonic()
            time.sleep(_AGAIN_S)
        if time.monotonic() >= self._tell_absence_at:
            self._tell_absence_at = math.inf
            self._report(None)

    def _follow_once(self) -> bool:
        """Whether there was an answer before it ended."""
        answers = 0
        try:
            with ControlConnection(self._path) as control:
                for _ in self._answers(control):
                    answers += 1
        except (SidecarGone, BadResponse) as error:
            if str(error) not in {"", self._complaint}:
                self._complaint = str(error)
                self._complain(self._complaint)
        return answers > 0

    def _answers(self, control: ControlConnection) -> Iterator[None]:
        """Pass on each status, and yield after it. Ends with an exception."""
        control.send(command="watch")
        schedule = PollSchedule(self._limiter)
        # At most one question is open, and None means that there is none. The sidecar answers "watch" with a first status.
        asked_at: float | None = time.monotonic()
        while True:
            now = time.monotonic()
            if asked_at is not None:
                wait_s = asked_at + _ANSWER_S - now
                if wait_s <= 0:
                    raise SidecarGone(f"the sidecar did not answer within {_ANSWER_S:g} s")
            else:
                wait_s = schedule.wait_s(now)
                if not wait_s:
                    control.send(command="status")
                    asked_at = now
                    continue
            line = control.read(wait_s)
            now = time.monotonic()
            if line is None:
                continue
            if "event" in line:
                schedule.changed(now)
            else:
                # It includes all events before it, because the sidecar makes and sends a status in one step.
                took_s = 0.0 if asked_at is None else now - asked_at
                schedule.answered(now, took_s)
                asked_at = None
                document = _document_untrusted(line)
                listening_s = document.get("listening_s")
                if isinstance(listening_s, float) and listening_s > 0:
                    # The sidecar still listens for VHIDs that others use, and the first report waits for the end of that.
                    schedule.ask_by(now + listening_s)
                self._report(document)
                self._complaint = ""
                yield


def _document_untrusted(answer: dict[str, Any]) -> dict[str, Any]:
    document = answer.get("result")
    if answer.get("ok") is not True or not isinstance(document, dict):
        raise BadResponse(
            f"the sidecar refused to report its status: {str(answer.get('error'))[:200]}"
        )
    return document
