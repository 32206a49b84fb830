"""No ordinary command takes the address of the API away unnoticed. Nobody runs the pods, so no hook can need one."""

import json
import re

import pytest

from chart.helm import NAMESPACE, RELEASE, HelmError
from chart.installation import GROUP, IN_FORCE_S, install, upgrade
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import wait_until
from tools.programs import find

pytestmark = pytest.mark.needs("netns", "kubernetes")

REFUSED = "kubecarp serves the address of the Kubernetes API"
WARNED = "Warning: .* this CarpGroup has the address of the Kubernetes API"
POLICY = "admissionregistration.k8s.io/v1/ValidatingAdmissionPolicy"
PROTECTION = f"kubecarp-api-address.{NAMESPACE}"
UNINSTALL = ("uninstall", RELEASE, "--namespace", NAMESPACE)


def kubectl(plane, command):
    """Everything that a command prints, also if it fails."""
    script = f"{find('kubectl')} --kubeconfig {plane._local_admin} {command} 2>&1"
    return plane.namespace.run("sh", "-c", script, check=False)


def dry_run(plane, command):
    return kubectl(plane, f"{command} --dry-run=server")


def create_groups(api):
    """The group "api" has the user's annotation, "unchecked" the operator's flag, and "web" neither."""
    annotated = carp_group("api")
    annotated["metadata"]["annotations"] = {"kubecarp.io/api-address-checked": "true"}
    for group in annotated, carp_group("unchecked"), carp_group("web"):
        api.create(group)
    api.patch(GROUP, "unchecked", {"status": {"apiAddressUnchecked": True}}, subresource="status")
    api.patch(GROUP, "web", {"status": {"memberCount": 0}}, subresource="status")


def test_the_protection_stops_each_deletion_until_the_user_follows_its_message(cluster_helm, control_plane, api):
    install(cluster_helm, values={"protectApiAddress": True})
    create_groups(api)
    wait_until(lambda: REFUSED in dry_run(control_plane, "delete carp api"), IN_FORCE_S, "the policy is in force")
    for name in PROTECTION, f"kubecarp-api-address-warning.{NAMESPACE}":
        policy = api.wait(POLICY, name, lambda one: one["status"]["observedGeneration"], "is checked")
        assert "expressionWarnings" not in policy["status"].get("typeChecking", {})
    needed = f"carp/unchecked crd/carpgroups.kubecarp.io crd/carpnodes.kubecarp.io ns/{NAMESPACE} ds/kubecarp-agent"
    assert dry_run(control_plane, f"delete -n {NAMESPACE} {needed}").count(REFUSED) == len(needed.split())
    api.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "other", "namespace": NAMESPACE}})
    others = "carp/web crd/carppools.kubecarp.io ns/kube-node-lease configmap/other"
    assert dry_run(control_plane, f"delete -n {NAMESPACE} {others}").count(" deleted ") == len(others.split())

    upgrade(cluster_helm, "--reset-then-reuse-values")
    with pytest.raises(HelmError, match=REFUSED) as refusal:
        cluster_helm.run(*UNINSTALL)
    (release,) = json.loads(cluster_helm.run("list", "--namespace", NAMESPACE, "--output=json"))
    assert release["status"] == "deployed"
    assert api.find("apps/v1/Deployment", "kubecarp-operator", NAMESPACE)

    kubectl(control_plane, re.search("`kubectl (.*)`", str(refusal.value))[1])
    wait_until(lambda: REFUSED not in dry_run(control_plane, "delete carp api"), IN_FORCE_S, "the policy has ended")
    cluster_helm.run(*UNINSTALL)
    assert api.find("apps/v1/DaemonSet", "kubecarp-agent", NAMESPACE) is None
    assert api.find(POLICY, PROTECTION) is None


def test_without_the_value_there_are_warnings_until_an_upgrade_finds_the_group(cluster_helm, control_plane, api):
    def is_warned(command):
        return bool(re.search(WARNED, dry_run(control_plane, command)))

    def change_addresses(*addresses):
        return f"patch carp api --type=merge -p '{json.dumps({'spec': {'addresses': addresses}})}'"

    install(cluster_helm)
    assert api.find(POLICY, PROTECTION) is None
    assert "pre-delete" not in cluster_helm.run("get", "hooks", RELEASE, "--namespace", NAMESPACE)
    create_groups(api)
    wait_until(lambda: is_warned("delete carp api"), IN_FORCE_S, "the policy is in force")
    assert (is_warned("delete carp unchecked"), is_warned("delete carp web")) == (True, False)
    addresses = api.get(GROUP, "api")["spec"]["addresses"]
    assert is_warned(change_addresses("192.0.2.77"))
    assert not is_warned(change_addresses(*addresses, "192.0.2.77"))

    upgrade(cluster_helm)
    wait_until(lambda: REFUSED in dry_run(control_plane, "delete carp api"), IN_FORCE_S, "the policy is in force")
    with pytest.raises(HelmError, match=REFUSED):
        cluster_helm.run(*UNINSTALL)
    upgrade(cluster_helm, values={"protectApiAddress": False})
    wait_until(lambda: REFUSED not in dry_run(control_plane, "delete carp api"), IN_FORCE_S, "the policy has ended")


def test_a_rendered_manifest_has_the_policy_but_no_hook_that_it_would_refuse(helm):
    added = [one for one in helm.render({"protectApiAddress": True}) if one not in helm.render()]
    assert sorted(one["kind"] for one in added) == ["ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"]
