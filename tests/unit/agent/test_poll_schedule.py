"""The sidecar is polled soon after a change, rarely without one, and less often when a poll is slow."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from carp_agent.sidecar.poll_schedule import PollSchedule, RateLimiter
from carp_protocol.election.timing import HANDOVER_LIMIT_S


def answered(took_s: float = 0.002) -> PollSchedule:
    """A schedule that received its first status at time 100."""
    rhythm = PollSchedule(RateLimiter())
    rhythm.answered(100.0, took_s)
    return rhythm


def test_the_rate_limiter_allows_a_burst_and_then_a_steady_rate() -> None:
    limiter = RateLimiter(burst=3.0, every_s=1.0)
    assert [limiter.take(100.0) for _ in range(3)] == [0.0, 0.0, 0.0]
    assert limiter.take(100.25) == pytest.approx(0.75)
    assert limiter.take(101.0) == 0.0
    assert limiter.take(101.0) == pytest.approx(1.0)
    assert [limiter.take(200.0) for _ in range(3)] == [0.0, 0.0, 0.0]
    assert limiter.take(200.0) > 0


def test_polls_are_rare_without_a_change() -> None:
    assert answered().wait_s(101.0) == pytest.approx(9.0)
    assert answered().wait_s(110.0) == 0.0
    assert answered(took_s=0.04).wait_s(100.0) == pytest.approx(20.0)
    assert answered(took_s=1.0).wait_s(100.0) == pytest.approx(30.0)


def test_a_change_causes_a_poll_at_once_and_another_later() -> None:
    rhythm = answered()
    rhythm.changed(101.0)
    assert rhythm.wait_s(101.0) == pytest.approx(0.002)
    assert rhythm.wait_s(101.002) == 0.0
    rhythm.answered(101.004, 0.002)
    assert rhythm.wait_s(101.004) == pytest.approx(0.5)
    assert rhythm.wait_s(101.504) == 0.0
    rhythm.answered(101.506, 0.002)
    assert rhythm.wait_s(101.506) == pytest.approx(10.0)


def test_a_slow_poll_waits_for_the_end_of_a_burst() -> None:
    rhythm = answered(took_s=0.06)
    for number in range(4):
        rhythm.changed(101.0 + number / 100)
    assert rhythm.wait_s(101.03) == pytest.approx(0.05)
    for number in range(4, 40):
        rhythm.changed(101.0 + number / 100)
    assert rhythm.wait_s(101.24) == pytest.approx(0.01)
    assert rhythm.wait_s(101.25) == 0.0, "but not for ever"


@given(st.lists(st.floats(0.0, 0.3), min_size=50, max_size=200), st.floats(0.0, 0.1))
@pytest.mark.slow
def test_the_rate_limit_holds_and_no_change_is_missed(gaps: list[float], took_s: float) -> None:
    rhythm, now, asked = answered(took_s), 100.0, 0
    told = True
    for gap in gaps:
        now += gap
        rhythm.changed(now)
        told = False
        if rhythm.wait_s(now) == 0.0:
            rhythm.answered(now, took_s)
            asked, told = asked + 1, True
    assert asked <= 3 + (now - 100.0) + 1
    if not told:
        wait_s = rhythm.wait_s(now)
        assert wait_s <= 1.0
        assert rhythm.wait_s(now + wait_s + 1e-6) == 0.0 or rhythm.wait_s(now + 1.0 + 1e-6) == 0.0


def test_a_stopping_agent_polls_before_a_parking_sidecar_exits():
    limiter = RateLimiter()
    while not limiter.take(100.0):
        pass
    limiter.hurry()
    assert 0 < limiter.take(100.0) < HANDOVER_LIMIT_S


def test_the_result_of_a_probe_does_not_wait_for_the_rate_limit():
    rhythm = answered()
    for now in 101.0, 101.1, 101.2:
        rhythm.changed(now)
        assert rhythm.wait_s(now + 0.003) == 0.0
        rhythm.answered(now + 0.005, 0.002)
    rhythm.changed(101.3)
    assert rhythm.wait_s(101.303) > 0.5
    rhythm.changed(101.31, "probed")
    assert rhythm.wait_s(101.313) == 0.0


def test_a_stream_of_probes_leaves_a_slow_sidecar_most_of_its_time():
    rhythm, polls = answered(took_s=0.04), 0
    for step in range(1000):
        now = 101.0 + step / 100
        if step % 7 == 0:
            rhythm.changed(now, "probed")
        if rhythm.wait_s(now) == 0.0:
            rhythm.answered(now, 0.04)
            polls += 1
    assert polls * 0.04 < 0.15 * 10
