"""The values `pools` and `groups`: what Helm refuses, and what the operator does with them in a real API server."""

import json

import pytest
import yaml

from chart.helm import CHART, NAMESPACE, RELEASE, Helm, HelmError, find_object, one_of
from chart.installation import GROUP, IN_FORCE_S, Installation, install, upgrade
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import LabError, wait_until
from lab.kube.control_plane import LOCAL_SERVER, kubeconfig
from lab.kube.operator_process import Operator
from lab.kube.services import POOL, carp_pool

with_api_server = pytest.mark.needs("netns", "kubernetes", "helm4")

RANGE, OTHER_RANGE = "192.0.2.200-192.0.2.209", "192.0.2.210-192.0.2.219"
ADDED = "192.0.2.220-192.0.2.229"
CHECK = {"name": "web", "httpGet": {"port": 80}}
API_GROUP = {"addresses": ["192.0.2.10"], "annotations": {"kubecarp.io/api-address-checked": "true"}}


def lan(**fields):
    return {"pools": {"lan": {"addresses": [RANGE]} | fields}}


@pytest.fixture
def installation(control_plane, tmp_path):
    installation = Installation(control_plane, tmp_path)
    installation.install()
    return installation


@pytest.fixture
def operator(installation, tmp_path):
    """The operator with the rights of the chart, because no kubelet runs its pod."""
    plane = installation.plane
    upgrade(installation.helm, values=lan())
    pod = plane.api.get("apps/v1/Deployment", "kubecarp-operator", NAMESPACE)["spec"]["template"]["spec"]
    (option,) = (word for word in pod["containers"][0]["args"] if word.startswith("--values"))
    login = kubeconfig(
        tmp_path / "login", LOCAL_SERVER, plane.ca, {"token": plane.token(pod["serviceAccountName"], NAMESPACE)}
    )
    process = Operator(plane, login, tmp_path).start(option)
    yield process
    assert process.stop() == 0
    assert "Traceback" not in process.log()


def wait_spec(api, kind, name, **fields):
    return api.wait(kind, name, lambda one: fields.items() <= one["spec"].items(), f"has {fields}")


def wait_event(api, reason, text):
    def is_told():
        events = api.list("events.k8s.io/v1/Event", "default")
        return any(one["reason"] == reason and text in one["note"] for one in events)

    wait_until(is_told, 30, f"an Event says {text}", 0.1)


def test_without_entries_the_operator_gets_no_further_rights(helm):
    assert helm.render({"pools": {"lan": None}, "groups": None}) == helm.render()
    assert not find_object(helm.render(), "ConfigMap", "kubecarp-values")


def test_entries_add_a_config_map_and_the_rights_for_their_names(helm):
    def rules(objects):
        return [rule for one in objects if one["kind"].endswith("Role") for rule in one["rules"]]

    before = helm.render()
    objects = helm.render(lan() | {"groups": {"api": API_GROUP}})
    assert len(objects) == len(before) + 1
    assert [
        (rule["resources"], rule["resourceNames"], rule["verbs"])
        for rule in rules(objects)
        if rule not in rules(before)
    ] == [
        (["carpgroups"], ["api"], ["create", "patch"]),
        (["carppools"], ["lan"], ["create", "patch"]),
        (["configmaps"], ["kubecarp-values"], ["list", "watch"]),
    ]
    # A hook would wait for the health of the release.
    assert "annotations" not in one_of(objects, "ConfigMap", "kubecarp-values")["metadata"]


def test_a_change_of_an_entry_restarts_no_pod(helm):
    first, second = helm.render(lan()), helm.render(lan(priority=1))
    assert [one["kind"] for one in first if one not in second] == ["ConfigMap"]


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
    assert find_object(helm.render(lan(addresses=ranges)), "ConfigMap", "kubecarp-values")


def test_the_examples_are_valid_entries(helm):
    values = {"pools": {}, "groups": {}}
    for path in (CHART.parents[1] / "examples").rglob("*.yaml"):
        for one in yaml.safe_load_all(path.read_text()):
            kind = one.get("kind") if isinstance(one, dict) else None
            if entries := {"CarpPool": "pools", "CarpGroup": "groups"}.get(kind):
                values[entries][f"example-{len(values[entries])}"] = one["spec"]
    assert all(values.values())
    assert find_object(helm.render(values), "ConfigMap", "kubecarp-values")


@with_api_server
def test_the_values_change_what_they_list_and_keep_the_edits(installation, operator):
    api, helm = installation.plane.api, installation.helm
    before = wait_spec(api, POOL, "lan", addresses=[RANGE])
    intranet = {"groups": {"intranet": {"addresses": ["192.0.2.10"], "vhid": 7}}}
    upgrade(helm, values=lan(autoAssign=False, priority=1) | intranet)
    wait_spec(api, POOL, "lan", autoAssign=False)
    wait_spec(api, GROUP, "intranet", vhid=7)

    edit = {"spec": {"addresses": [RANGE, ADDED], "priority": 5, "group": {"resetAfter": "30s"}}}
    installation.plane.run("kubectl", "patch", "carppool", "lan", "--type=merge", "-p", json.dumps(edit))
    difference = "spec.priority is 5 after an edit, but 1 in the Helm values"
    wait_event(api, "ValuesDiffer", difference)
    assert f"CarpPool lan: {difference}" in upgrade(helm, values=lan(addresses=[OTHER_RANGE], priority=1) | intranet)
    after = wait_spec(api, POOL, "lan", addresses=[OTHER_RANGE, ADDED], autoAssign=True, priority=5)
    assert (after["metadata"]["uid"], after["spec"]["group"]["resetAfter"]) == (before["metadata"]["uid"], "30s")

    wait_event(api, "ValuesApplied", f"the entry {RANGE} has left")
    helm.run("rollback", RELEASE, "--namespace", NAMESPACE)
    after = wait_spec(api, POOL, "lan", addresses=[RANGE, ADDED], autoAssign=False, priority=5)
    notes = upgrade(helm, "--reset-values")
    assert "kubectl delete carpgroup intranet\n  kubectl delete carppool lan" in notes
    helm.run("uninstall", RELEASE, "--namespace", NAMESPACE)
    assert api.get(POOL, "lan")["spec"] == after["spec"]
    assert api.get(GROUP, "intranet")["spec"]["vhid"] == 7


@with_api_server
def test_an_entry_that_the_api_server_refuses_is_reported_and_blocks_no_other(installation, operator):
    api = installation.plane.api
    wait_spec(api, POOL, "lan", addresses=[RANGE])
    upgrade(installation.helm, values=lan(addresses=["fd00:::1"]) | {"groups": {"api": API_GROUP}})
    wait_spec(api, GROUP, "api", addresses=["192.0.2.10"])
    wait_event(api, "WriteRefused", "the Helm values of CarpPool lan are not applied: ")
    assert api.get(POOL, "lan")["spec"]["addresses"] == [RANGE]
    assert operator.figures()['carp_operator_refused_writes{kind="Helm values"}'] == 1

    upgrade(installation.helm, values=lan(addresses=[OTHER_RANGE]))
    wait_spec(api, POOL, "lan", addresses=[OTHER_RANGE])
    wait_until(lambda: not any("refused_writes" in name for name in operator.figures()), 10, "the refusal has ended")


@with_api_server
def test_an_object_of_the_last_release_follows_the_values_and_keeps_its_edits(installation, operator):
    api = installation.plane.api
    for name in "edited", "plain":
        body = carp_pool(name, f"192.0.2.{len(name)}", priority=3, group={"healthChecks": [CHECK]})
        body["metadata"]["labels"] = {"kubecarp.io/from-values": "true"}
        words = "apply", "--server-side", "--field-manager=kubecarp-values", "-f", "-"
        installation.plane.run("kubectl", *words, stdin=json.dumps(body))
    added = [{"op": "add", "path": "/spec/addresses/-", "value": ADDED}]
    installation.plane.run("kubectl", "patch", "carppool", "edited", "--type=json", "-p", json.dumps(added))

    pools = {"edited": {"addresses": ["192.0.2.6"]}, "plain": {"addresses": [OTHER_RANGE]}}
    upgrade(installation.helm, values={"pools": pools})
    for name, addresses in ("edited", ["192.0.2.6", ADDED]), ("plain", [OTHER_RANGE]):
        pool = wait_spec(api, POOL, name, priority=0)
        assert (pool["spec"]["addresses"], pool["spec"].get("group")) == (addresses, None)
        assert not pool["metadata"].get("labels")


@with_api_server
def test_helm_refuses_to_drop_the_address_of_the_api_before_it_changes_anything(cluster_helm, api):
    install(cluster_helm)
    group = carp_group("api", "192.0.2.10", "192.0.2.12")
    record = {"kubecarp.io/applied-values": json.dumps({"spec": {"addresses": ["192.0.2.10"]}})}
    group["metadata"]["annotations"] = API_GROUP["annotations"] | record
    api.create(group)
    with pytest.raises(HelmError, match=r"groups.api.addresses lacks 192.0.2.10 .* address of the Kubernetes API"):
        upgrade(cluster_helm, values={"groups": {"api": {"addresses": ["192.0.2.11"]}}})
    assert len(yaml.safe_load(cluster_helm.run("history", RELEASE, "-n", NAMESPACE, "-o", "yaml"))) == 1
    upgrade(cluster_helm, values={"groups": {"api": API_GROUP}})


@with_api_server
def test_deleting_the_manifest_deletes_no_pool_and_no_group(control_plane, api, tmp_path):
    manifest = Helm("helm4", tmp_path).run("template", RELEASE, str(CHART), "-n", NAMESPACE, "--no-hooks")
    control_plane.add_namespace(NAMESPACE)
    control_plane.run("kubectl", "apply", "-f", "-", stdin=manifest)
    crds = "crd/carpgroups.kubecarp.io", "crd/carppools.kubecarp.io"
    control_plane.run("kubectl", "wait", "--for=condition=Established", *crds)
    api.create(carp_pool("lan", RANGE))
    api.create(carp_group("intranet", "192.0.2.10"))
    wait_until(
        lambda: not control_plane.run("kubectl", "delete", "--dry-run=server", crds[0], check=False),
        IN_FORCE_S,
        "the policy is in force",
    )

    with pytest.raises(LabError, match="so that your CarpPools and CarpGroups stay"):
        control_plane.run("kubectl", "delete", "--wait=false", "-f", "-", stdin=manifest)
    assert api.list("apps/v1/DaemonSet", NAMESPACE) == []
    assert api.find(POOL, "lan")
    assert api.find(GROUP, "intranet")
    wait_until(
        lambda: control_plane.run("kubectl", "delete", "--dry-run=server", crds[0], check=False),
        IN_FORCE_S,
        "the CRDs can be deleted",
    )
