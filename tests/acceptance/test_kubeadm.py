"""Three kubeadm nodes that each run etcd, the control plane and workloads, set up by the commands of the tutorial.

The tests share one cluster, because it takes minutes to create. The first test finishes the tutorial.
"""

import contextlib
import re

import pytest

from lab.clusters import stacked_faults
from lab.clusters.kubeadm import API_ADDRESS, adapt_to_lab
from lab.clusters.real_cluster import READY_S, VIP
from lab.clusters.stacked_cluster import StackedCluster, retry
from lab.clusters.stacked_faults import SOON_S
from lab.documentation import code_blocks
from lab.fakes.manifests import condition
from lab.hosts.namespace import wait_until
from lab.kube.services import SERVICE, addresses_of, assignment, carp_pool
from lab.traffic.web_server import wait_web_servers, web_service

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kubeadm", "helm4", "containerd", "buildah", "curl"),
    pytest.mark.needs("traefik", "conntrack", "iptables"),
    pytest.mark.timeout(1800),
    pytest.mark.timing,
]

TUTORIAL = "docs/tutorials/control-plane.md"
BEFORE_PING_S = 20
"""Without help, a watch notices its dead server only when it sends a ping, after 30 s of silence."""


@pytest.fixture(scope="module")
def shared_cluster():
    with contextlib.closing(StackedCluster(packages=False)) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared_cluster):
    """The chart with markPods, which drops dead pods before kube-proxy may know, a Service and Traefik."""
    cluster = shared_cluster
    cluster.repair()
    retry(lambda: cluster.install({"detour": {"markPods": True}}))
    pool = carp_pool("web", f"{VIP}/32")
    retry(lambda: cluster.apply(pool, stacked_faults.web_servers(), *stacked_faults.workloads()))
    retry(lambda: wait_web_servers(cluster))
    stacked_faults.wait_served(cluster)
    return cluster


def test_the_tutorial_gives_an_address_that_leaves_a_stopped_api_server(shared_cluster):
    cluster = shared_cluster
    statuses = cluster.plane.paste(adapt_to_lab(code_blocks(TUTORIAL, "4. See which node has the address")))
    assert re.findall(r"(MASTER|BACKUP) .* 2/2", statuses) == ["MASTER", "BACKUP", "BACKUP"]
    (checks,) = code_blocks("docs/how-to/control-plane.md", "The health checks")
    assert re.search(r'ok.*"health":"true"', cluster["cp-1"].run("sh", "-c", checks), re.DOTALL)

    nodes = cluster.plane.paste(adapt_to_lab(code_blocks(TUTORIAL, "5. Stop an API server")))
    assert re.findall(r"^cp-\d", nodes, re.MULTILINE) == ["cp-1", "cp-2", "cp-3"]
    assert cluster.holders(API_ADDRESS) in (["cp-2"], ["cp-3"])


def test_no_service_gets_the_address_of_the_control_plane(cluster):
    cluster.apply(carp_pool("low", f"{API_ADDRESS}/32"), web_service("shop", annotations={"kubecarp.io/pool": "low"}))
    try:
        shop = cluster.api.wait(SERVICE, "shop", assignment, "has a condition", namespace="default", timeout_s=READY_S)
        assert condition(shop, "kubecarp.io/AddressAssigned")["status"] == "False"
        assert not addresses_of(shop)
        wait_until(lambda: len(cluster.holders(API_ADDRESS)) == 1, READY_S, "one node has the address", 0.5)
        assert cluster.plane.run("kubectl", "get", "--raw", "/readyz") == "ok"
    finally:
        cluster.plane.run("kubectl", "delete", "service/shop", "carppool/low")


def test_clients_recover_before_kubernetes_does_when_the_node_with_all_leaders_dies(cluster, goal):
    counts = stacked_faults.leader_dies(cluster, stacked_faults.move_address_to_operator(cluster))
    assert counts["Service"]["late"] == 0, counts
    assert counts["API"]["until s"] < BEFORE_PING_S, counts
    assert counts["API watches s"] < BEFORE_PING_S, counts
    goal("the longest wait of an active client", 1000 * counts["active clients s"], limit_ms=1200)
    api_s = max(counts["API"]["until s"], counts["API watches s"]) - counts["etcd leader s"]
    goal("from the election of etcd until the API serves all pods", 1000 * api_s, limit_ms=1000 * SOON_S)


def test_the_last_node_serves_from_its_own_pod_when_two_die_together(cluster):
    counts = stacked_faults.two_nodes_die(cluster, stacked_faults.move_address_to_operator(cluster), seconds=30)
    assert counts["Service"]["late"] == 0, counts
    assert counts["active clients s"] < BEFORE_PING_S, counts
    assert len(cluster.holders(API_ADDRESS)) == 1
