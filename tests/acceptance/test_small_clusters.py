"""The smallest clusters can be installed, drained and upgraded at the defaults of the chart."""

import contextlib

import pytest

from lab.clusters.alarms import no_alarms
from lab.clusters.real_cluster import NAMESPACE, READY_S, VIP, RealCluster
from lab.fakes.manifests import carp_group

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah", "promtool"),
    pytest.mark.timeout(600),
    pytest.mark.timing,
]


def drain(cluster, node):
    words = ("drain", node, "--ignore-daemonsets", f"--timeout={READY_S:.0f}s")
    assert f"node/{node} drained" in cluster.plane.run("kubectl", *words, timeout_s=READY_S + 10)


def upgrade(cluster):
    """An annotation replaces all pods, as a new image does."""
    pods = {"podAnnotations": {"example.com/version": "2"}}
    cluster.install({"operator": pods, "agent": pods})
    cluster.wait_ready("intranet", address=VIP)


def test_kubecarp_serves_an_address_on_a_single_node():
    with contextlib.closing(RealCluster(1, packages=False)) as cluster:
        cluster.install()
        cluster.apply(carp_group("intranet", VIP))
        cluster.wait_ready("intranet", address=VIP)
        with no_alarms(cluster):
            drain(cluster, "node-1")
            assert cluster.holders(VIP) == ["node-1"]
            cluster.plane.kubectl("uncordon", "node-1")
            upgrade(cluster)


def test_kubecarp_runs_on_one_worker_beside_a_tainted_control_plane():
    with contextlib.closing(RealCluster(2, packages=False)) as cluster:
        cluster.plane.kubectl("taint", "node", "node-1", "node-role.kubernetes.io/control-plane:NoSchedule")
        cluster.install()
        cluster.apply(carp_group("intranet", VIP))
        cluster.wait_ready("intranet", address=VIP)
        with no_alarms(cluster):
            for drained, other in (("node-2", "node-1"), ("node-1", "node-2")):
                drain(cluster, drained)
                operators = (
                    "kubecarp-operator",
                    lambda body: body["status"].get("readyReplicas") == 2,
                    "runs on the other node",
                )
                cluster.api.wait("apps/v1/Deployment", *operators, namespace=NAMESPACE, timeout_s=READY_S)
                assert cluster.wait_ready("intranet", other_than=drained, address=VIP)["master"]["node"] == other
                cluster.plane.kubectl("uncordon", drained)
            upgrade(cluster)
