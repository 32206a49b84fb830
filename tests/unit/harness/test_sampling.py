"""The mark ``sampled`` keeps cases that differ as much as possible, and leaves the others to CI."""

from unittest.mock import Mock, call

import pytest

from lab.sampling import choose, mark_the_rest_slow


@pytest.mark.parametrize("count, chosen", [(1, [0]), (3, [0, 4, 2]), (9, [0, 4, 2, 1, 3, 5])])
def test_a_sample_has_each_value_before_it_repeats_one(count, chosen):
    assert choose([{"fault": fault, "seed": seed} for fault in ([], {}) for seed in range(3)], count) == chosen


def test_the_cases_outside_the_sample_become_slow():
    def case(seed, **marks):
        return Mock(function="test", callspec=Mock(params={"seed": seed}), get_closest_marker=marks.get)

    one = pytest.mark.sampled(1)
    cases = [case(0, sampled=one, acceptance=True), case(1, sampled=one), case(2, sampled=one), case(3)]
    mark_the_rest_slow(cases)
    assert [case.add_marker.mock_calls for case in cases] == [[], [], [call(pytest.mark.slow)], []]
