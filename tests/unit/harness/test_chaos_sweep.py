"""The cells of ``make chaos ARGS=--sweep``, what it measures, and when it calls a cell worse."""

import itertools
import math
from dataclasses import replace

import pytest

from carp_protocol.settings.table import GROUP
from chaos.connections.plan import FAULTS, FAULTS_OF_SWEEP, SETUPS, Step
from chaos.connections.rules import Absence, Call, Connection, Fault, Move, Record
from chaos.sweep import intended, report
from chaos.sweep.cells import TRAITS, VIRTUAL_TRAITS, Cell, all_cells
from chaos.sweep.comparison import Comparison, needless_prices
from chaos.sweep.costs import PLAYS, Costs
from chaos.sweep.groups import groups_of
from chaos.sweep.real.measure import MAX_HANG_S, measure
from chaos.sweep.run import decide
from chaos.sweep.settings import IRRELEVANT
from chaos.sweep.store import Store
from chaos.sweep.version import digest
from lab.hosts.sidecar import SOURCES

CELLS = all_cells()
DEATH = Cell("virtual", "hosts", frozenset(), Step("death"))
REPEATS = PLAYS[DEATH.layer]
GOOD = Costs(outage_s=0.2)
SLOW = Costs(outage_s=2.8)
NEEDED_TRAITS = {"service-down": "check", "uplink-down": "sync"}


def combinations_in(cells, traits):
    return {tuple(trait in cell.traits for trait in traits) for cell in cells}


@pytest.mark.parametrize("fault", FAULTS | FAULTS_OF_SWEEP)
def test_a_fault_meets_any_three_traits_and_each_gateway_with_and_without_each_trait(fault):
    cells = [cell for cell in CELLS if cell.step.fault == fault]
    traits = TRAITS.keys() - {NEEDED_TRAITS.get(fault)}
    virtual = {cell.traits: cell for cell in cells if cell.layer == "virtual"}.values()
    for three in itertools.combinations(traits, 3):
        assert len(combinations_in(virtual, three)) == 8
    for name, trait in itertools.product([name for name in SETUPS if SETUPS[name].gateway], traits - VIRTUAL_TRAITS):
        assert len(combinations_in([cell for cell in cells if cell.setup == name], [trait])) == 2


def settings_in(table):
    """Yield the name of each setting. Those of nested tables have a dot."""
    for row in table.settings:
        nested = getattr(getattr(row.kind, "item", row.kind), "settings", ())
        yield from [f"{row.key}.{one.key}" for one in nested] or [row.key]


def settings_of(group):
    for key, value in group.items():
        tables = [one for one in (value if isinstance(value, list) else [value]) if isinstance(one, dict)]
        yield from [f"{key}.{name}" for table in tables for name in table] or [key]


def test_each_setting_of_a_group_is_in_a_setup_or_irrelevant_for_a_reason():
    written = {cell.traits: cell for cell in CELLS if "imported" not in cell.traits}.values()
    groups = [group for cell in written for group in groups_of(cell, "a", SOURCES, ["hook"], {"check": ["check"]})]
    covered = {name for group in groups for name in settings_of(group)}
    assert set(settings_in(GROUP)) - covered == IRRELEVANT.keys(), "see tests/chaos/sweep/settings.py"
    assert all(IRRELEVANT.values())


def test_no_two_cells_share_a_name():
    assert len({cell.name for cell in CELLS}) == len(CELLS)


@pytest.mark.parametrize(
    "ours, result",
    [
        ([], "undecided"),
        ([GOOD], "not worse"),
        ([Costs(outage_s=0.25)], "not worse"),
        ([Costs(outage_s=0.3)] * REPEATS, "worse"),
        ([SLOW], "undecided"),
        ([SLOW, GOOD], "not worse"),
        ([SLOW, Costs(lost_older=1)], "not worse"),
        ([SLOW] * REPEATS, "worse"),
        ([Costs(hook_calls=1)] * REPEATS, "worse"),
    ],
)
def test_a_cell_is_worse_if_the_same_cost_is_higher_in_every_play(ours, result):
    assert Comparison(DEATH, "0.6.0", ours, [GOOD] * REPEATS).result == result


@pytest.fixture
def price(monkeypatch):
    price = intended.Price(("death",), Costs(outage_s=2.7), ("hook",))
    monkeypatch.setattr(intended, "INTENDED", [intended.Difference("A hook waits.", ("0.6.0",), [price])])
    return price


@pytest.mark.parametrize("last, is_needless", [([GOOD], True), ([SLOW], False), ([], False)])
def test_an_allowance_is_an_error_if_all_its_cells_were_played_and_none_needs_it(price, last, is_needless):
    *others, cell = [cell for cell in CELLS if intended.prices(cell, "0.6.0")]
    comparisons = [Comparison(one, "0.6.0", [GOOD], [GOOD]) for one in others]
    comparisons.append(Comparison(cell, "0.6.0", last, [GOOD]))
    assert needless_prices(comparisons, "0.6.0") == [price] * is_needless


@pytest.fixture
def price_of_draining(monkeypatch):
    price = intended.Price(("restart",), Costs(hang_s=1), ("drain_for", "preemption"), varies=True, buys_survival=True)
    monkeypatch.setattr(intended, "INTENDED", [intended.Difference("A new master holds.", ("0.9.0",), [price])])


@pytest.mark.usefixtures("price_of_draining")
@pytest.mark.parametrize("lost, result", [(0, "intended"), (1, "worse")])
def test_the_allowance_for_draining_covers_only_clients_that_survive_their_wait(lost, result):
    cell = next(cell for cell in CELLS if any(price.buys_survival for price in intended.prices(cell, "0.9.0")))
    ours, theirs = Costs(lost_older=lost, hang_s=1.7), Costs(lost_older=8, hang_s=0.2)
    assert Comparison(cell, "0.9.0", [ours] * 5, [theirs] * 5).result == result


@pytest.mark.usefixtures("price_of_draining")
def test_a_run_need_not_use_an_allowance_whose_cost_varies():
    comparisons = [Comparison(cell, "0.9.0", [GOOD], [GOOD]) for cell in CELLS if intended.prices(cell, "0.9.0")]
    assert comparisons
    assert not any(price.varies for price in needless_prices(comparisons, "0.9.0"))


@pytest.mark.usefixtures("price")
@pytest.mark.parametrize(
    "release, costs, result",
    [
        ("0.6.0", SLOW, "intended"),
        ("0.7.0", SLOW, "worse"),
        ("0.6.0", Costs(outage_s=6), "worse"),
        ("0.6.0", SLOW._replace(unfit_s=2), "worse"),
    ],
)
def test_an_intended_difference_covers_only_its_release_and_its_price(release, costs, result):
    cell = DEATH._replace(traits=frozenset({"hook"}))
    assert Comparison(cell, release, [costs] * REPEATS, [GOOD] * REPEATS).result == result


class FakeVersion:
    """Always has the same costs. Without costs, its plays fail."""

    name = "fake"
    release = "0.7.0"

    def __init__(self, folder, costs):
        self.store = Store(folder)
        self.played = 0
        self._costs = costs

    def play(self, cells):
        self.played += len(cells)
        for cell in cells if self._costs else ():
            self.store.add(cell, len(self.store.plays(cell)), self._costs, {})
        return ""


@pytest.mark.parametrize("costs, plays", [(GOOD, 1), (SLOW, REPEATS)])
def test_only_a_cell_that_looks_worse_is_repeated_and_a_second_run_plays_nothing(tmp_path, costs, plays):
    for expected in (plays, 0):
        ours = FakeVersion(tmp_path / "ours", costs)
        release = FakeVersion(tmp_path / "release", GOOD)
        decide([DEATH], ours, [release], jobs=1)
        assert (ours.played, release.played) == (expected, expected)


@pytest.mark.parametrize("costs, passes", [(GOOD, True), (SLOW, False), (None, False)])
def test_the_report_fails_and_names_a_cell_that_is_worse_or_never_finishes(tmp_path, costs, passes):
    ours = FakeVersion(tmp_path / "ours", costs)
    release = FakeVersion(tmp_path / "release", GOOD)
    decide([DEATH], ours, [release], jobs=1)
    comparison = Comparison(DEATH, release.release, ours.store.plays(DEATH), release.store.plays(DEATH))
    assert report.write(tmp_path / "sweep.md", ours, {release: [comparison]}, 0) == passes
    assert (DEATH.name in (tmp_path / "sweep.md").read_text()) != passes


@pytest.mark.parametrize("package, voids", [("carp_protocol", True), ("carp_agent", False)])
def test_only_a_change_of_the_daemon_voids_the_results(tmp_path, package, voids):
    before = digest(tmp_path)
    (tmp_path / package).mkdir()
    (tmp_path / package / "new.py").write_text("pass")
    assert (digest(tmp_path) != before) == voids


OLDER = Connection("active", "client", 4, opened_s=5, answered_s=5)


def costs_of(*connections, unfit=(), **fields):
    return measure(Record(list(connections), faults=[Fault("cut", "a", 10, 18)], ended_s=30, **fields), unfit, 0)


@pytest.mark.parametrize(
    "changes, costs",
    [
        ({"survived": True, "longest_wait_s": 2, "asked_s": 30}, Costs(hang_s=2)),
        ({"reset_s": 13, "longest_wait_s": 3}, Costs(lost_older=1, hang_s=3)),
        ({"asked_s": 10}, Costs(lost_older=1, hang_s=MAX_HANG_S)),
        ({"kind": "idle", "reset_s": 14}, Costs(lost_older=1, silent_hang_s=4)),
        ({"opened_s": 12, "answered_s": 12, "reset_s": 18, "is_of_stream": True}, Costs(lost_newer=1)),
    ],
)
def test_what_a_connection_adds_to_the_costs(changes, costs):
    assert costs_of(replace(OLDER, **changes)) == costs


def test_the_outage_is_the_time_in_which_new_connections_get_a_late_answer_or_none():
    answers_s = {9: 9, 10: math.inf, 11: 12, 12: 12, 13: 13}
    stream = [
        replace(OLDER, opened_s=opened_s, answered_s=answered_s, is_of_stream=True, survived=answered_s < math.inf)
        for opened_s, answered_s in answers_s.items()
    ]
    assert costs_of(*stream) == Costs(outage_s=2)


def test_an_unfit_host_counts_while_it_is_master_and_a_hook_after_the_fault_has_begun():
    moves = [Move("a", 1, True), Move("b", 11, True), Move("a", 19, False), Move("a", 27, True)]
    calls = [Call("a", at_s, "default", "BACKUP", "MASTER") for at_s in (1, 27)]
    assert costs_of(unfit=[Absence("a", 18)], moves=moves, calls=calls) == Costs(unfit_s=4, hook_calls=1)
