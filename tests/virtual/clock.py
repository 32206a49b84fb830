"""A clock that jumps to the next event, and an event loop for each process that runs on it."""

import asyncio
import contextlib
import heapq
from collections import deque
from itertools import count

START_S = 1000.0
MOST_EVENTS_AT_ONCE = 100_000
"""A program that needs more without letting time pass would keep a real processor busy for ever."""


class Clock:
    """The time of all hosts. Computing takes none of it, and events of the same instant keep their order."""

    def __init__(self):
        self.now = START_S
        self.after_instant = lambda: None
        self._events = []
        self._order = count()

    def at(self, when, callback, *arguments):
        heapq.heappush(self._events, (max(when, self.now), next(self._order), callback, arguments))

    def after(self, delay_s, callback, *arguments):
        self.at(self.now + delay_s, callback, *arguments)

    def run(self, seconds, until=lambda: False):
        """Let time pass, and stop early when ``until`` returns true.

        Returns whether it has. A callback may call this too.
        """
        end = self.now + seconds
        at_once = 0
        while not until():
            if not self._events or self._events[0][0] > end:
                self.now = max(self.now, end)
                return False
            when, _, callback, arguments = heapq.heappop(self._events)
            at_once = at_once + 1 if when <= self.now else 0
            assert at_once < MOST_EVENTS_AT_ONCE, f"{callback} spins at {self.now}"
            self.now = max(self.now, when)
            callback(*arguments)
            if not self._events or self._events[0][0] > self.now:
                self.after_instant()
        return True


class Loop(asyncio.AbstractEventLoop):
    """The event loop of one process on the host with this ``kernel``.

    An iteration has the same order as in asyncio: ready callbacks, then readable sockets, then due timers. So a process
    that resumes after a freeze reads its queued packets before it checks its deadlines, as a real sidecar does.
    """

    def __init__(self, clock, kernel, errors, run_program=None):
        self.kernel = kernel
        self.run_program = run_program
        self.before_send = lambda _frame: None
        self.is_frozen = False
        self._clock = clock
        self._lost_s = 0.0
        self._errors = errors
        self._ready = deque()
        self._due = []
        self._readers = {}
        self._tasks = set()
        self._blocked_calls = {}
        self._has_turn = False
        self._is_in_turn = False
        self._is_closed = False

    # ---- for the test ----------------------------------------------------------------------------

    def freeze(self):
        self.is_frozen = True

    def thaw(self):
        self.is_frozen = False
        self.wake()

    def lose_time(self, seconds):
        """Set the clock of a frozen process back, as if it had stood still for that long."""
        self._lost_s += seconds
        due, self._due = self._due, []
        for handle in due:
            self._become_due(handle)

    def stall(self, seconds):
        """Freeze the process in the middle of the callback that calls this, while the rest of the world goes on."""
        asyncio._set_running_loop(None)
        self._clock.run(seconds)
        asyncio._set_running_loop(self)

    @contextlib.contextmanager
    def blocked_threads(self, pool):
        """Inside, the thread pool of this name hangs, as on a dead disk. The pool of asyncio is "default"."""
        self._blocked_calls[pool] = []
        yield
        for call in self._blocked_calls.pop(pool):
            self.call_soon(call)

    def call(self, function, *arguments):
        """Call a function inside the process at once, and return its result."""
        outer = asyncio._get_running_loop()
        asyncio._set_running_loop(self)
        try:
            return function(*arguments)
        finally:
            asyncio._set_running_loop(outer)

    def kill(self):
        """End the process. Nothing of it runs any more."""
        self._is_closed = True

    def close(self):
        """Unwind the tasks, or Python would complain about them when it collects them. Their hosts are gone by then."""
        self._is_closed = False
        self.is_frozen = False
        self._errors = []
        self._readers.clear()
        while self._tasks:
            for task in self._tasks:
                task.cancel()
            self._turn()
        self.kill()

    def wake(self):
        """Give the process a turn at this instant."""
        if not self._has_turn:
            self._has_turn = True
            self._clock.at(self._clock.now, self._turn)

    def _turn(self):
        self._has_turn = False
        if self.is_frozen or self._is_closed or self._is_in_turn:
            return
        self._ready.extend(handle for socket, handle in self._readers.items() if socket.is_readable)
        self._ready.extend(self._due)
        self._due.clear()
        self._is_in_turn = True
        try:
            self.call(self._run_ready)
        finally:
            self._is_in_turn = False
        if self._ready or self._due or any(socket.is_readable for socket in self._readers):
            self.wake()

    def _run_ready(self):
        for _ in range(len(self._ready)):
            handle = self._ready.popleft()
            if not (handle.cancelled() or self._is_closed):
                handle._run()

    def _become_due(self, handle):
        if handle.when() + self._lost_s > self._clock.now:
            self._clock.at(handle.when() + self._lost_s, self._become_due, handle)
        elif not handle.cancelled():
            self._due.append(handle)
            self.wake()

    # ---- for the process -------------------------------------------------------------------------

    def time(self):
        return self._clock.now - self._lost_s

    def call_soon(self, callback, *arguments, context=None):
        handle = asyncio.Handle(callback, arguments, self, context)
        self._ready.append(handle)
        self.wake()
        return handle

    call_soon_threadsafe = call_soon

    def call_at(self, when, callback, *arguments, context=None):
        handle = asyncio.TimerHandle(when, callback, arguments, self, context)
        self._clock.at(when + self._lost_s, self._become_due, handle)
        return handle

    def call_later(self, delay, callback, *arguments, context=None):
        return self.call_at(self.time() + delay, callback, *arguments, context=context)

    def _timer_handle_cancelled(self, handle):
        """A cancelled timer stays with the clock, and is skipped when it is due."""

    def add_reader(self, socket, callback, *arguments):
        self._readers[socket] = asyncio.Handle(callback, arguments, self)
        self.wake()

    def remove_reader(self, socket):
        if handle := self._readers.pop(socket, None):
            handle.cancel()

    def create_future(self):
        return asyncio.Future(loop=self)

    def create_task(self, coroutine, **options):
        task = asyncio.Task(coroutine, loop=self, **options)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def run_in_executor(self, executor, function, *arguments):
        """There are no threads, so the function runs at once, unless its pool is blocked."""
        future = self.create_future()

        def run():
            if future.cancelled():
                return
            try:
                future.set_result(function(*arguments))
            except Exception as error:  # noqa: BLE001 - it belongs to whoever waits for the future
                future.set_exception(error)

        pool = executor._thread_name_prefix if executor else "default"
        if pool in self._blocked_calls:
            self._blocked_calls[pool].append(run)
        else:
            run()
        return future

    def call_exception_handler(self, context):
        self._errors.append(context.get("exception") or AssertionError(context["message"]))

    def get_debug(self):
        return False

    def is_running(self):
        return not self._is_closed

    def is_closed(self):
        return self._is_closed
