"""The hold and the client list share their probes of the gateway, which count towards the ARP limit."""

import pytest

from lab.hosts.arp_limit import MOST_ARP_FRAMES
from lab.hosts.sidecar import VIP4
from virtual.arp_frames import ARP, in_groups, most_frames, start
from virtual.client import OWN_ADDRESS
from virtual.interruptions import resets

GATEWAY = "10.77.0.3"


@pytest.fixture
def has_client_list():
    return True


def start_idle(world, groups, count, *, is_answered):
    """Start two members behind a router, whose only client sends nothing."""
    world.client().is_sending = False
    a, b = start(world, 2, in_groups(groups, count, "Interface"))
    world.add_hosts(1)
    for host in a, b:
        host.kernel.gateway = GATEWAY if is_answered else OWN_ADDRESS
    world.run(10)
    return a, b


def probes(world, host, since):
    """When a host has sent ARP probes for other addresses than the virtual IPs."""
    return [
        at
        for at, port, frame in world.lan.frames
        if at > since and port is host.port() and frame[12:14] == ARP
        if frame[28:32] == bytes(4) and frame[41] in (3, 200)
    ]


@pytest.mark.parametrize("groups, count", [(1, 1), (1, 4), (4, 4), (1, 10)])
def test_a_router_that_ignores_probes_is_asked_twice_a_second_at_most(world, groups, count):
    a, b = start_idle(world, groups, count, is_answered=False)
    began = world.now
    a.cut_power()
    world.run(5)
    assert 4 <= len(probes(world, b, began)) <= 10
    assert most_frames(world, began) <= MOST_ARP_FRAMES


@pytest.mark.parametrize("groups, count, limit_s", [(1, 1, 3.6), (4, 4, 3.6), (1, 10, 4.6)])
def test_the_answer_of_the_gateway_ends_the_hold(world, groups, count, limit_s):
    a, b = start_idle(world, groups, count, is_answered=True)
    began = world.now
    a.cut_power()
    assert 2.8 < world.until(lambda: resets(b)) < limit_s
    assert b.has(VIP4)
    assert most_frames(world, began) <= MOST_ARP_FRAMES
