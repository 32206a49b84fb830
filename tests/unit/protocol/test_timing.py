"""Every duration of CARP.md 3.2, in three dialects."""

from dataclasses import replace
from itertools import pairwise

import pytest

from carp_protocol.election.timing import HANDOVER_LIMIT_S, first_start_delay_s, timing_of, widest_rank_delay_s
from carp_protocol.fitness import Fitness
from carp_protocol.rank import Rank
from carp_protocol.settings.config import Authentication, Dialect, GroupConfig, Mode
from simulation.members import make_config


def config(dialect: Dialect | None, interval_s: float, advskew: int) -> GroupConfig:
    """None: Strict."""
    mode = Mode.COMPATIBLE if dialect else Mode.STRICT
    authentication = Authentication(mode=mode, key=b"k", dialect=dialect or Dialect.COMMON)
    return make_config(mode, authentication=authentication, advertisement_interval_s=interval_s, advskew=advskew)


COMMON, OPENBSD, STRICT = Dialect.COMMON, Dialect.OPENBSD, None


@pytest.mark.parametrize(
    "dialect, interval_s, advskew, dead_s",
    [
        (COMMON, 1, 0, 3.000), (COMMON, 1, 100, 3.391), (COMMON, 1, 254, 3.992),
        (COMMON, 2, 100, 6.391), (COMMON, 255, 254, 765.992),
        (OPENBSD, 1, 0, 3.000), (OPENBSD, 1, 100, 4.172), (OPENBSD, 1, 254, 5.977), (OPENBSD, 2, 100, 7.172),
        (STRICT, 1, 0, 3.125), (STRICT, 1, 100, 3.223), (STRICT, 0.1, 100, 0.3516), (STRICT, 2, 100, 6.348),
    ],
)  # fmt: skip
def test_the_dead_time_follows_from_the_configuration(
    dialect: Dialect | None, interval_s: float, advskew: int, dead_s: float
) -> None:
    assert timing_of(config(dialect, interval_s, advskew)).dead_time_s(interval_s) == pytest.approx(dead_s, abs=6e-4)


@pytest.mark.parametrize(
    "dialect, interval_s, sent_advskew, interval_of_adverts_s",
    [
        (COMMON, 1, 0, 1.0), (COMMON, 1, 100, 1.390625), (COMMON, 10, 240, 10.9375), (COMMON, 1, 240, 1.9375),
        (OPENBSD, 1, 100, 1.390625), (OPENBSD, 10, 240, 10.9375),
        (STRICT, 1, 100, 1.0), (STRICT, 0.1, 100, 0.1), (STRICT, 10, 128, 10.0),
    ],
)  # fmt: skip
def test_the_advert_interval_follows_from_the_configuration(
    dialect: Dialect | None, interval_s: float, sent_advskew: int, interval_of_adverts_s: float
) -> None:
    assert timing_of(config(dialect, interval_s, 0)).advert_interval_s(sent_advskew) == pytest.approx(
        interval_of_adverts_s
    )


@pytest.mark.parametrize("interval_s", [0.01, 0.1, 0.2, 1.0, 60.0])
@pytest.mark.parametrize("started_at", [12345.678, 0.0, 99999.999])
def test_a_master_moves_to_the_phase_of_its_group_and_is_never_late(interval_s: float, started_at: float) -> None:
    timing = timing_of(config(STRICT, interval_s, 16))
    spoken = [started_at]
    for _ in range(30):
        spoken.append(timing.next_advert_at(16, spoken[-1]))
    gaps = [(after - before) / interval_s for before, after in pairwise(spoken)]
    assert all(7 / 8 - 1e-6 < gap < 1 + 1e-6 for gap in gaps)
    assert gaps[8:] == pytest.approx([1] * 22, abs=1e-5)
    late = timing.next_advert_at(16, spoken[-1] + interval_s / 100)
    assert late == pytest.approx(spoken[-1] + interval_s, abs=interval_s / 1000), "it makes up for a delay"


@pytest.mark.parametrize("vhids", [range(1, 9), range(1, 25, 3), range(100, 116, 2)])
def test_a_host_with_eight_groups_is_never_silent_for_long(vhids: range) -> None:
    moments = sorted(timing_of(replace(config(STRICT, 1, 0), vhid=vhid)).phase for vhid in vhids)
    gaps = [(after - before) % 1 for before, after in pairwise([*moments, moments[0]])]
    assert sum(gap * gap for gap in gaps) / 2 == pytest.approx(1 / 6), (
        "mean time from the death of the host to the first advert that is missing"
    )


@pytest.mark.parametrize("dialect", [COMMON, OPENBSD])
def test_a_compatible_master_does_not_move_to_the_phase_of_its_group(dialect: Dialect) -> None:
    assert timing_of(config(dialect, 1, 1)).next_advert_at(1, 12345.678) == pytest.approx(12345.678 + 1 + 1 / 256)


def test_the_dead_time_follows_the_interval_of_the_master() -> None:
    assert timing_of(config(STRICT, 0.1, 128)).dead_time_s(2.0) == pytest.approx(2 * 3.125 + 0.125)
    assert timing_of(config(COMMON, 1, 128)).dead_time_s(2.0) == pytest.approx(6.5)


@pytest.mark.parametrize("interval_s", [0.01, 0.1, 1.0, 60.0])
@pytest.mark.parametrize("dialect", [STRICT, COMMON, OPENBSD])
def test_a_master_steps_down_before_the_best_backup_acts(dialect: Dialect | None, interval_s: float) -> None:
    best = timing_of(config(dialect, interval_s, 0))
    slowest = timing_of(config(dialect, interval_s, 254))
    assert slowest.advert_interval_s(254) < slowest.stall_limit_s < best.dead_time_s(interval_s) or interval_s < 1


@pytest.mark.parametrize("interval_s", [0.01, 0.1, 1.0, 60.0])
def test_ranks_follow_the_advskew_and_the_demoted_come_last(interval_s: float) -> None:
    timing = timing_of(config(STRICT, interval_s, 0))
    ranks = [Rank(1, skew, demotion) for demotion in (0, 1, 128, 254) for skew in (0, 1, 100, 254)]
    delays = [timing.rank_delay_s(rank) for rank in ranks]
    assert delays == sorted(set(delays))
    assert delays[0] == 0
    undemoted = [timing.rank_delay_s(rank) for rank in ranks if not rank.demotion]
    assert max(undemoted) < widest_rank_delay_s(interval_s) <= 0.128
    assert max(delays) < 2 * widest_rank_delay_s(interval_s) < HANDOVER_LIMIT_S


@pytest.mark.parametrize("interval_s", [0.01, 0.1, 1.0])
def test_the_fence_blocks_a_hung_master_before_the_best_backup_takes_over(interval_s: float) -> None:
    timing = timing_of(config(STRICT, interval_s, 0))
    assert interval_s < timing.lease_s() < timing.dead_time_s(interval_s)


def test_members_join_a_new_group_in_the_order_of_their_ranks() -> None:
    ranks = Rank(1, 0), Rank(1, 16), Rank(1, 32), Rank(1, 0, demotion=1), Rank(1, 16, demotion=1)
    assert [first_start_delay_s(rank) for rank in ranks] == [0, 1.125, 1.25, 2, 3.125]


@pytest.mark.parametrize(
    "demotion, fitness, steps",
    [
        (0, Fitness.ABLE, 128),
        (100, None, 256 + 100.5),
        (100, Fitness.ABLE, 256 + 100.5 / 2),
        (0, Fitness.RECOVERING, 384 + 0.5 / 4),
        (100, Fitness.FAILING, 448 + 100.5 / 4),
    ],
)
def test_each_level_of_fitness_has_its_own_window_of_turns(demotion: int, fitness: Fitness, steps: float) -> None:
    delay_s = timing_of(config(STRICT, 1, 128)).rank_delay_s(Rank(1, 128, demotion, fitness=fitness))
    assert delay_s == pytest.approx(steps * 0.0005)


def test_consecutive_groups_advertise_at_different_thirds_of_the_interval() -> None:
    phases = [timing_of(replace(config(STRICT, 1, 0), vhid=vhid)).phase for vhid in range(1, 7)]
    assert [3 * phase for phase in phases] == [1, 0, 2, 1, 0, 2]
