"""What the pod of `helm test` says, with the rights of its account in a real API server."""

import sys
from pathlib import Path

import pytest
import yaml

from chart.extremes import ALL_ON, EXTREMES
from chart.helm import NAMESPACE, RELEASE, one_of
from chart.installation import GROUP, IN_FORCE_S, MONITORING, NODE, Installation
from chart.rendered import assert_least_privileges, containers
from lab.hosts.namespace import wait_until
from lab.kube.control_plane import LOCAL_SERVER, ControlPlane

pytestmark = pytest.mark.needs("netns", "kubernetes", "helm4")


@pytest.fixture
def installation(control_plane: ControlPlane, tmp_path: Path) -> Installation:
    return Installation(control_plane, tmp_path)


def check(installation: Installation, home: Path, wait_s: float = 0) -> str:
    """Runs what the pod of `helm test` runs, under its account; what it says."""
    plane = installation.plane
    hooks = yaml.safe_load_all(installation.helm.run("get", "hooks", RELEASE, "--namespace", NAMESPACE))
    rendered = [one for one in hooks if one["metadata"]["annotations"]["helm.sh/hook"] == "test"]
    for one in rendered:
        if one["kind"] != "Pod":
            plane.api.apply(one)
    pod = next(one for one in rendered if one["kind"] == "Pod")["spec"]
    container = pod["containers"][0]
    account = plane.credentials(home / "account", pod["serviceAccountName"], NAMESPACE)
    server = LOCAL_SERVER.removeprefix("https://").split(":")
    environment = {
        "ACCOUNT": account,
        "WAIT_S": wait_s,
        "KUBERNETES_SERVICE_HOST": server[0],
        "KUBERNETES_SERVICE_PORT": server[1],
    }
    words = [f"{name}={value}" for name, value in environment.items()]
    python, *rest = container["command"]
    assert python == "python"
    return plane.namespace.run("env", *words, sys.executable, *rest, *container["args"], check=False)


def set_daemonset(installation: Installation, wanted: int) -> None:
    status = {
        "desiredNumberScheduled": wanted,
        "currentNumberScheduled": 0,
        "numberMisscheduled": 0,
        "numberReady": 0,
        "observedGeneration": 1,
    }
    installation.plane.api.patch(
        "apps/v1/DaemonSet", "kubecarp-agent", {"status": status}, NAMESPACE, subresource="status"
    )


def set_running(installation: Installation, node: str) -> None:
    status = {"observedGeneration": 1, "sidecar": {"running": True, "version": "0.1.0"}}
    installation.plane.api.patch(NODE, node, {"status": status}, subresource="status")


def says(installation: Installation, home: Path, message: str) -> None:
    """What `helm test` says at last; at first the API server may still be busy with the new kinds."""
    wait_until(lambda: check(installation, home) == message + "\n", IN_FORCE_S, f"`helm test` says: {message}", 0.1)


def test_helm_test_passes_when_every_node_reports(installation: Installation, tmp_path: Path) -> None:
    installation.install()
    says(installation, tmp_path, "DaemonSet kubecarp-agent has not been looked at yet")
    set_daemonset(installation, 2)
    says(installation, tmp_path, "0 of 2 nodes report a running sidecar")
    for node in "ab":
        installation.agent(node)
    set_running(installation, "a")
    says(installation, tmp_path, "1 of 2 nodes report a running sidecar; silent: b")
    set_running(installation, "b")
    assert (
        check(installation, tmp_path, wait_s=15)
        == "the API server takes CarpGroups, and every node reports a running sidecar\n"
    )
    assert installation.plane.api.list(GROUP) == [], "it writes nothing"


@pytest.mark.acceptance
def test_helm_test_finds_crds_that_check_nothing(installation: Installation, tmp_path: Path) -> None:
    installation.install()
    api = installation.plane.api
    crd = "apiextensions.k8s.io/v1/CustomResourceDefinition", "carpgroups.kubecarp.io"
    versions = api.get(*crd)["spec"]["versions"]
    versions[0]["schema"] = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions[0].pop("selectableFields", None)
    # A PUT would conflict with the API server, which may still write the status.
    api.patch(*crd, {"spec": {"versions": versions}})
    says(
        installation,
        tmp_path,
        "the API server takes an address that is none (201 ): are the CRDs those of this version?",
    )


def test_helm_test_shows_the_error_of_the_api_server(installation: Installation, tmp_path: Path) -> None:
    installation.install({"crds": {"enabled": False}})
    says(installation, tmp_path, "the API server does not take a CarpGroup: 404 page not found")


@pytest.mark.parametrize("values", EXTREMES.values(), ids=EXTREMES)
def test_the_pod_has_no_privileges(installation, values):
    installation.plane.install(MONITORING)
    assert_least_privileges([one_of(installation.helm.render(values, "--dry-run=server"), "Pod")])


def test_the_pod_reaches_the_api_server_without_the_service_network(installation):
    installation.plane.install(MONITORING)
    objects = installation.helm.render(ALL_ON, "--dry-run=server")
    env = {one["name"]: one["value"] for one in containers(objects)["check"]["env"]}
    assert env == {"KUBERNETES_SERVICE_HOST": "api.example.com", "KUBERNETES_SERVICE_PORT": "7443"}
    assert one_of(objects, "Pod")["spec"]["dnsPolicy"] == "Default"
