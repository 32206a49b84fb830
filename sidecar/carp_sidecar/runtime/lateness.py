"""Deals with a process that runs late, because other programs take the processor.

``LatenessWatch`` warns of that, and ``RunningTimer`` keeps it from counting against a health check.
"""

import asyncio
import contextlib
import logging
import math
from collections import deque
from collections.abc import AsyncIterator, Callable

from carp_common.runtime.logs import log_event

_log = logging.getLogger("carp_sidecar")

_LATE_S = 0.1
"""A timer that is this late has used up a third of the delay after which the fence closes."""
_WINDOW_S = 60.0
_WARN_AT_COUNT = 10
"""A tenth of the samples in the window. Single pauses, as in a snapshot, are no lack of time."""
_STEPS = 10
"""A timeout lasts for at least this many iterations of the loop. An HTTP check needs six."""
_REMEDY_IN_POD = "raise the Helm value sidecar.resources.requests.cpu, and remove any CPU limit"
_REMEDY_ON_HOST = "raise its CPU weight or request, and remove any CPU limit"


class LatenessWatch:
    """Keeps a warning in the log and the status while the timers are often late."""

    def __init__(self, *, is_in_chart: bool) -> None:
        self._remedy = _REMEDY_IN_POD if is_in_chart else _REMEDY_ON_HOST
        self._late_at: deque[float] = deque()
        self._is_warning = False

    def observe(self, lateness_s: float, now: float) -> None:
        """Record how late a periodic timer was."""
        if lateness_s > _LATE_S:
            self._late_at.append(now)
        while self._late_at and self._late_at[0] < now - _WINDOW_S:
            self._late_at.popleft()
        if not self._is_warning and len(self._late_at) >= _WARN_AT_COUNT:
            self._is_warning = True
            message = (
                "the sidecar lacks processor time: its timers are often more than "
                f"{_LATE_S:g} s late, so addresses may move without a fault; {self._remedy}"
            )
            log_event(_log, logging.WARNING, message, condition="processor")
        elif self._is_warning and len(self._late_at) < _WARN_AT_COUNT / 2:
            self._is_warning = False
            log_event(_log, logging.INFO, "the timers are on time again", condition="processor")


class RunningTimer:
    """Like ``call_later``, but the time by which this process runs late does not count.

    Otherwise a timeout could pass while an answer waits to be read. So the time is counted in
    steps, and each step begins only when the process has noticed the end of the previous one.
    """

    def __init__(self, seconds: float, callback: Callable[[], None]) -> None:
        self._loop = asyncio.get_running_loop()
        self._step_s = seconds / _STEPS
        self._callback = callback
        self._timer = self._loop.call_later(self._step_s, self._step, _STEPS - 1)

    def cancel(self) -> None:
        """Prevent the call."""
        self._timer.cancel()

    def _step(self, steps_left: int) -> None:
        if steps_left:
            self._timer = self._loop.call_later(self._step_s, self._step, steps_left - 1)
        else:
            self._callback()


@contextlib.asynccontextmanager
async def timeout_while_running(seconds: float) -> AsyncIterator[None]:
    """Like ``asyncio.timeout``, but with the time of a ``RunningTimer``."""
    async with asyncio.timeout(None) as timeout:
        timer = RunningTimer(seconds, lambda: timeout.reschedule(-math.inf))
        try:
            yield
        finally:
            timer.cancel()
