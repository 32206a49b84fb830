"""The mark ``sampled`` keeps cases that differ as much as possible, and leaves the others to CI."""

from unittest.mock import Mock, call

import pytest

from lab.run_report import Row, left_out
from lab.sampling import choose, count_left_out, in_ci, mark_repetitions_for_acceptance, mark_the_rest_slow


@pytest.mark.parametrize("count, chosen", [(1, [0]), (3, [0, 4, 2]), (9, [0, 4, 2, 1, 3, 5])])
def test_a_sample_has_each_value_before_it_repeats_one(count, chosen):
    assert choose([{"fault": fault, "seed": seed} for fault in ([], {}) for seed in range(3)], count) == chosen


def case(test, value, folder="unit", **marks):
    made = Mock(function=test, callspec=Mock(params={"value": value}, id=str(value)), get_closest_marker=marks.get)
    made.path.parent.name = folder
    return made


def test_the_cases_outside_the_sample_become_slow():
    one = pytest.mark.sampled(1)
    cases = [case("a", 0, sampled=one, acceptance=True), case("a", 1, sampled=one), case("a", 2, sampled=one)]
    cases.append(case("a", 3))
    mark_the_rest_slow(cases)
    assert [case.add_marker.mock_calls for case in cases] == [[], [], [call(pytest.mark.slow)], []]


def test_the_scenarios_take_turns_with_their_kinds_and_keep_each_one():
    tests = {"a": ["Strict", "Compatible", "IPv6"], "b": ["Strict", "Compatible"], "c": [0, "value1", True, "a/b-c+d"]}
    cases = [case(test, value, "virtual") for test, values in tests.items() for value in values]
    mark_the_rest_slow(cases)
    kept = [(case.function, case.callspec.id) for case in cases if not case.add_marker.called]
    assert kept == [("a", "Strict"), ("a", "IPv6"), ("b", "Compatible"), ("c", "0")]


def test_ci_keeps_three_virtual_cases_of_a_test_and_each_of_its_kinds():
    cases = [case("a", value, "virtual", slow=True) for value in (1, 2, 3, "IPv6", "IPv6-4")]
    cases += [case("a", 5, "virtual"), case("a", 6, "virtual"), case("a", 7, "virtual", slow=True, sampled=True)]
    cases += [case("b", value, "virtual") for value in range(5)]
    cases += [case("c", value, "netns", slow=True) for value in range(5)]
    mark_repetitions_for_acceptance(cases)
    assert [case.callspec.id for case in cases if case.add_marker.called] == ["2", "3", "IPv6-4"]
    cases[1].add_marker.assert_called_once_with(pytest.mark.acceptance)


def test_the_report_says_what_the_quick_part_leaves_out():
    cases = [case("a", 0), case("a", 1, slow=True), case("a", 2, timing=True), case("a", 3, slow=True, acceptance=True)]
    slow, acceptance = count_left_out(cases)
    assert left_out([Row("static"), Row("unit", slow_cases=slow, acceptance_cases=acceptance)]).splitlines() == [
        "Cases left out:",
        "  for `make test-slow` and CI: 1 in unit",
        "  for `make acceptance`: 2 in unit",
    ]


def test_values_that_are_not_kept_in_ci_go_to_acceptance():
    assert in_ci("ab", "b") == [pytest.param("a", marks=pytest.mark.acceptance), "b"]
