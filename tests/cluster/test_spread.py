"""Every node serves the address of a Service, and open connections survive the changes, beside the real kube-proxy."""

import re

import pytest

from lab.connections import OpenConnections
from lab.namespace import wait_until
from lab.real_cluster import READY_S
from lab.services import assigned
from lab.spread import switch, wait_serving, wait_spread
from lab.survival import hand_over, kubectl_carp, wait_detours
from lab.web_server import ask, wait_served, web_service

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah"),
    pytest.mark.timeout(420),
]


def shares(cluster, service):
    """The nodes for which kubectl carp describe shows a share."""
    text = kubectl_carp(cluster, "describe", service)
    return set(re.findall(r"(node-\d) +[1-9][\d.]*%", text))


@pytest.mark.parametrize("mode", [pytest.param("iptables", marks=pytest.mark.acceptance), "nftables"])
def test_no_connection_is_lost_when_spreading_begins_moves_and_ends(web, mode):
    for node in web.nodes.values():
        node.use_proxy_mode(mode)
    web.apply(web_service("web", externalTrafficPolicy="Local"))
    (address,) = assigned(web.api)
    wait_served(web, address)
    wait_detours(web, address)
    wait_serving(web, address, 1)
    with OpenConnections(web.client.namespace) as connections:
        connections.open(address, 15)
        switch(web, "web", "Nodes")
        wait_spread(web, "web")
        seen = {f"{node} {web.client.address()}" for node in web.nodes}
        wait_until(
            lambda: {ask(web, address, "/both") for _ in range(30)} - {""} == seen,
            READY_S,
            "every pod sees the client",
            0.2,
        )
        wait_until(lambda: shares(web, "web") == set(web.nodes), READY_S, "describe shows the share of every node", 0.5)
        assert connections.lost() == []

        connections.open(address, 15)
        hand_over(web, address)
        wait_spread(web, "web")
        assert connections.lost() == []

        switch(web, "web", "None")
        wait_serving(web, address, 1)
        assert connections.lost() == []
