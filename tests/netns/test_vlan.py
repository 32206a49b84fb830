"""A pool in a VLAN without addresses of the nodes, from the CarpPool to the wire.

The default route of the nodes leads to no client.
"""

import socket

import pytest

from carp_agent.report import StatusInput, build_untrusted
from carp_protocol.settings.key_case import snake
from lab.fakes.service_world import ServiceWorld
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import STEADY, Sidecar, hand_over, start_cluster, wait_single_master

pytestmark = pytest.mark.needs("netns")

NETWORK = {
    "subnets": ["198.51.100.0/24", "2001:db8:1::/64"],
    # The last two are typing errors, which name the networks of the nodes and of the pods.
    "routes": [
        "default via 198.51.100.1",
        "default via 2001:db8:1::1",
        "10.77.0.0/25 via 198.51.100.1",
        "10.244.0.0/25 via 198.51.100.1",
    ],
}
POD_PORT, NODE_PORT = 80, 81


def forward(host):
    host.namespace.sysctl("net.ipv4.ip_forward", 1)
    host.namespace.sysctl("net.ipv6.conf.all.forwarding", 1)


def build(lab):
    """The clients near and far, the router c between them, and the nodes a and b with a pod and kube-proxy's NAT."""
    vlan, beyond = lab.segment("vlan"), lab.segment("beyond")
    lab.plug_in(lab.host("near"), vlan, "eth0", "198.51.100.99/24", "2001:db8:1::99/64")
    lab.plug_in(lab["c"], vlan, "eth1", "198.51.100.1/24", "2001:db8:1::1/64")
    lab.plug_in(lab["c"], beyond, "eth2", "203.0.113.1/24", "2001:db8:2::1/64")
    lab.plug_in(lab.host("far"), beyond, "eth0", "203.0.113.5/24", "2001:db8:2::5/64")
    lab["far"].namespace.ip("route add default via 203.0.113.1", "route add default via 2001:db8:2::1")
    forward(lab["c"])
    for node in (lab["a"], lab["b"]):
        pod, pods = lab.host(f"pod{node.name}"), lab.segment(f"pods{node.name}")
        rules = f"""
            ip daddr 198.51.100.0/24 tcp dport {POD_PORT} dnat ip to 10.244.0.2
            ip6 daddr 2001:db8:1::/64 tcp dport {POD_PORT} dnat ip6 to fd44::2
            ip daddr 198.51.100.0/24 tcp dport {NODE_PORT} dnat ip to {node.address()}
            ip6 daddr 2001:db8:1::/64 tcp dport {NODE_PORT} dnat ip6 to {node.address(6)}
        """
        node.namespace.run(
            "nft", f"table inet proxy {{ chain services {{ type nat hook prerouting priority -100; {rules} }}; }}"
        )
        lab.plug_in(node, vlan, "eth1")
        lab.plug_in(node, pods, "cni0", "10.244.0.1/24", "fd44::1/64")
        lab.plug_in(pod, pods, "eth0", "10.244.0.2/24", "fd44::2/64")
        pod.namespace.ip("route add default via 10.244.0.1", "route add default via fd44::1")
        node.namespace.ip(
            "route add default via 10.77.0.254",
            "route add default via fd77::fe",
            "link add cali1 type veth peer name lxc1",
        )
        node.namespace.sysctl("net.ipv4.conf.eth1.rp_filter", 2)
        forward(node)


def configure(members, mac):
    """Give the sidecars what the operator makes of their own reports. Returns the addresses by group."""
    world = ServiceWorld(nodes=("a", "b"))
    for member in members:
        reported = member.status()["interfaces"]
        assert [interface["name"] for interface in reported] == ["cni0", "eth0", "eth1"]
        world.agents[member.host.name].interfaces = [interface | {"state": "Up"} for interface in reported]
    world.settle()
    group = {"interface": {"name": "eth1"}, "network": NETWORK, "macAddress": mac}
    world.pool("public", "198.51.100.0/30", "2001:db8:1::/126", group=group)
    for name in ("web", "mail"):
        world.service(name, ipFamilies=["IPv4", "IPv6"], ipFamilyPolicy="RequireDualStack")
    world.rest()
    for member, advskew in zip(members, (0, 50), strict=True):
        entries = [
            snake(world.entries(name)[member.host.name]) | STEADY | {"advskew": advskew} for name in world.groups()
        ]
        member.configure([{key: value for key, value in entry.items() if key != "authentication"} for entry in entries])
        member.request("reload")
    return world.groups()


def connect(client, address, port, server):
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with (
        server.namespace.socket(family, socket.SOCK_STREAM) as listener,
        client.namespace.socket(family, socket.SOCK_STREAM) as caller,
    ):
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("", port))
        listener.listen()
        caller.settimeout(10)
        assert caller.connect_ex((address, port)) == 0, f"{client.name} does not reach {server.name} at {address}"


def own_ways(node):
    return [
        node.namespace.run("ip", "route", "get", to)
        for to in ("10.77.0.3", "10.244.0.2", "203.0.113.5", "2001:db8:2::5")
    ]


def leftovers(node):
    listed = (
        node.namespace.run("ip", version, *what.split())
        for version in ("-4", "-6")
        for what in ("rule", "route show table all")
    )
    return [line for text in listed for line in text.splitlines() if "proto 112" in line]


@pytest.mark.parametrize("mac", ["Virtual", pytest.param("Interface", marks=pytest.mark.acceptance)])
@pytest.mark.slow
def test_clients_in_the_vlan_and_behind_its_router_reach_all_groups_of_a_pool(lab, mac):
    build(lab)
    before = own_ways(lab["a"])
    a, b = (Sidecar(lab, lab[name], []).start() for name in "ab")
    groups = configure([a, b], mac)
    first, second = groups

    def serves(member, name):
        master = wait_single_master([a, b], name)
        if master is not member:
            hand_over(master, member, name)
        assert member.group(name)["warnings"] == []
        pod = lab[f"pod{member.host.name}"]
        for address in groups[name]:
            for client in (lab["near"], lab["far"]):
                connect(client, address, POD_PORT, pod)
                connect(client, address, NODE_PORT, member.host)
                client.namespace.run("ping", "-c1", "-w10", address)
            connect(pod, address, NODE_PORT, member.host)

    serves(a, first)
    serves(a, second)
    assert own_ways(a.host) == before
    saved = lab.directory / "saved.nft"
    saved.write_text("flush ruleset\n" + a.host.namespace.run("nft", "list", "ruleset"))
    a.host.namespace.run("nft", "--check", "--file", str(saved))
    serves(b, first)
    serves(a, second)
    a.host.namespace.sysctl("net.ipv4.conf.eth1.rp_filter", 0)
    a.host.namespace.sysctl("net.ipv4.conf.all.rp_filter", 1)
    if mac == "Virtual":
        serves(a, second)
    else:
        wait_until(
            lambda: "set net.ipv4.conf.eth1.rp_filter to 2" in str(a.group(second)["warnings"]),
            20,
            "the status names the filter",
        )
    assert leftovers(a.host)
    assert a.stop() == 0
    assert not leftovers(a.host)
    b.kill()
    wait_until(lambda: not leftovers(b.host), 15, "the guardian has removed all routes and rules")


@pytest.mark.slow
def test_a_handover_reaches_the_member_that_its_agent_names(lab):
    for name in "ab":
        lab[name].namespace.run("ip", "-4", "address", "flush", "dev", "eth0")
    members = start_cluster(lab, interface="eth0", network={"subnets": ["10.77.0.0/24"]}, **STEADY)
    reports = [
        build_untrusted(StatusInput(member.status(), time="2026-03-01T13:00:00Z", agent_version=""), {})
        for member in members
    ]
    names = [report["groups"][0]["source"] for report in reports]
    assert len(set(names)) == 2
    hand_over(*members, to=names[1])
