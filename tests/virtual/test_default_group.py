"""A group in a file may have a server that stores data, so it waits until the user says that it need not."""

import math

import pytest

from carp_sidecar.console.views import group_detail, status_table
from lab.hosts.sidecar import VIP4
from virtual.interruptions import FAULTS, connect, interrupt

README = {"name": "web", "vhid": 200, "addresses": [VIP4]}
QUICK = README | {"detection": "Probe"}
KEEPALIVED_S = 3 + (256 - 100) / 256
"""When a backup of keepalived with the default priority takes over, after the last advert."""


@pytest.fixture
def has_client_list():
    return True


def start(world, *groups):
    hosts = [host.configure(group) for host, group in zip(world.add_hosts(len(groups)), groups, strict=True)]
    world.start_in_order(*hosts)
    world.run(35)
    return hosts


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("phase_s", [0.01, 0.5, 0.98])
@pytest.mark.sampled(4)
def test_a_pause_of_two_seconds_moves_nothing(world, fault, phase_s):
    a, b = start(world, README, README)
    connections = connect(world)
    a.wait_for_advert()
    world.run(phase_s)
    interrupt(world, a, fault, 2)
    world.run(10)
    assert (b.takeovers(), world.client().server) == ([], "a")
    assert [one.reset_at for one in connections] == [math.inf, math.inf]


def test_a_master_whose_successor_has_served_does_not_take_the_address_back(world):
    """Over a cable of their own, the backup learns at once that the master has lost its carrier."""
    cable = world.add_segment()
    a, b = hosts = world.add_hosts(2)
    for host in hosts:
        host.plug_in(cable, "eth1", f"10.78.0.{host.number}/24")
        host.configure(README | {"advert_interface": "eth1"})
    world.start_in_order(a, b)
    world.run(35)
    interrupt(world, a, "carrier", 1)
    assert world.watch(10) == ["b"]


@pytest.mark.parametrize(
    "group, limit_s, shown",
    [(README, KEEPALIVED_S, "3s"), (QUICK, 0.3, "0.2s"), (README | {"drain_for": "1m"}, 0.3, "0.2s")],
    ids=["default", "Probe", "drain_for"],
)
def test_a_death_takes_as_long_as_the_status_says(world, group, limit_s, shown):
    a, b = start(world, group, group)
    assert status_table(b.status())[1].split()[-1] == shown
    assert f"Failover:     about {shown} after the master has died" in group_detail(b.status(), b.group())
    a.wait_for_advert()
    a.cut_power()
    assert world.until(lambda: world.client().server == "b") < limit_s


def test_a_backup_with_the_short_interval_does_not_take_over_when_its_carrier_is_back(world):
    a, b = start(world, README, QUICK)
    for step in range(10):
        a.wait_for_advert()
        world.run(step / 10)
        interrupt(world, b, "carrier", 0.05)
        world.run(3)
    assert b.takeovers() == []
