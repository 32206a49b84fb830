"""How long a group pauses after an internal error."""

from carp_sidecar.group.breaker import Breaker


class Loop:
    """An event loop whose time the test sets. It keeps the last timer."""

    def __init__(self):
        self.now = 1000.0
        self.timer = None

    def time(self):
        return self.now

    def call_soon(self, callback):
        callback()

    def call_later(self, delay_s, callback):
        self.timer = delay_s, callback


def test_the_pause_doubles_until_the_group_has_run_for_a_minute_without_an_error():
    loop = Loop()
    breaker = Breaker(loop, "web", lambda: None)

    def pause_after(runs_s):
        loop.now += runs_s
        breaker.trip(ZeroDivisionError())
        pause_s, resume = loop.timer
        assert f"for {pause_s:g} s" in breaker.problem
        loop.now += pause_s
        resume()
        assert not breaker.problem
        return pause_s

    assert [pause_after(1) for _ in range(6)] == [2, 4, 8, 16, 32, 60]
    assert [pause_after(59), pause_after(61), pause_after(1)] == [60, 2, 4]
