"""Stories of groups with a FreeBSD or OpenBSD member. The BSD is always the last member."""

from ipaddress import ip_address

import pytest

from carp_protocol.effects import SplitBrain, State
from carp_protocol.fitness import Fitness
from carp_protocol.packets.messages import Origin
from simulation.bsd_members import BsdHost, FreeBsd, OpenBsd
from simulation.bsd_settings import config_beside
from simulation.members import Member
from simulation.world import World

both = pytest.mark.parametrize("kernel", [FreeBsd, OpenBsd])


def mixed(kernel, *advskews, **fields):
    world = World([config_beside(kernel, advskew=advskew, **fields) for advskew in advskews])
    BsdHost.replace(world, len(advskews), kernel)
    world.boot()
    world.run(10)
    assert world.masters() == [1]
    return world


def demote_bsd(world, amount):
    world.do(len(world.hosts), lambda kernel, now: kernel.demote(amount, now))


@both
@pytest.mark.parametrize("leave", ["close", "handover"])
def test_the_best_backup_succeeds_although_a_bsd_takes_over_first(kernel, leave):
    world = mixed(kernel, 0, 16, 200, preempt=False)
    world.do(1, lambda engine, now: getattr(engine, leave)(now))
    world.run(10)
    assert world.masters() == [2]


def test_the_best_backup_succeeds_a_demoted_master_although_openbsd_takes_over_first():
    world = mixed(OpenBsd, 0, 16, 200)
    world.do(1, lambda engine, now: engine.set_demotion("manual", 50, now))
    world.run(10)
    assert world.masters() == [2]


@both
def test_a_better_bsd_keeps_what_it_has_taken(kernel):
    world = mixed(kernel, 0, 200, 16)
    since = world.now
    world.do(1, lambda engine, now: engine.close(now))
    world.run(10)
    assert world.masters() == [3]
    assert world.longest_overlap_s(since) == 0


@both
def test_a_link_local_address_makes_no_second_master(kernel):
    world = mixed(kernel, 0, 100, addresses=(ip_address("fd00::64"), ip_address("fe80::1")))
    assert world.hosts[2].engine.bad_digests == 0


@both
def test_a_handover_lasts_until_the_bsd_is_demoted(kernel):
    world = mixed(kernel, 0, 100, preempt=True)
    world.do(1, lambda engine, now: engine.handover(now))
    world.run(60)
    assert world.masters() == [2]
    demote_bsd(world, kernel.LOST_LINK)
    world.run(1)
    assert world.masters() == [1]


@both
@pytest.mark.parametrize("force, kept_s", [(False, 0), (True, 28)])
def test_a_bsd_that_was_demoted_before_the_handover_does_not_keep_the_address(kernel, force, kept_s):
    world = mixed(kernel, 0, 100, preempt=True)
    demote_bsd(world, kernel.LOST_LINK)
    world.do(1, lambda engine, now: engine.handover(now, force=force))
    world.run(0.01)
    assert kept_s <= world.run_until(lambda: world.masters() == [1], 35, 0.1) <= kept_s + 4


@both
def test_a_handover_passes_over_a_demoted_bsd_to_a_healthy_backup(kernel):
    world = mixed(kernel, 0, 132, 100, preempt=True)
    demote_bsd(world, kernel.LOST_LINK)
    world.do(1, lambda engine, now: engine.handover(now))
    world.run(20)
    assert world.masters() == [2]


@both
def test_a_failing_check_gives_way_to_a_bsd_of_low_priority(kernel):
    world = mixed(kernel, 0, 200, preempt=True)
    world.do(1, lambda engine, now: engine.set_demotion("health/web", 128, now, Fitness.FAILING))
    world.run(1)
    assert world.masters() == [2]


def test_the_second_copy_of_a_bow_out_does_not_drive_a_demoted_openbsd_away():
    world = mixed(OpenBsd, 0, 100)
    demote_bsd(world, 50)
    world.kill(1)
    _, bow_out = world.network.recorded[-1]
    world.run(0.01)
    world.inject(bow_out, 1)
    assert world.masters() == [2]


def hear_both_families(member, advert):
    for source in ("10.0.0.9", "fe80::9"):
        member.engine.receive_packet(advert, Origin(source, "", 255), member.now)
        yield member.engine.master


def test_a_master_of_both_families_is_one_master():
    config = config_beside(OpenBsd, addresses=(ip_address("10.0.0.100"), ip_address("fd00::64")), advskew=50)
    member = Member.make(
        1, **{name: getattr(config, name) for name in ("authentication", "addresses", "advertisement_interval_s")}
    )
    bsd = OpenBsd(config, lambda _bits: 7)
    member.start()
    assert {master.source for _ in range(3) for master in hear_both_families(member, bsd.packet(1, 50))} == {"10.0.0.9"}
    member.engine.receive_packet(bsd.packet(255, 255), Origin("fe80::9", "", 255), member.now)
    member.advance(1)
    assert member.state() is State.MASTER
    for _ in range(3):
        list(hear_both_families(member, bsd.packet(1, 50)))
    assert sum(isinstance(effect, SplitBrain) for effect in member.effects()) == 1
