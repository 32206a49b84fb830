"""Timers call each owner once, at its newest deadline. The idle queue keeps its order, and yields to adverts."""

import asyncio
import time
from functools import partial

import pytest

from carp_sidecar.runtime.timers import IdleQueue, Timers, Urgency, in_slices


class Sleeper:
    """An owner that writes down when it was woken, and may sleep again."""

    def __init__(self, timers: Timers, woken: list[tuple[str, float]], name: str) -> None:
        self.armed_for: float | None = None
        self._timers = timers
        self._woken = woken
        self._name = name
        self.again: list[float] = []

    def on_timer(self, due: float) -> None:
        self._woken.append((self._name, due))
        if self.again:
            self._timers.set(self, self.again.pop(0))


class FakeLoop:
    """A loop whose clock jumps from timer to timer."""

    def __init__(self) -> None:
        self.now = 0.0
        self.timers: list[asyncio.TimerHandle] = []
        self._real = asyncio.new_event_loop()

    def time(self) -> float:
        return self.now

    def call_at(self, when: float, callback: object, *args: object) -> asyncio.TimerHandle:
        timer = asyncio.TimerHandle(when, callback, args, self._real)  # type: ignore[arg-type]
        self.timers.append(timer)
        return timer

    def call_soon(self, callback):
        return self.call_at(self.now, callback)

    def run(self, until: float, late: float = 0.0) -> None:
        while waiting := [timer for timer in self.timers if not timer.cancelled() and timer.when() <= until]:
            timer = min(waiting, key=lambda one: one.when())
            self.timers.remove(timer)
            self.now = max(self.now, timer.when() + late)
            timer._run()
        self._real.close()


def test_alarms_come_in_order_and_only_the_newest_of_each() -> None:
    loop, woken = FakeLoop(), list[tuple[str, float]]()
    timers = Timers(loop)  # type: ignore[arg-type]
    a, b, c = (Sleeper(timers, woken, name) for name in "abc")
    timers.set(a, 3.0)
    timers.set(b, 1.0)
    timers.set(c, 2.0)
    timers.set(a, 0.5)
    timers.set(c, None)
    a.again = [4.0]
    loop.run(10)
    assert woken == [("a", 0.5), ("b", 1.0), ("a", 4.0)]


def test_a_deadline_that_was_postponed_does_not_wake_the_loop():
    loop = FakeLoop()
    timers = Timers(loop)
    backup = Sleeper(timers, [], "backup")
    timers.set(backup, 1.0)
    timers.set(backup, 2.0)
    loop.run(1.5)
    assert loop.now == 0


def test_a_deadline_that_returns_to_an_earlier_value_fires_once() -> None:
    loop, woken = FakeLoop(), list[tuple[str, float]]()
    timers = Timers(loop)  # type: ignore[arg-type]
    a = Sleeper(timers, woken, "a")
    for due in (1.0, 2.0, 1.0):
        timers.set(a, due)
    loop.run(5)
    assert woken == [("a", 1.0)]


class Worker:
    """Notes the time of each of its steps, which take 3 ms of the loop's clock."""

    def __init__(self, loop, timers=None):
        self.armed_for, self.steps, self._loop, self._timers = None, [], loop, timers

    def on_timer(self, due=0.0):
        self.steps.append(self._loop.now - due)
        self._loop.now += 0.003
        if self._timers:
            self._timers.set(self, due + 0.05, Urgency.ADVERT)


@pytest.mark.parametrize("urgency", [Urgency.ELECTION, Urgency.REPETITION, None])
def test_an_advert_waits_for_one_slice_of_a_thousand_steps_that_were_there_before(urgency) -> None:
    loop = FakeLoop()
    timers, queue = Timers(loop), IdleQueue(loop)
    master, others = Worker(loop, timers), [Worker(loop) for _ in range(1000)]
    for other in others:
        if urgency is None:
            queue.call(other.on_timer)
        else:
            timers.set(other, 0.0, urgency)
    timers.set(master, 0.01, Urgency.ADVERT)
    loop.run(5)
    assert [len(other.steps) for other in others] == [1] * 1000
    assert len(master.steps) == 100
    assert max(master.steps) < (0.0091 if urgency is Urgency.ELECTION else 0.0031)


@pytest.mark.parametrize("masters, sent_first", [(7, 7), (100, 32)])
def test_a_process_that_was_preempted_sends_its_adverts_and_then_reads_before_a_master_times_out(masters, sent_first):
    loop, woken = FakeLoop(), []
    timers = Timers(loop)

    class Preempted(Sleeper):
        def on_timer(self, due):
            super().on_timer(due)
            loop.call_at(0.0, woken.append, ("packets", 0.0))
            loop.now += 0.1

    timers.set(Sleeper(timers, woken, "timeout"), 1.0)
    for kind in [Preempted] + [Sleeper] * (masters - 1):
        timers.set(kind(timers, woken, "advert"), 1.0, Urgency.ADVERT)
    loop.run(5)
    expected = ["advert"] * sent_first + ["packets"] + ["advert"] * (masters - sent_first) + ["timeout"]
    assert [name for name, _ in woken] == expected


def test_takeovers_wait_for_a_kernel_that_is_behind_and_adverts_do_not() -> None:
    loop, woken = FakeLoop(), []
    timers = Timers(loop, lambda: loop.now < 1.2)
    timers.set(Sleeper(timers, woken, "takeover"), 1.0)
    timers.set(Sleeper(timers, woken, "advert"), 1.1, Urgency.ADVERT)
    loop.run(1.21)
    assert woken == [("advert", 1.1), ("takeover", 1.0)]


def test_a_timer_that_raises_does_not_stop_the_others() -> None:
    loop, woken = FakeLoop(), list[tuple[str, float]]()
    timers = Timers(loop)  # type: ignore[arg-type]

    class Broken:
        armed_for: float | None = None

        def on_timer(self, due: float) -> None:
            raise RuntimeError(due)

    timers.set(Broken(), 1.0)
    timers.set(Sleeper(timers, woken, "a"), 2.0)
    loop._real.set_exception_handler(lambda *_: None)
    loop.run(5)
    assert woken == [("a", 2.0)]


async def test_a_function_that_waits_already_is_called_once() -> None:
    queue, seen = IdleQueue(asyncio.get_running_loop()), list[str]()
    first, second = partial(seen.append, "first"), partial(seen.append, "second")
    for function in (first, second, first, first):
        queue.call(function)
    await queue.turn()
    queue.call(first)
    await queue.turn()
    assert seen == ["first", "second", "first"]


async def test_a_function_that_is_queued_meanwhile_runs_last() -> None:
    afterwards, seen = IdleQueue(asyncio.get_running_loop()), list[str]()

    def first() -> None:
        seen.append("first")
        afterwards.call(partial(seen.append, "third"))

    afterwards.call(first)
    afterwards.call(partial(seen.append, "second"))
    for _ in range(4):
        await asyncio.sleep(0)
    assert seen == ["first", "second", "third"]


async def test_each_queued_function_runs_once_at_the_end() -> None:
    afterwards, seen = IdleQueue(asyncio.get_running_loop()), list[int]()
    for number in range(3):
        afterwards.call(partial(seen.append, number))
    afterwards.flush()
    assert seen == [0, 1, 2]
    for _ in range(3):
        await asyncio.sleep(0)
    assert seen == [0, 1, 2]


async def test_an_idle_function_that_fails_does_not_hold_up_the_next() -> None:
    loop = asyncio.get_running_loop()
    failures: list[str] = []
    loop.set_exception_handler(lambda _, context: failures.append(repr(context["exception"])))
    afterwards, seen = IdleQueue(loop), list[int]()
    afterwards.call(partial(divmod, 1, 0))
    afterwards.call(partial(seen.append, 1))
    for _ in range(4):
        await asyncio.sleep(0)
    assert (len(failures), seen) == (1, [1])


async def test_a_thread_computes_one_slice_while_the_loop_is_busy(monkeypatch) -> None:
    monkeypatch.setattr("carp_sidecar.runtime.timers._ITERATION_TIMEOUT_S", 60)
    loop, steps = asyncio.get_running_loop(), []

    def step():
        steps.append(time.sleep(0.002))

    result = loop.run_in_executor(None, in_slices, loop, lambda: len([step() for _ in range(10)]))
    time.sleep(0.1)  # noqa: ASYNC251 - as sending does, it lets the other thread run
    assert len(steps) <= 1
    assert await result == 10
