"""The pause between moves while a health check times out on one master after another."""

import pytest

from carp_protocol.election.damping import Damping
from carp_protocol.fitness import Fitness
from unit.protocol.histories import FIRST, SECOND, after_two_timeouts


@pytest.mark.parametrize(
    "fitness, demotion, is_spared",
    [
        (Fitness.TIMING_OUT, 128, True),
        (Fitness.RECOVERING, 128, True),
        (Fitness.RECOVERING, 129, False),
        (Fitness.FAILING, 128, False),
    ],
)
def test_the_second_master_is_spared_only_while_it_is_merely_slow(fitness, demotion, is_spared):
    master = SECOND._replace(fitness=fitness, demotion=demotion)
    assert after_two_timeouts(was_first=False).wait_s(master, 6) == (10 if is_spared else 0)


@pytest.mark.parametrize("was_first, share", [(True, 1), (False, 0.5)])
def test_a_backup_that_has_not_timed_out_itself_waits_half_as_long(was_first, share):
    damping = after_two_timeouts(was_first=was_first)
    assert damping.wait_s(SECOND, 5) == share * 20


def time_out(damping, *masters, now):
    for master in masters:
        damping.observe(master, now, is_own=False)


def test_preemption_pauses_briefly_after_two_timeouts_and_for_long_once_a_master_times_out_again():
    damping = Damping()
    time_out(damping, FIRST, FIRST, now=0)
    assert damping.no_preemption_until < 0
    time_out(damping, SECOND, SECOND, now=5)
    assert damping.no_preemption_until == 25
    time_out(damping, FIRST, FIRST._replace(sender_id=3), now=30)
    assert damping.no_preemption_until == 630
    damping.lift()
    assert damping.no_preemption_until < 0


@pytest.mark.parametrize("quiet_s, pause_s", [(600, 20), (601, 0)])
def test_the_count_of_timeouts_starts_again_after_ten_quiet_minutes(quiet_s, pause_s):
    damping = after_two_timeouts(was_first=True)
    assert [damping.pause_s(SECOND, now) for now in (604, 605)] == [20, 0]
    time_out(damping, FIRST, now=5 + quiet_s)
    assert damping.pause_s(FIRST, 5 + quiet_s) == pause_s


def test_after_a_quiet_time_no_member_counts_as_having_timed_out_before():
    damping = after_two_timeouts(was_first=True)
    time_out(damping, FIRST, now=10)
    time_out(damping, FIRST, SECOND, now=1000)
    assert damping.no_preemption_until == 1020
    assert damping.wait_s(SECOND, 1000) == 10
