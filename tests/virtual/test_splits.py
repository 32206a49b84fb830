"""Which master keeps the address when a split ends. Each case runs with both orders of the priorities."""

import pytest

from lab.hosts.sidecar import VIP4, group
from virtual.interruptions import backdate_start

pytestmark = pytest.mark.parametrize("priorities", [(200, 100), (100, 200)], ids=["better master", "better backup"])


def start(world, priorities, **fields):
    """Return an established master that has had a client for a while, and its backup."""
    a, b = world.add_hosts(2)
    for host, priority in zip((a, b), priorities, strict=True):
        host.configure(group(priority=priority, **{"advertisement_interval": "200ms"} | fields))
    world.start_in_order(b, a)
    b.request("handover")
    backdate_start(world.hosts)
    world.run(4)
    b.request("undemote")
    return a, b


def master_after_split(world, cut_off, seconds):
    world.partition(cut_off)
    world.run(seconds)
    assert world.masters() == "ab"
    world.partition()
    world.run(0.3)
    assert world.watch(3) == [world.masters()]
    return world.masters()


def best(priorities):
    return "ab"[priorities.index(200)]


@pytest.mark.parametrize("is_sending", [True, False], ids=["busy client", "idle client"])
def test_the_master_stays_however_long_a_backup_was_cut_off(world, priorities, is_sending):
    world.client().is_sending = is_sending
    _, b = start(world, priorities)
    assert [master_after_split(world, b, seconds) for seconds in (1, 30)] == ["a", "a"]


@pytest.mark.parametrize("setting, limit_s", [("3s", 3), ("Never", 3), ("10s", 10)])
def test_a_master_that_was_cut_off_stays_only_within_reset_after(world, priorities, setting, limit_s):
    a, _ = start(world, priorities, reset_after=setting)
    assert master_after_split(world, a, limit_s - 0.2) == "a"
    assert master_after_split(world, a, limit_s + 0.2) == "b"


def test_a_successor_stays_although_its_clients_have_become_idle(world, priorities):
    a, _ = start(world, priorities)
    world.clock.after(2, setattr, world.client(), "is_sending", False)
    assert master_after_split(world, a, 10) == "b"


def test_the_priority_decides_if_both_masters_have_clients(world, priorities):
    _, b = start(world, priorities)
    world.add_client_beside(b)
    assert master_after_split(world, b, 10) == best(priorities)


def test_the_priority_decides_with_preemption(world, priorities):
    a, _ = start(world, priorities, preemption={"enabled": True, "delay": "10m"})
    assert master_after_split(world, a, 10) == best(priorities)


@pytest.mark.parametrize("backup_is_busy", [False, True], ids=["idle backup", "busy backup"])
def test_the_priority_decides_also_if_the_clients_of_the_master_pause(world, priorities, backup_is_busy):
    _, b = start(world, priorities)
    world.clock.after(5, setattr, world.add_client_beside(b), "is_sending", backup_is_busy)
    world.clock.after(5, setattr, world.client(), "is_sending", False)
    assert master_after_split(world, b, 10) == best(priorities)


@pytest.mark.parametrize("mac", ["Virtual", "Interface"])
def test_a_backup_that_returns_draws_no_client_with_a_repeated_announcement(world, priorities, mac):
    a, b = start(world, priorities, mac_address=mac, advertisement_interval="1500ms")
    for repetition_s in (1, 2, 4):
        a.wait_for_advert()
        world.partition(b)
        world.until(lambda: b.has(VIP4))
        world.run(repetition_s - 0.1)
        world.partition()
        # After a partition, the switch floods frames for the virtual MAC until a host sends from it.
        assert world.watch(5) in (["a"], ["ab", "a"])
