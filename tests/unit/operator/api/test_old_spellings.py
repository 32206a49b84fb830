"""What the first release wrote keeps its meaning, and its agents get what they can read."""

import json

import pytest

from carp_operator.api.group import HandoverRequest
from carp_operator.api.node import read_carp_node
from carp_operator.controller.cache import Kind
from lab.fakes.pieces import group
from lab.fakes.prebuilt import prebuilt
from lab.fakes.world import Cluster


def check(**fields):
    return {"healthChecks": [{"name": "port", "tcpSocket": {"port": 80}, **fields}]}


@pytest.mark.parametrize(
    "old, new, advice",
    [
        ({"virtualMAC": True}, {"macAddress": "Virtual"}, "macAddress: Virtual"),
        ({"virtualMAC": False}, {"macAddress": "Interface"}, "macAddress: Interface"),
        ({"suspicion": True}, {"detection": "Probe"}, "detection: Probe"),
        ({"suspicion": False}, {"detection": "DeadTime"}, "detection: DeadTime"),
        ({"addresses": ["10.77.0.100/24"]}, {}, "write the address alone"),
        (check(periodSeconds=2), check(period="2s"), "period: 2s"),
        (check(timeoutSeconds=3), check(timeout="3s"), "timeout: 3s"),
        (check(initialDelaySeconds=1), check(initialDelay="1s"), "initialDelay: 1s"),
        ({"virtualMAC": True, "macAddress": "Auto"}, {}, "macAddress is given too"),
        (check(periodSeconds=2, period="10s"), check(), "period is given too"),
    ],
)
def test_an_old_field_works_and_is_reported(old, new, advice):
    assert group(**old).config == group(**new).config
    (notice,) = group(**old).notices
    assert advice in notice
    assert group(**new).notices == ()


def test_a_handover_annotation_in_json_is_still_read():
    found = group(
        annotations={"kubecarp.io/handover": json.dumps({"id": "1", "to": "b", "at": "2026-11-25T12:00:00Z"})}
    )
    assert found.handover == HandoverRequest(id="1", to="b", at=1_795_608_000.0)
    assert "kubecarp.io/handover-to" in found.notices[0]


@pytest.mark.parametrize("state, missing", [("Master", ("10.0.0.2",)), ("Backup", ())])
def test_missing_addresses_in_the_report_of_a_first_agent(state, missing):
    addresses = [{"address": "10.0.0.1/24", "held": True}, {"address": "10.0.0.2/24", "held": False}]
    node = read_carp_node(
        {"metadata": {"name": "a"}, "status": {"groups": [{"name": "web", "state": state, "addresses": addresses}]}}
    )
    assert node.groups["web"].missing_addresses == missing


@pytest.fixture
@prebuilt
def cluster():
    """The agent of node a is of the first release."""
    cluster = Cluster()
    cluster.apply_group("web", "10.77.0.100/24", virtualMAC=False, suspicion=False)
    cluster.settle()
    cluster.agents["a"].reporting = False
    cluster.write_status(Kind.CARP_NODE, "a", cluster.agents["a"].carp_node["status"] | {"agent": {"version": "0.1.0"}})
    cluster.settle()
    return cluster


def test_each_agent_gets_the_spelling_of_its_release(cluster):
    old = cluster.entries("web")["a"]
    cluster.agents["a"].reporting = True
    cluster.settle()
    new = cluster.entries("web")["a"]
    assert {field: old[field] for field in old if old[field] != new.get(field)} == {
        "virtualMAC": False,
        "suspicion": False,
    }
    assert {field: new[field] for field in new.keys() - old.keys()} == {
        "macAddress": "Interface",
        "detection": "DeadTime",
    }


def test_a_group_that_needs_a_later_agent_holds_up_no_other(cluster):
    before = cluster.entries("web")["a"]
    cluster.apply_group("web", hostPorts="Closed")
    cluster.apply_group("later", "10.77.0.101", healthChecks=[{"name": "up", "link": {"interface": "eth1"}}])
    cluster.apply_group("plain", "10.77.0.102")
    cluster.settle()
    assert cluster.entries("web")["a"] == before
    assert (set(cluster.entries("later")), set(cluster.entries("plain"))) == ({"b", "c"}, {"a", "b", "c"})


@pytest.mark.parametrize(
    "more", [{}, {"authentication": {"secretRef": {"name": "missing"}}}], ids=["accepted", "refused"]
)
def test_stored_entries_keep_address_vhid_mac_and_key(cluster, more):
    before, key = cluster.entries("web"), cluster.secret("kubecarp-key-web")
    for name, entry in before.items():
        stored = before["a"] | {
            "addresses": ["10.77.0.100/24"],
            "advskew": entry["advskew"],
            "version": entry["version"],
        }
        stored["authentication"] = {"mode": "Strict", "secretName": "kubecarp-key-web", "sign": "key-1"}
        cluster.put(Kind.CARP_NODE, cluster.agents[name].carp_node | {"spec": {"groups": [stored]}})
    cluster.write_status(Kind.GROUP, "web", {"vhid": 253, "addresses": ["10.77.0.100/24"]})
    cluster.apply_group("web", "10.77.0.100/24", virtualMAC=False, suspicion=False, **more)
    cluster.apply_group("fresh", "10.77.0.120")
    cluster.apply_group("same", "10.77.0.100")
    cluster.restart()
    cluster.settle()
    assert (cluster.entries("web"), cluster.secret("kubecarp-key-web")) == (before, key)
    assert cluster.status("fresh")["vhid"] == 252
    assert cluster.condition("same", "Accepted")[1] == "AddressConflict"
