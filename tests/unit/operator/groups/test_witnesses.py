"""Which members of a large group report its master."""

import pytest

from carp_operator.controller.cache import Kind
from carp_operator.groups import planner
from lab.fakes.prebuilt import prebuilt
from lab.fakes.world import Cluster


@prebuilt
def running(nodes=12) -> Cluster:
    cluster = Cluster(nodes=[f"n{number}" for number in range(nodes)], checked=False)
    cluster.settle()
    cluster.apply_group("web", "10.77.0.100")
    cluster.settle()
    return cluster


def witnesses(cluster, group="web"):
    specs = {name: cluster.objects[Kind.CARP_NODE][name]["spec"] for name in cluster.entries(group)}
    return {name for name, spec in specs.items() if group not in spec.get("omitMasterOf", ())}


def written_nodes(cluster):
    return {write.name for write in cluster.reconcile().carp_nodes}


@pytest.mark.parametrize("nodes, count", [(10, 10), (11, 3)])
def test_all_members_name_the_master_unless_there_are_more_than_ten(nodes, count):
    assert len(witnesses(running(nodes))) == count


def test_a_small_group_of_a_large_cluster_keeps_all_witnesses():
    cluster = running()
    for name in ("n0", "n1", "n2", "n3", "n4"):
        cluster.add_node(name, labels={"edge": "yes"})
    cluster.apply_group("edge", "10.77.0.101", nodeSelector={"matchLabels": {"edge": "yes"}})
    cluster.settle()
    assert len(witnesses(cluster, "edge")) == 5


def test_a_new_group_gets_the_witnesses_that_the_others_have_now():
    cluster = running()
    first = min(witnesses(cluster))
    for is_ready in (False, True):
        cluster.add_node(first, ready=is_ready)
        cluster.settle()
    cluster.apply_group("mail", "10.77.0.101", priorities=[{"node": "n3", "priority": 100}])
    cluster.settle()
    assert witnesses(cluster, "mail") == witnesses(cluster)


@pytest.mark.parametrize("fault", ["node", "sidecar", "interface"])
def test_a_witness_that_fails_is_replaced_with_one_write(fault):
    cluster = running()
    before = witnesses(cluster)
    agent = cluster.agents[min(before)]
    cluster.add_node(agent.name, ready=fault != "node")
    agent.up = fault != "sidecar"
    agent.seen["web"] = {"interfaceState": "Down"} if fault == "interface" else {}
    agent.report()
    (new,) = written_nodes(cluster)
    assert witnesses(cluster) == {*before, new} != before

    cluster.add_node(agent.name)
    agent.up, agent.seen = True, {}
    cluster.settle()
    assert len(witnesses(cluster)) == 3


def test_neither_another_operator_nor_a_failed_bystander_changes_the_witnesses():
    cluster = running()
    cluster.add_node(min(cluster.agents.keys() - witnesses(cluster)), ready=False)
    assert not written_nodes(cluster)
    cluster.restart()
    assert not written_nodes(cluster)


def test_a_group_that_shrinks_gets_all_members_as_witnesses():
    cluster = running()
    for name in ("n10", "n11"):
        cluster.delete(Kind.NODE, name)
    cluster.settle()
    assert len(witnesses(cluster)) == 10


def before_the_upgrade(monkeypatch):
    """Return a cluster in which all members are witnesses, and whose operator has just been replaced."""
    with monkeypatch.context() as patch:
        patch.setattr(planner, "members_that_omit", lambda *_: frozenset())
        cluster = running(10)
        for number in (10, 11):
            cluster.add_node(f"n{number}", f"10.77.0.{number + 1}")
        cluster.settle()
    cluster.restart()
    return cluster


def test_each_plan_after_an_upgrade_dismisses_one_witness(monkeypatch):
    cluster = before_the_upgrade(monkeypatch)
    assert [len(written_nodes(cluster)) for _ in range(10)] == [1] * 9 + [0]
    assert len(witnesses(cluster)) == 3


def test_a_dismissal_that_fails_does_not_block_the_others(monkeypatch):
    cluster = before_the_upgrade(monkeypatch)
    (broken,) = cluster.reconcile(lost=lambda *_: True).carp_nodes
    for _ in range(10):
        cluster.reconcile(lost=lambda _kind, name: name == broken.name)
    assert len(witnesses(cluster) - {broken.name}) == 3


def test_an_older_crd_that_drops_the_field_causes_no_endless_writes(monkeypatch, caplog):
    def without_field(body):
        if "spec" not in body:
            return body
        return body | {"spec": {key: value for key, value in body["spec"].items() if key != "omitMasterOf"}}

    def list_again():
        cluster.cache.replace_all(Kind.CARP_NODE, list(cluster.objects[Kind.CARP_NODE].values()), cluster._version)

    cluster = running(10)
    with monkeypatch.context() as patch:
        patch.setattr(cluster, "prune", without_field)
        cluster.add_node("n10", "10.77.0.11")
        cluster.settle()
        assert len(witnesses(cluster)) == 11
        assert not written_nodes(cluster)
        for _ in range(2):
            list_again()
            assert [len(written_nodes(cluster)) for _ in range(2)] == [1, 0]
    (advice,) = (message for message in caplog.messages if "spec.omitMasterOf of CarpNode" in message)
    assert "apply the CustomResourceDefinitions" in advice
    list_again()  # The periodic list finds the new CRD.
    cluster.settle()
    assert len(witnesses(cluster)) == 3
