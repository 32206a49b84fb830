"""Random groups and faults: the address moves only for a reason, and a sync group moves as one.

Each seed checks one property. ``make acceptance`` runs 1000 seeds, and SEEDS=100 runs more than a few without it.
"""

import logging
import os
from itertools import permutations

import pytest

from carp_sidecar.demo.simulated.network import Impairments
from lab.hosts.sidecar import VIP4, group
from virtual.host import CHECK
from virtual.interruptions import backdate_start
from virtual.overload import SLOW_CHECK, moves_within, start_overloaded
from virtual.random_faults import PRIORITIES, begin_fault
from virtual.segment import STEADY

QUICK_SEEDS = int(os.environ.get("SEEDS", "10"))
INTERVAL_S = 0.2
TAKEOVER_S = 3.2 * INTERVAL_S
LENGTHS_S = (0.1, 0.5, 1.0, 3.0, 6.0)
OF_A_BACKUP = ("power cut", "SIGKILL", "container killed", "SIGTERM", "freeze", "unplug", "mute", "service down")

log = logging.getLogger("carp_sidecar.faults")


def start_members(world):
    """Return an established master, which need not have the best priority, and its backups."""
    dice = world.dice
    hosts = world.add_hosts(dice.randint(2, 4))
    priorities = dice.sample(dice.choice(list(PRIORITIES.values())), len(hosts))
    fields = {
        "mac_address": dice.choice(["Virtual", "Interface"]),
        "advertisement_interval": "200ms",
        "health_checks": [CHECK | {"period": "1s"}],
    }
    for host, priority in zip(hosts, priorities, strict=True):
        host.configure(group(priority=priority, **fields))
    world.client().is_sending = dice.random() < 0.7
    first, master, *others = world.start_in_order(*hosts)
    first.request("handover", to=master.address)
    if dice.random() < 0.8:
        backdate_start(hosts)
    world.run(dice.uniform(2, 4))
    assert world.masters() == master.name
    return master, [first, *others]


def faults_of_backups_cause_no_move(world):
    dice = world.dice
    master, backups = start_members(world)
    transitions = master.group()["transitions"]
    for _ in range(4):
        hit = dice.sample(backups, dice.randint(1, len(backups)))
        ends = []
        if dice.random() < 0.6:
            log.info("FAULT: %s are cut off together", hit)
            world.partition(*hit)
            ends.append(world.partition)
        for host in hit:
            world.run(dice.random())
            if kind := dice.choice([None, "deaf", dice.choice(OF_A_BACKUP)]):
                log.info("FAULT: %s on %s", kind, host.name)
                ends.append(begin_fault(world, host, kind))
        world.run(dice.choice(LENGTHS_S))
        for end in dice.sample(ends, len(ends)):
            end()
            world.run(dice.random())
        world.run(1.5)
        assert (world.masters(), master.group()["transitions"]) == (master.name, transitions)
    assert world.watch(1) == [master.name]


def each_split_ends_with_one_of_its_masters(world):
    """Links break in one or both directions, and clients come and go. When the links return, they may lose packets."""
    dice = world.dice
    start_members(world)
    world.add_client_beside(dice.choice(world.hosts))
    network = world.lan.network
    links = list(permutations(sorted({port.number for port in world.lan.ports}), 2))
    for _ in range(3):
        if dice.random() < 0.5:
            world.partition(*dice.sample(world.hosts, len(world.hosts) // 2))
        else:
            network.cut = set(dice.sample(links, dice.randint(1, len(links))))
        log.info("FAULT: no packets on %s", sorted(network.cut))
        for client in world.lan.clients:
            world.clock.after(dice.uniform(0, 4), setattr, client, "is_sending", dice.random() < 0.6)
        world.run(dice.uniform(1, 6))
        network.weather = dice.choice([STEADY, Impairments(loss=0.2, delay_s=0.01, reordering=0.2)])
        world.partition()
        for _ in range(50):
            world.run(0.01)
            assert any(host.has(VIP4) for host in world.hosts), "all masters have stepped down"
        network.weather = STEADY
        world.run(2)
        (master,) = world.masters()
        assert world.watch(1) == [master]


def a_sync_group_is_apart_for_at_most_one_takeover(world):
    dice = world.dice
    addresses = [f"10.77.0.{100 + number}" for number in range(3)]
    fields = {"sync_group": "all", "advertisement_interval": "200ms", "preemption": {"enabled": dice.random() < 0.3}}
    groups = [group(f"net{vhid}", vhid, addresses=[address], **fields) for vhid, address in enumerate(addresses, 1)]
    hosts = world.start_in_order(*(host.configure(*groups) for host in world.add_hosts(dice.randint(2, 3))))

    backdate_start(hosts)

    def counts():
        return {host: sum(map(host.has, addresses)) for host in hosts if host.daemon}

    def watch(seconds):
        together_at = world.now
        ends_at = world.now + seconds
        while world.now < ends_at or together_at < world.now:
            world.run(0.05)
            if set(counts().values()) <= {0, len(addresses)}:
                together_at = world.now
            assert world.now - together_at <= TAKEOVER_S, counts()

    watch(1)
    for _ in range(4):
        (master,) = [host for host, count in counts().items() if count]
        host = dice.choice([master, dice.choice(hosts)])
        kind = dice.choice(["power cut", "SIGKILL", "SIGTERM", "unplug", "partition", "partition", "deaf", "mute"])
        log.info("FAULT: %s on %s", kind, host.name)
        end = begin_fault(world, host, kind)
        watch(dice.uniform(0.1, 4.5))
        end()
        watch(2)
    assert sum(counts().values()) == len(addresses)


def an_overload_causes_about_three_moves_a_minute(world):
    dice = world.dice
    check = SLOW_CHECK | {"period": dice.choice(["1s", "3s", "10s"]), "failure_threshold": dice.randint(1, 3)}
    preemption = {"enabled": dice.random() < 0.5}
    start_overloaded(world, dice.choice([2, 2, 3, 5]), dice.choice([0, 50]), check, preemption=preemption)
    assert 0 < len(moves_within(world, 600)) <= 35


def property_of(seed):
    """Ten minutes of overload take longest and vary least, so they get every tenth seed."""
    if seed % 10 == 0:
        return an_overload_causes_about_three_moves_a_minute
    return (
        faults_of_backups_cause_no_move,
        each_split_ends_with_one_of_its_masters,
        a_sync_group_is_apart_for_at_most_one_takeover,
    )[seed % 3]


HARD_SEEDS = (
    62,  # Only some groups of a sync group have counted two returns.
    776,  # A backup knows its competitor in only one group of a sync group.
)
MORE_SEEDS = [
    pytest.param(seed, marks=() if seed in HARD_SEEDS else pytest.mark.acceptance) for seed in range(QUICK_SEEDS, 1000)
]


@pytest.mark.sampled(4)  # one for each property
@pytest.mark.parametrize("seed", [*range(QUICK_SEEDS), *MORE_SEEDS])
def test_the_address_moves_only_for_a_reason(world, seed):
    property_of(seed)(world)
