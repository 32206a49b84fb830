"""Tests what a successor knows about its takeover, and from when its hold counts."""

import pytest

from carp_protocol.effects import State
from carp_protocol.election.facts import SyncGroupFacts
from carp_protocol.election.hold import CONTACT_S
from carp_protocol.settings.config import Detection
from simulation.members import Member, cluster, run_together


def wait_for_takeover(backup):
    while backup.state() is not State.MASTER:
        backup.advance(max(0, backup.engine.next_timer() - backup.now))


def test_a_backup_that_was_paused_counts_the_absence_of_the_master_from_its_own_return():
    _, backup = cluster(0, 100, reset_after_s=20)
    backup.now += 10
    woke_at = backup.now
    wait_for_takeover(backup)
    backup.engine.client_seen(backup.now)
    assert backup.engine.hold_ends_at(backup.now) == pytest.approx(woke_at + 20 + CONTACT_S)


def test_a_long_interval_does_not_use_up_the_time_of_the_master():
    _, backup = cluster(0, 100, advertisement_interval_s=5, reset_after_s=60, detection=Detection.DEAD_TIME)
    heard_at = backup.engine.master.seen_at
    wait_for_takeover(backup)
    backup.engine.client_seen(backup.now)
    assert backup.engine.hold_ends_at(backup.now) == pytest.approx(heard_at + 4 + 60 + CONTACT_S)


@pytest.mark.parametrize(
    "fields, synced_hook, may_return",
    [
        ({}, None, True),
        ({"hook": ("/hook",)}, None, False),
        ({"sync_group": "both"}, None, True),
        ({"sync_group": "both"}, True, False),
        ({}, True, True),
    ],
)
def test_a_master_has_no_right_to_return_if_a_hook_may_have_stopped_its_service(fields, synced_hook, may_return):
    master = Member.make(**fields).become_master()
    if synced_hook:
        master.engine.set_sync_group(SyncGroupFacts(has_hook=True))
    master.engine.link_changed(False, master.now)
    assert master.engine.may_return is may_return


def test_a_better_member_displaces_a_provisional_master_after_30_s_without_preemption():
    worse = Member.make(1, advskew=100).become_master()
    better = Member.make(2)
    better.now = worse.now
    run_together([worse, better.start()], 29)
    assert worse.state() is State.MASTER
    run_together([worse, better], 4)
    assert (worse.state(), better.state()) == (State.BACKUP, State.MASTER)
