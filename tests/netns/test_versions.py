"""A sidecar keeps its addresses when an agent of a later release writes settings that it does not know."""

import json
from typing import Any

import pytest

from carp_agent.apply.document import Settings, encode, render_untrusted
from lab.fakes.watched import watched_node
from lab.hosts.network import Lab
from lab.hosts.pod import FedSidecar
from lab.hosts.sidecar import KEY, STEADY
from unit.agent.fake_api import group

pytestmark = [pytest.mark.needs("netns"), pytest.mark.usefixtures("real_root"), pytest.mark.slow]

SETTINGS = Settings("node-a", metrics_address="", probe_port=9112)


def entry(name: str, number: int, **fields: Any) -> dict[str, Any]:
    """A group of a CarpNode."""
    authentication = {"mode": "Strict", "owner": "uid", "sign": "key-1"}
    wanted = {
        "addresses": [f"10.77.0.{100 + number}"],
        "interface": "eth0",
        "authentication": authentication,
        "version": f"v{number}",
    }
    return group(name, vhid=number, advertisementInterval=STEADY["advertisement_interval"], **wanted | fields)


def written(generation: int, *entries: dict[str, Any]) -> str:
    """The file that the agent makes of a CarpNode."""
    node = watched_node("node-a", "uid", generation, {"groups": list(entries)}, {})
    document, refused = render_untrusted(node, {("uid", "key-1"): KEY}, SETTINGS)
    assert not refused
    return encode(document).decode()


def test_a_configuration_from_a_later_release_takes_no_address_away(lab: Lab) -> None:
    member = FedSidecar(lab, lab["a"]).start()
    assert member.agent("reload", written(1, entry("web", 1), entry("mail", 2), entry("old", 3)))["ok"]
    for name in ("web", "mail", "old"):
        member.wait_state("MASTER", name=name)
    future = written(
        2,
        entry("web", 1, fence="Quantum", addresses=["10.77.0.111"]),
        entry("mail", 2, addresses=["10.77.0.102", "10.77.0.112"], colour="blue"),
        entry("new", 4),
    )
    member.agent("reload", json.dumps(json.loads(future) | {"mood": "good"}))
    for name in ("web", "mail", "new"):
        member.wait_state("MASTER", name=name)
    assert sorted(lab["a"].held_addresses()) == ["10.77.0.101", "10.77.0.102", "10.77.0.104", "10.77.0.112"]


def test_a_sidecar_that_starts_from_the_file_of_a_later_release_runs_the_groups_it_understands(lab: Lab) -> None:
    """A rollback, while no agent runs: the file is still that of the later release."""
    member = FedSidecar(lab, lab["a"]).start()
    unknown = {"mode": "Quantum", "owner": "uid", "sign": "key-1"}
    member.agent(
        "reload",
        written(1, entry("web", 1), entry("mail", 2, fence="Quantum"), entry("old", 3, authentication=unknown)),
    )
    assert member.stop() == 0
    member.start()
    for name in ("web", "mail"):
        member.wait_state("MASTER", name=name)
    assert sorted(lab["a"].held_addresses()) == ["10.77.0.101", "10.77.0.102"]
    assert member.group("mail")["warnings"] == [
        "group[mail].fence: 'Quantum' is not one of Auto, Lifetime, Required; the group runs without it"
    ]


def test_programs_of_a_group_run_only_where_the_node_allows_them(lab: Lab) -> None:
    check = {"name": "disk", "exec": {"command": ["/bin/sh", "-c", "echo > /run/kubecarp/ran"]}, "period": "500ms"}
    members = [FedSidecar(lab, lab["a"]).start(), FedSidecar(lab, lab["b"], options=["--allow-exec"]).start()]
    for member in members:
        assert member.agent("reload", written(1, entry("web", 1, healthChecks=[check])))["ok"]
    forbidden, allowed = members
    allowed.wait_for(lambda one: one["health_checks"][0]["passing"], "has run the program")
    forbidden.wait_for(lambda one: one["state"] != "INIT", "runs without the check")
    assert [(one.socket_path.parent / "ran").exists() for one in members] == [False, True]
    assert forbidden.group()["health_checks"] == []
    # A new master also warns until its kernel has the address.
    (warning,) = forbidden.wait_for(lambda one: len(one["warnings"]) == 1, "has finished its election")["warnings"]
    assert "set sidecar.allowExecChecks in the values of the chart" in warning
