"""No client waits more than a second longer with the detour than without it. This needs a quiet machine."""

import pytest

from lab.detour_comparison import case_of, compare

pytestmark = [pytest.mark.needs("netns", "nft"), pytest.mark.timing]


@pytest.mark.parametrize("seed", range(48))
def test_the_detour_is_never_worse_than_none(seed):
    case = case_of(seed)
    off, on, faults = compare(case, slack_s=1)
    print(f"\n{seed}: {case}\n  off: {off}\n  on:  {on}")
    assert not faults, case
