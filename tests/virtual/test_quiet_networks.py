"""A successor to which no client sends asks its neighbors whether it is cut off."""

import pytest

from carp_common.kernel.frames import arp_request, neighbor_solicitation
from carp_sidecar.host import contact_probe
from lab.hosts.sidecar import VIP4, VIP6, group
from virtual.interruptions import WAITING, resets, run_without_resets, start

DETECTIONS = pytest.mark.parametrize("fields", [{}, WAITING], ids=["Probe", "DeadTime"])


@pytest.fixture(autouse=True)
def _silent_client(world):
    world.client().is_sending = False


def add_neighbors(world, count, version=4, *, forwards=True):
    """Return hosts without a sidecar that have asked for the MAC of the virtual IP."""
    for member in world.hosts:
        member.kernel.sysctls["ipv4/ip_forward"] = int(forwards)
    world.run(4)
    neighbors = world.add_hosts(count)
    for host in neighbors:
        port = host.port()
        if version == 4:
            port.send(arp_request(port.mac, host.address, VIP4))
        else:
            port.send(neighbor_solicitation(port.mac, f"fd77::{host.number}", VIP6))
    world.run(0.1)
    return neighbors


@DETECTIONS
def test_the_default_gateway_is_contact_for_a_group_without_a_client_list(world, monkeypatch, fields):
    a, b = start(world, reset_after="Never", **fields)
    (router,) = world.add_hosts(1)
    monkeypatch.setattr(contact_probe, "default_gateway", {"eth0": router.address}.get)
    a.wait_for_advert()
    a.cut_power()
    assert 2.8 < world.until(lambda: resets(b)) < 3.6


@DETECTIONS
@pytest.mark.parametrize("version", [4, 6])
def test_the_idle_clients_of_a_gateway_count_as_contact(world, fields, version):
    a, b = start(world, addresses=[VIP4, VIP6], **fields)
    add_neighbors(world, 2, version)
    a.wait_for_advert()
    a.cut_power()
    assert 2.8 < world.until(lambda: resets(b)) < 3.6


@pytest.mark.parametrize("beside, forwards", [(0, True), (1, True), (3, False)])
def test_a_backup_that_is_cut_off_with_a_few_idle_neighbors_keeps_holding(world, beside, forwards):
    _, b = start(world)
    neighbors = add_neighbors(world, 3, forwards=forwards)
    world.partition(b, *neighbors[:beside])
    run_without_resets(world, 20, b)
    assert b.has(VIP4)


def test_the_absence_counts_from_the_first_answer_if_the_successor_was_cut_off_too(world):
    a, b = start(world)
    add_neighbors(world, 2)
    b.cut()
    a.cut_power()
    run_without_resets(world, 10, b)
    b.heal()
    assert 3 < world.until(lambda: resets(b)) < 4


@DETECTIONS
def test_the_contact_of_one_group_counts_for_a_sync_group_that_has_moved_as_a_whole(world, monkeypatch, fields):
    outside = world.add_segment()
    for host in world.add_hosts(3):
        host.plug_in(outside, "eth1", f"10.78.0.{host.number}/24")
        common = {"sync_group": "both", "advskew": 50 * host.number, "preemption": {"enabled": True}, **fields}
        host.configure(group(**common), group("outer", 2, addresses=["10.78.0.100"], interface="eth1", **common))
    a, b = world.start_in_order(*world.hosts[:2])
    monkeypatch.setattr(contact_probe, "default_gateway", {"eth1": "10.78.0.3"}.get)
    a.cut_power()
    assert 2 < world.until(lambda: resets(b)) < 3.6


def test_a_backup_that_is_cut_off_with_half_of_the_idle_neighbors_keeps_holding(world):
    _, b = start(world)
    neighbor, _ = add_neighbors(world, 2)
    world.partition(b, neighbor)
    run_without_resets(world, 20, b)
    assert b.has(VIP4)
