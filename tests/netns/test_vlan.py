"""A pool in a VLAN without addresses of the nodes, from the CarpPool to the wire.

The default route of the nodes leads to no client.
"""

import pytest

from carp_agent.report.build import StatusInput
from carp_protocol.settings.key_case import snake
from lab.fakes.service_world import ServiceWorld
from lab.fakes.watched import build_json
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import STEADY, Sidecar, hand_over, start_cluster, wait_single_master
from lab.hosts.vlan import NETWORK, NODE_PORT, POD_PORT, build, connect, leftovers

pytestmark = pytest.mark.needs("netns")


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


def own_ways(node):
    return [
        node.namespace.run("ip", "route", "get", to)
        for to in ("10.77.0.3", "10.244.0.2", "203.0.113.5", "2001:db8:2::5")
    ]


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
        build_json(StatusInput(member.status(), time="2026-03-01T13:00:00Z", agent_version=""), {})
        for member in members
    ]
    names = [report["groups"][0]["source"] for report in reports]
    assert len(set(names)) == 2
    hand_over(*members, to=names[1])
