"""With a real kube-proxy, connections survive handovers, a new pod of kubecarp, and a dead node."""

import time

import pytest

from lab.clusters.alarms import no_alarms
from lab.clusters.cluster_faults import FAULTS
from lab.clusters.real_cluster import NAMESPACE, READY_S
from lab.clusters.survival import avoided, detour, hand_over, wait_all_pods, wait_detours
from lab.hosts.namespace import wait_until
from lab.kube.services import assigned
from lab.traffic.connections import NewConnections, OpenConnections
from lab.traffic.web_server import wait_served, web_service

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah", "promtool"),
    pytest.mark.timeout(420),
]


def served(cluster, mode):
    """The address of a Service that kube-proxy serves in this mode on every node."""
    for node in cluster.nodes.values():
        node.use_proxy_mode(mode)
    cluster.apply(web_service("web"))
    (address,) = assigned(cluster.api)
    wait_served(cluster, address)
    wait_all_pods(cluster, address)
    wait_detours(cluster, address)
    return address


def leader_node(cluster):
    holder = cluster.api.get("coordination.k8s.io/v1/Lease", "kubecarp-operator", NAMESPACE)["spec"]["holderIdentity"]
    return next(
        (pod["spec"]["nodeName"] for pod in cluster.api.list("v1/Pod", NAMESPACE) if pod["metadata"]["name"] in holder),
        None,
    )


@pytest.mark.parametrize("mode", [pytest.param("iptables", marks=pytest.mark.acceptance), "nftables"])
def test_open_connections_survive_moves_and_new_ones_avoid_a_dead_node(web, mode):
    address = served(web, mode)
    with no_alarms(web), OpenConnections(web.client.namespace) as connections:
        connections.open(address, 10)
        first = hand_over(web, address)
        connections.open(address, 10)
        second = hand_over(web, address)
        assert connections.lost() == []
        wait_until(
            lambda: detour(web, second).get("olderConnections", 0) >= 10,
            READY_S,
            f"{second} counts its connections",
            0.2,
        )
        if mode == "nftables":  # once is enough, because kube-proxy has no part in it
            FAULTS["pod deleted"].hurt(web, second)
            wait_detours(web, address)
        assert connections.lost() == []

    (master,) = web.holders(address)
    dead = next(
        name for name in (first, second) if name not in (master, leader_node(web))
    )  # The Event needs an operator.
    web.lab.cut(web[dead].host)
    try:
        wait_until(lambda: dead in avoided(web, master), READY_S, f"{master} avoids {dead}", 0.1)
        with NewConnections(web.client.namespace, address) as new:
            time.sleep(1.5)
        wait_until(
            lambda: "HostAvoided" in web.plane.kubectl("events", "--for", f"node/{dead}"),
            READY_S,
            "the Node has an Event",
            0.5,
        )
    finally:
        web.lab.heal(web[dead].host)
    assert {call.answered for call in new.calls} == {True}
