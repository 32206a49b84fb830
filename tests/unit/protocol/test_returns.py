"""Tests the table of ``returns.py``. ``test_absence.py`` has whole histories."""

from dataclasses import replace

import pytest

from carp_protocol.effects import State
from carp_protocol.election.facts import SyncGroupFacts
from carp_protocol.election.returns import TRANSITIONS, Event, If, ReturnState, Step, transition
from carp_protocol.fitness import Fitness
from carp_protocol.settings.config import Mode, Preemption
from simulation.members import Member, cluster, parse, run_together
from unit.protocol.histories import lose_carrier

ROWS = [(event, row) for event, rows in TRANSITIONS.items() for row in rows]


def test_the_table_uses_every_event_condition_and_step():
    assert set(TRANSITIONS) == set(Event)
    assert {one for _, row in ROWS for one in row.conditions} == set(If)
    assert {row.step for _, row in ROWS} == set(Step)


def test_no_row_is_hidden_by_an_earlier_one():
    for event, row in ROWS:
        assert any(transition(state, event, row.conditions.__contains__) is row for state in row.states), row


def test_no_condition_lets_a_master_with_a_hook_return():
    assert transition(ReturnState.UNINTERRUPTED, Event.INTERRUPTED, If.HOOK.__eq__).to is ReturnState.BARRED
    for _, row in ROWS:
        if row.step in (Step.RETURN, Step.CONTINUE):
            assert row.states == (ReturnState.MAY_RETURN,)


def test_the_comparison_with_a_successor_is_a_query():
    assert [row.to for row in TRANSITIONS[Event.SUCCESSOR_HOLDS]] == [None]


def fitness_of_bow_outs(member):
    """Return bits 12 to 14 at offset 38 of each bow-out that the member has sent."""
    return [packet[38] >> 4 & 7 for packet in member.packets() if packet[2] == 255]


@pytest.mark.parametrize("delay_s, bow_outs", [(0, []), (30, [4])])
def test_after_a_blink_a_master_with_a_hook_goes_first_only_without_a_delay(delay_s, bow_outs):
    master, _ = cluster(0, 100, hook=("/hook",), preemption=Preemption(enabled=True, delay_s=delay_s))
    lose_carrier(master, 1)
    assert fitness_of_bow_outs(master) == bow_outs


def test_a_master_that_was_asked_and_cannot_serve_declines_with_the_fitness_3():
    master, backup = cluster(0, 100, hook=("/hook",))
    lose_carrier(master, 1)
    assert fitness_of_bow_outs(master) == [4]
    master.engine.set_demotion("web", 128, master.now, Fitness.FAILING)
    master.hear(backup.engine.sign_solicitation(backup.now), backup.number)
    assert [packet[38] >> 4 & 7 for _, packet in master.advance(0.5) if packet[2] == 255] == [3]


def test_a_master_that_cannot_serve_after_a_very_short_blink_does_not_repeat_its_bow_out_in_a_loop():
    master, _ = cluster(0, 100, hook=("/hook",))
    lose_carrier(master, 0.001)
    master.engine.set_demotion("web", 128, master.now, Fitness.FAILING)
    for _ in range(10):
        master.now = max(master.now, master.engine.next_timer())
        master.engine.handle_timer(master.now)
    assert master.state() is State.MASTER
    assert fitness_of_bow_outs(master) == [4, 4]


def blink(master):
    """Let the carrier blink, and return whether the master goes first. It is master again afterwards."""
    master.packets()
    lose_carrier(master, 0.1)
    goes_first = not fitness_of_bow_outs(master)
    master.advance(2)
    assert master.state() is State.MASTER
    return goes_first


@pytest.mark.parametrize("obstacle", ["limited fitness", "unsteady carrier", "no preemption"])
def test_a_master_with_a_hook_goes_first_again_when_the_obstacle_ends(obstacle):
    master = Member.make(hook=("/hook",), preemption=Preemption(enabled=True), advertisement_interval_s=0.5)
    engine = master.become_master().engine
    config = engine.config
    match obstacle:
        case "limited fitness":
            engine.set_demotion("web", 10, master.now, Fitness.LIMITED)
        case "unsteady carrier":
            assert blink(master)
        case _:
            engine.reconfigure(replace(config, preemption=Preemption(enabled=False)), master.now)
    assert not blink(master)
    engine.set_demotion("web", 0, master.now)
    engine.reconfigure(config, master.now)
    master.advance(60)
    assert blink(master)


def test_a_former_master_waits_longer_for_its_checks_only_in_the_blink_in_which_it_was_asked():
    master, backup = cluster(0, 100, hook=("/hook",), preemption=Preemption(enabled=True))
    for is_asked, wait_s, fitness in [(False, 0.2, 4), (True, 1.0, 3), (False, 0.2, 4)]:
        master.engine.set_unconfirmed_demotion(128, master.now)
        lose_carrier(master, 0.1)
        back_at = backup.now = master.now
        if is_asked:
            master.hear(backup.engine.sign_solicitation(backup.now), backup.number)
        at, packet = next(sent for sent in master.advance(1.2) if sent[1][2] == 255)
        assert (at - back_at, packet[38] >> 4 & 7) == (pytest.approx(wait_s, abs=0.03), fitness)
        master.engine.set_unconfirmed_demotion(0, master.now)
        master.advance(10)
        assert master.state() is State.MASTER


PREEMPTING = {"hook": ("/hook",), "preemption": Preemption(enabled=True)}


@pytest.mark.parametrize("hook, is_provisional", [((), False), (("/hook",), True)], ids=["no hook", "hook"])
def test_after_a_blink_only_a_master_that_may_return_stays_established(hook, is_provisional):
    master = Member.make(hook=hook, preemption=Preemption(enabled=True), advertisement_interval_s=5).become_master()
    master.advance(300)
    lose_carrier(master, 0.1)
    _, advert = master.advance(6)[-1]
    assert (master.state(), bool(parse(advert)[1].provisional_s)) == (State.MASTER, is_provisional)


def test_after_a_blink_a_master_with_a_hook_does_not_go_first_in_a_flapping_group():
    master, _ = cluster(0, 100, **PREEMPTING)
    master.engine.set_sync_group(SyncGroupFacts(flapping_until=master.now + 30))
    lose_carrier(master, 0.1)
    assert fitness_of_bow_outs(master) == [4]


def test_a_master_with_a_hook_that_was_only_paused_sends_no_late_bow_out():
    master = Member.make(hook=("/hook",)).become_master()
    master.engine.set_demotion("web", 128, master.now, Fitness.FAILING)
    master.now += 30
    assert [packet for _, packet in master.advance(2) if packet[2] == 255] == []
    assert master.state() is State.MASTER


def replace_unplugged(members, seconds):
    """Let the master lose its carrier for ``seconds``, in which the backup has to take over."""
    members[0].engine.link_changed(False, members[0].now)
    run_together(members, seconds)
    assert members[1].state() is State.MASTER


def preempts_soon(members):
    """Give the carrier back, and return whether the former master preempts without the wait of 4 s."""
    former = members[0]
    former.engine.link_changed(True, former.now)
    run_together(members, 3.5)
    is_soon = former.state() is State.MASTER
    run_together(members, 2)
    assert former.state() is State.MASTER
    return is_soon


@pytest.mark.parametrize("lost_s, is_soon", [(2, True), (5, False)])
def test_a_member_with_a_hook_waits_for_its_carrier_only_after_more_than_a_blink(lost_s, is_soon):
    members = cluster(0, 100, advertisement_interval_s=0.5, **PREEMPTING)
    replace_unplugged(members, lost_s)
    assert preempts_soon(members) is is_soon


def test_a_change_of_the_rank_does_not_turn_a_long_loss_of_the_carrier_into_a_blink():
    former, _ = members = cluster(0, 100, **PREEMPTING)
    replace_unplugged(members, 5)
    former.engine.set_demotion("web", 10, former.now)
    former.engine.set_demotion("web", 0, former.now)
    assert not preempts_soon(members)


def test_a_compatible_member_with_a_hook_does_not_wait_for_its_carrier():
    members = cluster(0, 100, mode=Mode.COMPATIBLE, advertisement_interval_s=1, **PREEMPTING)
    replace_unplugged(members, 5)
    assert preempts_soon(members)


def test_a_strict_group_that_is_synced_with_a_compatible_one_does_not_wait_for_its_carrier():
    members = cluster(0, 100, sync_group="all", **PREEMPTING)
    for member in members:
        member.engine.set_sync_group(SyncGroupFacts(counts_fitness=False))
    replace_unplugged(members, 5)
    assert preempts_soon(members)
