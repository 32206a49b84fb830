"""The successor of an absent master holds its resets, and that master returns while it does."""

import pytest

from carp_protocol.effects import State
from carp_protocol.election.preemption import PROVISIONAL_S
from carp_protocol.fitness import Fitness
from carp_protocol.rank import Claim
from simulation.members import Member, advert_of, cluster, make_config, make_engine, parse, run_together


def holds(member):
    return member.engine.hold_ends_at(member.now) is not None


def lose_carrier(member, seconds):
    member.engine.link_changed(False, member.now)
    member.advance(seconds)
    member.engine.link_changed(True, member.now)


def fall_silent(master):
    pass


def become_unreachable(master):
    master.engine.set_demotion("link", None, master.now, Fitness.UNREACHABLE)


def hand_over(master):
    master.engine.handover(master.now)


def replaced_after(event):
    master, successor = cluster(0, 100)
    event(master)
    for packet in master.packets():
        successor.hear(packet, master.number)
    successor.advance(4)
    assert successor.state() is State.MASTER
    return master, successor


@pytest.mark.parametrize("event, may_return", [(fall_silent, True), (become_unreachable, True), (hand_over, False)])
def test_a_successor_holds_only_for_a_master_that_may_return(event, may_return):
    _, successor = replaced_after(event)
    assert holds(successor) is may_return


@pytest.mark.parametrize("event", [fall_silent, become_unreachable])
@pytest.mark.parametrize("sender_id", [1, 7], ids=["with its state file", "without it"])
def test_the_hold_ends_for_good_when_the_former_master_has_restarted(event, sender_id):
    _, successor = replaced_after(event)
    restarted = Member(make_engine(make_config(), sender_id, epoch=2), number=1, now=successor.now).start()
    run_together([successor, restarted], 0.1)
    assert not holds(successor)
    successor.engine.client_seen(successor.now)
    assert not holds(successor)


def test_the_hold_continues_when_the_former_master_asks_for_the_master():
    master, successor = replaced_after(fall_silent)
    lose_carrier(master, 1)
    (question,) = master.packets()
    successor.hear(question, master.number)
    assert holds(successor)


def test_a_master_that_finds_no_successor_after_a_lost_carrier_holds_because_there_may_be_one():
    master = Member.make().become_master()
    assert not holds(master)
    lose_carrier(master, 1)
    master.advance(0.1)
    assert holds(master)


def test_a_second_successor_continues_the_hold_of_the_first_one():
    _, first, second = cluster(0, 50, 100, reset_after_s=5)
    second.advance(1.5)
    began_at = second.now
    for master_for_s in (0, 0.5, 1):
        second.hear(advert_of(first, master_for_s, is_holding=True), first.number)
        second.advance(0.5)
    second.hear(first.engine.presigned_bow_out(), first.number)
    second.advance(0.2)
    assert second.engine.hold_ends_at(second.now) == pytest.approx(began_at + 5)


@pytest.mark.parametrize("provisional_s, asked", [(200, [2]), (0, [])], ids=["provisional", "established"])
def test_an_established_master_overrules_the_later_claim_of_a_provisional_successor(provisional_s, asked):
    master, successor = members = cluster(0, 100, advertisement_interval_s=10)
    run_together(members, PROVISIONAL_S)
    lose_carrier(master, 1)
    master.hear(advert_of(successor, is_holding=True, claim=Claim(5), provisional_s=provisional_s), successor.number)
    assert [peer for packet in master.packets() if (peer := parse(packet)[1].peer_id)] == asked


@pytest.mark.parametrize("away_s, master_for_s, may_return", [(1, 10, True), (10, 1, True), (10, 10, False)])
def test_a_master_with_a_hook_does_not_return_after_both_hooks_have_run(away_s, master_for_s, may_return):
    master, successor = cluster(0, 100, hook=("/usr/local/bin/move-service",))
    lose_carrier(master, away_s)
    master.hear(advert_of(successor, master_for_s, is_holding=True), successor.number)
    assert master.engine.may_return is may_return


@pytest.mark.parametrize("was_away, state", [(True, State.BACKUP), (False, State.MASTER)])
def test_only_a_backup_that_has_shared_the_outage_waits_for_the_checks_of_the_master(was_away, state):
    master, backup = cluster(0, 100)
    backup.engine.reconfigure(backup.engine.config, backup.now)
    if was_away:
        lose_carrier(backup, 1)
    backup.hear(advert_of(master, 1, is_holding=True, demotion=128, fitness=Fitness.FAILING), master.number)
    backup.advance(0.3)
    assert backup.state() is state


def test_a_master_continues_after_short_pauses_until_they_are_too_frequent():
    master, _ = cluster(0, 100, advertisement_interval_s=0.2)
    states = []
    for _ in range(11):
        master.now += 1
        master.engine.handle_timer(master.now)
        states.append(master.state())
    assert states == [State.MASTER] * 10 + [State.BACKUP]
