"""Which of two equal Compatible masters steps down."""

import pytest

from carp_protocol.election.tie import TIE_WAIT_S, Tie, TieAction
from carp_protocol.packets.messages import MasterSeen
from carp_protocol.rank import Rank


def actions(times, sources=("10.0.0.1",), source="10.0.0.2", other_source=""):
    """Return what a master with a dead time of 3 s does about adverts of its rival at these times."""
    tie = Tie()
    return [tie.receive_advert(MasterSeen(source, Rank(1, 0), now, other_source), sources, 3, now) for now in times]


def test_a_tie_is_decided_after_a_wait_and_forgotten_after_a_dead_time_of_silence():
    assert actions([0.5, 0.7, 0.5 + TIE_WAIT_S, 3.5, 6.5]) == [
        TieAction.CHALLENGE,
        TieAction.WAIT,
        TieAction.STAY,
        TieAction.STAY,
        TieAction.CHALLENGE,
    ]


@pytest.mark.parametrize(
    "mine, theirs, action",
    [
        pytest.param(["10.0.0.3"], ["10.0.0.2"], TieAction.STEP_DOWN, id="a higher address"),
        pytest.param(["10.0.0.2"], ["10.0.0.2"], TieAction.STEP_DOWN, id="the same address"),
        pytest.param(["10.0.9.1"], ["10.0.0.2"], TieAction.STAY, id="the last byte counts most"),
        pytest.param(["10.0.1.2"], ["10.0.2.2"], TieAction.STAY, id="the byte before it counts next"),
        pytest.param(["fe80::9", "10.0.0.1"], ["fe80::2", "10.0.0.2"], TieAction.STAY, id="IPv4 decides"),
        pytest.param(["fe80::1", "10.0.0.9"], ["fe80::2"], TieAction.STAY, id="only IPv6 in common"),
        pytest.param(["10.0.0.1"], ["fe80::2"], TieAction.STEP_DOWN, id="no family in common"),
    ],
)
def test_the_lower_address_wins_a_tie_as_in_ucarp(mine, theirs, action):
    assert actions([10, 11], mine, *theirs)[-1] is action
