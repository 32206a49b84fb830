"""Every node serves the address of a Service, and open connections survive the changes, beside the real kube-proxy."""

import re
import time
from collections import Counter

import pytest

from lab.clusters.cluster_faults import FAULTS
from lab.clusters.interruptions import Clients, make_master, place_pods, placed_service
from lab.clusters.real_cluster import READY_S
from lab.clusters.spread import switch, wait_serving, wait_spread
from lab.clusters.survival import hand_over, kubectl_carp, power_off, wait_detours
from lab.hosts.namespace import wait_until
from lab.kube.services import assigned
from lab.traffic.awkward_clients import FirewalledClients
from lab.traffic.connections import NewConnections, OpenConnections, open_connection
from lab.traffic.web_server import ask, wait_served, web_service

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


def wait_own_pods(cluster, nodes):
    """Until exactly these nodes have shares, and serve them from their own pods."""

    def is_ready():
        is_local = cluster.api.get("v1/Service", "web", "default")["spec"]["externalTrafficPolicy"] == "Local"
        tables = (cluster[node].run("nft", "list", "tables") for node in nodes)
        return shares(cluster, "web") == set(nodes) and (is_local or all("own-pods" in one for one in tables))

    wait_until(is_ready, READY_S, f"{nodes} serve from their own pods", 0.5)


@pytest.mark.acceptance
@pytest.mark.parametrize("policy", ["Cluster", "Local"])
@pytest.mark.parametrize("event", ["master dies", "another node dies", "master dies without the API", "drain"])
def test_a_connection_lives_as_long_as_the_node_of_its_pod(web, goal, policy, event):
    gone = "node-2" if event == "another node dies" else "node-1"
    with placed_service(web, (1, 1, 1), policy, "Nodes") as address:
        make_master(web, address, "node-1")
        wait_own_pods(web, list(web.nodes))
        with Clients(web.client.namespace, address, 60) as clients:
            if event == "drain":
                FAULTS["node drained"].hurt(web, gone)
            if "API" in event:
                web.plane.stop_api()
            power_off(web, gone)
            time.sleep(6)
            lost = clients.lost()
    living = [client for client in clients.all if client.node != gone]
    assert living
    assert {client.node for client in lost} == {gone}
    goal("the longest pause", 1000 * max(client.longest_s for client in living), limit_ms=1000)


@pytest.mark.acceptance
@pytest.mark.parametrize("policy", ["Cluster", "Local"])
def test_no_request_is_lost_in_a_rollout_in_scaling_and_in_switching(web, policy):
    with (
        placed_service(web, (1, 0, 0), policy, "Nodes") as address,
        NewConnections(web.client.namespace, address) as new,
    ):
        place_pods(web, 2, 2, 2)
        wait_own_pods(web, list(web.nodes))
        place_pods(web, 2, 2, 2, version="2")
        switch(web, "web", "None")
        wait_until(lambda: not shares(web, "web"), READY_S, "the master serves alone", 0.5)
        switch(web, "web", "Nodes")
        wait_own_pods(web, list(web.nodes))
        place_pods(web, 0, 1, 0, version="2")
    assert [call for call in new.calls if not call.answered] == []


@pytest.mark.acceptance
def test_with_the_policy_cluster_each_pod_gets_an_equal_share(web):
    with placed_service(web, (0, 1, 0), "Cluster", "Nodes") as address:
        for counts in ((0, 1, 0), (1, 1, 0), (1, 3, 1)):
            place_pods(web, *counts)
            wait_own_pods(web, [node for node, count in zip(web.nodes, counts, strict=True) if count])
            web.plane.kubectl("wait", "service/web", "--for=condition=kubecarp.io/Spread", "--timeout=15s")
            answers = Counter()
            while answers.total() < 2000:
                connection, pod = open_connection(web.client.namespace, address)
                connection.close()
                answers[pod] += 1
            print(counts, answers)
            assert list(answers.values()) == [pytest.approx(2000 / sum(counts), rel=0.25)] * sum(counts)


@pytest.mark.acceptance
def test_after_a_scale_up_no_new_connection_meets_a_closed_one_in_its_pod(web):
    with (
        placed_service(web, (1, 1, 0), "Cluster", "TCP") as address,
        FirewalledClients(web.client.namespace) as clients,
    ):
        wait_own_pods(web, ["node-1", "node-2"])
        clients.slow_or_failed(address, 12_000)  # These leave their sockets in TIME_WAIT.
        place_pods(web, 1, 1, 1)
        wait_own_pods(web, list(web.nodes))
        assert clients.slow_or_failed(address, 2000) == 0
