"""The client list runs with the election under random faults, and the clients' connections follow the rule.

A connection is reset only when its host has been away for ``reset_after`` or has given it up, and then it is reset.
SEEDS=500 runs more of them.
"""

import math
import os

import pytest

from virtual.random_faults import cause_faults, log, start_members
from virtual.tcp import ClientConnection

SEEDS = range(int(os.environ.get("SEEDS", "1")))
RESET_AFTER_S = 3.0
DUE_S = RESET_AFTER_S + 1.5
INTERVAL_S = 0.2
INTERRUPTIONS = ("cut", "unplug", "pause")


@pytest.fixture
def has_client_list():
    return True


def start(world, count, preempts):
    """Every master is established when this returns."""
    start_members(world, count, "far apart", hook=[], preemption={"enabled": preempts})
    world.client().is_sending = False
    world.run(35)
    for _ in range(2):
        master(world).request("handover")
        world.run(1)
    for host in world.hosts:
        host.request("undemote")
    world.run(5)


def master(world):
    (found,) = [host for host in world.hosts if host.name == world.masters()]
    return found


def connect(world, *, has_busy=True):
    """Open connections, and wait until the backups have them."""
    kinds = (False, False, has_busy)
    opened = [ClientConnection(world.clock, world.client(), is_busy=is_busy) for is_busy in kinds]
    world.run(1 + world.dice.random())
    return opened


def interrupt(world, host, kind, length_s):
    log.info("FAULT: %s of %s for %.2f s", kind, host.name, length_s)
    host.unplug() if kind == "unplug" else host.cut()
    if kind == "pause":
        host.freeze(length_s)
    world.run(length_s)
    host.heal()


SETUPS = pytest.mark.parametrize("count, preempts", [(2, False), (3, False), (3, True)])


@pytest.mark.parametrize("seed", SEEDS)
@SETUPS
def test_no_connection_is_lost_if_the_master_is_back_in_time_or_only_a_backup_is_away(world, count, preempts, seed):
    start(world, count, preempts)
    connections = connect(world, has_busy=world.dice.random() < 0.5)
    for _ in range(4):
        host = world.dice.choice([master(world), *world.hosts])
        longest_s = 2.3 if host is master(world) else 10
        interrupt(world, host, world.dice.choice(INTERRUPTIONS), world.dice.uniform(0.1, longest_s))
        world.run(DUE_S + 3)
        assert all(connection.works for connection in connections)
        world.run(max(one.group()["flapping_s"] for one in world.hosts))  # There is no third return in a minute.


@pytest.mark.parametrize("seed", SEEDS)
@SETUPS
def test_every_client_of_a_master_that_stays_away_is_reset_after_reset_after(world, count, preempts, seed):
    start(world, count, preempts)
    connections = connect(world, has_busy=world.dice.random() < 0.5)
    began = world.now
    interrupt(world, master(world), world.dice.choice(INTERRUPTIONS), DUE_S)
    earliest_s = RESET_AFTER_S - INTERVAL_S  # The time counts from the last advert.
    assert [earliest_s <= one.reset_at - began <= DUE_S for one in connections] == [True] * len(connections)


def test_silent_clients_are_reset_although_a_detour_drops_their_first_reply(world):
    a, b = world.start_group(2)
    b.kernel.tcp.doubt_s = 0.5
    connections = connect(world, has_busy=False)
    a.cut_power()
    world.run(DUE_S + 1)
    assert [one.reset_at < math.inf for one in connections] == [True] * 3


def test_beside_a_detour_a_returning_master_learns_the_clients_of_its_successor_at_once(world):
    a, b = world.start_group(2, advertisement_interval="200ms")
    a.kernel.tcp.doubt_s = b.kernel.tcp.doubt_s = 0.5
    connect(world)
    a.cut()
    world.run(0.5)  # With the up to 2 s that follow, the master is still back in time.
    accepted_by_b = connect(world, has_busy=False)
    a.kernel.tcp.accepted.update(one.key for one in accepted_by_b)  # The detour would pass their packets to b.
    known = a.group()["client_list"]["connections"]
    a.heal()
    world.run(1.5)
    assert (world.masters(), a.group()["client_list"]["connections"]) == ("a", known + len(accepted_by_b))


def test_the_clients_of_a_master_that_reboots_before_it_is_missed_are_reset(world):
    a, _ = world.start_group(2, advertisement_interval="5s", detection="DeadTime")
    connections = connect(world, has_busy=False)
    a.cut_power()
    world.run(8)
    a.boot()
    world.run(25)
    assert (world.masters(), [one.reset_at < math.inf for one in connections]) == ("a", [True] * 3)


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
@SETUPS
def test_no_client_hangs_after_faults_that_overlap(world, count, preempts, seed):
    """A list is lost if all its hosts lose their process, so one host here loses nothing but its network."""
    start(world, count, preempts)
    connections = connect(world)
    backup = next(host for host in world.hosts if host is not master(world))
    cause_faults(world, keeps_process=backup, boot_s=2.0)
    world.run(70)
    assert [one.works or one.reset_at < math.inf for one in connections] == [True] * len(connections)
