"""Entries of CarpNodes: what a sidecar reads, what tells two of them apart, and what stays when a change is refused."""

import json
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from carp_operator.api.group import CarpGroup
from carp_operator.api.names import EXCLUDE_LABEL, MANAGED_BY, POOL_LABEL
from carp_operator.api.node_schema import node_crd
from carp_operator.api.reasons import Reason
from carp_operator.groups.plan.entries import (
    demotion_of,
    entries_for,
    refresh_entry,
    refuse_invalid,
    source_address,
    with_handover,
)
from carp_operator.groups.world import KeyRing, PlannedMember, Refusal
from carp_protocol.settings.config import GroupConfig
from carp_protocol.settings.key_case import snake
from lab.fakes.admission import admit
from lab.fakes.pieces import group, interface, node
from lab.fakes.world import read_as_sidecar

ENTRY = node_crd()["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]["groups"][
    "items"
]
RING = KeyRing(sign="key-1", keys={"key-1": b"1" * 64}, owner="uid-web")
NODES = {name: node(name, f"10.77.0.{number}", f"fd77::{number}") for number, name in enumerate("abc", 1)}
ETH0 = {name: interface("eth0", f"10.77.0.{number}/24", f"fd77::{number}/64") for number, name in enumerate("abc", 1)}
MEMBERS = {
    name: PlannedMember(node=name, advskew=16 * number, interface=ETH0[name]) for number, name in enumerate("abc")
}

FULL: dict[str, Any] = {
    "advertisementInterval": "200ms",
    "preemption": {"enabled": True, "delay": "1m30s"},
    "macAddress": "Interface",
    "takeUsedAddresses": True,
    "detection": "DeadTime",
    "fence": "Required",
    "resetAfter": "Never",
    "drainFor": "5m",
    "udpReplyPorts": [1812],
    "nodePorts": "Closed",
    "healthChecks": [
        {
            "name": "web",
            "httpGet": {
                "port": 80,
                "host": "h",
                "path": "/x",
                "scheme": "HTTPS",
                "httpHeaders": [{"name": "A", "value": "b"}],
                "statuses": [200, 401],
                "serverName": "web.example",
            },
        },
        {"name": "gateway", "ping": {"host": "192.0.2.1", "interface": "eth1"}},
        {
            "name": "dns",
            "dns": {"name": "a.example", "type": "MX", "protocol": "TCP", "responseCodes": ["NXDOMAIN"], "port": 54},
            "atVirtualIp": True,
        },
        {"name": "uplink", "link": {"interface": "eth1"}},
        {"name": "slow-uplink", "link": {"interface": "eth2"}, "failureThreshold": 3},
        {
            "name": "db",
            "tcpSocket": {"port": 80},
            "onFailure": "Exclude",
            "period": "1h",
            "timeout": "1h",
            "initialDelay": "1s",
            "restartGrace": "30s",
        },
        {
            "name": "x",
            "exec": {"command": ["/bin/true"]},
            "demotion": 1,
            "successThreshold": 2,
            "failureThreshold": 1000,
        },
    ],
    "requiredChecks": 2,
    "syncGroup": "gateway",
    "network": {"subnets": ["10.77.0.0/24"], "routes": ["default via 10.77.0.254", "fd09::/64 via fe80::1"]},
}
GROUPS = {
    "addresses alone": group("web"),
    "everything": group("web", "10.77.0.100", "FD77::9", interface={"name": "eth0"}, peers={"mode": "Unicast"}, **FULL),
    "a pattern": group("web", interface={"pattern": "^en"}),
    "Compatible": group("web", authentication={"mode": "Compatible", "dialect": "OpenBSD"}, detection="Probe"),
    "delays that are no whole number of anything": group(
        "web", advertisementInterval="33.333333333ms", preemption={"delay": "0.7h0.7m0.7ms"}
    ),
}


def entries(
    one: CarpGroup, ring: KeyRing = RING, members: dict[str, PlannedMember] = MEMBERS, **more: Any
) -> dict[str, dict[str, Any]]:
    return entries_for(one, 7, members, ring, NODES, **more)


def as_read(entry: dict[str, Any], mode: str) -> GroupConfig:
    """What the sidecar makes of an entry, with the translation of the agent."""
    document = {key: value for key, value in snake(entry).items() if key not in {"version", "handover"}}
    told = {"mode": mode, "key": "1" * 64 if mode == "Strict" else "secret"}
    document["authentication"] = told | (
        {"dialect": entry["authentication"]["dialect"]} if "dialect" in entry["authentication"] else {}
    )
    return read_as_sidecar({"group": [document]}).groups[0]


@pytest.mark.parametrize("title", GROUPS)
def test_an_entry_is_stored_and_read_as_the_group_was_written(title: str) -> None:
    one = GROUPS[title]
    for name, entry in entries(one).items():
        assert admit(ENTRY, entry) == json.loads(json.dumps(entry)) == entry, "what is written comes back as it was"
        read = as_read(entry, one.mode.value)
        assert (read.name, read.vhid, read.addresses, read.advskew) == ("web", 7, one.addresses, MEMBERS[name].advskew)
        assert read == replace(
            one.config, vhid=7, advskew=read.advskew, authentication=read.authentication, peers=read.peers
        )
        assert (read.authentication.dialect, read.peers.mode) == (one.config.authentication.dialect, one.peer_mode)


def test_every_setting_of_the_spec_reaches_the_entry():
    entry = entries(GROUPS["everything"])["a"]
    assert all(entry[field] == value for field, value in FULL.items() if field != "healthChecks")


@given(st.from_regex(r"\A([0-9]{1,4}(\.[0-9]{1,4})?(ms|s|m|h)){1,2}\Z").filter(lambda text: len(text) <= 16))
@pytest.mark.slow
def test_every_delay_that_the_schema_takes_fits_into_an_entry(delay: str) -> None:
    entry = entries(group("web", preemption={"enabled": True, "delay": delay}))["a"]
    admit(ENTRY, entry)
    assert (
        as_read(entry, "Strict").preemption
        == group("web", preemption={"enabled": True, "delay": delay}).config.preemption
    )


def test_an_entry_names_its_keys_and_does_not_contain_them() -> None:
    ring = KeyRing(sign="key-2", keys={"key-1": b"1" * 64, "key-2": b"2" * 64, "key-10": b"3" * 64})
    assert entries(group("web"), ring)["a"]["authentication"] == {
        "mode": "Strict",
        "secretName": "kubecarp-key-web",
        "owner": "uid-web",
        "sign": "key-2",
        "accept": ["key-1", "key-10"],
    }
    assert "accept" not in entries(group("web"))["a"]["authentication"]


def test_members_find_each_other_by_the_addresses_they_send_from() -> None:
    one = group("web", peers={"mode": "Unicast"})
    assert {name: entry["peers"] for name, entry in entries(one).items()} == {
        "a": {"mode": "Unicast", "addresses": ["10.77.0.2", "10.77.0.3"]},
        "b": {"mode": "Unicast", "addresses": ["10.77.0.1", "10.77.0.3"]},
        "c": {"mode": "Unicast", "addresses": ["10.77.0.1", "10.77.0.2"]},
    }
    assert all("peers" not in entry for entry in entries(group("web")).values())


def test_a_lone_member_has_no_unicast_peers() -> None:
    """The sidecar refuses Unicast without peers, and with it everything else that the node should run."""
    alone = entries(group("web", peers={"mode": "Unicast"}), members={"a": MEMBERS["a"]})
    assert "peers" not in alone["a"]
    as_read(alone["a"], "Strict")


def test_a_lone_member_knows_that_its_group_uses_unicast() -> None:
    one = group("web", peers={"mode": "Unicast"})

    def alone(before):
        return entries_for(one, 7, {"a": MEMBERS["a"]}, RING, NODES, before)

    assert as_read(alone({})["a"], "Strict").is_unicast
    assert alone(alone({})) == alone(entries(one)) == alone({})
    assert not any("loneUnicast" in entry for entry in entries(one).values())
    with_multicast = entries_for(group("web"), 7, {"a": MEMBERS["a"]}, RING, NODES)
    assert alone(with_multicast) == alone({})


def test_a_peer_stays_listed_while_it_reports_no_address() -> None:
    one = group("web", "fd77::100", peers={"mode": "Unicast"})
    before = entries(one)
    silent = MEMBERS | {"b": PlannedMember(node="b", advskew=16)}
    nodes = NODES | {"b": node("b", "10.77.0.2")}
    after = entries_for(one, 7, silent, RING, nodes, before)
    assert after["a"]["peers"]["addresses"] == ["fd77::2", "fd77::3"]
    assert after["c"]["peers"]["addresses"] == ["fd77::1", "fd77::2"]
    assert after["b"]["peers"]["addresses"] == ["fd77::1", "fd77::2", "fd77::3"]


def test_a_peer_that_left_is_forgotten() -> None:
    one = group("web", peers={"mode": "Unicast"})
    rest = {name: MEMBERS[name] for name in "ab"}
    assert entries(one, members=rest, before=entries(one))["a"]["peers"]["addresses"] == ["10.77.0.2"]


@pytest.mark.parametrize(
    "address, own, expected",
    [
        ("10.77.0.100", interface("eth0", "fd77::5/64", "10.77.0.5/24"), "10.77.0.5"),
        ("fd77::100", interface("eth0", "10.77.0.5/24", "fd77::5/64"), "fd77::5"),
        ("10.77.0.100", None, "10.77.0.1"),
        ("fd77::100", None, "fd77::1"),
        ("fd77::100", interface("eth0", "10.77.0.5/24"), "fd77::1"),
    ],
)
def test_the_source_address_of_a_member_is_chosen_from_its_addresses(address: str, own: Any, expected: str) -> None:
    assert source_address(group("web", address), own, NODES["a"]) == expected
    assert source_address(group("web", address), None, None) == ""


def test_the_version_of_an_entry_changes_exactly_when_its_content_does() -> None:
    one = group("web")
    same = entries(one)["a"]["version"]
    assert same == entries(group("web"))["a"]["version"]
    others = {
        entries_for(one, 8, MEMBERS, RING, NODES)["a"]["version"],
        entries(group("web", "10.77.0.101"))["a"]["version"],
        entries(group("web", macAddress="Interface"))["a"]["version"],
        entries(one, KeyRing(sign="key-2", keys={"key-2": b""}))["a"]["version"],
        entries(one, members={"a": PlannedMember(node="a", advskew=1)})["a"]["version"],
        entries(one, members={"a": PlannedMember(node="a", demotion=100)})["a"]["version"],
        entries(group("web", peers={"mode": "Unicast"}))["a"]["version"],
        entries(one)["b"]["version"],
        same,
    }
    assert len(others) == 9


@pytest.mark.parametrize("title", GROUPS)
def test_refreshing_an_unchanged_entry_keeps_it(title: str) -> None:
    for entry in entries(GROUPS[title]).values():
        stored = json.loads(json.dumps(entry, sort_keys=True))
        assert refresh_entry(stored, 0, "uid-web", RING) == entry


def test_a_refreshed_entry_of_the_previous_release_names_its_keys() -> None:
    entry = entries(group("web"))["a"]
    old = entry | {
        "authentication": {key: value for key, value in entry["authentication"].items() if key != "owner"}
        | {"accept": ["key-0"]}
    }
    refreshed = refresh_entry(old, 200, "uid-web", RING)["authentication"]
    assert (refreshed["owner"], refreshed["accept"]) == ("uid-web", []), "and no key that is gone"


def test_maintenance_reaches_a_refreshed_entry() -> None:
    entry = entries(group("web"))["a"]
    demoted = refresh_entry(entry, 200, "uid-web", RING)
    assert demoted == entry | {"demotion": 200, "version": demoted["version"]}
    assert demoted["version"] != entry["version"]
    assert refresh_entry(demoted, 0, "uid-web", RING) == entry
    in_maintenance = entries(group("web"), members={"a": PlannedMember(node="a", demotion=200)})["a"]
    assert demoted == in_maintenance, "the same whether the group is accepted or carries on"


WHEN = "2026-11-25T13:00:00+01:00"


def test_a_handover_does_not_change_the_version_of_an_entry() -> None:
    one = group("web", annotations={"kubecarp.io/handover": WHEN})
    assert one.handover is not None
    entry = entries(one)["a"]
    assert with_handover(entry, one.handover, "") == entry | {
        "handover": {"id": WHEN, "requestedAt": "2026-11-25T12:00:00Z"}
    }
    to = with_handover(entry, one.handover, "10.77.0.2")
    assert (
        admit(ENTRY, to)
        == to
        == entry | {"handover": {"id": WHEN, "requestedAt": "2026-11-25T12:00:00Z", "to": "10.77.0.2"}}
    )
    assert refresh_entry(to, 0, "uid-web", RING) == entry


@pytest.mark.parametrize(
    "state, on_cordon, demotion",
    [
        ({}, "HandOver", 0),
        ({"cordoned": True}, "HandOver", 100),
        ({"cordoned": True}, "Keep", 0),
        ({"maintenance": True}, "Keep", 200),
        ({"maintenance": True, "cordoned": True}, "HandOver", 200),
        ({"ready": False}, "HandOver", 0),
        ({"labels": {EXCLUDE_LABEL: ""}}, "HandOver", 0),
    ],
)
def test_the_demotion_follows_cordon_and_maintenance(state: dict[str, bool], on_cordon: str, demotion: int) -> None:
    assert demotion_of(group("web", onCordon=on_cordon), node("a", **state)) == demotion


def test_a_node_that_is_excluded_from_load_balancers_comes_last_for_services() -> None:
    """On a cluster of one node with this label, as kubeadm makes it, that node serves."""
    excluded = node("a", labels={EXCLUDE_LABEL: ""})
    assert demotion_of(group("lan-1", labels=MANAGED_BY | {POOL_LABEL: "lan"}), excluded) == 50


def test_a_node_that_is_gone_is_not_demoted() -> None:
    assert demotion_of(group("web"), None) == 0


@pytest.mark.parametrize("title", GROUPS)
def test_a_group_that_the_sidecar_accepts_is_not_refused(title: str) -> None:
    if title != "delays that are no whole number of anything":
        assert refuse_invalid(GROUPS[title]) is None


@pytest.mark.parametrize(
    "spec, message",
    [
        (
            {"advertisementInterval": "5ms"},
            "advertisement_interval: 0.005s is outside 10ms to 60s, the range of Strict mode",
        ),
        (
            {"interface": {"pattern": "(eth"}},
            (
                "interface_pattern: '(eth' is not a regular expression: missing ), unterminated subpattern "
                "at position 0; write for example ^en"
            ),
        ),
        (
            {"advertisementInterval": "1500ms", "authentication": {"mode": "Compatible"}},
            (
                "advertisement_interval: 1.5s: Compatible mode knows whole seconds from 1s to 254s only; "
                "use Strict mode for others"
            ),
        ),
    ],
)
def test_a_group_that_the_sidecar_rejects_is_refused_with_its_message(spec: dict[str, Any], message: str) -> None:
    assert refuse_invalid(group("web", **spec)) == Refusal(Reason.INVALID, message)


def test_one_address_in_two_notations_is_refused() -> None:
    refusal = refuse_invalid(group("web", "fd77::9", "fd77:0::9"))
    assert refusal == Refusal(Reason.INVALID, "addresses[1]: fd77::9 is listed twice; remove one")
