"""Which addresses are spread, and which members may get a share of them."""

import math

import pytest

from carp_agent.view.services import read_reset_after_untrusted
from carp_operator.api.names import (
    EXCLUDE_LABEL,
    RESET_AFTER_LABEL,
    SERVICES_ANNOTATION,
    SPREAD_ADDRESSES_ANNOTATION,
    SPREAD_ANNOTATION,
    SPREAD_LABEL,
)
from carp_operator.controller.cache import Kind
from lab.fakes.prebuilt import prebuilt
from lab.fakes.service_world import ServiceWorld

ADDRESS = "10.77.0.200"


@prebuilt
def spreading(**group) -> ServiceWorld:
    cluster = ServiceWorld()
    cluster.pool("lan", ADDRESS, spread="Nodes", group=group)
    cluster.service("web")
    cluster.rest()
    return cluster


def nodes(cluster):
    return cluster.status("lan-1")["spread"]["nodes"]


def master(cluster):
    return cluster.status("lan-1")["master"]["node"]


def backup(cluster):
    return cluster.status("lan-1")["successor"]


@pytest.mark.parametrize(
    "of_pool, of_service, is_spread",
    [
        (None, None, False),
        ("Nodes", None, True),
        ("Nodes", "None", False),
        ("None", "Nodes", True),
        ("Nodes", "true", False),
    ],
)
def test_the_spread_annotation_overrides_the_pool(of_pool, of_service, is_spread):
    cluster = ServiceWorld()
    cluster.pool("lan", ADDRESS, **({"spread": of_pool} if of_pool else {}))
    cluster.service("web", annotations={SPREAD_ANNOTATION: of_service} if of_service else {})
    cluster.rest()
    assert cluster.said("web") == ("Assigned", ADDRESS)
    assert cluster.status("lan-1").get("spread") == (
        {"addresses": [ADDRESS], "nodes": ["a", "b", "c"]} if is_spread else None
    )


@pytest.mark.parametrize("peers, members", [("Multicast", 12), ("Unicast", 8)])
def test_switching_spread_changes_nothing_for_running_members(peers, members):
    cluster = ServiceWorld(nodes="abcdefghijkl")
    cluster.pool("lan", ADDRESS, group={"peers": {"mode": peers}})
    cluster.service("web")
    cluster.rest()
    metadata = cluster.objects[Kind.GROUP]["lan-1"]["metadata"]
    # Only the record knew where the address came from.
    record = {SERVICES_ANNOTATION: metadata["annotations"][SERVICES_ANNOTATION].replace(',"probed":true', "")}
    metadata["annotations"] = {"note": "of a user"}
    cluster.begin()
    entries, first = cluster.entries("lan-1"), master(cluster)
    for word, label, annotations in (("Nodes", "Nodes", {SPREAD_ADDRESSES_ANNOTATION: ADDRESS}), ("None", None, {})):
        cluster.service("web", annotations={SPREAD_ANNOTATION: word})
        cluster.rest()
        metadata = cluster.objects[Kind.GROUP]["lan-1"]["metadata"]
        assert (metadata["generation"], metadata["labels"].get(SPREAD_LABEL)) == (1, label)
        assert metadata["annotations"] == {"note": "of a user"} | record | annotations
        assert len(cluster.status("lan-1").get("spread", {"nodes": ()})["nodes"]) == (members if label else 0)
        assert {node: cluster.entries("lan-1")[node] for node in entries} == entries
        assert master(cluster) == first


def test_only_some_addresses_of_a_group_are_spread():
    cluster = ServiceWorld(nodes="a")
    cluster.pool("lan", "10.77.0.200-201")
    cluster.service("web", annotations={SPREAD_ANNOTATION: "Nodes"})
    cluster.service("mail")
    cluster.rest()
    assert len(cluster.groups()["lan-1"]) == 2
    assert cluster.status("lan-1")["spread"]["addresses"] == cluster.addresses("web")


def test_an_address_stays_spread_when_its_pool_is_deleted():
    cluster = spreading()
    cluster.delete(Kind.POOL, "lan")
    cluster.begin()
    cluster.rest()
    assert nodes(cluster) == ["a", "b", "c"]


def test_a_copy_of_a_group_is_not_spread():
    cluster = spreading()
    metadata = cluster.objects[Kind.GROUP]["lan-1"]["metadata"]
    copied = {
        "name": "lan-2",
        "labels": metadata["labels"],
        "annotations": {SPREAD_ADDRESSES_ANNOTATION: "10.77.0.100"},
    }
    cluster.put(Kind.GROUP, {"metadata": copied, "spec": {"addresses": ["10.77.0.100"]}})
    cluster.rest()
    assert cluster.status("lan-2")["addresses"] == ["10.77.0.100"]
    assert "spread" not in cluster.status("lan-2")


@pytest.mark.parametrize(
    "change", [{"cordoned": True}, {"maintenance": True}, {"labels": {EXCLUDE_LABEL: ""}}, {"ready": False}]
)
def test_a_node_that_is_worse_than_others_gets_no_share(change):
    cluster = spreading()
    worse = backup(cluster)
    cluster.add_node(worse, **change)
    cluster.settle()
    assert nodes(cluster) == sorted({"a", "b", "c"} - {worse})


def test_nodes_that_are_all_demoted_go_on_sharing():
    cluster = spreading()
    for name in "abc":
        cluster.add_node(name, cordoned=True)
    cluster.settle()
    assert nodes(cluster) == ["a", "b", "c"]


def test_the_internal_ip_has_to_be_on_the_interface_of_the_group():
    cluster = spreading()
    other = backup(cluster)
    cluster.add_node(other, "10.88.0.1")
    cluster.settle()
    assert nodes(cluster) == sorted({"a", "b", "c"} - {other})
    cluster.add_node(master(cluster), "10.88.0.2")
    cluster.settle()
    assert nodes(cluster) == []


def test_a_group_with_its_own_network_has_no_spread_nodes():
    assert nodes(spreading(interface={"name": "eth0"}, network={"subnets": ["10.77.0.0/24"]})) == []


def test_the_reset_after_of_a_pool_reaches_the_detours_through_a_label_of_its_groups():
    cluster = ServiceWorld(nodes="ab")
    cluster.service("web")
    for settings, limit_s in (({"resetAfter": "Never"}, math.inf), ({"resetAfter": "1m"}, 60), ({}, None)):
        cluster.pool("lan", ADDRESS, group=settings)
        cluster.rest()
        group = cluster.objects[Kind.GROUP]["lan-1"]
        assert (RESET_AFTER_LABEL in group["metadata"]["labels"]) == bool(settings)
        assert not settings or read_reset_after_untrusted(group) == ((ADDRESS, limit_s),)


def test_a_service_with_a_proxy_of_its_own_is_not_spread_and_says_so():
    cluster = spreading()
    body = cluster.objects[Kind.SERVICE]["web"]
    labels = {"service.kubernetes.io/service-proxy-name": "own"}
    cluster.put(Kind.SERVICE, body | {"metadata": body["metadata"] | {"labels": labels}})
    cluster.rest()
    cluster.now += 11
    cluster.rest()
    assert "spread" not in cluster.status("lan-1")
    conditions = cluster.objects[Kind.SERVICE]["web"]["status"]["conditions"]
    (spread,) = (one for one in conditions if one["type"] == "kubecarp.io/Spread")
    assert (spread["reason"], "service-proxy-name" in spread["message"]) == ("MasterServes", True)
