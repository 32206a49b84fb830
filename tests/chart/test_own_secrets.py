"""The operator's token writes its key rings, and no other Secret."""

from pathlib import Path

import pytest
import yaml

from chart.helm import NAMESPACE, find_object
from chart.installation import GROUP, IN_FORCE_S, SECRET, install
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import wait_until
from lab.kube.control_plane import LOCAL_SERVER
from lab.kube.groups import INTERFACES, NODES, ready, wait_ready
from lab.kube.kube_client import ApiError
from lab.kube.operator_process import Operator
from lab.kube.pki import kubeconfig
from lab.kube.stub_agents import StubAgents

pytestmark = pytest.mark.needs("netns", "kubernetes")

REFUSED = "the operator may write only its key rings"
POLICY = f"kubecarp-own-secrets.{NAMESPACE}"
RELEASED = Path(__file__).resolve().parents[1] / "released"


def secret(name="kubecarp-key-web", kind="kubecarp.io/key-ring", **labels):
    metadata = {"name": name, "namespace": NAMESPACE, "labels": labels}
    return {"apiVersion": "v1", "kind": "Secret", "type": kind, "metadata": metadata}


def is_refused(client, body):
    """Try to update the Secret if it has a version, and to create it otherwise."""
    is_stored = "resourceVersion" in body["metadata"]
    path = client.path(SECRET, body["metadata"]["name"] if is_stored else "", NAMESPACE)
    try:
        client.request("PUT" if is_stored else "POST", path, body, dryRun="All")
    except ApiError as error:
        return REFUSED in error.message
    return False


def operator_token(plane, account="kubecarp-operator"):
    """Return the token once the policy is in force."""
    token = plane.token(account, NAMESPACE)
    client = plane.client(token)
    wait_until(lambda: is_refused(client, secret("other", "Opaque")), IN_FORCE_S, "the policy is in force")
    return token


def test_the_operator_writes_no_other_secret(cluster_helm, control_plane, api):
    install(cluster_helm, values={"operator": {"serviceAccount": {"name": "planner"}}})
    operator = control_plane.client(operator_token(control_plane, "planner"))
    release = api.get(SECRET, "sh.helm.release.v1.kubecarp.v1", NAMESPACE)
    assert is_refused(operator, release)
    assert is_refused(operator, api.create(secret("kubecarp-key-mine", "Opaque")))
    assert is_refused(operator, secret(name="other"))
    assert is_refused(operator, secret(owner="helm"))
    assert operator.create(secret(owner="network-team"))
    assert not is_refused(api, release), "the policy is about the operator"
    kind = "admissionregistration.k8s.io/v1/ValidatingAdmissionPolicy"
    policy = api.wait(kind, POLICY, lambda one: one["status"]["observedGeneration"], "is checked")
    assert "expressionWarnings" not in policy["status"].get("typeChecking", {})


def released_rings():
    """Return the key ring that each release has stored, by release."""
    records = {path.stem: yaml.load(path.read_text(), yaml.CSafeLoader) for path in RELEASED.glob("*.yaml")}
    return {release: record["stored"]["objects"]["SECRET"][0] for release, record in sorted(records.items())}


def test_the_operator_makes_keys_and_rotates_those_of_all_releases(cluster_helm, control_plane, api, tmp_path):
    install(cluster_helm)
    token = operator_token(control_plane)
    for number, node in enumerate(NODES, 1):
        control_plane.add_node(node, f"10.77.0.{number}")
    rings = {f"of-{release.replace('.', '-')}": ring for release, ring in released_rings().items()}
    for number, (name, ring) in enumerate(rings.items(), 101):
        metadata = ring["metadata"]
        uid = api.create(carp_group(name, f"10.77.0.{number}"))["metadata"]["uid"]
        ring["metadata"] = {
            "name": metadata["name"].replace("web", name),
            "namespace": NAMESPACE,
            "labels": metadata["labels"] | {"kubecarp.io/group": name},
            "ownerReferences": [metadata["ownerReferences"][0] | {"name": name, "uid": uid}],
        }
        api.create(ring)

    config = kubeconfig(tmp_path / "operator.conf", LOCAL_SERVER, control_plane.ca, {"token": token})
    operator = Operator(control_plane, config, tmp_path).start()
    try:
        with StubAgents(control_plane, INTERFACES):
            ready(api, "new", "10.77.0.100")
            for name, ring in rings.items():
                wait_ready(api, name)
                assert api.get(SECRET, ring["metadata"]["name"], NAMESPACE)["data"] == ring["data"]
            for name in ("new", *rings):
                api.annotate(GROUP, name, {"kubecarp.io/rotate-key": "again"})
            for name in ("new", *rings):
                api.wait(
                    SECRET,
                    f"kubecarp-key-{name}",
                    lambda one: len(one["data"]) == 2 and "key-1" not in one["data"],
                    "is rotated",
                    namespace=NAMESPACE,
                )
    finally:
        operator.kill()


@pytest.mark.parametrize("values", [{}, {"rbac": {"create": False}}, {"crds": {"keep": False}}])
def test_a_rendered_manifest_has_the_policy_whoever_writes_the_roles(helm, values):
    assert find_object(helm.render(values), "ValidatingAdmissionPolicyBinding", POLICY)
