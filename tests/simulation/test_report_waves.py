"""No event makes all nodes write at the same moment, and the status of a group loses nothing by that."""

import pytest

from bench.scale_layout import node_address, node_name
from carp_operator.api.names import ROTATE_KEY_ANNOTATION, SPREAD_CONDITION
from carp_operator.controller.cache import Kind
from simulation.busy_cluster import CORES, BusyCluster

NODES = 30
ROUND_S = 37
"""The time in which each of these nodes has a turn."""
FEW = 10
"""So many reports at once take the API server 7 s. From 15 on, all would time out."""


@pytest.fixture
def make(monkeypatch):
    def make(nodes=NODES, **options):
        cluster = BusyCluster(monkeypatch, nodes, **options)
        cluster.create_pool()
        cluster.run(5)
        assert cluster.names_all_masters()
        assert cluster.said("web-0", SPREAD_CONDITION)[0] == "Spread"
        cluster.cores = CORES
        cluster.forget_counts()
        return cluster

    return make


def a_master(cluster):
    return min(cluster.masters().values())


def die(cluster, node):
    """Let a node die, and return the time until all groups name their masters."""
    name = node_name(node)
    cluster.order(dead=[node], former_masters=[node], avoided={name: "Silent"}, translated=2)
    named_after_s = cluster.run(3, cluster.names_all_masters)
    cluster.run(3 - named_after_s)
    cluster.order(avoided={name: "Dead"})
    return named_after_s if cluster.names_all_masters() else 3 + cluster.run(300, cluster.names_all_masters)


def assert_calm(cluster):
    assert cluster.most_at_once <= FEW
    assert not cluster.timeouts


def avoiding(cluster):
    living = (node for node in range(cluster.size.nodes) if node not in cluster.orders["dead"])
    return sum("avoidedHosts" in cluster.stored(node)["detour"] for node in living)


def test_a_death_is_reported_by_a_few_nodes_at_a_time(make):
    cluster = make()
    victim = a_master(cluster)
    die(cluster, victim)
    cluster.run(ROUND_S + 5)
    assert avoiding(cluster) == NODES - 1

    cluster.add_node(node_name(victim), ready=False)
    cluster.order(translated=0)
    cluster.run(ROUND_S + 5)
    assert cluster.names_all_masters()
    assert_calm(cluster)


@pytest.mark.slow
def test_the_model_is_calm_with_old_agents_while_nothing_happens(make):
    cluster = make(old=range(NODES))
    cluster.run(120)
    assert len(cluster.reports) == NODES
    assert_calm(cluster)


@pytest.mark.slow
def test_the_model_jams_with_agents_that_report_everything_at_once(make):
    cluster = make(old=range(NODES))
    die(cluster, a_master(cluster))
    assert cluster.most_at_once == NODES - 1
    assert cluster.timeouts > 3 * NODES


@pytest.mark.slow
def test_no_share_of_old_agents_makes_a_group_name_a_dead_master_for_longer(make):
    times_s = []
    for old in (range(NODES), range(0, NODES, 2), range(1, NODES, 2), ()):
        cluster = make(old=old)
        times_s.append(die(cluster, a_master(cluster)))
    assert max(times_s) == times_s[0]
    assert min(times_s) == times_s[-1]


def test_a_master_that_is_not_ready_is_named_even_if_all_witnesses_have_failed(make):
    cluster = make()
    group, master = min(cluster.masters().items())
    witnesses = [node for node in range(NODES) if node != master and "master" in cluster.stored(node)["groups"][0]]
    for node in witnesses:
        cluster.add_node(node_name(node), ready=False)
    cluster.run(15)
    cluster.add_node(node_name(master), ready=False)
    assert cluster.run(10, until=lambda: "master" not in cluster.status(group)) >= 10
    assert cluster.status(group)["master"]["node"] == node_name(master)


def test_ten_nodes_report_everything_at_once(make):
    cluster = make(10)
    cluster.cores = 100
    victim = a_master(cluster)
    cluster.order(dead=[victim], former_masters=[victim], avoided={node_name(victim): "Silent"})
    cluster.run(0.05)
    assert avoiding(cluster) == 9
    sources = [node_address(master) for master in cluster.masters().values()]
    for node in set(range(10)) - {victim}:
        assert [group["master"]["source"] for group in cluster.stored(node)["groups"]] == sources


def test_the_votes_for_marking_pods_wait_for_no_turn(make):
    cluster = make(marks_pods=True)
    cluster.cores = 100
    cluster.order(avoided={node_name(0): "Silent"})
    cluster.run(3)
    assert avoiding(cluster) <= FEW
    for state in ("Dead", "Returning"):
        cluster.order(avoided={node_name(0): state})
        cluster.run(0.05)
        assert {cluster.stored(node)["detour"]["avoidedHosts"][0]["state"] for node in range(1, NODES)} == {state}


@pytest.mark.slow
def test_votes_that_overload_the_api_server_do_not_keep_it_jammed(make):
    cluster = make(marks_pods=True)
    cluster.order(dead=[0], avoided={node_name(0): "Dead"})
    cluster.run(30)
    assert set(cluster.reports.values()) == {2, 3}, "each node tries twice, and then waits for its turn"
    assert cluster.run(4 * ROUND_S, until=lambda: avoiding(cluster) == NODES - 1) < 4 * ROUND_S


@pytest.mark.sampled(1)
@pytest.mark.parametrize("pause_s", [1, 2.9])
def test_a_pause_rewrites_no_service_and_is_soon_forgotten(make, pause_s):
    cluster = make()
    cluster.order(avoided={node_name(a_master(cluster)): "Silent"}, translated=1)
    cluster.run(pause_s)
    cluster.order(avoided={}, translated=0)
    cluster.run(10)
    assert not avoiding(cluster)
    cluster.run(130)
    assert not cluster.rewritten_services
    assert cluster.most_at_once <= FEW


@pytest.mark.slow
def test_the_restart_of_a_master_rewrites_no_service(make):
    cluster = make()
    node = a_master(cluster)
    cluster.order(stopped=[node], former_masters=[node])
    cluster.run(6)
    cluster.order(stopped=[])
    cluster.run(150)
    assert cluster.names_all_masters()
    assert not cluster.rewritten_services
    assert_calm(cluster)


def test_a_new_pool_causes_no_timeout(monkeypatch):
    cluster = BusyCluster(monkeypatch, NODES)
    cluster.cores = CORES
    cluster.forget_counts()
    cluster.create_pool()
    assert cluster.run(400, lambda: cluster.said("web-5", SPREAD_CONDITION)[0] == "Spread") < 400
    assert_calm(cluster)


@pytest.mark.slow
def test_a_rotation_of_all_keys_causes_no_timeout(make):
    cluster = make()
    for group in list(cluster.objects[Kind.GROUP].values()):
        annotations = group["metadata"].get("annotations", {}) | {ROTATE_KEY_ANNOTATION: "now"}
        cluster.put(Kind.GROUP, group | {"metadata": group["metadata"] | {"annotations": annotations}})

    def has_rotated():
        return sum(event.reason == "KeyRotated" for event in cluster.events) == len(cluster.objects[Kind.GROUP])

    assert cluster.run(600, has_rotated) < 600
    assert_calm(cluster)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("outage_s", [75, 60, 90, 120, 200])
def test_the_heartbeats_that_an_outage_has_delayed_arrive_evenly(make, outage_s):
    cluster = make(seed=outage_s)
    cluster.is_up = False
    cluster.run(outage_s)
    cluster.is_up = True
    cluster.run(ROUND_S + 5)
    assert len(cluster.reports) == NODES
    assert_calm(cluster)
