"""kubecarp is uninstalled, and installed again."""

import contextlib
import secrets
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from lab.clusters.node import files_with_keys
from lab.clusters.real_cluster import NAMESPACE, READY_S, RELEASE, VIP, RealCluster
from lab.clusters.removal import delete_crds
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import wait_until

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

        cluster.install()
        for name in cluster.nodes:
            cluster.wait_node_pod(name)
        assert cluster.holders(VIP) == []
        create_secret(cluster)
        cluster.wait_ready("intranet", address=VIP)


def uninstall_with_crds(cluster):
    cluster.helm("uninstall", RELEASE, "--namespace", NAMESPACE, "--wait")
    delete_crds(cluster)
    wait_until(lambda: not cluster.api.list("v1/Pod", NAMESPACE), READY_S, "the pods are gone", 0.5)


def served_while_installing_s(cluster):
    """Install the chart, and return for how long a node has had the address meanwhile."""
    times = []
    with ThreadPoolExecutor(1) as pool:
        installation = pool.submit(cluster.install)
        while not installation.done():
            if cluster.holders(VIP):
                times.append(time.monotonic())
            time.sleep(0.05)
        installation.result()
    assert cluster.holders(VIP) == []
    return times[-1] - times[0] + 0.05 if times else 0


def replace_pods(cluster, *options):
    """Delete the pods of all nodes, and check that the next ones find the same private keys."""

    def private_keys():
        return [node.run("sha256sum", "/var/lib/kubecarp/agent/private.key") for node in cluster.nodes.values()]

    before = private_keys()
    pods = {name: cluster.node_pod(name)["metadata"] for name in cluster.nodes}
    names = [pod["name"] for pod in pods.values()]
    cluster.plane.run("kubectl", "delete", "pod", "--namespace", NAMESPACE, *names, *options, timeout_s=READY_S)
    for name, pod in pods.items():
        cluster.wait_node_pod(name, other_than=pod["uid"])
    cluster.wait_ready("intranet", address=VIP)
    assert private_keys() == before


def test_only_an_uninstallation_deletes_the_keys_and_the_next_installation_revives_nothing(record_property):
    with contextlib.closing(RealCluster(packages=False)) as cluster:
        cluster.install()
        cluster.apply(carp_group("intranet", VIP))
        cluster.wait_ready("intranet", address=VIP)
        replace_pods(cluster, "--force")
        role = "rbac.authorization.k8s.io/v1/ClusterRole", f"kubecarp-agent.{NAMESPACE}"
        rules = [rule for rule in cluster.api.get(*role)["rules"] if rule["resources"] != ["daemonsets"]]
        cluster.api.patch(*role, {"rules": rules})
        replace_pods(cluster)

        node = next(iter(cluster.nodes.values()))
        assert len(files_with_keys(node)) == 2
        node.run("cp", "-a", "/var/lib/kubecarp", "/var/lib/before")
        uninstall_with_crds(cluster)
        assert [path for one in cluster.nodes.values() for path in files_with_keys(one)] == []
        assert served_while_installing_s(cluster) == 0

        # A node that was off during the uninstallation has kept its files.
        uninstall_with_crds(cluster)
        node.run("cp", "-a", "/var/lib/before/.", "/var/lib/kubecarp")
        served_s = served_while_installing_s(cluster)
        record_property("served from old files, s", served_s)
        print(f"served from old files for {served_s:.1f} s")
        assert served_s < 5
