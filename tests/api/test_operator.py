"""The operator with a real API server and stub agents on three nodes: its writes, rejections and
Events.
"""

import pytest

from lab.fakes.manifests import REFUSED_LATER, RefusedLater, carp_group, condition
from lab.hosts.namespace import wait_until
from lab.kube.control_plane import ControlPlane
from lab.kube.groups import CARP_NODE, GROUP, NODES, SECRET, entries, ready, reasons_of_events, wait_condition
from lab.kube.kube_client import LONG_S, Json, KubeClient
from lab.kube.objects import secret
from lab.kube.operator_process import NAMESPACE, Operator
from lab.kube.stub_agents import StubAgents
from lab.sampling import in_ci

pytestmark = pytest.mark.needs("netns", "kubernetes")


def test_a_group_reaches_its_nodes_and_its_status_names_the_master(agents: StubAgents, api: KubeClient) -> None:
    group = ready(api)
    programmed = entries(api, "web")
    assert sorted(programmed) == ["a", "b", "c"]
    assert sorted(entry["advskew"] for entry in programmed.values()) == [0, 16, 32]
    best = min(programmed, key=lambda name: programmed[name]["advskew"])
    status = group["status"]
    assert status["master"]["node"] == best
    assert status["successor"] == next(name for name, entry in programmed.items() if entry["advskew"] == 16)
    assert status["summary"] == {"addresses": "10.77.0.100", "members": "3/3"}
    assert (status["advertisementInterval"], status["transitions"], status["readyCount"]) == ("200ms", 1, 3)
    assert 128 <= status["vhid"] == programmed[best]["vhid"]
    assert [member["node"] for member in status["members"]] == sorted(
        programmed, key=lambda name: programmed[name]["advskew"]
    )
    wait_condition(api, "web", "Degraded", "False", "Healthy")
    wait_condition(api, "web", "SplitBrain", "False", "OneMaster")
    assert not group["metadata"].keys() & {"finalizers", "annotations"}, "nothing is added to what the user wrote"


def test_a_key_is_made_and_never_shown(agents: StubAgents, api: KubeClient, operator: Operator) -> None:
    ready(api)
    ring = api.get(SECRET, "kubecarp-key-web", NAMESPACE)
    assert ring["type"] == "kubecarp.io/key-ring"
    assert sorted(ring["data"]) == ["key-1", "sign"]
    assert ring["metadata"]["ownerReferences"][0]["kind"] == "CarpGroup"
    entry = entries(api, "web")["a"]["authentication"]
    owner = api.get(GROUP, "web")["metadata"]["uid"]
    assert entry == {"mode": "Strict", "secretName": "kubecarp-key-web", "owner": owner, "sign": "key-1"}
    assert ring["data"]["key-1"] not in operator.log()


@pytest.mark.parametrize("case", in_ci(REFUSED_LATER, *REFUSED_LATER[::4]), ids=lambda case: case.title)
def test_a_conflicting_group_is_refused_with_a_message(agents: StubAgents, api: KubeClient, case: RefusedLater) -> None:
    for name, spec in case.others.items():
        api.create(carp_group(name) | {"spec": spec})
        wait_condition(api, name, "Accepted", "True")
    for name, data in case.secrets.items():
        api.create(secret(name, NAMESPACE, data))
    api.create(carp_group() | {"spec": case.spec})
    # The message counts nodes, and the operator may see the group before the first report of one.
    api.wait(
        GROUP,
        "web",
        lambda group: condition(group, "Accepted")["message"].startswith(case.message),
        f"says: {case.message}",
    )
    wait_condition(api, "web", "Accepted", "False", case.reason)
    assert entries(api, "web") == {}
    assert condition(api.get(GROUP, "web"), "Ready")["status"] == "False"


def test_a_refused_change_keeps_the_previous_version_running(agents: StubAgents, api: KubeClient) -> None:
    ready(api, "first", "10.77.0.101")
    ready(api, "web", "10.77.0.100")
    before = entries(api, "web")
    api.patch(GROUP, "web", {"spec": {"addresses": ["10.77.0.100", "10.77.0.101"]}})
    refusal = wait_condition(api, "web", "Accepted", "False", "AddressConflict")
    assert refusal["message"].endswith("; the previous version keeps running")
    assert entries(api, "web") == before
    assert api.get(GROUP, "web")["status"]["addresses"] == ["10.77.0.100"]
    assert condition(api.get(GROUP, "web"), "Ready")["status"] == "True"
    api.patch(GROUP, "web", {"spec": {"addresses": ["10.77.0.100", "10.77.0.102"]}})
    wait_condition(api, "web", "Programmed", "True")
    assert entries(api, "web")["a"]["addresses"] == ["10.77.0.100", "10.77.0.102"]


def test_deleting_a_group_lets_a_conflicting_group_run(agents: StubAgents, api: KubeClient) -> None:
    ready(api, "first", vhid=7)
    api.create(carp_group("web", "10.77.0.100", vhid=7))
    wait_condition(api, "web", "Accepted", "False")
    api.delete(GROUP, "first")
    wait_condition(api, "web", "Ready", "True")
    assert api.get(GROUP, "web")["status"]["vhid"] == 7


@pytest.mark.acceptance
@pytest.mark.timeout(300)
def test_255_groups_fit_on_a_network_and_the_next_is_told_why_not(agents: StubAgents, api: KubeClient) -> None:
    for number in range(256):
        api.create(carp_group(f"g{number}", f"fd77::1:{number + 1:x}"))

    def by_readiness(status: str) -> list[Json]:
        return [
            group
            for group in api.list(GROUP)
            if any(
                one["type"] == "Ready" and one["status"] == status
                for one in group.get("status", {}).get("conditions", ())
            )
        ]

    wait_until(lambda: len(by_readiness("True")) == 255, 150, "255 groups are ready", 0.5)
    (refused,) = wait_until(lambda: by_readiness("False"), 30, "the last group has a status too", 0.5)
    refusal = wait_condition(api, refused["metadata"]["name"], "Accepted", "False", "VhidsExhausted")
    assert refusal["message"].startswith(
        "every VHID from 1 to 255 is taken on 10.77.0.0/24, fd77::/64; put further addresses into"
    )
    ready_groups = by_readiness("True")
    assert {group["status"]["vhid"] for group in ready_groups} == set(range(1, 256))
    masters = [group["status"]["master"]["node"] for group in ready_groups]
    assert all(60 <= masters.count(node) <= 110 for node in NODES), "masters are spread over the nodes"
    api.delete(GROUP, ready_groups[0]["metadata"]["name"])
    wait_condition(api, refused["metadata"]["name"], "Ready", "True")


def test_an_idle_operator_writes_nothing(agents: StubAgents, api: KubeClient, operator: Operator) -> None:
    ready(api)
    wait_condition(api, "web", "Degraded", "False")
    settled = operator.settle_fully()
    api.annotate("v1/Node", "a", {"example.com/heartbeat": "1"})
    api.annotate(GROUP, "web", {"example.com/note": "hello"})
    assert operator.settle() == settled


def test_a_manual_edit_of_a_carp_node_is_reverted(agents: StubAgents, api: KubeClient) -> None:
    ready(api)
    before = api.get(CARP_NODE, "a")["spec"]
    api.patch(CARP_NODE, "a", {"spec": {"groups": []}})
    api.wait(CARP_NODE, "a", lambda node: node["spec"] == before, "is as it was")
    api.delete(CARP_NODE, "b")
    api.wait(CARP_NODE, "b", lambda node: node["spec"]["groups"], "is back")


def test_the_operator_follows_added_and_deleted_nodes(
    agents: StubAgents, api: KubeClient, control_plane: ControlPlane
) -> None:
    ready(api)
    control_plane.add_node("d", "10.77.0.4")
    api.wait(GROUP, "web", lambda group: group["status"]["summary"]["members"] == "4/4", "has four members")
    api.delete("v1/Node", "d")
    api.wait(GROUP, "web", lambda group: group["status"]["summary"]["members"] == "3/3", "has three members")
    api.wait_gone(CARP_NODE, "d")
    control_plane.set_ready("c", None)
    api.wait(
        GROUP, "web", lambda group: group["status"]["summary"]["members"] == "2/3", "has a member that is not ready"
    )
    assert "c" in entries(api, "web"), "a node that is not ready stays a member"


def test_labels_decide_who_is_a_member(agents: StubAgents, api: KubeClient) -> None:
    ready(api, members=2, nodeSelector={"matchExpressions": [{"key": "zone", "operator": "In", "values": ["a", "b"]}]})
    assert sorted(entries(api, "web")) == ["a", "b"]
    api.patch("v1/Node", "b", {"metadata": {"labels": {"zone": "x"}}})
    wait_until(lambda: sorted(entries(api, "web")) == ["a"], LONG_S, "b is no member any more")
    wait_condition(api, "web", "Degraded", "True", "NoBackup")


def test_maintenance_and_a_cordoned_node_are_demoted(agents: StubAgents, api: KubeClient) -> None:
    ready(api)
    ready(api, "kept", "10.77.0.101", onCordon="Keep")
    api.annotate("v1/Node", "a", {"kubecarp.io/maintenance": "true"})
    wait_until(lambda: entries(api, "web")["a"].get("demotion") == 200, LONG_S, "a is in maintenance")
    api.patch("v1/Node", "b", {"spec": {"unschedulable": True}})
    wait_until(lambda: entries(api, "web")["b"].get("demotion") == 100, LONG_S, "b is demoted")
    assert "demotion" not in entries(api, "kept")["b"]
    api.annotate("v1/Node", "a", {"kubecarp.io/maintenance": None})
    wait_until(lambda: "demotion" not in entries(api, "web")["a"], LONG_S, "a is back")


@pytest.mark.acceptance
def test_vhids_come_from_the_configured_range(agents: StubAgents, api: KubeClient, operator: Operator) -> None:
    operator.stop()
    operator.start("--vhid-range", "128-130")
    try:
        for number in range(3):
            ready(api, f"g{number}", f"10.77.0.{101 + number}")
        assert sorted(group["status"]["vhid"] for group in api.list(GROUP)) == [128, 129, 130]
        api.create(carp_group("last", "10.77.0.120"))
        wait_condition(api, "last", "Accepted", "False", "VhidsExhausted")
    finally:
        operator.stop()
        operator.start()


@pytest.mark.parametrize(
    "text", ["語" * 250, "😀" * 250, "a\x7f\x85\u2028\ufffe\x1b\\ud83d\\😀"], ids=["Japanese", "emoji", "controls"]
)
def test_text_in_any_script_reaches_entries_conditions_and_events(agents, api, text):
    ready(api, healthChecks=[{"name": "disk", "exec": {"command": ["/bin/echo", text]}}])
    assert entries(api, "web")["a"]["healthChecks"][0]["exec"]["command"][1] == text
    api.patch(GROUP, "web", {"spec": {"authentication": {"secretRef": {"name": text}}}})
    assert text in wait_condition(api, "web", "Accepted", "False", "SecretNotFound")["message"]
    assert "NotAccepted" in reasons_of_events(api, "web")
