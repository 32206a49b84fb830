"""The plugin connects its findings by data, and prints each cause once."""

import errno
import hashlib
import io
import json
from dataclasses import replace

import pytest
from rich.console import Console

from carp_operator.api.names import REFUSED_WRITES_ANNOTATION
from carp_operator.api.reasons import Note
from carp_operator.api.refused_writes import WriteTarget, Written
from carp_operator.cli.access.cluster import Cluster
from carp_operator.cli.checks import client_checks
from carp_operator.cli.health.evaluation import evaluate
from carp_operator.cli.health.repeats import mark_repeats, merge_by_cause
from carp_operator.cli.model.logged_refusals import find_logged_refusal
from carp_operator.cli.show.pool import find_pool_detail
from carp_operator.cli.show.views import render_status
from carp_operator.kube import paths
from unit.operator.cli.faults import FAULTS, Scene, cluster_with, failing, kyverno
from unit.operator.cli.samples import healthy
from unit.operator.fake_cluster import NOW, FakeApi, ago, carp_node, group, lease, member, node, report, run

MESSAGE_FIELDS = {"message", "warnings", "problems", "outdatedView", "outdatedProxy", "forwardingFault"}
REASON_IS_A_MESSAGE = {"fence", "clientList", "detour"}


def shown(api, *argv):
    return " ".join(run(api, *argv)[1].split())


def evaluated(api):
    snapshot = Cluster(api, "kubecarp-system").snapshot()
    return snapshot, evaluate(snapshot, NOW)


def scrambled(text):
    return hashlib.sha256(text.encode()).hexdigest()


def reworded(value, field="", parent=""):
    """Return an object with gibberish in place of each message of kubecarp. Equal messages stay equal."""
    if isinstance(value, dict):
        return {name: reworded(one, name, field) for name, one in value.items()}
    if isinstance(value, list):
        return [reworded(one, field, parent) for one in value]
    is_message = field in MESSAGE_FIELDS or (field == "reason" and parent in REASON_IS_A_MESSAGE)
    return scrambled(value) if is_message else value


def conclusions(snapshot, status):
    """Return all that the plugin concludes, without any message."""
    pairs = status.by_urgency()
    causes = [finding.cause for _, finding in pairs]
    return {
        "headline": status.headline,
        "findings": [(subject, one.severity, one.code, one.objects) for subject, one in pairs],
        "causes": [(cause.code, causes.index(cause)) for cause in causes],
        "repeats": [one.brief for _, one in pairs],
        "printed": [(subject, one.code) for subject, one in merge_by_cause(status.without_repeats().by_urgency())],
        "pools": [
            [(subject, one.code) for subject, one in find_pool_detail(pool, snapshot, status).findings]
            for pool in snapshot.pools
        ],
    }


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.sampled(12)
def test_a_fault_gives_the_released_result_whatever_its_messages_say(fault):
    _, exit_code, reasons = FAULTS[fault]
    api = cluster_with(fault)
    snapshot, status = evaluated(api)
    expected = conclusions(snapshot, status)
    assert (run(api, "status", "--check")[0], {one.code for _, one in status.by_urgency()}) == (exit_code, reasons)

    api.objects = reworded(api.objects)
    assert conclusions(*evaluated(api)) == expected
    assert run(api, "status", "--check")[0] == exit_code

    # The plugin's own messages decide nothing either.
    own = {
        field: {
            subject: tuple(replace(one, message="?") for one in found)
            for subject, found in getattr(status, field).items()
        }
        for field in ("group_findings", "node_findings", "service_findings", "pool_findings")
    }
    assert conclusions(snapshot, mark_repeats(replace(status, **own))) == expected


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.sampled(12)
def test_findings_with_the_same_cause_hide_no_message_of_each_other(fault):
    """The exceptions name their own pod or object, and one of them serves as an example."""
    examples = {Note.SIDECAR_NOT_RUNNING, Note.NOT_REPORTING, Note.WRITE_REFUSED, Note.SPLIT_BRAIN}
    messages = {}
    for _, finding in evaluated(cluster_with(fault))[1].by_urgency():
        assert finding.code
        assert finding.cause.code
        if finding.code not in examples:
            assert messages.setdefault(finding.cause, finding.message) == finding.message


@pytest.mark.parametrize(
    "fault, described, cause",
    [
        ("check_fails_everywhere", "intranet", "Connection refused (port 8082)"),
        ("kube_proxy_fails_everywhere", "lan-1", "Connection refused"),
        ("wrong_signature", "intranet", "wrong signature"),
        ("split_brain", "intranet", "receive no adverts"),
        ("client_list_fails", "intranet", "TCP port 9112 is closed"),
        ("no_fence", "intranet", "nft is missing"),
        ("missing_secret", "second", "Secret absent is not"),
        ("pool_that_selects_no_node", "more", "edge=yes matches no node"),
        ("address_of_the_api", "api", "it has the address of the control plane"),
        ("full_pool", "lan", "is full"),
        ("two_full_pools", "more", "is full"),
        ("webhook_refuses_keys", "lan-1", "was blocked due to the following policies require-labels:"),
    ],
)
def test_status_and_describe_print_a_cause_once(fault, described, cause):
    api = cluster_with(fault)
    assert (shown(api, "status").count(cause), shown(api, "describe", described).count(cause)) == (1, 1)


def test_a_check_that_fails_everywhere_has_one_effect_and_scripts_get_all_findings():
    api = cluster_with("check_fails_everywhere")
    for command in ["status"], ["describe", "intranet"]:
        text = shown(api, *command)
        assert (text.count("cannot serve"), text.count("the check itself may be wrong")) == (1, 1)
        assert "(port 8082); the check itself may be wrong, so compare `healthChecks` in CarpGroup intranet" in text
    assert shown(api, "status", "-o", "json").count("cannot serve") == 7
    assert "(port 8082)" in api.objects[paths.carp_group("intranet")]["status"]["summary"]["message"]


def pool_with_a_failing_check(nodes="abc", **fields):
    scene = Scene()
    scene.pool("lan", "10.77.0.200", group={"healthChecks": [{"name": "kubelet", "httpGet": {"port": 10284}}]})
    scene.rest()
    scene.reports(nodes, "lan-1", **failing("kubelet", "Connection refused"), **fields)
    scene.wait()
    return scene.api()


@pytest.mark.parametrize(
    "nodes, remedy",
    [
        ("abc", "the check itself may be wrong, so compare `group.healthChecks` in CarpPool lan with the server"),
        ("ab", "make the checks pass on one member"),
    ],
)
def test_a_failing_check_is_printed_as_result_cause_and_remedy(nodes, remedy):
    api = pool_with_a_failing_check(nodes)
    for command in ["status"], ["describe", "lan-1"], ["describe", "lan"], ["doctor", "--no-connect"]:
        after_result = shown(api, *command).partition("no other member has taken over ")[2]
        assert f"Connection refused (port 10284); {remedy}" in after_result
    assert api.objects[paths.carp_group("lan-1")]["status"]["summary"]["message"].endswith(remedy)
    assert run(api, "status", "--check")[0] == 1


def test_a_failing_check_does_not_hide_a_service_without_pods():
    api = pool_with_a_failing_check(servicesWithoutPods=["default/web"])
    for command in ["status"], ["describe", "lan-1"], ["describe", "lan"]:
        assert shown(api, *command).count("Service default/web has no ready pod") == 1
    assert shown(api, "status").startswith("lan-1 (default/web) is not served; intranet has a master")


def test_doctor_prints_the_cause_of_a_refused_connection_once(monkeypatch):
    monkeypatch.setattr(client_checks, "connect", lambda *_: errno.ECONNREFUSED)
    monkeypatch.setattr(client_checks, "is_local", lambda _: False)
    api = pool_with_a_failing_check()
    text = shown(api, "doctor")
    assert (text.count("port 10284"), "refuses connections from this computer; see lan-1 above" in text) == (1, True)

    # Without the findings of the status, the note is the only place for the cause.
    api.forbidden.add(paths.carp_nodes())
    assert shown(api, "doctor").count("port 10284") == 1


def test_the_refusal_of_a_webhook_is_one_line_and_is_printed_once():
    api = cluster_with("webhook_refuses_groups")
    text = shown(api, "status")
    assert (text.count("was blocked"), "\\n" in text) == (1, False)
    assert "tries again by itself; the same holds for lan-3, lan-4 and lan-5" in text
    assert "default/web0 it waits for a write that the API server refuses (also default/web1," in text

    # Without the Lease, the Services are the only place that has the reason.
    del api.objects[paths.lease("kubecarp-system", "kubecarp-operator")]["metadata"]["annotations"][
        REFUSED_WRITES_ANNOTATION
    ]
    assert "was blocked due to the following policies require-labels:" in shown(api, "status")


def test_each_refusal_names_its_own_objects():
    scene = Scene()
    scene.refuse(
        {WriteTarget(Written.KEY, name): "exceeded quota" for name in ("intranet", "lan-1")}
        | {WriteTarget(Written.CARP_NODE, name): kyverno(f"CarpNode//{name}") for name in ("node-a", "node-b")}
    )
    scene.wait()
    lines = run(scene.api(), "status")[1].splitlines()
    assert [line.split()[-1] for line in lines if "exceeded quota" in line] == ["lan-1"]
    assert [line.split()[-1] for line in lines if "was blocked" in line] == ["node-b"]


@pytest.mark.parametrize("refused", [WriteTarget(Written.KEY, "lan-1"), WriteTarget(Written.CARP_NODE, "other")])
def test_a_refused_write_does_not_hide_why_another_group_is_not_stored(refused):
    scene = Scene()
    scene.refuse({refused: "exceeded quota"})
    scene.wait()
    api = scene.api()
    for condition in api.objects[paths.carp_group("intranet")]["status"]["conditions"]:
        if condition["type"] == "Programmed":
            condition |= {"status": "False", "reason": "NotStored", "message": "the definition of CarpNode is older"}
    assert "intranet the definition of CarpNode is older" in shown(api, "status")


def test_a_refusal_is_printed_once_if_the_lease_has_no_room_for_all_groups():
    scene = Scene()
    names = [f"group-{number}" for number in range(12)]
    for number, name in enumerate(names):
        scene.apply_group(name, f"10.77.0.{110 + number}")
    scene.refuse({WriteTarget(Written.KEY, name): "exceeded quota" for name in names})
    scene.wait()
    assert shown(scene.api(), "status").count("exceeded quota") == 1


def test_split_brains_of_different_nodes_are_both_printed_although_the_rivals_answer_no_pings():
    scene = Scene()
    scene.reports("ab", "intranet", state="Master")
    scene.reports("ac", "lan-1", state="Master")
    scene.wait()
    avoided = [{"name": name, "state": "Dead", "since": ago(20)} for name in "bc"]
    scene.node_status("a")["detour"]["avoidedHosts"] = avoided
    for name in "bc":
        del scene.node_status(name)["detour"]
    text = shown(scene.api(), "status")
    assert ("a and b are masters" in text, "a and c are masters" in text) == (True, True)


@pytest.mark.parametrize("recovered_node", ["b", "c"])
def test_describe_keeps_the_event_of_a_check_that_has_recovered_while_another_fails(recovered_node):
    lasting = {"name": "disk", "passing": False, "message": "exit code 1"}
    scene = Scene()
    scene.reports("b", healthChecks=[lasting])
    scene.rest()
    passing = {"name": "http", "passing": False, "message": "timed out"}
    scene.reports(recovered_node, healthChecks=[lasting, passing] if recovered_node == "b" else [passing])
    scene.rest()
    scene.reports("c")
    scene.reports("b", healthChecks=[lasting])
    scene.wait()
    assert f"health check http fails on {recovered_node}: timed out" in shown(scene.api(), "describe", "intranet")


def test_describe_keeps_the_event_of_an_earlier_mistake_in_the_spec():
    scene = Scene()
    scene.apply_group("second", "10.77.0.101", authentication={"secretRef": {"name": "absent"}})
    scene.rest()
    scene.apply_group("second", "192.0.2.1")
    scene.wait()
    text = shown(scene.api(), "describe", "second")
    assert (text.count("Secret absent is not"), text.count("without an interface in the subnet")) == (1, 1)


def test_kubectl_get_shows_the_reason_of_a_webhook():
    summary = cluster_with("webhook_refuses_keys").objects[paths.carp_group("lan-1")]["status"]["summary"]["message"]
    assert "The label is required" in summary.splitlines()[0]


def test_a_logged_refusal_is_found_by_its_field():
    line = json.dumps({"time": ago(30), "msg": "other words", "refusal": "no label"})
    assert find_logged_refusal("Lease", [line]).error == "no label"


@pytest.mark.parametrize(
    "fault, awaited",
    [
        ("two_full_pools", {"lan", "more"}),
        ("full_pool_beside_one_for_others", {"lan"}),
        ("pool_in_another_network", {"more"}),
        ("pool_that_excludes_the_service", {"more"}),
        ("request_outside_the_pools", set()),
    ],
)
def test_a_waiting_service_appears_in_each_pool_that_it_waits_for(fault, awaited):
    api = cluster_with(fault)
    assert {pool for pool in ("lan", "more") if "default/late" in shown(api, "describe", pool)} == awaited


def test_two_full_pools_are_one_cause():
    assert shown(cluster_with("two_full_pools"), "status").count("is full") == 1


def test_a_user_who_may_not_list_namespaces_sees_the_service_in_each_pool_that_it_may_wait_for():
    api = cluster_with("full_pool_beside_one_for_others")
    api.forbidden.add(paths.namespaces())
    assert all("default/late" in shown(api, "describe", pool) for pool in ("lan", "more"))


def test_a_group_with_the_address_of_a_service_is_not_told_to_edit_a_generated_group():
    text = shown(cluster_with("group_with_the_address_of_a_service"), "status")
    assert "choose another address, or remove it from CarpPool lan, and run `kubectl carp reassign default/web`" in text
    assert "CarpPool lan " not in text, "the plugin of 0.10.0 would take that for a fault of the pool"


def test_describe_gives_one_count_of_members_after_a_death():
    text = shown(cluster_with("dead_backup"), "describe", "intranet")
    assert ("2 of 3 could have the addresses" in text, "3 members could" in text) == (True, False)


def test_no_agent_reports_after_an_uninstallation():
    text = shown(healthy(lease(silent_s=12)), "status")
    assert ("kubecarp is not installed" in text, "agents report" in text) == (True, False)


def test_the_help_of_drain_says_that_it_needs_an_option():
    assert "kubectl carp drain {--simulate|--wait|--move} [OPTIONS] NODE" in shown(FakeApi(), "drain", "--help")


@pytest.mark.parametrize(
    "fault, notes",
    [
        ("nothing", []),
        ("dead_backup_that_is_not_ready", ["  NOTE: MemberNotReady"] * 2),
        ("check_fails_everywhere", ["  NOTE: MasterCannotServe,HealthCheckFailed"]),
    ],
)
def test_the_tables_fit_80_columns_and_lose_no_reason_code(fault, notes):
    api = cluster_with(fault)
    api.objects[paths.service("default", "web")]["metadata"]["name"] = "ingress-nginx"
    snapshot, status = evaluated(api)
    console = Console(file=io.StringIO(), width=80)
    console.print(render_status(status, snapshot, NOW)[2])
    header, *rows = console.file.getvalue().splitlines()
    assert (len(rows), max(map(len, [header, *rows])) <= 80) == (2 + len(notes), True)
    assert [row for row in rows if row.startswith(" ")] == notes
    assert {"GROUP", "ADDRESSES", "MASTER", "SUCCESSOR", "MEMBERS", "SERVICES"} <= set(header.split())
    assert "GROUP VHID ADDRESSES MASTER SINCE SUCCESSOR MEMBERS SERVICES NOTE" in shown(api, "status")


def after_ten_silent_seconds(clocks_ahead_s, last_report_s, *, heartbeats_show_it=True):
    """Node 0 answers no pings, and has last reported so long ago. The others have these clocks."""
    names = [f"node-{number}" for number in range(len(clocks_ahead_s) + 1)]
    states = ["Master" if name == "node-1" else "Backup" for name in names]
    bodies = [lease(), group("intranet", *map(member, names, states)), *map(node, names)]
    for name, state, ahead_s in zip(names, states, [0, *clocks_ahead_s], strict=True):
        body = carp_node(name, report("intranet", state))
        # An observer has written a heartbeat just now, so its report is newer than that of node 0.
        written_s = last_report_s if name == "node-0" else 0
        body["metadata"]["managedFields"] = [{"subresource": "status", "time": ago(written_s)}]
        body["status"]["heartbeat"] = {"time": ago(written_s - ahead_s * heartbeats_show_it), "periodSeconds": 20}
        if name != "node-0":
            avoided = {"name": "node-0", "state": "Dead", "since": ago(10 - ahead_s)}
            body["status"]["detour"] = {"active": True, "avoidedHosts": [avoided]}
        bodies.append(body)
    return run(FakeApi(*bodies), "status")[1]


@pytest.mark.parametrize("clocks_ahead_s", [[0, 0], [0, -30], [0, 300], [-30], [-30, -300], [30, 300]], ids=str)
def test_wrong_clocks_do_not_change_whether_a_node_is_down_or_cut_off(clocks_ahead_s):
    assert after_ten_silent_seconds(clocks_ahead_s, last_report_s=12).startswith("node-0 is down")
    assert after_ten_silent_seconds(clocks_ahead_s, last_report_s=2).startswith("node-0 is cut off")


def test_a_clock_that_was_slow_only_at_the_death_does_not_revive_a_node():
    assert after_ten_silent_seconds([0, -30], last_report_s=12, heartbeats_show_it=False).startswith("node-0 is down")
