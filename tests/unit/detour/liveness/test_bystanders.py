"""One of two nodes asks its neighbors whether it is cut off, although the kernel forgets them with the carrier."""

import pytest

from carp_common.documents.detour_view import Host, View
from carp_detour.liveness import bystanders, probes

VIEW = View("a", (Host("a", ("10.0.0.1",)), Host("b", ("10.0.0.2",))))


@pytest.fixture
def neighbors(monkeypatch):
    """The kernel's neighbors, with their devices. None of them answers."""
    known = {"10.0.0.200": 2}
    monkeypatch.setattr(bystanders, "_gateways", list)
    monkeypatch.setattr(bystanders, "_candidates", lambda *_: iter(known.items()))
    monkeypatch.setattr(probes.NeighborProbes, "ask_on_link", lambda *_: True)
    return known


def test_a_list_between_the_loss_of_the_carrier_and_its_notice_forgets_no_bystander(neighbors):
    asker = bystanders.Bystanders()
    asker.step(VIEW, 100.0, is_alone=False)
    neighbors.clear()
    asker.step(VIEW, asker.list_at, is_alone=False)
    assert not asker.step(VIEW, 103.2, is_alone=True)


def test_a_bystander_that_has_left_does_not_keep_the_other_node_from_counting_as_dead(neighbors):
    asker = bystanders.Bystanders()
    asker.step(VIEW, 100.0, is_alone=False)
    neighbors.clear()
    for _ in range(2):
        asker.step(VIEW, asker.list_at, is_alone=False)
    assert asker.step(VIEW, 106.2, is_alone=True)


def test_the_bystanders_are_still_known_if_the_carrier_is_lost_again_at_once(neighbors):
    asker = bystanders.Bystanders()
    asker.step(VIEW, 100.0, is_alone=False)
    neighbors.clear()
    asker.step(VIEW, 101.0, is_alone=True)
    asker.step(VIEW, asker.list_at, is_alone=False)
    assert not asker.step(VIEW, 104.2, is_alone=True)


def test_a_gateway_that_has_left_is_forgotten_three_seconds_after_it_was_missed(neighbors, monkeypatch):
    monkeypatch.setattr(bystanders, "_gateways", lambda: [(2, bytes([10, 0, 0, 200]))])
    asker = bystanders.Bystanders()
    asker.step(VIEW, 100.0, is_alone=False)
    neighbors.clear()
    for _ in range(2):
        asker.step(VIEW, now := asker.list_at, is_alone=False)
    assert (now, asker.step(VIEW, now + 0.2, is_alone=True)) == (133.0, True)
