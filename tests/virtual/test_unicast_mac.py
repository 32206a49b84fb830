"""A group with unicast never begins to use the virtual MAC, but keeps it."""

import json

import pytest

from lab.hosts.sidecar import VIP4, group
from virtual.observe import advertise_vrrp, logged, use_groups_of_operator, warns

VIRTUAL_MAC = "00:00:5e:00:01:01"
OTHER_VIP = "10.77.0.110"


def unicast(host, members, **fields):
    peers = {"mode": "Unicast", "addresses": [one.address for one in members if one is not host]}
    return group(**{"mac_address": "Auto", "advskew": 10 * host.number, "peers": peers} | fields)


def macs(hosts):
    return [host.group("web")["virtual_mac"] for host in hosts]


def start_with_virtual_mac(world, hosts, members):
    """Start hosts with the state file that 0.9.0 leaves on each member of a unicast group."""
    for host in hosts:
        state = {"sender_id": host.number, "epoch": 7, "demotions": {}, "virtual_macs": {"web": "eth0"}}
        state |= {"old_metrics_port": False, "calico": False, "subnets": {}, "parked": []}
        (host.directory / "state").mkdir()
        (host.directory / "state/state.json").write_text(json.dumps(state))
        host.configure(unicast(host, members))
    world.start_in_order(*hosts)


@pytest.mark.parametrize("first_mac", ["Virtual", "Auto"])
def test_a_new_group_leaves_another_one_with_its_vhid_online(world, first_mac):
    first, second = world.add_hosts(2), world.add_hosts(2)
    world.start_in_order(*(host.configure(unicast(host, first, mac_address=first_mac)) for host in first))
    world.client(OTHER_VIP)
    began = world.now
    for host in second:
        host.write_key("ab" * 32)
        host.configure(unicast(host, second, addresses=[OTHER_VIP])).start()
    world.run(5)
    assert world.watch(65, OTHER_VIP) == ["c"]  # Both masters repeat their announcements in that time.
    assert (world.client().servers(began), macs(second)) == (["a"], [None, None])
    assert warns(second[0], "because a group with unicast cannot hear whether another group has its VHID")


def test_a_lone_member_that_will_use_unicast_keeps_the_mac_of_its_nic(world):
    a, b = world.add_hosts(2)
    b.configure(group("other", 2, addresses=[OTHER_VIP])).start()  # It answers the test of the network.
    world.start_in_order(a.configure(group(mac_address="Auto", lone_unicast=True)))
    assert (macs([a]), warns(a, "with unicast")) == ([None], True)
    a.reload(unicast(a, [a, b]))
    assert (world.watch(3), macs([a])) == (["a"], [None])


def test_a_foreign_router_with_the_vhid_is_named_instead_of_the_advice_to_use_the_virtual_mac(world):
    a, b = world.add_hosts(2)
    world.start_in_order(a.configure(unicast(a, [a, b])))
    for _ in range(4):
        advertise_vrrp(world)
        world.run(1)
    assert (warns(a, "has advertised the VHID 1 with VRRP"), warns(a, "with unicast")) == (True, False)


def test_the_virtual_mac_survives_restarts_and_a_power_cut_of_all_members(world):
    _, b, c = hosts = world.add_hosts(3)
    start_with_virtual_mac(world, hosts, hosts)
    began = world.now
    for host in (c, b):
        host.stop()
        host.start()
        world.run(3)
    assert (world.client().servers(began), macs(hosts)) == (["a"], [VIRTUAL_MAC] * 3)
    for host in hosts:
        host.cut_power()
    c.boot()  # It has never been master, and has no other member to ask.
    world.run(4)
    assert (world.client().server, macs([c])) == ("c", [VIRTUAL_MAC])
    assert not any(logged(host, "answers from") for host in hosts)


def test_a_group_that_changes_from_multicast_keeps_the_virtual_mac(world):
    hosts = world.start_group(2, mac_address="Auto")
    world.run(3)
    for host in hosts:
        host.reload(unicast(host, hosts))
    assert (world.watch(3), macs(hosts)) == (["a"], [VIRTUAL_MAC] * 2)


@pytest.mark.parametrize("is_node", [False, True], ids=["host", "node"])
def test_a_new_member_that_preempts_has_the_virtual_mac_of_its_group_from_the_start(world, monkeypatch, is_node):
    if is_node:
        use_groups_of_operator(monkeypatch)
    a, b, c = hosts = world.add_hosts(3)
    start_with_virtual_mac(world, [a, b], hosts)
    joining = unicast(c, hosts, advskew=0, preemption={"enabled": True})
    if is_node:  # Its sidecar has long listened on the interface, and has tested the network.
        other = group("other", 2, addresses=[OTHER_VIP], mac_address="Auto")
        world.start_in_order(c.configure(other))
        c.reload(other, joining)
    else:
        c.configure(joining).start()
    world.run(5)
    assert (world.client().server, macs(hosts), logged(c, "answers from")) == ("c", [VIRTUAL_MAC] * 3, [])
    for host in hosts:
        host.cut_power()
    c.boot()
    world.run(5)
    assert macs([c]) == [VIRTUAL_MAC]


def test_clients_follow_a_group_with_mixed_macs_until_it_has_one_again(world):
    a, b = hosts = world.add_hosts(2)
    start_with_virtual_mac(world, [a], hosts)
    a.cut_power()
    world.start_in_order(b.configure(unicast(b, hosts)))
    a.boot()
    world.run(3)
    assert (world.client().server, macs(hosts)) == ("b", [VIRTUAL_MAC, None])
    began = world.now
    b.request("handover", group="web")
    world.run(3)
    assert (world.client().server, world.client().outage_s(began), macs(hosts)) == ("a", 0, [VIRTUAL_MAC] * 2)
    assert not b.has(VIP4)
