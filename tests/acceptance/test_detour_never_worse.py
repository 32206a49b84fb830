"""No client waits more than a second longer with the detour than without it. This needs a quiet machine."""

import time

import pytest

from lab.hosts.detour_comparison import FAULTS, case_of, compare, observe

pytestmark = [pytest.mark.needs("netns", "nft"), pytest.mark.timing]


@pytest.mark.parametrize("seed", range(48))
def test_the_detour_is_never_worse_than_none(seed):
    case = case_of(seed)
    off, on, faults = compare(case, slack_s=1)
    print(f"\n{seed}: {case}\n  off: {off}\n  on:  {on}")
    assert not faults, case


@pytest.mark.parametrize("detour", [False, True])
def test_the_result_does_not_depend_on_whether_the_dead_master_has_acknowledged_a_request(detour, monkeypatch):
    """A busy machine causes this by chance, in one of the two runs that are compared."""
    case = case_of(32)
    master_dies = FAULTS[case.fault]

    def dies_before_its_pod_answers(service):
        with service.pods_paused:
            time.sleep(0.5)
            master_dies(service)

    monkeypatch.setitem(FAULTS, case.fault, dies_before_its_pod_answers)
    assert observe(case, 4, detour=detour).lost == {"a"}
