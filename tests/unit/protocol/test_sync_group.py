"""What the groups of a sync group demote one another by."""

import pytest

from carp_protocol.election.sync_group import UNABLE_DEMOTION, SyncedGroupState, SyncGroup
from simulation.members import Member

FINE = SyncedGroupState(demotions={}, unable=False, is_master=True, follows=False)
BACKUP = SyncedGroupState(demotions={}, unable=False, is_master=False, follows=True)


def test_a_group_without_a_link_demotes_the_others() -> None:
    lost = FINE._replace(unable=True, is_master=False)
    assert SyncGroup().shared_demotions([lost, FINE, FINE], 1.0, 0.0) == [0, UNABLE_DEMOTION, UNABLE_DEMOTION]


def test_all_groups_of_a_host_have_the_same_demotion_in_the_end() -> None:
    situations = [FINE._replace(demotions={"health/web": 128}), FINE._replace(demotions={"manual": 10}), FINE]
    shared = SyncGroup().shared_demotions(situations, 1.0, 0.0)
    assert [sum(situation.demotions.values()) + more for situation, more in zip(situations, shared, strict=True)] == [
        138,
        138,
        138,
    ]


def test_maintenance_of_a_host_counts_once_and_less_than_a_group_that_another_one_cannot_serve() -> None:
    """Otherwise the other host would take over the rest, although neither has all groups then."""
    assert SyncGroup().shared_demotions([FINE._replace(demotions={"configuration": 200})] * 2, 1.0, 0.0) == [0, 0]
    assert SyncGroup().shared_demotions([BACKUP, BACKUP._replace(unable=True)], 1.0, 0.0) == [UNABLE_DEMOTION, 0]


def test_groups_that_are_apart_for_long_follow_the_first() -> None:
    """Only the host without the first group gives way, or both would."""
    without_first, with_first = SyncGroup(), SyncGroup()
    for now, late in ((0.0, 0), (5.9, 0), (6.0, 1)):
        assert without_first.shared_demotions([BACKUP, FINE], 1.0, now) == [late, late]
        assert with_first.shared_demotions([FINE, BACKUP], 1.0, now) == [0, 0]
    assert without_first.shared_demotions([BACKUP, BACKUP], 1.0, 7.0) == [0, 0]


def advertised(situations):
    """The demotion in the adverts of each group, after a minute in this situation."""
    sync_group, totals = SyncGroup(), []
    sync_group.shared_demotions(situations, 1.0, 0.0)
    for situation, shared in zip(situations, sync_group.shared_demotions(situations, 1.0, 60.0), strict=True):
        engine = Member.make(sync_group="gateway").engine
        for name, amount in {**situation.demotions, "sync-group": shared}.items():
            engine.set_demotion(name, amount, 60.0)
        totals.append(engine.demotions.total)
    return totals


def test_no_sum_of_demotions_hides_that_groups_are_apart_or_that_one_cannot_be_served():
    sick = FINE._replace(demotions={"health/provider": 128, "health/dns": 128})
    assert advertised([FINE, sick]) == [252, 252]
    assert advertised([BACKUP, sick]) == [253, 253]
    assert advertised([BACKUP._replace(unable=True), sick])[1] == UNABLE_DEMOTION


@pytest.mark.parametrize("has_just_lost, after_s", [(True, 0), (False, 3.5)])
def test_a_host_that_has_lost_the_first_group_to_a_living_master_gives_way_at_once(has_just_lost, after_s):
    sync_group, apart = SyncGroup(), [BACKUP._replace(has_just_lost=has_just_lost), FINE]
    sync_group.shared_demotions(apart, 0.5, 0)
    sync_group.shared_demotions([FINE, FINE], 0.5, 1)
    times = [10 + halves / 2 for halves in range(10)]
    assert next(now for now in times if sync_group.shared_demotions(apart, 0.5, now) == [1, 1]) == 10 + after_s
