"""Keeps an unexpected error inside the group in which it happens, like the circuit breaker of one room.

After an error, nobody knows how far the group got. So nothing is repaired. The group leaves its interface as if that had been removed,
which hands it over, and after a pause it is placed again as at a start. Both ways are in daily use, unlike any code for repairs.
"""

__all__ = ["Breaker", "contained"]

import asyncio
import logging
from collections.abc import Callable
from functools import partial, wraps
from typing import Any, Protocol, TypeVar, cast

from carp_common.backoff import Backoff

_log = logging.getLogger("carp_sidecar.breaker")

_Result = TypeVar("_Result")
_FIRST_PAUSE_S, _LONGEST_PAUSE_S = 2.0, 60.0
"""The pause doubles with each error, until the group has run for the longest pause without one."""


class Breaker:
    """``changed`` is called after ``problem`` was set, and after it was cleared."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, group: str, changed: Callable[[], None]
    ) -> None:
        self.problem = ""
        """Why the group pauses, a sentence; empty if it runs."""
        self._loop = loop
        self._group = group
        self._changed = self.around(changed)
        self._backoff = Backoff(_FIRST_PAUSE_S, _LONGEST_PAUSE_S, jitter=False)
        self._resumed_at = 0.0

    def call(
        self, function: Callable[..., _Result], /, *arguments: Any, **named: Any
    ) -> _Result | None:
        """Call ``function``. If it raises an exception, trip and return None."""
        try:
            return function(*arguments, **named)
        except Exception as error:  # noqa: BLE001 - ``trip`` logs it
            self.trip(error)
            return None

    def around(self, function: Callable[..., object], *arguments: Any) -> Callable[..., Any]:
        """``function`` as a callback for the event loop or the kernel."""
        return partial(self.call, function, *arguments)

    def trip(self, error: Exception) -> None:
        """Stop the group for a while."""
        if self.problem:
            _log.debug("group %s: a further error during its pause", self._group, exc_info=error)
            return
        if self._loop.time() - self._resumed_at > _LONGEST_PAUSE_S:
            self._backoff.reset()
        pause_s = self._backoff.next_s()
        self.problem = f"an internal error ({type(error).__name__}) stopped this group here for {pause_s:g} s; please report it"
        _log.error("%s", self.problem, exc_info=error, extra={"fields": {"group": self._group}})
        self._loop.call_soon(
            self._changed
        )  # Not at once, because our caller may be in the middle of a change.
        self._loop.call_later(pause_s, self._resume)

    def _resume(self) -> None:
        self.problem = ""
        self._resumed_at = self._loop.time()
        self._changed()


class _HasBreaker(Protocol):
    breaker: Breaker


_Method = TypeVar("_Method", bound=Callable[..., None])


def contained(method: _Method) -> _Method:
    """An error in this method trips the breaker of its object, and does not reach the caller, which serves other groups too."""

    @wraps(method)
    def call(self: _HasBreaker, *arguments: Any, **named: Any) -> None:
        self.breaker.call(method, self, *arguments, **named)

    return cast(_Method, call)
