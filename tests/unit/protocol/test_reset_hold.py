"""For how long a successor spares the connections of its predecessor."""

import pytest

from carp_protocol.election.hold import ResetHold


@pytest.mark.parametrize(
    "limit_s, contacts, can_serve, ends_at",
    [
        pytest.param(3, [100.05], True, 102.1, id="counted from the last advert"),
        pytest.param(3, [110, 100], True, 102.1, id="early contact that is reported late"),
        pytest.param(0.5, [100], True, 100.2, id="nothing left to wait"),
        pytest.param(3, [110, 120], True, 113.1, id="counted from the first contact"),
        pytest.param(3, [], True, 160, id="no contact"),
        pytest.param(3, [159], True, 162.1, id="late contact"),
        pytest.param(3, [100], False, 160, id="unable to serve"),
        pytest.param(90, [], True, 190, id="a long limit"),
        pytest.param(90, [], False, 190, id="a long limit and unable to serve"),
        pytest.param(0, [], True, 100, id="switched off"),
    ],
)
def test_a_hold_lasts_for_its_limit_and_without_contact_for_at_most_a_minute(limit_s, contacts, can_serve, ends_at):
    hold = ResetHold()
    hold.begin(100, silent_since=99)
    for at in contacts:
        hold.note_contact(at)
    assert hold.ends_at(limit_s, can_serve=can_serve) == pytest.approx(ends_at)
    assert hold.lacks_contact is (not contacts)


def test_a_host_that_cannot_drop_resets_does_not_hold():
    hold = ResetHold()
    hold.is_possible = False
    hold.begin(100, silent_since=99)
    assert hold.ends_at(3, can_serve=True) is None


def test_contact_alone_begins_no_hold():
    hold = ResetHold()
    hold.note_contact(100)
    assert hold.ends_at(3, can_serve=True) is None
