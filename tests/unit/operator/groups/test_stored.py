"""If an outdated definition drops new fields, the operator reports that once and does not keep writing."""

import pytest

from carp_operator.controller.cache import Kind
from lab.fakes.world import Cluster


def relist(cluster: Cluster) -> None:
    for kind in (Kind.GROUP, Kind.CARP_NODE):
        cluster.cache.replace_all(kind, list(cluster.objects[kind].values()), 10**9)


@pytest.fixture
def cluster() -> Cluster:
    """An API server that does not know the field fence of entries nor the field successor of a status."""
    cluster = Cluster()
    cluster.unknown_fields = {"fence", "successor"}
    cluster.apply_group("web", fence="Lifetime")
    cluster.settle()
    return cluster


def test_a_dropped_field_is_reported_and_not_written_again(cluster: Cluster, caplog: pytest.LogCaptureFixture) -> None:
    status, reason, message = cluster.condition("web", "Programmed")
    assert (status, reason) == ("False", "NotStored")
    assert message.startswith(
        "the API server did not store fence for a, b and c, because the definition of CarpNode is older than this"
    )
    assert cluster.condition("web", "Ready")[0] == "True"
    for agent in cluster.agents.values():
        agent.seen["web"] = {"warnings": ["look"]}
        agent.report()
    cluster.reconcile()
    assert cluster.writes == [(Kind.GROUP, "web")], "a report costs one status, and no CarpNode"
    cluster.reconcile()
    assert cluster.writes == []
    logged = [record.message.partition(" as it was sent")[0] for record in caplog.get_records("setup")]
    assert logged == [
        f"the API server does not store the field {field}" for field in ("fence of CarpNode", "successor of CarpGroup")
    ]


def test_a_dropped_field_is_retried_after_every_list_and_reported_until_it_is_stored(cluster: Cluster) -> None:
    before = cluster.status("web")
    relist(cluster)
    cluster.reconcile()
    assert sorted(cluster.writes) == [(Kind.GROUP, "web"), *((Kind.CARP_NODE, name) for name in "abc")]
    cluster.reconcile()
    assert cluster.writes == []
    assert cluster.status("web") == before
    cluster.unknown_fields = set()
    relist(cluster)
    cluster.settle()
    assert cluster.condition("web", "Programmed")[0] == "True"
    assert {entry["fence"] for entry in cluster.entries("web").values()} == {"Lifetime"}


def test_a_manual_edit_is_reverted_although_a_field_is_dropped(cluster: Cluster) -> None:
    before = cluster.entries("web")
    cluster.put(Kind.CARP_NODE, {"metadata": {"name": "a"}, "spec": {"groups": [before["a"] | {"vhid": 9}]}})
    cluster.reconcile()
    assert cluster.entries("web") == before
