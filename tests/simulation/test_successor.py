"""Exactly one backup takes over, it is the right one, and no tie leaves the group without a master."""

from ipaddress import ip_address

import pytest

from carp_protocol.effects import SplitBrain, State
from carp_protocol.settings.config import Detection, Mode, Preemption
from simulation.bsd_members import BsdHost, FreeBsd, OpenBsd, Ucarp
from simulation.bsd_settings import config_beside
from simulation.members import make_config
from simulation.successors import (
    DOWN,
    LEAVES,
    LIMITED,
    LOSSLESS,
    advertise,
    demote,
    established,
    overtake,
    serves_throughout,
    takeovers,
)
from simulation.world import World

SEEDS = range(3)
CLOSE = [(100,) * 3, (100,) * 5, (101, 100, 99), (255,) * 3, (255, 254, 253, 252, 251), (230,) * 3]


@pytest.mark.parametrize("leave", LEAVES)
@pytest.mark.parametrize("priorities", CLOSE, ids=str)
def test_members_with_close_priorities_have_one_successor(priorities, leave):
    for seed in SEEDS:
        world = established(priorities, seed)
        since = world.now
        LEAVES[leave](world, 1)
        assert serves_throughout(world, 0.5) or leave not in LOSSLESS
        world.run(4)
        (successor,) = takeovers(world, since)
        assert world.masters() == [successor]
        assert priorities[successor - 1] == priorities[1]


@pytest.mark.parametrize("interval_s", [0.05, 1.0])
@pytest.mark.parametrize("detection", Detection)
@pytest.mark.parametrize("preempts", [False, True])
def test_close_priorities_have_one_successor_with_other_settings(interval_s, detection, preempts):
    settings = {"detection": detection, "preemption": Preemption(enabled=preempts)}
    world = established((101, 100, 100, 100), advertisement_interval_s=interval_s, **settings)
    since = world.now
    world.crash(1)
    world.run(8)
    assert len(takeovers(world, since)) == 1


def test_members_that_start_together_elect_one_master():
    for seed in SEEDS:
        world = World([make_config(advskew=155)] * 5, seed)
        world.boot()
        world.run(2)
        assert len(takeovers(world, 0)) == 1


def test_priorities_that_became_equal_by_a_reload_have_one_successor():
    world = established((200, 150, 100))
    for number in world.hosts:
        world.reconfigure(number, advskew=205)
    world.run(1)
    since = world.now
    LEAVES["stop"](world, 1)
    world.run(4)
    assert len(takeovers(world, since)) == 1


@pytest.mark.parametrize("leave", ["handover", "stop", "death"])
def test_backups_that_have_never_met_have_one_successor(leave):
    for seed in SEEDS:
        world = established((100,) * 5, seed)
        world.set_weather(jitter_s=0.0)
        for number in range(2, 6):
            peers = world.engine(number).strict.peers
            for peer in [peer for peer in peers.values() if peer.source != "10.0.0.1"]:
                del peers[peer.sender_id]
        since = world.now
        LEAVES[leave](world, 1)
        world.run(2)
        assert len(takeovers(world, since)) == 1


def test_demoted_members_have_one_successor():
    world = established((200, 150, 100))
    for number in (2, 3):
        world.do(number, lambda engine, now: engine.set_demotion("manual", 50, now))
    since = world.now
    LEAVES["stop"](world, 1)
    assert serves_throughout(world, 1)
    assert takeovers(world, since) == [2]


def gap_after_a_death(priorities, also_dead=()):
    world = established(priorities)
    world.set_weather(jitter_s=0.0)
    said = len(world.network.recorded)
    world.run_until(lambda: len(world.network.recorded) > said, 1, 0.0001)
    since = world.now
    for number in (1, *also_dead):
        world.crash(number)
    world.run(2)
    return world.longest_gap_s(since)


@pytest.mark.parametrize("priority, extra_s", [(100, 0.001), (255, 0.02)])
@pytest.mark.parametrize("also_dead", [(), (2, 3, 4), (3, 4, 5)])
def test_the_agreement_costs_little_time_even_if_known_members_are_dead(priority, extra_s, also_dead):
    alone_s = gap_after_a_death((priority,) * 2)
    assert gap_after_a_death((priority,) * 5, also_dead) < alone_s + extra_s


def test_the_next_member_takes_over_if_the_best_one_dies_before_its_turn():
    world = established((102, 101, 100, 100))
    since = world.now
    LEAVES["stop"](world, 1)
    world.run(0.06)
    world.crash(2)
    assert serves_throughout(world, 1)
    assert len(takeovers(world, since)) == 1


@pytest.mark.parametrize("leave", LEAVES)
@pytest.mark.parametrize("late_s", [0.0, 3.0])
@pytest.mark.parametrize("priorities", [(200, 150, 100), (102, 101, 100)], ids=str)
def test_a_better_backup_that_was_late_takes_the_addresses_without_loss(priorities, late_s, leave):
    world = established(priorities)
    since = world.now
    overtake(world, leave, for_s=late_s)
    assert serves_throughout(world, 2)
    assert world.masters() == [2]
    world.run(15)
    assert takeovers(world, since) == [3, 2]


def test_the_best_of_several_late_backups_ends_as_master():
    world = established((200, 151, 150, 100))
    overtake(world, "death", late=(2, 3))
    assert serves_throughout(world, 4)
    assert world.masters() == [2]


def test_a_former_master_that_was_late_for_a_later_election_takes_the_addresses():
    world = established((200, 150, 100))
    LEAVES["handover"](world, 1)
    world.run(3)
    overtake(world, "death", late=(1,))
    world.run(3)
    assert world.masters() == [1]


@pytest.mark.parametrize("priorities, late_s", [((100, 100, 100), 0.1), ((200, 150, 100), 20)])
def test_a_late_backup_that_is_no_better_or_was_away_for_long_moves_nothing(priorities, late_s):
    for seed in SEEDS:
        world = established(priorities, seed)
        overtake(world, "death", for_s=late_s)
        world.run(15)
        assert world.masters() == [3]


@pytest.mark.parametrize("absence", ["process", "link", "demotion"])
def test_a_better_member_that_returns_just_after_the_election_moves_nothing(absence):
    world = established((200, 150, 100))

    def set_present(present):
        if absence == "link":
            world.do(2, lambda engine, now: engine.link_changed(present, now))
        elif absence == "demotion":
            world.do(2, lambda engine, now: engine.set_demotion("manual", 0 if present else 9, now))
        elif present:
            world.boot(2)
        else:
            world.crash(2)

    set_present(False)
    LEAVES["stop"](world, 1)
    world.run(0.3)
    set_present(True)
    world.run(15)
    assert world.masters() == [3]


def test_a_named_successor_keeps_the_addresses_although_a_better_backup_was_late():
    world = established((200, 150, 100))
    world.stall(2)
    world.do(1, lambda engine, now: engine.handover(now, world.engine(3).strict.sender_id))
    world.run(1)
    world.wake(2)
    world.run(15)
    assert world.masters() == [3]


def test_a_better_backup_that_stood_still_leaves_a_working_master_alone():
    world = established((100, 200, 150))
    world.stall(2)
    world.run(2)
    world.wake(2)
    world.run(15)
    assert takeovers(world, 0) == [1]


# ---- a master that freezes between signing and sending -------------------------------------------


@pytest.mark.parametrize("priorities", [(200, 100), (200, 150, 100), (200, 100, 100)], ids=str)
def test_an_advert_that_was_signed_before_a_freeze_unseats_no_successor(priorities):
    world = established(priorities)
    world.set_weather(jitter_s=0.0)  # Packets of one sender arrive in order.
    stale = world.freeze_before_sending(1)
    world.run(3)
    (successor,) = world.masters()
    world.do(successor, lambda engine, now: engine.client_seen(now))
    world.run(4)  # Its hold ends.
    since = world.now
    world.thaw_and_send(1, stale)
    assert serves_throughout(world, 3)
    assert world.masters() == [successor]
    assert takeovers(world, since) == []
    assert world.hosts[successor].announced_at > since, "the stale frame has misled the switches"


@pytest.mark.parametrize("kernel", [None, FreeBsd, OpenBsd])
def test_a_compatible_successor_is_back_at_once_after_an_advert_signed_before_a_freeze(kernel):
    world = World([config_beside(kernel, advskew=advskew) for advskew in (0, 100)])
    if kernel:
        BsdHost.replace(world, 2, kernel)
    world.boot()
    world.run(10)
    world.set_weather(jitter_s=0.0)
    stale = world.freeze_before_sending(1)
    world.run(6)
    since = world.now
    world.thaw_and_send(1, stale)
    world.run(6)
    assert world.masters() == [2]
    assert world.longest_gap_s(since) < 0.06


# ---- Compatible masters with the same advskew ----------------------------------------------------


@pytest.mark.parametrize("kernel", [None, FreeBsd, OpenBsd, Ucarp])
@pytest.mark.parametrize("members, other", [(2, 1), (2, 2), (3, 1), (3, 2)])
@pytest.mark.parametrize("apart_s", [0.0, 0.0003, 0.1, 0.3, 0.6, 0.9])
def test_equal_compatible_masters_never_all_step_down(kernel, members, other, apart_s):
    """``other`` is the member that runs another program. ``apart_s`` is the time between their adverts."""
    world = World([config_beside(kernel, advskew=0)] * members)
    if kernel:
        BsdHost.replace(world, other, kernel)
    world.network.partition(*({number} for number in world.hosts))
    world.boot()
    world.run(5)
    for number in world.hosts:
        world.do(number, advertise)
        world.run(apart_s / (members - 1))
    since = world.now
    world.network.heal()
    world.run(3.5)
    (master,) = world.masters()
    world.run(10)
    assert world.masters() == [master]
    assert world.longest_gap_s(since) == 0


def test_equal_compatible_backups_leave_no_gap_after_a_handover():
    world = World([config_beside(None, advskew=advskew) for advskew in (0, 50, 50, 50)])
    world.boot()
    world.run(10)
    LEAVES["stop"](world, 1)
    assert serves_throughout(world, 1)
    assert world.masters() == [2]


def test_a_tie_is_decided_in_one_address_family():
    """The order of the IPv6 addresses is the opposite of the order of the IPv4 addresses."""
    addresses = (ip_address("10.0.0.100"), ip_address("fd00::64"))
    world = World([config_beside(None, advskew=0, addresses=addresses)] * 2)
    world.second_sources = {1: "fe80::9", 2: "fe80::8"}
    world.network.partition({1}, {2})
    world.boot()
    world.run(5)
    since = world.now
    world.network.heal()
    world.run(5)
    assert world.masters() == [1]
    assert world.longest_gap_s(since) == 0


# ---- split brains --------------------------------------------------------------------------------


@pytest.mark.parametrize("mode", Mode)
def test_a_deaf_backup_that_stays_master_counts_as_one_split_brain(mode):
    world = World([make_config(mode, advskew=advskew) for advskew in (0, 100)])
    world.boot()
    world.run(10)
    world.network.cut.add((1, 2))
    world.run(12)
    reported = [effect for _, effect in world.hosts[1].effects if isinstance(effect, SplitBrain)]
    assert [effect for effect in reported if not effect.race] == [SplitBrain("10.0.0.2", won=True)]
    assert world.hosts[2].state is State.MASTER


# ---- a host that only some clients reach ---------------------------------------------------------


def preempting_pair(kind, advskews):
    settings = {"preemption": Preemption(enabled=True)}
    if kind == "Strict":
        configs = [make_config(advskew=advskew, **settings) for advskew in advskews]
    else:
        kernel = OpenBsd if kind == "OpenBSD" else FreeBsd
        configs = [config_beside(kernel, advskew=advskew, preempt=True) for advskew in advskews]
    world = World(configs)
    world.boot()
    world.run(10)
    return world


@pytest.mark.parametrize("kind", ["Strict", "Common", "OpenBSD"])
@pytest.mark.parametrize("advskews", [(0, 100), (100, 0)])
@pytest.mark.parametrize("order", [(1, 2), (2, 1)])
def test_a_host_that_some_clients_reach_beats_one_whose_service_is_down(kind, advskews, order):
    world = preempting_pair(kind, advskews)
    for number in order:
        demote(world, number, *(LIMITED if number == 1 else DOWN))
    assert world.masters() == [1]
    demote(world, 1, "manual", 100)
    assert world.masters() == [1]
    demote(world, 2, "health/web", 0)
    assert world.masters() == [2]


def test_a_host_that_some_clients_reach_is_no_better_if_its_own_service_is_down_too():
    world = preempting_pair("Strict", (0, 100))
    for number, problem in ((2, DOWN), (1, LIMITED), (1, DOWN)):
        demote(world, number, *problem)
    assert world.masters() == [2]
