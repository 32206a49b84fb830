"""Which share of a spread address each node is said to serve, and why some have none."""

import pytest

from carp_common.documents.schema import read
from carp_common.objects.group import GroupStatus
from carp_operator.api.node import read_carp_node
from carp_operator.groups.status.shares import Share, SpreadStatus, evaluate_spread
from carp_protocol.fitness import Fitness
from unit.operator.fake_cluster import carp_node, report

VIP = "10.0.0.5"
NO_POD = "it has no ready pod of the Service"
TESTING = "the master is still testing the path, or sees no ready pod there"
ELSEWHERE = "the InternalIP is not on the interface of the group; use a pool in the network of the InternalIPs"
AVOIDED = "it is silent or has just come back; kubectl carp status says more"


def spread(slots, *members, detour=(), note="", **fields):
    """``slots`` has a number or a reason for each node that the master a reports."""
    nodes = [
        {"name": name} | ({"slots": 0, "reason": one} if isinstance(one, str) else {"slots": one})
        for name, one in slots.items()
    ]
    master = carp_node("a")
    master["status"]["detour"] = {"spread": [{"addresses": [VIP], "nodes": nodes, "note": note}]} | dict(detour)
    idle = carp_node("idle", report("lan-1", healthChecks=[{"name": "endpoint", "passing": False}]))
    status = {
        "spread": {"addresses": [VIP], "nodes": ["a", "new"]},
        "master": {"node": "a"},
        "readyCount": 1,
        "members": [{"ready": True} | member for member in ({"node": "a"}, *members)],
    }
    return evaluate_spread(
        VIP, "lan-1", read(GroupStatus, status | fields), {"a": read_carp_node(master), "idle": read_carp_node(idle)}
    )


@pytest.mark.parametrize(
    "member, reason, message, overall",
    [
        ({"node": "b", "ready": False, "message": "why"}, "NotReady", "why", "OneNode"),
        ({"node": "b", "ready": False}, "NotReady", "", "OneNode"),
        ({"node": "idle"}, "NoPod", NO_POD, "OneNode"),
        ({"node": "new"}, "Pending", TESTING, "Pending"),
        ({"node": "b", "fitness": "Failing"}, "Demoted", Fitness.FAILING.describe("it"), "OneNode"),
        (
            {"node": "b", "demotion": 1},
            "Demoted",
            "it is cordoned, in maintenance or excluded from load balancers",
            "OneNode",
        ),
        ({"node": "b"}, "OtherNetwork", ELSEWHERE, "OtherNetwork"),
    ],
)
def test_a_member_that_the_master_does_not_report_gets_its_cause_from_the_status(member, reason, message, overall):
    status = spread({}, member)
    assert (status.reason, status.shares) == (overall, (Share("a", 100), Share(member["node"], 0, reason, message)))


def test_a_member_for_which_the_status_has_no_room_can_lack_a_pod():
    assert spread({}, memberCount=1).shares[1:] == ()
    assert spread({}, memberCount=2).shares[1:] == (Share("idle", 0, "NoPod", NO_POD),)


def test_the_message_names_faults_first_and_nodes_without_a_pod_last():
    slots = {"a": 509, "b": 3, "c": "NoPod", "d": "Novel", "e": "", "f": "Pending", "g": "Avoided", "h": "Avoided"}
    status = spread(slots, note="a note", detour={"problems": ["of another address"]})
    assert status.shares[:4] == (
        Share("a", 99.4),
        Share("b", 0.6),
        Share("c", 0, "NoPod", NO_POD),
        Share("d", 0, "Novel"),
    )
    assert status.message == (
        f"2 nodes serve the address; no share for g and 1 more: {AVOIDED}; no share for f: {TESTING}; "
        "no share for d: the master reports Novel; no share for e: the master reports no reason; "
        "no share is needed for c: the Service has no ready pod there; a note"
    )


def test_one_node_is_enough_if_no_other_has_a_pod_but_not_if_others_have_faults():
    assert spread({"a": "NoPod", "b": 512}).message.startswith("1 node serves the address; ")
    status = spread({"a": 512, "b": "Avoided", "c": "OtherNetwork"})
    assert (status.reason, status.message) == (
        "OtherNetwork",
        f"no share for c: {ELSEWHERE}; no share for b: {AVOIDED}",
    )


@pytest.mark.parametrize(
    "fields, reason, message",
    [
        *(
            ({key: None}, "Pending", "waiting for CarpGroup lan-1 to have a master and ready members")
            for key in ("master", "readyCount", "spread")
        ),
        ({"detour": {"reason": "why"}}, "DetourOff", "the detour of the master is off: why"),
        ({"detour": {"problems": ["one", "two"]}}, "DetourProblem", "one; two"),
        (
            {"detour": {"active": True, "spread": []}},
            "Pending",
            "waiting for the master to report the shares of the nodes",
        ),
    ],
)
def test_there_are_no_shares_without_a_working_master(fields, reason, message):
    assert spread({"a": 512}, **fields) == SpreadStatus(reason, message)
