"""A requested handover is forwarded to the master once, and expires."""

import pytest

from carp_common.documents.json_types import Json
from carp_operator.api.group import HANDOVER_TTL_S, format_time
from carp_operator.controller.cache import Kind
from lab.fakes.prebuilt import prebuilt
from lab.fakes.world import NODES, Cluster


@pytest.fixture
@prebuilt
def cluster() -> Cluster:
    """Three nodes that run the group web."""
    cluster = Cluster()
    cluster.apply_group("web")
    cluster.settle()
    return cluster


def ask(cluster: Cluster, to: str = "", at: str = "", **spec: Json) -> str:
    """The id of the request."""
    identity = at or cluster.time
    cluster.apply_group("web", annotations={"kubecarp.io/handover": identity, "kubecarp.io/handover-to": to}, **spec)
    return identity


def passed_on(cluster: Cluster) -> Json:
    return {name: entry["handover"] for name, entry in cluster.entries("web").items() if "handover" in entry}


def test_a_handover_is_passed_on_to_the_master_until_it_is_done(cluster: Cluster) -> None:
    master = cluster.status("web")["master"]["node"]
    to = next(name for name in NODES if name != master)
    identity = ask(cluster, to)
    plan = cluster.reconcile()
    assert passed_on(cluster) == {
        master: {"id": identity, "requestedAt": cluster.time, "to": f"10.77.0.{NODES.index(to) + 1}"}
    }
    assert plan.again_in_s == HANDOVER_TTL_S
    assert cluster.writes == [(Kind.CARP_NODE, master)]
    assert cluster.condition("web", "Programmed")[0] == "True", "nothing else runs than before"
    cluster.agents[master].seen["web"] = {"handover": {"id": identity, "result": "Started"}}
    cluster.agents[master].follow()
    cluster.agents[master].report()
    cluster.reconcile()
    assert passed_on(cluster) == {}
    cluster.settle()
    assert cluster.plan().again_in_s is None


def test_a_member_is_named_by_the_address_that_its_adverts_come_from(cluster: Cluster) -> None:
    """Of IPv6 that is a link-local one, which no list of interfaces tells."""
    master = cluster.status("web")["master"]["node"]
    to = next(name for name in NODES if name != master)
    cluster.agents[to].seen["web"] = {"source": "fe80::7"}
    cluster.agents[to].report()
    cluster.reconcile()
    ask(cluster, to)
    cluster.reconcile()
    assert passed_on(cluster)[master]["to"] == "fe80::7"


def test_a_handover_cannot_name_a_successor_in_compatible_mode() -> None:
    cluster = Cluster()
    compatible = {"mode": "Compatible"}
    cluster.apply_group("web", authentication=compatible)
    cluster.settle()
    master = cluster.status("web")["master"]["node"]
    ask(cluster, next(name for name in NODES if name != master), authentication=compatible)
    cluster.reconcile()
    assert passed_on(cluster) == {}
    assert "in Compatible mode no member can be named" in cluster.events[-1].note
    ask(cluster, at=cluster.time.replace("Z", ".5Z"), authentication=compatible)
    cluster.reconcile()
    assert list(passed_on(cluster)) == [master]


def test_a_handover_without_a_successor_is_forwarded_without_an_address(cluster: Cluster) -> None:
    ask(cluster)
    cluster.reconcile()
    assert list(passed_on(cluster).values()) == [{"id": cluster.time, "requestedAt": cluster.time}]


def test_a_handover_that_nobody_carried_out_is_taken_back(cluster: Cluster) -> None:
    ask(cluster)
    cluster.reconcile()
    cluster.now += HANDOVER_TTL_S
    cluster.reconcile()
    assert passed_on(cluster) == {}
    cluster.settle()
    assert cluster.plan().again_in_s is None


def test_withdrawing_a_handover_is_retried_after_a_failed_write(cluster: Cluster) -> None:
    ask(cluster)
    cluster.reconcile()
    cluster.reconcile()
    cluster.now += HANDOVER_TTL_S
    cluster.reconcile(lambda kind, _: kind is Kind.CARP_NODE)
    assert passed_on(cluster) != {}
    cluster.reconcile()
    assert passed_on(cluster) == {}


@pytest.mark.parametrize("late_s", [HANDOVER_TTL_S, -HANDOVER_TTL_S])
def test_an_old_handover_is_not_carried_out_nor_one_of_the_future(cluster: Cluster, late_s: float) -> None:
    at = cluster.time
    cluster.now += late_s
    ask(cluster, at=at)
    cluster.reconcile()
    assert passed_on(cluster) == {}


@pytest.mark.parametrize("skew_s", [600.0, -600.0])
@pytest.mark.parametrize("age_s", [0.0, 86_400.0], ids=["new", "from a file of yesterday"])
def test_a_wrong_clock_of_the_operator_makes_no_new_request_old(cluster: Cluster, skew_s: float, age_s: float) -> None:
    written = cluster.now
    cluster.now += skew_s
    fields: Json = {"f:metadata": {"f:annotations": {"f:kubecarp.io/handover": {}}}}
    manager = {"manager": "kubectl-carp", "time": format_time(written), "fieldsV1": fields}
    body = cluster.objects[Kind.GROUP]["web"]
    annotated = {"annotations": {"kubecarp.io/handover": format_time(written - age_s)}, "managedFields": [manager]}
    cluster.put(Kind.GROUP, body | {"metadata": body["metadata"] | annotated})
    plan = cluster.reconcile()
    assert bool(passed_on(cluster)) == (not age_s)
    assert plan.again_in_s == (None if age_s else HANDOVER_TTL_S)


def test_a_handover_that_was_done_is_not_done_again(cluster: Cluster) -> None:
    identity = ask(cluster)
    cluster.reconcile()
    master = next(iter(passed_on(cluster)))
    cluster.agents[master].seen["web"] = {"handover": {"id": identity, "result": "Started"}}
    cluster.agents[master].report()
    cluster.restart()
    cluster.reconcile()
    assert passed_on(cluster) == {}


def test_another_operator_passes_on_the_same_handover(cluster: Cluster) -> None:
    ask(cluster)
    cluster.reconcile()
    before = passed_on(cluster)
    cluster.now += 10
    cluster.restart()
    cluster.reconcile()
    assert cluster.writes == []
    assert passed_on(cluster) == before


def test_a_handover_waits_for_a_master(cluster: Cluster) -> None:
    for agent in cluster.agents.values():
        agent.set_state("web", "Backup")
        agent.report()
    cluster.reconcile()
    ask(cluster)
    cluster.reconcile()
    assert passed_on(cluster) == {}
    cluster.agents["b"].set_state("web", "Master")
    cluster.agents["b"].report()
    cluster.reconcile()
    assert list(passed_on(cluster)) == ["b"]


def test_the_request_is_not_forwarded_to_the_successor_if_the_old_master_reports_late(cluster):
    ask(cluster)
    cluster.reconcile()
    (master,) = passed_on(cluster)
    successor = next(name for name in NODES if name != master)
    for name, state in ((master, "Backup"), (successor, "Master")):
        cluster.agents[name].set_state("web", state)
        cluster.agents[name].report()
    cluster.reconcile()
    assert cluster.status("web")["master"]["node"] == successor
    assert passed_on(cluster) == {}


def test_a_forced_handover_reaches_the_master(cluster):
    cluster.apply_group(
        "web", annotations={"kubecarp.io/handover": cluster.time, "kubecarp.io/handover-force": cluster.time}
    )
    cluster.reconcile()
    assert [handover["force"] for handover in passed_on(cluster).values()] == [True]


@pytest.mark.parametrize("dialect, is_replaced", [("Common", False), ("OpenBSD", True)])
def test_a_small_demotion_changes_the_successor_of_a_compatible_group_only_with_openbsd(dialect, is_replaced):
    """OpenBSD compares the demotions first, and the other systems add them to the advskew."""
    cluster = Cluster()
    cluster.apply_group("web", authentication={"mode": "Compatible", "dialect": dialect})
    cluster.settle()
    demoted = cluster.status("web")["successor"]
    cluster.agents[demoted].seen["web"] = {"demotion": {"total": 1}}
    cluster.agents[demoted].follow()
    cluster.agents[demoted].report()
    cluster.reconcile()
    assert (cluster.status("web")["successor"] != demoted) is is_replaced


def test_the_successor_is_a_member_that_can_serve(cluster):
    failing = cluster.status("web")["successor"]
    (demoted,) = set(NODES) - {failing, cluster.status("web")["master"]["node"]}
    cluster.agents[failing].seen["web"] = {"fitness": "Failing", "demotion": {"total": 128}}
    cluster.agents[demoted].seen["web"] = {"demotion": {"total": 200}}
    for name in (failing, demoted):
        cluster.agents[name].follow()
        cluster.agents[name].report()
    cluster.reconcile()
    status = cluster.status("web")
    assert status["successor"] == demoted
    assert {member["node"]: member["fitness"] for member in status["members"] if "fitness" in member} == {
        failing: "Failing"
    }
