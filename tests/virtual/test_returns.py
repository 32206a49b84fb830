"""A master returns only when that helps: in time, able to serve, and at most twice in a minute."""

import math

import pytest

from lab.hosts.sidecar import VIP4, group
from virtual.host import CHECK
from virtual.interruptions import (
    FAULTS,
    PRIORITIES,
    WAITING,
    connect,
    interrupt,
    pause,
    resets,
    resume,
    run_without_resets,
    start,
)
from virtual.tcp import ClientConnection

KEEPALIVED_S = 3 + (256 - 100) / 256
"""When a backup of keepalived with the default priority takes over, after the last advert."""


@pytest.fixture
def has_client_list():
    return True


def test_waiting_for_the_dead_time_does_not_delay_the_resets(world):
    a, _ = start(world, **WAITING)
    connections = connect(world)
    a.wait_for_advert()
    world.run(0.001)
    began = world.now
    a.cut_power()
    world.run(5)
    assert [3 < one.reset_at - began < KEEPALIVED_S for one in connections] == [True, True]


@PRIORITIES
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("seconds", [3.7, 4.5, 5.5])
def test_a_master_has_no_right_to_the_address_once_a_waiting_successor_resets(world, fault, seconds, priorities):
    a, b = start(world, priorities, **WAITING)
    connect(world)
    a.wait_for_advert()
    interrupt(world, a, fault, seconds)
    assert resets(b)
    world.run(2)
    assert (world.watch(5), world.masters(), len(b.takeovers(world.now - 15))) == (["b"], "b", 1)


@pytest.mark.parametrize("fault", ["cut", "pause", "carrier"])
@pytest.mark.parametrize("seconds", [3.5, 30])
def test_a_waiting_group_keeps_its_connections_if_all_members_were_away(world, fault, seconds):
    a, b = start(world, (100, 200), **WAITING)
    connections = connect(world)
    begin, end = FAULTS[fault]
    a.wait_for_advert()
    begin(a)
    begin(b)
    world.run(seconds)
    end(b)
    run_without_resets(world, 2, b)
    end(a)
    run_without_resets(world, 10, b)
    assert (world.masters(), [one.works for one in connections]) == ("a", [True, True])


@pytest.mark.parametrize("setting, promoted_at_s, back_at_s", [("3s", 20, 21), ("3s", 20, 23), ("30s", 35, 55)])
def test_a_former_primary_gets_no_client_when_it_wakes(world, setting, promoted_at_s, back_at_s):
    a, b = start(world, health_checks=[CHECK | {"demotion": "Exclude"}], reset_after=setting)
    b.service().exit_code = 1
    connect(world)
    pause(a)
    world.clock.after(promoted_at_s, b.programs.clear)
    world.run(back_at_s)
    resume(a)
    assert world.watch(10) == ["b"]


@pytest.mark.parametrize("period_s", [2, 8])
@pytest.mark.parametrize("fields", [{}, WAITING], ids=["Probe", "DeadTime"])
def test_the_address_leaves_a_flapping_carrier_after_two_returns(world, period_s, fields):
    a, b = start(world, **fields)
    since = world.now
    for _ in range(12):
        interrupt(world, a, "carrier", 1)
        world.run(period_s - 1)
    assert (world.masters(), len(a.takeovers(since))) == ("b", 2)
    assert len(b.takeovers(since)) == (1 if fields else 3)
    assert "second time within a minute" in a.log()


@pytest.mark.parametrize("fault", ["cut", "pause", "hung sidecar"])
@pytest.mark.slow
def test_after_two_returns_no_backup_stands_in_for_a_minute_and_no_connection_is_lost(world, fault):
    a, b, c = start(world, (200, 150, 100))
    connections = connect(world)
    since = world.now
    for _ in range(10):
        interrupt(world, a, fault, 1)
        world.run(3)
    assert (world.masters(), len(b.takeovers(since)), c.takeovers(since)) == ("a", 2, [])
    assert [one.works for one in connections] == [True, True]


@pytest.mark.parametrize("quiet_s, limit_s", [(3, 3.3), (61, 0.4)])
def test_a_failover_is_quick_again_a_minute_after_the_returns(world, quiet_s, limit_s):
    a, b = start(world)
    for _ in range(2):
        interrupt(world, a, "pause", 1)
        world.run(2)
    world.run(quiet_s)
    assert bool(b.group()["flapping_s"]) == (quiet_s < 60)
    a.cut_power()
    assert limit_s - 0.4 < world.until(lambda: b.has(VIP4)) < limit_s


def test_a_master_does_not_continue_beside_a_successor_that_never_holds(world):
    a, b = start(world, reset_after="0s", **WAITING)
    a.wait_for_advert()
    a.freeze()
    world.until(lambda: b.has(VIP4))
    world.run(0.01)
    a.thaw()
    assert world.watch(5) == ["b"]


@pytest.mark.slow
def test_a_long_reset_after_allows_no_third_return(world):
    a, _ = start(world, reset_after="30s")
    connect(world)
    masters = []
    for _ in range(3):
        interrupt(world, a, "pause", 5)
        world.run(3)
        masters.append(world.masters())
    assert masters == ["a", "a", "b"]


@pytest.mark.parametrize("required_checks, exit_code, master", [(2, 0, "a"), (2, 1, "b"), (1, 1, "a")])
def test_a_master_returns_only_if_its_checks_pass_at_that_moment(world, required_checks, exit_code, master):
    slow = CHECK | {"period": "60s", "failure_threshold": 3}
    checks = [slow, slow | {"name": "other", "exec": {"command": ["/other"]}}]
    a, _ = start(world, health_checks=checks, required_checks=required_checks)
    a.service().exit_code = exit_code
    interrupt(world, a, "carrier", 1)
    world.run(0.5)
    assert ("checks have not passed" in a.group()["preemption_suspended"]) == (master == "b")
    assert world.watch(10) == [master]


def test_a_master_that_cannot_serve_does_not_return_although_its_successor_cannot_either(world):
    a, b = start(world, health_checks=[CHECK])
    for host in (b, a):
        host.service().exit_code = 1
        world.run(1)
    interrupt(world, a, "carrier", 1)
    assert world.watch(5) == ["b"]


def test_a_shorter_interval_is_not_reported_as_a_pause(world):
    a, _ = world.start_group(2, advertisement_interval="1s")
    a.wait_for_advert()
    world.run(0.9)
    a.reload(group(advertisement_interval="100ms"))
    world.run(2)
    assert "sent no advert" not in a.log()


@pytest.mark.slow
def test_a_flapping_master_does_not_come_back_by_preemption(world):
    a, _ = world.start_group(2, preemption={"enabled": True})
    world.run(35)
    since = world.now
    for _ in range(6):
        interrupt(world, a, "carrier", 1)
        world.run(7)
    assert (world.masters(), len(a.takeovers(since))) == ("b", 2)
    assert "returned twice within a minute; it resumes in" in a.group()["preemption_suspended"]
    world.run(30)
    assert world.masters() == "a"


@pytest.mark.parametrize("fields", [{}, WAITING], ids=["Probe", "DeadTime"])
@pytest.mark.slow
def test_a_third_member_that_hears_both_masters_spares_silent_clients_and_counts_no_flapping(world, fields):
    a, b, c = start(world, (200, 150, 100), **fields)
    silent = connect(world)[1]
    world.lan.network.partition({a.number}, {b.number})
    world.run(8)
    assert (world.masters(), silent.reset_at) == ("ab", math.inf)
    assert c.group()["flapping_s"] == 0


@pytest.mark.parametrize("then, after_s", [("carrier", 2.5), ("carrier", 2.9), ("death", 2.5)])
@pytest.mark.slow
def test_the_silent_clients_of_a_stand_in_are_reset_although_the_master_is_away_again(world, then, after_s):
    a, _ = start(world)
    connect(world)
    interrupt(world, a, "cut", 1)
    world.run(5)
    a.cut()
    world.run(1)
    accepted = ClientConnection(world.clock, world.client(), is_busy=False)
    a.heal()
    world.run(after_s)
    a.cut_power() if then == "death" else interrupt(world, a, then, 1)
    world.run(15)
    assert accepted.reset_at < math.inf


@pytest.mark.parametrize("seconds", [0.5, 1.5])
@pytest.mark.slow
def test_a_backup_that_is_cut_off_again_and_again_slows_no_failover(world, seconds):
    a, b, c = start(world, (200, 150, 100))
    connect(world)
    for _ in range(3):
        interrupt(world, b, "cut", seconds)
        world.run(2)
    assert [host.group()["flapping_s"] for host in (a, b, c)] == [0, 0, 0]


@pytest.mark.slow
def test_a_flapping_switch_costs_no_connection(world):
    a, b = start(world, (100, 200))
    connections = connect(world)
    for _ in range(4):
        b.unplug()
        interrupt(world, a, "carrier", 1)
        b.heal()
        world.run(8)
    assert (world.masters(), [one.works for one in connections]) == ("a", [True, True])


def test_a_check_that_fails_for_a_moment_after_the_carrier_is_back_prevents_no_return(world):
    a, _ = start(world, health_checks=[CHECK | {"period": "60s"}])
    a.service().exit_code = 1
    interrupt(world, a, "carrier", 1)
    world.clock.after(0.25, a.programs.clear)
    world.run(1)
    assert world.watch(5) == ["a"]


@pytest.mark.parametrize("after_s", [0.005, 0.02, 0.05, 0.09, 0.11])
def test_a_waiting_backup_whose_cut_ends_just_after_its_takeover_resets_no_client(world, after_s):
    _, b = start(world, **WAITING)
    connections = connect(world)
    b.cut()
    world.until(lambda: b.has(VIP4))
    world.run(after_s)
    b.heal()
    world.run(5)
    assert (world.masters(), [one.works for one in connections]) == ("a", [True, True])


@pytest.mark.parametrize("fault", ["pause", "carrier"])
def test_a_long_interval_leaves_a_master_two_seconds_to_return(world, fault):
    a, _ = start(world, advertisement_interval="3s")
    connections = connect(world)
    a.wait_for_advert()
    world.run(2.9)
    interrupt(world, a, fault, 1.9)
    world.run(10)
    assert (world.masters(), [one.works for one in connections]) == ("a", [True, True])
