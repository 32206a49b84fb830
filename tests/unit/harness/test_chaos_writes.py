"""Which writes ``make chaos`` counts as confirmed by a host that was not the master."""

import pytest

from chaos.writes.plan import LAST_FAULTS, make_round
from chaos.writes.strays import Change, Write, stray_writes


def strays_in(history):
    """In a history, ``+a`` adds the address, ``-a`` removes it, and ``a`` is a write. Return the places of strays."""
    words = list(enumerate(history.split()))
    writes = [Write(place, word) for place, word in words if word.isalpha()]
    changes = [Change(place, word[1], word[0] == "+") for place, word in words if not word.isalpha()]
    return [write.at_s for write in stray_writes(writes, changes)]


@pytest.mark.parametrize(
    "history, strays",
    [
        pytest.param("+a a -a +b b", [], id="a handover"),
        pytest.param("+a a +b a -b a", [], id="a backup that is cut off"),
        pytest.param("+a a +b b -b a b", [6], id="a relay"),
        pytest.param("+a a +b b +a a b -a", [5], id="a master that wakes and renews its address"),
        pytest.param("+a a +b b a -b a", [4], id="a master that returns"),
    ],
)
def test_a_write_is_a_stray_unless_the_latest_serving_holder_confirms_it(history, strays):
    assert strays_in(history) == strays


def test_a_round_follows_from_its_seed_and_goes_on_only_while_both_hosts_run():
    for number in range(50):
        setup, steps = make_round(7, number)
        assert (setup, steps) == make_round(7, number)
        assert not any(step.fault in LAST_FAULTS for step in steps[:-1])
