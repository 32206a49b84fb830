"""A Service with the policy Local follows its pod wherever kube-proxy opens its healthCheckNodePort."""

import contextlib
import time

import pytest

from lab.clusters import one_pod
from lab.clusters.bad_days import status
from lab.clusters.cluster_faults import FAULTS
from lab.clusters.real_cluster import READY_S, RealCluster
from lab.hosts.namespace import wait_until
from lab.kube.services import SERVICE, assigned, carp_pool
from lab.traffic.connections import NewConnections, OpenConnections
from lab.traffic.web_server import ask, group_of, wait_web_servers, web_server, web_service

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah"),
    pytest.mark.timeout(900),
    pytest.mark.timing,
]

RANGES = {
    "a second network": "10.88.0.0/24",
    "no address of a node": "10.89.0.0/24",
    "a former address": "10.77.0.0/24",
}


@pytest.fixture(scope="module")
def cluster():
    with contextlib.closing(RealCluster(2, packages=False)) as cluster:
        for node in cluster.nodes.values():
            address = f"address add 10.88.0.{node.number}/24 dev second"
            node.host.namespace.ip("link add second type veth peer name second-end", address, "link set second up")
        cluster.install()
        cluster.apply(carp_pool("lan", "10.77.0.101-10.77.0.140"), web_server())
        wait_web_servers(cluster)
        yield cluster


@pytest.fixture(params=RANGES)
def site(cluster, request):
    """Each kube-proxy has started while its node had a further address, like a virtual IP."""
    cluster.repair()
    cluster.network.proxy_flags = (f"--nodeport-addresses={RANGES[request.param]}",)
    for node in cluster.nodes.values():
        node.host.namespace.ip("address add 10.77.0.150/32 dev second")
        node.stop_program("kube-proxy")
        node.start_program("kube-proxy")
        wait_until(lambda node=node: ":10256" in node.run("ss", "-ltn"), READY_S, "kube-proxy has started", 0.2)
        node.host.namespace.ip("address delete 10.77.0.150/32 dev second")
    yield cluster
    cluster.api.delete(SERVICE, "web", "default")


def test_the_address_follows_the_only_pod_and_outlasts_a_new_pod_of_kubecarp(site):
    site.apply(web_service("web", **one_pod.SPEC))
    (address,) = assigned(site.api)
    for node in site.nodes:
        one_pod.roll_out(site, node)
        one_pod.wait_rolled_out(site, node, address)
    wait_until(lambda: status(site)["healthy"], READY_S, "the status is green", 1)
    with OpenConnections(site.client.namespace) as connections, NewConnections(site.client.namespace, address) as new:
        connections.open(address, 10)
        FAULTS["pod deleted"].hurt(site, node)
        site.wait_ready(group_of(site, address)["metadata"]["name"], address=address)
        assert connections.lost() == []
    assert {call.answered for call in new.calls} == {True}


def test_the_address_outlasts_a_restart_of_kube_proxy_and_leaves_a_dead_one(site):
    site.apply(web_service("web", externalTrafficPolicy="Local"))
    (address,) = assigned(site.api)

    def all_can_serve():
        members = group_of(site, address).get("status", {}).get("members")
        return members and all(member["ready"] and not member["demotion"] for member in members)

    wait_until(all_can_serve, READY_S, "the check passes on all nodes", 0.5)
    time.sleep(12)  # The first master may be provisional.
    (master,) = site.holders(address)
    site[master].stop_program("kube-proxy")
    time.sleep(10)
    assert site.holders(address) == [master]
    wait_until(lambda: ask(site, address) not in ("", master), 30, "another node answers", 0.5)
