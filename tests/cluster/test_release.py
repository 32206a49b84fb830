"""The manifest and the checksums of `make release`. The other tests of this layer install its image and chart."""

import subprocess

import pytest

from lab.clusters.real_cluster import NAMESPACE, READY_S, RELEASE, VIP, RealCluster
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import wait_until

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "helm4", "containerd", "buildah"),
    pytest.mark.timeout(600),
]

DELETE_S = 120
"""Pods have 30 s to stop, and the namespace ends after them."""
CRD = "apiextensions.k8s.io/v1/CustomResourceDefinition"


@pytest.mark.acceptance
def test_the_manifest_installs_without_helm(cluster: RealCluster) -> None:
    """It can be applied again. `kubectl delete` then removes everything, the groups too."""
    cluster.helm("uninstall", RELEASE, "--namespace", NAMESPACE, "--ignore-not-found", "--wait", "--timeout", "120s")
    manifest = str(cluster.release.manifest)
    delete = ["kubectl", "delete", "--ignore-not-found", "-f", manifest]
    cluster.plane.run(*delete, timeout_s=DELETE_S)

    for _ in range(2):
        cluster.plane.run("kubectl", "apply", "-f", manifest, timeout_s=READY_S)  # The pods start meanwhile.
    daemons = cluster.api.get("apps/v1/DaemonSet", "kubecarp-agent", NAMESPACE)
    assert daemons["metadata"]["generation"] == 1, "the second time restarts no pod"
    cluster.wait_agents()
    cluster.apply(carp_group("intranet", VIP))
    cluster.wait_ready("intranet", address=VIP)
    with cluster.prober() as prober:
        prober.wait_answering()

    cluster.plane.run(*delete, timeout_s=DELETE_S)
    wait_until(lambda: cluster.holders(VIP) == [], 30, "no node has the address any more", 0.1)
    assert not [crd["metadata"]["name"] for crd in cluster.api.list(CRD) if crd["spec"]["group"] == "kubecarp.io"]


def test_the_api_server_accepts_the_manifest(kubecarp: RealCluster) -> None:
    options = ["--server-side", "--force-conflicts", "--dry-run=server"]
    said = kubecarp.plane.run("kubectl", "apply", *options, "-f", str(kubecarp.release.manifest), timeout_s=READY_S)
    assert "daemonset.apps/kubecarp-agent" in said


@pytest.mark.acceptance
@pytest.mark.needs("rpmbuild")
def test_every_file_has_its_checksum(release) -> None:
    folder = release.folder
    subprocess.run(["sha256sum", "--check", "--strict", "SHA256SUMS"], cwd=folder, check=True, timeout=60)
    listed = {line.split()[1] for line in (folder / "SHA256SUMS").read_text().splitlines()}
    assert listed == {path.name for path in folder.iterdir()} - {"SHA256SUMS"}
