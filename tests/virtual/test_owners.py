"""A machine keeps its address although it is slow, reboots or is not heard, and gets it back if we were wrong."""

import json
import random

import pytest

from carp_common.status.notes import has_fault, notes_of
from lab.hosts.sidecar import VIP4, VIP6, group
from virtual.kernel import Mood
from virtual.owners import add_owner, announcements, delay_answers

MACS = pytest.mark.parametrize("mac", ["Virtual", "Interface"])
FAMILIES = pytest.mark.parametrize("address", [VIP4, VIP6], ids=["IPv4", "IPv6"])


def start(hosts, *addresses, **fields):
    for host in hosts:
        host.configure(group(advskew=50 * host.number, addresses=list(addresses or [VIP4]), **fields)).start()


def holders(hosts, address=VIP4):
    return "".join(host.name for host in hosts if host.has(address))


def assert_never_held(world, hosts, seconds, *addresses):
    for _ in range(seconds * 20):
        world.run(0.05)
        assert not any(holders(hosts, address) for address in addresses or [VIP4])


@MACS
@FAMILIES
@pytest.mark.parametrize("away_s", [6, 200])
@pytest.mark.sampled(3)
def test_an_owner_has_its_clients_again_within_2_s_after_its_reboot(world, mac, address, away_s):
    hosts = world.add_hosts(2)
    nas = add_owner(world, address)
    client = world.client(address)
    start(hosts, address, mac_address=mac)
    world.run(12)
    nas.cut()
    assert world.until(lambda: client.server == "a") < 3
    world.run(away_s)
    nas.heal()
    assert world.until(lambda: client.server == nas.name and not holders(hosts, address)) < 2
    world.run(0.1)
    assert_never_held(world, hosts, 10, address)
    for host in hosts:
        assert notes_of(host.group())[0].message.startswith(f"{address} is in use by {nas.port().mac}")
        assert has_fault(host.status())


def test_an_owner_is_remembered_through_a_reboot_of_the_hosts_but_not_for_ever(world):
    (a,) = hosts = world.add_hosts(1)
    nas = add_owner(world, VIP4)
    start(hosts)
    world.run(5)
    nas.cut()
    world.run(70)
    a.boot()
    world.run(5)
    nas.heal()
    assert world.until(lambda: not a.has(VIP4)) < 2

    nas.cut()
    world.run(70)
    a.stop()
    path = a.directory / "state/state.json"
    state = json.loads(path.read_text())
    state["owners"][VIP4][1] -= 24 * 3600
    path.write_text(json.dumps(state))
    a.start()
    world.run(5)
    nas.heal()
    world.run(60)
    assert a.has(VIP4)


@MACS
@pytest.mark.parametrize("delay_s", [0.15, 0.4, 0.9, 1.5])
@pytest.mark.sampled(3)
def test_the_clients_of_a_slow_owner_notice_nothing(world, mac, delay_s):
    hosts = world.add_hosts(2)
    nas = add_owner(world, VIP4)
    world.client()
    world.run(1.1)
    delay_answers(world, nas, delay_s)
    start(hosts, mac_address=mac)
    assert world.watch(3) == [nas.name]
    assert_never_held(world, hosts, 20)
    assert announcements(world, hosts, VIP4) == []


@MACS
@FAMILIES
@pytest.mark.parametrize("count", [1, 2])
@pytest.mark.parametrize("blocked_s", [2.2, 30, 50])
@pytest.mark.sampled(3)
def test_a_host_whose_port_forwards_late_gives_the_address_back(world, mac, address, count, blocked_s):
    hosts = world.add_hosts(count)
    nas = add_owner(world, address)
    world.client(address)
    world.run(1.1)
    for host in hosts:
        host.cut()
    start(hosts, address, mac_address=mac)
    world.run(blocked_s)
    for host in hosts:
        host.heal()
    world.run(1.5)
    assert_never_held(world, hosts, 20, address)
    assert world.client(address).server == nas.name
    hosts[0].boot()
    assert_never_held(world, hosts, 5, address)


def test_adverts_over_another_cable_do_not_show_that_the_port_forwards(world):
    cable = world.add_segment()
    hosts = world.add_hosts(2)
    add_owner(world, VIP4)
    for host in hosts:
        host.plug_in(cable, "eth1", f"10.78.0.{host.number}/24")
        host.cut()
    start(hosts, advert_interface="eth1")
    world.run(30)
    for host in hosts:
        host.heal()
    world.run(3)
    assert_never_held(world, hosts, 20)


@pytest.mark.parametrize("blocked_s", [2, 30])
def test_the_silence_behind_a_port_that_blocks_after_a_new_carrier_does_not_count(world, blocked_s):
    (a,) = hosts = world.add_hosts(1)
    add_owner(world, VIP4)
    start(hosts)
    world.run(8)
    a.unplug()
    world.run(1)
    a.heal()
    a.cut()
    assert_never_held(world, hosts, blocked_s)
    a.heal()
    assert_never_held(world, hosts, 10)


@pytest.mark.parametrize("count", [1, 4, 32])
@pytest.mark.sampled(1)
def test_an_owner_keeps_its_addresses_although_a_fifth_of_the_frames_is_lost(world, count):
    addresses = [f"10.77.0.{100 + number}" for number in range(count)]
    hosts = world.add_hosts(2)
    nas = add_owner(world, *addresses)
    dice = random.Random(count)
    world.lan.drops = lambda _, *ports: nas.port() in ports and dice.random() < 0.2
    start(hosts, *addresses)
    world.run(10)
    assert_never_held(world, hosts, 60, *addresses)


def test_a_lost_answer_for_one_address_does_not_make_its_owner_a_member(world):
    addresses = [f"10.77.0.{100 + number}" for number in range(4)]
    hosts = world.add_hosts(1)
    nas = add_owner(world, *addresses)
    start(hosts, *addresses)
    world.run(8)
    world.lan.drops = lambda frame, _, receiver: receiver is nas.port() and frame[41:42] == bytes([100])
    assert world.until(lambda: holders(hosts), 10)
    world.lan.drops = lambda *_: False
    world.run(2)
    assert_never_held(world, hosts, 10, *addresses)


@MACS
@pytest.mark.parametrize("has_had_owner", [False, True])
def test_a_machine_that_was_never_the_owner_cannot_take_an_address(world, mac, has_had_owner):
    hosts = a, b = world.add_hosts(2)
    former = add_owner(world, VIP4)
    if not has_had_owner:
        former.cut()
    start(hosts, mac_address=mac)
    world.run(3)
    former.cut()
    world.run(15)
    add_owner(world, VIP4)
    world.run(60)
    assert (holders(hosts), a.group()["address_conflicts"] > 0) == ("a", True)
    a.cut_power()
    assert world.until(lambda: b.has(VIP4)) < 0.35
    world.run(60)
    assert b.has(VIP4)


@MACS
@pytest.mark.parametrize("has_seen_it", [False, True])
def test_the_clients_of_a_stopped_load_balancer_are_served_within_3_s(world, mac, has_seen_it):
    hosts = world.add_hosts(2)
    former = add_owner(world, VIP4)
    client = world.client()
    world.run(1.1)
    if has_seen_it:
        start(hosts, mac_address=mac)
        world.run(10)
    former.cut_power()
    if not has_seen_it:
        start(hosts, mac_address=mac)
    assert world.until(lambda: client.server == "a") < 3


def test_four_addresses_of_a_stopped_load_balancer_need_little_longer(world):
    addresses = [f"10.77.0.{100 + number}" for number in range(4)]
    hosts = world.add_hosts(2)
    former = add_owner(world, *addresses)
    start(hosts, *addresses)
    world.run(10)
    former.cut_power()
    assert world.until(lambda: all(holders(hosts, address) for address in addresses)) < 4


def test_a_backup_that_alone_knows_a_former_owner_stays_calm_beside_it_and_its_master(world):
    a, b = world.add_hosts(2)
    former = add_owner(world, VIP4)
    start([b])
    world.run(5)
    b.stop()
    former.cut()
    start([a])
    world.run(70)
    b.start()
    world.run(5)
    former.heal()
    b.boot()
    world.run(70)
    before = len(b.log())
    world.run(20)
    assert (holders([a, b]), b.log()[before:]) == ("a", "")


@MACS
def test_a_member_that_has_not_started_yet_does_not_take_its_master_for_an_owner(world, mac):
    a, b = hosts = world.add_hosts(2)
    b.kernel.mood = Mood.SLOW
    start(hosts, mac_address=mac)
    world.run(10)
    assert (holders(hosts), "is in use by" in a.log() + b.log()) == ("a", False)


@pytest.mark.parametrize("after_s", [0.4, 1, 3])
def test_a_failover_just_after_a_first_claim_does_not_wait_for_the_quiet_time(world, after_s):
    a, b = world.start_group(2, mac_address="Interface")
    second = "10.77.0.101"
    for host in a, b:
        host.reload(group(advskew=host.number, mac_address="Interface", addresses=[VIP4, second]))
    world.run(after_s)
    client = world.client(second)
    world.run(0.01)
    assert client.server == "a"
    a.cut_power()
    assert world.until(lambda: client.server == "b") < 0.3


@MACS
@FAMILIES
@pytest.mark.parametrize("setup", ["alone", "second address", "sync group"])
@pytest.mark.sampled(3)
def test_a_backup_that_never_saw_the_owner_gives_the_address_back_with_its_master(world, mac, address, setup):
    def start_with_setup(host):
        common = {"advskew": 50 * host.number, "mac_address": mac}
        groups = [group(addresses=[address, *["10.77.0.101"] * (setup == "second address")], **common)]
        if setup == "sync group":
            groups = [
                one | {"sync_group": "s"} for one in (*groups, group("two", 2, addresses=["10.77.0.101"], **common))
            ]
        host.configure(*groups).start()

    a, b = hosts = world.add_hosts(2)
    nas = add_owner(world, address)
    start_with_setup(a)
    world.run(10)
    nas.cut()
    world.run(10)
    start_with_setup(b)
    world.run(30)
    nas.heal()
    world.run(2)
    assert_never_held(world, hosts, 10, address)
    a.cut_power()
    assert_never_held(world, [b], 10, address)


def test_a_former_owner_that_has_become_a_member_is_no_owner_any_more(world):
    (a,) = world.add_hosts(1)
    former = add_owner(world, VIP4)
    start([a], mac_address="Interface")
    world.run(5)
    former.cut_power()
    world.run(10)
    former.configure(group(advskew=200, mac_address="Interface")).boot()
    world.run(5)
    assert json.loads((a.directory / "state/state.json").read_text())["owners"] == {}


@pytest.mark.parametrize("gap_s", [0, 0.15])
def test_two_groups_that_start_together_with_one_address_settle_on_one_holder(world, gap_s):
    hosts = world.add_hosts(4)
    start(hosts[:2])
    world.run(gap_s)
    start(hosts[2:], vhid=77)
    world.run(60)
    assert len(world.watch(30)) == len(holders(hosts)) == 1


def test_a_removed_address_is_not_announced_while_its_successor_is_quiet(world):
    a, b = world.start_group(2)
    a.cut_power()
    world.run(0.7)
    b.reload(group(advskew=50, addresses=["10.77.0.101"]))
    world.until(lambda: not b.has(VIP4))
    removed_at = world.now + 0.001
    world.run(6)
    assert max(announcements(world, [b], VIP4)) < removed_at
