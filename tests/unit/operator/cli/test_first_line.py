"""``kubectl carp status`` says first whether the addresses are served, and then each cause once."""

import json
import re

import pytest

from carp_operator import __version__
from carp_operator.kube import paths
from unit.operator.cli.samples import workload
from unit.operator.fake_cluster import (
    NODES,
    FakeApi,
    ago,
    carp_node,
    group,
    lease,
    member,
    members,
    node,
    report,
    run,
    service,
)

HEARS = {"master": {"source": "10.0.0.1"}}
OVERDUE = {"heartbeat": {"time": ago(200), "periodSeconds": 60}}
DEAD = {"detour": {"avoidedHosts": [{"name": "node-a", "state": "Dead", "since": ago(23)}]}}


def reporting(name, *reports, **status):
    body = carp_node(name, *reports)
    body["status"] |= {"agent": {"version": "0.9.0"}} | status
    return body


def agents(reset_after="3s", wanted=3):
    body = workload("DaemonSet", "agent", wanted=wanted, made=wanted, ready=wanted)
    body["spec"] = {"template": {"spec": {"containers": [{"args": [f"--reset-after={reset_after}"]}]}}}
    return body


def operators(replicas=2):
    return workload("Deployment", "operator", wanted=replicas, made=replicas, ready=replicas)


def cluster(*bodies):
    """The group web, whose master is node-a. The bodies replace or add objects."""
    reports = [
        reporting("node-a", report("web", "Master")),
        *(reporting(name, report("web", **HEARS)) for name in NODES[1:]),
    ]
    return FakeApi(group("web", *members()), *map(node, NODES), *reports, lease(), agents(), operators(), *bodies)


def after_a_death(*bodies, names=("web", "mail")):
    """node-a has died 23 s ago, node-b has taken over, and the operator has noticed."""
    silent = {"ready": False, "state": "Unknown", "reason": "Silent", "message": "it has stopped responding"}
    degraded = {"Degraded": ("True", "MemberNotReady", "node-a cannot take over: it has stopped responding")}
    return cluster(
        *(group(name, *members("node-b", node_a=silent), conditions=degraded) for name in names),
        reporting("node-b", *(report(name, "Master", since=23) for name in names), **DEAD),
        reporting("node-c", *(report(name, **HEARS) for name in names), **DEAD),
        *bodies,
    )


def shown(api, *words):
    return run(api, *(words or ["status"]))[1]


def first_line(api):
    line = shown(api).splitlines()[0]
    assert json.loads(shown(api, "status", "-o", "json"))["headline"] == line
    return line


def web(**conditions):
    return group("web", *members(), conditions=conditions)


@pytest.mark.parametrize(
    "others, line",
    [("", "web has a master"), ("x", "both groups have a master"), ("xy", "all 3 groups have a master")],
)
def test_a_sound_cluster(others, line):
    assert first_line(cluster(*(group(name, *members()) for name in others))) == f"{line}; all is well"


@pytest.mark.parametrize("is_ready, state", [(True, "Ready"), (False, "NotReady")])
def test_a_dead_node_is_explained_once(is_ready, state):
    api = after_a_death(node("node-a", ready=is_ready))
    assert first_line(api) == "node-a is down for 23s; both groups have a master"
    text = shown(api)
    assert f"node-a   Down(Kubernetes:{state})   " in text
    assert [line for line in text.splitlines() if "; check" in line or "responding" in line] == [
        (
            "node-a   it stopped answering node-b 23s ago, so new connections avoid its pods, and those that depended "
            "on it were reset after 3s; check the host and its network"
        )
    ]
    assert "responding" not in shown(api, "doctor")
    assert "responding" in shown(api, "status", "-o", "json"), "scripts get every finding"


@pytest.mark.parametrize(
    "bodies, words",
    [
        ([agents("30s")], "pods, and those that depended on it were reset after 30s; check"),
        ([agents("Never")], "avoid its pods; check"),
        ([group("db", *members("node-b"), spec={"resetAfter": "Never"})], "reset after 3s (db: never); check"),
        ([agents("Never"), group("db", *members("node-b"), spec={"resetAfter": "9s"})], "not reset (db: after 9s);"),
    ],
)
def test_the_time_of_the_resets_is_the_one_that_is_set(bodies, words):
    assert words in shown(after_a_death(*bodies))


def test_a_user_who_may_not_list_nodes_or_workloads_learns_the_same():
    api = after_a_death()
    api.forbidden = {paths.deployments("kubecarp-system"), paths.daemon_sets("kubecarp-system")}
    assert "those that depended on it may have been reset;" in shown(api)
    assert "kubecarp 0.9.0: the operator runs, and 2 of 3 agents report\n" in shown(api)
    api.forbidden.add(paths.nodes())
    assert first_line(api).startswith("node-a is down; both groups have a master")


def test_a_death_that_takes_the_last_backup_says_so():
    api = after_a_death(group("web", member("node-a"), member("node-b", "Master")), names=["web"])
    assert first_line(api) == "node-a is down for 23s; web has a master; web needs attention"
    assert "web   no other node could take over; repair a member, or add a node\n" in shown(api)


def test_a_member_with_priority_0_does_not_make_a_death_appear_twice():
    silent = {"ready": False, "state": "Unknown", "reason": "Silent", "message": "it has stopped responding"}
    never = {"ready": False, "reason": "PriorityZero", "message": "priority 0: it never becomes master"}
    degraded = {"Degraded": ("True", "MemberNotReady", "node-a cannot take over: it has stopped responding")}
    web = group("web", *members("node-b", node_a=silent, node_c=never), conditions=degraded)
    text = shown(after_a_death(web, names=["web"]))
    assert ("responding" in text, "no other node could take over" in text) == (False, True)


def test_a_dead_node_does_not_hide_why_the_ready_members_have_no_master():
    silent = {"ready": False, "state": "Unknown", "reason": "Silent", "message": "it has stopped responding"}
    down = group("web", *members("", node_a=silent), conditions={"Ready": ("False", "NoMaster", "the hook fails")})
    api = cluster(down, *(reporting(name, report("web"), **DEAD) for name in NODES[1:]))
    assert "the hook fails" in shown(api)


def test_a_node_that_still_reports_is_not_called_down():
    api = after_a_death(reporting("node-a", heartbeat={"time": ago(5), "periodSeconds": 60}))
    assert first_line(api).startswith("node-a is cut off from the other nodes for 23s; ")
    assert "CutOff(Kubernetes:Ready)" in shown(api)


def test_a_silent_master_is_never_named_without_a_mark():
    api = cluster(reporting("node-b", report("web", **HEARS), **DEAD))
    assert first_line(api) == "node-a is down for 23s; it is unknown whether web is served"
    assert re.search(r"\nweb +1 +10.0.0.5 +node-a\(silent\) +1h ", shown(api))
    assert "Master:        node-a (silent) on eth0" in shown(api, "describe", "web")
    assert json.loads(shown(api, "status", "-o", "json"))["groups"][0]["master"]["doubt"] == "silent"


def test_a_dead_master_is_replaced_at_once_even_without_pings():
    api = cluster(reporting("node-b", report("web", "Master", since=2)))
    assert re.search(r"\nweb +1 +10.0.0.5 +node-b +2s ", shown(api))


def test_a_dead_master_whose_clock_was_ahead_does_not_displace_its_successor():
    api = after_a_death(reporting("node-a", report("web", "Master", since=15)), names=["web"])
    assert re.search(r"\nweb +1 +10.0.0.5 +node-b ", shown(api))


def test_a_master_whose_agent_is_silent_counts_only_while_a_backup_hears_it():
    api = cluster(reporting("node-a", report("web", "Master"), **OVERDUE))
    assert first_line(api) == "web has a master; node-a needs attention"
    api.put_all(reporting(name, report("web", **HEARS), **OVERDUE) for name in NODES[1:])
    assert first_line(api) == "it is unknown whether web is served; 3 nodes need attention"
    assert "node-a(unconfirmed)" in shown(api)


def test_a_backup_that_hears_nobody_does_not_confirm_a_master_whose_agent_is_silent():
    backups = (reporting(name, report("web")) for name in NODES[1:])
    api = cluster(reporting("node-a", report("web", "Master"), **OVERDUE), *backups)
    assert first_line(api).startswith("it is unknown whether web is served")


def test_the_report_of_a_backup_that_the_operator_calls_silent_does_not_count():
    silent = {"ready": False, "state": "Unknown", "reason": "Silent", "message": "it has stopped responding"}
    api = cluster(
        group("web", *members(node_b=silent, node_c=silent)), reporting("node-a", report("web", "Master"), **OVERDUE)
    )
    assert "it is unknown whether web is served" in first_line(api)


@pytest.mark.parametrize(
    "bodies, answer",
    [
        ([], "by the nodes' last reports, web has a master"),
        ([reporting(name) for name in NODES], "it is unknown whether web is served"),
        ([reporting("node-b", report("web", "Master"))], "it is unknown whether web is served"),
        ([reporting("node-a", report("web", "Master", fitness="Failing"))], "it is unknown whether web is served"),
        ([web(Unserved=("True", "MasterCannotServe", "old"))], "it is unknown whether web is served"),
        ([group("web") | {"status": {}}], "web is not served"),
    ],
)
def test_without_an_operator_only_the_nodes_are_believed(bodies, answer):
    assert first_line(cluster(lease(silent_s=60), *bodies)) == f"{answer}; the operator is silent"


def without_master(*ready):
    return group("web", *members(""), conditions={"Ready": ready})


NO_POD = {"service": "default/shop", "reason": "NoReadyPod", "message": "why"}


@pytest.mark.parametrize(
    "body, answer",
    [
        (without_master("False", "NoMaster", "why"), "web is not served"),
        (web(Unserved=("True", "MasterCannotServe", "why")), "web is not served"),
        (web(Ready=("Unknown", "NoReadyNode", "why")), "it is unknown whether web is served"),
        (web(SplitBrain=("True", "SeveralMasters", "why")), "web has several masters, so clients may fail"),
        (web(Degraded=("True", "AddressTaken", "why")), "web shares an address with another host, so clients may fail"),
        (without_master("True", "Parked", "why"), "web has no master, but keeps its addresses for up to 60s"),
        (
            group("web", *members(), conditions={"Unserved": ("True", "NoReadyPod", "why")}, unserved=[NO_POD]),
            "default/shop is not served; web has a master",
        ),
        (
            group("web", *members(""), summary={"services": "default/shop +1"}),
            "web (default/shop +1) is not served",
        ),
    ],
)
def test_each_state_of_a_group_has_its_answer(body, answer):
    idle = [] if "master" in body["status"] else [reporting("node-a", report("web"))]
    assert first_line(cluster(body, *idle)) == answer


def test_a_group_whose_master_is_outside_the_cluster_has_a_master():
    api = cluster(without_master("True", "MasterOutside", "why"), reporting("node-a", report("web", **HEARS)))
    assert first_line(api).startswith("web has a master")


def test_the_groups_that_are_not_served_come_before_the_others():
    down = [group(name, *members("")) for name in "xyz"]
    assert first_line(cluster(*down[:2])) == "x and y are not served; web has a master"
    assert first_line(cluster(*down, group("db", *members()))) == (
        "3 groups are not served; the other 2 groups have a master"
    )


@pytest.mark.parametrize("fields", [{"servicesWithoutPods": ["default/shop"]}, {"forwardingFault": "why"}])
def test_an_outage_that_only_the_master_reports_so_far_puts_the_group_in_doubt(fields):
    api = cluster(reporting("node-a", report("web", "Master", **fields)))
    assert first_line(api).startswith("it is unknown whether web is served")


def test_many_services_without_a_ready_pod_are_counted():
    outages = [NO_POD | {"service": f"default/{name}"} for name in "xyz"]
    body = group("web", *members(), conditions={"Unserved": ("True", "NoReadyPod", "why")}, unserved=outages)
    assert first_line(cluster(body)) == "3 Services are not served; web has a master"


def test_one_split_is_explained_once():
    def split(name):
        message = f"node-a and node-b are masters; `kubectl carp doctor {name}` tests the network"
        return group(name, *members(), conditions={"SplitBrain": ("True", "SeveralMasters", message)})

    assert shown(cluster(*map(split, ["web", "x", "y"]))).count("are masters") == 1


def test_a_pool_outside_the_subnet_is_explained_once():
    message = "no node has an interface in the subnet of"
    ready = {"type": "Ready", "status": "False", "reason": "NoNetwork", "message": f"{message} 192.0.2.1"}
    pool = {"kind": "CarpPool", "metadata": {"name": "lan"}, "spec": {"addresses": ["192.0.2.1"]}}
    waiting = service("shop", waiting=f"{message} CarpPool lan (192.0.2.1)")
    waiting["status"]["conditions"][0]["reason"] = "NoNetwork"
    api = cluster(pool | {"status": {"conditions": [ready]}}, waiting)
    assert first_line(api) == "default/shop has no address; web has a master; pool lan needs attention"
    assert shown(api).count(message) == 1


def test_agents_that_run_nowhere_are_explained_once():
    stopped = {"ready": False, "state": "Unknown", "reason": "SidecarNotRunning"}
    message = "no member has the addresses: node-a, node-b and node-c: the sidecar does not run"
    down = group(
        "web", *(member(name, **stopped) for name in NODES), conditions={"Ready": ("False", "NoMaster", message)}
    )
    text = shown(cluster(down, agents(wanted=0), *(carp_node(name, running=False) for name in NODES)))
    assert text.startswith("web is not served; kubecarp does not run on 3 nodes\n")
    assert text.count("the sidecar does not run") == 1
    assert "because the DaemonSet kubecarp-agent selects no node; correct its nodeSelector" in text


def test_an_operator_without_replicas_is_told_how_to_come_back():
    text = shown(cluster(operators(0), lease(silent_s=60)))
    assert "`kubectl -n kubecarp-system scale deployment kubecarp-operator --replicas=2`" in text
    assert "its pod" not in text


@pytest.mark.parametrize(
    "bodies, line",
    [
        ([], "kubecarp 0.9.0: the operator runs (2 of 2 pods are ready), and 3 of 3 agents report"),
        ([lease(silent_s=12)], "kubecarp 0.9.0: the operator was last seen 12s ago, and 3 of 3 agents report"),
        ([agents(wanted=4)], "and 3 of 4 agents report"),
        ([reporting("node-c", agent={"version": "0.8.0"})], "kubecarp 0.8.0 and 0.9.0: the operator runs"),
        ([reporting("node-c", agent={"version": "0.10.0"})], "kubecarp 0.9.0 and 0.10.0: the operator runs"),
    ],
)
def test_the_status_shows_the_version_and_what_runs(bodies, line):
    assert line in shown(cluster(*bodies))


def test_a_new_installation_shows_its_version_before_any_agent_reports():
    daemon_set = agents()
    daemon_set["metadata"]["labels"]["app.kubernetes.io/version"] = "0.9.1"
    assert "kubecarp 0.9.1: no operator is visible, and 0 of 3 agents report" in shown(FakeApi(daemon_set))


def test_the_requests_do_not_depend_on_the_size_of_the_cluster(monkeypatch):
    def requests(api):
        paths_asked = []
        monkeypatch.setattr(api, "_check", paths_asked.append)
        shown(api)
        return sorted(paths_asked)  # The plugin sends them from several threads.

    more = [f"other-{number}" for number in range(100)]
    large = after_a_death(*map(node, more), *map(carp_node, more), names=["web", *more])
    assert requests(large) == requests(after_a_death())


def test_version_is_a_command_too():
    assert run(FakeApi(), "version") == run(FakeApi(), "--version") == (0, f"kubectl carp, version {__version__}\n", "")


def test_a_split_is_named_although_one_master_answers_no_ping():
    api = cluster(
        web(SplitBrain=("True", "SeveralMasters", "why")),
        reporting("node-a", report("web", "Master", since=20), heartbeat={"time": ago(5), "periodSeconds": 60}),
        reporting("node-b", report("web", "Master"), **DEAD),
    )
    assert first_line(api) == (
        "node-a is cut off from the other nodes for 23s; web has several masters, so clients may fail"
    )


@pytest.mark.parametrize("seen, is_known", [((0, 0), False), ((0, None), False), ((0, 1), True), ((None, None), True)])
def test_a_master_that_no_backup_hears_is_not_believed(seen, is_known):
    reports = [report("web", mastersSeen=count) for count in seen]
    for one in reports:
        if one["mastersSeen"] is None:
            del one["mastersSeen"]
    line = first_line(cluster(*map(reporting, NODES[1:], reports)))
    assert line.startswith("web has a master" if is_known else "it is unknown whether web is served")


def test_a_service_for_which_there_is_no_pool_does_not_lead_the_line():
    assert first_line(cluster(service("ingress") | {"status": {}})).startswith("web has a master")
