"""The commands of ``kubectl carp`` show values and words, and the object that the user asked for."""

import json

import pytest

from carp_operator.cli.checks import client_checks
from carp_operator.groups.status.events import describe_cause
from carp_protocol.reason import Reason
from unit.operator.cli.samples import healthy
from unit.operator.fake_cluster import FakeApi, event, group, member, members, run, service

FULL = "it is full: no IPv4 address is free"


def described(*bodies, word="intranet"):
    code, out, err = run(healthy(*bodies), "describe", word)
    assert (code, err) == (0, "")
    return out


@pytest.mark.parametrize("reason", [reason.value for reason in Reason])
def test_each_reason_of_a_member_has_words(reason):
    text = described(group("intranet", *members(node_b={"reason": reason})))
    assert describe_cause(reason) != reason
    assert f"eth0        {describe_cause(reason)}\n" in text


@pytest.mark.parametrize(
    "uses_interface, mac", [(False, "00:00:5e:00:01:01"), (True, "that of the interface")], ids=["virtual", "interface"]
)
def test_describe_shows_the_mac_that_the_master_has_chosen(uses_interface, mac):
    text = described(group("intranet", *members(node_a={"interfaceMac": uses_interface})))
    assert f"MAC:           {mac} (chosen by node-a)\n" in text


def test_describe_omits_the_events_of_a_deleted_group_of_the_same_name():
    events = [event("intranet", reason, "told") for reason in ("Former", "Present")]
    for one in events:
        one["regarding"]["uid"] = one["reason"]
    text = described(group("intranet", *members(), metadata={"uid": "Present"}), *events)
    assert ("Former" in text, "Present" in text) == (False, True)


def with_pool():
    ready = {"type": "Ready", "status": "True", "reason": "Serving", "message": FULL}
    pool = {
        "kind": "CarpPool",
        "metadata": {"name": "lan"},
        "spec": {"addresses": ["10.0.0.9-10.0.0.10"]},
        "status": {"total": 2, "assigned": 2, "conditions": [ready]},
    }
    labels = {"labels": {"kubecarp.io/pool": "lan"}}
    made = group("lan-1", *members(), addresses=("10.0.0.9", "10.0.0.10"), metadata=labels)
    waiting = service("blog", waiting="CarpPool lan is full")
    return pool, made, service("web", "10.0.0.10"), service("shop", "10.0.0.9"), service("own", "10.0.0.5"), waiting


@pytest.mark.parametrize("word", ["lan", "carppool/lan"])
def test_describe_shows_a_pool(word):
    assert described(*with_pool(), word=word).splitlines() == [
        "Pool:        lan",
        "Addresses:   10.0.0.9-10.0.0.10",
        "Assigned:    2 of 2",
        f"State:       {FULL}",
        "",
        "What to look at:",
        "  default/blog   it waits for an address of CarpPool lan",
        "",
        "Services:",
        "  ADDRESS     SERVICE        GROUP   MASTER",
        "  10.0.0.9    default/shop   lan-1   node-a",
        "  10.0.0.10   default/web    lan-1   node-a",
    ]


def test_a_pool_has_a_document_and_never_hides_a_group_or_a_service():
    api = healthy(*with_pool())
    document = json.loads(run(api, "describe", "lan", "-o", "json")[1])
    assert (document["kind"], document["assigned"], document["healthy"]) == ("CarpPool", 2, False)
    assert document["services"][0] == {"address": "10.0.0.9", "name": "default/shop", "group": "lan-1"}
    assert run(api, "handover", "lan")[2] == "kubectl carp: lan is a CarpPool; name a Service, or its group lan-1\n"
    api.put(service("lan", "10.0.0.5"))
    assert json.loads(run(api, "describe", "lan", "-o", "json")[1])["name"] == "intranet"


def test_doctor_guesses_nothing_if_another_host_has_the_address(monkeypatch):
    monkeypatch.setattr(client_checks, "connect", lambda *_: 111)
    monkeypatch.setattr(client_checks, "is_local", lambda _: False)
    taken = group("intranet", *members(), conditions={"Degraded": ("True", "AddressTaken", "why")})
    text = run(healthy(taken, service("web", "10.0.0.5")), "doctor")[1]
    assert "refuses connections from this computer; another host answers for an address of intranet\n" in text


@pytest.mark.parametrize(
    "spec, backup, why",
    [
        ({"preemption": {"enabled": True}}, {}, "preemption would move it back"),
        ({"authentication": {"mode": "Compatible"}}, {}, "Compatible mode cannot choose a successor"),
        ({"syncGroup": "both"}, {}, "its sync group moves only as a whole"),
        ({}, {"demotion": 200}, "no healthy member has fewer groups"),
    ],
)
def test_balance_says_why_groups_cannot_move(spec, backup, why):
    api = FakeApi(*(group(name, member("node-a", "Master"), member("node-b", **backup), spec=spec) for name in "xy"))
    assert run(api, "balance") == (0, f"the groups are not balanced, but none can move\nx and y: {why}\n", "")


def test_balance_says_when_there_is_nothing_to_do():
    assert run(healthy(), "balance")[1] == "the groups are balanced\n"
    assert run(FakeApi(), "balance")[1] == "no group has a master, so nothing can move\n"
