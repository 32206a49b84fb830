"""A kubeadm cluster moves its address from the real kube-vip to a CarpGroup and back, by the manual's commands.

The tests share one cluster, and each begins where the one before has ended. With `-s`, they print each outage.
"""

import contextlib
import time

import pytest

from lab.clusters.api_address import ApiCalls, KubeVipCluster, master, wait_status
from lab.clusters.kubeadm import API_ADDRESS, adapt_to_lab
from lab.clusters.real_cluster import READY_S
from lab.documentation import code_blocks
from lab.hosts.namespace import wait_until

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kubeadm", "helm4", "containerd", "buildah", "curl"),
    pytest.mark.needs("conntrack", "iptables"),
    pytest.mark.timeout(1800),
    pytest.mark.timing,
]

AS_GROUP = "docs/how-to/api-address.md"
TROUBLESHOOTING = "docs/how-to/troubleshooting.md"
REFUSED = "kubecarp serves the address of the Kubernetes API"
REMOVAL = "Remove the group or the chart"


@pytest.fixture(scope="module")
def cluster():
    with contextlib.closing(KubeVipCluster(packages=False)) as made:
        yield made


@pytest.fixture
def calls(cluster):
    with ApiCalls(cluster) as made:
        made.wait_answered()
        yield made


def attempt(cluster, command):
    """What a command prints, followed by "failed" if it does."""
    return cluster.plane.paste(f"{command.strip()} 2>&1 || echo failed").strip()


def uninstall(cluster):
    return attempt(cluster, code_blocks("docs/how-to/install.md", "Uninstall")[0])


def test_the_move_from_kube_vip(cluster, calls, goal):
    """The nodes have the taints that k3s and RKE2 advise, so Helm's wait shows that the operator tolerates them."""
    taints = "CriticalAddonsOnly=true:NoExecute node-role.kubernetes.io/master:NoSchedule"
    cluster.plane.paste(f"kubectl taint nodes --all {taints}")
    cluster.plane.paste(cluster.install_script())
    began = time.monotonic()
    cluster.plane.paste(adapt_to_lab(code_blocks(AS_GROUP, "Replace kube-vip or keepalived")))
    assert wait_status(cluster, is_healthy=True)["findings"] == []
    calls.wait_answered()
    cluster.plane.paste(*code_blocks(AS_GROUP, "Check the result"))
    print(f"\nthe move from kube-vip: {calls.outage_s(began)} s")
    goal("the outage of the API in the move from kube-vip", 1000 * calls.outage_s(began), limit_ms=5000)


def test_helm_uninstall_is_stopped_and_the_api_keeps_answering(cluster, calls):
    began, before = time.monotonic(), master(cluster)
    said = uninstall(cluster)
    assert (REFUSED in said, said.endswith("failed")) == (True, True)
    for target in "carp api", "namespace kubecarp-system", "crd carpgroups.kubecarp.io":
        assert REFUSED in attempt(cluster, f"kubectl delete {target}")
    cluster.plane.paste(cluster.install_script().splitlines()[-1])
    calls.wait_answered()
    print(f"\n{said}\nthe longest gap between two answers: {calls.outage_s(began)} s")
    assert wait_status(cluster, is_healthy=True)["master"]["node"] == before


def test_the_recovery_after_an_uninstallation_without_the_protection(cluster, calls):
    *end_protection, _ = code_blocks(AS_GROUP, REMOVAL)[0].splitlines(keepends=True)
    cluster.plane.paste("".join(end_protection))
    print(f"\n{uninstall(cluster)}")
    wait_until(lambda: not cluster.holders(API_ADDRESS), READY_S, "the address is gone", 1)
    assert "--server https://NODE:6443" in attempt(cluster, "kubectl carp status")
    status = adapt_to_lab(code_blocks(TROUBLESHOOTING, "kubectl does not reach the API"))
    # The operator may lose its rights before it can release its Lease, which then has to expire.
    wait_until(lambda: "not installed" in attempt(cluster, status), 60, "the status notices the uninstallation", 1)
    print(attempt(cluster, status))

    began = time.monotonic()
    cluster.plane.paste(cluster.adapt(code_blocks(TROUBLESHOOTING, "If the chart or the group is gone")))
    calls.wait_answered()
    print(f"the recovery: {calls.outage_s(began)} s")
    wait_status(cluster, is_healthy=True)
    assert REFUSED in uninstall(cluster)


def test_the_removal_gives_the_address_back_to_kube_vip(cluster, calls):
    said = cluster.plane.paste("exec 2>&1\n" + adapt_to_lab(code_blocks(AS_GROUP, REMOVAL)))
    assert "this CarpGroup has the address of the Kubernetes API" in said
    wait_until(lambda: not cluster.holders(API_ADDRESS), READY_S, "the address is gone", 0.2)
    cluster.start_kube_vip()
    calls.wait_answered()
    assert uninstall(cluster).endswith("uninstalled")
    calls.wait_answered()
