"""With detour.markPods, clients of Traefik and of a NodePort avoid a dead node. This needs a quiet machine."""

import contextlib

import pytest

from bench.cluster_contenders import CONTENDERS
from bench.cluster_ingress import INGRESS
from lab.clusters.real_cluster import RealCluster

pytestmark = [
    pytest.mark.needs(
        "machines", "kubernetes", "kubelet", "kube-proxy", "kube-router", "containerd", "buildah", "traefik"
    ),
    pytest.mark.timeout(900),
    pytest.mark.timing,
]
KUBECARP = CONTENDERS["kubecarp"]
WAYS = ("Traefik", "NodePort")


@pytest.fixture(scope="module")
def measure():
    """Runs a row of the benchmark, and returns its counts."""
    with contextlib.closing(RealCluster(packages=False)) as cluster:
        INGRESS.prepare(cluster, KUBECARP)

        def run(row):
            measured = INGRESS.measure(cluster, KUBECARP, row)
            print(f"\n{row}: {measured}")
            return measured["counts"]

        yield run


def assert_recovers_soon(counts):
    """A late request with the source port of a failed one follows its conntrack entry to the dead pod."""
    assert counts["failed"] <= 25
    assert counts.get("late") == counts.get("late from a reused port")


@pytest.mark.parametrize("row", ["node dies", "leading operator dies", "node dies, no rules"])
def test_requests_avoid_the_pods_of_a_dead_node(measure, row):
    counts = measure(f"markPods, {row}")
    for way in WAYS:
        assert_recovers_soon(counts[way])


@pytest.mark.parametrize("row, is_marked", [("pings blocked", False), ("false alarm", True)])
def test_a_false_alarm_costs_nothing(measure, row, is_marked):
    counts = measure(f"markPods, {row}")
    assert ("not ready after s" in counts) == is_marked
    assert counts["ready again"]
    assert [counts[way]["failed"] for way in WAYS] == [0, 0]
    assert counts["lost"] == 0


def test_without_a_control_plane_only_the_share_of_the_dead_pod_fails(measure):
    """That is a third, as without marks. kube-proxy draws at random, so 0.42 leaves over four standard deviations."""
    counts = measure("markPods, node dies, API down")
    for way in WAYS:
        assert counts[way]["failed"] / counts[way]["of"] < 0.42


def test_the_detour_protects_a_traefik_that_connects_to_cluster_ips(measure):
    assert measure("clusterIPs, node dies")["nativelb"]["failed"] <= 25
