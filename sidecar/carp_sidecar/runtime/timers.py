"""When the event loop does what. Adverts come first.

One rule keeps adverts on time however much there is to do: no callback works for more than one group. What concerns many groups is a step
for each of them, either a deadline in ``Timers`` or a function in the ``IdleQueue``. Both stop after a slice of time, and then the loop
reads packets and sends the adverts that are due. So an advert waits for a few slices, and not for the work that was there before it.
Threads that compute keep the same rule with ``in_slices``.

A timer of asyncio costs a group 20 us with every advert (measured with 255 groups), because its heap compares objects in Python. A tuple
in a heap of our own costs 2 us.
"""

__all__ = [
    "URGENT_SLICE_S",
    "IdleQueue",
    "TimerOwner",
    "Timers",
    "Urgency",
    "in_slices",
    "new_loop",
]

import asyncio
import contextlib
import selectors
import sys
import threading
import time
from collections import OrderedDict
from collections.abc import AsyncIterator, Callable, Iterable
from enum import IntEnum
from heapq import heappop, heappush
from itertools import count
from typing import Protocol, TypeVar

_T = TypeVar("_T")

_SLICE_S = 0.001
"""No further step begins after this time in one turn of the loop. A quarter of the shortest interval is 2.5 ms."""
URGENT_SLICE_S = 0.008
"""For takeovers, which should not share the loop equally with their own logs."""
_SLICES_S = (0.02, URGENT_SLICE_S, _SLICE_S)
"""By urgency. Adverts get most of a busy loop, but not all, because a member that starts waits only 50 ms for its master's answer."""
_TURN_LIMIT_S = 1.0
"""A loop that makes no turn in this time hangs or has ended, so a thread does not wait for it again."""


class _Selector(selectors.DefaultSelector):
    """If the process was frozen beyond the timeout, Python returns without a look at the sockets. Deadlines would then come first."""

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        ready = super().select(timeout)
        return super().select(0) if timeout and not ready else ready


def new_loop() -> asyncio.AbstractEventLoop:
    """A loop that reads the adverts that have arrived before it calls a master dead."""
    return asyncio.SelectorEventLoop(_Selector())


class Urgency(IntEnum):
    """Of the deadlines that have come, those with the lowest number are handled first."""

    ADVERT = 0
    """Those of a master. If they are late, its addresses move."""
    ELECTION = 1
    REPETITION = 2
    """Announcements that were sent before."""


class TimerOwner(Protocol):
    """Has at most one deadline. A new one replaces the one before."""

    armed_for: float | None
    """Kept by Timers; None: nothing is due."""

    def on_timer(self, due: float) -> None:
        """The deadline has come."""


class Timers:
    """Calls its owners at their deadlines. A deadline that was replaced stays in the heap, and is skipped when it comes up."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, is_kernel_behind: Callable[[], bool] = lambda: False
    ) -> None:
        """While the kernel is behind, only masters are called. Further takeovers would time out, and undoing them is still more work."""
        self._loop, self._is_kernel_behind = loop, is_kernel_behind
        self._heaps: list[list[tuple[float, int, TimerOwner]]] = [[] for _ in Urgency]
        self._serial = count()
        self._timer: asyncio.TimerHandle | None = None
        self._firing = False
        """The timer is armed for whatever is first when all that is due has been called."""

    def set(
        self, owner: TimerOwner, due: float | None, urgency: Urgency = Urgency.ELECTION
    ) -> None:
        """Call ``owner.on_timer`` at ``due``; None: not at all."""
        if due == owner.armed_for:
            return
        owner.armed_for = due
        if due is not None:
            heappush(self._heaps[urgency], (due, next(self._serial), owner))
            if not self._firing and (self._timer is None or due < self._timer.when()):
                self._arm(due)

    def _arm(self, due: float) -> None:
        if self._timer:
            self._timer.cancel()
        self._timer = self._loop.call_at(due, self._fire, due)

    def _fire(self, armed_for: float) -> None:
        self._timer, self._firing = None, True
        now = max(armed_for, self._loop.time())
        try:
            for urgency, heap in enumerate(self._open_heaps()):
                ends_at = now + _SLICES_S[urgency]
                while heap and heap[0][0] <= now:
                    due, _, owner = heappop(heap)
                    if owner.armed_for == due:
                        owner.armed_for = None
                        owner.on_timer(due)
                        if self._loop.time() >= ends_at:
                            return
        finally:
            self._firing = False
            self._arm_for_first()

    def _open_heaps(self) -> list[list[tuple[float, int, TimerOwner]]]:
        return self._heaps[: Urgency.ELECTION] if self._is_kernel_behind() else self._heaps

    def _arm_for_first(self) -> None:
        for heap in self._heaps:
            while heap and heap[0][2].armed_for != heap[0][0]:
                heappop(heap)
        if firsts := [heap[0][0] for heap in self._heaps if heap]:
            earliest = self._loop.time() + _SLICE_S if self._is_kernel_behind() else 0.0
            self._arm(max(min(firsts), earliest))


class IdleQueue:
    """Calls functions in order, for a slice of each turn of the loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._waiting: OrderedDict[Callable[[], object], None] = OrderedDict()
        self._is_working = False

    def call(self, function: Callable[[], object]) -> None:
        """Call ``function`` when its turn comes. One that waits already is called once, so a burst of causes makes no backlog."""
        self._waiting[function] = None
        if not self._is_working:
            self._is_working = True
            self._loop.call_soon(self._work)

    async def turn(self) -> None:
        """Wait for the functions that are in the queue now."""
        reached = asyncio.Event()
        self.call(reached.set)
        await reached.wait()

    async def in_steps(self, items: Iterable[_T]) -> AsyncIterator[_T]:
        """The items, for a loop of a coroutine. After each slice it waits for its next turn."""
        ends_at = self._loop.time() + _SLICE_S
        for item in items:
            if self._loop.time() >= ends_at:
                await self.turn()
                ends_at = self._loop.time() + _SLICE_S
            yield item

    def flush(self) -> None:
        """Call everything that waits now, because the process is about to end."""
        while self._waiting:
            self._call_next()

    def _call_next(self) -> None:
        function, _ = self._waiting.popitem(last=False)
        function()

    def _work(self) -> None:
        ends_at = self._loop.time() + _SLICE_S
        try:
            while self._waiting:
                self._call_next()
                if self._loop.time() >= ends_at:
                    break
        finally:
            self._is_working = bool(self._waiting)
            if self._is_working:
                self._loop.call_soon(self._work)


def in_slices(
    loop: asyncio.AbstractEventLoop, function: Callable[..., _T], *arguments: object
) -> _T:
    """Call ``function`` in this thread, which is not that of the loop, and let it compute for one slice in each turn of the loop.

    A thread alone does not protect the loop. The loop hands Python's interpreter over with each packet that it sends, and on a busy host
    it takes milliseconds to get it back. Parsers of libraries cannot be divided into steps. So we use the hook for debuggers, which
    Python calls before each function. That makes ``function`` a few times slower.
    """
    turned = threading.Lock()
    turned.acquire()
    ends_at = time.monotonic() + _SLICE_S

    def pause(_frame: object, _event: str, _argument: object) -> None:
        nonlocal ends_at
        if time.monotonic() < ends_at:
            return
        ends_at = float("inf")
        with contextlib.suppress(RuntimeError):  # The loop is closed.
            loop.call_soon_threadsafe(turned.release)
            if turned.acquire(timeout=_TURN_LIMIT_S):
                ends_at = time.monotonic() + _SLICE_S

    debugger = sys.gettrace()
    sys.settrace(pause)
    try:
        return function(*arguments)
    finally:
        sys.settrace(debugger)
