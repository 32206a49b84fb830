"""Who gets an answer at the probe port, over UDP and TCP."""

import contextlib
import socket
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_address, ip_network

import pytest

from carp_sidecar.kernel.socket_options import Admitted, attach, member_filter
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import STEADY, VIP4, VIP6, Sidecar, group, wait_master
from lab.traffic.silent_clients import wait_copied

pytestmark = pytest.mark.needs("netns", "nft", "ipv6")
PORT = 9112
BOTH = {"tcp", "udp"}


def answers(host, address, timeout_s=0.5):
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    found = set()
    for name, kind in ("tcp", socket.SOCK_STREAM), ("udp", socket.SOCK_DGRAM):
        with host.namespace.socket(family, kind) as sock, contextlib.suppress(TimeoutError):
            sock.settimeout(timeout_s)
            sock.connect((address, PORT))
            if name == "udp":
                sock.send(b"carp" + bytes(12))
                sock.recv(64)
            found.add(name)
    return found


def wait_answers(host, address):
    wait_until(lambda: answers(host, address) == BOTH, 20, f"{address} answers {host.name}")


def add_router(lab):
    """The client becomes the gateway of a, and routes to b and to the host "far" in 10.78.0.0/24."""
    wan, far = lab.segment("wan"), lab.host("far")
    lab.plug_in(lab.client, wan, "eth1", "10.78.0.1/24", "fd78::1/64")
    lab.plug_in(far, wan, "eth0", "10.78.0.9/24", "fd78::9/64")
    for sysctl in "net.ipv4.ip_forward", "net.ipv6.conf.all.forwarding":
        lab.client.namespace.sysctl(sysctl, 1)
    for host, gateways in (lab["a"], ("10.77.0.200", "fd77::200")), (far, ("10.78.0.1", "fd78::1")):
        for gateway in gateways:
            host.namespace.ip(f"route add default via {gateway}")
    far.namespace.sysctl("net.ipv4.ip_default_ttl", 64)
    return wan, far


def test_only_the_own_address_answers_and_only_to_the_network_of_the_group():
    with Lab.simple(1) as lab:
        _, far = add_router(lab)
        uplink, neighbor = lab.segment("uplink"), lab.host("neighbor")
        lab.plug_in(lab["a"], uplink, "eth1", "10.79.0.1/24")
        lab.plug_in(neighbor, uplink, "eth0", "10.79.0.2/24")
        neighbor.namespace.ip("route add default via 10.79.0.1")
        Sidecar(lab, lab["a"], [group(addresses=[VIP4, VIP6], **STEADY)]).start().wait_state("MASTER", 30)
        for address in "10.77.0.1", "fd77::1":
            wait_answers(lab.client, address)
        refused = [
            (lab.client, VIP4),
            (lab.client, VIP6),
            (far, "10.77.0.1"),
            (far, "fd77::1"),
            (neighbor, "10.79.0.1"),
            (neighbor, "10.77.0.1"),
        ]
        for host, address in refused:
            host.namespace.run("ping", "-c1", "-w10", address)
        with ThreadPoolExecutor(len(refused)) as threads:
            assert list(threads.map(lambda case: answers(*case), refused)) == [set()] * len(refused)
        lab["a"].namespace.ip("address add 10.80.0.1/24 dev eth0")
        lab.client.namespace.ip("address add 10.80.0.2/24 dev eth0")
        wait_answers(lab.client, "10.80.0.1")


@pytest.mark.slow
def test_a_listed_peer_behind_a_router_is_answered_and_its_neighbor_is_not():
    with Lab.simple(1) as lab:
        wan, far = add_router(lab)
        peer = lab.host("peer")
        lab.plug_in(peer, wan, "eth0", "10.78.0.2/24")
        peer.namespace.ip("route add default via 10.78.0.1")
        settings = group(peers={"mode": "Unicast", "addresses": ["10.78.0.2"]}, **STEADY)
        Sidecar(lab, lab["a"], [settings]).start().wait_state("MASTER", 30)
        wait_answers(peer, "10.77.0.1")
        assert answers(far, "10.77.0.1") == set()


@pytest.mark.slow
@pytest.mark.parametrize("setup", ["Strict", "Compatible", "routed through another NIC"])
def test_the_members_of_a_multicast_group_may_be_in_several_subnets(setup):
    with Lab.simple(2) as lab:
        a, b = lab["a"].namespace, lab["b"].namespace
        b.ip("address del 10.77.0.2/24 dev eth0")
        b.ip("address add 10.78.0.2/24 dev eth0")
        b.sysctl("net.ipv4.ip_default_ttl", 64)
        if setup == "routed through another NIC":
            other = lab.segment("other")
            lab.plug_in(lab["a"], other, "eth1", "10.79.0.1/24")
            lab.plug_in(lab["b"], other, "eth1", "10.79.0.2/24")
            a.ip("route add default via 10.79.0.2")
            b.ip("route add default via 10.79.0.1")
        else:
            a.ip("route add default dev eth0")
            b.ip("route add default dev eth0")
        master, backup = members = [Sidecar(lab, lab[name], []) for name in "ab"]
        for rank, member in enumerate(members):
            fields = {"interface": "eth0", "advskew": 50 * rank, "virtual_mac": False, **STEADY}
            if setup == "Compatible":
                member.write_key("password")
                authentication = {"mode": "Compatible", "key_file": str(member.key_file)}
                fields |= {"authentication": authentication, "advertisement_interval": "1s"}
            member.configure([group(**fields)])
        master.start().wait_state("MASTER", 30)
        wait_master(master, backup.start())
        wait_copied(backup, 0)
        wait_answers(lab["b"], "10.77.0.1")


def test_the_filter_of_a_large_host_fits_into_an_old_kernel_and_still_admits_each_member(lab):
    # Before Linux 6.8, that is the default, and a namespace has no such setting.
    lab["a"].namespace.run("sh", "-c", "echo 20480 >/proc/sys/net/core/optmem_max", check=False)
    many = range(1, 250)
    peers = [f"10.77.{number}.1" for number in many] + [f"fd{number:02x}:{number:x}::1" for number in many]
    for count in 12, 64, 249:
        own = [f"10.77.{number}.1" for number in range(count)] + [f"fd77::{number:x}" for number in range(count)]
        admitted = Admitted(
            destinations=frozenset(map(ip_address, own)),
            sources=frozenset(map(ip_network, [*peers[: count - 1], *peers[-min(count, 249) :], "10.77.0.200"])),
            links=frozenset(range(2, count + 2)),
            nearby_links=frozenset(range(100, count + 100)),
        )
        with lab["a"].namespace.call(socket.create_server, ("", PORT)) as listener:
            for _ in range(2):  # A new filter needs room beside the old one.
                attach(listener, member_filter(admitted))
            lab.client.namespace.call(socket.create_connection, ("10.77.0.1", PORT), 10).close()
