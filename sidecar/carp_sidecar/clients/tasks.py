"""Runs the tasks and callbacks of this package so that they neither end the daemon nor delay its
adverts.
"""

__all__ = ["Tasks", "in_batches", "take_turn"]

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from functools import lru_cache
from typing import Any, TypeVar

_log = logging.getLogger("carp_sidecar.clients")
_T = TypeVar("_T")


class Tasks:
    """A set of tasks that are cancelled together."""

    def __init__(self, subject: str) -> None:
        self.problem = ""
        """The message of the first unexpected error.

        Only that one is logged, because a peer could repeat it.
        """
        self._subject = subject
        self._running: set[asyncio.Task[None]] = set()

    def start(self, coroutine: Coroutine[Any, Any, None]) -> None:
        _ = self.create(coroutine)

    def create(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """The same as ``start``, for a caller that needs the task."""
        task = asyncio.create_task(coroutine)
        self._running.add(task)
        task.add_done_callback(self._ended)
        return task

    def call(self, function: Callable[..., object], *arguments: object) -> None:
        try:
            function(*arguments)
        except Exception as error:  # noqa: BLE001 - it would end the daemon
            self._report(error)

    def cancel(self) -> None:
        for task in self._running:
            task.cancel()

    async def wait(self, limit_s: float) -> None:
        """Wait until all have ended, but not longer than this."""
        if self._running:
            await asyncio.wait(self._running, timeout=limit_s)

    def _ended(self, task: asyncio.Task[None]) -> None:
        self._running.discard(task)
        if not task.cancelled() and (error := task.exception()):
            self._report(error)

    def _report(self, error: BaseException) -> None:
        if not self.problem:
            self.problem = f"an internal error has occurred ({type(error).__name__}); see the log"
            _log.error(
                "%s failed, so silent clients may not be woken; please report it",
                self._subject,
                exc_info=error,
            )


@lru_cache(maxsize=1)
def _turns(_loop: asyncio.AbstractEventLoop) -> asyncio.Lock:
    return asyncio.Lock()


async def take_turn() -> None:
    """Wait for a turn of the event loop that no other caller gets.

    With a plain ``sleep(0)``, the tasks of 255 groups would all make their next step in the same
    turn, and an advert would wait for all of them.
    """
    async with _turns(asyncio.get_running_loop()):
        await asyncio.sleep(0)


async def in_batches(items: Sequence[_T], size: int) -> AsyncIterator[Sequence[_T]]:
    """Yield the items in batches, each in a turn of its own."""
    for start in range(0, len(items), size):
        await take_turn()
        yield items[start : start + size]
