"""The planner over the life of a cluster: what it writes, what it leaves alone, and what survives a refused change."""

import itertools
import json

import pytest

from carp_operator.api.node import read_carp_node
from carp_operator.controller.cache import Kind
from carp_operator.groups.status.masters import SUCCESSOR_TIMEOUT_S
from carp_operator.groups.status.silent_agents import SILENCE_S
from lab.fakes.prebuilt import prebuilt
from lab.fakes.world import KEY, NODES, Cluster

SELECT = {"matchLabels": {"edge": "yes"}}


@pytest.fixture
@prebuilt
def cluster() -> Cluster:
    """Three nodes that run the group web."""
    cluster = Cluster()
    cluster.apply_group("web")
    cluster.settle()
    return cluster


def written(cluster: Cluster) -> dict[Kind, set[str]]:
    """What the last round wrote."""
    return {
        kind: {name for one, name in cluster.writes if one is kind}
        for kind in Kind
        if any(one is kind for one, _ in cluster.writes)
    }


def accepted(cluster: Cluster, name: str = "web") -> tuple[str, str]:
    return cluster.condition(name, "Accepted")[:2]


# ---- what is written --------------------------------------------------------------------------------------------


def test_every_node_has_its_carp_node_before_there_is_a_group() -> None:
    cluster = Cluster(())
    cluster.add_node("a", "10.77.0.1")
    cluster.reconcile()
    assert written(cluster) == {Kind.CARP_NODE: {"a"}}
    assert cluster.objects[Kind.CARP_NODE]["a"]["spec"] == {"groups": []}


def test_a_group_needs_only_addresses_to_run(cluster: Cluster) -> None:
    assert sorted(cluster.entries("web")) == list(NODES)
    assert accepted(cluster) == ("True", "Accepted")
    assert cluster.condition("web", "Ready")[:2] == ("True", "MasterElected")


def test_a_ring_is_written_before_the_carp_nodes_that_name_its_keys() -> None:
    cluster = Cluster()
    cluster.settle()
    cluster.apply_group("web")
    cluster.reconcile()
    assert [kind for kind, _ in itertools.groupby(kind for kind, _ in cluster.writes)] == [
        Kind.SECRET,
        Kind.CARP_NODE,
        Kind.GROUP,
    ]


def test_the_best_member_is_written_first_so_that_it_becomes_master() -> None:
    cluster = Cluster()
    cluster.settle()
    cluster.apply_group("web", priorities=[{"node": "b", "priority": 255}, {"node": "c", "priority": 100}])
    cluster.reconcile()
    assert [name for kind, name in cluster.writes if kind is Kind.CARP_NODE] == ["b", "c", "a"]


def test_the_best_members_of_all_groups_are_written_before_the_backups() -> None:
    cluster = Cluster()
    cluster.settle()
    for number, order in enumerate(("abc", "cba")):
        ranks = [{"node": node, "priority": 200 - 50 * place} for place, node in enumerate(order)]
        cluster.apply_group(f"g{number}", f"10.77.0.{100 + number}", priorities=ranks)
    cluster.reconcile()
    assert [name for kind, name in cluster.writes if kind is Kind.CARP_NODE] == ["a", "c", "b"]


def test_a_successful_write_is_not_repeated(cluster: Cluster) -> None:
    plan = cluster.plan()
    assert (plan.rings, plan.carp_nodes, plan.statuses, plan.events, plan.again_in_s) == ((), (), (), (), None)


def test_a_restarted_operator_writes_nothing(cluster: Cluster) -> None:
    cluster.apply_group("db", "10.77.0.101", authentication={"mode": "Compatible"}, peers={"mode": "Unicast"})
    cluster.apply_group("no", "10.77.0.101")
    cluster.settle()
    cluster.now += 1000
    cluster.restart()
    plan = cluster.plan()
    assert (plan.rings, plan.carp_nodes, plan.statuses, plan.events) == ((), (), (), ())


def test_one_group_is_written_to_its_members_only() -> None:
    cluster = Cluster()
    cluster.add_node("a", labels={"edge": "yes"})
    cluster.apply_group("here", nodeSelector=SELECT)
    cluster.apply_group("everywhere", "10.77.0.101")
    cluster.settle()
    cluster.apply_group("here", nodeSelector=SELECT, macAddress="Interface")
    cluster.reconcile()
    assert written(cluster) == {Kind.CARP_NODE: {"a"}, Kind.GROUP: {"here"}}


def test_a_report_changes_the_status_of_its_group_only(cluster: Cluster) -> None:
    cluster.apply_group("db", "10.77.0.101")
    cluster.settle()
    cluster.agents["a"].set_state("db", "Init", "link-down")
    cluster.agents["a"].report()
    cluster.reconcile()
    assert written(cluster) == {Kind.GROUP: {"db"}}


def test_a_heartbeat_changes_nothing(cluster: Cluster) -> None:
    body = json.loads(json.dumps(cluster.objects[Kind.NODE]["a"]))
    body["status"]["conditions"][0]["lastHeartbeatTime"] = "2026-11-25T12:00:00Z"
    cluster.put(Kind.NODE, body, status=True)
    cluster.deliver()
    assert not cluster.cache.take_changes()


@pytest.mark.parametrize("kind, name", [(Kind.SECRET, "kubecarp-key-db"), (Kind.CARP_NODE, "b"), (Kind.GROUP, "db")])
def test_a_lost_write_is_repeated(cluster: Cluster, kind: Kind, name: str) -> None:
    cluster.apply_group("db", "10.77.0.101")
    cluster.reconcile(lambda one, other: (one, other) == (kind, name))
    cluster.settle()
    assert sorted(cluster.entries("db")) == list(NODES)
    assert cluster.condition("db", "Programmed")[0] == "True"


@pytest.mark.parametrize("kind", [Kind.SECRET, Kind.CARP_NODE, Kind.GROUP])
def test_a_new_operator_completes_a_half_written_plan(cluster: Cluster, kind: Kind) -> None:
    cluster.apply_group("db", "10.77.0.101")
    cluster.reconcile(lambda one, _: one is kind)
    cluster.apply_group("old", "10.77.0.102")
    cluster.objects[Kind.GROUP]["old"]["metadata"]["creationTimestamp"] = "2020-01-01T00:00:00Z"
    vhid = next((entry["vhid"] for entry in cluster.entries("db").values()), None)
    cluster.restart()
    cluster.settle()
    assert vhid in (None, cluster.status("db")["vhid"]), "what runs keeps its VHID, though no status said so"
    assert {cluster.status(name)["vhid"] for name in ("web", "db", "old")} == {253, 252, 251}


def test_a_manual_edit_is_reverted(cluster: Cluster) -> None:
    before = cluster.objects[Kind.CARP_NODE]["a"]["spec"]
    body = json.loads(json.dumps(cluster.objects[Kind.CARP_NODE]["a"]))
    body["spec"]["groups"][0]["advskew"] = 254
    cluster.put(Kind.CARP_NODE, body)
    cluster.reconcile()
    assert written(cluster) == {Kind.CARP_NODE: {"a"}}
    assert cluster.objects[Kind.CARP_NODE]["a"]["spec"] == before


def test_a_carp_node_that_somebody_deletes_is_made_again(cluster: Cluster) -> None:
    cluster.delete(Kind.CARP_NODE, "a")
    cluster.settle()
    assert sorted(cluster.entries("web")) == list(NODES)
    assert cluster.status("web")["vhid"] == 253


def test_every_carp_node_deleted_by_hand_is_made_again_with_the_same_vhids(cluster: Cluster) -> None:
    cluster.apply_group("db", "10.77.0.101")
    cluster.settle()
    cluster.delete(Kind.GROUP, "web")
    for name in NODES:
        cluster.delete(Kind.CARP_NODE, name)
    cluster.settle()
    assert cluster.status("db")["vhid"] == 252
    assert sorted(cluster.entries("db")) == list(NODES)


def test_a_deleted_group_leaves_nothing(cluster: Cluster) -> None:
    cluster.apply_group("db", "10.77.0.101")
    cluster.settle()
    cluster.delete(Kind.GROUP, "web")
    cluster.settle()
    assert cluster.entries("web") == {}
    assert sorted(cluster.entries("db")) == list(NODES)
    assert cluster.rings() == ["kubecarp-key-db"]


def test_a_group_that_was_deleted_while_no_operator_ran_leaves_nothing(cluster: Cluster) -> None:
    cluster.delete(Kind.GROUP, "web")
    cluster.restart()
    cluster.reconcile()
    assert cluster.entries("web") == {}


@pytest.mark.parametrize("restart", [False, True])
def test_a_recreated_group_is_a_new_group(cluster: Cluster, restart: bool) -> None:
    cluster.delete(Kind.GROUP, "web")
    cluster.apply_group("web", vhid=9)
    if restart:
        cluster.restart()
    cluster.settle()
    assert cluster.status("web")["vhid"] == 9
    assert {entry["vhid"] for entry in cluster.entries("web").values()} == {9}


def test_a_refused_group_does_not_inherit_the_entries_of_a_deleted_namesake(cluster: Cluster) -> None:
    cluster.delete(Kind.GROUP, "web")
    cluster.apply_group("web", authentication={"secretRef": {"name": "missing"}})
    cluster.restart()
    cluster.reconcile()
    assert cluster.entries("web") == {}


# ---- keys of users ----------------------------------------------------------------------------------------------


def test_a_secret_that_comes_later_lets_the_group_run() -> None:
    cluster = Cluster()
    cluster.apply_group("web", authentication={"secretRef": {"name": "mine"}})
    cluster.settle()
    assert accepted(cluster) == ("False", "SecretNotFound")
    cluster.apply_secret("mine", key=KEY)
    cluster.settle()
    assert accepted(cluster) == ("True", "Accepted")
    assert cluster.secret("kubecarp-key-web") == {"sign": "key-1", "key-1": KEY}


def test_a_group_keeps_its_key_when_the_users_secret_is_deleted(cluster: Cluster) -> None:
    cluster.apply_secret("mine", key=KEY)
    cluster.apply_group("web", authentication={"secretRef": {"name": "mine"}})
    cluster.settle()
    ring = cluster.secret("kubecarp-key-web")
    cluster.delete(Kind.SECRET, "mine")
    cluster.settle()
    assert accepted(cluster) == ("False", "SecretNotFound")
    assert cluster.secret("kubecarp-key-web") == ring
    assert cluster.condition("web", "Ready")[0] == "True"


# ---- more than one that calls itself master ---------------------------------------------------------------------


def test_a_split_brain_is_found_by_a_roll_call_and_shown_until_it_ends(cluster: Cluster) -> None:
    cluster.settle()
    master = cluster.status("web")["master"]["node"]
    rival = next(name for name in NODES if name != master)
    cluster.now += 100
    cluster.agents[rival].set_state("web", "Master", "master-timed-out")
    cluster.agents[rival].report()
    assert cluster.reconcile().again_in_s == 1.0
    assert cluster.status("web")["master"]["node"] == rival
    cluster.now += 1
    cluster.reconcile()
    asked = {name for kind, name in cluster.writes if kind is Kind.CARP_NODE}
    assert asked == {master, rival}
    assert cluster.condition("web", "SplitBrain")[0] == "False"
    for name in (master, rival):
        cluster.agents[name].follow()
        cluster.agents[name].report()
    cluster.reconcile()
    assert cluster.condition("web", "SplitBrain")[0] == "True"
    assert cluster.condition("web", "Ready")[:2] == ("False", "SeveralMasters")
    cluster.apply_group("db", "10.77.0.101")
    cluster.reconcile()
    cluster.reconcile()
    assert cluster.condition("web", "SplitBrain")[0] == "True", "a CarpNode that changes is no answer"
    cluster.restart()
    cluster.reconcile()
    assert cluster.condition("web", "SplitBrain")[0] == "True"
    cluster.agents[master].set_state("web", "Backup", "better-master")
    cluster.agents[master].report()
    cluster.reconcile()
    assert cluster.condition("web", "SplitBrain")[0] == "False"


def test_a_node_gets_its_first_roll_call_when_its_agent_has_reported():
    cluster = Cluster()
    cluster.add_node("new", "10.77.0.9", since="2026-01-01T00:00:00Z")
    agent = cluster.agents["new"]
    agent.reporting = False
    cluster.settle()
    assert "rollCall" not in agent.carp_node["spec"]
    assert read_carp_node(agent.carp_node).answered_roll_call == 0
    agent.reporting = True
    agent.report()
    cluster.settle()
    assert agent.carp_node["spec"]["rollCall"] == agent.carp_node["status"]["rollCall"] == 1_767_225_600_000


def test_a_dead_master_gets_only_one_roll_call(cluster: Cluster) -> None:
    master = cluster.status("web")["master"]["node"]
    successor = cluster.status("web")["successor"]
    cluster.agents[master].reporting = False
    cluster.now += 100
    cluster.agents[successor].set_state("web", "Master", "master-host-dead")
    cluster.agents[successor].report()
    cluster.reconcile()
    cluster.now += 1
    cluster.reconcile()
    cluster.agents[successor].follow()
    cluster.agents[successor].report()
    for _ in range(3):
        cluster.now += 3
        cluster.reconcile()
        assert cluster.status("web")["master"]["node"] == successor
        assert cluster.condition("web", "SplitBrain")[0] == "False"
    cluster.now += 60
    assert cluster.plan().carp_nodes == ()
    assert cluster.status("web")["transitions"] == 2


def test_a_handover_is_not_reported_as_a_lost_master(cluster: Cluster) -> None:
    master, successor = cluster.status("web")["master"]["node"], cluster.status("web")["successor"]
    cluster.now += 100
    cluster.events.clear()
    cluster.agents[master].set_state("web", "Backup", "successor-heard")
    cluster.agents[master].report()
    plan = cluster.reconcile()
    assert (plan.statuses, plan.events, plan.again_in_s) == ((), (), 1.0)
    cluster.agents[successor].set_state("web", "Master", "master-bowed-out")
    cluster.agents[successor].report()
    cluster.reconcile()
    assert [str(event.reason) for event in cluster.events] == ["Handover"]


def test_a_master_without_a_successor_is_reported_after_a_timeout(cluster: Cluster) -> None:
    master = cluster.status("web")["master"]["node"]
    cluster.now += 100
    cluster.events.clear()
    cluster.agents[master].set_state("web", "Backup", "successor-heard")
    cluster.agents[master].report()
    cluster.reconcile()
    cluster.now += SUCCESSOR_TIMEOUT_S
    cluster.reconcile()
    assert [str(event.reason) for event in cluster.events] == ["MasterLost"]
    assert cluster.plan().again_in_s is None


def test_a_lost_write_that_a_timer_caused_is_repeated_too(cluster: Cluster) -> None:
    """Nothing changed in the world, so there is nothing to give back when writing fails."""
    master = cluster.status("web")["master"]["node"]
    cluster.now += 100
    cluster.agents[master].set_state("web", "Backup", "successor-heard")
    cluster.agents[master].report()
    cluster.reconcile()
    cluster.now += SUCCESSOR_TIMEOUT_S
    cluster.reconcile(lambda kind, _: kind is Kind.GROUP)
    assert "master" in cluster.status("web")
    cluster.reconcile()
    assert "master" not in cluster.status("web")
    assert cluster.plan().statuses == ()


def test_a_member_that_ignores_a_change_is_not_ready_until_it_reports(cluster: Cluster) -> None:
    silent = cluster.status("web")["successor"]
    cluster.add_node(silent, cordoned=True)
    cluster.reconcile()
    assert cluster.reconcile().again_in_s == SILENCE_S
    assert cluster.status("web")["readyCount"] == 3
    cluster.now += SILENCE_S
    cluster.reconcile()
    reasons = {member["node"]: member.get("reason") for member in cluster.status("web")["members"]}
    assert reasons[silent] == "NotReporting"
    cluster.settle()
    assert cluster.status("web")["readyCount"] == 3


def test_the_status_that_names_a_new_master_is_written_first():
    cluster = Cluster()
    cluster.settle()
    for number in range(3):
        cluster.apply_group(f"g{number}", f"10.77.0.{100 + number}")
    cluster.settle()
    cluster.agents[cluster.status("g2")["master"]["node"]].up = False
    cluster.elect()
    for agent in cluster.agents.values():
        agent.report()
    assert [name for name, _ in cluster.reconcile().statuses] == ["g2", "g0", "g1"]
