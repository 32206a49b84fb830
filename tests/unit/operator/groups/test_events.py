"""Events of groups: each is reported once, has a name derived from its content, and is not repeated by a restart."""

from pathlib import Path
from typing import Any

import pytest

from carp_common.documents.schema import read
from carp_common.objects.group import GroupStatus
from carp_operator.api.reasons import EventReason
from carp_operator.controller.cache import Kind
from carp_operator.groups.status.events import Event, transition_events
from carp_protocol.effects import State
from carp_protocol.election.rules import TRANSITIONS
from lab.fakes.pieces import group, report
from lab.fakes.prebuilt import prebuilt
from lab.fakes.world import KEY, Cluster

RANKED = [{"node": "a", "priority": 255}, {"node": "b", "priority": 200}, {"node": "c", "priority": 100}]


@pytest.fixture
@prebuilt
def cluster() -> Cluster:
    """web on three nodes, a is master; a minute later, with nothing told yet."""
    cluster = Cluster()
    cluster.apply_group("web", priorities=RANKED)
    cluster.settle()
    cluster.now += 60
    cluster.events.clear()
    return cluster


def reported(cluster: Cluster) -> list[tuple[str, str, bool, str]]:
    """Return the reason, note, warning flag and node of each Event, and check that none is repeated."""
    cluster.settle()
    once = [(str(event.reason), event.note, event.warning, event.node) for event in cluster.events]
    cluster.events.clear()
    for _ in range(2):
        cluster.now += 10
        cluster.settle()
        assert cluster.events == []
        cluster.restart()
    return once


def seen(cluster: Cluster, node: str, **more: Any) -> Cluster:
    cluster.agents[node].seen["web"] = more
    return cluster


def ask_handover(cluster: Cluster, to: str) -> None:
    cluster.apply_group(
        "web", priorities=RANKED, annotations={"kubecarp.io/handover": cluster.time, "kubecarp.io/handover-to": to}
    )


def test_events_report_a_new_group() -> None:
    cluster = Cluster()
    cluster.settle()
    cluster.apply_group("web", "10.77.0.100", "fd77::9", priorities=RANKED)
    assert reported(cluster) == [
        (
            "KeyCreated",
            "the key was made; it is key-1 of Secret kubecarp-key-web in the operator's namespace",
            False,
            "",
        ),
        ("MasterElected", "a has 10.77.0.100 +1", False, "a"),
    ]


def test_events_report_a_new_group_with_a_users_key() -> None:
    cluster = Cluster()
    cluster.settle()
    cluster.apply_secret("mine", key=KEY)
    cluster.apply_group("web", authentication={"secretRef": {"name": "mine"}})
    note = (
        "the key is a copy of the one in Secret mine; it is key-1 of Secret kubecarp-key-web in the operator's "
        "namespace"
    )
    assert reported(cluster)[0] == ("KeyCreated", note, False, "")


def test_events_report_a_refusal_and_its_correction(cluster: Cluster) -> None:
    cluster.apply_group("web", "10.77.0.1", priorities=RANKED)
    note = (
        "NodeAddress: 10.77.0.1 is the own address of node a; a virtual address must be one that no host has; "
        "the previous version keeps running"
    )
    assert reported(cluster) == [("NotAccepted", note, True, "")]
    cluster.apply_group("web", priorities=RANKED)
    assert reported(cluster) == [("Accepted", "runs with VHID 253 on a, b and c", False, "")]


def test_a_new_reason_for_a_refusal_gets_a_new_event(cluster: Cluster) -> None:
    for address, reason in (
        ("10.77.0.1", "NodeAddress"),
        ("198.51.100.1", "InterfaceNotFound"),
        ("10.77.0.2", "NodeAddress"),
    ):
        cluster.apply_group("web", address, priorities=RANKED)
        assert [(one[0], one[1].partition(":")[0]) for one in reported(cluster)] == [("NotAccepted", reason)]


def test_a_refusal_that_comes_back_is_another_event(cluster: Cluster) -> None:
    for address in ("10.77.0.1", "198.51.100.1") * 3:
        cluster.apply_group("web", address, priorities=RANKED)
        cluster.settle()
    assert len({event.name for event in cluster.events}) == len(cluster.events) == 6


def test_an_event_reports_the_takeover_from_a_dead_host(cluster: Cluster) -> None:
    cluster.agents["a"].up = cluster.agents["a"].reporting = False
    cluster.agents["b"].set_state("web", "Master", "master-host-dead")
    cluster.agents["b"].report()
    cluster.reconcile()
    cluster.add_node("a", ready=False)
    assert reported(cluster) == [
        ("MasterElected", "b has 10.77.0.100, after a: the host of the master does not answer", False, "b")
    ]


@pytest.mark.parametrize(
    "why, words",
    [
        ("master-bowed-out", "the previous master handed over"),
        ("master-demoted", "the previous master is demoted"),
        ("preempted-worse-master", "it is better than the previous master"),
    ],
)
def test_an_event_reports_a_handover(cluster: Cluster, why: str, words: str) -> None:
    cluster.agents["a"].set_state("web", "Backup", "successor-heard")
    cluster.agents["b"].set_state("web", "Master", why)
    assert reported(cluster) == [("Handover", f"b has 10.77.0.100, after a: {words}", False, "b")]


def test_an_event_reports_a_lost_master_without_a_successor(cluster: Cluster) -> None:
    for agent in cluster.agents.values():
        agent.up = False
    cluster.now += 5
    assert reported(cluster) == [("MasterLost", "a is not master any more, and no other member is", True, "a")]
    for agent in cluster.agents.values():
        agent.up = True
    cluster.agents["a"].set_state("web", "Master", "nobody-there")
    assert reported(cluster) == [("MasterElected", "a has 10.77.0.100: nobody else answered", False, "a")]


def test_an_event_reports_a_master_outside_of_the_cluster(cluster: Cluster) -> None:
    for agent in cluster.agents.values():
        agent.seen["web"] = {"state": "Backup", "master": {"source": "10.77.0.250", "local": False}}
    note = "10.77.0.250, a member outside the cluster, has 10.77.0.100, after a"
    assert reported(cluster) == [("MasterElected", note, False, "a")]


def test_a_master_without_an_address_is_an_outsider_only_if_no_node_reports(cluster):
    for agent in cluster.agents.values():
        agent.seen["web"] = {"state": "Backup", "master": {"source": "0.0.0.0", "local": False}}
    cluster.settle()
    assert cluster.events == [], "the report of the next master may be on its way"
    cluster.now += 10
    assert "a member outside the cluster" in str(reported(cluster))


def test_events_report_a_split_brain_and_its_end(cluster: Cluster) -> None:
    cluster.agents["b"].set_state("web", "Master", "master-timed-out")
    cluster.agents["b"].report()
    cluster.reconcile()
    cluster.now += 1
    cluster.reconcile()
    for name in ("a", "b"):
        cluster.agents[name].follow()
        cluster.agents[name].report()
    cluster.reconcile()
    cluster.restart()
    cluster.reconcile()
    note = (
        "a and b are masters and receive no adverts from each other; `kubectl carp doctor 10.77.0.100` tests the "
        "network between them"
    )
    assert [(str(one.reason), one.note, one.warning) for one in cluster.events] == [
        ("MasterElected", "b has 10.77.0.100, after a: no advert of the master within the dead time", False),
        ("SplitBrain", note, True),
    ]
    cluster.events.clear()
    cluster.now += 10
    cluster.agents["a"].set_state("web", "Backup", "better-master")
    assert reported(cluster)[0] == ("SplitBrainHealed", "b is the only master", False, "")


def test_events_report_the_warnings_of_members(cluster: Cluster) -> None:
    cluster.reconcile()
    seen(
        cluster, "c", authenticationFailed=True, healthChecks=[{"name": "web", "passing": False, "message": "refused"}]
    )
    seen(cluster, "b", addressConflict={"mac": "02:00:00:00:00:01", "at": cluster.time})
    assert sorted(reported(cluster)) == [
        (
            "AddressConflict",
            (
                "another host, with the MAC 02:00:00:00:00:01, answers for 10.77.0.100; "
                "choose a free address for this group, or remove the address from that host"
            ),
            True,
            "b",
        ),
        (
            "AuthenticationFailed",
            "c receives adverts with a wrong signature; another group or router uses VHID 253, or its key differs",
            True,
            "c",
        ),
        ("HealthCheckFailed", "health check web fails on c: refused", True, "c"),
    ]


def test_a_node_that_cannot_reach_the_pods_gets_a_warning(cluster):
    cluster.reconcile()
    seen(cluster, "b", forwardingFault="IP forwarding is off")
    assert reported(cluster) == [("PodsUnreachable", "b cannot reach the pods: IP forwarding is off", True, "b")]


def test_a_warning_that_comes_back_is_reported_again(cluster: Cluster) -> None:
    failing = [{"name": "web", "passing": False, "message": "refused"}]
    cluster.reconcile()
    names = set()
    for _ in range(2):
        seen(cluster, "c", healthChecks=failing).settle()
        seen(cluster, "c", healthChecks=[{"name": "web", "passing": True}]).settle()
        names |= {event.name for event in cluster.events}
        cluster.now += 30
    assert len(names) == 2


def test_an_event_reports_a_replaced_key(cluster: Cluster) -> None:
    cluster.apply_group("web", priorities=RANKED, annotations={"kubecarp.io/rotate-key": "now"})
    note = (
        "every member signs with key-2 of Secret kubecarp-key-web in the operator's namespace; key-1 is not accepted "
        "any more"
    )
    assert reported(cluster) == [("KeyRotated", note, False, "")]


def test_an_event_reports_a_handover_that_the_master_refuses(cluster: Cluster) -> None:
    ask_handover(cluster, "b")
    cluster.reconcile()
    seen(cluster, "a", handover={"id": cluster.time, "result": "Refused", "message": "nobody else is ready"})
    assert reported(cluster) == [("HandoverRefused", "a did not hand over: nobody else is ready", True, "a")]


@pytest.mark.parametrize("to, why", [("z", "z is not a member of the group"), ("a", "a has the addresses already")])
def test_an_event_reports_a_handover_to_an_invalid_successor(cluster: Cluster, to: str, why: str) -> None:
    cluster.reconcile()
    ask_handover(cluster, to)
    assert reported(cluster) == [("HandoverRefused", f"a did not hand over: {why}", True, "a")]
    assert not any("handover" in entry for entry in cluster.entries("web").values())


def test_a_restarted_operator_repeats_no_event(cluster: Cluster) -> None:
    seen(
        cluster, "c", authenticationFailed=True, healthChecks=[{"name": "web", "passing": False, "message": "refused"}]
    )
    ask_handover(cluster, "z")
    cluster.settle()
    cluster.events.clear()
    cluster.restart()
    cluster.settle()
    assert cluster.events == []


@pytest.mark.parametrize("lost", [Kind.SECRET, Kind.CARP_NODE, Kind.GROUP])
def test_an_event_that_is_retried_has_the_same_name(lost: Kind) -> None:
    cluster = Cluster()
    cluster.settle()
    cluster.apply_group("web", priorities=RANKED)
    cluster.apply_group("no", "10.77.0.1")
    for _ in range(3):
        cluster.reconcile(lambda kind, _: kind is lost)
        cluster.now += 7
    cluster.settle()
    cluster.apply_group("no", "10.77.0.2")
    cluster.apply_group("web", "10.77.0.100", "10.77.0.3", priorities=RANKED)
    for _ in range(3):
        cluster.reconcile(lambda kind, _: kind is lost)
        cluster.now += 7
    cluster.settle()
    notes = {(event.reason, event.group, event.note) for event in cluster.events}
    assert len({event.name for event in cluster.events}) == len(notes)


def test_the_name_of_an_event_is_derived_from_its_group_and_content() -> None:
    event = Event(group="web", uid="1", reason=EventReason.ACCEPTED, action="Accept", note="fine", when="x")
    assert event.name.startswith("web.")
    assert len(event.name) == len("web.") + 16
    others = [
        Event(group="web", uid="2", reason=EventReason.ACCEPTED, action="Accept", note="fine", when="x"),
        Event(group="web", uid="1", reason=EventReason.HANDOVER, action="Accept", note="fine", when="x"),
        Event(group="web", uid="1", reason=EventReason.ACCEPTED, action="Accept", note="good", when="x"),
        Event(group="web", uid="1", reason=EventReason.ACCEPTED, action="Accept", note="fine", when="y"),
    ]
    assert len({event.name, *(other.name for other in others)}) == 5


def test_every_way_to_become_master_has_a_message() -> None:
    ways = [reason.value for table in TRANSITIONS.values() for reason, state in table.items() if state is State.MASTER]
    status = {"master": {"node": "a", "since": "now"}, "summary": {"addresses": "x"}, "conditions": []}
    for why in ways:
        conditions = [
            {"type": kind, "status": "True", "reason": "x", "message": "x"} for kind in ("Accepted", "SplitBrain")
        ]
        before = group(status={"conditions": conditions, "master": {"node": "b"}})
        (event,) = transition_events(
            before, read(GroupStatus, status | {"conditions": conditions}), {"a": report(reason=why)}
        )
        assert why not in event.note, "a reason code is not a message"


def test_an_unknown_reason_code_is_shown_as_it_is() -> None:
    conditions = [
        {"type": kind, "status": "False", "reason": "x", "message": "x", "lastTransitionTime": ""}
        for kind in ("Accepted", "SplitBrain")
    ]
    status = {"master": {"node": "a"}, "summary": {"addresses": "x"}, "conditions": conditions}
    (event,) = transition_events(
        group(status={"conditions": conditions}), read(GroupStatus, status), {"a": report(reason="coin-tossed")}
    )
    assert event.note == "a has x: coin-tossed"


def test_an_avoided_host_gets_one_event_however_many_nodes_avoid_it(cluster):
    def events_after(node, *hosts):
        detour = {"avoidedHosts": [{"name": host, "since": cluster.time} for host in hosts]}
        cluster.write_status(Kind.CARP_NODE, node, cluster.objects[Kind.CARP_NODE][node]["status"] | {"detour": detour})
        cluster.deliver()
        return [(event.kind, event.group, event.reason) for event in cluster.reconcile().events]

    assert events_after("a", "c", "no-node") == [("Node", "c", "HostAvoided")]
    assert events_after("b", "c") == []
    cluster.restart()
    assert events_after("b", "c") == [("Node", "c", "HostAvoided")], "the former operator may have run on that host"
    assert events_after("a") == []
    assert events_after("b") == [("Node", "c", "HostUsedAgain")]


def test_an_edit_that_names_an_unknown_node_gets_a_warning(cluster: Cluster) -> None:
    cluster.apply_group("web", priorities=[{"node": "typo", "priority": 0}])
    cluster.settle()
    assert [event.reason for event in cluster.events if event.warning] == ["SpecWarning"]


def test_every_event_reason_is_tested() -> None:
    here = Path(__file__).read_text()
    of_services = {
        EventReason.ADDRESS_NOT_ASSIGNED,
        EventReason.ADDRESS_SERVED,
        EventReason.UNSERVED,
    }  # tests/api/test_services.py
    of_marks = {EventReason.PODS_MARKED}  # tests/chart/test_mark_pods.py
    of_writes = {EventReason.WRITE_UNDONE}  # test_undone_writes.py
    of_writes.add(EventReason.WRITE_REFUSED)  # controller/test_reconciler.py
    of_writes |= {EventReason.VALUES_APPLIED, EventReason.VALUES_DIFFER}  # tests/chart/test_objects.py
    of_services.add(EventReason.AT_RISK)  # cli/test_warnings.py
    of_services.add(EventReason.EGRESS_FAILED)  # egress/test_planner.py
    assert {reason for reason in EventReason if f'"{reason}"' not in here} == of_services | of_marks | of_writes
