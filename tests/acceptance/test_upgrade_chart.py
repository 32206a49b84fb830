"""`helm upgrade` from each released chart, with each way to pass values. The API server is real, and no pod runs."""

__all__ = ["api", "cluster_helm", "control_plane", "crds", "shared_control_plane"]

import pytest
import yaml

from chart.conftest import cluster_helm, crds
from chart.helm import NAMESPACE, RELEASE, HelmError, one_of
from chart.installation import (
    EXEC_CHECK,
    MONITORING,
    OLD_VALUES,
    assert_old_values_survive,
    install,
    metrics_ports,
    upgrade,
)
from chart.rendered import containers
from lab.fakes.manifests import carp_group
from lab.kube.kube_fixtures import api, control_plane, shared_control_plane
from lab.released import LAST_RELEASE, RELEASES, unpack

pytestmark = pytest.mark.needs("netns", "kubernetes")

PODS = {"nodeSelector": {"kubernetes.io/os": None, "edge": "yes"}, "tolerations": []}
SIDECAR = {"probePort": 9000, "resources": None}
MONITORED = {"prometheus": {"podMonitor": {"enabled": True}, "prometheusRule": {"enabled": True}}}
VALUES = {
    "211f64c": MONITORED | {"node": PODS | {"sidecar": SIDECAR}, "serviceAccounts": {"operator": "planner"}},
    "09c477a": MONITORED | {"agent": PODS, "sidecar": SIDECAR, "operator": {"serviceAccount": {"name": "planner"}}},
}
VALUES["0f87029"] = VALUES["09c477a"] | {"detour": {"clusterIPs": True, "resources": {"requests": {"memory": "32Mi"}}}}
VALUES = {release: VALUES.get(release, VALUES["0f87029"]) for release in RELEASES}
SECRETS_ROLE = "rbac.authorization.k8s.io/v1/Role", "kubecarp-node", NAMESPACE
RETIRED = {
    ("Role", "kubecarp-node"),
    ("RoleBinding", "kubecarp-node"),
    ("ValidatingAdmissionPolicy", f"kubecarp-old-fields.{NAMESPACE}"),
    ("ValidatingAdmissionPolicyBinding", f"kubecarp-old-fields.{NAMESPACE}"),
}
"""The only objects of earlier charts that an upgrade may delete."""


def installed(helm):
    return list(
        filter(None, yaml.load_all(helm.run("get", "manifest", RELEASE, "--namespace", NAMESPACE), yaml.CSafeLoader))
    )


def names(objects):
    return {(thing["kind"], thing["metadata"]["name"]) for thing in objects}


def settings(objects):
    daemonset = one_of(objects, "DaemonSet")["spec"]
    pod = daemonset["template"]["spec"]
    sidecar = containers(objects)["sidecar"]
    return (
        daemonset["selector"],
        pod["nodeSelector"],
        pod.get("tolerations"),
        sidecar["ports"],
        sidecar["resources"],
        metrics_ports(objects),
    )


def detour_settings(objects):
    """A later release may add flags."""
    found = containers(objects)
    return {*found["agent"]["args"], *found["detour"]["args"], found["detour"]["resources"]["requests"]["memory"]}


@pytest.mark.parametrize("way", ["--values", "--reuse-values", "--reset-then-reuse-values"])
@pytest.mark.parametrize("release", VALUES)
def test_two_upgrades_keep_names_ports_and_values(cluster_helm, control_plane, tmp_path, release, way):
    control_plane.install(MONITORING)
    install(cluster_helm, chart=unpack(release, tmp_path) / "charts/kubecarp", values=VALUES[release])
    before = installed(cluster_helm)
    for _ in range(2):
        if way == "--values":
            notes = upgrade(cluster_helm, values=VALUES[release])
        else:
            notes = upgrade(cluster_helm, way)
        after = installed(cluster_helm)
        assert names(before) - names(after) == names(before) & RETIRED
        assert settings(after) == settings(before)
        assert "--kube-proxy-port=10256" in containers(after)["agent"]["args"]
        assert ("node.sidecar.probePort is now sidecar.probePort" in notes) == (release == "211f64c")
        if "detour" in VALUES[release]:
            assert detour_settings(before) <= detour_settings(after)


@pytest.mark.parametrize("words", [(), ("--reuse-values",), ("--reset-then-reuse-values",)], ids=" ".join)
def test_stored_old_values_keep_the_daemonset_and_its_folder(cluster_helm, api, tmp_path, words):
    install(cluster_helm, chart=unpack(LAST_RELEASE, tmp_path) / "charts/kubecarp", values=OLD_VALUES)
    assert_old_values_survive(cluster_helm, api, *words)


def test_the_first_release_keeps_its_exec_checks_and_its_agents_lose_access_to_secrets(cluster_helm, api, tmp_path):
    install(cluster_helm, chart=unpack("211f64c", tmp_path) / "charts/kubecarp")
    assert api.find(*SECRETS_ROLE)
    api.create(carp_group("checked", healthChecks=[EXEC_CHECK]))
    before = installed(cluster_helm)
    with pytest.raises(HelmError, match=r"CarpGroups: checked\..*sidecar\.allowExecChecks=true"):
        upgrade(cluster_helm, "--reuse-values")
    assert installed(cluster_helm) == before

    upgrade(cluster_helm, "--reuse-values", "--set", "sidecar.allowExecChecks=true")
    assert "--allow-exec" in containers(installed(cluster_helm))["sidecar"]["args"]
    assert not api.find(*SECRETS_ROLE)
