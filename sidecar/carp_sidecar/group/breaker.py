"""A circuit breaker that keeps an unexpected exception in one CARP group from affecting the others.

After an exception, we cannot know what state the group is in, so we do not try to repair it.
Instead the group leaves its interface as if the interface had been removed, which hands its
addresses to another host. After a pause, it starts again from scratch. Leaving and starting are
ordinary, well-tested code paths, whereas special recovery code would rarely run.
"""

import asyncio
import logging
from collections.abc import Callable
from functools import partial, wraps
from typing import Any, Protocol, TypeVar, cast

from carp_common.runtime.backoff import Backoff

_log = logging.getLogger("carp_sidecar.breaker")

_Result = TypeVar("_Result")
# The pause doubles with each error. It is reset when the group has run for as long as the maximum
# pause without an error.
_FIRST_PAUSE_S = 2.0
_MAX_PAUSE_S = 60.0


class Breaker:
    """Catches the exceptions of one group, and suspends the group with exponential backoff.

    A suspended group gives up its addresses. The callback ``changed`` is called when such a pause
    begins and when it ends. The attribute ``problem`` is non-empty only during a pause.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, group: str, changed: Callable[[], None]
    ) -> None:
        self.problem = ""
        """A message that says why the group is paused. It is empty while the group runs."""
        self._loop = loop
        self._group = group
        self._changed = self.around(changed)
        self._backoff = Backoff(_FIRST_PAUSE_S, _MAX_PAUSE_S, jitter=False)
        self._resumed_at = 0.0

    def call(
        self, function: Callable[..., _Result], /, *arguments: Any, **keywords: Any
    ) -> _Result | None:
        """Call ``function``. If it raises an exception, trip the breaker and return None."""
        try:
            return function(*arguments, **keywords)
        except Exception as error:  # noqa: BLE001 - ``trip`` logs it
            self.trip(error)
            return None

    def around(self, function: Callable[..., object], *arguments: Any) -> Callable[..., Any]:
        """Wrap ``function`` and its first arguments as a callback that runs through ``call``."""
        return partial(self.call, function, *arguments)

    def trip(self, error: Exception) -> None:
        """Log the exception and pause the group."""
        if self.problem:
            _log.debug("group %s: a further error during its pause", self._group, exc_info=error)
            return
        if self._loop.time() - self._resumed_at > _MAX_PAUSE_S:
            self._backoff.reset()
        pause_s = self._backoff.next_s()
        self.problem = (
            f"an internal error ({type(error).__name__}) stopped this group here for {pause_s:g} "
            "s; please report it"
        )
        _log.error("%s", self.problem, exc_info=error, extra={"fields": {"group": self._group}})
        # Defer the callback, because our caller may be in the middle of a state change.
        self._loop.call_soon(self._changed)
        self._loop.call_later(pause_s, self._resume)

    def _resume(self) -> None:
        self.problem = ""
        self._resumed_at = self._loop.time()
        self._changed()


class _HasBreaker(Protocol):
    breaker: Breaker


_Method = TypeVar("_Method", bound=Callable[..., None])


def contained(method: _Method) -> _Method:
    """Decorate a method so that its exceptions trip ``self.breaker`` instead of propagating.

    The caller serves other groups too, and must be able to continue.
    """

    @wraps(method)
    def call(self: _HasBreaker, *arguments: Any, **keywords: Any) -> None:
        self.breaker.call(method, self, *arguments, **keywords)

    return cast(_Method, call)
