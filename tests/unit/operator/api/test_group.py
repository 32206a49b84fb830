"""Parsing a CarpGroup: every field, every default, and errors that the schema does not catch."""

from ipaddress import ip_address
from typing import Any
from unittest.mock import ANY

import pytest
from hypothesis import given
from hypothesis import strategies as st

from carp_common.objects import k8s
from carp_common.objects.group import GroupStatus, Master
from carp_operator.api.errors import BadObject
from carp_operator.api.group import CarpGroup, HandoverRequest, format_time, parse_time, read_group
from carp_operator.api.selector import Selector
from carp_protocol.settings.config import (
    Detection,
    Dialect,
    Exec,
    GroupConfig,
    HealthCheck,
    HttpGet,
    LinkUp,
    MacAddress,
    Mode,
    PeerMode,
    Preemption,
    Role,
    TcpSocket,
)
from lab.fakes.pieces import group

WHEN = "2026-11-25T12:00:00Z"


def handover(text: str, to: str = "") -> HandoverRequest | None:
    return group(annotations={"kubecarp.io/handover": text, "kubecarp.io/handover-to": to}).handover


def test_addresses_alone_make_a_group() -> None:
    body = {"metadata": {"name": "web", "uid": "1"}, "spec": {"addresses": ["10.0.0.1"]}}
    addresses = (ip_address("10.0.0.1"),)
    config = GroupConfig(name="web", vhid=1, addresses=addresses, advertisement_interval_s=0.2, authentication=ANY)
    assert read_group(body) == CarpGroup(
        name="web", uid="1", generation=0, created="", addresses=addresses, written_addresses=addresses, config=config
    )


def test_every_field_is_read() -> None:
    found = group(
        "web",
        "10.0.0.1",
        "2001:DB8::1",
        vhid=7,
        interface={"name": "eth1"},
        nodeSelector={"matchLabels": {"zone": "a"}},
        advertisementInterval="200ms",
        priorities=[{"node": "a", "priority": 255}, {"node": "b", "priority": 0}],
        preemption={"enabled": True, "delay": "1m"},
        authentication={"mode": "Compatible", "dialect": "OpenBSD", "secretRef": {"name": "mine"}},
        macAddress="Interface",
        peers={"mode": "Unicast"},
        detection="DeadTime",
        onCordon="Keep",
        annotations={"kubecarp.io/rotate-key": "now", "kubecarp.io/handover": WHEN, "kubecarp.io/handover-to": "b"},
        status={
            "vhid": 7,
            "addresses": ["10.0.0.1", "2001:DB8::1"],
            "master": {"node": "a", "since": WHEN},
            "transitions": 3,
        },
    )
    assert found.address_texts == {"10.0.0.1", "2001:db8::1"}
    assert (found.vhid, found.interface, found.interface_pattern, found.config.advertisement_interval_s) == (
        7,
        "eth1",
        None,
        0.2,
    )
    assert found.node_selector == Selector.from_spec(k8s.LabelSelector({"zone": "a"}))
    assert found.priorities == {"a": 255, "b": 0}
    assert found.config.preemption == Preemption(enabled=True, delay_s=60.0)
    assert (found.mode, found.config.authentication.dialect, found.secret) == (Mode.COMPATIBLE, Dialect.OPENBSD, "mine")
    assert (found.config.mac_address, found.peer_mode, found.config.detection) == (
        MacAddress.INTERFACE,
        PeerMode.UNICAST,
        Detection.DEAD_TIME,
    )
    assert not found.hand_over_on_cordon
    assert found.rotate_key == "now"
    assert found.handover == HandoverRequest(id=WHEN, to="b", at=1_795_608_000.0)
    assert found.status.vhid == 7
    assert found.accepted_addresses == {"10.0.0.1", "2001:db8::1"}
    assert (found.status.master, found.status.transitions) == (Master(node="a", since=WHEN), 3)
    assert group(interface={"pattern": "^en"}).interface_pattern == "^en"


CHECKS: list[tuple[dict[str, Any], HealthCheck]] = [
    ({"tcpSocket": {"port": 80}}, HealthCheck(name="web", action=TcpSocket(port=80), period_s=1.0)),
    (
        {"tcpSocket": {"port": 80, "host": "::1"}},
        HealthCheck(name="web", action=TcpSocket(port=80, host="::1"), period_s=1.0),
    ),
    ({"exec": {"command": ["/bin/true", "-v"]}}, HealthCheck(name="web", action=Exec(command=("/bin/true", "-v")))),
    ({"httpGet": {"port": 80}}, HealthCheck(name="web", action=HttpGet(port=80), period_s=1.0)),
    (
        {
            "httpGet": {
                "port": 8443,
                "host": "h",
                "path": "/x",
                "scheme": "HTTPS",
                "httpHeaders": [{"name": "A", "value": "b"}],
            }
        },
        HealthCheck(
            name="web",
            action=HttpGet(port=8443, host="h", path="/x", scheme="HTTPS", headers=(("A", "b"),)),
            period_s=1.0,
        ),
    ),
    (
        {
            "tcpSocket": {"port": 80},
            "period": "5s",
            "timeout": "2s",
            "initialDelay": "3s",
            "successThreshold": 4,
            "failureThreshold": 6,
            "demotion": 7,
        },
        HealthCheck(
            name="web",
            action=TcpSocket(port=80),
            period_s=5.0,
            timeout_s=2.0,
            initial_delay_s=3.0,
            success_threshold=4,
            failure_threshold=6,
            demotion=7,
        ),
    ),
    ({"link": {"interface": "eth1"}}, HealthCheck(name="web", action=LinkUp(interface="eth1"), failure_threshold=1)),
    (
        {"tcpSocket": {"port": 80}, "onFailure": "Exclude"},
        HealthCheck(name="web", action=TcpSocket(port=80), period_s=1.0, demotion=None),
    ),
    (
        {"tcpSocket": {"port": 80}, "role": "Replica"},
        HealthCheck(name="web", action=TcpSocket(port=80), period_s=1.0, demotion=None, role=Role.REPLICA),
    ),
]


@pytest.mark.parametrize("check, expected", CHECKS)
def test_the_health_checks_of_a_group_are_read(check: dict[str, Any], expected: HealthCheck) -> None:
    assert group(healthChecks=[{"name": "web"} | check]).config.health_checks == (expected,)


@pytest.mark.parametrize(
    "spec",
    [
        {},
        {"addresses": ["10.0.0.300"]},
        {"addresses": 7},
        {"addresses": ["10.0.0.1"], "priorities": [{"node": "a"}]},
        None,
        [],
        "spec",
    ],
    ids=repr,
)
def test_a_parse_error_names_the_group(spec: Any) -> None:
    with pytest.raises(BadObject, match="CarpGroup web cannot be read"):
        read_group({"metadata": {"name": "web"}, "spec": spec})


def test_a_body_without_metadata_is_refused() -> None:
    with pytest.raises(BadObject, match="CarpGroup without a name cannot be read: it has no name"):
        read_group({"spec": {"addresses": ["10.0.0.1"]}})


def test_a_handover_is_read_whatever_notation_its_time_has() -> None:
    text = "2026-11-25T13:00:00+01:00"
    assert handover(text) == HandoverRequest(id=text, to="", at=1_795_608_000.0)


@pytest.mark.parametrize("text", ["", "now", "7", "{}", "2026-11-25T12:00:00", "yesterday"])
def test_a_handover_without_a_time_is_none(text: str) -> None:
    assert handover(text) is None


@pytest.mark.slow
@given(st.text())
def test_no_annotation_stops_the_operator(text: str) -> None:
    assert isinstance(handover(text, text), HandoverRequest | None)


def test_a_status_that_is_not_there_is_an_empty_one() -> None:
    assert group().status == GroupStatus()
    assert group(status={"master": {}}).status.master is None


@pytest.mark.parametrize("text", ["", "now", "2026-11-25", "2026-11-25T12:00:00", "2026-13-25T12:00:00Z", None, 7])
def test_an_invalid_time_is_read_as_none(text: Any) -> None:
    assert parse_time(text) is None


def test_times_are_written_as_kubernetes_writes_them() -> None:
    assert parse_time(WHEN) == 1_795_608_000.0
    assert parse_time("2026-11-25T12:00:00.250Z") == 1_795_608_000.25
    assert format_time(1_795_608_000.9) == WHEN
