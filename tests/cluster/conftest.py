"""Fixtures of the cluster layer: one real cluster for all its tests. Before each of them every node has power."""

__all__ = ["control_planes"]

import contextlib
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster.control_plane_address import API_ADDRESS, control_planes
from lab.clusters.pod_network import PodNetwork, WithPolicies
from lab.clusters.real_cluster import NAMESPACE, VIP, RealCluster
from lab.fakes.manifests import carp_group
from lab.kube.services import POOL, SERVICE, carp_pool
from lab.traffic.web_server import wait_web_servers, web_server
from tools.programs import find
from tools.release import Release, write_release


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Run those files last that remove the installation that the other tests share."""
    last = {Path(__file__).with_name(name) for name in ("test_install.py", "test_values.py")}
    items.sort(key=lambda item: item.path in last)


@pytest.fixture(scope="session")
def shared_cluster(request: pytest.FixtureRequest) -> Iterator[RealCluster]:
    """Started by the first test that asks. Tests use ``cluster`` or ``kubecarp``.

    kube-router has to be built from source, so it runs only if a selected test needs it and it exists.
    """
    needs = {what for item in request.session.items for mark in item.iter_markers("needs") for what in mark.args}
    network = WithPolicies() if "kube-router" in needs and find("kube-router") else PodNetwork()
    names = [API_ADDRESS, "10.77.0.1", "10.77.0.2", "10.77.0.3"]
    with contextlib.closing(RealCluster(names=names, packages=False, network=network)) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def release(tmp_path_factory: pytest.TempPathFactory) -> Release:
    """Every file of `make release`, including the packages that a cluster does not need.

    The plugin is built only for the Python that runs the tests, because each further version costs a run of pip.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("tools.packages.PYTHONS", (f"{sys.version_info.major}.{sys.version_info.minor}",))
        return write_release(tmp_path_factory.mktemp("release"))


@pytest.fixture
def cluster(shared_cluster: RealCluster) -> RealCluster:
    """Three nodes, all Ready; what is installed in them is as the last test left it."""
    shared_cluster.repair()
    return shared_cluster


@pytest.fixture
def installed(cluster: RealCluster) -> RealCluster:
    """The chart with the values that the last test left, and one group, intranet, that is Ready with three members.

    On the nodes as well as in the API, where a node that has just got its power back is called ready from before.
    """
    if not cluster.api.find("apps/v1/DaemonSet", "kubecarp-agent", NAMESPACE):
        cluster.install()
    cluster.apply(carp_group("intranet", VIP))
    cluster.wait_ready("intranet", address=VIP)
    return cluster


@pytest.fixture
def kubecarp(installed: RealCluster) -> RealCluster:
    """The same with the chart at its defaults."""
    if not installed.has_default_installation:
        installed.install()
        installed.wait_ready("intranet", address=VIP)
    return installed


@pytest.fixture
def web(kubecarp: RealCluster) -> Iterator[RealCluster]:
    """A web server on each node, and a pool."""
    kubecarp.apply(carp_pool("lan", "10.77.0.101-10.77.0.199", "10.77.0.201-10.77.0.220"), web_server())
    wait_web_servers(kubecarp)
    yield kubecarp
    for one in kubecarp.api.list(SERVICE, "default"):
        if one["spec"]["type"] == "LoadBalancer":
            kubecarp.api.delete(SERVICE, one["metadata"]["name"], "default")
    kubecarp.api.delete("apps/v1/DaemonSet", "web", "default")
    kubecarp.api.delete(POOL, "lan")
