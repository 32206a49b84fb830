"""Rules between the groups of one configuration."""

from typing import Any

import pytest

from carp_protocol.errors import ConfigError
from carp_protocol.settings.reader import read_document


def read(*groups: dict[str, Any]) -> None:
    tables = [
        {"name": f"g{number}", "authentication": {"key": "9f" * 32}} | group for number, group in enumerate(groups)
    ]
    read_document({"group": tables}, load_key=lambda _path: b"")


@pytest.mark.parametrize("where", [{}, {"interface_pattern": "^e"}], ids=["by subnet", "by pattern"])
def test_groups_whose_interface_is_found_at_run_time_may_have_one_vhid(where: dict[str, str]) -> None:
    """They may be on different networks; where they are not, the later one waits and says so."""
    read({"vhid": 7, "addresses": ["10.0.0.1"]} | where, {"vhid": 7, "addresses": ["10.0.1.1"]} | where)


def test_groups_on_one_named_interface_may_not_share_a_vhid() -> None:
    with pytest.raises(
        ConfigError, match=r"group\[1\].vhid: VHID 7 on interface eth0 is taken by group 'g0'; give each group its own"
    ):
        read(
            {"vhid": 7, "addresses": ["10.0.0.1"], "interface": "eth0"},
            {"vhid": 7, "addresses": ["10.0.0.2"], "interface": "eth0"},
        )
    read(
        {"vhid": 7, "addresses": ["10.0.0.1"], "interface": "eth0"},
        {"vhid": 7, "addresses": ["10.0.0.2"], "interface": "eth1"},
    )


def test_a_vhid_is_unique_where_the_adverts_go_and_where_the_addresses_are() -> None:
    wan = {"vhid": 7, "addresses": ["10.0.0.1"], "interface": "eth1", "advert_interface": "eth0"}
    for name in ("eth0", "eth1"):
        with pytest.raises(ConfigError, match=f"VHID 7 on interface {name} is taken by group 'g0'"):
            read(wan, {"vhid": 7, "addresses": ["10.0.0.2"], "interface": name})
    read(wan, {"vhid": 7, "addresses": ["10.0.0.2"], "interface": "eth0", "advert_interface": "eth1"})


def test_an_address_belongs_to_one_group() -> None:
    with pytest.raises(
        ConfigError, match=r"group\[1\].addresses\[1\]: fd77::1 belongs to group 'g0' already; remove one"
    ):
        read({"vhid": 7, "addresses": ["fd77::1"]}, {"vhid": 8, "addresses": ["10.0.0.2", "FD77:0::1"]})


@pytest.mark.parametrize("mode, key, interval_s", [("Strict", "9f" * 32, 0.2), ("Compatible", "secret", 1.0)])
def test_an_interval_that_is_left_out_is_the_default_of_the_mode(mode: str, key: str, interval_s: float) -> None:
    group = {"name": "web", "vhid": 7, "addresses": ["10.0.0.1"], "authentication": {"mode": mode, "key": key}}
    group["detection"] = "Probe" if mode == "Strict" else "DeadTime"
    assert (
        read_document({"group": [group]}, load_key=lambda _path: b"").groups[0].advertisement_interval_s == interval_s
    )


def test_no_handover_waits_for_a_program_in_compatible_mode() -> None:
    group = {
        "name": "web",
        "vhid": 7,
        "addresses": ["10.0.0.1"],
        "prepare": ["/bin/true"],
        "authentication": {"key": "9f" * 32},
    }
    assert read_document({"group": [group]}, load_key=lambda _path: b"").groups[0].prepare == ("/bin/true",)
    compatible = group | {"authentication": {"mode": "Compatible", "key": "secret"}}
    with pytest.raises(ConfigError, match=r"group\[0\].prepare: .* in Strict mode only"):
        read_document({"group": [compatible]}, load_key=lambda _path: b"")


def test_a_sync_group_in_compatible_mode_needs_preemption() -> None:
    authentication = {"mode": "Compatible", "key": "secret"}
    group = {
        "name": "lan",
        "vhid": 7,
        "addresses": ["10.0.0.1"],
        "sync_group": "gateway",
        "authentication": authentication,
    }
    with pytest.raises(ConfigError, match=r"group\[0\].sync_group: .* preemption"):
        read_document({"group": [group]}, load_key=lambda _path: b"")
    for more in ({"preemption": {"enabled": True}}, {"authentication": authentication | {"dialect": "OpenBSD"}}):
        assert read_document({"group": [group | more]}, load_key=lambda _path: b"").groups[0].sync_group == "gateway"
