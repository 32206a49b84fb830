"""Each service account of the chart may do only what it needs, and an agent only for its own node.

The tests use real tokens.
"""

import base64
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from carp_agent.apply.key_pair import open_untrusted
from carp_common.documents.sealed_keys import sealing_context
from chart.helm import NAMESPACE
from chart.installation import GROUP, IN_FORCE_S, NODE, Installation
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import wait_until
from lab.kube import objects
from lab.kube.control_plane import ControlPlane
from lab.kube.kube_client import PATCHES, ApiError, KubeClient
from lab.kube.operator_process import Operator

pytestmark = pytest.mark.needs("netns", "kubernetes", "helm4")

READ = {"get", "list", "watch"}

Rights = dict[tuple[str, str], set[str]]


@pytest.fixture(scope="module")
def shared_installation(
    shared_control_plane: ControlPlane, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Installation]:
    made = Installation(shared_control_plane, tmp_path_factory.mktemp("helm"))
    made.install()
    with shared_control_plane.keeping():
        yield made


@pytest.fixture
def installation(shared_installation: Installation, control_plane: ControlPlane) -> Installation:
    """The chart at its defaults. What a test adds is deleted after it."""
    return shared_installation


def rights(client: KubeClient, namespace: str) -> Rights:
    """Everything a user may do in a namespace and in the cluster."""
    review = {
        "apiVersion": "authorization.k8s.io/v1",
        "kind": "SelfSubjectRulesReview",
        "spec": {"namespace": namespace},
    }
    found: Rights = {}
    for rule in client.create(review)["status"]["resourceRules"]:
        for group in rule["apiGroups"]:
            for resource in rule["resources"]:
                key = (group, "/".join([resource, *rule.get("resourceNames", [])]))
                found.setdefault(key, set()).update(rule["verbs"])
    return found


def own_rights(installation: Installation, account: str, namespace: str = NAMESPACE) -> Rights:
    """The same without what every account may do."""
    plane = installation.plane
    plane.api.apply(objects.service_account("nobody", NAMESPACE))
    everybody = rights(installation.account("nobody"), namespace)
    return {
        key: verbs
        for key, verbs in rights(installation.account(account), namespace).items()
        if verbs != everybody.get(key)
    }


def test_the_operator_has_exactly_the_listed_permissions(installation: Installation) -> None:
    everywhere: Rights = {
        ("kubecarp.io", "carpgroups"): READ | {"create", "patch", "delete"},
        ("kubecarp.io", "carpgroups/status"): {"patch"},
        ("kubecarp.io", "carpnodes"): READ | {"create", "patch"},
        ("kubecarp.io", "carppools"): READ,
        ("kubecarp.io", "carppools/status"): {"patch"},
        ("", "nodes"): READ,
        ("", "namespaces"): READ,
        ("", "services"): READ,
        ("", "services/status"): {"patch"},
        ("events.k8s.io", "events"): {"create"},
    }
    at_home: Rights = {
        ("", "secrets"): READ | {"create", "update"},
        ("coordination.k8s.io", "leases"): {"create"},
        ("coordination.k8s.io", "leases/kubecarp-operator"): {"get", "update"},
    }
    api_servers: Rights = {("discovery.k8s.io", "endpointslices/kubernetes"): {"get"}}
    assert own_rights(installation, "kubecarp-operator", "default") == everywhere | api_servers
    assert own_rights(installation, "kubecarp-operator") == everywhere | at_home


def test_an_agent_has_exactly_the_listed_permissions(installation: Installation) -> None:
    everywhere: Rights = {
        ("kubecarp.io", "carpnodes"): {"list", "watch"},
        ("kubecarp.io", "carpnodes/status"): {"patch"},
    }
    everywhere |= {
        kind: {"list", "watch"} for kind in (("", "nodes"), ("", "services"), ("discovery.k8s.io", "endpointslices"))
    }
    everywhere["kubecarp.io", "carpgroups"] = {"list", "watch"}
    everywhere["", "pods"] = {"list", "watch"}
    everywhere["apps", "daemonsets/kubecarp-agent"] = {"get"}
    assert own_rights(installation, "kubecarp-agent", "default") == everywhere
    assert own_rights(installation, "kubecarp-agent") == everywhere, "and no key in a Secret"


def refusal(client: KubeClient, method: str, path: str, body: Any = None, **query: str) -> str:
    """Why a request was forbidden; empty when it was not, whatever else became of it."""
    try:
        client.request(method, path, body, **query)
    except ApiError as error:
        return error.message if error.status == 403 else ""
    return ""


def test_requests_are_refused_where_they_should_be(installation: Installation) -> None:
    plane = installation.plane
    operator, agent = installation.account("kubecarp-operator"), installation.agent("a")
    secret = {
        "apiVersion": "v1",
        "kind": "Secret",
        "type": "kubecarp.io/key-ring",
        "metadata": {"name": "kubecarp-key-intranet", "namespace": NAMESPACE},
    }
    elsewhere = secret | {"metadata": {"name": "private", "namespace": "default"}}
    assert operator.create(secret)
    plane.api.create(elsewhere)
    assert "cannot get resource" in refusal(
        agent, "GET", f"/api/v1/namespaces/{NAMESPACE}/secrets/kubecarp-key-intranet"
    )
    for client in (operator, agent):
        assert "cannot get resource" in refusal(client, "GET", "/api/v1/namespaces/default/secrets/private")
        assert "cannot create resource" in refusal(
            client, "POST", f"/api/v1/namespaces/{NAMESPACE}/pods", objects.pod("p", NAMESPACE)
        )
        assert "cannot create resource" in refusal(client, "POST", "/apis/kubecarp.io/v1alpha1/carppools", {})
        assert "cannot patch resource" in refusal(client, "PATCH", "/api/v1/nodes/a", {})
        assert "cannot list resource" in refusal(
            client, "GET", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
        )
    assert "cannot list resource" in refusal(agent, "GET", f"/api/v1/namespaces/{NAMESPACE}/secrets")
    assert "cannot patch resource" in refusal(agent, "PATCH", "/apis/kubecarp.io/v1alpha1/carpnodes/a", {})
    assert "cannot create resource" in refusal(
        operator, "POST", f"/api/v1/namespaces/{NAMESPACE}/serviceaccounts/kubecarp-agent/token", {}
    )


def report(client: KubeClient, node: str) -> str:
    """Why a report about ``node`` is refused; empty when it is taken."""
    path = f"/apis/kubecarp.io/v1alpha1/carpnodes/{node}/status"
    try:
        client.request("PATCH", path, {"status": {"observedGeneration": 1}}, PATCHES["merge"])
    except ApiError as error:
        return f"{error.status}: {error.message}"
    return ""


def wait_for_policy(client: KubeClient, node: str) -> str:
    """The message with which the policy refuses."""
    return wait_until(lambda: report(client, node), IN_FORCE_S, "the policy is in force", 0.1)


def test_an_agent_reports_for_its_own_node_alone(installation: Installation) -> None:
    first, second = installation.agent("a"), installation.agent("b")
    assert "the agent of node a may not write CarpNode b" in wait_for_policy(first, "b")
    assert "the agent of node b may not write CarpNode a" in wait_for_policy(second, "a")
    assert report(first, "a") == ""
    assert report(second, "b") == ""
    assert "this token names no node" in report(installation.account("kubecarp-agent"), "a")
    assert installation.account("kubecarp-operator").apply(
        {"apiVersion": "kubecarp.io/v1alpha1", "kind": "CarpNode", "metadata": {"name": "b"}, "spec": {"groups": []}}
    ), "the policy is about agents"


def test_an_agent_that_got_more_rights_still_writes_its_own_node_alone(installation: Installation) -> None:
    agent = installation.agent("a")
    installation.agent("b")
    metadata = {"name": "too-much"}
    rule = {"apiGroups": ["kubecarp.io"], "resources": ["*"], "verbs": ["*"]}
    api = installation.plane.api
    api.create(
        {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": metadata, "rules": [rule]}
    )
    api.create(
        {
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "ClusterRoleBinding",
            "metadata": metadata,
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "too-much"},
            "subjects": [{"kind": "ServiceAccount", "name": "kubecarp-agent", "namespace": NAMESPACE}],
        }
    )
    wait_until(lambda: ("kubecarp.io", "*") in rights(agent, NAMESPACE), IN_FORCE_S, "the role is in force", 0.1)
    wait_for_policy(agent, "b")
    node = {"apiVersion": "kubecarp.io/v1alpha1", "kind": "CarpNode", "spec": {"groups": []}}
    collection = "/apis/kubecarp.io/v1alpha1/carpnodes"
    for method, path, body in (
        ("POST", collection, node | {"metadata": {"name": "c"}}),
        ("POST", collection, node | {"metadata": {"generateName": "c-"}}),
        ("PUT", f"{collection}/b", api.get(NODE, "b")),
        ("DELETE", f"{collection}/b", None),
    ):
        assert "may not write CarpNode" in refusal(agent, method, path, body), method
    assert "may not write CarpNode b" in refusal(agent, "DELETE", collection)
    assert api.get(NODE, "b")
    agent.delete(NODE, "a", missing_ok=True)  # by name, or before with all that it may delete
    assert agent.create(node | {"metadata": {"name": "a"}})


def claim(agent: KubeClient, node: str, private: X25519PrivateKey, *addresses: str) -> None:
    """Report that the node has an interface with these addresses, and that keys are to be encrypted for ``private``."""
    status = {
        "agent": {"version": "0.1.0", "publicKey": base64.b64encode(private.public_key().public_bytes_raw()).decode()},
        "sidecar": {"running": True},
        "interfaces": [{"name": "eth0", "state": "Up", "addresses": list(addresses)}],
    }
    agent.request("PATCH", f"/apis/kubecarp.io/v1alpha1/carpnodes/{node}/status", {"status": status}, PATCHES["merge"])


def test_a_stolen_agent_token_opens_only_the_keys_of_its_node(installation: Installation, tmp_path: Path) -> None:
    """The thief has the token and the private key of node a, and reads every CarpNode."""
    api = installation.plane.api
    thief, agent = installation.agent("a"), installation.agent("b")
    api.patch("v1/Node", "b", {"metadata": {"labels": {"rack": "2"}}})
    stolen, private = X25519PrivateKey.generate(), X25519PrivateKey.generate()
    claim(thief, "a", stolen, "10.1.0.1/24")
    claim(agent, "b", private, "10.2.0.1/24")
    selector = {"matchLabels": {"rack": "2"}}
    api.create(carp_group("own", "10.1.0.9", vhid=1))  # each has its own, because node a will connect the two networks
    api.create(carp_group("other", "10.2.0.9", vhid=2))
    api.create(carp_group("guarded", "10.2.0.8", vhid=3, nodeSelector=selector))

    def opened(client: KubeClient, key: X25519PrivateKey) -> set[str]:
        """The groups whose keys an attacker with this token and this private key can read."""
        groups = {group["metadata"]["uid"]: group["metadata"]["name"] for group in api.list(GROUP)}
        return {
            groups[owner]
            for node in client.list(NODE)
            for owner, _ in open_untrusted(
                key, sealing_context(node["metadata"]["name"]).decode(), node["spec"].get("keys", {}).get("sealed", "")
            )
        }

    operator = Operator(installation.plane, installation.plane._local_admin, tmp_path).start()
    try:
        wait_until(lambda: opened(agent, private) == {"other", "guarded"}, IN_FORCE_S, "node b has its keys")
        wait_until(lambda: opened(thief, stolen) == {"own"}, IN_FORCE_S, "the thief has the key of the group of node a")
        claim(thief, "a", stolen, "10.1.0.1/24", "10.2.0.66/24")
        wait_until(
            lambda: opened(thief, stolen) == {"own", "other"},
            IN_FORCE_S,
            "the thief becomes a member by a false report",
        )
        assert operator.stop() == 0
    finally:
        if operator.running:
            operator.kill()


def test_the_policy_is_well_typed_and_complete(installation: Installation) -> None:
    api = installation.plane.api
    policy = api.wait(
        "admissionregistration.k8s.io/v1/ValidatingAdmissionPolicy",
        f"kubecarp-agent.{NAMESPACE}",
        lambda one: one["status"]["observedGeneration"],
        "is checked",
    )
    assert "expressionWarnings" not in policy["status"].get("typeChecking", {})
    crd = api.get("apiextensions.k8s.io/v1/CustomResourceDefinition", "carpnodes.kubecarp.io")
    served = [version["name"] for version in crd["spec"]["versions"] if version["served"]]
    rule = policy["spec"]["matchConstraints"]["resourceRules"][0]
    assert rule["apiVersions"] == served, "a policy that misses a version is inert"
    subresources = {
        f"carpnodes/{name}" for version in crd["spec"]["versions"] for name in version.get("subresources", {})
    }
    assert set(rule["resources"]) == {"carpnodes"} | subresources


@pytest.mark.parametrize("role, may_write", [("view", False), ("edit", True)])
def test_the_user_roles_grant_reading_or_editing_and_are_aggregated(
    installation: Installation, role: str, may_write: bool
) -> None:
    api = installation.plane.api
    api.apply(objects.service_account("user", "default"))
    for granted in {"view", role}:
        api.create(
            {
                "apiVersion": "rbac.authorization.k8s.io/v1",
                "kind": "ClusterRoleBinding",
                "metadata": {"name": f"user-{granted}"},
                "roleRef": {
                    "apiGroup": "rbac.authorization.k8s.io",
                    "kind": "ClusterRole",
                    "name": f"kubecarp-{granted}.{NAMESPACE}",
                },
                "subjects": [{"kind": "ServiceAccount", "name": "user", "namespace": "default"}],
            }
        )
    user = installation.plane.client(installation.plane.token("user", "default"))
    verbs = READ | {"create"} if may_write else READ
    wait_until(
        lambda: rights(user, "default").get(("kubecarp.io", "carpgroups"), set()) >= verbs,
        IN_FORCE_S,
        "all roles are in force",
    )
    assert (refusal(user, "POST", "/apis/kubecarp.io/v1alpha1/carpgroups", carp_group()) == "") == may_write
    assert user.list(NODE) == []
    assert refusal(user, "DELETE", "/apis/kubecarp.io/v1alpha1/carpnodes/a")
    labels = api.get("rbac.authorization.k8s.io/v1/ClusterRole", f"kubecarp-{role}.{NAMESPACE}")["metadata"]["labels"]
    aggregated = {name.rpartition("-")[2] for name in labels if "/aggregate-to-" in name}
    assert aggregated == ({"edit", "admin"} if may_write else {"view", "edit", "admin"})
