"""Polls the cluster until a request has been carried out, or until a timeout.

The address that is being moved may be the one through which we reach the API server. The connection
then breaks just when the result is due, so temporary errors are retried.
"""

import time
from collections.abc import Callable, Iterator
from typing import Protocol, TypeVar

from carp_operator.api.errors import OperatorError

_T = TypeVar("_T")


class Clock(Protocol):
    """The part of the module ``time`` that we use. Tests replace it."""

    def time(self) -> float: ...
    def monotonic(self) -> float: ...
    def sleep(self, seconds: float, /) -> None: ...


_FIRST_INTERVAL_S = 0.1
"""The first pause between two polls. An address moves faster, but the report takes up to 1 s."""
_LONGEST_INTERVAL_S = 1.0
"""The longest pause between two polls. After some seconds, a quick answer no longer matters."""
_TOO_MANY_REQUESTS = 429
_SERVER_ERROR = 500


class Deadline:
    """Paces a polling loop with a timeout.

    ``for _ in deadline:`` runs its body at once, and then after each pause. The last run begins
    after the timeout, so a result that arrives during the last pause is not missed.
    """

    def __init__(self, timeout_s: float, clock: Clock = time) -> None:
        self._clock = clock
        self._started = clock.monotonic()
        self._timeout_s = timeout_s

    @property
    def elapsed_s(self) -> float:
        return self._clock.monotonic() - self._started

    def __iter__(self) -> Iterator[None]:
        while True:
            is_last = self.elapsed_s >= self._timeout_s
            yield
            if is_last:
                return
            self._pause()

    def ask(self, poll: Callable[[], _T]) -> _T:
        """Return ``poll()``, and retry it after temporary API errors until the timeout."""
        while True:
            try:
                return poll()
            except OperatorError as error:
                if not _is_temporary(error) or self.elapsed_s >= self._timeout_s:
                    raise
            self._pause()

    def _pause(self) -> None:
        pause_s = min(_LONGEST_INTERVAL_S, _FIRST_INTERVAL_S + self.elapsed_s / 20)
        self._clock.sleep(max(0.001, min(pause_s, self._timeout_s - self.elapsed_s)))


def _is_temporary(error: OperatorError) -> bool:
    """Whether the same request may succeed later."""
    status = getattr(error, "status", 0)
    return (
        getattr(error, "reason", "") == "Unreachable"
        or status == _TOO_MANY_REQUESTS
        or status >= _SERVER_ERROR
    )
