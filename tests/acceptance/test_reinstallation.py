"""kubecarp is installed again after its namespace has been deleted, and with it the Secret of a group."""

import contextlib
import secrets

import pytest

from lab.clusters.real_cluster import NAMESPACE, READY_S, RELEASE, VIP, RealCluster
from lab.fakes.manifests import carp_group

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "helm4", "containerd", "buildah"),
    pytest.mark.timeout(900),
]


def create_secret(cluster):
    words = "--namespace", NAMESPACE, "create", "secret", "generic", "own-key", "--from-file=key=/dev/stdin"
    cluster.plane.run("kubectl", *words, stdin=secrets.token_hex(32))


def test_the_pods_become_ready_without_the_secret_and_the_group_returns_with_it():
    with contextlib.closing(RealCluster(packages=False)) as cluster:
        cluster.install()
        create_secret(cluster)
        cluster.apply(carp_group("intranet", VIP, authentication={"secretRef": {"name": "own-key"}}))
        cluster.wait_ready("intranet", address=VIP)
        cluster.helm("uninstall", RELEASE, "--namespace", NAMESPACE, "--wait")
        cluster.plane.run("kubectl", "delete", "namespace", NAMESPACE, timeout_s=2 * READY_S)
        for node in cluster.nodes.values():
            node.run("rm", "-r", "/var/lib/kubecarp")

        cluster.install()
        for name in cluster.nodes:
            cluster.wait_node_pod(name)
        assert cluster.holders(VIP) == []
        create_secret(cluster)
        cluster.wait_ready("intranet", address=VIP)
