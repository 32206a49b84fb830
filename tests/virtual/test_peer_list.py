"""A member of a unicast group that is missing from the lists of the others."""

from ipaddress import ip_address

import pytest

from carp_common.kernel.frames import PROTOCOL_CARP, ipv4_frame, mac_to_bytes
from carp_common.status.notes import has_fault, notes_of
from carp_sidecar.group.peer_list import PeerListChecker
from lab.hosts.sidecar import VIP6, group
from lab.traffic.attacker import IPV4_HEADER
from virtual.observe import demotions, logged, unicast_adverts, use_groups_of_operator, warns

GONE = "10.77.0.33"
"""The address that the others still list for host c."""


def unicast(host, *addresses, **fields):
    return group(advskew=10 * host.number, peers={"mode": "Unicast", "addresses": list(addresses)}, **fields)


def start_with_unlisted_member(world, **fields):
    a, b, c = world.add_hosts(3)
    a.configure(unicast(a, b.address, GONE, **fields))
    b.configure(unicast(b, a.address, GONE, **fields))
    c.configure(unicast(c, a.address, b.address, **fields))
    world.start_in_order(a, b)  # From now on, the switch floods none of their adverts.
    c.start()
    world.run(2)
    return a, b, c


def faults(host):
    status = host.group()
    coded = zip(status["warnings"], status["warning_codes"], strict=True)
    return [message for message, code in coded if code == "UnlistedMember"]


def destinations(host, since):
    return [str(ip_address(frame[IPV4_HEADER - 4 : IPV4_HEADER])) for frame in unicast_adverts(host, since)]


def send_from(world, source, host, packet):
    port = world.client().port
    ends = mac_to_bytes(host.port().mac), mac_to_bytes(port.mac)
    port.send(ipv4_frame(ends, source, host.address, PROTOCOL_CARP, packet))


@pytest.mark.parametrize("mac", ["Virtual", "Interface"])
def test_both_sides_name_the_member_until_it_is_listed(world, mac):
    a, b, c = hosts = start_with_unlisted_member(world, mac_address=mac)
    world.run(6)
    lacks = (
        "peers.addresses of this host lacks 10.77.0.3, which can cause a second master; "
        "add each member there, and reload"
    )
    is_missing = (
        "this host is missing from peers.addresses on 10.77.0.1, 10.77.0.2, so it can become a second master; "
        "add 10.77.0.3 there, and reload"
    )
    for _ in range(8):
        assert [notes_of(host.group())[0].message for host in hosts] == [lacks, lacks, is_missing]
        assert all(has_fault(host.status()) for host in hosts)
        world.run(10)
    assert logged(a, lacks) == logged(c, is_missing) == [("warning", "web")]
    assert world.masters() == "a"
    assert not logged(c, "find that host")

    a.reload(unicast(a, b.address, c.address, mac_address=mac))
    b.reload(unicast(b, a.address, c.address, mac_address=mac))
    world.run(6)
    assert (len(world.masters()), [faults(host) for host in hosts]) == (1, [[], [], []])


def test_a_new_member_that_is_listed_soon_is_never_a_fault(world):
    a, b, c = hosts = start_with_unlisted_member(world)
    world.run(1.5)
    assert [faults(host) for host in hosts] == [[], [], []]
    for host, other in (a, b), (b, a):
        host.reload(unicast(host, other.address, c.address))
    world.run(2)
    assert [faults(host) for host in hosts] == [[], [], []]


def test_a_known_member_that_returns_with_another_address_is_named(world):
    a, b = world.add_hosts(2)
    world.start_in_order(a.configure(unicast(a, b.address)), b.configure(unicast(b, a.address)))
    b.stop()
    b.kernel.remove_address(b.address)
    b.kernel.add_address("eth0", f"{GONE}/24")
    b.start()
    world.run(8)
    assert (warns(a, f"lacks {GONE}"), warns(b, f"add {GONE} there"), a.state) == (True, True, "MASTER")
    b.cut_power()
    world.run(6)
    assert faults(a) == []


def test_a_backup_that_lacks_a_member_is_named_before_it_takes_over(world):
    a, b, c = world.add_hosts(3)
    lists = {a: ["fd77::2", "fd77::3"], b: ["fd77::1"], c: ["fd77::1", "fd77::2"]}
    world.start_in_order(*(host.configure(unicast(host, *lists[host], addresses=[VIP6])) for host in (a, b, c)))
    world.run(6)
    assert (world.masters(), faults(a)) == ("a", [])
    assert warns(b, "lacks fd77::3,")
    assert warns(c, "missing from peers.addresses on fd77::2,")


def test_a_member_that_is_listed_under_another_of_its_addresses_is_no_fault(world):
    a, b = hosts = world.add_hosts(2)
    a.kernel.add_address("eth0", f"{GONE}/24")
    world.start_in_order(a.configure(unicast(a, b.address)), b.configure(unicast(b, GONE)))
    world.run(2)  # The one round of checks.
    began = world.now
    assert world.watch(30) == ["a"]
    assert (b.group()["master"]["source"], unicast_adverts(b, began)) == (a.address, [])
    assert [logged(host, "peers.addresses") for host in hosts] == [[], []]


def test_members_that_list_each_other_send_no_list_checks(world, monkeypatch):
    checks = []
    monkeypatch.setattr(PeerListChecker, "_send", lambda *call: checks.append(call))
    a, b = world.add_hosts(2)
    world.start_in_order(a.configure(unicast(a, b.address)), b.configure(unicast(b, a.address)))
    a.request("demote", amount=1)
    world.run(3)
    assert checks == []


def test_a_packet_of_an_unlisted_member_from_another_address_does_not_interrupt_its_check(world):
    a, _, c = start_with_unlisted_member(world)
    world.run(6)
    expected = faults(a)
    send_from(world, "10.77.0.200", a, unicast_adverts(c, world.now - 1)[-1][IPV4_HEADER:])
    world.run(0.1)
    assert faults(a) == expected != []


def test_a_proven_fault_costs_the_other_members_few_packets_and_ends_with_the_interface(world, monkeypatch):
    a, b, c = start_with_unlisted_member(world)
    world.run(6)
    sent, send = [], PeerListChecker._send
    monkeypatch.setattr(PeerListChecker, "_send", lambda *call: sent.extend(call[-1]) or send(*call))
    world.run(20)
    assert faults(b)
    assert (c.address in sent, GONE in sent) == (True, False)
    a.kernel.remove_link("eth0")
    world.run(3)
    assert (faults(a), a.group()["interface_state"]) == ([], "missing")


@pytest.mark.parametrize("mac", ["Virtual", "Interface"])
def test_an_unlisted_member_is_a_second_master_for_a_few_seconds_after_each_start(world, mac):
    _, _, c = start_with_unlisted_member(world, mac_address=mac)
    for _ in range(2):
        world.run(2.5)
        assert (world.watch(40), world.masters(), c.state) == (["a"], "a", "BACKUP")
        c.cut_power()
        world.run(10)
        c.boot()
        world.run(2)


def test_an_unlisted_member_takes_part_in_a_failover(world):
    a, b, c = start_with_unlisted_member(world)
    world.run(6)
    a.cut_power()
    world.run(10)
    assert world.masters() == "b"
    b.stop()
    assert world.until(lambda: c.state == "MASTER", 10) < 0.1


@pytest.mark.sampled(3)
@pytest.mark.parametrize("event", ["death", "handover", "restart"])
@pytest.mark.parametrize("advskews", [(100, 100, 100), (50, 150, 100)], ids=["equal", "preferred"])
def test_a_host_that_was_taken_off_the_lists_does_not_get_the_address(world, advskews, event):
    a, b, c = hosts = world.add_hosts(3)

    def settings(host, *others):
        return unicast(host, *(one.address for one in others if one is not host)) | {
            "advskew": advskews[host.number - 1]
        }

    world.start_in_order(*(host.configure(settings(host, *hosts)) for host in hosts))
    for host in a, b:
        host.reload(settings(host, a, b))
    world.run(20)
    assert world.masters() in ("a", "b")
    master, backup = (a, b) if a.state == "MASTER" else (b, a)
    began = world.now
    {"death": master.cut_power, "handover": lambda: master.request("handover"), "restart": master.stop}[event]()
    world.run(30)
    assert world.masters() == backup.name
    assert sum(length for server, length in world.client()._periods(began) if server not in ("a", "b")) < 0.5
    assert demotions(c) == {"unlisted": 1}
    backup.reload(settings(backup, *hosts))
    master.cut_power()
    world.run(7)
    assert demotions(c) == {}


def test_a_member_gets_no_advert_twice_once_it_is_listed(world):
    a, b, c = start_with_unlisted_member(world)
    world.run(6)
    a.reload(unicast(a, b.address, c.address))
    began = world.now
    world.run(1)
    assert destinations(a, began).count(c.address) == destinations(a, began).count(b.address) > 0


@pytest.mark.parametrize("is_alive", [True, False], ids=["alive", "dead"])
def test_replays_from_an_unlisted_address_cause_no_move_and_no_fault(world, is_alive):
    a, b = world.add_hosts(2)
    world.start_in_order(a.configure(unicast(a, b.address)), b.configure(unicast(b, a.address)))
    recorded = [frame[IPV4_HEADER:] for frame in unicast_adverts(a, world.now - 2)]
    a.request("handover", group="web")
    world.run(1)
    if not is_alive:
        a.cut_power()
    b.stop()  # It forgets the counters.
    b.start()
    world.run(3)
    master = world.masters()
    began = world.now
    for packet in recorded * 5:
        send_from(world, "10.77.0.200", b, packet)
        world.run(0.2)
    assert world.now - began > 8
    assert (world.client().servers(began), logged(b, "peers.addresses")) == ([master], [])


def test_an_election_that_does_not_know_list_checks_ignores_them(world, monkeypatch):
    """Versions up to 0.9.0 pass these packets to the election."""
    monkeypatch.setattr(PeerListChecker, "receive_check", lambda *_: False)
    a, b, c = start_with_unlisted_member(world, mac_address="Interface")
    world.run(10)
    status = c.group()
    assert status["adverts"]["received"] == 6  # Three rounds from each of the others.
    assert (status["adverts"]["rejected"], status["peers"], world.masters()) == ({}, [], "ac")
    assert (a.takeovers(), b.takeovers()) == (["nobody-there"], [])
    assert warns(c, "this host (10.77.0.3) have each other in peers.addresses")


def test_a_node_is_not_told_to_edit_the_list_of_its_operator(world, monkeypatch):
    use_groups_of_operator(monkeypatch)
    hosts = start_with_unlisted_member(world)
    world.run(6)
    assert all(warns(host, "the operator writes these lists") for host in hosts)


def test_compatible_members_name_the_list_as_the_likely_cause(world):
    authentication = {"mode": "Compatible", "key": "password"}
    fields = {"authentication": authentication, "advertisement_interval": "1s", "mac_address": "Interface"}
    fields["take_used_addresses"] = True
    a, c = world.add_hosts(2)
    for host, peer in ((a, GONE), (c, a.address)):
        host.configure(unicast(host, peer, **fields))
        (host.directory / "sidecar.toml").chmod(0o600)
    world.start_in_order(a, c)
    world.run(40)
    assert warns(a, f"the second master {c.address} is not in peers.addresses")
    assert warns(c, f"this host ({c.address}) have each other in peers.addresses")
    assert has_fault(a.status())
    assert has_fault(c.status())


def test_the_hint_about_another_owner_of_the_address_ends_after_a_minute(world):
    (a,) = world.add_hosts(1)
    world.start_in_order(a.configure(unicast(a, GONE, advertisement_interval="5s")))
    a.daemon._runners["web"]._group.statistics.conflict("02:00:00:00:00:33", world.now - 59)
    assert warns(a, "have each other in peers.addresses")
    world.run(2)
    assert not warns(a, "have each other in peers.addresses")


def test_a_replayed_packet_draws_no_advert_to_its_source(world):
    a, b, bystander = world.add_hosts(3)
    world.start_in_order(b.configure(unicast(b, a.address)), a.configure(unicast(a, b.address)))
    recorded = unicast_adverts(b, world.now - 2)[-1][IPV4_HEADER:]
    b.cut_power()
    a.stop()  # It forgets the counters.
    a.start()
    world.run(3)
    began = world.now
    for _ in range(40):
        send_from(world, bystander.address, a, recorded)
        world.run(0.2)
    assert destinations(a, began).count(bystander.address) == 3, "only the list checks"
    assert a.state == "MASTER"


def test_a_mistake_in_the_list_of_a_backup_moves_no_address(world):
    a, b = world.add_hosts(2)
    world.start_in_order(a.configure(unicast(a, b.address)), b.configure(unicast(b, a.address)))
    world.run(15)
    b.reload(unicast(b, GONE))
    assert world.watch(20) == ["a"]


def test_an_unlisted_host_that_preempts_at_its_start_gives_the_address_back(world):
    a, b, c = world.add_hosts(3)
    fields = {"preemption": {"enabled": True}}
    world.start_in_order(a.configure(unicast(a, b.address, **fields)), b.configure(unicast(b, a.address, **fields)))
    c.configure(unicast(c, a.address, b.address, **fields) | {"advskew": 0}).start()
    world.run(20)
    assert world.masters() == "a"
