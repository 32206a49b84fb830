"""Exactly one backup takes over and runs its hook, and it is the right one."""

import pytest

from carp_sidecar.demo.simulated.network import Impairments
from lab.hosts.sidecar import VIP4, VIP6, group
from virtual.owners import CLAIM_CLOSED_S

LEAVES = {
    "handover": lambda host: host.request("handover", group="web"),
    "stop": lambda host: host.begin_stop(),
    "death": lambda host: host.cut_power(),
}


def master_hooks(world, since):
    return [host.name for host in world.hosts for state in host.hook_states(since) if state == "MASTER"]


@pytest.mark.parametrize("leave", LEAVES)
@pytest.mark.parametrize("count, best, step", [(3, 155, 0), (5, 155, 0), (3, 154, 1), (5, 0, 1)])
def test_equal_and_close_priorities_run_one_master_hook(world, best, count, step, leave):
    hosts = world.add_hosts(count)
    for place, host in enumerate(hosts):
        host.configure(group(advskew=best + place * step, hook=["/hook"]))
    world.start_in_order(*hosts)
    world.lan.network.weather = Impairments(delay_s=0.002, jitter_s=0.0)
    since = world.now
    LEAVES[leave](hosts[0])
    world.run(4)
    (successor,) = master_hooks(world, since)
    assert world.masters() == successor
    assert world.client().outage_s(since) == 0 or leave == "death"


@pytest.mark.parametrize("mac", ["Virtual", "Interface"])
@pytest.mark.parametrize("late_s", [0.02, 0.148])
def test_a_slow_winner_of_two_successors_causes_no_outage(world, mac, late_s):
    """c is held up between its decision and its announcement. b takes over in the meantime, and is then paused."""
    a, b, c = world.start_group(3, 16, mac_address=mac)

    def hold_up(frame):
        if frame[12:14] == b"\x08\x06":
            c.loop.before_send = lambda _: None
            c.loop.stall(0.06)

    def pause_new_master():
        if b.group()["state"] == "MASTER":
            world.clock.after(0.016, b.freeze, 0.15)
        else:
            world.clock.after(0.001, pause_new_master)

    since, c.loop.before_send = world.now, hold_up
    b.freeze(late_s)
    world.clock.after(late_s + 0.0001, pause_new_master)
    a.begin_request("resign")
    world.run(3)
    assert world.masters() == "b"
    assert world.client().outage_s(since) == 0


def test_the_loser_of_two_successors_leaves_the_address_while_the_winner_still_announces_it(world):
    """A later frame from the virtual MAC would draw the clients to a host that is about to stop serving."""
    a, b, c = world.start_group(3, 16, advertisement_interval="1s")
    world.lan.drops = lambda _frame, sender, receiver: {sender, receiver} == {b.port(), c.port()}
    a.begin_request("resign")
    world.until(lambda: world.masters() == "bc")
    world.lan.drops = lambda *_: False
    world.until(lambda: world.masters() == "b")
    world.run(0.06)
    assert not c.has(VIP4)


def test_a_stand_in_leaves_the_address_at_once_to_a_master_that_returns(world):
    a, b = world.start_group(2)
    world.lan.drops = lambda _frame, sender, receiver: a.port() in (sender, receiver)
    world.until(lambda: b.has(VIP4))
    world.lan.drops = lambda *_: False
    world.until(lambda: world.masters() == "a")
    world.run(0.06)
    assert not b.has(VIP4)


@pytest.mark.parametrize("leave", LEAVES)
@pytest.mark.parametrize("late_s", [0.6, 3.0])
def test_a_better_backup_that_was_late_takes_the_address_without_loss(world, leave, late_s):
    a, b, _ = world.start_group(3)
    b.freeze(late_s)
    LEAVES[leave](a)
    world.until(lambda: world.client().server == "c")
    assert world.watch(late_s + 2) == ["c", "b"]
    assert world.watch(15) == ["b"]


@pytest.mark.parametrize("mac", ["Virtual", "Interface"])
def test_an_advert_that_was_signed_before_a_freeze_leaves_the_successor_alone(world, mac):
    a, b = world.start_group(2, mac_address=mac, hook=["/hook"])
    since = world.now
    a.freeze_before_next_advert(5)
    world.run(4)
    before_thaw = world.now
    world.run(5)
    assert b.hook_states(since) == ["MASTER"]
    assert a.hook_states(since) == ["BACKUP"]
    assert world.client().outage_s(before_thaw) < 0.001


@pytest.mark.parametrize("addresses", [[VIP4], [VIP4, VIP6]])
@pytest.mark.parametrize("mac", ["Virtual", "Interface"])
@pytest.mark.parametrize("first", ["a", "b", "ab"])
def test_equal_compatible_masters_part_without_loss(world, mac, addresses, first):
    """``first`` names the hosts that advertise first after the partition."""
    hosts = world.add_hosts(2)
    for host in hosts:
        authentication = {"mode": "Compatible", "key_file": host.write_key("secret", "password")}
        settings = {"advertisement_interval": "1s", "mac_address": mac, "authentication": authentication}
        host.configure(group(advskew=0, addresses=addresses, **settings))
    _, b = world.start_in_order(*hosts)
    world.run(CLAIM_CLOSED_S)
    for _ in range(3):  # The pauses of a tie are random.
        world.partition(b)
        world.run(5)
        world.partition()
        since = world.now
        for host in hosts:
            if host.name in first:
                host.loop.call(advertise_now, host)
        world.run(3)
        assert world.masters() == world.client().server == "a"
        assert world.client().outage_s(since) < 0.04


def advertise_now(host):
    runner = host.daemon._runners["web"]
    runner.reconfigure(runner.config)


def configure_members(world, advskews, **fields):
    hosts = world.add_hosts(len(advskews))
    for host, advskew in zip(hosts, advskews, strict=True):
        host.configure(group(advskew=advskew, hook=["/hook"], **fields))
    return hosts


@pytest.mark.parametrize("detection", ["Probe", "DeadTime"])
@pytest.mark.parametrize("advskews", [(155, 155, 155), (160, 150, 155)], ids=str)
def test_a_backup_whose_machine_was_paused_does_not_take_over(world, advskews, detection):
    a, b, _ = world.start_in_order(*configure_members(world, advskews, detection=detection))
    a.wait_for_advert()
    world.run(0.01)
    b.freeze()
    b.cut()
    world.run(3)
    b.heal()
    b.thaw()
    world.run(3)
    assert b.takeovers() == []


def test_a_named_handover_is_not_undone_by_a_backup_that_lost_packets(world):
    a, b, c = world.start_group(3)
    a.wait_for_advert()
    world.run(0.15)
    a.begin_request("handover", group="web", to=c.address)
    b.port().is_deaf = True
    world.until(c.takeovers)
    world.run(0.015)
    b.heal()
    world.run(5)
    assert world.masters() == "c"


@pytest.mark.parametrize("advskew", [0, 155])
@pytest.mark.parametrize("leave", LEAVES)
def test_backups_whose_link_came_up_after_the_sidecar_have_one_successor(world, leave, advskew):
    a, b, c = configure_members(world, (advskew,) * 3)
    world.start_in_order(a, b)
    b.unplug()
    c.start()
    world.run(3)
    b.heal()
    world.run(5)
    since = world.now
    LEAVES[leave](a)
    world.run(4)
    assert len(master_hooks(world, since)) == 1
