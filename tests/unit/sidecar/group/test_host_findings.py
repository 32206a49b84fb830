"""Each finding about a host names what is wrong, and appears only where it applies."""

from collections import defaultdict
from dataclasses import replace
from ipaddress import ip_address, ip_interface, ip_network

import pytest

from carp_protocol.fitness import Fitness
from carp_protocol.settings.config import MacAddress, Network, PeerMode, Peers
from carp_protocol.settings.routes import Route
from carp_sidecar.group.desired import HostSnapshot, desired_state, without_addresses
from unit.sidecar.kernel.snapshots import ETH0, STATE_DIR, address, group, link, macvlan, snapshot

V4, V6 = "10.0.0.9", "fd77::9"
OWN, OWN6 = address("10.0.0.1/24"), address("fd77::1/64")
SUBNET, SUBNET6 = ip_network("10.0.0.0/24"), ip_network("fd77::/64")
VLAN = replace(ETH0, name="eth0.5")
NETWORK = Network(subnets=(ip_network("10.5.0.0/24"),))
UNICAST = Peers(mode=PeerMode.UNICAST, addresses=("10.0.0.2",))


def config(*addresses, mac=MacAddress.INTERFACE, **fields):
    return replace(group(*addresses or [V4]), mac_address=mac, **fields)


def evaluate(settings, *items, former=None, sysctls=(), **facts):
    return desired_state(
        settings, HostSnapshot(snapshot(*items), defaultdict(int, sysctls), STATE_DIR, **facts), former
    )


def has_only(messages, *parts):
    """Whether there is one message with all these parts, or no message if there are no parts."""
    return len(messages) == bool(parts) and all(part in messages[0] for part in parts)


def test_a_healthy_host_has_no_finding():
    desired = evaluate(config(V4, V6), ETH0, OWN, OWN6, address("fe80::1/64"))
    assert (desired.warnings, desired.demotion, desired.fitness, desired.virtual_mac_error) == ((), 0, Fitness.ABLE, "")
    assert (desired.sources, desired.network, desired.subnets) == (("10.0.0.1", "fe80::1"), SUBNET, (SUBNET, SUBNET6))
    assert (desired.needs_route, desired.is_router, desired.copies, desired.spares) == (False, False, (), set())


@pytest.mark.parametrize("addresses, is_router", [([V4], False), ([V4, V6], True)])
def test_neighbor_adverts_have_the_router_flag_if_the_interface_forwards(addresses, is_router):
    assert evaluate(config(*addresses), ETH0, OWN, sysctls={"ipv6/conf/eth0/forwarding": 1}).is_router is is_router


def test_a_copy_of_the_virtual_ip_is_no_source_for_adverts():
    desired = evaluate(config(), ETH0, address(f"{V4}/32"), OWN)
    assert (desired.sources, desired.copies) == (("10.0.0.1",), (V4,))


@pytest.mark.parametrize(
    "settings, sysctls, warns",
    [
        (config(network=NETWORK), {"all": 1}, True),
        (config(network=NETWORK), {"eth0.5": 1, "all": None}, True),
        (config(network=NETWORK), {"all": 1, "eth0.5": 2}, False),
        (config(network=NETWORK), {}, False),
        (config(), {"all": 1}, False),
        (config(V6, network=NETWORK), {"all": 1}, False),
        (config(network=NETWORK, mac=MacAddress.VIRTUAL), {"all": 1}, False),
    ],
)
def test_a_strict_rp_filter_matters_to_a_group_with_its_own_network_on_the_nic(settings, sysctls, warns):
    sysctls = {f"ipv4/conf/{name}/rp_filter": value for name, value in sysctls.items()}
    notes = evaluate(replace(settings, interface="eth0.5"), VLAN, OWN, sysctls=sysctls).notes
    assert has_only(notes, *["set net.ipv4.conf.eth0/5.rp_filter to 2"] * warns)


@pytest.mark.parametrize("vip, name, named", [(V4, "all", "all"), (V4, "eth0.5", "eth0/5"), (V6, "all", "")])
def test_proxy_arp_is_named_as_sysctl_takes_it(vip, name, named):
    sysctls = {f"ipv4/conf/{name}/proxy_arp_pvlan": 1, "ipv4/conf/eth0.5/forwarding": 1}
    notes = evaluate(config(vip, interface="eth0.5"), VLAN, OWN, sysctls=sysctls).notes
    assert has_only(notes, *[f"net.ipv4.conf.{named}.proxy_arp_pvlan is 1"] * bool(named))


@pytest.mark.parametrize(
    "mac, path, value, own_mac_helps",
    [
        (MacAddress.VIRTUAL, "all/arp_ignore", 2, True),
        (MacAddress.VIRTUAL, "all/arp_filter", 1, True),
        (MacAddress.VIRTUAL, "all/arp_ignore", 8, False),
        (MacAddress.INTERFACE, "all/arp_ignore", 8, False),
        (MacAddress.INTERFACE, "eth0/arp_ignore", 8, False),
    ],
)
def test_an_arp_setting_is_named_with_the_remedies_that_work(mac, path, value, own_mac_helps):
    sysctls = {f"ipv4/conf/{path}": value}
    (error,) = evaluate(config(mac=mac), ETH0, OWN, sysctls=sysctls).errors
    assert error.startswith(f"net.ipv4.conf.{path.replace('/', '.')} is {value}, ")
    assert (": set it to 0" in error, 'mac_address = "Interface"' in error) == (True, own_mac_helps)
    assert evaluate(config(V6, mac=mac), ETH0, OWN6, sysctls=sysctls).errors == ()


@pytest.mark.parametrize("fields", [{"subnets": (ip_interface(f"{V4}/24"),)}, {"network": NETWORK}])
@pytest.mark.parametrize("own, is_error", [([OWN], True), ([], False)])
def test_arp_filter_is_harmless_if_the_route_to_the_clients_uses_the_macvlan(fields, own, is_error):
    desired = evaluate(config(mac=MacAddress.VIRTUAL, **fields), ETH0, *own, sysctls={"ipv4/conf/all/arp_filter": 1})
    assert (bool(desired.errors), bool(desired.virtual_mac_error)) == (is_error, is_error)


@pytest.mark.parametrize(
    "disabled, forwarding, parts",
    [(1, 0, ["net.ipv6.conf.eth0.disable_ipv6 is 1, so as"]), (None, 0, ["no IPv6 on eth0, so as"]), (None, None, [])],
)
def test_a_device_without_ipv6_is_an_error_unless_all_sysctls_are_hidden(disabled, forwarding, parts):
    sysctls = {"ipv6/conf/eth0/disable_ipv6": disabled, "ipv4/conf/eth0/forwarding": forwarding}
    assert has_only(evaluate(config(V6), ETH0, OWN6, sysctls=sysctls).errors, *parts)
    assert evaluate(config(V4), ETH0, OWN, sysctls=sysctls).errors == ()


def test_addresses_of_other_programs_on_the_macvlan_are_listed():
    on_device = [address(text, 5) for text in ("10.0.0.78/24", "10.0.0.77/24", "fe80::5/64", f"{V4}/32")]
    notes = evaluate(config(mac=MacAddress.VIRTUAL), ETH0, OWN, macvlan(), *on_device).notes
    assert has_only(notes, "carp7-2 has 10.0.0.77, 10.0.0.78, which", ": exclude carp*")


@pytest.mark.parametrize(
    "name, is_up, is_error", [("vrrp.7", True, True), ("vrrp.7", False, False), ("carp7-9", True, False)]
)
def test_the_device_of_another_program_with_the_virtual_mac_is_an_error(name, is_up, is_error):
    desired = evaluate(config(mac=MacAddress.VIRTUAL), ETH0, OWN, macvlan(name, alias="", up=is_up))
    assert has_only(desired.errors, *[f"{name} on this host has the virtual MAC"] * is_error)
    assert desired.fitness is (Fitness.UNREACHABLE if is_error else Fitness.ABLE)


@pytest.mark.parametrize(
    "addresses, own, remembered, part",
    [
        ([V4], [], (), "eth0 has no IPv4 address and no route, "),
        ([V4], [], (SUBNET,), "eth0 has no IPv4 address and no route, "),
        ([V4], [address("10.8.0.1/24")], (SUBNET,), "eth0 has lost its address in 10.0.0.0/24 "),
        ([V6], [], (SUBNET6,), "eth0 has lost its address in fd77::/64 "),
        ([V6], [], (), ""),
    ],
)
def test_a_missing_route_is_explained_by_what_the_interface_lacks(addresses, own, remembered, part):
    desired = evaluate(config(*addresses), ETH0, *own, lacks_route=True, last_subnets=("eth0", remembered))
    assert (has_only(desired.errors, *filter(None, [part])), desired.needs_route) == (True, bool(part))


@pytest.mark.parametrize(
    "fields",
    [
        {"subnets": (ip_interface(f"{V4}/24"),)},
        {"routes": (Route(to=SUBNET),)},
        {"network": NETWORK},
        {"prepare": ("/bin/true",)},
    ],
)
def test_an_interface_without_an_address_needs_no_route_if_the_group_may_bring_one(fields):
    assert not evaluate(config(**fields), ETH0, lacks_route=True).needs_route


def test_the_main_table_says_nothing_about_an_interface_in_a_vrf():
    desired = evaluate(config(), replace(ETH0, vrf=9), link(9, "blue", kind="vrf"), lacks_route=True)
    assert (desired.errors, desired.place) == ((), (2, 9, 2, 9))


@pytest.mark.parametrize("vip, parts", [(V4, ["lost its default route", ": add it again"]), (V6, [])])
def test_a_lost_default_route_concerns_ipv4(vip, parts):
    assert has_only(evaluate(config(vip), ETH0, OWN, OWN6, has_lost_default_route=True).errors, *parts)


@pytest.mark.parametrize(
    "own, remembered, subnets",
    [
        (["10.0.0.2/16", "10.0.0.1/24"], [], ["10.0.0.0/24"]),
        (["10.8.0.1/24", "10.9.0.1/24"], [], ["10.8.0.0/24"]),
        (["10.8.0.1/24"], ["10.7.0.0/24"], ["10.8.0.0/24"]),
        (["fd78::1/64"], ["10.7.0.0/24"], ["10.7.0.0/24"]),
        (["10.8.0.1/24"], ["10.0.0.0/24", "10.0.0.0/16"], ["10.0.0.0/24"]),
        (["169.254.0.1/16"], [], []),
    ],
)
def test_the_subnet_of_a_group_is_the_one_through_which_the_host_has_reached_its_clients(own, remembered, subnets):
    last = "eth0", tuple(map(ip_network, remembered))
    desired = evaluate(config(V4, "10.9.0.9", V6), ETH0, *map(address, own), last_subnets=last)
    assert list(map(str, desired.subnets)) == subnets


@pytest.mark.parametrize(
    "mac, own, former_port, waits",
    [
        (MacAddress.VIRTUAL, [], 2, True),
        (MacAddress.VIRTUAL, [OWN], 2, False),
        (MacAddress.VIRTUAL, [], 3, False),
        (MacAddress.INTERFACE, [], 2, False),
    ],
)
def test_no_macvlan_keeps_a_nic_from_returning_to_its_bridge(mac, own, former_port, waits):
    desired = evaluate(config(mac=mac), ETH0, *own, former_port=former_port)
    assert getattr(desired, "reason", "").startswith("eth0 has left its bridge or bond") == waits


@pytest.mark.parametrize("field", ["interface", "advert_interface"])
def test_the_setting_that_names_a_port_or_a_renamed_interface_is_pointed_out(field):
    settings = config(**{field: "eth1"})
    eth1 = link(3, "eth1")
    bridged = evaluate(settings, ETH0, replace(eth1, port_of=4), link(4, "br0", kind="bridge"))
    assert has_only(bridged.notes, "eth1 is a port of br0, so the group uses br0;", f" `{field}`")
    renamed = evaluate(settings, ETH0, replace(eth1, name="lan"), former=evaluate(settings, ETH0, eth1))
    assert has_only(renamed.notes, "eth1 does not exist any more", "uses lan only", f" `{field}`")


def test_a_group_without_a_named_interface_says_which_subnet_it_misses():
    settings = config(V4, V6, interface=None)
    desired = evaluate(settings, ETH0, former=evaluate(settings, ETH0, OWN))
    assert (has_only(desired.notes, f"eth0 has no address in the subnet of {V4} "), desired.network) == (True, SUBNET)
    assert f"in the subnet of {V4} yet" in evaluate(settings, ETH0).reason


TUNNEL = replace(link(3, "wg0", kind="wireguard"), mac="")


@pytest.mark.parametrize(
    "fields, other, parts",
    [
        ({"advert_interface": "wg0"}, link(4, "eth4"), ["interface wg0 does not exist yet", "for its adverts"]),
        ({"advert_interface": "wg0"}, link(3, "wg0", kind="vrf"), ["wg0 is a VRF", "`advert_interface`"]),
        ({"interface": "wg0"}, link(3, "wg0", kind="vrf"), ["wg0 is a VRF", "`interface`"]),
        ({"interface": "wg0"}, replace(TUNNEL, mac="00:00:00:00"), ["wg0 is not an Ethernet", "`interface`"]),
        (
            {"advert_interface": "wg0"},
            TUNNEL,
            ["no MAC address: list the other members", '"Unicast", or'],
        ),
        ({"interface": "wg0", "peers": UNICAST}, TUNNEL, ['no MAC address: set mac_address = "Interface", or']),
        ({"interface": "wg0"}, TUNNEL, ['"Unicast" and set mac_address']),
    ],
)
def test_an_unusable_interface_is_refused_with_the_setting_to_change(fields, other, parts):
    assert has_only([evaluate(config(mac=MacAddress.VIRTUAL, **fields), ETH0, OWN, other).reason], *parts)


def test_a_tunnel_may_carry_the_unicast_adverts_of_a_group_with_a_virtual_mac():
    settings = config(mac=MacAddress.VIRTUAL, advert_interface="wg0", peers=UNICAST)
    desired = evaluate(settings, ETH0, OWN, TUNNEL, address("10.0.0.5/30", 3))
    assert (desired.link, desired.advert_link, desired.sources) == (ETH0, TUNNEL, ("10.0.0.5",))


def test_arp_settings_do_not_concern_a_tunnel():
    settings = config(interface="wg0", peers=UNICAST)
    assert evaluate(settings, TUNNEL, address("10.0.0.1/24", 3), sysctls={"ipv4/conf/all/arp_ignore": 8}).errors == ()


def test_the_own_address_of_a_host_is_returned_with_the_interface_on_which_to_object():
    eth1 = link(3, "eth1")
    own = evaluate(config(V4, "10.0.0.1", advert_interface="eth1"), ETH0, OWN, eth1)
    assert (own.address, own.advert_link) == (ip_address("10.0.0.1"), eth1)


@pytest.mark.parametrize("taken, left, demotion", [([V4], [V6], 0), ([V4, V6], [V4, V6], None)])
def test_the_own_addresses_of_other_members_are_left_out_and_a_group_without_any_leaves(taken, left, demotion):
    taken = frozenset(map(ip_address, taken))
    settings = without_addresses(config(V4, V6, subnets=(ip_interface(f"{V4}/24"), ip_interface(f"{V6}/64"))), taken)
    assert list(map(str, settings.addresses)) == [str(subnet.ip) for subnet in settings.subnets] == left
    desired = evaluate(settings, ETH0, OWN, taken=taken)
    assert (desired.demotion, {note.split()[0] for note in desired.notes}) == (demotion, set(map(str, taken)))


@pytest.mark.parametrize(
    "own, note", [(["10.0.0.1/30"], True), (["10.0.0.1/31"], False), (["10.0.0.1/30", "10.0.0.2/30"], True)]
)
def test_a_point_to_point_subnet_has_no_network_address(own, note):
    assert has_only(evaluate(config("10.0.0.0"), ETH0, *map(address, own)).notes, *["of 10.0.0.0/30,"] * note)
