"""Tests what a sidecar finds of an earlier run, and what it reports to the fence about a group."""

from dataclasses import replace
from ipaddress import ip_address, ip_network

import pytest

from carp_protocol.settings.config import HostPorts, Network, NodePorts
from carp_protocol.settings.routes import Route
from carp_sidecar.kernel import address_plan, interface_choice, leftovers
from carp_sidecar.kernel.requests import FENCED_LIFETIME_S, encode_address_add, encode_address_del
from unit.sidecar.kernel.snapshots import ETH0, MARK, STATE_DIR, address, group, link, macvlan, snapshot

V4, V6 = "10.0.0.9", "fd77::9"
ROUTED = {"routes": (Route(to=ip_network("10.9.0.0/16")),)}


def removal(index, text):
    return encode_address_del(index, ip_address(text))


def plan(config, *items):
    return address_plan.plan_addresses(config, ETH0, snapshot(ETH0, *items), MARK)


@pytest.mark.parametrize("virtual_mac, index", [(True, 5), (False, 2), (True, 2)])
def test_parked_addresses_are_found_with_their_routes_on_the_device_that_has_them(virtual_mac, index):
    config = replace(group(virtual_mac=virtual_mac), **ROUTED)
    items = address(f"{V4}/32", index, ours=True), address("10.0.0.8/32", index, ours=True), address(f"{V6}/128", index)
    links = snapshot(ETH0, macvlan(up=True), *items)
    routes = address_plan.routes_of(config, index, ETH0, links).drop
    assert leftovers.parked_removals(links, STATE_DIR, config, ETH0) == (*routes, removal(index, V4))
    assert leftovers.parked_removals(snapshot(ETH0, macvlan()), STATE_DIR, config, ETH0) == ()


def test_a_group_without_a_virtual_mac_does_not_pick_up_the_addresses_of_a_macvlan():
    links = snapshot(ETH0, macvlan(up=True), address(f"{V4}/32", 5, ours=True))
    assert leftovers.parked_removals(links, STATE_DIR, group(virtual_mac=False), ETH0) == ()


@pytest.mark.parametrize("index", [2, 5])
def test_parked_addresses_stay_and_keep_their_device_up(index):
    links = snapshot(
        ETH0, macvlan(up=True), address(f"{V4}/32", index, ours=True), address(f"{V6}/128", index, ours=True)
    )
    found = leftovers.find_leftovers(links, STATE_DIR, [(group(), ETH0)], parked={removal(index, V4)})
    assert (found.addresses, found.up, found.kept) == (
        (removal(index, V6),),
        () if index == 5 else (5,),
        (links.get(5),),
    )
    assert not any(V4 in note for note in found.notes)


def test_on_a_nic_only_configured_and_fenced_addresses_are_removed():
    ours = [address(f"10.0.0.{number}/32", ours=True) for number in (7, 8, 9)]
    links = snapshot(macvlan("carp8-2", 1, vhid=8), ETH0, address("10.0.0.1/24"), *ours, address(f"{V6}/128"))
    found = leftovers.find_leftovers(links, STATE_DIR, [(group(), ETH0)], "10.0.0.8".__eq__)
    assert found.addresses == (removal(2, "10.0.0.8"), removal(2, V4))
    assert [note.partition(",")[0] for note in found.notes] == [
        "carp8-2: removed",
        "10.0.0.8: removed from eth0",
        f"{V4}: removed from eth0",
    ]
    assert found.parents == {2: MARK.before}


def test_routes_are_removed_from_both_devices_because_the_mac_may_have_been_another():
    config = replace(group(), **ROUTED)
    found = leftovers.find_leftovers(snapshot(ETH0, macvlan()), STATE_DIR, [(config, ETH0)])
    on_nic = plan(replace(group(virtual_mac=False), **ROUTED)).routes.drop
    assert found.addresses == (*on_nic, *plan(config, macvlan()).routes.drop)
    assert len(set(found.addresses)) == 2


@pytest.mark.parametrize(
    "virtual_mac, own, needs_route", [(True, ["fe80::1/64"], True), (False, [], True), (False, ["fe80::1/64"], False)]
)
def test_a_link_local_address_gets_a_route_unless_its_device_has_one(virtual_mac, own, needs_route):
    config = replace(group("fe80::9", virtual_mac=virtual_mac), **ROUTED)
    assert len(plan(config, macvlan(), *map(address, own)).routes.add) == 1 + needs_route


def test_the_fence_learns_which_ports_to_close_and_whether_the_host_may_be_a_gateway():
    plain = plan(group(), macvlan())
    assert plain.keep == tuple(encode_address_add(5, ip_address(text), FENCED_LIFETIME_S) for text in (V4, V6))
    assert (plain.fenced.device, plain.fenced.has_own_device, plain.fenced.service_ports) == ("carp7-2", True, ())
    assert (plain.fenced.closed, plain.fenced.closed_ports, plain.fenced.reply_mark) == (False, (), 0)
    assert (plain.fenced.may_be_gateway, plain.source_routed, plain.source_drop) == (True, (), ())
    config = replace(
        group(),
        host_ports=HostPorts.CLOSED,
        node_ports=NodePorts.CLOSED,
        service_ports=("of a Service",),
        is_from_operator=True,
        network=Network(subnets=(ip_network("10.0.0.0/24"),)),
    )
    fenced = plan(config, macvlan()).fenced
    assert (fenced.closed, fenced.closed_ports, fenced.service_ports) == (
        True,
        config.node_port_ranges,
        ("of a Service",),
    )
    assert (fenced.may_be_gateway, bool(fenced.reply_mark)) == (False, True)


@pytest.mark.parametrize(
    "changed, moves",
    [
        (group(), False),
        (group(interface=None), False),
        (group(pattern="^eth0"), False),
        (group("10.0.1.9", interface=None), True),
        (group(pattern="^eth1"), True),
        (group(interface="eth7"), True),
    ],
)
def test_a_reload_moves_a_group_only_if_it_selects_another_interface(changed, moves):
    links = snapshot(ETH0, address("10.0.0.1/24"), link(3, "eth1"), address("10.0.1.1/24", 3))
    assert interface_choice.config_changes_interface(links, ETH0, group(), changed) is moves
    assert interface_choice.config_changes_interface(links, None, group(), changed) is (changed != group())
