"""No ordinary command takes the address of the API away unnoticed. Nobody runs the pods, so no hook can need one."""

import json
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml

from chart.helm import NAMESPACE, RELEASE, HelmError, one_of
from chart.installation import GROUP, IN_FORCE_S, install, upgrade
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import wait_until
from lab.released import LAST_RELEASE, unpack
from tools.programs import find

pytestmark = pytest.mark.needs("netns", "kubernetes")

REFUSED = "kubecarp serves the address of the Kubernetes API"
WARNED = "Warning: .* this CarpGroup has the address of the Kubernetes API"
POLICY = "admissionregistration.k8s.io/v1/ValidatingAdmissionPolicy"
PROTECTION = f"kubecarp-api-address.{NAMESPACE}"
UNINSTALL = ("uninstall", RELEASE, "--namespace", NAMESPACE)
DAEMONSET = "apps/v1/DaemonSet", "kubecarp-agent", NAMESPACE
PARAMS_S = 30.0 + IN_FORCE_S
"""The API server looks for a new kind of parameters every 30 s."""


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


def wait_protected(plane):
    wait_until(lambda: REFUSED in dry_run(plane, "delete carp api"), PARAMS_S, "the policy is in force")


def wait_unprotected(plane):
    wait_until(lambda: REFUSED not in dry_run(plane, "delete carp api"), IN_FORCE_S, "the policy has ended")


def leftovers(plane):
    kinds = (
        "configmaps,secrets,serviceaccounts,clusterroles,validatingadmissionpolicies,validatingadmissionpolicybindings"
    )
    return [name for name in plane.kubectl("get", kinds, "-n", NAMESPACE, "-o", "name").split() if "kubecarp" in name]


def test_the_protection_stops_each_deletion_until_the_user_follows_its_message(cluster_helm, control_plane, api):
    install(cluster_helm, values={"crds": {"keep": False}})  # Otherwise, another policy may refuse first.
    create_groups(api)
    wait_protected(control_plane)
    for name in PROTECTION, f"kubecarp-api-address-warning.{NAMESPACE}":
        policy = api.wait(POLICY, name, lambda one: one["status"]["observedGeneration"], "is checked")
        assert "expressionWarnings" not in policy["status"].get("typeChecking", {})
    crds = "crd/carpgroups.kubecarp.io crd/carpnodes.kubecarp.io crd/carppools.kubecarp.io"
    needed = f"carp/unchecked {crds} ns/{NAMESPACE} ds/kubecarp-agent"
    assert dry_run(control_plane, f"delete -n {NAMESPACE} {needed}").count(REFUSED) == len(needed.split())
    api.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "other", "namespace": NAMESPACE}})
    others = "carp/web ns/kube-node-lease configmap/other"
    assert dry_run(control_plane, f"delete -n {NAMESPACE} {others}").count(" deleted ") == len(others.split())

    upgrade(cluster_helm, "--reset-then-reuse-values")
    with pytest.raises(HelmError, match=REFUSED) as refusal:
        cluster_helm.run(*UNINSTALL)
    (release,) = json.loads(cluster_helm.run("list", "--namespace", NAMESPACE, "--output=json"))
    assert release["status"] == "deployed"
    assert api.find("apps/v1/Deployment", "kubecarp-operator", NAMESPACE)

    kubectl(control_plane, re.search("`kubectl (.*)`", str(refusal.value))[1])
    wait_unprotected(control_plane)
    cluster_helm.run(*UNINSTALL)
    assert api.find(*DAEMONSET) is None
    assert leftovers(control_plane) == []


def test_a_user_who_opts_out_gets_only_warnings(cluster_helm, control_plane, api):
    def is_warned(command):
        return bool(re.search(WARNED, dry_run(control_plane, command)))

    def change_addresses(*addresses):
        return f"patch carp api --type=merge -p '{json.dumps({'spec': {'addresses': addresses}})}'"

    install(cluster_helm, values={"protectApiAddress": False})
    assert api.find(POLICY, PROTECTION) is None
    assert "pre-delete" not in cluster_helm.run("get", "hooks", RELEASE, "--namespace", NAMESPACE)
    create_groups(api)
    wait_until(lambda: is_warned("delete carp api"), IN_FORCE_S, "the policy is in force")
    assert (is_warned("delete carp unchecked"), is_warned("delete carp web")) == (True, False)
    addresses = api.get(GROUP, "api")["spec"]["addresses"]
    assert is_warned(change_addresses("192.0.2.77"))
    assert not is_warned(change_addresses(*addresses, "192.0.2.77"))

    upgrade(cluster_helm, "--reset-values")
    wait_protected(control_plane)
    with pytest.raises(HelmError, match=REFUSED):
        cluster_helm.run(*UNINSTALL)
    upgrade(cluster_helm, values={"protectApiAddress": False})
    wait_unprotected(control_plane)
    cluster_helm.run(*UNINSTALL)
    assert leftovers(control_plane) == []


def test_nothing_is_refused_or_left_once_no_group_has_the_address(cluster_helm, control_plane, api):
    install(cluster_helm)
    create_groups(api)
    wait_protected(control_plane)
    api.annotate(GROUP, "api", {"kubecarp.io/api-address-checked": None})
    api.patch(GROUP, "unchecked", {"status": {"apiAddressUnchecked": None}}, subresource="status")
    wait_until(lambda: REFUSED not in dry_run(control_plane, f"delete ns {NAMESPACE}"), IN_FORCE_S, "it is allowed")
    cluster_helm.run(*UNINSTALL)
    assert leftovers(control_plane) == []


def test_a_failed_first_installation_can_be_repeated(cluster_helm, control_plane, api):
    atomic = "--atomic" if cluster_helm.name == "helm3" else "--rollback-on-failure"
    with pytest.raises(HelmError, match="has been uninstalled"):
        install(cluster_helm, atomic, "--timeout=3s", values={"protectApiAddress": True})
    assert leftovers(control_plane) == []
    install(cluster_helm)
    assert api.find(*DAEMONSET)


@pytest.mark.acceptance
@pytest.mark.parametrize("values", [{}, {"protectApiAddress": True}], ids=["defaults", "protected"])
def test_an_upgrade_from_the_last_release_protects_and_can_be_rolled_back(
    cluster_helm, control_plane, api, tmp_path, values
):
    install(cluster_helm, chart=unpack(LAST_RELEASE, tmp_path) / "charts/kubecarp", values=values)
    create_groups(api)
    upgrade(cluster_helm, "--reuse-values")
    wait_protected(control_plane)
    with pytest.raises(HelmError, match=REFUSED):
        cluster_helm.run(*UNINSTALL)
    cluster_helm.run("rollback", RELEASE, "--namespace", NAMESPACE)
    (wait_protected if values else wait_unprotected)(control_plane)


@pytest.mark.acceptance
def test_among_255_groups_only_that_of_the_api_is_protected(cluster_helm, control_plane, api):
    install(cluster_helm)
    create_groups(api)
    for number in range(252):
        api.create(carp_group(f"other-{number}"))
    wait_protected(control_plane)
    with pytest.raises(HelmError, match=REFUSED):
        cluster_helm.run(*UNINSTALL)
    assert kubectl(control_plane, "delete carp --all --wait=false").count(REFUSED) == 2
    assert sorted(group["metadata"]["name"] for group in api.list(GROUP)) == ["api", "unchecked"]


def sync_wave(one):
    return int(one["metadata"].get("annotations", {}).get("argocd.argoproj.io/sync-wave", 0))


def next_in_argo_cd(objects):
    """Argo CD deletes the highest sync wave that still has objects."""
    return [one for one in objects if sync_wave(one) == max(map(sync_wave, objects))]


def next_in_flux(objects):
    prune = "kustomize.toolkit.fluxcd.io/prune"
    return [one for one in objects if one["metadata"].get("annotations", {}).get(prune) != "disabled"]


@pytest.mark.parametrize("select", [next_in_argo_cd, next_in_flux])
def test_a_tool_that_deletes_at_once_and_retries_never_gets_the_daemonset(helm, control_plane, api, select):
    def delete(one):
        """Return whether the object is gone."""
        metadata = one["metadata"]
        words = f"delete {one['kind']} {metadata['name']} -n {metadata.get('namespace', NAMESPACE)}"
        return REFUSED not in kubectl(control_plane, words)

    def attempt():
        chosen = select(objects)
        with ThreadPoolExecutor(8) as pool:
            for one, is_gone in zip(chosen, list(pool.map(delete, chosen)), strict=True):
                if is_gone:
                    objects.remove(one)

    rendered = helm.render()
    control_plane.add_namespace(NAMESPACE)
    control_plane.install([one for one in rendered if one["kind"] == "CustomResourceDefinition"])
    objects = [one for one in rendered if one["kind"] != "CustomResourceDefinition"]
    control_plane.kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all(objects))
    create_groups(api)
    wait_protected(control_plane)
    for _ in range(3):
        attempt()
    assert select(objects) == [one_of(rendered, "DaemonSet")]
    assert api.find(*DAEMONSET)
    if select is next_in_argo_cd:
        assert api.find("v1/ServiceAccount", "kubecarp-agent", NAMESPACE), "a pod needs its token after a reboot"

    kubectl(control_plane, f"delete validatingadmissionpolicybinding {PROTECTION}")
    wait_unprotected(control_plane)
    for _ in range(2):
        attempt()
    assert api.find(*DAEMONSET) is None
    assert select(objects) == []


@pytest.mark.parametrize(
    "values, is_protected",
    [
        ({}, True),
        ({"rbac": {"create": False}}, True),
        ({"protectApiAddress": False}, False),
        ({"admissionPolicy": {"enabled": False}}, False),
        ({"admissionPolicy": {"enabled": False}, "protectApiAddress": True}, True),
    ],
)
def test_a_rendered_manifest_has_the_policy_unless_the_user_opts_out(helm, values, is_protected):
    kinds = [one["kind"] for one in helm.render(values) if one["metadata"]["name"] == PROTECTION]
    assert sorted(kinds) == is_protected * ["ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"]
