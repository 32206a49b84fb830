"""What users read about a spread address: the condition of its Service, and ``kubectl carp``."""

import json

import pytest

from carp_operator.api.names import SHARE_ANNOTATION, SPREAD_ANNOTATION, SPREAD_CONDITION
from carp_operator.controller.cache import Kind
from lab.fakes.prebuilt import prebuilt
from lab.fakes.service_world import ServiceWorld
from unit.operator.fake_cluster import FakeApi, run

ADDRESS = "10.77.0.200"
EVEN = {"a": 171, "b": 171, "c": 170}
NO_POD = {"healthChecks": [{"name": "endpoint", "passing": False}], "demotion": {"total": 254}}


@pytest.fixture
@prebuilt
def cluster():
    """The master is a, and all three nodes serve."""
    made = ServiceWorld()
    made.pool("lan", ADDRESS, "fd77::200", spread="Nodes")
    made.service("web")
    for name in "bc":
        made.add_node(name, cordoned=True)
    made.rest()
    for name in "bc":
        made.add_node(name)
        made.agents[name].detour = {"active": True}
    made.agents["a"].detour = detour(**EVEN)
    made.rest()
    assert said(made) == ("Spread", "3 nodes serve the address")
    return made


def detour(problem="", note="", **shares):
    """The report of a master; a share is a number of slots, or the reason for none."""
    nodes = [
        {"name": name} | ({"slots": 0, "reason": one} if isinstance(one, str) else {"slots": one})
        for name, one in shares.items()
    ]
    return {"active": True, "spread": [{"addresses": [ADDRESS], "nodes": nodes, "problem": problem, "note": note}]}


def said(cluster, name="web"):
    return cluster.said(name, SPREAD_CONDITION)


def wait(cluster):
    cluster.rest()
    cluster.now += 10
    cluster.rest()


def carp(cluster, *argv):
    kinds = (Kind.POOL, Kind.GROUP, Kind.NODE, Kind.CARP_NODE, Kind.SERVICE)
    code, out, err = run(
        FakeApi(*(body | {"kind": str(kind)} for kind in kinds for body in cluster.objects[kind].values())), *argv
    )
    assert (code, err) == (0, "")
    return out


@pytest.mark.parametrize(
    "report, reason, message",
    [
        (
            detour(a=256, b=256, c="Filtered"),
            "Spread",
            "2 nodes serve the address; no share for c: packets of clients do not arrive",
        ),
        (
            detour(a=256, b=256),
            "Spread",
            "2 nodes serve the address; no share for c: the master is still testing the path",
        ),
        (detour(a="NoPod", b=512, c="NoPod"), "Spread", "1 node serves the address; no share is needed for a and 1"),
        (
            detour(note="the master serves UDP", **EVEN),
            "Spread",
            "3 nodes serve the address; the master serves UDP",
        ),
        (detour(a=512, b="Avoided", c="Filtered"), "Filtered", "no share for c: packets"),
        (detour(a=512, b="NoDetour", c="NoDetour"), "NoDetour", "no share for b and 1 more: no detour of this version"),
        (detour(a=512, b="Avoided"), "Avoided", "no share for b: it is silent"),
        (detour(b="OfALaterVersion", c="OfALaterVersion"), "OneNode", "only one node can serve"),
        (detour(a=512), "Pending", "waiting for the master to report"),
        (detour("the kernel refuses the rules", **EVEN), "DetourProblem", "the kernel refuses the rules"),
        ({"active": True, "problems": ["it hangs"]}, "DetourProblem", "it hangs"),
        (detour(a=512, b="NoDetour") | {"problems": ["the ring fails"]}, "DetourProblem", "the ring fails"),
        (detour(**EVEN) | {"problems": ["the count fails"]}, "Spread", "3 nodes serve"),
        (
            {"active": False, "reason": "kube-proxy uses IPVS"},
            "DetourOff",
            "the detour of the master is off: kube-proxy uses IPVS",
        ),
        ({}, "DetourOff", "the master reports no detour; set detour.enabled=true"),
        ({"active": True}, "Pending", "waiting for the master to report"),
    ],
)
def test_the_condition_follows_the_report_of_the_master(cluster, report, reason, message):
    cluster.agents["a"].detour, cluster.agents["b"].detour = report, detour(**EVEN)
    wait(cluster)
    assert said(cluster)[0] == reason
    assert said(cluster)[1].startswith(message)
    assert cluster.said("web") == ("Assigned", ADDRESS)


@pytest.mark.parametrize(
    "moved, message", [("a", "nodes pass packets on between"), ("bc", "no share for b and 1 more: the InternalIP")]
)
def test_internal_ips_in_another_network_are_named(cluster, moved, message):
    for number, name in enumerate(moved, 1):
        cluster.add_node(name, f"10.88.0.{number}")
    cluster.agents["a"].detour = detour(a=512)
    wait(cluster)
    assert said(cluster)[0] == "OtherNetwork"
    assert said(cluster)[1].startswith(message)


def test_a_handover_writes_no_condition(cluster):
    before = cluster.objects[Kind.SERVICE]["web"]
    cluster.agents["a"].detour = {"active": True}
    cluster.agents["a"].set_state("lan-1", "Backup")
    cluster.agents["b"].set_state("lan-1", "Master")
    cluster.rest()
    assert cluster.status("lan-1")["master"]["node"] == "b"
    cluster.now += 3
    cluster.agents["b"].detour = detour(**EVEN)
    wait(cluster)
    assert cluster.objects[Kind.SERVICE]["web"] is before


def test_the_condition_names_the_nodes_without_a_share_by_reason(cluster):
    for number, name in enumerate("defgh", 4):
        cluster.add_node(name, f"10.77.0.{number}")
    cluster.rest()
    cluster.add_node("d", cordoned=True)
    cluster.add_node("e", ready=False)
    for name in "fg":
        cluster.agents[name].seen["lan-1"] = NO_POD
    report = cluster.agents["a"].detour = detour(**EVEN, h="OfALaterVersion")
    cluster.rest()
    assert said(cluster)[1].split("; ") == [
        "3 nodes serve the address",
        "no share for e: it is not a ready member",
        "no share for d: it is demoted, for example by a cordon or maintenance",
        "no share for h: the master reports OfALaterVersion",
        "no share is needed for f and 1 more: the Service has no ready pod there",
    ]
    before = cluster.objects[Kind.SERVICE]["web"]
    cluster.agents["a"].set_state("lan-1", "Backup")
    cluster.agents["b"].set_state("lan-1", "Master")
    cluster.agents["a"].detour, cluster.agents["b"].detour = {"active": True}, report
    wait(cluster)
    assert cluster.status("lan-1")["master"]["node"] == "b"
    assert cluster.objects[Kind.SERVICE]["web"] is before


def test_nodes_without_a_pod_count_even_if_the_status_has_no_room_for_them(cluster):
    for number in range(10, 80):
        cluster.add_node(f"n{number}", f"10.77.0.{number}")
        cluster.agents[f"n{number}"].seen["lan-1"] = NO_POD
    cluster.rest()
    cluster.now += 300  # In a large cluster, a new message waits.
    cluster.rest()
    assert (
        said(cluster)[1]
        == "3 nodes serve the address; no share is needed for n10 and 69 more: the Service has no ready pod there"
    )


def test_an_invalid_annotation_is_reported_at_once(cluster):
    cluster.service("web", annotations={SPREAD_ANNOTATION: "true"})
    cluster.rest()
    assert said(cluster) == ("InvalidRequest", "the annotation kubecarp.io/spread is 'true'; write TCP, Nodes or None")


def test_services_that_share_an_address_have_to_agree(cluster):
    cluster.service("web", annotations={SHARE_ANNOTATION: "x"})
    cluster.service("mail", annotations={SHARE_ANNOTATION: "x", SPREAD_ANNOTATION: "None"}, ports=[{"port": 25}])
    cluster.rest()
    assert "spread" not in cluster.status("lan-1")
    assert said(cluster)[0] == "SharedAddress"
    assert "Service default/mail" in said(cluster)[1]
    assert said(cluster, "mail") == ("", "")


def test_of_two_addresses_the_one_that_is_not_spread_is_named(cluster):
    for number, agent in enumerate(cluster.agents.values(), 1):
        agent.interfaces = [
            {"name": "eth0", "state": "Up", "addresses": [f"10.77.0.{number}/24", f"fd77::{number}/64"]}
        ]
        agent.detour = detour(**EVEN)
    cluster.service("web", ipFamilies=["IPv4", "IPv6"])
    wait(cluster)
    assert said(cluster)[1].startswith("fd77::200: ")


@pytest.mark.parametrize(
    "change", [{"annotations": {SPREAD_ANNOTATION: "None"}}, {"type": "ClusterIP"}, {"loadBalancerClass": "other"}]
)
def test_the_spread_condition_is_removed(cluster, change):
    cluster.service("web", **change)
    cluster.rest()
    assert said(cluster) == ("", "")


def test_describe_shows_each_share_and_why_a_member_has_none(cluster):
    for number, name in enumerate("defg", 4):
        cluster.add_node(name, f"10.77.0.{number}")
    cluster.rest()
    cluster.add_node("d", cordoned=True)
    cluster.add_node("e", ready=False)
    cluster.agents["f"].seen["lan-1"] = NO_POD
    cluster.agents["a"].detour = detour(a=171, b=171, c="Filtered", g=170)
    cluster.rest()
    shown = carp(cluster, "describe", "lan-1")
    assert f"Shares of {ADDRESS}:\n  NODE   SHARE   WHY NONE\n  a      33.4%   -\n" in shown
    assert "  d      0.0%    Demoted: it is cordoned" in shown
    (spread,) = json.loads(carp(cluster, "describe", "lan-1", "-o", "json"))["spread"]
    assert spread["address"] == ADDRESS
    assert [one.get("reason", one["percent"]) for one in spread["nodes"]] == [
        33.4,
        33.4,
        "Filtered",
        "Demoted",
        "NotReady",
        "NoPod",
        33.2,
    ]


def test_drain_shows_the_share_of_a_node_that_is_not_master(cluster):
    shown = carp(cluster, "drain", "--simulate", "b")
    assert shown.startswith("b is not a master, but its share of 1 spread address would go to the other nodes\n")
    assert f"{ADDRESS}      lan-1   33.4%   -\n" in shown
    document = json.loads(carp(cluster, "drain", "--simulate", "b", "-o", "json"))
    assert (document["moves"], document["shares"]) == (
        [],
        [{"address": ADDRESS, "group": "lan-1", "percent": 33.4, "note": ""}],
    )
    assert carp(cluster, "drain", "--simulate", "a").startswith("1 address would move, none would be lost\n")
    cluster.agents["a"].detour = detour(a=256, b="Filtered", c=256)
    cluster.rest()
    assert carp(cluster, "drain", "--simulate", "b").startswith("b has no addresses: nothing would move\n")


def test_status_has_a_note_only_for_a_fault(cluster):
    for name in "bc":
        cluster.add_node(name, cordoned=True)
    cluster.agents["a"].detour = detour(a=512)
    wait(cluster)
    assert said(cluster)[0] == "OneNode"
    assert "alone" not in carp(cluster, "status")
    cluster.add_node("b")
    cluster.agents["a"].detour = detour(a=512, b="Filtered")
    cluster.rest()
    shown = carp(cluster, "status", "--check")
    assert shown.startswith("lan-1 has a master; 1 Service is not spread\n")
    assert "default/web   one node serves it alone: no share for b: packets" in shown


def test_status_counts_all_services_that_one_fault_concerns(cluster):
    cluster.pool("lan", ADDRESS, "10.77.0.201", spread="Nodes")
    for name in ("web", "mail"):
        cluster.service(name, annotations={SPREAD_ANNOTATION: "true"})
    cluster.rest()
    assert carp(cluster, "status", "--check").splitlines()[0].endswith("; 2 Services are not spread")


def test_a_service_that_keeps_its_address_does_not_wait_for_one(cluster):
    cluster.service("web", annotations={"kubecarp.io/spred": "Nodes"})
    cluster.rest()
    document = json.loads(carp(cluster, "status", "-o", "json"))
    assert (document["headline"], document["healthy"]) == ("lan-1 has a master; default/web needs attention", False)


def test_status_shows_over_how_many_nodes_an_address_is_spread(cluster):
    assert "SERVICES      SPREAD    NOTE\n" in carp(cluster, "status")
    assert "default/web   3 nodes   -\n" in carp(cluster, "status")
    cluster.agents["a"].detour = detour(a=512, b="Filtered", c="Filtered")
    cluster.rest()
    assert "SPREAD" not in carp(cluster, "status")


def spread_of(cluster):
    return cluster.status("lan-1")["spread"]


def test_tcp_is_listed_where_an_earlier_release_does_not_look(cluster):
    cluster.pool("lan", ADDRESS, "fd77::200", spread="TCP")
    wait(cluster)
    assert spread_of(cluster) == {"tcpAddresses": [ADDRESS], "nodes": ["a", "b", "c"]}
    assert said(cluster) == ("Spread", "3 nodes serve the address")
    cluster.service("web", annotations={SPREAD_ANNOTATION: "Nodes"})
    wait(cluster)
    assert spread_of(cluster) == {"addresses": [ADDRESS], "nodes": ["a", "b", "c"]}


@pytest.mark.parametrize(
    "report",
    [
        {"active": False, "reason": "Cilium runs without kube-proxy"},
        detour(problem="it has no TCP port without session affinity"),
        detour(a=512, b="NoDetour", c="NoDetour"),
    ],
)
def test_with_tcp_an_address_that_cannot_be_spread_needs_no_attention(cluster, report):
    cluster.service("web", annotations={SPREAD_ANNOTATION: "TCP"})
    cluster.agents["a"].detour = report
    wait(cluster)
    assert said(cluster)[0] == "MasterServes"
    assert "not spread" not in carp(cluster, "status", "--check")
    assert "(not spread: MasterServes)" in carp(cluster, "describe", "web")


@pytest.mark.parametrize("value", ["TCP", "Nodes"])
def test_a_filter_that_stops_spread_is_a_note_with_either_value(cluster, value):
    cluster.service("web", annotations={SPREAD_ANNOTATION: value})
    cluster.agents["a"].detour = detour(a=512, b="Filtered", c="Filtered")
    wait(cluster)
    assert said(cluster)[0] == "Filtered"
    status = carp(cluster, "status", "--check")
    assert "1 Service is not spread" in status
    assert "all is well" not in status
    assert "(not spread: Filtered)" in carp(cluster, "describe", "web")
    assert f"\n  {said(cluster)[1]}\n" in carp(cluster, "describe", "web")


def test_a_shared_address_is_spread_as_far_as_all_its_services_ask(cluster):
    shared = {SHARE_ANNOTATION: "key", "kubecarp.io/addresses": ADDRESS}
    cluster.service("web", annotations=shared)
    cluster.service("other", annotations=shared | {SPREAD_ANNOTATION: "TCP"}, ports=[{"port": 81}])
    wait(cluster)
    assert spread_of(cluster)["tcpAddresses"] == [ADDRESS]
    assert (said(cluster)[0], said(cluster, "other")[0]) == ("SharedAddress", "Spread")


def test_the_shares_of_a_master_whose_report_may_be_outdated_are_not_shown_as_good(cluster):
    cluster.add_node("a", ready=False)
    cluster.agents["b"].seen["lan-1"] = {"master": {"source": "10.77.0.1", "local": False}}
    wait(cluster)
    assert said(cluster) == (
        "Outdated",
        "the master is a, and its report may be outdated, because the node is not ready",
    )


@pytest.fixture
def large(cluster):
    """Eight more nodes, which are members but have no share."""
    for number in range(4, 12):
        cluster.add_node(f"n{number}", f"10.77.0.{number}")
    cluster.rest()
    cluster.now += 82
    cluster.rest()
    assert "7 more" in said(cluster)[1]
    return cluster


def test_in_a_large_cluster_a_new_message_has_to_outlast_a_restart(large):
    large.agents["a"].detour = detour(a=256, b=256, c="Filtered")
    large.rest()
    for wait_s, serving in ((81, "3 nodes"), (1, "2 nodes")):
        large.now += wait_s
        large.rest()
        assert said(large)[1].startswith(serving)


def test_a_message_that_keeps_changing_is_written_after_a_quarter_of_an_hour(large):
    for minute in range(16):
        assert "minute" not in said(large)[1]
        large.agents["a"].detour = detour(note=f"minute {minute}", **EVEN)
        large.rest()
        large.now += 60
    assert said(large)[1].endswith("minute 14")


def test_in_a_large_cluster_a_new_reason_waits_no_longer_than_in_a_small_one(large):
    large.agents["a"].detour = detour(problem="no route", **EVEN)
    wait(large)
    assert said(large) == ("DetourProblem", "no route")
