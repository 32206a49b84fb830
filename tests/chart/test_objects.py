"""The values `pools` and `groups`: what Helm refuses, and what the Job does with its rights in a real API server."""

import sys

import pytest
import yaml

from chart.helm import CHART, NAMESPACE, RELEASE, HelmError, find_object, one_of
from chart.installation import GROUP, Installation, install, upgrade
from chart.rendered import assert_least_privileges
from lab.fakes.manifests import carp_group
from lab.kube.control_plane import LOCAL_SERVER
from lab.kube.services import POOL, carp_pool

with_api_server = pytest.mark.needs("netns", "kubernetes", "helm4")

RANGE, OTHER_RANGE = "192.0.2.200-192.0.2.209", "192.0.2.210-192.0.2.219"
API_GROUP = {"addresses": ["192.0.2.10"], "annotations": {"kubecarp.io/api-address-checked": "true"}}


def lan(**fields):
    return {"pools": {"lan": {"addresses": [RANGE]} | fields}}


@pytest.fixture
def installation(control_plane, tmp_path):
    installation = Installation(control_plane, tmp_path)
    installation.install()
    return installation


@pytest.fixture
def run_job(installation, tmp_path):
    """Run the program of the Job under its account, because no kubelet does. Returns its output."""
    plane = installation.plane

    def run(values):
        text = installation.helm.run("template", RELEASE, str(CHART), "-n", NAMESPACE, values=values)
        objects = [one for one in yaml.load_all(text, yaml.CSafeLoader) if one]
        for one in objects:
            if one["metadata"].get("labels", {}).get("app.kubernetes.io/component") == "apply":
                plane.api.apply(one)
        pod = one_of(objects, "Job")["spec"]["template"]["spec"]
        file = tmp_path / "objects.json"
        file.write_text(one_of(objects, "ConfigMap", "kubecarp-apply")["data"]["objects.json"])
        account = plane.credentials(tmp_path / "account", pod["serviceAccountName"], NAMESPACE)
        host, port = LOCAL_SERVER.removeprefix("https://").split(":")
        environment = f"KUBERNETES_SERVICE_HOST={host}", f"KUBERNETES_SERVICE_PORT={port}"
        program = pod["containers"][0]["args"][0]
        command = "env", *environment, sys.executable, "-c", program, str(file), str(account)
        return plane.namespace.run("sh", "-c", '"$@" 2>&1', "sh", *command, check=False)

    return run


def test_without_entries_the_chart_has_no_job_and_no_further_rights(helm):
    assert helm.render({"pools": {"lan": None}, "groups": None}) == helm.render()
    assert not find_object(helm.render(), "Job")


def test_entries_add_only_a_job_that_may_write_them(helm):
    before = helm.render()
    objects = helm.render(lan() | {"groups": {"api": API_GROUP}})
    assert all(one in objects for one in before)
    added = [one for one in objects if one not in before]
    assert {one["kind"] for one in added} == {"ConfigMap", "ServiceAccount", "ClusterRole", "ClusterRoleBinding", "Job"}
    assert [
        (rule["resources"], rule["resourceNames"], rule["verbs"]) for rule in one_of(added, "ClusterRole")["rules"]
    ] == [
        (["carpgroups"], ["api"], ["get", "create", "patch"]),
        (["carppools"], ["lan"], ["get", "create", "patch"]),
    ]
    assert_least_privileges(added)


def test_kubectl_gets_a_new_job_for_new_values(helm):
    first, second = (one_of(helm.render(values), "Job")["metadata"]["name"] for values in (lan(), lan(priority=1)))
    assert first != second


@pytest.mark.parametrize(
    "values, message",
    [
        (lan(autoassign=False), "pools.lan.autoassign is an unknown field. These are known here: addresses,"),
        (lan(addresses=RANGE), f'pools.lan.addresses is "{RANGE}": write a list'),
        (lan(addresses=[]), "pools.lan.addresses is empty"),
        (lan(addresses=None), "pools.lan.addresses is missing"),
        (lan(addresses=["192.0.2.300"]), 'pools.lan.addresses[0] is "192.0.2.300", which is no address'),
        (lan(addresses=["192.0.2.200-300"]), '"192.0.2.200-300", which is no address'),
        (lan(group={"hostPorts": "open"}), 'pools.lan.group.hostPorts is "open": write one of'),
        (lan() | {"loadBalancer": {"enabled": False}}, "pools.lan would have no effect"),
        ({"pools": {"LAN": {"addresses": [RANGE]}}}, "pools.LAN is no valid name"),
        ({"pools": {"lan": [RANGE]}}, "write a map of fields"),
        ({"groups": {"api": {"addresses": [RANGE]}}}, f'groups.api.addresses[0] is "{RANGE}", but only a pool'),
        ({"groups": {"api": API_GROUP | {"vhid": 256}}}, "groups.api.vhid is 256: write a number from 1 to 255"),
        ({"groups": {"api": API_GROUP | {"annotations": {"a": True}}}}, "groups.api.annotations.a is true: write text"),
    ],
)
def test_a_typo_is_refused_with_its_place(helm, values, message):
    with pytest.raises(HelmError) as error:
        helm.render(values)
    assert message in str(error.value)


def test_each_spelling_of_a_range_is_accepted(helm):
    ranges = ["192.0.2.200-239", "192.0.2.10 - 19", "192.0.2.64/28", "192.0.2.5", "::1000-::10ff", "2001:db8::/120"]
    assert find_object(helm.render(lan(addresses=ranges)), "Job")


def test_the_examples_are_valid_entries(helm):
    values = {"pools": {}, "groups": {}}
    for path in (CHART.parents[1] / "examples").rglob("*.yaml"):
        for one in yaml.safe_load_all(path.read_text()):
            kind = one.get("kind") if isinstance(one, dict) else None
            if entries := {"CarpPool": "pools", "CarpGroup": "groups"}.get(kind):
                values[entries][f"example-{len(values[entries])}"] = one["spec"]
    assert all(values.values())
    assert find_object(helm.render(values), "Job")


@with_api_server
def test_the_job_creates_and_changes_objects_and_deletes_none(installation, run_job):
    api = installation.plane.api
    values = lan(autoAssign=False) | {"groups": {"intranet": {"addresses": ["192.0.2.10"], "vhid": 7}}}
    assert run_job(values) == "CarpGroup intranet is applied\nCarpPool lan is applied\n"
    before = api.get(POOL, "lan")
    assert before["spec"]["autoAssign"] is False
    run_job(lan(addresses=[OTHER_RANGE]))
    after = api.get(POOL, "lan")
    assert (after["spec"]["addresses"], after["spec"]["autoAssign"]) == ([OTHER_RANGE], True)
    assert after["metadata"]["uid"] == before["metadata"]["uid"]

    notes = upgrade(installation.helm, "--reset-values")
    assert "kubectl delete carpgroup intranet\n  kubectl delete carppool lan" in notes
    installation.helm.run("uninstall", RELEASE, "--namespace", NAMESPACE)
    assert api.get(POOL, "lan") == after
    assert api.get(GROUP, "intranet")["spec"]["vhid"] == 7


@with_api_server
def test_the_job_changes_nothing_if_the_api_server_refuses_one_object(installation, run_job):
    output = run_job(lan(addresses=["fd00:::1"]) | {"groups": {"api": API_GROUP}})
    assert output.startswith("CarpPool lan of the Helm values cannot be applied: ")
    assert "spec.addresses" in output
    assert installation.plane.api.list(GROUP) == []


@with_api_server
def test_a_pool_that_was_applied_by_hand_is_adopted_only_with_all_its_addresses(installation, run_job):
    api = installation.plane.api
    api.create(carp_pool("lan", OTHER_RANGE, autoAssign=False))
    assert f"lack {OTHER_RANGE} of the existing CarpPool lan, which was not created" in run_job(lan())
    assert api.get(POOL, "lan")["spec"]["addresses"] == [OTHER_RANGE]
    run_job(lan(addresses=[OTHER_RANGE, RANGE]))
    spec = api.get(POOL, "lan")["spec"]
    assert (spec["addresses"], spec["autoAssign"]) == ([OTHER_RANGE, RANGE], False)


@with_api_server
def test_the_job_does_not_take_the_address_of_the_api_away(installation, run_job):
    run_job({"groups": {"api": API_GROUP}})
    output = run_job({"groups": {"api": {"addresses": ["192.0.2.11"]}}})
    assert "lack 192.0.2.10 of the existing CarpGroup api, which has the address of the Kubernetes API" in output
    assert installation.plane.api.get(GROUP, "api")["spec"]["addresses"] == ["192.0.2.10"]


@with_api_server
def test_helm_refuses_to_lose_an_address_before_it_changes_anything(cluster_helm, api):
    install(cluster_helm)
    api.create(carp_pool("lan", OTHER_RANGE))
    group = carp_group("api", "192.0.2.10")
    group["metadata"] |= {"annotations": API_GROUP["annotations"], "labels": {"kubecarp.io/from-values": "true"}}
    api.create(group)
    with pytest.raises(HelmError, match=f"pools.lan.addresses lacks {OTHER_RANGE} .* `kubectl edit carppool lan`"):
        upgrade(cluster_helm, values=lan())
    with pytest.raises(HelmError, match=r"groups.api.addresses lacks 192.0.2.10 .* address of the Kubernetes API"):
        upgrade(cluster_helm, values={"groups": {"api": {"addresses": ["192.0.2.11"]}}})
    assert len(yaml.safe_load(cluster_helm.run("history", RELEASE, "-n", NAMESPACE, "-o", "yaml"))) == 1
