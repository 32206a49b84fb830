"""A node's own connections to a Service do not have the virtual IP as their source."""

import socket

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.pod import document
from lab.hosts.sidecar import VIP4, VIP6, Sidecar
from lab.programs.own_connections import local_routes, service_group, start_node, survive_a_handover, wait_sources

pytestmark = [pytest.mark.needs("netns", "nft"), pytest.mark.usefixtures("real_root")]


@pytest.mark.parametrize("virtual_mac", [True, pytest.param(False, marks=pytest.mark.acceptance)])
def test_connections_of_the_master_to_a_service_survive_a_handover(lab, virtual_mac):
    survive_a_handover(lab, virtual_mac=virtual_mac)


@pytest.mark.slow
def test_the_source_follows_the_addresses_of_the_node_and_the_settings_of_the_group(lab):
    node = start_node(lab, "a", virtual_mac=False)
    host = node.host
    ipv4 = host.address(4)
    ipv6 = host.address(6)
    wait_sources(host, ipv4, ipv6)

    host.namespace.ip(f"address del {ipv4}/24 dev eth0", f"address del {ipv6}/64 dev eth0")
    wait_sources(host, VIP4, VIP6)
    host.namespace.ip("address add 192.0.2.1/24 dev lo", "address add 2001:db8::1/64 dev lo")
    wait_sources(host, "192.0.2.1", "2001:db8::1")
    host.namespace.ip(f"address add {ipv4}/24 dev eth0", f"address add {ipv6}/64 dev eth0 nodad")
    wait_sources(host, ipv4, ipv6)

    for settings, sources in [
        ({"virtual_mac": False, "fence": "Lifetime"}, (VIP4, ipv6)),
        ({"virtual_mac": True, "fence": "Lifetime"}, (ipv4, ipv6)),
        ({"virtual_mac": False, "host_ports": "Open"}, (VIP4, VIP6)),
        ({"virtual_mac": False}, (ipv4, ipv6)),
    ]:
        assert node.agent("reload", document(service_group(**settings)))["ok"]
        node.wait_state("MASTER")
        wait_sources(host, *sources)
    wait_until(
        lambda: sum("proto kernel" in route for route in local_routes(host)) == 2, 15, "the kernel has its routes"
    )

    node.kill()
    wait_until(lambda: not local_routes(host), 15, "the guardian has removed the routes")


def answers_arp(client):
    client.ip("neighbor flush dev eth0")
    with client.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.sendto(b"", (VIP4, 9))
    return "lladdr" in client.run("ip", "neighbor", "show", VIP4)


@pytest.mark.slow
def test_the_next_sidecar_removes_the_routes_of_one_that_was_killed_with_its_guardian(lab):
    node = start_node(lab, "a", virtual_mac=False)
    wait_sources(node.host, node.host.address(4), node.host.address(6))
    node.wait_long_lifetimes(VIP4)
    wait_until(lambda: answers_arp(lab.client.namespace), 15, "the address answers")
    wait_until((node.state_dir / "routes").exists, 15, "a thread has recorded the routes")
    node.kill_all()
    node.host.namespace.ip(f"address del {VIP4}/32 dev eth0")  # as at the end of its lifetime
    wait_until(lambda: not answers_arp(lab.client.namespace), 15, "the fence silences the route")
    (node.agent_folder / "sidecar.json").unlink()
    node.start()
    wait_until(lambda: not local_routes(node.host), 15, "the routes are gone")


def test_a_plain_host_has_only_the_local_routes_of_the_kernel(lab):
    Sidecar(lab, lab["a"], [service_group()]).start().wait_state("MASTER")
    wait_sources(lab["a"], VIP4, VIP6)
    assert all("proto kernel" in route for route in local_routes(lab["a"]))
