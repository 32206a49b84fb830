"""Runs the tasks and callbacks of this package so that their errors never reach the daemon."""

__all__ = ["Tasks", "in_batches"]

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from typing import Any, TypeVar

_log = logging.getLogger("carp_sidecar.clients")
_T = TypeVar("_T")


class Tasks:
    """A set of tasks that are cancelled together."""

    def __init__(self, subject: str) -> None:
        self.problem = ""
        """A phrase about the first unexpected error. Only that one is logged, because a peer could repeat it."""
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
        except Exception as error:  # noqa: BLE001 - the daemon would end, and its addresses would move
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
            _log.error("%s failed, so silent clients may not be woken; please report it", self._subject, exc_info=error)


async def in_batches(items: Sequence[_T], size: int) -> AsyncIterator[Sequence[_T]]:
    """Yield the items in batches, and let the event loop make a turn after each."""
    for start in range(0, len(items), size):
        yield items[start : start + size]
        await asyncio.sleep(0)
