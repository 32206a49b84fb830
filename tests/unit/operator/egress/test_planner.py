"""The blocks of ports, the conditions and the findings of Services with egress."""

import random

import pytest

from carp_common.egress import GRANT_CONDITION, Grant
from carp_operator.api.names import (
    EGRESS_ANNOTATION,
    EGRESS_CONDITION,
    EGRESS_DESTINATIONS_ANNOTATION,
    SHARE_ANNOTATION,
)
from carp_operator.controller.cache import Kind
from carp_operator.egress import blocks
from lab.service_world import ServiceWorld
from unit.operator.fake_cluster import FakeApi, run

ADDRESS = "10.77.0.200"
TRANSLATED = "Translated", f"its pods connect from {ADDRESS} on 2 nodes"


@pytest.fixture
def cluster():
    """The master is a, and the pods on b and c are translated."""
    made = ServiceWorld()
    made.pool("lan", ADDRESS)
    annotate(made)
    for name in "bc":
        made.add_node(name, cordoned=True)
    made.rest()
    report(made, web=dict.fromkeys("bc", "Pending"))
    report(made, web=dict.fromkeys("bc", "Translated"))
    assert said(made) == TRANSLATED
    return made


def annotate(cluster, value="true", destinations=None, name="web", **spec):
    given = {EGRESS_ANNOTATION: value, EGRESS_DESTINATIONS_ANNOTATION: destinations, SHARE_ANNOTATION: "key"}
    annotations = {key: text for key, text in given.items() if text is not None}
    cluster.service(name, annotations=annotations, **{"selector": {"app": name}} | spec)


def report(cluster, **services):
    """For each Service, the reason of each node with pods."""
    for node in "abc":
        entries = [
            {"service": f"default/{name}", "address": ADDRESS, "reason": reasons.get(node, ""), "message": "why"}
            | ({"master": True, "nodes": list(reasons)} if node == "a" else {})
            for name, reasons in services.items()
        ]
        cluster.agents[node].detour = {"active": True, "egress": entries}
    cluster.rest()


def said(cluster):
    return cluster.said("web", EGRESS_CONDITION)


def grant(cluster, name="web"):
    return Grant.decode_untrusted(cluster.said(name, GRANT_CONDITION)[1])


def first_ports(cluster, name="web"):
    return {block.node: block.first for block in grant(cluster, name).blocks}


def wait(cluster, seconds):
    cluster.rest()
    cluster.now += seconds
    cluster.rest()


def test_a_hundred_nodes_get_separate_blocks_outside_the_node_ports():
    owners = blocks.BlockOwners()
    assigned = [owners.assign([ADDRESS], f"node-{number}") for number in range(100)]
    ports = sorted(port for block in assigned for port in range(block.first, block.last + 1))
    assert ports == [*range(1024, 29952), *range(32768, 65536)]
    assert owners.assign([ADDRESS], "another") is None
    longest = Grant(("f" * 43,) * 64, tuple(block._replace(node=block.node.ljust(253, "x")) for block in assigned))
    assert len(longest.encode()) < 32768, "the limit of a condition's message"


def test_a_block_is_freed_30_s_after_the_last_pod_of_its_node(cluster):
    report(cluster, web={"c": "Translated"})
    assert cluster.plan_services().again_in_s == pytest.approx(30, abs=5)
    assert first_ports(cluster) == {"b": 32768, "c": 40960}
    wait(cluster, 30)
    report(cluster, web={"a": "Pending", "c": "Translated"})
    assert first_ports(cluster) == {"a": 32768, "c": 40960}


@pytest.mark.parametrize("silent", ["b", "abc"])
def test_nodes_without_a_detour_keep_their_blocks_and_end_the_condition_after_10_s(cluster, silent):
    before = grant(cluster)
    for node in silent:
        cluster.agents[node].detour = {}
    cluster.rest()
    assert said(cluster) == TRANSLATED
    wait(cluster, 100)
    assert said(cluster)[0] == "Unsupported"
    assert said(cluster)[1].startswith(f"node {silent[0]}: it runs no detour")
    assert grant(cluster) == before


def test_blocks_in_use_never_move_or_collide_at_a_shared_address(cluster):
    annotate(cluster, name="mail", ports=[{"port": 25}])
    cluster.rest()
    choices = random.Random(1)
    for _ in range(25):
        before = {name: first_ports(cluster, name) for name in ("web", "mail")}
        pods = {name: dict.fromkeys(choices.sample("abc", choices.randrange(3)), "Pending") for name in before}
        if choices.random() < 0.3:
            cluster.begin()
        report(cluster, **pods)
        wait(cluster, choices.choice([0, 40]))
        after = {name: first_ports(cluster, name) for name in before}
        for name, nodes in pods.items():
            assert all(after[name][node] == before[name].get(node, after[name][node]) for node in nodes)
        owned = {*after["web"].items(), *after["mail"].items()}
        assert len(owned) == len(dict(owned)) == len({port for _, port in owned})


def test_the_condition_names_a_node_for_which_no_block_is_left(cluster, monkeypatch):
    monkeypatch.setattr(blocks, "LAYOUT", blocks.LAYOUT[:2])
    report(cluster, web={"a": "Pending", "b": "Translated", "c": "Translated"})
    assert said(cluster)[0] == "NoFreePorts"
    assert said(cluster)[1].startswith("node a: ")


@pytest.mark.parametrize(
    "reasons, expected",
    [
        ({"b": "Pending", "c": "NoReplies"}, ("NoReplies", "node c: why")),
        ({"b": "HostNetwork", "c": "HostNetwork"}, ("HostNetwork", "node b and 1 more: why")),
        ({"b": "OfALaterRelease"}, ("Unsupported", "node b: why")),
        ({}, ("NoPods", "it selects no pod on a ready node")),
    ],
)
def test_the_condition_has_the_most_urgent_report(cluster, reasons, expected):
    report(cluster, web=reasons)
    wait(cluster, 10)
    assert said(cluster) == expected


@pytest.mark.parametrize(
    "value, destinations, message",
    [
        ("yes", None, 'is \'yes\'; write "true" or "false"'),
        ("", None, "is ''"),
        pytest.param("x" * 5000, None, 'write "true" or "false"', id="long"),
        ("true", "10.0.0.0/33", "has '10.0.0.0/33'"),
        ("true", "10.0.0.1/8", "has '10.0.0.1/8'"),
        ("true", "10.0.0.0/8,fe80::1%eth0", "has 'fe80::1%eth0'"),
        ("true", "", "has no IPv4 network"),
        ("true", "fd00::/8", "has no IPv4 network"),
        pytest.param("true", "10.0.0.1," * 65, "at most 64", id="many"),
    ],
)
def test_a_malformed_edit_is_named_and_the_last_valid_settings_stay(cluster, value, destinations, message):
    annotate(cluster, destinations="198.51.100.0/24, 203.0.113.7")
    cluster.rest()
    before = grant(cluster)
    assert before.destinations == ("198.51.100.0/24", "203.0.113.7/32")
    annotate(cluster, value, destinations)
    cluster.rest()
    assert said(cluster)[0] == "InvalidRequest"
    assert message in said(cluster)[1]
    assert (grant(cluster), cluster.said("web")) == (before, ("Assigned", ADDRESS))


@pytest.mark.parametrize(
    "edit, reason",
    [
        ({"value": None}, ""),
        ({"value": "false"}, ""),
        ({"value": None, "destinations": "10.0.0.0/8"}, "InvalidRequest"),
        ({"selector": {}}, "NoSelector"),
        ({"type": "ClusterIP"}, "InvalidRequest"),
    ],
)
def test_a_service_loses_its_grant_with_its_annotation_selector_or_type(cluster, edit, reason):
    annotate(cluster, **edit)
    cluster.rest()
    assert (said(cluster)[0], grant(cluster)) == (reason, None)


@pytest.mark.parametrize("command", ["status", "doctor", "describe service/web"])
def test_kubectl_carp_shows_why_egress_fails(cluster, command):
    report(cluster, web={"b": "NoReplies"})
    kinds = Kind.GROUP, Kind.NODE, Kind.CARP_NODE, Kind.SERVICE
    api = FakeApi(*(body | {"kind": str(kind)} for kind in kinds for body in cluster.objects[kind].values()))
    _, out, _ = run(api, *command.split())
    assert "default/web" in out
    assert ": node b: why" in out


def test_a_fault_causes_one_event(cluster):
    report(cluster, web={"b": "NoReplies"})
    wait(cluster, 30)
    assert cluster.told.count(("web", "node b: why")) == 1


def test_a_misspelled_annotation_is_answered_with_the_names_for_egress(cluster):
    cluster.service("typo", annotations={"kubecarp.io/egres": "true"})
    cluster.rest()
    assert "egress or kubecarp.io/egress-destinations" in cluster.said("typo")[1]
