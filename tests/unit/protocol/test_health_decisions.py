"""Health checks: when one counts as passing, what all of a group mean for the member, and how often a flapping one
moves the address.
"""

import random
from collections.abc import Iterator

import pytest

from carp_protocol.election.health import HealthStatus, Thresholds, health_demotions, health_fitness
from carp_protocol.fitness import Fitness
from carp_protocol.settings.config import HealthCheck, TcpSocket

P, F, R, U = HealthStatus.PASSING, HealthStatus.FAILING, HealthStatus.RECOVERING, HealthStatus.UNKNOWN


@pytest.mark.parametrize(
    "results, passing",
    [
        ("", None),
        ("s", None),
        ("ss", True),
        ("f", None),
        ("sfs", None),
        ("fff", False),
        ("ssff", True),
        ("ssfff", False),
        ("ssffsff", True),
        ("ssfffs", False),
        ("ssfffss", True),
    ],
)
def test_a_check_changes_its_result_only_at_its_thresholds(results: str, passing: bool | None) -> None:
    thresholds = Thresholds(success_threshold=2, failure_threshold=3)
    for now, result in enumerate(results):
        thresholds.observe(result == "s", now)
    assert thresholds.passing is passing


def test_thresholds_report_only_a_changed_result() -> None:
    thresholds = Thresholds(1, 2)
    results = (True, True, False, False, False, True)
    assert [thresholds.observe(passed, now) for now, passed in enumerate(results)] == [
        True,
        False,
        False,
        True,
        False,
        True,
    ]
    assert thresholds.consecutive == 1


def recoveries(thresholds: Thresholds, now: float, good_s: float) -> Iterator[tuple[float, float]]:
    """How long the check had to pass each time, if it then fails after another ``good_s``; and the time."""
    while True:
        thresholds.observe(False, now)
        began = now = now + 1
        while not thresholds.observe(True, now):
            assert thresholds.is_recovering
            now += 1
        yield now - began, now
        now += good_s


def test_a_flapping_check_has_to_pass_for_longer_each_time_and_is_forgiven_after_a_quiet_time() -> None:
    thresholds = Thresholds(1, 1)
    thresholds.observe(True, 0)
    flapping = recoveries(thresholds, 100, good_s=1)
    waits = [next(flapping) for _ in range(12)]
    assert [wait for wait, _ in waits] == [0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300]
    calm = recoveries(thresholds, waits[-1][1] + 600, good_s=600)
    assert [next(calm)[0] for _ in range(3)] == [0, 0, 0]


def test_a_recovering_check_keeps_its_failure_threshold_and_its_probation_keeps_doubling():
    thresholds = Thresholds(1, 3)
    for now, result in enumerate("sfffsfffsff"):
        thresholds.observe(result == "s", now, timed_out=True)
    assert (thresholds.is_recovering, thresholds.probation_s) == (True, 30)
    thresholds.observe(False, 11, timed_out=True)
    assert (thresholds.is_recovering, thresholds.probation_s) == (False, 60)


def moves(seed: int, duration_s: int, *, probation: bool = True) -> int:
    """How often three members pass the address on if their checks fail every second time, at random, once a second."""
    chance = random.Random(seed)
    members = [Thresholds(1, 3) for _ in range(3)]
    master = moved = 0
    for now in range(duration_s):
        for thresholds in members:
            thresholds.observe(chance.random() < 0.5, now)
        healthy = [index for index, one in enumerate(members) if one.passing or (one.is_recovering and not probation)]
        if healthy and master not in healthy:
            master, moved = healthy[0], moved + 1
    return moved


@pytest.mark.slow
def test_a_check_that_fails_at_random_everywhere_moves_the_address_a_few_times_and_not_for_ever() -> None:
    assert max(moves(seed, 3600) for seed in range(20)) <= 15
    assert min(moves(seed, 3600, probation=False) for seed in range(20)) > 200, "without the rule"


def check(name: str, demotion: int | None = 128) -> HealthCheck:
    return HealthCheck(name=name, action=TcpSocket(port=80), demotion=demotion)


@pytest.mark.parametrize(
    "statuses, required, demoted, expected",
    [
        ((P, P), 0, False, (0, 0)),
        ((P, F), 0, False, (0, 128)),
        ((P, F), 1, False, (0, 0)),
        ((F, F), 1, False, (128, 128)),
        ((F, R), 1, True, (128, 128)),
        ((P, F, F), 2, False, (0, 128, 128)),
        ((U, F), 1, False, (0, 0)),  # a reload replaced the check that passed
        ((U, F), 1, True, (0, 128)),  # a reload added a check, which does not make up for the one that fails
        ((U, F), 0, True, (0, 128)),
        ((F,), 2, True, (128,)),  # the node leaves out the others
        ((), 0, False, ()),
    ],
)
def test_checks_demote_a_member_when_too_few_pass(
    statuses: tuple[HealthStatus, ...], required: int, demoted: bool, expected: tuple[int, ...]
) -> None:
    checks = [(check(str(index)), status) for index, status in enumerate(statuses)]
    assert tuple(health_demotions(checks, required, demoted=demoted).values()) == expected


def test_a_member_leaves_the_election_only_while_its_check_fails() -> None:
    """If it had to pass for minutes before, nobody would have the address although every host is well again."""
    excludes = check("disk", demotion=None)
    assert health_demotions([(excludes, F)], 0, demoted=True) == {"disk": None}
    assert health_demotions([(excludes, R)], 0, demoted=True) == {"disk": 128}
    assert health_demotions([(excludes, F), (check("web"), P)], 1, demoted=True) == {"disk": 0, "web": 0}


def test_a_check_counts_its_equal_results_and_remembers_whether_the_last_failure_was_a_timeout():
    thresholds = Thresholds(1, 1)
    seen = [(thresholds.last_passed, thresholds.consecutive, thresholds.timed_out)]
    for now, (passed, timed_out) in enumerate([(False, False), (False, True), (True, False), (False, False)]):
        thresholds.observe(passed, now, timed_out=timed_out)
        seen.append((thresholds.last_passed, thresholds.consecutive, thresholds.timed_out))
    assert seen == [(None, 0, False), (False, 1, False), (False, 2, True), (True, 1, True), (False, 1, False)]


@pytest.mark.parametrize(
    "standings, fitness",
    [
        ([(F, 127), (P, 0)], Fitness.ABLE),
        ([(F, 64), (F, 64)], Fitness.FAILING),
        ([(F, None)], Fitness.FAILING),
        ([(F, 64), (HealthStatus.TIMING_OUT, 64)], Fitness.TIMING_OUT),
        ([(F, 64), (R, 64)], Fitness.RECOVERING),
    ],
)
def test_the_demotions_of_the_checks_add_up_to_the_fitness(standings, fitness):
    checks = [(check(str(index), demotion), status) for index, (status, demotion) in enumerate(standings)]
    assert health_fitness(checks, {one.name: one.demotion for one, _ in checks}) is fitness
