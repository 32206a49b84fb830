"""A host probes before it first claims an address, and leaves one alone that another machine has."""

import json

import pytest

from carp_common.status.notes import has_fault, notes_of
from lab.hosts.arp_limit import MOST_ARP_FRAMES, busiest_second
from lab.hosts.sidecar import VIP4, VIP6, group
from virtual.kernel import Mood
from virtual.owners import CLAIM_CLOSED_S, add_owner

SECOND, THIRD = "10.77.0.101", "10.77.0.102"
MACS = pytest.mark.parametrize("mac", ["Virtual", "Interface"])
COMPATIBLE = {"authentication": {"mode": "Compatible", "key": "password"}, "advertisement_interval": "1s"}


def probes(world, since, address, host):
    last_byte = int(address.rpartition(".")[2])
    frames = (frame for at, port, frame in world.lan.frames if at >= since and port is host.port())
    return sum(frame[12:14] == b"\x08\x06" and frame[28:32] == bytes(4) and frame[41] == last_byte for frame in frames)


def holders(world, address):
    return "".join(host.name for host in world.hosts if host.daemon and host.has(address))


@pytest.mark.parametrize("mac", ["Virtual", "Interface", "Auto"])
@pytest.mark.parametrize("address", [VIP4, VIP6], ids=["IPv4", "IPv6"])
def test_a_machine_keeps_its_address_until_it_gives_it_up(world, address, mac):
    a, b = world.add_hosts(2)
    nas = add_owner(world, address)
    world.client(address)
    world.run(1.1)
    for host in a, b:
        host.configure(group(addresses=[address], mac_address=mac)).start()
    assert world.watch(30, address) == [nas.name]
    assert a.takeovers() == b.takeovers() == []
    assert a.group()["unclaimed_addresses"] == [{"address": address, "mac": nas.port().mac}]
    assert has_fault(a.status())
    assert a.group()["address_conflicts"]
    assert notes_of(a.group())[0].message.startswith(f"{address} is in use by {nas.port().mac}")
    assert a.log().count("is in use by") == 1
    nas.cut_power()
    assert world.until(lambda: holders(world, address)) < 2.5
    world.run(3)
    assert len(world.masters()) == 1
    assert bool(a.group()["virtual_mac"]) == (mac != "Interface")
    assert not has_fault(a.status())
    assert not has_fault(b.status())


def test_the_setting_takes_the_address_at_once(world):
    (a,) = world.add_hosts(1)
    add_owner(world, VIP4)
    a.configure(group()).start()
    world.run(2)
    a.reload(group(take_used_addresses=True))
    assert world.until(lambda: a.has(VIP4)) < 1


@MACS
@pytest.mark.parametrize("has_client_list", [True])
def test_only_the_used_address_of_a_group_is_left_out(world, mac):
    a, b = world.start_group(2, mac_address=mac)
    add_owner(world, SECOND)
    for host in b, a:
        host.reload(group(advskew=host.number, mac_address=mac, addresses=[VIP4, SECOND, THIRD]))
    assert world.watch(3) == ["a"]
    assert [holders(world, one) for one in (VIP4, SECOND, THIRD)] == ["a", "", "a"]
    world.run(25)
    assert [note.summary for note in notes_of(a.group())] == ["address in use"]
    assert a.group()["address_conflicts"] == 2
    a.cut_power()
    world.run(0.35)
    assert [holders(world, one) for one in (VIP4, SECOND, THIRD)] == ["b", "", "b"]


@MACS
@pytest.mark.parametrize("fields", [{}, COMPATIBLE], ids=["Strict", "Compatible"])
def test_a_new_member_accepts_the_address_of_its_master_and_has_no_fault_meanwhile(world, mac, fields):
    a, b = world.add_hosts(2)
    for host in a, b:
        host.configure(group(mac_address=mac, **fields))
        (host.directory / "sidecar.toml").chmod(0o600)
    world.start_in_order(a)
    b.start()
    world.run(0.001)
    world.until(lambda: b.group()["master"] or has_fault(b.status()))
    world.run(0.01)
    assert not has_fault(b.status())
    assert not b.group()["demotion"]["excluded"]
    assert "is in use by" not in b.log()


def test_a_master_that_answers_from_another_mac_than_it_advertises_from_is_a_member(world):
    """A bond in the mode balance-alb does that."""
    (a,) = world.start_group(1, mac_address="Interface")
    send = a.port().send
    other = bytes.fromhex("0200000000ff")
    a.port().send = lambda frame: send(
        frame[:22] + other + frame[28:] if frame[12:22].hex() == "08060001080006040002" else frame
    )
    (b,) = world.add_hosts(1)
    b.configure(group(mac_address="Interface")).start()
    world.run(1)
    assert not b.group()["demotion"]["excluded"]


def test_a_mistyped_address_of_a_new_member_is_not_taken_in_a_failover(world):
    (a,) = world.start_group(1)
    (b,) = world.add_hosts(1)
    add_owner(world, SECOND)
    b.configure(group(addresses=[SECOND])).start()
    world.run(2)
    a.cut_power()
    world.run(5)
    assert holders(world, SECOND) == ""


def test_a_new_member_with_another_key_does_not_become_a_second_master(world):
    world.start_group(1)
    (b,) = world.add_hosts(1)
    b.write_key("aa" * 32)
    b.configure(group()).start()
    assert world.watch(5) == ["a"]
    assert notes_of(b.group())[0].summary == "another key"
    assert "take_used_addresses" not in str(b.group()["warnings"])


@pytest.mark.parametrize("event", ["death", "reboot", "another group"])
def test_a_known_address_waits_for_no_probe(world, event):
    a, b = world.start_group(2)
    add_owner(world, VIP4)
    if event == "death":
        a.cut_power()
    elif event == "reboot":
        a.cut_power()
        b.boot()
    else:
        a.cut_power()
        b.reload()
        b.reload(group("other", 2))
    assert world.until(lambda: b.has(VIP4)) < 1


def test_an_address_that_has_been_gone_for_long_is_probed_for_again(world):
    (a,) = world.start_group(1)
    a.reload()
    world.run(61)
    add_owner(world, VIP4)
    a.reload(group())
    world.run(3)
    assert not a.has(VIP4)


def test_the_addresses_of_a_host_that_ran_an_earlier_release_are_known(world):
    (a,) = world.start_group(1)
    world.run(CLAIM_CLOSED_S)
    a.stop()
    path = a.directory / "state" / "state.json"
    state = json.loads(path.read_text())
    assert state.pop("addresses") == [VIP4]
    path.write_text(json.dumps(state))
    add_owner(world, VIP4)
    a.start()
    assert world.until(lambda: a.has(VIP4)) < 1


def test_replacing_the_only_address_changes_no_state(world):
    a, b = world.start_group(2)
    began = world.now
    for host in a, b:
        host.reload(group(advskew=host.number, addresses=[SECOND]))
    assert world.until(lambda: a.has(SECOND)) < 0.4
    world.run(2)
    assert not a.has(VIP4)
    assert [one for host in (a, b) for one in host.events if one["event"] == "transition" and one["at"] >= began] == []


def test_a_used_address_does_not_stop_the_rest_of_its_sync_group(world):
    a, b = world.start_group(2, sync_group="both")
    add_owner(world, SECOND)
    for host, advskew in (a, 0), (b, 50):
        fields = {"sync_group": "both", "advskew": advskew}
        host.reload(group(**fields), group("other", 2, addresses=[SECOND], **fields))
    assert world.watch(5) == ["a"]
    a.cut_power()
    assert world.watch(1)[-1] == "b"


def test_backups_probe_once_for_an_address_that_their_master_then_announces(world):
    hosts = world.start_group(6, step=10)
    began = world.now
    for host in hosts:
        host.reload(group(advskew=10 * host.number, addresses=[VIP4, SECOND]))
    world.run(2)
    assert not any("unclaimed_addresses" in host.group() for host in hosts)
    assert [probes(world, began, SECOND, host) for host in hosts[1:]] == [1] * 5


def test_addresses_that_keep_coming_do_not_delay_the_earlier_ones(world):
    (a,) = world.start_group(1)
    for count in range(2, 9):
        a.reload(group(addresses=[f"10.77.0.{100 + number}" for number in range(count)]))
        world.run(0.08)
    assert a.has(SECOND)


@pytest.mark.parametrize("mac", ["Virtual", "Interface", "Auto"])
@pytest.mark.parametrize("groups, each", [(1, 1), (1, 4), (4, 1), (1, 10), (10, 1)])
def test_the_first_start_stays_within_the_arp_limit(world, mac, groups, each):
    addresses = [f"10.77.0.{100 + number}" for number in range(groups * each)]
    for host in world.add_hosts(2):
        host.configure(
            *(group(f"g{n}", n + 1, addresses=addresses[n::groups], mac_address=mac) for n in range(groups))
        ).start()
    world.run(6)
    assert all(holders(world, address) for address in addresses)
    for host in world.hosts:
        sent = [at for at, port, frame in world.lan.frames if port is host.port() and frame[12:14] == b"\x08\x06"]
        assert busiest_second(sent) <= MOST_ARP_FRAMES


@MACS
def test_a_new_member_asks_for_its_master_as_soon_as_it_has_started(world, mac):
    world.start_group(1, mac_address=mac, advertisement_interval="10s")
    (b,) = world.add_hosts(1)
    b.kernel.mood = Mood.SLOW  # The device is ready only after the master has answered the probe.
    b.configure(group(mac_address=mac, advertisement_interval="10s")).start()
    world.until(lambda: b.daemon.group_names() and b.state == "BACKUP")
    world.run(0.005)
    assert not b.group()["demotion"]["excluded"]
