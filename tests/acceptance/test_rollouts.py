"""A rollout never takes two nodes at once, whatever else goes wrong."""

import contextlib
import time
from itertools import pairwise

import pytest

from lab.clusters import bad_days
from lab.clusters.bad_days import Day, firewall, sentences, status, wait_well
from lab.clusters.real_cluster import NAMESPACE, READY_S, RELEASE, RealCluster
from lab.clusters.survival import forget_failed_requests
from lab.fakes.manifests import condition
from lab.hosts.namespace import wait_until
from lab.kube.control_plane import PORT

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah"),
    pytest.mark.timeout(900),
    pytest.mark.timing,
]

DAEMON_SET = ["--namespace", NAMESPACE, "daemonset/kubecarp-agent"]
MIN_READY_S = 5


@pytest.fixture(scope="module")
def site():
    with contextlib.closing(RealCluster(packages=False)) as cluster:
        cluster.install()
        bad_days.serve(cluster)
        yield cluster


@pytest.fixture
def targets(site):
    if not site.has_default_installation:
        upgrade(site, {})
    wait_rolled_out(site)
    targets = wait_well(site)
    forget_failed_requests(site)
    return targets


def upgrade(site, values):
    site.helm("upgrade", RELEASE, str(site.release.chart), "--namespace", NAMESPACE, "--reset-values", values=values)


def wait_rolled_out(site):
    site.plane.run("kubectl", "rollout", "status", *DAEMON_SET, "--timeout=200s", timeout_s=210)


def pods(site, component="agent"):
    """The pods that are not being deleted, by name."""
    found = site.api.list("v1/Pod", NAMESPACE, labelSelector=f"app.kubernetes.io/component={component}")
    return {pod["metadata"]["name"]: pod for pod in found if "deletionTimestamp" not in pod["metadata"]}


def test_refused_tokens_and_a_restart_replace_one_pod_at_a_time(site, targets):
    account = site.api.get("v1/ServiceAccount", "kubecarp-agent", NAMESPACE)
    account["metadata"] = {key: account["metadata"][key] for key in ("name", "namespace", "labels", "annotations")}
    site.api.delete("v1/ServiceAccount", "kubecarp-agent", NAMESPACE)
    site.api.create(account)
    time.sleep(55)
    named = [text for text in sentences(status(site)) if "does not reach the API server" in text]
    before = pods(site)
    deleted_at = {}

    def all_are_deleted():
        for name in before.keys() - pods(site):
            deleted_at.setdefault(name, time.monotonic() - day.began)
        return len(deleted_at) == len(before)

    with Day(site, targets) as day:
        site.plane.kubectl("rollout", "restart", *DAEMON_SET)
        wait_until(all_are_deleted, READY_S, "all pods are replaced", 0.3)
        wait_rolled_out(site)
    print("the pods were deleted after", *(f"{at:.0f} s" for at in deleted_at.values()))
    assert len(named) == len(site.nodes)
    assert {condition(pod, "Ready")["status"] for pod in before.values()} == {"True"}
    assert all(later - earlier > MIN_READY_S for earlier, later in pairwise(deleted_at.values()))
    assert (day.lost, day.failed_at) == (0, [])


@pytest.mark.parametrize(
    "values",
    [{"apiServer": {"host": "127.0.0.1", "port": 1}}, {"agent": {"extraArgs": ["--node=mistyped"]}}],
    ids=["a wrong API server", "a wrong node"],
)
def test_a_value_that_keeps_the_new_pod_from_working_halts_at_the_first_node(site, targets, values):
    before = pods(site).keys()
    with Day(site, targets) as day:
        upgrade(site, values)
        time.sleep(60)
    print(f"{len(before - pods(site).keys())} of {len(before)} pods were replaced")
    (new,) = pods(site).keys() - before
    assert any(f"logs {new} -c agent" in text for text in sentences(status(site)))
    assert "this pod is not ready, because" in site.plane.kubectl("logs", "--namespace", NAMESPACE, new, "-c", "agent")
    assert day.failed_at == []


def test_an_outage_of_the_api_server_does_not_let_a_halted_rollout_go_on(site, targets):
    def old_pods():
        return [len(names & pods(site, component).keys()) for component, names in before.items()]

    before = {component: pods(site, component).keys() for component in ("agent", "operator")}
    upgrade(site, {"image": {"tag": "not-pushed", "pullPolicy": "Never"}})
    wait_until(lambda: any("cannot pull" in text for text in sentences(status(site))), READY_S, "it halts", 1)
    time.sleep(10)
    refusal = f"chain got {{ type filter hook input priority 0; iifname eth0 tcp dport {PORT} reject with tcp reset; }}"
    with Day(site, targets) as day:
        with firewall(site.plane.namespace, refusal):
            time.sleep(40)
        time.sleep(180)
    print("working pods on the nodes, and of the operator:", old_pods())
    print("NodeNotReady Events:", len(site.api.list("v1/Event", fieldSelector="reason=NodeNotReady")))
    assert old_pods() == [2, 1]
    assert day.failed_at == []
