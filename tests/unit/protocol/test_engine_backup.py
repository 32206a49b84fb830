"""Tests the requests, probes, bids and takeovers of a Strict backup."""

from dataclasses import replace

import pytest

from carp_protocol.effects import AskMaster, MasterDead, PacketRejected, ProbeMaster, Reason, State
from carp_protocol.election.failure_detector import ProbeAnswer
from carp_protocol.packets.messages import Kind, MasterSeen
from simulation.members import Member, address_of, advert_of, cluster, origin_of, parse, run_together

MASTER = address_of(1)


def addressed(packets):
    """Return the kind of each packet, and the member for which it is meant."""
    return [(extension.kind, extension.peer_id) for _, extension in map(parse, packets)]


def probed(backup):
    return [effect.source for effect in backup.effects() if isinstance(effect, ProbeMaster)]


def learn_that_the_host_answers(backup):
    backup.engine.receive_probe_answer(ProbeAnswer.HOST_ANSWERED, MASTER, backup.now)


def report_death(backup):
    backup.engine.learn_of_death(MasterDead(MASTER, Reason.MASTER_HOST_DEAD, backup.now + 0.001), backup.now)


def challenge(backup, sender):
    peer = MasterSeen(address_of(backup.number), backup.engine.rank, backup.now)
    backup.hear(sender.engine.strict.question(sender.engine.rank, sender.now, peer), sender.number)


def test_a_backup_asks_its_master_twice_before_the_dead_time_ends():
    master, backup = cluster(0, 100)
    backup.hear(advert_of(master), master.number)
    assert addressed(packet for _, packet in backup.advance(3)) == [(Kind.SOLICIT, master.number)] * 2
    assert backup.effects().count(AskMaster(MASTER)) == 2


def test_a_backup_tells_its_new_priority_by_asking_only_the_master():
    master, backup = cluster(0, 100)
    backup.engine.reconfigure(replace(backup.engine.config, advskew=50), backup.now)
    assert addressed(backup.packets()) == [(Kind.SOLICIT, master.number)]


def test_a_backup_does_not_ask_who_could_take_over():
    _, backup = cluster(0, 100)
    backup.engine.call_backups(backup.now)
    assert backup.packets() == []


def test_a_master_that_advertises_in_time_is_probed_only_while_it_is_new():
    _, backup, other = members = cluster(0, 100, 50)
    run_together(members, 3)
    assert probed(backup) == []
    backup.hear(advert_of(other), other.number)
    assert probed(backup) == [address_of(other.number)]


def test_an_advert_is_late_by_the_interval_of_the_master():
    master, backup = members = cluster(0, 100)
    learn_that_the_host_answers(backup)
    master.engine.reconfigure(replace(master.engine.config, advertisement_interval_s=5), master.now)
    run_together(members, 12)
    assert (backup.state(), backup.reasons()) == (State.BACKUP, [])


@pytest.mark.parametrize("source", ["0.0.0.0", "::", "10.0.0.100"])
def test_a_master_without_an_address_of_its_own_is_not_probed(source):
    master, backup = cluster(0, 100)
    backup.engine.receive_packet(advert_of(master), origin_of(1, source=source), backup.now)
    assert (backup.engine.master.source, probed(backup)) == (source, [])


def test_a_backup_that_was_paused_past_its_first_request_still_finds_a_dead_host():
    master, backup = cluster(0, 100)
    learn_that_the_host_answers(backup)
    backup.hear(advert_of(master), master.number)
    backup.now += 2.5
    backup.advance(0.2)
    assert backup.reasons() == [Reason.MASTER_HOST_DEAD]


def test_the_death_of_a_host_counts_although_its_process_has_never_answered():
    _, backup = cluster(0, 100)
    learn_that_the_host_answers(backup)
    report_death(backup)
    backup.advance(0.1)
    assert backup.reasons() == [Reason.MASTER_HOST_DEAD]


def test_a_member_that_has_not_started_ignores_the_death_of_a_master():
    member = Member.make(2)
    report_death(member)
    assert member.engine.next_timer() is None


def test_a_backup_without_a_carrier_knows_no_master():
    _, backup = cluster(0, 100)
    backup.engine.link_changed(False, backup.now)
    assert backup.engine.master is None


def test_a_backup_replaces_a_worse_one_that_was_quicker_after_a_death():
    _, better, worse = cluster(0, 50, 100)
    learn_that_the_host_answers(better)
    report_death(better)
    for master_for_s in (0, 1.1):
        better.hear(advert_of(worse, master_for_s), worse.number)
        better.advance(1.1)
    assert better.reasons() == [Reason.PREEMPTED_WORSE]


def test_a_backup_with_a_late_turn_bids_and_repeats_the_bid_for_a_challenger():
    master, backup = cluster(0, 200)
    answer, bid = (Kind.NOTICE, master.number), (Kind.NOTICE, 0)
    backup.hear(master.engine.strict.bow_out(master.engine.rank, 0), master.number)
    challenge(backup, master)
    assert addressed(backup.packets()) == [answer]
    assert addressed(packet for _, packet in backup.advance(0.06)) == [bid]
    challenge(backup, master)
    assert addressed(backup.packets()) == [answer, bid]


def test_challenges_that_arrive_together_are_all_answered():
    master, backup, other = cluster(0, 50, 100)
    challenge(backup, master)
    challenge(backup, other)
    assert addressed(backup.packets()) == [(Kind.NOTICE, master.number), (Kind.NOTICE, other.number)]


def test_a_bow_out_does_not_extend_the_dead_time():
    master, backup, named = cluster(0, 100, 50)
    backup.hear(advert_of(master), master.number)
    backup.advance(3.5)
    backup.hear(master.engine.strict.bow_out(master.engine.rank, named.number), master.number)
    backup.advance(0.05)
    assert backup.reasons() == [Reason.MASTER_TIMED_OUT]


def test_a_search_does_not_end_while_the_process_is_paused_after_each_request():
    member = Member.make(advskew=0).start()
    for _ in range(10):
        member.now += 0.05
        member.engine.handle_timer(member.now)
    assert member.state() is State.BACKUP
    member.advance(0.1)
    assert member.state() is State.MASTER


@pytest.mark.parametrize("up_for_s, is_provisional", [(10, True), (100, False)])
def test_a_successor_is_provisional_if_the_master_fell_silent_soon_after_its_start(up_for_s, is_provisional):
    master, backup = members = cluster(0, 100)
    run_together(members, up_for_s)
    backup.hear(advert_of(master, provisional_s=0), master.number)
    backup.advance(4)
    assert (backup.state(), bool(backup.engine.provisional_s(backup.now))) == (State.MASTER, is_provisional)


def test_a_rejected_advert_is_reported_with_its_source_and_what_is_wrong():
    _, backup = cluster(0, 100)
    stranger = Member.make(9)
    backup.hear(advert_of(stranger), stranger.number, ttl=254)
    backup.hear(advert_of(stranger), stranger.number)
    assert backup.effects() == [
        PacketRejected("ttl", address_of(9), "254"),
        PacketRejected("unverified", address_of(9), f"{9:016x}"),
    ]


def test_a_backup_with_a_late_turn_bids_although_it_knows_no_other_backup():
    _, backup = cluster(0, 200)
    learn_that_the_host_answers(backup)
    report_death(backup)
    assert addressed(packet for _, packet in backup.advance(0.06)) == [(Kind.NOTICE, 0)]
