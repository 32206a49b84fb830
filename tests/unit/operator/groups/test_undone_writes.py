"""The operator backs off when another controller undoes its write, and reports that once."""

import copy
from unittest.mock import Mock

import pytest

from carp_operator.api.names import LAST_ADDRESSES_ANNOTATION, SPREAD_ANNOTATION, SPREAD_CONDITION
from carp_operator.controller.cache import Kind
from carp_operator.controller.node_labels import NodeLabels
from lab.fakes.prebuilt import prebuilt
from lab.fakes.service_world import ServiceWorld


@pytest.fixture
@prebuilt
def cluster():
    made = ServiceWorld()
    made.pool("lan", "10.77.0.200-10.77.0.210")
    made.service("web", annotations={SPREAD_ANNOTATION: "Nodes"})
    made.rest()
    return made


def remove_annotation(cluster):
    """Like the other ways to undo a write, it returns whether there was something to undo."""
    body = copy.deepcopy(cluster.objects[Kind.SERVICE]["web"])
    found = body["metadata"]["annotations"].pop(LAST_ADDRESSES_ANNOTATION, None)
    cluster.put(Kind.SERVICE, body)
    return bool(found)


def remove_status(cluster):
    found = cluster.addresses("web")
    cluster.write_status(Kind.SERVICE, "web", {})
    return bool(found)


def remove_spread_condition(cluster):
    status = cluster.objects[Kind.SERVICE]["web"]["status"]
    others = [one for one in status["conditions"] if one["type"] != SPREAD_CONDITION]
    cluster.write_status(Kind.SERVICE, "web", status | {"conditions": others})
    return others != status["conditions"]


def fight(cluster, undo, rounds, every_s):
    """How often the other controller had to act."""
    undone = 0
    for _ in range(rounds):
        undone += undo(cluster)
        cluster.now += every_s
        cluster.work()
    return undone


def warnings(cluster):
    return [note for _, note in cluster.told if "keeps undoing" in note]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "undo, part",
    [
        (remove_annotation, LAST_ADDRESSES_ANNOTATION),
        (remove_spread_condition, SPREAD_CONDITION),
    ],
)
def test_a_write_conflict_backs_off_and_is_reported_once(cluster, undo, part):
    (address,) = cluster.addresses("web")
    assert fight(cluster, undo, 40, 0.5) == 4
    assert 0 < cluster.plan_services().again_in_s <= 20
    assert fight(cluster, undo, 60, 30) <= 11
    (warning,) = warnings(cluster)
    assert part in warning
    assert cluster.serving(address)
    cluster.now += 300
    cluster.rest()
    assert undo(cluster), "the write is back once the other side has stopped"
    assert cluster.groups() == {"lan-1": [address]}


def test_an_emptied_status_is_restored_within_a_second_but_no_faster(cluster):
    """ServiceLB of k3s empties it at each change of an EndpointSlice."""
    assert fight(cluster, remove_status, 40, 0.25) in range(10, 14)
    for _ in range(12):
        remove_status(cluster)
        cluster.now += 1
        cluster.work()
        assert cluster.addresses("web")
    (warning,) = [note for note in warnings(cluster) if "the status" in note]
    assert "--disable=servicelb" in warning


def test_a_new_address_does_not_wait_for_the_pause(cluster):
    cluster.service("web", annotations={"kubecarp.io/addresses": "10.77.0.200"})
    cluster.rest()
    fight(cluster, remove_annotation, 5, 0)
    cluster.service("web", annotations={"kubecarp.io/addresses": "10.77.0.201"})
    cluster.rest()
    assert cluster.addresses("web") == ["10.77.0.201"]


def test_a_deployment_that_replaces_the_service_each_hour_causes_no_backoff(cluster):
    assert fight(cluster, remove_annotation, 6, 3600) == 6
    assert not warnings(cluster)


def test_each_reassign_is_answered(cluster):
    cluster.service("web")
    for _ in range(5):
        cluster.reassign("web")
        cluster.rest()
        assert cluster.said("web")[0] != "Reassign"
    assert not warnings(cluster)


async def test_a_fight_over_the_labels_of_a_node_slows_down_too(cluster):
    cluster.elect()
    cluster.settle()
    cluster.deliver()
    # The answer lacks the label, as after a webhook that removes it.
    api = Mock(**{"merge.side_effect": lambda path, _: cluster.objects[Kind.NODE][path.rpartition("/")[2]]})
    labels = NodeLabels(api, cluster.cache, enabled=True)
    for _ in range(10):
        await labels._update_labels()
    assert api.merge.call_count == 3
    assert [call.args[1]["reason"] for call in api.create.call_args_list] == ["WriteUndone"]
