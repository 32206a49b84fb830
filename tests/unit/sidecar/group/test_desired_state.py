"""The desired state of a host for a group, computed from a snapshot of the host."""

from collections import defaultdict
from dataclasses import replace
from ipaddress import ip_interface, ip_network

import pytest

from carp_protocol.fitness import Fitness
from carp_protocol.settings.config import MacAddress, PeerMode, Peers
from carp_protocol.settings.routes import Route
from carp_sidecar.group.desired import DesiredState, HostSnapshot, desired_state
from unit.sidecar.kernel.snapshots import ETH0, STATE_DIR, address, group, link, macvlan, snapshot

OWN = address("10.0.0.1/24")


def evaluate(config, *items, former=None, sysctls=()):
    return desired_state(config, HostSnapshot(snapshot(*items), defaultdict(int, sysctls), STATE_DIR), former)


def test_a_broadcast_address_is_refused_unless_that_would_take_other_addresses_away():
    message = "10.0.0.255 is the broadcast address of 10.0.0.0/24, so no client can connect to it; use another address"
    assert evaluate(group("10.0.0.255"), ETH0, OWN).reason == message
    assert evaluate(group("10.0.0.255", "10.0.0.9"), ETH0, OWN).warnings == (message,)


def test_a_network_address_runs_with_a_warning():
    assert "is the network address" in evaluate(group("10.0.0.0"), ETH0, OWN).notes[0]


@pytest.mark.parametrize("own", [["10.0.0.254/31"], ["10.0.0.1/23"], ["10.0.0.1/24", "10.0.0.2/16"]])
def test_a_broadcast_address_of_one_subnet_is_ordinary_in_another(own):
    assert evaluate(group("10.0.0.255"), ETH0, *map(address, own)).warnings == ()


@pytest.mark.parametrize("choice", [{}, {"interface": None}, {"pattern": "^eth"}])
def test_a_group_follows_its_nic_into_a_bond_in_a_bridge_and_back(choice):
    config, above = group(**choice), [link(3, "bond0", kind="bond", port_of=4), link(4, "br0", kind="bridge")]
    bridged = [replace(ETH0, port_of=3), *above, address("10.0.0.1/24", 4)]
    inside = evaluate(config, *bridged, former=evaluate(config, ETH0, OWN))
    assert inside.link.name == "br0"
    assert inside == evaluate(config, *bridged)
    assert evaluate(config, ETH0, OWN, *above, former=inside) == evaluate(config, ETH0, OWN, *above)


@pytest.mark.parametrize("choice, items", [({}, [replace(ETH0, name="lan0"), OWN]), ({"interface": None}, [ETH0])])
def test_a_group_stays_where_a_start_would_not_put_it_and_says_so(choice, items):
    desired = evaluate(group(**choice), *items, former=evaluate(group(**choice), ETH0, OWN))
    assert desired.link.index == ETH0.index
    assert "only until a restart" in desired.notes[0]


@pytest.mark.parametrize(
    "path, value, virtual_mac, is_error",
    [
        ("ipv4/conf/all/arp_filter", 1, True, True),
        ("ipv4/conf/all/arp_filter", 1, False, False),
        ("ipv4/conf/all/arp_ignore", 1, True, False),
        ("ipv4/conf/all/arp_ignore", 2, False, False),
        ("ipv4/conf/eth0/arp_ignore", 8, False, True),
        ("ipv6/conf/eth0/disable_ipv6", 1, False, True),
        ("ipv6/conf/eth0/disable_ipv6", 1, True, False),
        ("ipv6/conf/carp7-2/disable_ipv6", None, True, True),
    ],
)
def test_only_a_setting_that_keeps_clients_away_demotes_the_member(path, value, virtual_mac, is_error):
    desired = evaluate(group(virtual_mac=virtual_mac), ETH0, macvlan(), OWN, sysctls={path: value})
    assert (bool(desired.errors), desired.demotion > 0) == (is_error, is_error)


@pytest.mark.parametrize("fields", [{}, {"hook": ("/usr/local/bin/add-route",)}, {"sync_group": "gateway"}])
def test_a_backup_needs_no_route_that_may_come_with_the_takeover(fields):
    """Otherwise it would be worse than a master whose health check fails."""
    host = HostSnapshot(snapshot(ETH0), defaultdict(int), STATE_DIR, lacks_route=True)
    assert bool(desired_state(replace(group(), **fields), host).demotion) == (not fields)


def test_a_group_stays_with_the_cable_while_only_wifi_has_the_subnet():
    config, wifi = group("10.0.0.9", interface=None), [link(3, "wlan0"), address("10.0.0.11/24", 3)]
    on_cable = evaluate(config, ETH0, OWN, *wifi)
    without_address = evaluate(config, ETH0, *wifi, former=on_cable)
    assert evaluate(config, ETH0, *wifi, former=without_address).link == ETH0
    assert evaluate(config, ETH0, *wifi, former=evaluate(config, ETH0, OWN)).link.name == "wlan0", (
        "a subnet that has moved is followed"
    )


def test_a_group_that_began_on_wifi_goes_to_the_cable_when_wifi_is_off():
    config, wlan0, own = group("10.0.0.9", interface=None), link(3, "wlan0"), address("10.0.0.11/24", 3)
    on_wifi = evaluate(config, ETH0, OWN, wlan0, own, former=evaluate(config, ETH0, wlan0, own))
    assert evaluate(config, ETH0, OWN, wlan0, former=on_wifi).link == ETH0


@pytest.mark.parametrize(
    "text, own, runs",
    [
        ("10.0.0.9/24", ["10.0.0.1/24"], True),
        ("10.0.0.9/23", ["10.0.0.1/24"], True),
        ("198.51.100.10/29", ["10.0.0.1/24"], True),
        ("fd99::10/64", ["10.0.0.1/24"], True),
        ("10.0.0.9/24", ["fd77::1/64", "169.254.3.4/16"], False),
        ("fd99::10/64", ["fe80::1/64"], False),
    ],
)
def test_an_address_that_keepalived_still_has_is_not_the_own_one_of_the_host(text, own, runs):
    config = replace(group(text.partition("/")[0]), subnets=(ip_interface(text),))
    desired = evaluate(config, ETH0, *map(address, own), address(text))
    assert isinstance(desired, DesiredState) is runs
    assert not runs or ip_interface("198.51.100.10/29").network not in desired.subnets, (
        "keepalived will take that subnet away"
    )


@pytest.mark.parametrize(
    "fields, own, is_lost",
    [
        ({"hook": ("/bin/true",)}, [], True),
        ({}, ["169.254.3.4/16"], True),
        ({}, ["192.168.5.1/24"], True),
        ({"subnets": (ip_interface("10.0.0.9/24"),)}, [], True),
        ({"subnets": (ip_interface("10.0.0.9/24"),), "routes": (Route(to=ip_network("0.0.0.0/0")),)}, [], False),
        ({"interface": "eth1"}, [], False),
    ],
)
def test_a_lost_subnet_is_an_error_unless_the_group_brings_all_routes(fields, own, is_lost):
    links = snapshot(ETH0, link(3, "eth1"), *map(address, own))
    host = HostSnapshot(
        links, defaultdict(int), STATE_DIR, lacks_route=None, last_subnets=("eth0", (ip_network("10.0.0.0/24"),))
    )
    config = replace(group("10.0.0.9"), **fields)
    assert desired_state(config, host).fitness.is_unable is is_lost
    assert not desired_state(config, host._replace(lacks_route=False)).errors


@pytest.mark.parametrize(
    "peer, items, runs",
    [
        ("10.0.0.2", [OWN], True),
        ("10.0.0.2", [address("fd77::1/64"), address("127.0.0.1/8", 1), address("10.0.0.9/32")], False),
        ("10.0.0.2", [address("10.0.0.1/32", 1)], True),
        ("10.0.0.2", [link(3, "dummy0", kind="dummy"), address("10.0.0.1/32", 3)], True),
        ("10.0.0.2", [link(3, "eth1"), address("10.9.0.1/24", 3)], False),
        ("fd77::2", [address("fe80::1/64")], False),
        ("fe80::2", [address("fe80::1/64")], True),
    ],
)
def test_with_unicast_a_member_needs_an_address_at_which_adverts_arrive(peer, items, runs):
    config = replace(group(), peers=Peers(mode=PeerMode.UNICAST, addresses=(peer,)))
    assert isinstance(evaluate(config, link(1, "lo"), ETH0, *items), DesiredState) is runs


def test_a_further_subnet_does_not_replace_the_one_of_the_unicast_peers():
    config = replace(group("10.0.0.9"), peers=Peers(mode=PeerMode.UNICAST, addresses=("10.0.0.2",)))
    host = HostSnapshot(snapshot(ETH0, address("192.168.9.2/24")), defaultdict(int), STATE_DIR)
    assert isinstance(desired_state(config, host), DesiredState)
    assert (
        "no address at which the adverts"
        in desired_state(config, host._replace(last_subnets=("eth0", (ip_network("10.0.0.0/24"),)))).reason
    )


def test_a_subnet_that_comes_and_goes_is_not_missed_by_a_group_that_ran_without_one():
    config = replace(group("10.0.0.9"), subnets=(ip_interface("10.0.0.9/24"),))
    assert evaluate(config, ETH0, address("192.168.1.2/24"), former=evaluate(config, ETH0)).subnets == ()


def test_the_first_address_of_a_host_stays_its_own_beside_a_later_one():
    assert "own address of this host" in evaluate(group("10.0.0.1"), ETH0, OWN, address("192.168.9.1/24")).reason


def test_a_group_leaves_wifi_without_a_carrier_for_the_cable():
    config, wlan0, own = group("10.0.0.9", interface=None), link(3, "wlan0"), address("10.0.0.11/24", 3)
    on_wifi = evaluate(config, ETH0, wlan0, own)
    assert evaluate(config, ETH0, OWN, replace(wlan0, running=False), own, former=on_wifi).link == ETH0


def test_a_port_of_open_vswitch_is_an_error_and_its_bridge_may_answer():
    bridge = [link(3, "br-ex", kind="openvswitch"), address("10.0.0.1/24", 3)]
    desired = evaluate(group(virtual_mac=False), replace(ETH0, is_switch_port=True), *bridge)
    assert "eth0 is a port of Open vSwitch" in desired.errors[0]
    assert desired.silent == ()


@pytest.mark.parametrize("forwards", [0, 1])
def test_proxy_arp_for_private_vlans_is_reported_on_a_router(forwards):
    desired = evaluate(
        group(), ETH0, OWN, sysctls={"ipv4/conf/eth0/proxy_arp_pvlan": 1, "ipv4/conf/eth0/forwarding": forwards}
    )
    assert ("net.ipv4.conf.eth0.proxy_arp_pvlan is 1" in str(desired.notes)) == forwards


NO_ARP = {"ipv4/conf/all/arp_ignore": 8}
NO_IPV6 = {"ipv6/conf/eth0/disable_ipv6": 1}


@pytest.mark.parametrize(
    "addresses, own, fault, fitness",
    [
        (["10.0.0.9"], ["10.0.0.1/24"], {"has_lost_default_route": True}, Fitness.LIMITED),
        (["10.0.0.9"], ["10.0.0.1/24"], {"sysctls": NO_ARP}, Fitness.UNREACHABLE),
        (["10.0.0.9"], [], {"lacks_route": True}, Fitness.UNREACHABLE),
        (["10.0.0.9", "fd00::9"], ["10.0.0.1/24", "fd00::1/64"], {"sysctls": NO_ARP}, Fitness.LIMITED),
        (["10.0.0.9", "fd00::9"], ["10.0.0.1/24", "fd00::1/64"], {"sysctls": NO_IPV6}, Fitness.LIMITED),
        (["10.0.0.9", "fd00::9"], ["10.0.0.1/24", "fd00::1/64"], {"sysctls": NO_ARP | NO_IPV6}, Fitness.UNREACHABLE),
        (["10.0.0.9", "fd00::9"], ["10.0.0.1/24"], {"lacks_route": True}, Fitness.LIMITED),
        (["10.0.0.9", "fd00::9"], [], {"lacks_route": True}, Fitness.UNREACHABLE),
    ],
)
def test_a_host_is_limited_as_long_as_some_clients_reach_it(addresses, own, fault, fitness):
    config = replace(group(*addresses), mac_address=MacAddress.INTERFACE)
    subnets = "eth0", (ip_network("10.0.0.0/24"), ip_network("fd00::/64"))
    host = HostSnapshot(snapshot(ETH0, *map(address, own)), {}, STATE_DIR, last_subnets=subnets)._replace(**fault)
    desired = desired_state(config, host._replace(sysctls=defaultdict(int, host.sysctls)))
    assert (desired.fitness, desired.demotion) == (fitness, 192)
