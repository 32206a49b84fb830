"""The control plane that the tests share has the expected version, and each test finds it empty."""

import os

import pytest

from lab.kube.control_plane import ControlPlane
from lab.kube.kube_client import KubeClient
from tools import programs

pytestmark = pytest.mark.needs("netns", "kubernetes")


def test_the_server_has_the_version_that_the_lab_names(api: KubeClient) -> None:
    said = api.request("GET", "/version")
    assert (
        said["gitVersion"].partition("-")[0] == programs.version("kube-apiserver") or "KUBEBUILDER_ASSETS" in os.environ
    )
    assert (int(said["major"]), int(said["minor"])) >= (1, 31)


def test_nothing_of_a_test_is_left_for_the_next(control_plane: ControlPlane, api: KubeClient) -> None:
    control_plane.add_namespace("elsewhere")
    control_plane.add_pod("held", "elsewhere", "a", "somebody")
    api.patch("v1/Pod", "held", {"metadata": {"finalizers": ["test.kubecarp.io/held"]}}, "elsewhere")
    control_plane.reset()
    assert not api.list("v1/Pod")
    assert [one["metadata"]["name"] for one in api.list("v1/ServiceAccount", "elsewhere")] == ["default"]
    assert api.find("apiextensions.k8s.io/v1/CustomResourceDefinition", "carpgroups.kubecarp.io")
