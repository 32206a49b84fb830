"""A policy refuses the writes that only a real cluster has. tests/api/test_refused_writes.py has the others."""

import contextlib

import pytest

from lab.clusters.real_cluster import NAMESPACE, READY_S, VIP, RealCluster
from lab.fakes.manifests import carp_group
from lab.kube.groups import GROUP
from lab.kube.policies import refusing, wait_told, wait_well

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "helm4", "containerd", "buildah"),
    pytest.mark.timeout(900),
]

NOT_OURS = f"!request.userInfo.username.contains('{NAMESPACE}')"


@pytest.fixture(scope="module")
def cluster():
    with contextlib.closing(RealCluster(packages=False)) as made:
        made.install({"nodeLabels": {"enabled": True}})
        made.apply(carp_group("intranet", VIP))
        made.wait_ready("intranet", address=VIP)
        yield made


@pytest.mark.parametrize(
    "group, resource, target",
    [
        ("kubecarp.io", "carpnodes/status", "status of CarpNode node-"),
        ("coordination.k8s.io", "leases", "Lease kubecarp-operator"),
    ],
)
def test_the_status_takes_the_reason_of_a_silent_program_from_its_log(cluster, group, resource, target):
    with refusing(cluster.api, group, resource, NOT_OURS):
        wait_told(cluster.plane, target)
        assert len(cluster.holders(VIP)) == 1
    wait_well(cluster.plane, READY_S)


def test_refused_labels_of_nodes_are_told(cluster):
    with refusing(cluster.api, "", "nodes", NOT_OURS):
        cluster.apply(carp_group("second", "10.77.0.101"))
        wait_told(cluster.plane, "labels of Node node-")
    wait_well(cluster.plane, READY_S)
    cluster.api.delete(GROUP, "second")
