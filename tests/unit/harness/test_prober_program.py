"""The probing program of the tests, where a mistake looks like an outage."""

import time

import pytest

from lab.programs.prober_program import Record


def test_answers_are_in_time_although_the_clock_of_the_machine_is_set(monkeypatch: pytest.MonkeyPatch) -> None:
    record = Record(late_answer_s=600)
    probe = record.sent(time.monotonic())
    clock = time.time
    monkeypatch.setattr(time, "time", lambda: clock() + 3600)
    record.answered(probe, time.time(), 64)
    assert record.outages() == []


@pytest.mark.parametrize("pause, lost", [((0.001, 0.25), 0), ((0.001, 0.1), 1), ((0.3, 0.6), 1), (None, 1)])
def test_an_answer_is_not_late_by_the_time_in_which_the_machine_stood_still(pause, lost) -> None:
    record = Record(late_answer_s=0.1)
    sent = time.monotonic() - 1
    probe = record.sent(sent)
    if pause:
        record.paused(sent + pause[0], sent + pause[1])
    record.answered_after[probe] = 0.251
    result = record.result()
    assert (result["lost"], result["late_answers"], len(result["outages"])) == (lost, lost, lost)
