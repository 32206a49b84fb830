"""Lets the groups that have the same health check run it once for all of them.

Each group keeps its own thresholds and status. The groups only move their attempts to the same
moments, and the first one to begin an attempt shares its result with the others.
"""

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator, Callable, Coroutine
from typing import Any, Generic, TypeVar

from carp_protocol.settings.config import HealthCheck

_MAX_USERS = 32
"""How many groups share an attempt. More would delay the adverts while they handle its result."""
_ROUNDING_MARGIN = 1e-6

_Result = TypeVar("_Result")


def next_time(origin: float, period_s: float, after: float) -> float:
    """Return the first time after ``after`` that is a whole number of periods from ``origin``."""
    return origin + (math.floor((after - origin) / period_s + _ROUNDING_MARGIN) + 1) * period_s


class SharedCheck(Generic[_Result]):
    """The common schedule and the current attempt of equal checks."""

    def __init__(self, origin: float) -> None:
        self.origin = origin
        """One of the times at which the check is due."""
        self.users = 0
        self._due = -math.inf
        self._attempt: asyncio.Task[_Result] | None = None

    async def attempt(self, due: float, run: Callable[[], Coroutine[Any, Any, _Result]]) -> _Result:
        """Return the result of the attempt for the time ``due``, which ``run`` makes if needed."""
        is_running = self._attempt is not None and not self._attempt.done()
        is_same = is_running and abs(due - self._due) < _ROUNDING_MARGIN
        if not is_same and (is_running or self.users == 1):
            return await run()
        if self._attempt is None or not is_same:
            self._due = due
            self._attempt = asyncio.create_task(run())
        return await asyncio.shield(self._attempt)

    async def close(self) -> None:
        """End the current attempt, which kills its program."""
        if self._attempt and self._attempt.cancel():
            await asyncio.wait([self._attempt])


class SharedChecks:
    """Brings the equal checks of a daemon's groups together."""

    def __init__(self) -> None:
        self._checks: dict[object, list[SharedCheck[Any]]] = {}

    @contextlib.asynccontextmanager
    async def join(self, check: HealthCheck, origin: float) -> AsyncIterator[SharedCheck[Any]]:
        """Share ``check`` within this block. The first user's ``origin`` sets the schedule."""
        key = check.action, check.period_s, check.timeout_s
        equal = self._checks.setdefault(key, [])
        shared = next((one for one in equal if one.users < _MAX_USERS), None)
        if shared is None:
            equal.append(shared := SharedCheck(origin))
        shared.users += 1
        try:
            yield shared
        finally:
            shared.users -= 1
            if not shared.users:
                equal.remove(shared)
                if not equal:
                    del self._checks[key]
                await shared.close()
