"""Install, test, upgrade, roll back and uninstall with Helm, using the image and chart that users get."""

import json
import shutil
from pathlib import Path

import pytest

from lab.clusters.alarms import no_alarms
from lab.clusters.node import files_with_keys
from lab.clusters.real_cluster import CHART, NAMESPACE, RELEASE, VIP, RealCluster
from lab.clusters.survival import wait_detours
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import wait_until
from lab.kube.groups import GROUP
from lab.kube.kube_client import Json
from lab.kube.services import SERVICE, assigned, carp_pool
from lab.traffic.web_server import web_service

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "helm4", "containerd", "buildah", "promtool"),
    pytest.mark.timeout(600),
]

CALM_ADDRESS = "10.77.0.99"
"""Belongs to a group whose interval is so long that a busy machine causes no failover."""
PROFILE = {"type": "Localhost", "localhostProfile": "kubecarp/sidecar.json"}
WORKLOADS = ("apps/v1/DaemonSet", "apps/v1/Deployment", "v1/Pod", "v1/ServiceAccount", "v1/Secret", "v1/ConfigMap")
CLUSTER_KINDS = (
    "rbac.authorization.k8s.io/v1/ClusterRole", "rbac.authorization.k8s.io/v1/ClusterRoleBinding",
    "admissionregistration.k8s.io/v1/ValidatingAdmissionPolicy",
    "admissionregistration.k8s.io/v1/ValidatingAdmissionPolicyBinding",
    "apiextensions.k8s.io/v1/CustomResourceDefinition", "scheduling.k8s.io/v1/PriorityClass",
)  # fmt: skip


def test_the_test_of_the_chart_passes(kubecarp: RealCluster) -> None:
    said = kubecarp.helm("test", RELEASE, "--namespace", NAMESPACE, "--timeout", "120s")
    assert "Phase:          Succeeded" in said


@pytest.mark.parametrize(
    "rollback", [pytest.param(True, marks=pytest.mark.acceptance), False], ids=["and its rollback", "alone"]
)
def test_an_upgrade_causes_no_outage(kubecarp: RealCluster, tmp_path: Path, rollback: bool) -> None:
    """An upgrade replaces every pod of the DaemonSet and of the operator, one node after the other.

    Meanwhile the sidecars run under their own seccomp profile, as the security page says how.
    """
    for node in kubecarp.nodes.values():
        node.run(
            "install",
            "-D",
            "-m",
            "644",
            str(CHART / "files/seccomp-sidecar.json"),
            "/var/lib/kubelet/seccomp/kubecarp/sidecar.json",
        )
    changed = tmp_path / "kubecarp"
    shutil.copytree(CHART, changed)
    chart = changed / "Chart.yaml"
    chart.write_text(chart.read_text().replace("version: 0.", "version: 1.", 1))
    pods = {name: kubecarp.node_pod(name)["metadata"]["uid"] for name in kubecarp.nodes}
    kubecarp.apply(carp_group("calm", CALM_ADDRESS, advertisementInterval="1s"))
    kubecarp.wait_ready("calm", address=CALM_ADDRESS)
    with no_alarms(kubecarp), kubecarp.prober(CALM_ADDRESS) as prober:
        prober.wait_answering()
        kubecarp.install({"sidecar": {"seccompProfile": PROFILE}, "operator": {"logLevel": "debug"}}, changed)
        for name, uid in pods.items():
            kubecarp.wait_node_pod(name, other_than=uid)
        kubecarp.wait_ready("calm", address=CALM_ADDRESS)
        if rollback:
            kubecarp.helm("rollback", RELEASE, "--namespace", NAMESPACE, "--wait", "--timeout", "150s")
            kubecarp.wait_ready("calm", address=CALM_ADDRESS)
        result = prober.stop()
    kubecarp.api.delete(GROUP, "calm")
    handovers = len(result.ttls) - 1  # Each may lose the one probe that is on its way.
    assert result.unanswered <= handovers, [result.outages, [kubecarp.lab.host_by_ttl(ttl) for ttl in result.ttls]]
    history = json.loads(kubecarp.helm("history", RELEASE, "--namespace", NAMESPACE, "--output", "json"))
    assert history[-1]["chart"].startswith("kubecarp-0." if rollback else "kubecarp-1.")


def test_uninstalling_leaves_nothing_behind(installed: RealCluster) -> None:
    """The addresses go first, the CRDs stay with the groups, as the values say; without them nothing stays at all."""
    hosts = [node.host for node in installed.nodes.values()]
    installed.apply(carp_pool("lan", "10.77.0.101-10.77.0.199"), web_service("web"))
    wait_detours(installed, *assigned(installed.api))
    installed.helm("uninstall", RELEASE, "--namespace", NAMESPACE, "--wait", "--timeout", "120s")
    wait_until(lambda: installed.holders(VIP) == [], 30, "no node has the address any more", 0.1)
    wait_until(
        lambda: not any("kubecarp" in host.namespace.run("nft", "list tables") for host in hosts),
        60,
        "no rule is left",
        0.2,
    )
    installed.api.delete(SERVICE, "web", "default")
    for host in hosts:
        assert not [
            link["ifname"]
            for link in host.namespace.ip_json("link")
            if link.get("linkinfo", {}).get("info_kind") == "macvlan"
        ]
    assert {one["metadata"]["name"] for one in installed.api.list(GROUP)} == {"intranet", "lan-1"}, (
        "crds.keep: the user's objects stay"
    )
    for crd in ("carpgroups.kubecarp.io", "carpnodes.kubecarp.io", "carppools.kubecarp.io"):
        installed.api.delete("apiextensions.k8s.io/v1/CustomResourceDefinition", crd)
        installed.api.wait_gone("apiextensions.k8s.io/v1/CustomResourceDefinition", crd)
    wait_until(lambda: not _left(installed), 60, "nothing of kubecarp is in the API", 0.2)
    assert [path for node in installed.nodes.values() for path in files_with_keys(node)] == []


def _left(cluster: RealCluster) -> list[str]:
    """Names of what bears the name of the release."""
    found: list[Json] = [one for kind in CLUSTER_KINDS for one in cluster.api.list(kind)]
    found += [one for kind in WORKLOADS for one in cluster.api.list(kind, NAMESPACE)]
    return [one["metadata"]["name"] for one in found if "kubecarp" in one["metadata"]["name"]]
