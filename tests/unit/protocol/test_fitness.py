"""Who can serve comes before demotions, priorities and earlier handovers."""

from dataclasses import replace

import pytest

from carp_protocol.effects import State
from carp_protocol.election.facts import SyncGroupFacts
from carp_protocol.election.health import HealthStatus, health_demotions, health_fitness
from carp_protocol.election.preemption import FORCED_S
from carp_protocol.election.sync_group import SyncedGroupState, shared_fitness
from carp_protocol.election.timing import HANDOVER_LIMIT_S, timing_of
from carp_protocol.fitness import Fitness, handover_error
from carp_protocol.rank import Rank
from carp_protocol.settings.config import HealthCheck, Mode, Preemption, TcpSocket
from simulation.members import Member, cluster, make_config, run_together

ABLE, RECOVERING, FAILING, UNREACHABLE, LIMITED, TIMING_OUT = Fitness


def demote(member, amount, fitness=ABLE, name="cause"):
    member.engine.set_demotion(name, amount, member.now, fitness)


def master_after(members, seconds):
    run_together(members, seconds)
    (master,) = (member.number for member in members if member.state() is State.MASTER)
    return master


@pytest.mark.parametrize("better, worse", [(ABLE, RECOVERING), (RECOVERING, FAILING), (ABLE, UNREACHABLE)])
def test_a_fitter_member_takes_over_and_stays_although_it_is_demoted_more(better, worse):
    first, second = members = cluster(0, 16, preemption=Preemption(enabled=True))
    demote(second, 254, better)
    demote(first, 128, worse)
    assert master_after(members, 2) == 2
    second.effects()
    assert (master_after(members, 10), second.reasons()) == (2, [])


def test_demotions_decide_if_no_member_can_serve():
    first, second = members = cluster(0, 16)
    demote(second, 192, UNREACHABLE)
    demote(first, 128, FAILING)
    assert master_after(members, 2) == 1
    demote(first, 254, FAILING)
    assert master_after(members, 2) == 2


def test_the_fitter_member_has_the_earlier_turn_and_the_last_turn_fits_into_a_handover():
    timing = timing_of(make_config())
    ranks = [
        Rank(1, advskew, demotion, fitness=fitness)
        for fitness in (ABLE, RECOVERING, FAILING)
        for advskew, demotion in ((0, 0), (254, 254))
    ]
    delays = [timing.rank_delay_s(rank) for rank in ranks]
    assert delays == sorted(set(delays))
    assert delays[-1] < HANDOVER_LIMIT_S * 2 / 3


def test_a_handover_tolerates_only_the_demotion_that_the_successor_has_had_ever_since():
    first, second = members = cluster(0, 16)
    demote(second, 100)
    first.engine.handover(first.now)
    assert master_after(members, 2) == 2
    demote(second, 0)
    assert master_after(members, 2) == 2
    demote(second, 50)
    assert master_after(members, 2) == 1


def test_a_successor_that_cannot_serve_gives_the_addresses_back_at_once():
    first, second = members = cluster(0, 16)
    demote(second, 128, FAILING)
    first.engine.handover(first.now)
    assert master_after(members, 1) == 1


@pytest.mark.parametrize("recovers", [True, False])
def test_after_a_forced_handover_the_successor_has_some_time_to_recover(recovers):
    first, second = members = cluster(0, 16)
    demote(second, 128, FAILING)
    first.engine.handover(first.now, force=True)
    assert master_after(members, FORCED_S - 5) == 2
    if recovers:
        demote(second, 0)
    assert master_after(members, 10) == (2 if recovers else 1)


def test_a_forced_handover_does_not_excuse_a_second_failure():
    first, second = members = cluster(0, 16)
    demote(second, 128, FAILING)
    first.engine.handover(first.now, force=True)
    assert master_after(members, 1) == 2
    demote(second, 0)
    assert master_after(members, 1) == 2
    demote(second, 128, FAILING)
    assert master_after(members, 1) == 1


def test_in_compatible_mode_a_handover_suspends_preemption_only_until_the_successor_is_demoted():
    first, second = members = cluster(
        0, 100, mode=Mode.COMPATIBLE, advertisement_interval_s=1.0, preemption=Preemption(enabled=True)
    )
    first.engine.handover(first.now)
    assert master_after(members, 10) == 2
    demote(second, 128, FAILING)
    assert master_after(members, 10) == 1


def test_the_addresses_do_not_go_round_if_one_member_reports_no_fitness():
    """By fitness 1 beats 2, and by demotion 2 beats 3 and 3 beats 1."""
    unranked = Member.make(3, advskew=32)
    unranked.engine.set_sync_group(SyncGroupFacts(counts_fitness=False))
    members = [Member.make(1), Member.make(2, advskew=16), unranked]
    run_together([member.start() for member in members], 2)
    for member, *cause in zip(members, (200, 128, 150), (ABLE, FAILING, ABLE), strict=True):
        demote(member, *cause)
    master = master_after(members, 3)
    for member in members:
        member.effects()
    assert master_after(members, 10) == master != 2
    assert [member.reasons() for member in members] == [[], [], []]

    survivors = members[1:]
    demote(unranked, 192)
    assert master_after(survivors, 40) == 2, "the record of a member that is gone does not count for ever"


def test_beside_a_compatible_group_of_its_sync_group_only_demotions_count():
    first, second = members = cluster(0, 16)
    for member in members:
        member.engine.set_sync_group(SyncGroupFacts(counts_fitness=False))
    demote(second, 200)
    demote(first, 128, FAILING)
    assert master_after(members, 2) == 1


@pytest.mark.parametrize(
    "checks, required, fitness",
    [
        ([(128, HealthStatus.FAILING)], 0, FAILING),
        ([(None, HealthStatus.FAILING)], 0, FAILING),
        ([(None, HealthStatus.RECOVERING)], 0, RECOVERING),
        ([(128, HealthStatus.UNKNOWN)], 0, ABLE),
        ([(127, HealthStatus.FAILING)], 0, ABLE),
        ([(64, HealthStatus.FAILING), (64, HealthStatus.FAILING)], 0, FAILING),
        ([(64, HealthStatus.FAILING), (64, HealthStatus.RECOVERING)], 0, RECOVERING),
        ([(128, HealthStatus.FAILING), (128, HealthStatus.PASSING)], 1, ABLE),
    ],
)
def test_checks_that_demote_by_less_than_the_default_are_a_preference(checks, required, fitness):
    check = HealthCheck(name="", action=TcpSocket(port=80))
    statuses = [
        (replace(check, name=str(number), demotion=amount), status) for number, (amount, status) in enumerate(checks)
    ]
    assert health_fitness(statuses, health_demotions(statuses, required, demoted=False)) is fitness


@pytest.mark.parametrize(
    "master, successor, demotion, prepares, words",
    [
        (ABLE, ABLE, 254, False, ""),
        (RECOVERING, RECOVERING, 128, False, ""),
        (ABLE, RECOVERING, 128, False, "a health check on b is still recovering"),
        (FAILING, FAILING, 128, False, "a health check does not pass on b"),
        (ABLE, FAILING, 128, True, ""),
        (ABLE, UNREACHABLE, 192, True, "clients would not reach b"),
        (ABLE, None, 100, False, ""),
        (ABLE, None, 192, False, "b is demoted by 192, and its version does not report whether it can serve"),
    ],
)
def test_a_planned_move_needs_a_successor_that_can_serve(master, successor, demotion, prepares, words):
    assert handover_error(master, successor, demotion, "b", prepares=prepares) == words


def test_the_groups_of_a_sync_group_have_the_fitness_of_the_worst():
    fine = SyncedGroupState({}, unable=False, is_master=True, follows=False)
    assert shared_fitness([fine, fine._replace(demotions={"manual": 200})]) is ABLE
    assert shared_fitness([fine, fine._replace(fitness=RECOVERING)]) is RECOVERING
    assert shared_fitness([fine, fine._replace(unable=True)]) is FAILING
    assert shared_fitness([fine, fine._replace(unable=True, fitness=UNREACHABLE)]) is UNREACHABLE


def test_a_backup_that_becomes_able_does_not_wait_for_a_master_that_has_announced_a_pause():
    master, backup = cluster(0, 100, advertisement_interval_s=1.0)
    backup.engine.set_demotion("check", 254, backup.now, Fitness.FAILING)
    master.engine.set_demotion("parked", 128, master.now, Fitness.RECOVERING)
    master.engine.reconfigure(replace(master.engine.config, advertisement_interval_s=60.0), master.now)
    run_together([master, backup], 0.1)
    assert backup.state() is State.BACKUP
    backup.engine.set_demotion("check", 0, backup.now)
    backup.advance(0.2)
    assert backup.state() is State.MASTER
