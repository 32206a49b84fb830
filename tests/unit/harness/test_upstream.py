"""How `make test-upstream` evaluates the results of Kubernetes' tests."""

import pytest

from upstream import run
from upstream.expectations import CANNOT_PASS, problem
from upstream.setups import PARTS

NEEDS_SPREAD = "should be able to switch session affinity for LoadBalancer service with Local traffic policy"


@pytest.mark.parametrize("part, accepted", [("spread", {"passed"}), ("defaults", {"failed", "skipped"})])
def test_a_test_has_to_pass_exactly_where_it_is_not_listed(part, accepted):
    states = ["passed", "failed", "skipped", "timedout", "crashed", None]
    assert {state for state in states if problem(part, NEEDS_SPREAD, state) is None} == accepted


def test_the_list_names_only_parts_that_exist():
    assert {part for _, parts, _ in CANNOT_PASS for part in parts} <= set(PARTS)


def test_a_resumed_run_repeats_only_unsettled_tests_and_reports_second_attempts(tmp_path, monkeypatch):
    monkeypatch.setattr(run, "OUTPUT", tmp_path)
    first = run.Results("defaults")
    first.add("good", "passed")
    first.add("flaky", "failed")
    first.add(NEEDS_SPREAD, "failed")
    second = run.Results("defaults")
    assert second.unsettled(["good", "flaky", NEEDS_SPREAD, "new"]) == ["flaky", "new"]
    second.add("flaky", "passed")
    assert list(second.summary(["good", "flaky"])) == ["defaults: 2 of 2 passed", "  passed in attempt 2: flaky"]
