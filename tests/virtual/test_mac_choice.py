"""Which MAC ``Auto`` chooses, and the reason that the status gives."""

from ipaddress import ip_address

import pytest

from carp_sidecar.virtual_mac import servers
from carp_sidecar.virtual_mac.udp_servers import UdpServer
from lab.hosts.sidecar import VIP4, group
from virtual.observe import advertise_vrrp, logged, warns

VIRTUAL_MAC = "00:00:5e:00:01:01"


def start_together(world, prepare=lambda _host: None, **fields):
    for host in world.add_hosts(2):
        prepare(host)
        host.configure(group(mac_address="Auto", advskew=host.number, **fields)).start()
    return world.hosts


def macs(world):
    return [host.group()["virtual_mac"] for host in world.hosts]


def test_a_new_group_listens_for_routers_before_it_uses_the_virtual_mac(world):
    a, _ = start_together(world)
    assert world.until(lambda: a.daemon.group_names() and a.state != "INIT") == pytest.approx(1.5, abs=0.05)
    world.run(1)
    assert (macs(world), a.group()["warnings"], logged(a, "answers from")) == ([VIRTUAL_MAC] * 2, [], [])


def test_a_udp_server_on_all_addresses_keeps_the_group_on_the_mac_of_the_interface(world, monkeypatch):
    monkeypatch.setattr(servers, "_read_udp_servers", lambda: [UdpServer(address=ip_address(0), port=1194)])
    a, _ = start_together(world)
    world.run(5)
    assert (world.masters(), macs(world)) == ("a", [None, None])
    assert logged(a, "the server at UDP port 1194")


def test_a_new_group_asks_for_its_address_only_while_it_has_a_carrier(world, monkeypatch):
    (a,) = world.add_hosts(1)
    a.configure(group(mac_address="Auto", take_used_addresses=True)).start()
    world.run(0.5)
    asked = []
    monkeypatch.setattr(a.daemon._runners["web"].sender.interface.prober, "ask_address", asked.append)
    a.unplug()
    world.run(0.5)
    assert asked == []
    a.heal()
    world.run(0.5)
    assert asked == [VIP4]


@pytest.mark.parametrize("after_s", [1, 4])
def test_a_router_with_the_vhid_takes_the_virtual_mac_for_good(world, after_s):
    a, _ = start_together(world)
    world.run(after_s)
    advertise_vrrp(world)
    world.run(2)
    reason = "because 10.77.0.200 has advertised the VHID 1 with VRRP; give the group another vhid"
    assert (macs(world), warns(a, reason), logged(a, reason)) == ([None, None], True, [("info", "web")])
    assert (world.client().server, a.kernel.links.named("carp1-2")) == ("a", None)


def test_a_member_with_a_wrong_key_is_a_router_only_until_the_key_is_right(world):
    (a,) = world.start_group(1)
    (b,) = world.add_hosts(1)
    right = (a.directory / "key").read_text().strip()
    b.write_key("ab" * 32)
    b.configure(group(mac_address="Auto", priority=0)).start()
    world.run(2)
    assert warns(b, "with CARP; if that host is a member, give both the same key, and otherwise give the group another")
    b.write_key(right)
    b.request("reload")
    world.run(5)
    assert (b.group()["virtual_mac"], logged(b, "answers from the virtual MAC now")) == (VIRTUAL_MAC, [("info", "web")])


@pytest.mark.parametrize("mac, chosen", [("Virtual", VIRTUAL_MAC), ("Interface", None)])
def test_a_member_of_a_running_group_starts_at_once_with_the_mac_of_the_master(world, mac, chosen):
    (a,) = world.start_group(1, mac_address=mac)
    (b,) = world.add_hosts(1)
    b.configure(group(mac_address="Auto", advskew=50)).start()
    world.run(0.5)
    assert (b.state, b.group()["virtual_mac"], warns(b, "was running before")) == ("BACKUP", chosen, not chosen)
    assert world.masters() == a.name


def test_a_lone_master_changes_to_the_virtual_mac_when_a_member_comes(world):
    a, b = (host.configure(group(mac_address="Auto", advskew=host.number)) for host in world.add_hosts(2))
    world.start_in_order(a)
    assert a.group()["virtual_mac"] is None
    b.start()
    assert world.watch(4) == ["a"]
    assert (macs(world), len(a.kernel.find(VIP4))) == ([VIRTUAL_MAC] * 2, 1)


def test_a_host_that_has_used_the_virtual_mac_needs_no_member_after_a_power_cut(world):
    a, b = start_together(world)
    world.run(3)
    b.cut_power()
    a.boot()
    world.run(3)
    assert (a.state, a.group()["virtual_mac"]) == ("MASTER", VIRTUAL_MAC)


def without_ipv4(host):
    host.kernel.remove_address(host.address)


def with_silent_arp(host):
    host.kernel.sysctls["ipv4/conf/all/arp_filter"] = 1


def with_vrrp_device(host):
    host.kernel.link("add", ifname="vrrp.1", link=2, address=VIRTUAL_MAC, kind="macvlan")
    host.kernel.set_link("vrrp.1", up=True)


@pytest.mark.parametrize(
    "prepare, fields, seconds, reason",
    [
        (lambda host: host.kernel.set_link("eth0", kind="ipvlan"), {}, 0, "eth0 is of the kind ipvlan"),
        (lambda host: host.kernel.set_link("eth0", kind="openvswitch"), {}, 0, "eth0 belongs to Open vSwitch"),
        (lambda _: None, {"advert_interface": "eth0"}, 0, "virtual MACs are not tested if the adverts"),
        (without_ipv4, {}, 5, "eth0 had no IPv4 address for the test"),
        (lambda host: host.unplug(), {"ignore_carrier": True}, 5, "eth0 had no carrier for the test"),
        (with_silent_arp, {}, 1.5, "net.ipv4.conf.all.arp_filter would silence"),
        (with_vrrp_device, {}, 1.5, "vrrp.1 on this host has the virtual MAC"),
    ],
)
def test_a_host_on_which_the_virtual_mac_may_not_work_uses_the_mac_of_its_nic(world, prepare, fields, seconds, reason):
    a, _ = start_together(world, prepare, **fields)
    assert world.until(lambda: logged(a, f"because {reason}")) == pytest.approx(seconds, abs=0.1)
    world.run(0.1)
    assert (a.group()["virtual_mac"], warns(a, reason)) == (None, True)
    assert bool(a.group()["demotion"]["total"]) == (prepare is without_ipv4)


def test_an_address_that_comes_late_is_used_for_the_test(world):
    start_together(world, without_ipv4)
    world.run(2)
    for host in world.hosts:
        host.kernel.add_address("eth0", f"{host.address}/24")
    world.run(4)
    assert macs(world) == [VIRTUAL_MAC] * 2


def test_a_master_falls_back_without_a_handover_when_a_sysctl_would_silence_its_virtual_mac(world):
    a, b = start_together(world)
    world.run(3)
    with_silent_arp(a)
    world.run(3.5)
    assert (macs(world), world.masters(), b.takeovers()) == ([None, VIRTUAL_MAC], "a", [])
