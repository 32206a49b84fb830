"""An object that this release cannot parse leaves its running version alone, also after a restart."""

import copy
from typing import Any

import pytest

from carp_common.documents.json_types import Json
from carp_operator.controller.cache import Kind
from lab.fakes.prebuilt import prebuilt
from lab.fakes.world import Cluster


@pytest.fixture
@prebuilt
def cluster() -> Cluster:
    """Three nodes that run the group web with 10.77.0.100."""
    cluster = Cluster()
    cluster.apply_group("web")
    cluster.settle()
    return cluster


def store(cluster: Cluster, kind: Kind, name: str, *, restart: bool, **parts: Any) -> None:
    """Another version has written these parts of an object, which the schema of this one would refuse."""
    body = copy.deepcopy(cluster.objects[kind][name])
    for part, fields in parts.items():
        body[part] = body.get(part, {}) | fields
    cluster.checked = False
    cluster.put(kind, body)
    if "status" in parts:
        cluster.put(kind, body, status=True)
    if restart:
        cluster.restart()
    cluster.reconcile()


@pytest.mark.sampled(2)
@pytest.mark.parametrize("restart", [True, False], ids=["a new operator", "a running one"])
@pytest.mark.parametrize(
    "spec, said",
    [
        ({"fence": "Hardware"}, "spec.fence is 'Hardware', but this version supports only Auto, Lifetime, Required"),
        ({"authentication": {"mode": "Sealed"}}, "spec.authentication.mode is 'Sealed'"),
        ({"addresses": ["10.77.0.100-10.77.0.110"]}, "'10.77.0.100-10.77.0.110' does not appear to be"),
    ],
    ids=["a word", "the mode", "an address"],
)
def test_an_unreadable_group_runs_on_and_keeps_what_it_has(
    cluster: Cluster, restart: bool, spec: Json, said: str
) -> None:
    before = cluster.entries("web")
    store(cluster, Kind.GROUP, "web", restart=restart, spec=spec)
    cluster.apply_group("thief", "10.77.0.100")
    cluster.apply_group("next", "10.77.0.101")
    cluster.settle()
    assert cluster.entries("web") == before
    status, reason, message = cluster.condition("web", "Accepted")
    assert (status, reason) == ("False", "Unreadable")
    assert said in message
    assert cluster.status("web")["master"], "the status still follows the nodes"
    assert cluster.condition("thief", "Accepted")[1] == "AddressConflict"
    assert cluster.status("next")["vhid"] != cluster.status("web")["vhid"]
    cluster.delete(Kind.GROUP, "web")
    cluster.settle()
    assert cluster.entries("web") == {}, "a group that is deleted goes"


def test_maintenance_reaches_an_unreadable_group_and_a_version_that_can_read_it_goes_on(cluster: Cluster) -> None:
    before = cluster.entries("web")
    store(cluster, Kind.GROUP, "web", restart=True, spec={"fence": "Hardware"})
    cluster.add_node("a", maintenance=True)
    cluster.settle()
    assert cluster.entries("web")["a"]["demotion"] == 200
    cluster.add_node("a", maintenance=False)
    store(cluster, Kind.GROUP, "web", restart=True, spec={"fence": "Auto"})
    cluster.settle()
    assert cluster.entries("web") == before
    assert cluster.condition("web", "Accepted")[0] == "True"


@pytest.mark.parametrize("restart", [True, False], ids=["a new operator", "a running one"])
def test_an_unreadable_address_in_the_status_is_written_again(cluster: Cluster, restart: bool) -> None:
    before = cluster.entries("web")
    store(cluster, Kind.GROUP, "web", restart=restart, status={"addresses": ["10.77.0.1OO"]})
    cluster.settle()
    assert cluster.entries("web") == before
    assert cluster.status("web")["addresses"] == ["10.77.0.100"]


@pytest.mark.parametrize("restart", [True, False], ids=["a new operator", "a running one"])
@pytest.mark.parametrize(
    "status",
    [
        {"interfaces": [{"name": "eth0", "addresses": ["eth0.example"]}]},
        {"interfaces": "eth0"},
        {"groups": [{"title": "web"}]},
    ],
    ids=["an address", "interfaces", "groups"],
)
def test_a_report_that_cannot_be_read_changes_nothing_that_runs(cluster: Cluster, restart: bool, status: Json) -> None:
    before = cluster.entries("web")
    store(cluster, Kind.CARP_NODE, "a", restart=restart, status=status)
    assert cluster.entries("web") == before


@pytest.mark.parametrize("restart", [True, False], ids=["a new operator", "a running one"])
def test_nobody_writes_into_a_carp_node_whose_spec_cannot_be_read(cluster: Cluster, restart: bool) -> None:
    store(cluster, Kind.CARP_NODE, "a", restart=restart, spec={"groups": [{"title": "web"}]})
    assert (Kind.CARP_NODE, "a") not in cluster.writes
    cluster.apply_group("db", "10.77.0.101")
    cluster.reconcile()
    assert (Kind.CARP_NODE, "a") not in cluster.writes


@pytest.mark.parametrize("restart", [True, False], ids=["a new operator", "a running one"])
def test_a_typing_error_in_a_carp_node_is_undone(cluster: Cluster, restart: bool) -> None:
    before = cluster.entries("web")
    store(
        cluster, Kind.CARP_NODE, "a", restart=restart, spec={"groups": [before["a"] | {"addresses": ["10.77.0.1OO"]}]}
    )
    assert cluster.entries("web") == before


@pytest.mark.parametrize("restart", [True, False], ids=["a new operator", "a running one"])
def test_a_key_ring_that_cannot_be_read_is_not_replaced(cluster: Cluster, restart: bool) -> None:
    """A later version may keep its keys otherwise. A new key would part the members until the last of them has it."""
    before = cluster.entries("web")
    cluster.checked = False
    ring = cluster.objects[Kind.SECRET]["kubecarp-key-web"]
    cluster.put(Kind.SECRET, ring | {"data": {"sealed": "eA=="}})
    if restart:
        cluster.restart()
    cluster.settle()
    assert cluster.secret("kubecarp-key-web") == {"sealed": "x"}
    assert cluster.entries("web") == before
    status, reason, message = cluster.condition("web", "Accepted")
    assert (status, reason) == ("False", "Unreadable")
    assert "restore it, or delete it to have a new key made" in message
    cluster.delete(Kind.SECRET, "kubecarp-key-web")
    cluster.settle()
    assert cluster.condition("web", "Accepted")[0] == "True"
    assert "sign" in cluster.secret("kubecarp-key-web")


def test_a_new_node_joins_an_unreadable_group_only_when_that_is_readable_again(cluster):
    store(cluster, Kind.GROUP, "web", restart=False, spec={"fence": "Hardware"})
    cluster.add_node("d", "10.77.0.4")
    cluster.settle()
    assert sorted(cluster.entries("web")) == list("abc")
    cluster.apply_group("web")
    cluster.settle()
    assert sorted(cluster.entries("web")) == list("abcd")
