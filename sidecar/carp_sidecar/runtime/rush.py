"""Lets the takeovers after the death of a host go before the work that merely follows them.

Logs, polls and repeated packets take processor time too. If the master of many groups
dies, that work of the first groups would delay the addresses of the last ones. So it waits during
a *rush*, which lasts while groups replace a dead host. Hooks and client lists do not wait.
"""

import asyncio
from collections.abc import Callable

_PATIENCE_S = 0.05
"""The rush ends if no group makes a step in its takeover within one such period.

So a group that fails, is removed, or waits for a better backup holds nothing up for long.
"""
LONGEST_RUSH_S = 0.5


class Rush:
    """Knows which groups are taking over, and keeps the other work until they have finished.

    ``queue`` runs a function when the event loop has time for it.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, queue: Callable[[Callable[[], object]], None]
    ) -> None:
        self._loop = loop
        self._queue = queue
        self._groups: set[object] = set()
        self._waiting: dict[Callable[[], object], None] = {}
        self._has_progress = False
        self._timer: asyncio.TimerHandle | None = None

    @property
    def is_on(self) -> bool:
        """Whether follow-up work has to wait."""
        return bool(self._groups)

    def join(self, group: object) -> None:
        """Record that the addresses of a group wait for a successor, which may be this host."""
        if self._groups:
            self._has_progress = True
        else:
            self._review_later(self._loop.time() + LONGEST_RUSH_S)
        self._groups.add(group)

    def leave(self, group: object) -> None:
        """Record that this host has announced the addresses of a group, or will not take them."""
        if group in self._groups:
            self._groups.remove(group)
            self._has_progress = True
            if not self._groups:
                self.end()

    def afterwards(self, function: Callable[[], object]) -> None:
        """Queue ``function`` when the rush has ended, or now if there is none."""
        if self._groups:
            self._waiting[function] = None
        else:
            self._queue(function)

    def end(self) -> None:
        """Queue all work that has waited, in its order."""
        self._groups.clear()
        if self._timer:
            self._timer.cancel()
        for function in self._waiting:
            self._queue(function)
        self._waiting.clear()

    def _review_later(self, ends_at: float) -> None:
        self._has_progress = False
        due = min(self._loop.time() + _PATIENCE_S, ends_at)
        self._timer = self._loop.call_at(due, self._review, due, ends_at)

    def _review(self, due: float, ends_at: float) -> None:
        if self._has_progress and due < ends_at:
            self._review_later(ends_at)
        else:
            self.end()
