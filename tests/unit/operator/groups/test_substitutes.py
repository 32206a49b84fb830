"""Which nodes join a group whose members fail, and what a refused group keeps."""

import pytest

from carp_operator.controller.cache import Kind
from lab.fakes.prebuilt import prebuilt
from lab.fakes.service_world import ServiceWorld
from lab.fakes.world import Cluster

REFUSED = {"vhid": 9}
"""The VHID of a running group cannot change."""


@prebuilt
def refused_group(nodes="ab", **spec):
    cluster = Cluster(nodes)
    cluster.apply_group("web", **spec)
    cluster.settle()
    cluster.apply_group("web", **spec | REFUSED)
    cluster.settle()
    assert cluster.condition("web", "Accepted")[0] == "False"
    return cluster


def ranks(cluster, name="web"):
    return {node: entry["advskew"] for node, entry in cluster.entries(name).items()}


@pytest.mark.parametrize(
    "address, labels, priority, joins",
    [
        ("10.77.0.3", {}, 100, True),
        ("10.99.0.3", {}, 100, False),
        ("10.77.0.3", {"role": "db"}, 100, False),
        ("10.77.0.3", {}, 0, False),
    ],
)
def test_a_substitute_is_selected_may_become_master_and_is_on_the_network_of_the_group(
    address, labels, priority, joins
):
    cluster = refused_group(
        interface={"name": "eth0"},
        nodeSelector={"matchExpressions": [{"key": "role", "operator": "DoesNotExist"}]},
        priorities=[{"node": "c", "priority": priority}],
    )
    before = ranks(cluster)
    cluster.add_node("c", address, labels=labels)
    cluster.add_node("a", ready=False)
    cluster.settle()
    assert ranks(cluster) == before | ({"c": max(before.values()) + 16} if joins else {})


def test_one_substitute_replaces_one_member_and_a_healthy_node_goes_before_a_cordoned_one():
    cluster = refused_group()
    for number, name in enumerate("cdefg", 3):
        cluster.add_node(name, f"10.77.0.{number}", cordoned=name not in "fg")
    cluster.settle()
    cluster.add_node("a", cordoned=True)
    cluster.settle()
    assert ranks(cluster).keys() in ({"a", "b", "f"}, {"a", "b", "g"})
    assert {name for name, agent in cluster.agents.items() if agent.running} == ranks(cluster).keys()


def test_a_refused_group_gets_its_deleted_key_back():
    cluster = refused_group()
    before = cluster.secret("kubecarp-key-web")
    cluster.delete(Kind.SECRET, "kubecarp-key-web")
    cluster.settle()
    assert cluster.secret("kubecarp-key-web") == before != {}


def test_a_refused_group_still_demotes_a_cordoned_node_and_counts_for_the_balance():
    cluster = refused_group()
    best = min(ranks(cluster), key=ranks(cluster).get)
    cluster.restart()
    cluster.settle()
    cluster.apply_group("db", "10.77.0.101")
    cluster.add_node(best, cordoned=True)
    cluster.settle()
    assert ranks(cluster, "db")[best] > 0
    assert {node for node, entry in cluster.entries("web").items() if entry.get("demotion")} == {best}


def test_a_refused_group_that_is_alone_in_its_sync_group_keeps_its_ranks():
    cluster = refused_group(syncGroup="gateway")
    cluster.apply_group("db", "10.77.0.101", syncGroup="other", priorities=[{"node": "a", "priority": 10}])
    cluster.settle()
    assert sorted(ranks(cluster).values()) == [0, 16]


@pytest.mark.parametrize("interface", [{"name": "eth0"}, {"pattern": "^eth"}, None])
def test_a_member_stays_while_its_interface_is_missing(interface):
    cluster = Cluster("ab")
    cluster.apply_group("web", **{"interface": interface} if interface else {})
    cluster.settle()
    cluster.agents["b"].interfaces = [{"name": "wlan0", "state": "Up", "addresses": ["10.99.0.2/24"]}]
    cluster.settle()
    assert ranks(cluster).keys() == {"a", "b"}


def test_a_group_of_services_replaces_cordoned_members_only_with_healthy_nodes():
    cluster = ServiceWorld(nodes="abcdefghijkl")
    for name in "abcd":
        cluster.add_node(name, cordoned=True)
    cluster.pool("lan", "10.77.0.200")
    cluster.service("web")
    cluster.rest()
    assert ranks(cluster, "lan-1").keys() == set("efghijkl")
    cluster.add_node("a")
    cluster.add_node("e", cordoned=True)
    cluster.rest()
    assert ranks(cluster, "lan-1").keys() == set("aefghijkl")


def test_a_users_group_has_all_nodes_as_members():
    cluster = Cluster("abcdefghij")
    cluster.apply_group("web")
    cluster.settle()
    assert len(ranks(cluster)) == 10


def test_the_best_rank_of_some_groups_waits_for_a_node_that_has_not_reported_yet():
    cluster = Cluster("ab")
    cluster.agents["b"].reporting = False
    for number in range(2):
        cluster.apply_group(f"web-{number}", f"10.77.0.10{number}")
    cluster.settle()
    cluster.agents["b"].reporting = True
    cluster.settle()
    assert {node for number in range(2) for node, rank in ranks(cluster, f"web-{number}").items() if rank == 0} == set(
        "ab"
    )


def test_the_status_of_a_refused_group_lists_the_best_member_first():
    cluster = refused_group("abc", priorities=[{"node": "c", "priority": 200}, {"node": "b", "priority": 100}])
    assert [member["node"] for member in cluster.status("web")["members"]] == ["c", "b", "a"]


def test_dead_members_leave_a_group_of_twice_its_size_before_cordoned_ones():
    cluster = ServiceWorld(nodes=[f"n{number}" for number in range(18)])
    cluster.pool("lan", "10.77.0.200")
    cluster.service("web")
    cluster.rest()
    first = set(ranks(cluster, "lan-1"))
    for node in first:
        cluster.add_node(node, cordoned=True)
    cluster.settle()
    master = cluster.status("lan-1")["master"]["node"]
    dead = max(ranks(cluster, "lan-1").keys() - first - {master})
    cluster.add_node(dead, ready=False)
    cluster.reconcile()
    assert (dead in ranks(cluster, "lan-1"), first <= ranks(cluster, "lan-1").keys()) == (False, True)


def test_the_status_of_a_refused_group_follows_the_order_of_its_sync_group():
    cluster = refused_group("abc", syncGroup="gateway")
    worst = max(ranks(cluster), key=ranks(cluster).get)
    cluster.apply_group("db", "10.77.0.101", syncGroup="gateway", priorities=[{"node": worst, "priority": 200}])
    cluster.reconcile()
    assert cluster.status("web")["members"][0]["node"] == worst


def test_no_substitute_joins_a_refused_group_whose_keys_are_lost():
    cluster = refused_group()
    for name in list(cluster.objects[Kind.SECRET]):
        cluster.delete(Kind.SECRET, name)
    cluster.restart()
    cluster.add_node("c", "10.77.0.3")
    cluster.add_node("a", ready=False)
    cluster.settle()
    assert ranks(cluster).keys() == {"a", "b"}
