"""``kubectl carp`` when the pods of kubecarp do not start, run in another namespace, or are gone."""

import json

import pytest

from carp_operator.kube import paths
from unit.operator.cli.samples import workload
from unit.operator.fake_cluster import NODES, FakeApi, ago, group, lease, members, node, run

NAMESPACE = "kubecarp-system"
IMAGE = "registry.example.com/kubecarp:0.3.0"


def agents(*, made=3, ready=0):
    return workload("DaemonSet", "agent", wanted=3, made=made, ready=ready)


def pod(host, reason, message="", component="agent"):
    labels = {"app.kubernetes.io/part-of": "kubecarp", "app.kubernetes.io/component": component}
    container = {"name": "sidecar", "image": IMAGE, "state": {"waiting": {"reason": reason, "message": message}}}
    metadata = {"name": f"{component}-{host}", "namespace": NAMESPACE, "labels": labels}
    return {
        "kind": "Pod",
        "metadata": metadata,
        "spec": {"nodeName": host},
        "status": {"containerStatuses": [container]},
    }


def refusal(note):
    regarding = {"kind": "DaemonSet", "name": "kubecarp-agent"}
    metadata = {"name": "refusal", "namespace": NAMESPACE}
    return {
        "kind": "Event",
        "metadata": metadata,
        "regarding": regarding,
        "eventTime": ago(5),
        "reason": "FailedCreate",
        "note": note,
    }


def said(api, *argv):
    code, out, err = run(api, *argv)
    assert not err
    return code, " ".join(out.split())


@pytest.mark.parametrize("command", [("status", "--check"), ("doctor",)], ids=str)
@pytest.mark.parametrize(
    "reason, message, advice",
    [
        ("ImagePullBackOff", "pull access denied", f"node-a, node-b and node-c cannot pull the image {IMAGE}"),
        ("ErrImagePull", "unauthorized", "imagePullSecrets"),
        ("CrashLoopBackOff", "", f"kubectl -n {NAMESPACE} logs agent-node-a -c sidecar --previous"),
        ("CreateContainerConfigError", "the Secret is missing", "the Secret is missing"),
    ],
)
def test_pods_that_cannot_start_are_explained_once(command, reason, message, advice):
    code, text = said(FakeApi(agents(), *(pod(name, reason, message) for name in NODES)), *command)
    assert code == 1
    assert text.count(advice) == 1


def test_pods_that_pod_security_refuses_lead_to_the_label():
    api = FakeApi(
        agents(made=0),
        refusal('Error creating: pods "x" is forbidden: violates PodSecurity "baseline:latest": host namespaces'),
    )
    code, text = said(api, "status", "--check")
    assert code == 1
    assert text.startswith("no CarpGroups; pods of kubecarp do not start")
    assert f"kubectl label --overwrite namespace {NAMESPACE} pod-security.kubernetes.io/enforce=privileged" in text
    (found,) = json.loads(run(api, "status", "-o", "json")[1])["pods"]
    assert (found["name"], found["findings"][0]["word"]) == ("kubecarp-agent", "FailedCreate")


def test_another_refusal_is_quoted_until_the_pods_exist():
    assert "exceeded quota" in said(FakeApi(agents(made=0), refusal("exceeded quota")), "status")[1]
    assert "exceeded quota" not in said(FakeApi(agents(made=3), refusal("exceeded quota")), "status")[1]


def test_an_operator_for_which_no_node_fits_is_explained():
    waiting = pod("", "", component="operator")
    condition = {
        "type": "PodScheduled",
        "status": "False",
        "reason": "Unschedulable",
        "message": "3 node(s) had untolerated taint",
    }
    waiting["status"] = {"conditions": [condition]}
    code, text = said(
        FakeApi(workload("Deployment", "operator", wanted=1, made=1, ready=0), waiting), "status", "--check"
    )
    assert code == 1
    assert "kubecarp-operator no node fits its pod: 3 node(s) had untolerated taint" in text


def test_one_pod_beside_ready_ones_is_a_note():
    code, text = said(FakeApi(agents(ready=2), pod("node-c", "ErrImageNeverPull")), "status", "--check")
    assert code == 0
    assert "node-c cannot pull the image" in text


def test_pods_that_are_starting_are_no_fault():
    assert said(FakeApi(agents(), pod("node-a", "ContainerCreating")), "status", "--check") == said(
        FakeApi(agents()), "status", "--check"
    )


@pytest.mark.parametrize("path", [paths.daemon_sets(NAMESPACE), paths.pods(NAMESPACE)])
def test_a_user_who_may_not_see_the_pods_gets_the_rest(path):
    api = FakeApi(agents(), pod("node-a", "ErrImagePull"))
    api.forbidden |= {path, paths.deployments()}
    without_pods = FakeApi(agents()) if path == paths.pods(NAMESPACE) else FakeApi()
    assert said(api, "status", "--check") == said(without_pods, "status", "--check")
    assert said(api, "status", "--check")[0] == 0


def test_an_installation_in_another_namespace_is_found():
    silent = lease(silent_s=600)
    silent["metadata"]["namespace"] = "lb"
    operator = workload("Deployment", "operator", wanted=2, made=2, ready=2, namespace="lb")
    api = FakeApi(group("web", *members()), *map(node, NODES), operator, silent)
    assert said(api, "status")[1].startswith("it is unknown whether web is served; the operator is silent")


def uninstalled(*more):
    """The definitions have stayed, and with them the groups and their last status."""
    api = FakeApi(group("web", *members()), *map(node, NODES), *more)
    api.has_namespace = False
    return api


@pytest.mark.parametrize(
    "api",
    [uninstalled(), FakeApi(group("web", *members()), lease(silent_s=3600))],
    ids=["without the namespace", "after helm uninstall"],
)
def test_groups_that_have_outlived_the_installation_are_not_well(api):
    code, text = said(api, "status", "--check")
    assert code == 1
    assert text.startswith("it is unknown whether web is served; kubecarp is not installed")
    assert "install the chart again" in text


@pytest.mark.parametrize("path", [paths.deployments(), paths.daemon_sets(), f"{paths.namespaces()}/{NAMESPACE}"])
def test_an_installation_that_a_user_may_not_see_is_not_called_gone(path):
    api = uninstalled()
    api.forbidden.add(path)
    assert said(api, "status", "--check")[0] == 0


def test_two_installations_in_other_namespaces_are_not_called_gone():
    operators = [
        workload("Deployment", "operator", wanted=1, made=1, ready=1, namespace=name) for name in ("lb", "old")
    ]
    assert said(uninstalled(*operators), "status", "--check")[0] == 0


def test_an_installation_whose_agents_run_is_not_called_gone():
    api = uninstalled(workload("DaemonSet", "agent", wanted=3, made=3, ready=3, namespace="lb"))
    assert "not installed" not in said(api, "status")[1]


def test_the_headline_without_groups_names_pools_and_operator():
    pool = {"kind": "CarpPool", "metadata": {"name": "lan"}, "spec": {"addresses": ["192.0.2.1"]}}
    code, text = said(FakeApi(pool, lease(silent_s=600)), "status", "--check")
    assert code == 1
    assert text.startswith("no CarpGroups; the operator is silent; pool lan needs attention")
    assert "pool lan the operator has not looked at it yet" in text
    assert "create a CarpGroup" not in text, "a user who has a pool has begun"


@pytest.mark.parametrize("holder", ["", "kubecarp-operator-6d4b75cb6d-x7k2p_1_0a1b2c3d"])
@pytest.mark.parametrize("left", ["groups", "empty workloads", "nothing"])
def test_the_check_fails_as_soon_as_no_pod_is_left_although_the_lease_is_fresh(holder, left):
    fresh = lease(silent_s=1)
    fresh["spec"]["holderIdentity"] = holder
    api = FakeApi(*map(node, NODES), fresh)
    if left != "nothing":
        api.put(group("web", *members()))
    if left == "empty workloads":
        api.put(workload("Deployment", "operator", wanted=0, made=0, ready=0))
        api.put(workload("DaemonSet", "agent", wanted=0, made=0, ready=0))
    code, text = said(api, "status", "--check")
    assert (code, "all is well" in text) == (1, False)
    api.put(workload("Deployment", "operator", wanted=1, made=1, ready=1))
    assert said(api, "status", "--check")[0] == 0
