"""What routers do besides forwarding: router advertisements, a firewall, dialing, and a third network."""

import socket
import time
import tomllib

import pytest

from lab.documentation import ROOT
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.routers import INSIDE, OUTSIDE, PROVIDER, WAN_HOST, Gateway, start_kubecarp, wire
from lab.hosts.sidecar import STEADY, Sidecar, group, hand_over
from lab.released import LAST_RELEASE, unpack

pytestmark = pytest.mark.needs("netns", "nft")

RADVD = "interface eth0 { AdvSendAdvert on; MinRtrAdvInterval 3; MaxRtrAdvInterval 4; AdvRASrcAddress { fe80::10; }; };"
FIREWALL = """table inet filter {{ chain forward {{ type filter hook forward priority 0; policy drop;
ct state established,related accept; iifname {{ {} }} oifname "eth1" accept; }}; }}"""


@pytest.fixture
def site():
    """The lab with two routers that forward, and a provider that routes the inner network to the outer virtual IP."""
    with Lab() as lab:
        hosts = wire(lab)
        for host in hosts:
            host.namespace.sysctl("net.ipv4.ip_forward", 1)
        lab["provider"].namespace.ip(f"route add 10.0.0.0/24 via {OUTSIDE}")
        yield lab, *hosts


def start_in_order(lab, hosts, *groups):
    """Start a sidecar on each host, with its list of groups. The first one becomes master of its first group."""
    sidecars = []
    for host, own in zip(hosts, groups, strict=True):
        sidecars.append(Sidecar(lab, host, own).start())
        sidecars[-1].wait_for(lambda one: one["master"], "knows a master", 30, own[0]["name"])
    return sidecars


def wait_served(lab, timeout_s=20):
    def is_served():
        return " 0% packet loss" in lab.client.namespace.run("ping", "-c1", "-W0.5", PROVIDER, check=False)

    wait_until(is_served, timeout_s, "the client reaches the provider", 0.1)


def start_radvd(lab, host, interface="eth0"):
    host.namespace.sysctl("net.ipv6.conf.all.forwarding", 1)
    config = lab.directory / f"radvd-{host.name}.conf"
    config.write_text(RADVD.replace("eth0", interface))
    argv = ["radvd", "--nodaemon", "--logmethod=stderr", f"--config={config}", f"--pidfile={config}.pid"]
    host.namespace.start(argv, config.with_suffix(".log"))


def wait_new_advertisement(lab):
    client = lab.client.namespace
    client.run("ip", "-6", "route", "flush", "proto", "ra")
    wait_until(lambda: "via fe80::10 " in client.run("ip", "-6", "route", "show", "default"), 20, "a route", 0.2)


def knows_connection(gateway):
    return gateway.host.namespace.run("conntrack", "-L", "-p", "tcp", "--dport", "80", check=False).count("ESTABLISHED")


@pytest.mark.slow
@pytest.mark.needs("conntrackd")
@pytest.mark.parametrize("late", ["link", "address"])
def test_a_rebooted_router_gets_the_connections_although_its_network_comes_late(late):
    with Lab() as lab:
        first, second = gateways = [Gateway(lab, host) for host in wire(lab)]
        start_kubecarp(*gateways, **STEADY)
        with (
            lab["provider"].namespace.call(socket.create_server, (WAN_HOST, 80)),
            lab.client.namespace.call(socket.create_connection, (WAN_HOST, 80), 10),
        ):
            wait_until(lambda: knows_connection(second), 20, "the backup has the connection", 0.2)
            second.sidecar.stop()
            host = second.host
            lab.unplug(host, "eth0") if late == "link" else host.namespace.ip("address del 10.0.0.3/24 dev eth0")
            second.forget_connections()
            second.sidecar.start()
            time.sleep(3)  # conntrackd has asked for the connections by now, or has failed to bind.
            lab.plug(host, "eth0") if late == "link" else host.namespace.ip("address add 10.0.0.3/24 dev eth0")
            wait_until(lambda: knows_connection(second), 20, "the backup has the connection again", 0.2)
            assert first.addresses == [INSIDE, OUTSIDE]


@pytest.mark.slow
@pytest.mark.needs("radvd")
def test_router_advertisements_work_with_the_default_mac(site):
    lab, *hosts = site
    lab.client.namespace.sysctl("net.ipv6.conf.eth0.accept_ra", 2)
    for host in hosts:
        start_radvd(lab, host)
    lan = group(addresses=[INSIDE, "fe80::10"], mac_address="Auto", **STEADY)
    first, second = start_in_order(lab, hosts, [lan], [lan])
    first.wait_for(lambda one: "router advertisements" in str(one["warnings"]), "has tested the network", 30)
    wait_new_advertisement(lab)
    lab.kill(first.host)
    second.wait_state("MASTER")
    wait_new_advertisement(lab)


@pytest.mark.acceptance
@pytest.mark.needs("radvd")
def test_a_pair_that_keeps_its_virtual_mac_is_warned_until_radvd_uses_the_device(site):
    lab, *hosts = site
    lan = group(addresses=[INSIDE], mac_address="Auto", **STEADY)
    first, _ = start_in_order(lab, hosts, [lan], [lan])
    first.wait_for(lambda one: one["virtual_mac"], "has the virtual MAC", 30)
    first.host.namespace.sysctl("net.ipv6.conf.all.forwarding", 1)
    first.configure([lan | {"addresses": [INSIDE, "fe80::10"]}])
    first.request("reload")
    first.wait_for(lambda one: "no program sends router advertisements" in str(one["warnings"]), "warns", 30)
    (device,) = first.host.namespace.ip_json("link", "show", "type", "macvlan")
    start_radvd(lab, first.host, device["ifname"])
    assert first.wait_for(lambda one: not one["warnings"], "finds radvd", 30)["virtual_mac"]
    lab.client.namespace.sysctl("net.ipv6.conf.eth0.accept_ra", 2)
    wait_new_advertisement(lab)


@pytest.mark.slow
def test_the_status_warns_of_a_firewall_that_misses_the_virtual_mac(site):
    lab, host, _ = site
    host.namespace.run("nft", "-f", "-", stdin=FIREWALL.format('"eth0"'))
    (sidecar,) = start_in_order(lab, [host], [group(addresses=[INSIDE], mac_address="Virtual", **STEADY)])
    sidecar.wait_for(lambda one: "name carp* there too" in str(one["warnings"]), "warns", 30)
    host.namespace.run("nft", "-f", "-", stdin="flush table inet filter\n" + FIREWALL.format('"eth0", "carp*"'))
    sidecar.wait_for(lambda one: not one["warnings"], "sees the repair", 30)


@pytest.mark.acceptance
def test_a_hook_that_dials_keeps_the_address(site):
    """The backup routes through the master. The hook removes that route, and has a new one 8 s later."""
    lab, *hosts = site
    hook = lab.directory / "dial"
    dial = f"ip route del default; (sleep 8; ip route add default via {PROVIDER}) > /dev/null 2>&1 &"
    hook.write_text(
        f"#!/bin/sh\ncase $5 in MASTER) {dial} ;; BACKUP) ip route replace default via {INSIDE} ;; esac\nexit 0\n"
    )
    hook.chmod(0o755)
    for host in hosts:
        host.namespace.ip(f"route replace default via {INSIDE}")
    lan = group(addresses=[INSIDE], hook=[str(hook)])
    first, second = start_in_order(lab, hosts, [lan], [lan])
    wait_until(lambda: PROVIDER in first.host.namespace.run("ip", "route", "show", "default"), 20, "it has dialed")
    hand_over(first, second)
    wait_until(lambda: PROVIDER in second.host.namespace.run("ip", "route", "show", "default"), 20, "it has dialed")
    assert [one.group()["transitions_by_reason"].get("master-demoted") for one in (first, second)] == [None, None]
    assert second.state == "MASTER"


@pytest.mark.acceptance
@pytest.mark.parametrize("victim, interface", [(0, "eth1"), (1, "eth0")])
def test_the_routers_of_the_example_survive_a_pulled_cable(site, victim, interface):
    lab, *hosts = site
    groups = []
    for number in 2, 3:
        text = (ROOT / f"examples/routers/router-00{number}.toml").read_text().replace("vmx", "eth")
        text = text.replace("172.27.27.13", INSIDE).replace("203.0.113.230", OUTSIDE)
        groups.append(tomllib.loads(text)["group"])
        for one in groups[-1]:
            del one["authentication"]
    _, second = start_in_order(lab, hosts, *groups)
    second.wait_state("MASTER", 30, "internet")
    wait_served(lab)
    lab.unplug(hosts[victim], interface)
    wait_served(lab, 10)


@pytest.mark.acceptance
@pytest.mark.needs("conntrackd")
def test_a_third_network_that_is_down_on_both_routers_hides_no_fault(site):
    lab, *hosts = site
    third = lab.segment("third")
    first, second = gateways = [Gateway(lab, host) for host in hosts]
    for number, gateway in enumerate(gateways, 2):
        lab.plug_in(gateway.host, third, "eth2", f"10.0.9.{number}/24")
        guests = {"name": "guests", "vhid": 3, "interface": "eth2", "addresses": ["10.0.9.1"], "health_checks": []}
        gateway.groups.append(gateway.groups[1] | guests)
    start_kubecarp(first, second, **STEADY)
    for gateway in second, first:
        lab.unplug(gateway.host, "eth2")
        gateway.sidecar.wait_state("INIT", name="guests")
    assert "has moved to" in first.sidecar.cli("demote", "*").stdout
    second.wait_serving()
    first.sidecar.cli("undemote", "*")
    assert second.sidecar.cli("handover", "inside").returncode == 0
    first.wait_serving()
    lab.unplug(first.host, "eth1")
    second.wait_serving()
    wait_served(lab)
    assert "nothing has moved" in second.sidecar.cli("demote", "*").stdout


@pytest.mark.acceptance
@pytest.mark.needs("conntrackd")
@pytest.mark.parametrize("old", [0, 1], ids=["old master", "old backup"])
def test_a_pair_with_the_last_release_is_green_and_rests_when_a_switch_is_off(site, old):
    lab, *hosts = site
    released = ["env", f"PYTHONPATH={unpack(LAST_RELEASE, lab.directory) / 'sidecar'}"]
    first, second = gateways = [Gateway(lab, host) for host in hosts]
    for gateway in gateways:
        gateway.start(under=released if gateway is gateways[old] else (), **STEADY)
        first.wait_serving()
    time.sleep(15)  # A missing backup would be a fault by then.
    assert [gateway.sidecar.cli("status", "--check").returncode for gateway in gateways] == [0, 0]
    assert first.sidecar.group("inside")["failover"]["successor"] == "10.0.0.3"
    for gateway in second, first:
        lab.unplug(gateway.host, "eth1")
    time.sleep(8)
    assert (first.addresses, second.sidecar.group("inside")["transitions"]) == ([INSIDE], 1)
