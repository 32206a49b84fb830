"""The main use of a cluster, on the oldest Kubernetes that the chart accepts. Its programs come from conda-forge."""

import contextlib
import time

import pytest
import yaml

from lab.clusters.alarms import no_alarms
from lab.clusters.real_cluster import CHART, NAMESPACE, READY_S, RELEASE, RealCluster
from lab.clusters.survival import hand_over, kubectl_carp, power_off, wait_all_pods, wait_detours
from lab.hosts.namespace import wait_until
from lab.kube.services import assigned, carp_pool
from lab.traffic.connections import NewConnections, OpenConnections
from lab.traffic.web_server import ask, wait_served, wait_web_servers, web_server, web_service
from tools.programs import from_conda_forge

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "containerd", "buildah", "promtool", "micromamba"),
    pytest.mark.timeout(1200),
    pytest.mark.timing,
]

OLDEST = "1.31.4"


@pytest.fixture
def oldest_programs(monkeypatch):
    """The lab takes these instead of those that it has built. etcd, Helm and kube-router stay the same."""
    folder = from_conda_forge("kubernetes", OLDEST, "kubernetes-server", "kubernetes-node", "kubernetes-client")
    monkeypatch.setenv("KUBEBUILDER_ASSETS", str(folder))


def test_the_tested_kubernetes_is_the_oldest_that_the_chart_accepts():
    minor = OLDEST.rpartition(".")[0]
    assert yaml.safe_load((CHART / "Chart.yaml").read_text())["kubeVersion"].replace(" ", "").startswith(f">={minor}.0")


@pytest.mark.usefixtures("oldest_programs")
def test_a_service_is_served_and_survives_a_handover_an_upgrade_and_a_dead_node():
    with contextlib.closing(RealCluster(packages=False)) as cluster:
        assert {
            node["status"]["nodeInfo"]["kubeletVersion"].partition("-")[0] for node in cluster.api.list("v1/Node")
        } == {f"v{OLDEST}"}
        values = {"detour": {"markPods": True}}
        cluster.install(values)
        assert "Phase:          Succeeded" in cluster.helm(
            "test", RELEASE, "--namespace", NAMESPACE, "--timeout", "120s"
        )
        cluster.apply(carp_pool("lan", "10.77.0.101-10.77.0.199"), web_server(), web_service("web"))
        wait_web_servers(cluster)
        (address,) = assigned(cluster.api)
        wait_served(cluster, address)
        wait_all_pods(cluster, address)
        wait_detours(cluster, address)

        with no_alarms(cluster), OpenConnections(cluster.client.namespace) as connections:
            connections.open(address, 10)
            hand_over(cluster, address)
            cluster.install(values | {"agent": {"podAnnotations": {"example.com/version": "2"}}})
            wait_detours(cluster, address)
            assert connections.lost() == []
        wait_until(lambda: "all is well" in kubectl_carp(cluster, "status"), READY_S, "the status is green", 1.0)

        (master,) = cluster.holders(address)
        power_off(cluster, master)
        living = set(cluster.nodes) - {master}
        wait_until(lambda: {ask(cluster, address) for _ in range(30)} == living, READY_S, "the other pods answer", 0.2)
        with NewConnections(cluster.client.namespace, address) as new:
            time.sleep(1.5)
        assert {call.answered for call in new.calls} == {True}
        events = ("events", "--for", f"node/{master}")
        wait_until(
            lambda: "PodsMarked" in cluster.plane.kubectl(*events),
            READY_S,
            "the admission policy lets the marks pass",
            0.5,
        )
