"""All fields of each Event. ``when`` tells two occurrences apart, so it decides whether the second one is lost."""

from types import SimpleNamespace

import pytest
from msgspec import structs

from carp_common.documents.schema import read
from carp_common.objects.group import GroupStatus, Master
from carp_operator.groups.status.avoided_hosts import Avoidance
from carp_operator.groups.status.events import (
    Event,
    avoidance_events,
    handover_events,
    key_events,
    spec_events,
    transition_events,
    warning_events,
)

SECRET = "Secret kubecarp-key-web in the operator's namespace"


def status(master="a", accepted="True", split="False", message="now"):
    conditions = [
        {"type": kind, "status": state, "reason": "Why", "message": message, "lastTransitionTime": message}
        for kind, state in (("Accepted", accepted), ("SplitBrain", split))
    ]
    fields = {"summary": {"addresses": "VIP"}, "conditions": conditions}
    return read(GroupStatus, fields | {"master": {"node": master, "since": "noon"} if master else None})


def group(secret="", **fields):
    stored = structs.replace(status(message="earlier", **fields), master=Master("a", "dawn"))
    return SimpleNamespace(
        name="web", uid="uid", generation=3, status=stored, secret=secret, handover=SimpleNamespace(id="7")
    )


def event(reason, action, note, when, **fields):
    return Event(**{"group": "web"} | fields, uid="uid", reason=reason, action=action, note=note, when=when)


@pytest.mark.parametrize(
    "before, after, expected",
    [
        ({}, {"master": "b"}, event("MasterElected", "Elect", "b has VIP, after a", "noon", node="b")),
        (
            {},
            {"master": ""},
            event(
                "MasterLost",
                "Elect",
                "a is not master any more, and no other member is",
                "dawn",
                node="a",
                warning=True,
            ),
        ),
        ({}, {"accepted": "False"}, event("NotAccepted", "Accept", "Why: now", "3 earlier", warning=True)),
        ({"accepted": "False"}, {}, event("Accepted", "Accept", "now", "3 earlier")),
        ({}, {"split": "True"}, event("SplitBrain", "Elect", "now", "3 earlier", warning=True)),
        ({"split": "True"}, {}, event("SplitBrainHealed", "Elect", "now", "3 earlier")),
    ],
)
def test_a_change_of_the_status(before, after, expected):
    assert transition_events(group(**before), status(**after), {}) == [expected]


def test_a_master_outside_the_cluster():
    expected = event("MasterElected", "Elect", "bsd, a member outside the cluster, has VIP, after a", "dawn", node="a")
    assert transition_events(group(), status(""), {}, "bsd") == [expected]


def test_only_a_new_warning_gets_an_event():
    old = {("HealthCheckFailed", "a", "db"): "old"}
    assert warning_events(group(), old, old | {("HealthCheckFailed", "b", "db"): "new"}, "noon") == [
        event("HealthCheckFailed", "Watch", "new", "noon", node="b", warning=True)
    ]
    assert spec_events(group(), ["earlier"], ["earlier", "new"]) == [
        event("SpecWarning", "Accept", "new", "3", warning=True)
    ]
    assert handover_events(group(), {"a": "old"}, {"a": "old", "b": "new"}) == [
        event("HandoverRefused", "HandOver", "b did not hand over: new", "7", node="b", warning=True)
    ]


@pytest.mark.parametrize("secret, origin", [("", "was made"), ("own", "is a copy of the one in Secret own")])
def test_a_key_is_made_and_rotated(secret, origin):
    old = SimpleNamespace(owner="uid", sign="key-9", keys=dict.fromkeys(["key-9", "key-10", "key-11"]))
    new = SimpleNamespace(owner="uid", sign="key-11", keys={"key-11": None})
    note = f"the key {origin}; it is key-9 of {SECRET}"
    assert key_events(group(secret), None, old) == [event("KeyCreated", "MakeKey", note, "uid")]
    note = f"every member signs with key-11 of {SECRET}; key-9, key-10 is not accepted any more"
    assert key_events(group(secret), old, new) == [event("KeyRotated", "RotateKey", note, "uid")]


@pytest.mark.parametrize(
    "has_rules, effect, end",
    [
        (True, ", so new connections avoid its pods", "no node avoids the pods of b any more"),
        (False, "", "no node reports b as silent any more"),
    ],
)
def test_a_host_is_avoided_and_used_again(has_rules, effect, end):
    nodes, avoided = (
        {"b": SimpleNamespace(uid="uid")},
        dict.fromkeys(["b", "deleted"], Avoidance("noon", "a", has_rules)),
    )
    steps = (({}, avoided), (avoided, avoided), (avoided, {}))
    assert [one for step in steps for one in avoidance_events(nodes, *step)] == [
        event(
            "HostAvoided",
            "Probe",
            f"b has not answered a since noon{effect}",
            "noon",
            kind="Node",
            group="b",
            warning=True,
        ),
        event("HostUsedAgain", "Probe", end, "noon", kind="Node", group="b"),
    ]
