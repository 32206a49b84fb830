"""A pool in the Helm values gives a Service its address, in a cluster that has never seen kubecarp."""

import json

import pytest

from lab.clusters.real_cluster import NAMESPACE, READY_S, RELEASE, VIP, RealCluster
from lab.clusters.removal import delete_crds
from lab.clusters.survival import kubectl_carp
from lab.hosts.namespace import wait_until
from lab.kube.groups import GROUP
from lab.kube.services import POOL, SERVICE, assigned, service
from lab.released import unpack
from lab.traffic.web_server import ask, wait_web_servers, web_server, web_service

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "helm4", "containerd", "buildah"),
    pytest.mark.timeout(600),
]

RUNNING = "app.kubernetes.io/component in (agent,operator)"
ADDRESS, OTHER_ADDRESS = "10.77.0.101", "10.77.0.102"
ADDED = "10.77.0.170-10.77.0.179"
SHARED = {"kubecarp.io/share": "web"}


def remove_kubecarp(cluster: RealCluster) -> None:
    cluster.helm("uninstall", RELEASE, "--namespace", NAMESPACE, "--ignore-not-found", "--wait")
    delete_crds(cluster)
    wait_until(lambda: not cluster.api.list("v1/Pod", NAMESPACE, labelSelector=RUNNING), READY_S, "its pods are gone")


def add_range(cluster):
    patch = json.dumps([{"op": "add", "path": "/spec/addresses/-", "value": ADDED}])
    cluster.plane.run("kubectl", "patch", "carppool", "lan", "--type=json", "--patch", patch)


def wait_addresses(cluster, *addresses):
    cluster.api.wait(POOL, "lan", lambda one: one["spec"]["addresses"] == list(addresses), f"has {addresses}")


@pytest.fixture
def empty(cluster):
    remove_kubecarp(cluster)
    cluster.apply(web_server(), web_service("web", annotations=SHARED))
    wait_web_servers(cluster)
    yield cluster
    cluster.api.delete(SERVICE, "web", "default")
    cluster.api.delete("apps/v1/DaemonSet", "web", "default")
    remove_kubecarp(cluster)


@pytest.mark.parametrize(
    "program", [pytest.param("helm3", marks=[pytest.mark.needs("helm3"), pytest.mark.acceptance]), "helm4"]
)
def test_a_pool_in_the_values_gives_a_service_its_address(empty, program):
    def helm(*words):
        return empty.plane.run(program, *words, "--namespace", NAMESPACE, timeout_s=240)

    chart = str(empty.release.chart)
    entries = f"--set=pools.lan.addresses={{{ADDRESS}}}", f"--set-json=groups.intranet.addresses={json.dumps([VIP])}"
    # Helm waits until a Service of the release has its address.
    own_service = f"--set-json=extraObjects={json.dumps([service('own', annotations=SHARED, ports=[{'port': 81}])])}"
    helm("install", RELEASE, chart, "--create-namespace", "--wait", *entries, own_service)
    uid = empty.api.get(POOL, "lan")["metadata"]["uid"]
    assert assigned(empty.api) == [ADDRESS]
    wait_until(lambda: ask(empty, ADDRESS) in empty.nodes, READY_S, "the Service answers", 0.2)
    empty.wait_ready("intranet", address=VIP)

    add_range(empty)
    helm("upgrade", RELEASE, chart, "--reset-then-reuse-values", f"--set=pools.lan.addresses={{{OTHER_ADDRESS}}}")
    wait_addresses(empty, OTHER_ADDRESS, ADDED)
    helm("rollback", RELEASE)
    wait_addresses(empty, ADDRESS, ADDED)
    helm("uninstall", RELEASE)
    pool = empty.api.get(POOL, "lan")
    assert (pool["metadata"]["uid"], pool["spec"]["addresses"]) == (uid, [ADDRESS, ADDED])
    assert empty.api.find(GROUP, "intranet")


@pytest.mark.acceptance
def test_an_upgrade_from_the_chart_without_these_values_and_a_renumbering(empty, tmp_path):
    def upgrade(address):
        words = "upgrade", RELEASE, str(empty.release.chart), "--namespace", NAMESPACE, "--reuse-values"
        empty.helm(*words, values={"pools": {"lan": {"addresses": [address]}}})

    empty.install(chart=unpack("8b754a6d", tmp_path) / "charts/kubecarp")
    upgrade(ADDRESS)
    assert assigned(empty.api) == [ADDRESS]

    upgrade("fd77:::1")
    refusal = "the Helm values of CarpPool lan are not applied"
    wait_until(lambda: refusal in kubectl_carp(empty, "status"), READY_S, "the status says why", 1)

    upgrade(OTHER_ADDRESS)
    wait_until(lambda: refusal not in kubectl_carp(empty, "status"), READY_S, "the values are applied", 1)
    assert "1 Service is outside its pool" in kubectl_carp(empty, "status")
    assert "1 Service is outside the pool" in kubectl_carp(empty, "describe", "lan")
    result = f"default/web: {OTHER_ADDRESS} (was {ADDRESS})"
    assert kubectl_carp(empty, "reassign", "--all", "--dry-run") == f"{result} (dry run)\n"
    assert assigned(empty.api) == [ADDRESS]
    assert kubectl_carp(empty, "reassign", "--all", "--timeout", "60s") == f"{result}\n"

    empty.helm("rollback", RELEASE, "1", "--namespace", NAMESPACE)
    assert empty.api.get(POOL, "lan")["spec"]["addresses"] == [OTHER_ADDRESS]


@pytest.mark.acceptance
def test_one_kubectl_apply_of_the_rendered_chart_creates_the_pool(empty):
    values = {"pools": {"lan": {"addresses": [ADDRESS]}}}
    manifest = empty.helm("template", RELEASE, str(empty.release.chart), "--namespace", NAMESPACE, values=values)
    empty.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}})
    empty.plane.run("kubectl", "apply", "-f", "-", stdin=manifest)
    try:
        empty.wait_agents()
        assert assigned(empty.api) == [ADDRESS]
    finally:
        empty.plane.run("kubectl", "delete", "-f", "-", stdin=manifest, timeout_s=READY_S, check=False)
    assert empty.api.find(POOL, "lan")
