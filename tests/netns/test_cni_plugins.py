"""What CNI plugins and kube-proxy meet on a master: the order of its addresses, and its closed ports."""

import errno
import json
import socket
from ipaddress import ip_address

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import CALM, STEADY, VIP4, VIP6, Sidecar, group

pytestmark = pytest.mark.needs("netns", "nft")

CALICO = "link add vxlan.calico type bridge"


def dual_stack(**fields):
    return group(addresses=[VIP4, VIP6], **STEADY, **fields)


def first_found(host):
    """By family, the first global address on the last interface, as Calico reads it."""
    found = {}
    for link in reversed(host.namespace.ip_json("address")):
        for entry in link["addr_info"]:
            address, prefix = ip_address(entry["local"]), entry["prefixlen"]
            if address.version == 6 and address.ipv4_mapped:
                address, prefix = address.ipv4_mapped, prefix - 96
            if entry["scope"] == "global" and "cali" not in link["ifname"]:
                found.setdefault(address.version, f"{address}/{prefix}")
    return found


def decoys(host):
    return [link["ifname"] for link in host.namespace.ip_json("link") if link["ifname"].startswith("carp0-")]


@pytest.mark.parametrize("mac", ["Virtual", pytest.param("Interface", marks=pytest.mark.acceptance)])
@pytest.mark.slow
def test_calico_finds_on_a_master_what_it_finds_without_kubecarp(lab, mac):
    host = lab["a"]
    own = first_found(host)
    member = Sidecar(lab, host, [dual_stack(mac_address=mac)]).start()
    member.wait_state("MASTER")
    assert not decoys(host)
    host.namespace.ip(CALICO, "address add 10.244.0.1/32 dev vxlan.calico")
    wait_until(lambda: decoys(host) and first_found(host) == own, 15, "Calico finds the node's addresses")
    for family in ("-4", "-6"):
        assert "carp0-" not in host.namespace.run("ip", family, "route", "show", "table", "all")
    for address in (VIP4, VIP6, host.address(), host.address(6)):
        lab.client.namespace.run("ping", "-c1", "-w10", address)
    host.namespace.ip("link add storage type bridge", "address add 10.88.0.1/25 dev storage")
    wait_until(lambda: first_found(host) == own | {4: "10.88.0.1/25"}, 15, "the decoy follows")
    assert member.stop() == 0
    assert not decoys(host)
    assert host.namespace.run("sysctl", "-n", "net.ipv4.conf.eth0.arp_ignore").strip() == "0"


@pytest.mark.acceptance
def test_each_sidecar_has_a_decoy_before_calico_starts_again_and_only_while_it_needs_one(lab):
    host = lab["a"]
    own = first_found(host)
    host.namespace.ip(CALICO)
    member = Sidecar(lab, host, [group()]).start()
    static = Sidecar(
        lab, host, [group("api", 2, addresses=["10.77.0.101"])], name="static", probe_port=9113, metrics_address=""
    ).start()
    wait_until(lambda: len(decoys(host)) == 2, 15, "both have one")
    static.stop()
    wait_until(lambda: json.loads((member.state_dir / "state.json").read_text())["calico"], 15, "Calico is on the disk")
    member.kill_all()
    host.namespace.ip("link delete vxlan.calico")
    member.start().wait_state("MASTER")
    wait_until(lambda: len(decoys(host)) == 1 and first_found(host) == own, 15, "it is replaced")
    member.configure([group(virtual_mac=False)])
    member.request("reload")
    member.wait_state("MASTER")
    wait_until(lambda: not decoys(host), 15, "the NIC is free")
    assert first_found(host) == own


@pytest.mark.acceptance
def test_without_ipv6_auto_leaves_the_virtual_mac_when_calico_appears(lab):
    host = lab["a"]
    host.namespace.sysctl("net.ipv6.conf.all.disable_ipv6", 1)
    own = first_found(host)
    member = Sidecar(lab, host, [group(mac_address="Auto", **CALM)])
    member.state_dir.mkdir()
    (member.state_dir / "state.json").write_text(
        json.dumps({"sender_id": 7, "epoch": 3, "demotions": {}, "virtual_macs": {"web": "eth0"}})
    )
    member.start().wait_state("MASTER")
    member.wait_for(lambda web: web["virtual_mac"], "has the virtual MAC")
    host.namespace.ip(CALICO)
    member.wait_for(lambda web: "Calico" in str(web["warnings"]), "says why it has the MAC of the interface")
    wait_until(lambda: first_found(host) == own, 15, "Calico finds the node's address")
    lab.client.namespace.run("ping", "-c1", "-w10", VIP4)
    assert not decoys(host)


@pytest.mark.parametrize("ipv6", [True, False])
@pytest.mark.acceptance
def test_the_address_of_the_node_comes_first_again_after_a_new_lease(lab, ipv6):
    host = lab["a"]
    host.namespace.ip(CALICO)
    host.namespace.sysctl("net.ipv6.conf.all.disable_ipv6", int(not ipv6))
    host.namespace.sysctl("net.ipv4.conf.eth0.promote_secondaries", 1)
    host.namespace.ip("address add 10.77.0.51/24 dev eth0")
    member = Sidecar(
        lab, host, [group(mac_address="Interface", routes=[f"10.99.0.0/24 via 10.77.0.200 src {VIP4}"], **CALM)]
    ).start()
    member.wait_state("MASTER")
    wait_until(host.held_addresses, 15, "it has the address")
    host.namespace.ip("address del 10.77.0.1/24 dev eth0")
    wait_until(lambda: first_found(host)[4] == "10.77.0.51/24", 15, "Calico finds the promoted address")
    host.namespace.ip("address del 10.77.0.51/24 dev eth0", "address add 10.77.0.1/24 dev eth0")
    wait_until(lambda: first_found(host)[4] == "10.77.0.1/24", 15, "Calico finds the new address")
    lab.client.namespace.run("ping", "-c1", "-w10", VIP4)
    wait_until(lambda: "10.99.0.0/24" in host.namespace.run("ip", "route"), 15, "the group has its route")
    assert "by another program; putting it back" not in member.log()


@pytest.mark.needs("iptables")
@pytest.mark.parametrize(
    "rules",
    ["iptables-nft -t raw -N cali-PREROUTING", "iptables-legacy -t raw -N cali-PREROUTING", "nft add table ip calico"],
)
@pytest.mark.acceptance
def test_a_node_without_devices_of_calico_is_known_by_its_rules(lab, rules):
    host = lab["a"]
    own = first_found(host)
    Sidecar(lab, host, [dual_stack()]).start().wait_state("MASTER")
    host.namespace.run(*rules.split())
    wait_until(lambda: decoys(host) and first_found(host) == own, 20, "Calico finds the node's addresses")


@pytest.mark.acceptance
def test_the_decoy_shows_what_calico_makes_of_unusual_addresses(lab):
    host = lab["a"]
    host.namespace.ip(CALICO)
    Sidecar(lab, host, [dual_stack()]).start().wait_state("MASTER")
    wait_until(lambda: decoys(host), 15, "there is a decoy")
    host.namespace.ip("address add fd77::51/64 dev eth0 nodad")
    wait_until(lambda: first_found(host)[6] == "fd77::51/64", 15, "it shows the newest IPv6 address")
    host.namespace.ip("link add vpn type bridge", "address add 10.8.0.6 peer 10.8.0.0/24 dev vpn")
    wait_until(lambda: first_found(host)[4] == "10.8.0.6/32", 15, "an address with a peer has no subnet")
    host.namespace.ip("link add x.cali index 300 type bridge", "address add 10.9.0.1/24 dev x.cali")
    host.namespace.ip("link add wg-v6.cali2 index 301 type bridge", "address add 10.10.0.1/24 dev wg-v6.cali2")
    wait_until(lambda: first_found(host)[4] == "10.9.0.1/24", 15, "it skips the same names as Calico")


@pytest.mark.acceptance
def test_the_log_has_the_remedy_if_new_devices_get_no_ipv6(lab):
    host = lab["a"]
    host.namespace.ip(CALICO)
    host.namespace.sysctl("net.ipv6.conf.default.disable_ipv6", 1)
    member = Sidecar(lab, host, [dual_stack(mac_address="Interface")]).start()
    member.wait_logged("net.ipv6.conf.default.disable_ipv6")
    host.namespace.sysctl("net.ipv6.conf.default.disable_ipv6", 0)
    member.wait_state("MASTER")
    wait_until(lambda: decoys(host) and first_found(host)[6] == "fd77::1/64", 15, "the remedy works")


@pytest.mark.slow
def test_a_master_reaches_its_own_service_and_its_ports_stay_closed(lab):
    master, pod = lab["a"].namespace, lab["b"]
    kube_proxy = f"""table inet proxy {{
      chain out {{ type nat hook output priority -100
        ip daddr {VIP4} meta l4proto {{ tcp, udp }} th dport 80 dnat ip to {pod.address()}
        ip6 daddr {VIP6} meta l4proto {{ tcp, udp }} th dport 80 dnat ip6 to {pod.address(6)}
      }}
      chain post {{ type nat hook postrouting priority 100; ct status dnat masquerade; }}
    }}"""
    master.run("nft", "-f", "-", stdin=kube_proxy)
    Sidecar(lab, lab["a"], [dual_stack(host_ports="Closed")]).start().wait_state("MASTER")
    wait_until(lambda: "closed6" in master.run("nft", "list", "ruleset"), 15, "the ports are closed")
    for family, address in ((socket.AF_INET, VIP4), (socket.AF_INET6, VIP6)):
        master.run("ping", "-c1", "-w10", address)
        for place, port, result in ((pod.namespace, 80, 0), (master, 22, errno.ECONNREFUSED)):
            with (
                place.socket(family, socket.SOCK_STREAM) as server,
                master.socket(family, socket.SOCK_STREAM) as client,
            ):
                server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                server.bind(("", port))
                server.listen()
                client.settimeout(10)
                assert client.connect_ex((address, port)) == result
        with (
            pod.namespace.socket(family, socket.SOCK_DGRAM) as server,
            master.socket(family, socket.SOCK_DGRAM) as client,
        ):
            server.bind(("", 80))
            server.settimeout(10)
            client.settimeout(10)
            client.sendto(b"echo", (address, 80))
            server.sendto(*server.recvfrom(100))
            assert client.recv(100) == b"echo"


@pytest.mark.slow
def test_a_router_advertisement_does_not_reach_the_device_of_the_virtual_mac(lab):
    host = lab["a"].namespace
    Sidecar(lab, lab["a"], [dual_stack()]).start().wait_state("MASTER")
    wait_until(lambda: 'iifname "carp1-2" drop' in host.run("nft", "list", "ruleset"), 15, "the device has its rules")
    for device in ("eth0", "carp1-2"):  # The sidecar of a pod cannot write this setting.
        host.sysctl(f"net.ipv6.conf.{device}.accept_ra", 2)
    lab.client.namespace.ip("address add fe80::99/64 dev eth0 nodad")
    with lab.client.namespace.call(
        lambda: socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
    ) as router:
        router.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
        router.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
        router.sendto(bytes.fromhex("86000000 40000708") + bytes(8), ("ff02::1", 0))
    wait_until(lambda: "eth0" in host.run("ip", "-6", "route", "show", "default"), 15, "the NIC has a default route")
    # Its solicitation waits in the same queue as the advertisement.
    lab.client.namespace.run("ping", "-c1", "-w10", VIP6)
    assert "carp" not in host.run("ip", "-6", "route", "show", "default")
