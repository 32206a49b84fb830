"""Defers low-priority work while many groups take over from a dead host.

Invariant: work is deferred only while at least one takeover is in progress, and for at most
``MAX_DEFERRAL_S``. It is then queued in its original order, with duplicates removed.

Logs, polls and repeated packets take processor time too. If the master of many groups dies, that
work of the first groups would delay the addresses of the last ones. Hooks and client lists are not
deferred.
"""

import asyncio
from collections.abc import Callable

_PROGRESS_TIMEOUT_S = 0.05
"""The deferral ends early if no takeover makes progress within one such period.

So a group that fails, is removed, or waits for a better backup delays other work only briefly.
"""
MAX_DEFERRAL_S = 0.5


class DeferredWork:
    """Tracks the groups that are taking over, and defers low-priority work until they finish.

    The deferred functions are passed to the argument ``queue``, a scheduler for low-priority work.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, queue: Callable[[Callable[[], object]], None]
    ) -> None:
        self._loop = loop
        self._queue = queue
        self._groups: set[object] = set()
        self._deferred: dict[Callable[[], object], None] = {}
        self._has_progress = False
        self._timer: asyncio.TimerHandle | None = None

    @property
    def is_on(self) -> bool:
        """Whether a takeover is in progress, so that low-priority work is deferred."""
        return bool(self._groups)

    def join(self, group: object) -> None:
        """Start deferring low-priority work for a group whose master has died.

        The successor may be this host or another one. A call while work is already deferred counts
        as progress of the takeovers.
        """
        if self._groups:
            self._has_progress = True
        else:
            self._arm_timeout(self._loop.time() + MAX_DEFERRAL_S)
        self._groups.add(group)

    def leave(self, group: object) -> None:
        """Stop deferring work for a group, which has announced its addresses or stays a backup."""
        if group in self._groups:
            self._groups.remove(group)
            self._has_progress = True
            if not self._groups:
                self.end()

    def afterwards(self, function: Callable[[], object]) -> None:
        """Queue ``function`` when the current takeovers have finished, or now if there are none."""
        if self._groups:
            self._deferred[function] = None
        else:
            self._queue(function)

    def end(self) -> None:
        """Stop deferring work, and queue all deferred functions in their original order."""
        self._groups.clear()
        if self._timer:
            self._timer.cancel()
        for function in self._deferred:
            self._queue(function)
        self._deferred.clear()

    def _arm_timeout(self, ends_at: float) -> None:
        self._has_progress = False
        due = min(self._loop.time() + _PROGRESS_TIMEOUT_S, ends_at)
        self._timer = self._loop.call_at(due, self._on_timeout, due, ends_at)

    def _on_timeout(self, due: float, ends_at: float) -> None:
        if self._has_progress and due < ends_at:
            self._arm_timeout(ends_at)
        else:
            self.end()
