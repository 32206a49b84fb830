"""Each version of Helm installs, upgrades and uninstalls the chart in a real API server.

Nobody runs the pods.
"""

import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from chart.extremes import ALL_OFF, ALL_ON, EXTREMES
from chart.helm import CHART, NAMESPACE, RELEASE, Helm, HelmError
from chart.installation import (
    MONITORING,
    install,
    upgrade,
)
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import wait_until
from lab.kube.control_plane import ControlPlane
from lab.kube.kube_client import ApiError, Json, KubeClient
from lab.kube.plugin import plugin
from lab.kube.services import carp_pool

pytestmark = pytest.mark.needs("netns", "kubernetes")

CRD = "apiextensions.k8s.io/v1/CustomResourceDefinition"
GROUP = "kubecarp.io/v1alpha1/CarpGroup"
LONG_ENOUGH_S = 30.0


@pytest.mark.parametrize("values", [pytest.param(values, id=name) for name, values in EXTREMES.items()])
def test_every_object_passes_the_real_validation(cluster_helm: Helm, control_plane: ControlPlane, values: Json) -> None:
    control_plane.install(MONITORING)
    control_plane.add_namespace(NAMESPACE)
    for thing in cluster_helm.render(values, "--dry-run=server"):
        thing["metadata"].setdefault("namespace", NAMESPACE)
        dry_run = {} if thing["kind"] == "ServiceAccount" else {"dryRun": "All"}  # no pod without its account
        try:
            control_plane.api.create(thing, fieldValidation="Strict", fieldManager="helm", **dry_run)
        except ApiError as error:
            pytest.fail(f"{thing['kind']} {thing['metadata']['name']}: {error}")


def test_install_upgrade_rollback_uninstall(cluster_helm: Helm, api: KubeClient) -> None:
    notes = install(cluster_helm)
    for command in (
        "kubectl apply -f",
        "kubectl get carp",
        f"helm -n {NAMESPACE} test {RELEASE}",
        "enforce=privileged",
    ):
        assert command in notes
    (pasted,) = (block for block in notes.split("\n\n") if "<<" in block)
    script = f"kubectl() {{ cat; }}\n{pasted}\necho '# the prompt is back'"
    applied = subprocess.run(["sh"], input=script, capture_output=True, text=True, timeout=10, check=True).stdout
    assert applied.endswith("\n# the prompt is back\n")
    assert yaml.safe_load(applied)["kind"] == "CarpPool"
    daemonset = "apps/v1/DaemonSet", "kubecarp-agent", NAMESPACE
    assert api.get(*daemonset)["metadata"]["generation"] == 1
    upgrade(cluster_helm)
    assert api.get(*daemonset)["metadata"]["generation"] == 1, "an upgrade that changes nothing restarts nothing"
    upgrade(cluster_helm, values={"sidecar": {"probePort": 9000}, "operator": {"replicas": 3}})
    assert api.get(*daemonset)["metadata"]["generation"] == 2
    cluster_helm.run("rollback", RELEASE, "1", "--namespace", NAMESPACE)
    assert api.get("apps/v1/Deployment", "kubecarp-operator", NAMESPACE)["spec"]["replicas"] == 2
    cluster_helm.run("uninstall", RELEASE, "--namespace", NAMESPACE)
    assert api.find(*daemonset) is None


@pytest.mark.acceptance
@pytest.mark.needs("helm4")
def test_the_plugin_finds_an_installation_whose_image_is_missing(
    control_plane: ControlPlane, api: KubeClient, tmp_path: Path
) -> None:
    """No controller and no kubelet runs, so the test writes what they would."""
    install(Helm("helm4", tmp_path, control_plane), release="vip", namespace="balancer")
    control_plane.add_namespace("balancer")
    daemonset = "apps/v1/DaemonSet", "vip-kubecarp-agent"
    numbers = {"desiredNumberScheduled": 1, "currentNumberScheduled": 1}
    template = api.patch(*daemonset, {"status": numbers}, "balancer", subresource="status")["spec"]["template"]
    control_plane.add_pod("agent", "balancer", "a")
    api.patch("v1/Pod", "agent", {"metadata": {"labels": template["metadata"]["labels"]}}, "balancer")
    waiting = {"name": "sidecar", "image": "kubecarp:missing", "state": {"waiting": {"reason": "ImagePullBackOff"}}}
    api.patch("v1/Pod", "agent", {"status": {"containerStatuses": [waiting]}}, "balancer", subresource="status")
    api.create(carp_pool())
    said = " ".join(control_plane.namespace.run(*plugin(control_plane._local_admin, "status")).split())
    assert said.startswith("no CarpGroups; pods of kubecarp do not start; pool lan needs attention")
    assert "vip-kubecarp-agent a cannot pull the image kubecarp:missing" in said


@pytest.mark.acceptance
def test_every_switch_can_be_turned_in_one_upgrade(cluster_helm: Helm, control_plane: ControlPlane) -> None:
    control_plane.install(MONITORING)
    install(cluster_helm, values=ALL_ON | {"fullnameOverride": "", "nameOverride": ""})
    off = ALL_OFF | {"crds": {"enabled": True}}
    upgrade(cluster_helm, values=off)
    upgrade(cluster_helm, values=ALL_ON | {"fullnameOverride": "", "nameOverride": ""})
    assert control_plane.api.find("networking.k8s.io/v1/NetworkPolicy", "kubecarp-operator", NAMESPACE)


def test_groups_outlive_the_release_and_the_next_one_takes_them_over(cluster_helm: Helm, api: KubeClient) -> None:
    install(cluster_helm)
    uid = api.create(carp_group("intranet"))["metadata"]["uid"]
    cluster_helm.run("uninstall", RELEASE, "--namespace", NAMESPACE)
    assert api.get(GROUP, "intranet")["metadata"]["uid"] == uid
    install(cluster_helm)
    assert api.get(GROUP, "intranet")["metadata"]["uid"] == uid
    cluster_helm.run("uninstall", RELEASE, "--namespace", NAMESPACE)
    install(cluster_helm, "--take-ownership", release="other", namespace="elsewhere")
    assert api.get(CRD, "carpgroups.kubecarp.io")["metadata"]["annotations"]["meta.helm.sh/release-name"] == "other"


@pytest.mark.acceptance
def test_crds_that_are_not_kept_go_with_the_release(cluster_helm: Helm, api: KubeClient) -> None:
    install(cluster_helm, values={"crds": {"keep": False}})
    cluster_helm.run("uninstall", RELEASE, "--namespace", NAMESPACE)
    api.wait_gone(CRD, "carpgroups.kubecarp.io")


def test_an_upgrade_brings_the_newer_crds(cluster_helm: Helm, api: KubeClient, tmp_path: Path) -> None:
    older = tmp_path / "older"
    shutil.copytree(CHART, older)
    file = older / "files" / "crds" / "carpgroups.yaml"
    file.write_text(file.read_text().replace("description: Virtual host ID\n", "description: What it was before\n", 1))

    def column() -> str:
        columns = api.get(CRD, "carpgroups.kubecarp.io")["spec"]["versions"][0]["additionalPrinterColumns"]
        description: str = columns[0]["description"]
        return description

    install(cluster_helm, chart=older)
    assert column() == "What it was before"
    upgrade(cluster_helm)
    assert column() == "Virtual host ID"


def test_a_second_release_is_refused_with_a_message(cluster_helm: Helm, api: KubeClient) -> None:
    install(cluster_helm)
    with pytest.raises(
        HelmError, match="runs in this cluster already, as release kubecarp in namespace kubecarp-system"
    ):
        install(cluster_helm, "--take-ownership", release="second", namespace="elsewhere")
    assert api.get(CRD, "carpgroups.kubecarp.io")["metadata"]["annotations"]["meta.helm.sh/release-name"] == RELEASE


@pytest.mark.acceptance
@pytest.mark.needs("helm3", "helm4")
def test_helm_4_goes_on_with_what_helm_3_installed(control_plane: ControlPlane, tmp_path: Path) -> None:
    third, fourth = (Helm(name, tmp_path, control_plane) for name in ("helm3", "helm4"))
    install(third)
    upgrade(fourth, values={"operator": {"replicas": 4}})
    api = control_plane.api
    assert api.get("apps/v1/Deployment", "kubecarp-operator", NAMESPACE)["spec"]["replicas"] == 4
    upgrade(fourth, "--server-side=true", "--force-conflicts", values={"operator": {"replicas": 3}})
    assert api.get("apps/v1/Deployment", "kubecarp-operator", NAMESPACE)["spec"]["replicas"] == 3
    fourth.run("uninstall", RELEASE, "--namespace", NAMESPACE)


@pytest.mark.acceptance
def test_installing_into_a_labelled_namespace_gives_no_warning(cluster_helm: Helm, control_plane: ControlPlane) -> None:
    control_plane.add_namespace(NAMESPACE)
    labels: dict[str, Any] = {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "privileged"}}}
    control_plane.api.patch("v1/Namespace", NAMESPACE, labels)
    try:
        assert "Pod Security" not in install(cluster_helm)
    finally:
        labels["metadata"]["labels"]["pod-security.kubernetes.io/enforce"] = None
        control_plane.api.patch("v1/Namespace", NAMESPACE, labels)


@pytest.mark.acceptance
def test_the_notes_advise_marks_only_with_cilium_and_a_pool_only_at_first(cluster_helm: Helm, api: KubeClient) -> None:
    def notes(*words: str) -> str:
        return cluster_helm.run("upgrade", RELEASE, str(CHART), "--namespace", NAMESPACE, *words)

    assert "Cilium" not in install(cluster_helm)
    schema = {"openAPIV3Schema": {"type": "object"}}
    api.create(
        {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": "ciliumnodes.cilium.io"},
            "spec": {
                "group": "cilium.io",
                "scope": "Cluster",
                "names": {"plural": "ciliumnodes", "kind": "CiliumNode"},
                "versions": [{"name": "v2", "served": True, "storage": True, "schema": schema}],
            },
        }
    )
    try:
        wait_until(lambda: api.knows("cilium.io/v2/CiliumNode"), 30, "the API server knows Cilium", 0.1)
        upgraded = notes()
        assert upgraded.index("externalTrafficPolicy: Local") < upgraded.index("--set detour.markPods=true")
        assert "192.0.2." not in upgraded
        with_tag = notes("--set", "image.tag=older", "--dry-run=server").partition("NOTES:")[2]
        assert ":older starts on the nodes" in with_tag
        with_marks = notes("--set", "detour.markPods=true", "--dry-run=server").partition("NOTES:")[2]
        assert "markPods" not in with_marks
        assert "A failover takes about 3 s" in with_marks
    finally:
        api.delete("apiextensions.k8s.io/v1/CustomResourceDefinition", "ciliumnodes.cilium.io")
