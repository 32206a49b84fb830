"""Each sign of an outdated report has the effects that the table in ``doubts.py`` gives it, and no others."""

import copy
from dataclasses import replace

import pytest

from carp_common.documents.schema import read
from carp_common.objects.group import GroupStatus
from carp_common.status.severity import Severity
from carp_operator.api.group import format_time
from carp_operator.api.node import read_carp_node
from carp_operator.cli.health.evaluation import evaluate
from carp_operator.cli.health.evidence import Evidence
from carp_operator.cli.health.findings import worst
from carp_operator.cli.model.node_pods import NodePod
from carp_operator.cli.model.snapshot import Snapshot, read_group_snapshot
from carp_operator.controller.cache import Kind
from carp_operator.groups import doubts
from carp_operator.groups.doubts import Doubt, Effect, doubt_about, unheard_members
from carp_operator.groups.plan.continuity import working_nodes
from lab.fakes.prebuilt import prebuilt
from lab.fakes.world import Cluster

RANKED = [{"node": "a", "priority": 255}, {"node": "b", "priority": 200}, {"node": "c", "priority": 100}]
WARNING = "the rules are refused"


@prebuilt
def running():
    """The master is a, and its detour has a warning."""
    cluster = Cluster()
    cluster.agents["a"].detour = {"problems": [WARNING]}
    cluster.apply_group("web", priorities=RANKED)
    cluster.add_node("a", since=cluster.time)
    cluster.settle()
    cluster.now += 60
    return cluster


def last_report(cluster, **fields):
    cluster.agents["a"].reporting = False
    cluster.write_status(Kind.CARP_NODE, "a", cluster.objects[Kind.CARP_NODE]["a"]["status"] | fields)


def node_not_ready(cluster):
    cluster.agents["a"].reporting = cluster.agents["a"].up = False
    cluster.add_node("a", ready=False)


def sidecar_not_running(cluster):
    cluster.agents["a"].up = False


def no_report_since_ready(cluster):
    cluster.agents["a"].reporting = False
    cluster.add_node("a", since=cluster.time)


def missed_roll_call(cluster):
    cluster.agents["a"].reporting = cluster.agents["a"].up = False
    for seconds in (1, 2, 6):
        cluster.now += seconds
        cluster.settle()


def ignores_changes(cluster):
    cluster.agents["a"].reporting = False
    cluster.apply_group("web", priorities=RANKED, macAddress="Interface")
    cluster.settle()
    cluster.now += 20


def unreadable(cluster):
    cluster.cache.world.unreadable_nodes.add("a")


def outdated_view(cluster):
    last_report(cluster, outdatedView="it lags")


def agent_not_ready(_cluster):
    return {"a": NodePod("pod", "carp", agent_overdue_at=0)}


def missed_heartbeat(cluster):
    last_report(cluster, heartbeat={"time": format_time(cluster.now - 100), "periodSeconds": 60})


IS_DOWN = "NO_NEW_GROUPS REPORT_IGNORED MEMBER_NOT_READY FINDING NO_EVIDENCE"
SIGNS = {
    Doubt.NODE_NOT_READY: (node_not_ready, f"{IS_DOWN} SERVICES_OUTDATED NO_OTHER_FINDINGS"),
    Doubt.SIDECAR_NOT_RUNNING: (sidecar_not_running, IS_DOWN),
    Doubt.NO_REPORT_SINCE_READY: (no_report_since_ready, "MEMBER_NOT_READY SERVICES_OUTDATED NO_EVIDENCE"),
    Doubt.MISSED_ROLL_CALL: (missed_roll_call, "REPORT_IGNORED MEMBER_NOT_READY SERVICES_OUTDATED NO_EVIDENCE"),
    Doubt.IGNORES_CHANGES: (ignores_changes, "MEMBER_NOT_READY SERVICES_OUTDATED NO_EVIDENCE"),
    Doubt.UNREADABLE: (unreadable, "NO_NEW_GROUPS"),
    Doubt.OUTDATED_VIEW: (outdated_view, "SERVICES_OUTDATED FINDING"),
    Doubt.AGENT_NOT_READY: (agent_not_ready, "FINDING NO_EVIDENCE"),
    Doubt.MISSED_HEARTBEAT: (missed_heartbeat, "FINDING NO_EVIDENCE"),
}


def observe(sign):
    """Give node a the sign, and return the effects that the operator and the plugin show."""
    cluster = running()
    before = copy.deepcopy(cluster.objects[Kind.GROUP]["web"])
    pods = SIGNS[sign][0](cluster) or {}
    cluster.settle()
    world, status = cluster.cache.world, cluster.status("web")
    member = next(one for one in status["members"] if one["node"] == "a")
    carp_nodes = {name: read_carp_node(body) for name, body in cluster.objects[Kind.CARP_NODE].items()}
    snapshot = Snapshot(groups=(read_group_snapshot(before),), nodes=world.nodes, carp_nodes=carp_nodes, node_pods=pods)
    shown = evaluate(snapshot, cluster.now)
    findings = shown.node_findings.get("a", ())
    # No other node is there to confirm that a is master.
    alone = Evidence(replace(snapshot, carp_nodes={"a": carp_nodes["a"]}), cluster.now, ())
    stored = replace(read_group_snapshot(cluster.objects[Kind.GROUP]["web"]), master="a")
    seen = {
        Effect.NO_EVIDENCE: alone.doubt_master(stored),
        Effect.NO_NEW_GROUPS: "a" not in working_nodes(world),
        Effect.REPORT_IGNORED: member["state"] == "Unknown",
        Effect.MEMBER_NOT_READY: not member["ready"],
        Effect.SERVICES_OUTDATED: doubt_about("a", unheard_members(read(GroupStatus, status)), carp_nodes),
        Effect.FINDING: worst(findings) > Severity.INFO,
        Effect.NO_OTHER_FINDINGS: WARNING not in [one.message for one in findings],
    }
    assert seen.keys() == set(Effect)
    return {effect for effect, is_seen in seen.items() if is_seen}, shown


@pytest.mark.parametrize("sign", Doubt, ids=lambda sign: sign.name)
def test_each_sign_has_its_effects(sign):
    assert observe(sign)[0] == doubts._EFFECTS[sign] == {Effect[name] for name in SIGNS[sign][1].split()}


@pytest.mark.parametrize(
    "sign, effect",
    [
        pytest.param(sign, Effect[name], id=f"{sign.name}-{name}")
        for sign, (_, names) in SIGNS.items()
        for name in names.split()
        # A member without a sidecar reports no group, so there is no report to ignore.
        if sign is not Doubt.SIDECAR_NOT_RUNNING or name not in ("REPORT_IGNORED", "MEMBER_NOT_READY")
    ],
)
def test_an_effect_ends_when_its_cell_leaves_the_table(monkeypatch, sign, effect):
    running()
    for same in with_the_same_reason(sign):
        monkeypatch.setitem(doubts._EFFECTS, same, doubts._EFFECTS[same] - {effect})
    assert effect not in observe(sign)[0]


def with_the_same_reason(sign):
    reason = doubts.MEMBER_REASONS.get(sign)
    return {sign, *(other for other, code in doubts.MEMBER_REASONS.items() if code == reason)}


@pytest.mark.parametrize("sign", doubts.MEMBER_REASONS)
def test_doubts_that_a_status_cannot_tell_apart_have_the_same_effects(sign):
    assert all(doubts._EFFECTS[other] == doubts._EFFECTS[sign] for other in with_the_same_reason(sign))


@pytest.mark.parametrize("sign", [Doubt.NODE_NOT_READY, Doubt.SIDECAR_NOT_RUNNING, Doubt.NO_REPORT_SINCE_READY])
def test_the_plugin_corrects_an_old_status_by_the_table(monkeypatch, sign):
    assert not observe(sign)[1].groups[0].member("a").ready
    monkeypatch.setitem(doubts._EFFECTS, sign, set())
    assert observe(sign)[1].groups[0].member("a").ready
