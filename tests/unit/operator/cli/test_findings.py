"""Each finding of ``kubectl carp status`` with its severity, its code and its whole message, and the headline."""

from dataclasses import replace

import pytest

from carp_operator.api.node import read_carp_node, read_node
from carp_operator.api.pool import read_pool
from carp_operator.api.reasons import PoolReason
from carp_operator.api.service import read_service
from carp_operator.cli.health.evaluation import evaluate
from carp_operator.cli.health.service_findings import egress_findings
from carp_operator.cli.model.node_pods import NodePod
from carp_operator.cli.model.snapshot import EventSnapshot, OperatorLease, Snapshot, read_group_snapshot
from carp_operator.cli.model.stuck_pods import PodProblem, Workload
from unit.operator.fake_cluster import NODES, NOW, ago, carp_node, entry, group, members, node, report, service

SERVED, ERROR, UNKNOWN = "web has a master", "web is not served", "it is unknown whether web is served"
WELL, GROUP, NODE = f"{SERVED}; all is well", f"{SERVED}; web needs attention", f"{SERVED}; node-a needs attention"
CHECK_HOST = "check the host and its network"


def snapshot(*bodies, **fields):
    """A healthy cluster with the group web, in which these objects are replaced or added."""
    everything = [web(), *map(node, NODES), *map(carp_node, NODES), *bodies]

    def read(kind, reader):
        return {body["metadata"]["name"]: reader(body) for body in everything if body["kind"] == kind}

    return Snapshot(
        groups=tuple(read("CarpGroup", read_group_snapshot).values()),
        nodes=read("Node", read_node),
        carp_nodes=read("CarpNode", read_carp_node),
        services=tuple(read("Service", read_service).values()),
        pools=tuple(read("CarpPool", read_pool).values()),
        **fields,
    )


def lines(status):
    found = (f"{subject} {one.severity.name} {one.code}: {one.message}" for subject, one in status.by_urgency())
    return [status.headline, *found]


def said(*bodies, names=(), **fields):
    return lines(evaluate(snapshot(*bodies, **fields), NOW, names))


def web(**fields):
    return group("web", *members(), **fields)


def reporting(name="node-a", **status):
    body = carp_node(name)
    body["status"] |= status
    return body


def avoiding(state, *hosts, **detour):
    return reporting(
        detour={"avoidedHosts": [{"name": name, "state": state, "since": ago(5)} for name in hosts]} | detour
    )


def with_condition(body, kind, reason):
    body["status"]["conditions"].append({"type": kind, "status": "False", "reason": reason, "message": "why"})
    return body


@pytest.mark.parametrize(
    "conditions, headline, findings",
    [
        ("Accepted False Invalid, Programmed False NotAccepted", GROUP, ["WARNING Invalid: Accepted"]),
        ("Accepted False Invalid, Ready False NoMaster", ERROR, ["ERROR NoMaster: Ready", "WARNING Invalid: Accepted"]),
        (
            "SplitBrain True SeveralMasters, Ready False SeveralMasters",
            "web has several masters, so clients may fail",
            ["ERROR SplitBrain: SplitBrain"],
        ),
        ("Ready Unknown NoReadyNode", UNKNOWN, ["WARNING NoReadyNode: Ready"]),
        ("Ready False NoMaster, Unserved True NoMaster", ERROR, ["ERROR NoMaster: Ready"]),
        ("Unserved True NoLocalPod", ERROR, ["ERROR NoLocalPod: Unserved"]),
        ("Programmed False Refused", GROUP, ["WARNING Refused: Programmed"]),
        (
            "Programmed False Pending, Degraded True NoBackup",
            GROUP,
            ["WARNING NoBackup: Degraded", "INFO Pending: Programmed"],
        ),
    ],
)
def test_each_cause_in_the_conditions_gives_one_finding(conditions, headline, findings):
    given = {kind: (status, reason, kind) for kind, status, reason in map(str.split, conditions.split(","))}
    assert said(web(conditions=given)) == [headline, *(f"web {one}" for one in findings)]


def test_a_refused_group_that_runs_nowhere_is_down():
    conditions = {"Accepted": ("False", "Invalid", "why"), "Programmed": ("False", "NotAccepted", "")}
    assert said(group("web", conditions=conditions)) == [ERROR, "web ERROR Invalid: why"]


def test_groups_that_the_operator_has_not_seen_are_sorted_by_urgency():
    bodies = web(metadata={"generation": 2}), group("zoo") | {"status": {}}, group("app", *members())
    status = evaluate(snapshot(*bodies), NOW)
    assert [one.name for one in status.groups] == ["zoo", "web", "app"]
    assert lines(status) == [
        "zoo is not served; the other 2 groups have a master; web needs attention",
        "web WARNING NotSeen: the operator has not looked at its newest version yet; does it run?",
        "zoo ERROR NotSeen: the operator has not looked at it yet; does it run?",
    ]


@pytest.mark.parametrize("master, before", [("node-a", "still says node-a"), ("", "names no master yet")])
def test_a_master_that_the_status_has_missed_for_ten_seconds_is_shown(master, before):
    def after(seconds):
        newer = carp_node("node-b", report("web", "Master", since=seconds))
        return evaluate(snapshot(group("web", *members(master)), newer), NOW)

    assert after(9).groups[0].master == master
    (shown,) = after(10).groups
    assert (shown.master, shown.since, shown.successor) == (
        "node-b",
        ago(10),
        "node-c" if "still" in before else "node-a",
    )
    assert lines(after(10))[1] == (
        f"web WARNING OperatorLate: node-b reports that it has the addresses, for 10s, and the status {before}: "
        "the operator does not keep up; does it run?"
    )


def test_a_group_without_a_ready_node_is_down_whatever_its_status_says():
    status = evaluate(snapshot(*(node(name, ready=False) for name in NODES)), NOW)
    cause = "Kubernetes says that the node is not ready"
    remedy = "check that it has power, that its kubelet runs, and that it reaches the API server"
    effect = "so its addresses are probably offline; node-a had them last"
    assert lines(status) == [
        f"3 nodes are not ready; {UNKNOWN}",
        *(f"{name} WARNING NotReady: {cause}; {remedy}" for name in NODES),
        f"web ERROR NoReadyNode: Kubernetes calls none of its nodes ready, {effect}",
    ]
    (shown,) = status.groups
    assert ({(one.ready, one.message) for one in shown.members}, shown.successor) == ({(False, cause)}, "")


@pytest.mark.parametrize(
    "state, off, avoids, resets",
    [
        ("Silent", "", ", so new connections avoid its pods", ""),
        ("Dead", "", ", so new connections avoid its pods", ", and those that depended on it may have been reset"),
        ("Dead", "no kube-proxy", "", ""),
    ],
)
def test_a_host_that_does_not_answer_is_no_ready_member(state, off, avoids, resets):
    mark = EventSnapshot(time=ago(5), reason="Marked", note="two pods", warning=True, about="node-b")
    marks = (mark, replace(mark, time=ago(6), note="too old"), replace(mark, about="node-c", note="another"))
    status = evaluate(snapshot(avoiding(state, "node-b", reason=off), marks=marks), NOW)
    assert lines(status)[1:] == [
        f"node-b WARNING Avoided: it stopped answering node-a 5s ago{avoids}{resets}; {CHECK_HOST}",
        f"web WARNING Avoided: node-b does not answer pings; {CHECK_HOST}",
        "node-b INFO Marked: two pods",
    ]
    (shown,) = status.groups
    member = shown.member("node-b")
    assert (member.state, member.since, member.message) == (state, "", "it does not answer pings")
    assert (shown.ready_count, shown.successor) == (2, "node-c")


def test_a_drained_host_that_does_not_answer_concerns_only_a_group_without_another_backup():
    drained = node("node-b", maintenance=True)
    assert said(drained, avoiding("Dead", "node-b"))[0] == f"node-b is down for 5s; {SERVED}"
    both = said(drained, avoiding("Dead", "node-b", "node-c"))
    assert f"web WARNING Avoided: node-b and node-c do not answer pings; {CHECK_HOST}" in both


OF_A_NODE = {
    "WARNING SidecarNotRunning: the sidecar does not run; look at the node's pod": (
        f"{UNKNOWN}; kubecarp does not run on node-a",
        carp_node("node-a", running=False),
    ),
    "WARNING OutdatedView: its view of the Services is old, because it lags": (NODE, reporting(outdatedView="it lags")),
    "WARNING Problem: full disk": (NODE, reporting(problems=["full disk"])),
    "WARNING NotReporting: no agent has reported, but 1 group should run; look at the node's pod": (
        f"{UNKNOWN}; node-a needs attention",
        carp_node("node-a", entries=(entry("web"),), reported=False),
    ),
    "INFO Maintenance: it takes no addresses while another member can": (WELL, node("node-a", maintenance=True)),
    "INFO Cordoned: it hands over what it has, except groups with onCordon: Keep": (
        WELL,
        node("node-a", cordoned=True),
    ),
    "WARNING OutdatedProxy: why": (NODE, reporting(detour={"outdatedProxy": "why"})),
    "INFO DetourProblem: why": (f"{SERVED}; the detour has a problem", reporting(detour={"problems": ["why"]})),
    "INFO Warning: why (affects 10.0.0.5 of web)": (
        f"{SERVED}; a node has a warning",
        carp_node("node-a", report("web", warnings=["why"])),
    ),
    "INFO ClientsWouldHang: waiting clients could hang after a failover: why (affects 10.0.0.5 of web)": (
        f"{SERVED}; waiting clients could hang after a failover",
        carp_node("node-a", report("web", clientList={"state": "Failing", "reason": "why"})),
    ),
}


@pytest.mark.parametrize("finding", OF_A_NODE, ids=lambda text: text.partition(":")[0])
def test_the_finding_of_a_node_shows_also_for_its_group_alone(finding):
    headline, body = OF_A_NODE[finding]
    assert said(body) == said(body, names=["web"]) == [headline, f"node-a {finding}"]


@pytest.mark.parametrize("hosts, named", [("bx", "node-b"), ("cb", "node-b and node-c"), ("bcd", "node-b and 2 more")])
def test_ready_nodes_that_answer_no_ping_are_named(hosts, named):
    unknown = reporting(detour={"unknownHosts": [f"node-{letter}" for letter in hosts]})
    assert said(node("node-d"), unknown)[1:] == [
        f"node-a INFO NoPing: its pings to {named} get no answer; allow them between the nodes"
    ]


def test_a_host_that_is_back_gets_a_note_while_rules_avoid_it():
    note = "it answers again, but new connections still avoid its pods until Kubernetes has dropped the former ones"
    assert said(avoiding("Returning", "node-b")) == [WELL, f"node-b INFO Avoided: {note}"]
    assert said(avoiding("Returning", "node-b", reason="off")) == [WELL]


def test_a_logged_warning_shows_for_a_quarter_of_an_hour_and_only_with_its_group():
    logged = [
        {"program": "sidecar", "message": "why", "time": ago(age_s), "group": name}
        for age_s, name in ((900, ""), (5, ""), (6, "web"), (7, "other"))
    ]
    body = reporting(loggedWarnings=logged, groups=[report("other", warnings=["of another group"])])
    assert said(body, names=["web"])[1:] == [
        "node-a INFO Logged: 5s ago, its sidecar logged: why",
        "node-a INFO Logged: 6s ago, its sidecar logged about web: why",
    ]
    assert said(body)[1::3] == [
        "node-a INFO Warning: of another group",
        "node-a INFO Logged: 7s ago, its sidecar logged about other: why",
    ]


def test_one_cause_on_several_nodes_or_services_is_named_once():
    off = [reporting(name, detour={"reason": reason}) for name, reason in zip(NODES, "xxy", strict=True)]
    reasons = {"one": "Filtered", "two": "Filtered", "harmless": "OneNode"}
    services = [with_condition(service(name, "10.0.0.5"), "kubecarp.io/Spread", why) for name, why in reasons.items()]
    assert said(*off, *services) == [
        f"{SERVED}; 2 Services are not spread",
        "node-a INFO DetourOff: x (also on node-b)",
        "node-c INFO DetourOff: y",
        "default/one INFO NotSpread: one node serves it alone: why (also default/two)",
    ]
    assert said(services[0]) == [
        f"{SERVED}; 1 Service is not spread",
        "default/one INFO NotSpread: one node serves it alone: why",
    ]


@pytest.mark.parametrize(
    "names, headline",
    [
        ("a", f"default/a has no address; {SERVED}; default/aa needs attention"),
        ("ab", f"default/a and default/b have no address; {SERVED}; default/aa and default/bb need attention"),
    ],
)
def test_services_that_do_not_get_what_they_ask_for_are_counted(names, headline):
    def egress(name, reason):
        return with_condition(service(name, "10.0.0.5"), "kubecarp.io/Egress", reason)

    bodies = [service(name, waiting="full") for name in names] + [egress(2 * name, "Pending") for name in names]
    assert said(egress("idle", "NoPods"), *bodies) == [
        headline,
        *(f"default/{name} WARNING PoolExhausted: full" for name in names),
        *(f"default/{2 * name} WARNING Pending: egress: why" for name in names),
        "default/idle INFO NoPods: egress: why",
    ]


@pytest.mark.parametrize(
    "reason, finding",
    [
        (
            "",
            "WARNING NotSeen: the operator has not looked at it yet; does it run, and with loadBalancer.enabled=true?",
        ),
        ("Invalid", "WARNING Invalid: why"),
        (PoolReason.REVERSED, f"INFO {PoolReason.REVERSED}: why"),
    ],
)
def test_a_pool_that_does_not_serve_is_named_unless_a_group_was_asked_for(reason, finding):
    pool = {
        "kind": "CarpPool",
        "metadata": {"name": "lan"},
        "spec": {"addresses": ["10.0.0.9"]},
        "status": {"conditions": []},
    }
    if reason:
        with_condition(pool, "Ready", reason)
    assert said(pool) == [f"{SERVED}; pool lan needs attention", f"pool lan {finding}"]
    assert said(pool, names=["web"]) == [WELL]


def test_the_operator_is_silent_after_twenty_seconds_and_gone_after_ten():
    def after(seconds, **fields):
        return said(operator=OperatorLease(holder="x", renewed=NOW - seconds), **fields)[1:]

    assert after(19) == after(9, uninstalled=True) == []
    remedy = "what is shown may be old. Failover does not need it; look at its pod"
    assert after(20) == [f"operator WARNING OperatorSilent: the operator has been silent for 20s: {remedy}"]
    remedy = "so the groups show their last status; install the chart again, or delete them"
    assert after(10, uninstalled=True) == [f"operator WARNING Uninstalled: it is gone with the agents, {remedy}"]


@pytest.mark.parametrize(
    "ready, headline, severity", [(0, "; pods of kubecarp do not start", "WARNING"), (1, "", "INFO")]
)
def test_pods_that_do_not_start_need_attention_if_none_is_ready(ready, headline, severity):
    workload = Workload(name="agent", namespace="carp", component="agent", desired=3, existing=3, ready=ready)
    problems = tuple(PodProblem(workload, word, "why") for word in "AB")
    status = evaluate(Snapshot(groups=(), nodes=None, pod_problems=problems), NOW)
    assert lines(status) == [f"no CarpGroups{headline}", f"agent {severity} A: why", f"agent {severity} B: why"]
    assert status.hidden == {"nodes"}


def test_nodes_without_a_report_are_listed_but_are_no_fault():
    status = evaluate(snapshot(node("new"), carp_node("node-c", reported=False)), NOW)
    assert (status.unreported, status.hidden, lines(status)) == (("new", "node-c"), set(), [WELL])


@pytest.mark.parametrize("reason, cause", [("Pending", "the pool is full"), ("NoSelector", "why")])
def test_egress_that_only_waits_for_an_address_says_why_there_is_none(reason, cause):
    body = with_condition(service("web", waiting="the pool is full"), "kubecarp.io/Egress", reason)
    assert [one.message for one in egress_findings(read_service(body))] == [f"egress: {cause}"]


def test_a_pod_that_is_replaced_gives_notes_and_one_whose_agent_stays_unready_a_warning():
    away = members(node_b={"ready": False, "reason": "SidecarNotRunning"})
    degraded = group("web", *away, conditions={"Degraded": ("True", "MemberNotReady", "why")})
    assert said(degraded, carp_node("node-b", running=False), node_pods={"node-b": NodePod("pod", "carp", NOW)}) == [
        WELL,
        "node-b INFO Updating: its pod of kubecarp is starting or being replaced",
        "web INFO Updating: the pod of kubecarp on node-b is starting or being replaced",
    ]
    fault = "its agent is not ready: it does not reach the API server, or its pod fails"
    assert said(node_pods={"node-b": NodePod("pod", "carp", agent_overdue_at=0)}) == [
        f"{SERVED}; node-b needs attention",
        f"node-b WARNING NotReporting: {fault}; `kubectl -n carp logs pod -c agent` says why",
    ]


@pytest.mark.parametrize("reason", ["NotProgrammed", "Starting"])
def test_a_group_that_starts_in_a_young_pod_says_nothing_of_a_replacement(reason):
    starting = members(node_b={"ready": False, "reason": reason})
    degraded = group("web", *starting, conditions={"Degraded": ("True", "MemberNotReady", "why")})
    assert said(degraded, node_pods={"node-b": NodePod("pod", "carp", NOW - 30)}) == [
        WELL,
        "web INFO Updating: it is still starting on node-b",
    ]


def test_a_new_group_does_not_show_what_was_logged_about_a_deleted_one_of_the_same_name():
    new = web()
    new["metadata"]["creationTimestamp"] = ago(30)
    logged = [{"program": "sidecar", "message": "why", "time": ago(age_s), "group": "web"} for age_s in (31, 30)]
    assert said(new, reporting(loggedWarnings=logged))[1:] == [
        "node-a INFO Logged: 30s ago, its sidecar logged about web: why"
    ]
