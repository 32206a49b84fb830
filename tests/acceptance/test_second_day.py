"""A user installs by the README, follows the guides that edit something, upgrades and rolls back."""

import contextlib
import json
import re
import shlex

import pytest

from lab.clusters.image import released_image
from lab.clusters.real_cluster import NAMESPACE, READY_S, RELEASE, VIP, RealCluster
from lab.clusters.removal import delete_crds
from lab.documentation import ROOT
from lab.hosts.namespace import LabError, wait_until
from lab.kube.groups import GROUP
from lab.kube.services import POOL, SERVICE, assigned
from lab.released import LAST_RELEASE, unpack
from lab.traffic.web_server import ask, wait_web_servers, web_server, web_service

pytestmark = [
    pytest.mark.acceptance,
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "helm4", "containerd", "buildah"),
    pytest.mark.timeout(900),
]

RANGE, LATER = "10.77.0.101-10.77.0.109", "10.77.0.110-10.77.0.119"
ADDED, IN_ADDED = "10.77.0.170-10.77.0.179", "10.77.0.175"
PAGES = "\n".join(path.read_text() for path in sorted((ROOT / "docs").rglob("*.md")))
EDITS = re.findall(r"^kubectl patch carp(?:pool lan| ingress) .*", PAGES, re.MULTILINE)
SETTINGS = re.findall(r"^helm upgrade kubecarp .*(--set \S+)", PAGES, re.MULTILINE)
README_POOL = re.search(r"--set 'pools\S+'", (ROOT / "README.md").read_text())[0]
POOL_OPTION = shlex.split(README_POOL.replace("192.0.2.200-192.0.2.209", RANGE))
GROUP_OPTION = [f"--set=groups.ingress.addresses={{{VIP}}}"]
LATER_OPTION = [f"--set=pools.lan.addresses={{{RANGE},{LATER}}}"]


@pytest.fixture(scope="module")
def old_tree(tmp_path_factory):
    return unpack(LAST_RELEASE, tmp_path_factory.mktemp("release"))


@pytest.fixture(scope="module")
def shared_cluster(old_tree):
    with contextlib.closing(RealCluster(images=[released_image(old_tree)], packages=False)) as cluster:
        cluster.apply(web_server())
        yield cluster


@pytest.fixture
def cluster(shared_cluster):
    shared_cluster.repair()
    wait_web_servers(shared_cluster)
    yield shared_cluster
    shared_cluster.api.delete(SERVICE, "mail", "default", missing_ok=True)
    if not shared_cluster.helm("list", "-q", "-n", NAMESPACE):
        WithTemplate(shared_cluster, "").remove()
    shared_cluster.helm("uninstall", RELEASE, "--namespace", NAMESPACE, "--ignore-not-found", "--wait")
    delete_crds(shared_cluster)
    wait_until(lambda: not shared_cluster.holders(IN_ADDED), READY_S, "the addresses are gone", 0.3)


class WithHelm:
    def __init__(self, cluster, program):
        self._cluster, self._program = cluster, program

    def _run(self, *words):
        self._cluster.plane.run(self._program, *words, "--namespace", NAMESPACE, "--wait", timeout_s=300)

    def change(self, *options):
        chart = str(self._cluster.release.chart)
        self._run("upgrade", "--install", "--create-namespace", "--reset-then-reuse-values", RELEASE, chart, *options)

    def roll_back(self):
        self._run("rollback", RELEASE)

    def remove(self):
        self._run("uninstall", RELEASE)


class WithTemplate:
    def __init__(self, cluster, _name):
        self._cluster, self._changes = cluster, []
        cluster.plane.add_namespace(NAMESPACE)

    def _kubectl(self, verb, **options):
        words = [word for change in self._changes for word in change]
        chart = str(self._cluster.release.chart)
        manifest = self._cluster.helm("template", RELEASE, chart, "--namespace", NAMESPACE, "--skip-tests", *words)
        self._cluster.plane.run("kubectl", verb, "-f", "-", stdin=manifest, timeout_s=READY_S, **options)

    def change(self, *options):
        self._changes.append(options)
        self._kubectl("apply")
        for workload in "deployment/kubecarp-operator", "daemonset/kubecarp-agent":
            self._cluster.plane.run("kubectl", "-n", NAMESPACE, "rollout", "status", workload, timeout_s=300)

    def roll_back(self):
        self._changes.pop()
        self._kubectl("apply")

    def remove(self):
        self._kubectl("delete", check=False)


def specs(cluster):
    return cluster.api.get(POOL, "lan")["spec"], cluster.api.get(GROUP, "ingress")["spec"]


def add_address(cluster, kind, name, address):
    patch = json.dumps([{"op": "add", "path": "/spec/addresses/-", "value": address}])
    cluster.plane.run("kubectl", "patch", kind, name, "--type=json", "--patch", patch)


def serve_from_added_range(cluster):
    """Create the Service again, because one that exists keeps its address without the range."""
    cluster.api.delete(SERVICE, "mail", "default", missing_ok=True)
    cluster.apply(web_service("mail", annotations={"kubecarp.io/addresses": IN_ADDED}))
    assert assigned(cluster.api, "mail") == [IN_ADDED]
    wait_until(lambda: ask(cluster, IN_ADDED) in cluster.nodes, READY_S, "the Service answers", 0.2)


def wait_later_range(cluster, is_there=True):
    cluster.api.wait(POOL, "lan", lambda one: (LATER in one["spec"]["addresses"]) == is_there, "follows the values")


@pytest.mark.parametrize(
    "tool, name",
    [
        pytest.param(WithHelm, "helm3", marks=pytest.mark.needs("helm3")),
        (WithHelm, "helm4"),
        (WithTemplate, "template"),
    ],
)
def test_nothing_that_the_user_has_set_is_lost(cluster, tool, name):
    user = tool(cluster, name)
    user.change(*POOL_OPTION, *GROUP_OPTION)
    assert len(EDITS) >= 5
    assert len(SETTINGS) >= 2
    for command in EDITS:
        cluster.plane.run(*shlex.split(command))
    add_address(cluster, "carppool", "lan", ADDED)
    add_address(cluster, "carpgroup", "ingress", "10.77.0.51")
    edited = specs(cluster)

    user.change(*shlex.split(" ".join(SETTINGS)))
    assert specs(cluster) == edited
    user.change(*LATER_OPTION)
    wait_later_range(cluster)
    assert specs(cluster) == (edited[0] | {"addresses": [RANGE, LATER, *edited[0]["addresses"][1:]]}, edited[1])
    user.roll_back()
    wait_later_range(cluster, is_there=False)
    serve_from_added_range(cluster)
    cluster.wait_ready("ingress", address="10.77.0.51")
    assert "--detour-cluster-ips" in cluster.plane.run("kubectl", "-n", NAMESPACE, "get", "daemonset", "-o=yaml")
    user.remove()
    assert specs(cluster) == edited


def test_the_values_take_effect_while_a_node_is_off(cluster):
    WithHelm(cluster, "helm4").change(*POOL_OPTION)
    cluster["node-3"].power_off()
    cluster.api.wait(
        "apps/v1/DaemonSet",
        "kubecarp-agent",
        lambda one: one["status"]["numberReady"] == 2,
        "lacks a pod",
        namespace=NAMESPACE,
        timeout_s=120,
    )
    words = "upgrade", RELEASE, str(cluster.release.chart), "-n", NAMESPACE, "--wait", "--timeout=10s"
    with pytest.raises(LabError):  # Helm waits for the pod on that node.
        cluster.helm(*words, *LATER_OPTION)
    wait_later_range(cluster)
    cluster.repair()


def test_the_last_release_keeps_its_pool_and_an_added_range_in_the_upgrade_and_the_rollback(cluster, old_tree):
    values = {"pools": {"lan": {"addresses": [RANGE]}}}
    cluster.install(values, chart=old_tree / "charts/kubecarp")
    add_address(cluster, "carppool", "lan", ADDED)
    cluster.install(values)
    cluster.api.wait(
        POOL, "lan", lambda one: "kubecarp.io/applied-values" in one["metadata"]["annotations"], "is adopted"
    )
    assert cluster.api.get(POOL, "lan")["spec"]["addresses"] == [RANGE, ADDED]
    serve_from_added_range(cluster)

    rollback = "rollback", RELEASE, "1", "--namespace", NAMESPACE, "--wait"
    with pytest.raises(LabError, match=f"The Helm values lack {ADDED}"):
        cluster.helm(*rollback, timeout_s=300)
    cluster.helm(*rollback, "--no-hooks", timeout_s=300)
    assert cluster.api.get(POOL, "lan")["spec"]["addresses"] == [RANGE, ADDED]
    serve_from_added_range(cluster)
