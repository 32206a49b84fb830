"""Random faults that overlap. When they have ended, the group is in the state that docs/reference/election.md predicts.

SEEDS=500 runs more of them. The log of a failed case shows its faults.
"""

import pytest

from carp_sidecar.demo.simulated.network import Impairments
from lab.hosts.sidecar import VIP4
from virtual.random_faults import (
    PRIORITIES,
    SEEDS,
    SETTLE_S,
    cause_faults,
    is_final,
    priority,
    start_members,
    wait_for,
)


def assert_one_master(world):
    """Exactly one host is master and serves the client, and each hook was last called with its host's state."""
    running = [host for host in world.hosts if host.daemon]
    assert world.watch(2) == [world.masters()]
    (master,) = [host for host in running if host.has(VIP4)]
    assert [host.state for host in running] == ["MASTER" if host is master else "BACKUP" for host in running]
    assert [host.hook_states()[-1] for host in running] == [host.state for host in running]
    return master


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("count", [3, 5])
@pytest.mark.parametrize("priorities", ["far apart", "close"])
def test_with_preemption_the_highest_priority_is_master_in_the_end(world, priorities, count, seed):
    start_members(world, count, priorities, preemption={"enabled": True})
    cause_faults(world)
    assert assert_one_master(world) is max(world.hosts, key=priority)


def replace_master(world, how, late_s=0.0):
    """Let the master leave while the best backup is late.

    Returns the new master, the best backup, and the number of MASTER hooks.
    """
    wait_for(world, lambda: is_final(world))
    # About what a real sidecar needs to decide and send.
    world.lan.network.weather = Impairments(delay_s=0.001, jitter_s=0.0)
    world.run(1)
    master = assert_one_master(world)
    backups = [host for host in world.hosts if host is not master]
    best = max(backups, key=priority)
    began = world.now
    {"death": master.cut_power, "stop": master.begin_stop, "handover": lambda: master.request("handover")}[how]()
    best.freeze(late_s)
    world.run(SETTLE_S)
    return assert_one_master(world), best, sum(host.hook_states(began).count("MASTER") for host in backups)


HOW = ("death", "stop", "handover")


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("count", [3, 5])
@pytest.mark.parametrize("priorities", PRIORITIES)
def test_without_preemption_one_master_remains_and_has_one_successor(world, priorities, count, seed):
    start_members(world, count, priorities)
    cause_faults(world)
    successor, best, hooks = replace_master(world, HOW[seed % 3])
    assert (priority(successor), hooks) == (priority(best), 1)


@pytest.mark.parametrize("how", HOW)
def test_the_best_backup_is_master_in_the_end_although_it_was_late(world, how):
    start_members(world, 3, "far apart")
    cause_faults(world)
    successor, best, _ = replace_master(world, how, late_s=0.6 if how == "death" else 0.2)
    assert successor is best
