"""The guide to ingress controllers, pasted on three kubeadm nodes that each run the control plane and workloads."""

import contextlib
import time

import pytest

from lab.clusters import ingress, ingress_guide, stacked_faults, survival
from lab.clusters.image import program_image
from lab.clusters.node import CTR
from lab.clusters.real_cluster import READY_S, VIP
from lab.clusters.stacked_cluster import StackedCluster, retry
from lab.clusters.stacked_faults import WATCH_S
from lab.hosts.namespace import wait_until
from lab.traffic.web_server import web_service
from tools.programs import provide_traefik

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kubeadm", "helm4", "containerd", "buildah", "curl"),
    pytest.mark.needs("traefik", "conntrack", "iptables"),
    pytest.mark.timeout(1800),
    pytest.mark.timing,
]

WAYS = {kind: ingress.Way(VIP, host=host) for kind, host in ingress_guide.HOSTS.items()}
WAYS["keep-alive"] = ingress.Way(VIP, path="/native", host="keep-alive.example.com")


@pytest.fixture(scope="module")
def shared_cluster():
    """A default installation, after all steps of the guide. Its `curl` commands fail unless they get a page."""
    image, archive = program_image("traefik", provide_traefik())
    with contextlib.closing(StackedCluster(packages=False, images=[archive])) as cluster:
        for node in cluster.nodes.values():
            node.run(*CTR, "images", "tag", image, ingress_guide.traefik_container()["image"])
        retry(cluster.install)
        cluster.plane.paste(ingress_guide.script(*ingress_guide.STEPS))
        add_keep_alive_application(cluster)
        yield cluster


def add_keep_alive_application(cluster):
    """The lab's stand-in for nginx closes each connection. To this application, Traefik keeps connections open."""
    labels = {"app": "keep-alive"}
    servers = stacked_faults.web_servers()
    servers["spec"]["selector"]["matchLabels"] = labels
    servers["spec"]["template"]["metadata"]["labels"] = labels
    cluster.apply(servers, web_service("keep-alive", type="ClusterIP", selector=labels))
    rule = f"--rule={WAYS['keep-alive'].host}/*=keep-alive:80"
    cluster.plane.run("kubectl", "create", "ingress", "keep-alive", "--class=traefik", rule)


@pytest.fixture
def cluster(shared_cluster):
    """Every node has a pod of both applications, and no request fails."""
    cluster = shared_cluster

    def is_served():
        has_pods = all(ingress.serving_nodes(cluster, name) == set(cluster.nodes) for name in ("web", "keep-alive"))
        return has_pods and all(ingress.request(cluster.client.namespace, way).node for way in [*WAYS.values()] * 25)

    cluster.repair()
    wait_until(lambda: retry(is_served), READY_S, "both applications answer on all nodes", 0.5)
    stacked_faults.wait_after_boot(cluster)
    retry(lambda: survival.wait_detours(cluster, VIP))
    return cluster


def assert_no_late_failure(cluster, victim):
    """Cut the power of a node, and send requests until Kubernetes has dropped its pods."""
    with contextlib.ExitStack() as stack:
        clients = {
            name: stack.enter_context(ingress.Requests(cluster.client.namespace, way, WATCH_S))
            for name, way in WAYS.items()
        }
        end = time.monotonic() + WATCH_S
        time.sleep(2)
        died = cluster.power_off(victim)
        time.sleep(max(end - time.monotonic(), 0))
    counts = {
        name: stacked_faults.count_failures([(request.began, bool(request.node)) for request in client.made], died)
        for name, client in clients.items()
    }
    print(f"\n{victim} died: {counts}")
    for count in counts.values():
        assert count["of"] > ingress.PER_S * WATCH_S / 2, counts
        assert count["late"] == 0, counts


def test_doctor_and_status_notice_that_the_guide_was_followed(cluster):
    assert "ingress.md" not in survival.kubectl_carp(cluster, "doctor")
    status = survival.kubectl_carp(cluster, "status", check=False)
    assert " ".join(status.split()).endswith(
        ", clients of an ingress controller when a node dies (if it connects to ClusterIPs)"
    )


def test_no_request_fails_from_5_s_after_the_death_of_the_node_with_the_address_and_all_leaders(cluster):
    leader = stacked_faults.move_address_to_operator(cluster)
    cluster.move_leaders(leader)
    assert cluster.holders(VIP) == [leader]
    assert_no_late_failure(cluster, leader)


def test_no_request_fails_from_5_s_after_the_death_of_a_backup(cluster):
    (master,) = cluster.holders(VIP)
    assert_no_late_failure(cluster, next(name for name in cluster.nodes if name != master))
