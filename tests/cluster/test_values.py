"""A pool in the Helm values gives a Service its address, in a cluster that has never seen kubecarp."""

import json

import pytest

from lab.clusters.real_cluster import NAMESPACE, READY_S, RELEASE, VIP, RealCluster
from lab.clusters.survival import kubectl_carp
from lab.hosts.namespace import LabError, wait_until
from lab.kube.groups import GROUP
from lab.kube.services import POOL, SERVICE, assigned
from lab.released import unpack
from lab.traffic.web_server import ask, wait_web_servers, web_server, web_service

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "helm4", "containerd", "buildah"),
    pytest.mark.timeout(600),
]

RUNNING = "app.kubernetes.io/component in (agent,operator)"
ADDRESS, OTHER_ADDRESS = "10.77.0.101", "10.77.0.102"


def remove_kubecarp(cluster: RealCluster) -> None:
    cluster.helm("uninstall", RELEASE, "--namespace", NAMESPACE, "--ignore-not-found", "--wait")
    crds = [f"{plural}.kubecarp.io" for plural in ("carpgroups", "carppools", "carpnodes")]
    cluster.plane.run("kubectl", "delete", "crd", "--ignore-not-found", *crds, timeout_s=READY_S)
    wait_until(lambda: not cluster.api.list("v1/Pod", NAMESPACE, labelSelector=RUNNING), READY_S, "its pods are gone")


@pytest.fixture
def empty(cluster):
    remove_kubecarp(cluster)
    cluster.apply(web_server(), web_service("web"))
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
    helm("install", RELEASE, chart, "--create-namespace", "--wait", *entries)
    uid = empty.api.get(POOL, "lan")["metadata"]["uid"]
    assert assigned(empty.api) == [ADDRESS]
    wait_until(lambda: ask(empty, ADDRESS) in empty.nodes, READY_S, "the Service answers", 0.2)
    empty.wait_ready("intranet", address=VIP)
    assert not empty.api.find("rbac.authorization.k8s.io/v1/ClusterRoleBinding", f"kubecarp-apply.{NAMESPACE}")

    helm("upgrade", RELEASE, chart, "--reset-then-reuse-values", f"--set=pools.lan.addresses={{{OTHER_ADDRESS}}}")
    assert empty.api.get(POOL, "lan")["spec"]["addresses"] == [OTHER_ADDRESS]
    helm("rollback", RELEASE)
    helm("uninstall", RELEASE)
    pool = empty.api.get(POOL, "lan")
    assert (pool["metadata"]["uid"], pool["spec"]["addresses"]) == (uid, [ADDRESS])
    assert empty.api.find(GROUP, "intranet")


@pytest.mark.acceptance
def test_an_upgrade_from_the_chart_without_these_values_and_a_renumbering(empty, tmp_path):
    def upgrade(address):
        words = "upgrade", RELEASE, str(empty.release.chart), "--namespace", NAMESPACE, "--reuse-values"
        empty.helm(*words, values={"pools": {"lan": {"addresses": [address]}}})

    empty.install(chart=unpack("8b754a6d", tmp_path) / "charts/kubecarp")
    upgrade(ADDRESS)
    assert assigned(empty.api) == [ADDRESS]

    with pytest.raises(LabError, match="post-upgrade hooks failed"):
        upgrade("fd77:::1")
    log = empty.plane.run("kubectl", "logs", "-n", NAMESPACE, "-l", "app.kubernetes.io/component=apply")
    assert "CarpPool lan of the Helm values cannot be applied" in log

    upgrade(OTHER_ADDRESS)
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
        empty.plane.run("kubectl", "delete", "--ignore-not-found", "-f", "-", stdin=manifest, timeout_s=READY_S)
