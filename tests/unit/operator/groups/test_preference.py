"""``preferredNodes`` gives the best ranks to the nodes with a label."""

import random
from collections import Counter

import pytest

from carp_operator.controller.cache import Kind
from lab.fakes.service_world import ServiceWorld
from lab.fakes.world import Cluster

FAST = {"uplink": "fast"}
MEDIUM = {"uplink": "medium"}
PREFER_FAST = [{"matchLabels": FAST}]


def cluster_with(fast, nodes="abcde"):
    cluster = Cluster(nodes, checked=False)
    label(cluster, fast, FAST)
    return cluster


def label(cluster, nodes, labels):
    for node in nodes:
        cluster.add_node(node, labels=labels)
        cluster.settle()


def create(cluster, count=1, **spec):
    for number in range(count):
        cluster.apply_group(f"g{number}", f"10.77.0.{100 + number}", **{"preferredNodes": PREFER_FAST} | spec)
    cluster.settle()


def ranks(cluster, group="g0"):
    return {node: entry["advskew"] for node, entry in cluster.entries(group).items()}


def order(cluster, group="g0"):
    return sorted(ranks(cluster, group), key=ranks(cluster, group).get)


def best(cluster, place=0):
    return Counter(order(cluster, group)[place] for group in cluster.objects[Kind.GROUP])


def all_ranks(cluster):
    return {group: ranks(cluster, group) for group in cluster.objects[Kind.GROUP]}


def test_new_groups_are_balanced_among_the_preferred_nodes():
    cluster = cluster_with("bd")
    create(cluster, 6)
    assert best(cluster) == best(cluster, 1) == {"b": 3, "d": 3}
    assert Counter(cluster.status(f"g{number}")["master"]["node"] for number in range(6)) == {"b": 3, "d": 3}
    assert [one.get("preference") for one in cluster.status("g0")["members"]] == [1, 1, None, None, None]


def test_the_groups_of_the_only_preferred_node_fall_back_evenly():
    cluster = cluster_with("c")
    create(cluster, 8)
    assert (best(cluster), best(cluster, 1)) == ({"c": 8}, dict.fromkeys("abde", 2))


def test_an_earlier_selector_wins_and_a_priority_wins_over_all():
    cluster = cluster_with("de")
    label(cluster, "a", MEDIUM)
    priorities = [{"node": "c", "priority": 200}, {"node": "e", "priority": 0}]
    selectors = [*PREFER_FAST, {"matchExpressions": [{"key": "uplink", "operator": "Exists"}]}]
    create(cluster, preferredNodes=selectors, priorities=priorities)
    assert order(cluster) == list("cdabe")
    assert (ranks(cluster)["c"], ranks(cluster)["e"]) == (55, 255)


def test_nodes_that_are_labeled_one_after_the_other_get_equal_shares():
    cluster = cluster_with("")
    create(cluster, 6)
    label(cluster, "ace", FAST)
    assert best(cluster) == dict.fromkeys("ace", 2)
    label(cluster, "a", {})
    assert best(cluster) == dict.fromkeys("ce", 3)


def test_a_preference_that_is_added_later_is_balanced():
    cluster = cluster_with("ab")
    create(cluster, 6, preferredNodes=[])
    create(cluster, 6)
    assert best(cluster) == {"a": 3, "b": 3}


def test_a_label_that_changes_while_no_operator_runs_counts():
    cluster = cluster_with("a")
    create(cluster, 2)
    cluster.add_node("a")
    cluster.add_node("b", labels=FAST)
    cluster.restart()
    cluster.settle()
    assert best(cluster) == {"b": 2}


def test_no_rank_changes_with_faults_restarts_and_other_groups():
    cluster = cluster_with("abc")
    create(cluster, 7)
    for number in (1, 4):
        cluster.delete(Kind.GROUP, f"g{number}")
    cluster.settle()
    before = all_ranks(cluster)
    for state in ({"ready": False}, {"cordoned": True}, {}):
        cluster.add_node("a", labels=FAST, **state)
        cluster.settle()
        cluster.restart()
        cluster.settle()
        assert all_ranks(cluster) == before


def test_a_change_of_the_spec_keeps_the_ranks_although_the_shares_are_unequal():
    cluster = cluster_with("ab")
    create(cluster, 4)
    for group in [name for name in cluster.objects[Kind.GROUP] if order(cluster, name)[0] == "b"]:
        cluster.delete(Kind.GROUP, group)
    cluster.settle()
    before = all_ranks(cluster)
    for name in before:
        address = f"10.77.0.{100 + int(name[1:])}"
        cluster.apply_group(name, address, preferredNodes=PREFER_FAST, resetAfter="5s")
    cluster.settle()
    assert (best(cluster), all_ranks(cluster)) == ({"a": 2}, before)


def test_a_refused_change_keeps_the_ranks_and_the_preference_in_the_status():
    cluster = cluster_with("bd")
    create(cluster, 2)
    before = all_ranks(cluster)
    for address, accepted in ("10.77.0.100", "False"), ("10.77.0.101", "True"):
        cluster.apply_group("g1", address, preferredNodes=PREFER_FAST)
        cluster.settle()
        assert (cluster.condition("g1", "Accepted")[0], all_ranks(cluster)) == (accepted, before)
        assert [one.get("preference") for one in cluster.status("g1")["members"]] == [1, 1, None, None, None]


def test_a_label_changes_few_ranks_in_a_large_group():
    cluster = cluster_with(["n0"], [f"n{number}" for number in range(20)])
    create(cluster)
    before = ranks(cluster)
    label(cluster, order(cluster)[-1:], FAST)
    assert 2 <= len(ranks(cluster).items() - before.items()) <= 3


def test_a_selector_that_matches_nothing_changes_no_rank_and_is_reported():
    plain, cluster = cluster_with(""), cluster_with("")
    create(plain, 3, preferredNodes=[])
    create(cluster, 3)
    assert all_ranks(cluster) == all_ranks(plain)
    assert "`preferredNodes` matches no node" in cluster.condition("g0", "Accepted")[2]
    label(cluster, "a", FAST)
    assert "preferredNodes" not in cluster.condition("g0", "Accepted")[2] + plain.condition("g0", "Accepted")[2]


def test_a_sync_group_follows_the_preference_of_its_oldest_group():
    cluster = cluster_with("d")
    create(cluster, syncGroup="gateway")
    cluster.now += 1
    cluster.apply_group("outer", "10.77.0.99", syncGroup="gateway", preferredNodes=[{"matchLabels": MEDIUM}])
    label(cluster, "a", MEDIUM)
    assert ranks(cluster, "outer") == ranks(cluster)
    assert [one["node"] for one in cluster.status("outer")["members"] if "preference" in one] == ["d"]


@pytest.mark.parametrize("seed", range(3))
def test_the_ranks_follow_any_changes_of_the_labels(seed):
    chance = random.Random(seed)
    cluster = cluster_with("")
    create(cluster, 2, preferredNodes=[*PREFER_FAST, {"matchLabels": MEDIUM}])
    tiers = dict.fromkeys("abcde", 2)
    for _ in range(8):
        node = chance.choice("abcde")
        tiers[node] = chance.randrange(3)
        label(cluster, node, (FAST, MEDIUM, {})[tiers[node]])
        for group in ("g0", "g1"):
            assert [tiers[one] for one in order(cluster, group)] == sorted(tiers.values())
            assert sorted(ranks(cluster, group).values()) == [0, 16, 32, 48, 64]


def large_pool():
    cluster = ServiceWorld(nodes=[f"n{number}" for number in range(26)])
    cluster.pool("lan", "10.77.0.200", group={"preferredNodes": PREFER_FAST})
    cluster.service("web")
    cluster.rest()
    return cluster


def test_a_preferred_node_joins_a_group_of_services_that_has_enough_members():
    cluster = large_pool()
    before = set(order(cluster, "lan-1"))
    outsider = min(cluster.agents.keys() - before)
    label(cluster, [outsider], FAST)
    first, *others = order(cluster, "lan-1")
    assert (first, set(others)) == (outsider, before)


def test_a_group_of_services_does_not_grow_with_each_change_of_the_labels():
    cluster = large_pool()
    master = cluster.status("lan-1")["master"]["node"]
    outsiders = sorted(cluster.agents.keys() - set(order(cluster, "lan-1")))
    for fast in (outsiders[:9], outsiders[9:]):
        for node in outsiders:
            cluster.add_node(node, labels=FAST if node in fast else {})
        cluster.rest()
        members = order(cluster, "lan-1")
        assert set(members[:8]) < set(fast)
        assert (len(members), master in members) == (16, True)
