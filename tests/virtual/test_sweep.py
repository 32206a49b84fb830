"""A seeded part of ``make chaos ARGS=--sweep``, against the recorded costs of earlier releases."""

import pytest

from carp_common.kernel.frames import ALL_NODES_MAC
from chaos.connections.plan import Step
from chaos.sweep import groups
from chaos.sweep.cells import Cell
from chaos.sweep.comparison import Comparison
from chaos.sweep.costs import PLAYS, higher_costs
from chaos.sweep.record import CELLS, recorded
from chaos.sweep.virtual.play import play
from virtual.segment import Segment

RECORDED = recorded()


def costs_of(cell, number=0):
    costs, _logs = play(cell, number)
    return costs


@pytest.mark.sampled(3)
@pytest.mark.parametrize("cell", CELLS, ids=lambda cell: cell.name)
def test_clients_fare_no_worse_than_with_a_release(cell):
    assert RECORDED
    ours = []
    for release, plays in RECORDED.items():
        assert len(plays[cell.name]) == PLAYS["virtual"], f"record {release} again with chaos.sweep.record"
        comparison = Comparison(cell, release, ours, plays[cell.name])
        while comparison.result == "undecided":
            ours.append(costs_of(cell, len(ours)))
        assert comparison.result != "worse", f"against {release}: {comparison.describe()}"


@pytest.mark.slow
def test_a_play_is_repeatable_and_shows_a_slower_failover(monkeypatch):
    cell = Cell("virtual", "hosts", frozenset(), Step("death"))
    usual = costs_of(cell)
    assert costs_of(cell) == usual
    monkeypatch.setitem(groups.INNER, "advertisement_interval", "350ms")
    assert "outage_s" in higher_costs("virtual", [costs_of(cell)], [usual])


@pytest.mark.slow
def test_a_play_shows_that_ipv6_addresses_are_not_announced(monkeypatch):
    cell = Cell("virtual", "hosts", frozenset({"ipv6", "interface-mac"}), Step("death"))
    usual = costs_of(cell)
    forward = Segment.forward
    monkeypatch.setattr(Segment, "forward", lambda *sent: sent[-1].startswith(ALL_NODES_MAC) or forward(*sent))
    assert "outage_s" in higher_costs("virtual", [costs_of(cell)], [usual])
