"""Converting a CarpNode to the sidecar's configuration, checked with the sidecar's own parser."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from carp_agent.apply.document import KeyName, Settings, encode, render_untrusted
from carp_agent.carpnode import CarpNode
from carp_protocol.settings.config import Detection, Dialect, HttpGet, MacAddress, Mode
from carp_protocol.settings.key_case import camel, snake
from carp_protocol.settings.reader import read_document
from lab.fakes.watched import watched_node
from unit.agent.fake_api import group

SETTINGS = Settings("router-003", metrics_address="127.0.0.1:10112", probe_port=9112)
KEYS = {
    ("uid-intranet", "key-1"): "11" * 32,
    ("uid-intranet", "key-2"): "22" * 32,
    ("uid-intranet", "word"): "swordfish",
}
NAMES = st.from_regex(r"[a-z]{1,6}(_[a-l][a-z]{1,5}){0,3}(_mac)?", fullmatch=True)
"""An acronym comes last, as in every name there is."""


def node(*groups: dict[str, Any]) -> CarpNode:
    return watched_node("router-003", "uid-1", 7, {"groups": list(groups)}, {})


def rendered(*groups: dict[str, Any]) -> dict[str, Any]:
    document, refused = render_untrusted(node(*groups), KEYS, SETTINGS)
    assert not refused
    return document


def refusal(fields: dict[str, Any], keys: dict[KeyName, str] = KEYS) -> str:
    """Return why a group is rejected. The other group must be accepted."""
    document, refused = render_untrusted(
        node(group(**fields), group("other")), keys | {("uid-other", "key-1"): "33" * 32}, SETTINGS
    )
    assert [one["name"] for one in document["group"]] == ["other"]
    return refused.pop("intranet")


def test_every_setting_of_an_entry_reaches_the_sidecar() -> None:
    check = {
        "name": "web",
        "httpGet": {"port": 80, "headers": [{"name": "X-Camel", "value": "itStays"}]},
        "initialDelay": "1s",
        "failureThreshold": 2,
        "demotion": "Exclude",
    }
    full = group(
        preemption={"enabled": True, "delay": "5s"},
        peers={"mode": "Unicast", "addresses": ["10.77.0.2"]},
        healthChecks=[check],
        detection="DeadTime",
        demotion=100,
        handover={"id": "a1", "requestedAt": "2026-01-01T00:00:00Z"},
    )
    full["authentication"] |= {"accept": ["key-2"]}
    config = read_document(rendered(full), load_key=lambda _path: b"")
    assert (config.node, config.generation, config.metrics_address, config.probe_port) == (
        "router-003",
        7,
        "127.0.0.1:10112",
        9112,
    )
    assert config.log_format == "json"
    (one,) = config.groups
    assert (one.name, one.vhid, one.advskew, one.advertisement_interval_s, one.mac_address) == (
        "intranet",
        1,
        100,
        0.2,
        MacAddress.VIRTUAL,
    )
    assert (one.preemption.enabled, one.preemption.delay_s, one.peers.addresses) == (True, 5.0, ("10.77.0.2",))
    assert (one.detection, one.demotion, one.authentication.mode) == (Detection.DEAD_TIME, 100, Mode.STRICT)
    assert (one.authentication.key, one.authentication.accept) == (b"\x11" * 32, (b"\x22" * 32,))
    (probe,) = one.health_checks
    assert probe.action == HttpGet(port=80, headers=(("X-Camel", "itStays"),))
    assert (probe.initial_delay_s, probe.failure_threshold, probe.demotion) == (1.0, 2, None)


def test_a_compatible_group_gets_its_dialect_and_password() -> None:
    wanted = {"mode": "Compatible", "dialect": "OpenBSD", "owner": "uid-intranet", "sign": "word"}
    config = read_document(
        rendered(group(authentication=wanted, advertisementInterval="1s")), load_key=lambda _path: b""
    )
    authentication = config.groups[0].authentication
    assert (authentication.mode, authentication.dialect, authentication.key) == (
        Mode.COMPATIBLE,
        Dialect.OPENBSD,
        b"swordfish",
    )


def test_without_a_node_nothing_runs() -> None:
    config = read_document(render_untrusted(None, {}, SETTINGS)[0], load_key=lambda _path: b"")
    assert (config.groups, config.generation) == ((), 0)


def test_equal_configurations_give_the_same_bytes() -> None:
    shuffled = dict(reversed(list(group().items())))
    assert encode(rendered(group())) == encode(rendered(shuffled))


def test_a_custom_socket_is_included() -> None:
    settings = Settings("a", metrics_address="", probe_port=0, control_socket="/x/control.sock")
    assert render_untrusted(None, {}, settings)[0]["control_socket"] == "/x/control.sock"


@pytest.mark.parametrize(
    "authentication, words",
    [
        (None, "has no authentication"),
        ({}, "does not name its keys"),
        ({"owner": "x"}, "does not name its keys"),
        ({"owner": "x", "sign": "key-1", "accept": "key-2"}, "does not name its keys"),
        ({"owner": "x", "sign": "key-1", "accept": [7]}, "does not name its keys"),
    ],
)
def test_invalid_key_names_are_rejected(authentication: object, words: str) -> None:
    assert words in refusal({"authentication": authentication})


def test_a_missing_key_gives_an_error_message() -> None:
    assert refusal({}, {}) == "the operator has not sent the key of the group to this node yet"


def test_an_entry_that_is_nested_too_deeply_is_refused() -> None:
    deep: Any = []
    for _ in range(2000):
        deep = [deep]
    assert "too deeply" in refusal({"peers": deep})


@given(
    st.recursive(
        st.integers() | st.text(max_size=5),
        lambda inner: st.lists(inner, max_size=3) | st.dictionaries(NAMES, inner, max_size=3),
    )
)
@pytest.mark.slow
def test_field_names_survive_a_round_trip_between_the_cases(document: object) -> None:
    assert snake(camel(document)) == document


@pytest.mark.parametrize(
    "kubernetes, file",
    [
        ("macAddress", "mac_address"),
        ("httpGet", "http_get"),
        ("interfacePattern", "interface_pattern"),
        ("vhid", "vhid"),
    ],
)
def test_field_names_convert_between_camel_case_and_snake_case(kubernetes: str, file: str) -> None:
    assert (snake({kubernetes: 1}), camel({file: 1})) == ({file: 1}, {kubernetes: 1})


@pytest.mark.parametrize("node_ip, host", [("10.0.0.1", "10.0.0.1"), ("", "$(NODE_IP)")])
def test_a_health_check_gets_the_address_of_the_node(node_ip, host):
    group = {"authentication": {"owner": "uid", "sign": "key"}, "healthChecks": [{"ping": {"host": "$(NODE_IP)"}}]}
    settings = Settings("a", metrics_address="", probe_port=0, node_ip=node_ip)
    document, _ = render_untrusted(
        watched_node("a", "uid", 1, {"groups": [group]}, {}), {("uid", "key"): "x"}, settings
    )
    assert document["group"][0]["health_checks"] == [{"ping": {"host": host}}]
