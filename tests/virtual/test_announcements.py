"""How a master announces its addresses, and that it stays within the ARP limit of a switch."""

from ipaddress import ip_address

import pytest

from carp_common.kernel.frames import arp_request, gratuitous_arp_request
from lab.hosts.arp_limit import MOST_ARP_FRAMES
from lab.hosts.sidecar import VIP4, VIP6, group
from virtual.arp_frames import ARP, addresses, in_groups, most_frames, start
from virtual.owners import CLAIM_CLOSED_S

MACS = pytest.mark.parametrize("mac", ["Virtual", "Interface"])
BROADCAST = b"\xff" * 6


def announcements(world, since, address=VIP4):
    """The times of the gratuitous ARP frames, counted from the first."""
    packed = gratuitous_arp_request("02:00:00:00:00:01", address)[28:32]
    times = [at for at, _, frame in world.lan.frames if at >= since and frame[28:32] == frame[38:42] == packed]
    return [round(at - times[0], 2) for at in times]


def broadcasts(world, host, since, count):
    """For each address, when a host has sent a frame from which all neighbors learn its MAC."""
    times = {ip_address(address).packed: [] for address in addresses(count)}
    for at, port, frame in world.lan.frames:
        if at >= since and port is host.port() and frame[12:14] == ARP and frame[:6] == BROADCAST:
            times.get(frame[28:32], []).append(at)
    return [[at - since for at in one] for one in times.values()]


def hand_over(_, host):
    for name in host.states():
        host.request("handover", group=name)


def split(world, host):
    world.partition(host)
    world.run(2)
    world.partition()


EVENTS = {
    "death": lambda _, a: a.cut_power(),
    "stop": lambda _, a: a.stop(),
    "handover": hand_over,
    "pause": lambda _, a: a.freeze(1),
    "short pause": lambda _, a: a.freeze(0.3),
    "split": split,
}


@MACS
@pytest.mark.parametrize("event", EVENTS)
@pytest.mark.parametrize(
    "members, groups, each", [(2, 1, 1), (2, 1, 4), (6, 1, 2), (6, 1, 4), (6, 4, 1), (2, 5, 1), (2, 1, 10), (2, 10, 1)]
)
def test_no_host_exceeds_the_limit_of_a_switch(world, mac, event, members, groups, each):
    a, *_ = start(world, members, in_groups(groups, groups * each, mac))
    clients = [world.client(address) for address in addresses(groups * each)]
    world.run(2)
    began = world.now
    EVENTS[event](world, a)
    world.run(6)

    assert most_frames(world, began) <= MOST_ARP_FRAMES
    assert all(client.server for client in clients)


def test_a_master_announces_in_a_burst_and_then_once_a_minute(world):
    """A switch forgets a MAC after five minutes, and a router after twenty."""
    a, _ = start(world, 2, [group(advertisement_interval="5s")])
    began = world.now
    a.stop()
    world.run(130)
    assert announcements(world, began) == [0, 0.01, 0.03, 1.1, 2.2, 4, 64, 64, 124, 124]


def test_ipv6_is_announced_in_every_step(world):
    a, b = start(world, 2, [group(addresses=[VIP6], mac_address="Interface")])
    began = world.now
    a.stop()
    world.run(5)
    adverts = [frame for at, port, frame in world.lan.frames if at > began and port is b.port() and frame[:2] == b"33"]
    assert sum(frame[20] == 58 and frame[54] == 136 for frame in adverts) == 10


def test_an_address_that_joins_others_is_announced_alone(world):
    """Or a thousand Services, created one after the other, would flood the network with what it knows."""
    (a,) = start(world, 1, [group()])
    began = world.now
    a.reload(group(addresses=addresses(2)))
    world.run(5)
    assert announcements(world, began) == []
    assert len(announcements(world, began, addresses(2)[1])) >= 5


@MACS
def test_many_addresses_do_not_wait_for_the_limit(world, mac):
    a, _ = start(world, 2, [group(addresses=addresses(20), mac_address=mac)])
    began = world.now
    a.cut_power()
    world.run(0.4)
    assert {len(announcements(world, began, address)) for address in addresses(20)} == {3}


@pytest.mark.parametrize("count", [1, 4])
def test_a_gateway_that_ignores_announcements_is_told_directly(world, count):
    a, _ = start(world, 2, [group(addresses=addresses(count), mac_address="Interface")])
    client = world.client(addresses(count)[-1])
    world.run(2)
    client.ignores_announcements = True
    client.ask = lambda: None  # Its cache entry lasts for minutes.
    began = world.now
    a.cut_power()
    world.run(2)
    assert client.server == "b"
    assert client.outage_s(began) < 0.3


@pytest.mark.parametrize("count", [1, 4])
def test_a_late_claim_of_the_former_master_is_corrected(world, count):
    a, _ = start(world, 2, [group(addresses=addresses(count), mac_address="Interface")])
    a.request("handover")
    world.run(0.05)
    began = world.now
    a.port().send(gratuitous_arp_request(a.port().mac, VIP4))
    assert world.watch(0.3)[-1] == "b"
    assert world.client().outage_s(began) < 0.005


def test_an_unrelated_reply_of_the_master_does_not_delay_the_detection_of_its_death(world):
    a, b = start(world, 2, [group()])
    a.wait_for_advert()
    world.run(0.1)
    b.port().send(arp_request(b.port().mac, b.address, a.address))
    world.run(0.01)
    a.cut_power()
    assert world.watch(0.25)[-1] == "b"


@MACS
def test_each_of_four_addresses_is_told_twice_in_the_first_moment_after_a_death(world, mac):
    a, b = start(world, 2, [group(addresses=addresses(4), mac_address=mac)])
    began = world.now
    a.cut_power()
    world.run(0.5)
    senders = [
        frame[31] for at, port, frame in world.lan.frames if at > began and port is b.port() and frame[12:14] == ARP
    ]
    assert min(senders.count(100 + number) for number in range(4)) >= 2


def test_a_gateway_learns_the_virtual_mac_after_a_master_with_that_of_its_interface(world):
    a, b = start(world, 2, [group(mac_address="Interface")])
    b.reload(group(mac_address="Virtual", advskew=40))
    world.run(2)
    world.client().ignores_announcements = True
    world.client().ask = lambda: None
    a.cut_power()
    assert world.watch(0.35)[-1] == "b"


def test_the_repetitions_get_each_address_through_a_switch_that_drops_the_excess(world):
    a, b = start(world, 2, [group(addresses=addresses(32), mac_address="Interface")])
    world.run(CLAIM_CLOSED_S)
    began = world.now
    a.cut_power()
    world.run(5)
    seconds = {}
    for at, port, frame in world.lan.frames:
        if at > began and port is b.port() and frame[12:14] == ARP:
            seconds.setdefault(int(at - began), []).append(frame[31])
    assert {sender for senders in seconds.values() for sender in senders[:15]} >= set(range(100, 132))


@pytest.mark.parametrize("mac, frames", [("Interface", 3), ("Virtual", 2)])
@pytest.mark.parametrize("groups, count", [(1, 1), (1, 3), (1, 4), (4, 4)])
def test_each_of_four_addresses_is_told_again_just_after_a_handover(world, mac, frames, groups, count):
    """With 20 % loss, three frames leave 3 of 360 entries stale, and two leave 14. A virtual MAC leaves none."""
    a, b = start(world, 2, in_groups(groups, count, mac))
    began = world.now
    hand_over(world, a)
    world.run(0.1)
    assert min(map(len, broadcasts(world, b, began, count))) >= frames


@MACS
@pytest.mark.parametrize("event", ["death", "handover"])
@pytest.mark.parametrize("groups, count", [(1, 5), (1, 10), (10, 10)])
def test_ten_addresses_are_announced_at_once_and_again_before_anything_optional(world, mac, event, groups, count):
    a, b = start(world, 2, in_groups(groups, count, mac))
    began = world.now
    EVENTS[event](world, a)
    world.run(20)
    times = broadcasts(world, b, began, count)
    assert max(one[0] for one in times) < 0.21
    told_twice_s = max(one[1] for one in times)
    assert told_twice_s < 1.3
    assert min(one[3] for one in times) >= told_twice_s
    replies = {
        frame[28:32] for at, _, frame in world.lan.frames if at > began and frame[:6] == BROADCAST and frame[21] == 2
    }
    assert len(replies) == count


@pytest.mark.parametrize("event", ["death", "handover"])
@pytest.mark.parametrize("groups, count", [(1, 11), (1, 32), (32, 32), pytest.param(20, 500, marks=pytest.mark.slow)])
def test_no_repetition_waits_if_the_limit_cannot_be_kept(world, event, groups, count):
    a, b = start(world, 2, [one | {"interface": "eth0"} for one in in_groups(groups, count, "Interface")])
    began = world.now
    EVENTS[event](world, a)
    world.run(5)
    times = broadcasts(world, b, began, count)
    assert {sum(at < one[0] + 0.1 for at in one) for one in times} == {4}
    assert {len(one) for one in times} == {9}


def test_the_budget_delays_the_late_repetitions_of_ten_addresses_but_drops_none(world):
    a, b = start(world, 2, [group(addresses=addresses(10), mac_address="Interface")])
    began = world.now
    a.request("handover")
    world.run(20)
    frames = [frame for at, port, frame in world.lan.frames if at > began and port is b.port() and frame[12:14] == ARP]
    counts = [sum(frame[31] == frame[41] == 100 + number for frame in frames) for number in range(10)]
    assert min(counts) >= 5
    assert most_frames(world, began) <= MOST_ARP_FRAMES


def test_a_former_master_sends_no_announcement_that_was_waiting(world):
    a, b = start(world, 2, in_groups(1, 10, "Interface"))
    hand_over(world, a)
    world.run(1.5)
    hand_over(world, b)
    world.run(0.1)
    began = world.now
    world.run(10)
    assert not [
        frame
        for at, port, frame in world.lan.frames
        if at > began and port is b.port() and frame[12:14] == ARP and frame[31] >= 100
    ]
