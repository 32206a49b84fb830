"""The age of an address conflict decides whether a master stays, so it must not follow the wall clock."""

from types import SimpleNamespace

import pytest

from carp_sidecar.group import statistics


@pytest.mark.parametrize("step_s", [-3600, 3600])
def test_a_step_of_the_wall_clock_does_not_change_the_age_of_a_conflict(monkeypatch, step_s):
    counters = statistics.Statistics()
    counters.conflict("02:00:00:00:00:09", now=100)
    stepped = counters.other_owner.since + step_s
    monkeypatch.setattr(statistics, "time", SimpleNamespace(time=lambda: stepped))
    assert not counters.has_lasting_conflict(now=101)
    counters.conflict("02:00:00:00:00:09", now=130)
    assert counters.has_lasting_conflict(now=131)
    assert not counters.has_lasting_conflict(now=200)
