"""What an agent of another release wrote: which groups run, with which entry."""

from typing import Any

import pytest

from carp_protocol.settings.agent import AgentConfigResult, read_agent_document
from carp_protocol.settings.config import Exec, Fence, GroupConfig


def entry(name: str, number: int, **fields: Any) -> dict[str, Any]:
    authentication = {"key": "9f" * 32}
    return {
        "name": name,
        "vhid": number,
        "interface": "eth0",
        "addresses": [f"10.0.0.{number}"],
        "authentication": authentication,
    } | fields


def read(*groups: dict[str, Any], running: tuple[GroupConfig, ...] = (), **settings: Any) -> AgentConfigResult:
    return read_agent_document({"group": list(groups)} | settings, load_key=lambda _path: b"", running=running)


def addresses(reading: AgentConfigResult) -> dict[str, list[str]]:
    return {group.name: [str(address) for address in group.addresses] for group in reading.config.groups}


RUNNING = read(entry("web", 1), entry("mail", 2)).config.groups


def test_a_group_without_a_good_entry_does_not_run_and_the_others_do() -> None:
    reading = read(
        entry("web", 1, authentication={"mode": "Quantum", "key": "9f" * 32}), entry("mail", 2), log_format="poem"
    )
    assert addresses(reading) == {"mail": ["10.0.0.2"]}
    assert reading.refused == ("web",)
    assert [str(problem) for problem in reading.problems] == [
        "group[web].authentication.mode: 'Quantum' is not one of Strict, Compatible; the group does not run",
        "log_format: 'poem' is not one of auto, text, json",
    ]


@pytest.mark.parametrize(
    "fields, place",
    [
        ({"fence": "Quantum"}, "fence"),
        ({"health_checks": [{"name": "rpc", "grpc": {"port": 1}}]}, "health_checks[0]"),
        ({"preemption": {"enabled": "Perhaps"}}, "preemption.enabled"),
    ],
)
def test_after_a_rollback_a_group_starts_without_what_no_election_needs(fields: dict[str, Any], place: str) -> None:
    first = read(entry("web", 1, **fields))
    (group,) = first.config.groups
    assert (group.fence, group.health_checks, first.refused) == (Fence.AUTO, (), ())
    assert first.problems[0].place == f"group[web].{place}"
    assert read(entry("web", 1, **fields), running=first.config.groups).refused == (), "the same entry again is no news"
    assert read(entry("web", 1, **fields), running=RUNNING[:1]).refused == (() if group == RUNNING[0] else ("web",))


def test_a_group_that_loses_all_checks_through_one_says_so() -> None:
    checks = [{"name": "rpc", "grpc": {"port": 1}}, {"name": "web", "tcp_socket": {"port": 80}}]
    reading = read(entry("web", 1, health_checks=checks, fence="Quantum"))
    assert reading.config.groups[0].health_checks == ()
    said = {problem.place: problem.message for problem in reading.problems}
    assert said["group[web].health_checks[0]"].endswith("; the group runs without any health check")
    assert said["group[web].fence"].endswith("; the group runs without it")


def test_what_a_refused_group_has_is_not_given_to_another_one() -> None:
    """The operator moved an address from one group to the other; only the second entry can be read."""
    moved = [
        entry("mail", 2, addresses=["10.0.0.2", "10.0.0.1"]),
        entry("web", 1, addresses=["10.0.0.9"], mac_address="Sometimes"),
    ]
    reading = read(*moved, running=RUNNING)
    assert addresses(reading) == {"mail": ["10.0.0.2"], "web": ["10.0.0.1"]}
    assert sorted(reading.refused) == ["mail", "web"]
    assert addresses(read(*moved[:1], running=RUNNING)) == {"mail": ["10.0.0.2", "10.0.0.1"]}, (
        "a deleted group gives it up"
    )


def test_programs_run_only_where_the_node_allows_them() -> None:
    checks = [{"name": "disk", "exec": {"command": ["/bin/true"]}}, {"name": "web", "tcp_socket": {"port": 80}}]
    programs = {"hook": ["/bin/true"], "prepare": ["/bin/true"]}
    document = {"group": [entry("web", 1, health_checks=checks, **programs)]}
    reading = read_agent_document(document, load_key=lambda _path: b"")
    assert [check.name for check in reading.config.groups[0].health_checks] == ["web"]
    assert (reading.config.groups[0].hook, reading.config.groups[0].prepare) == ((), ())
    assert [problem.place for problem in reading.problems] == [
        f"group[web].{name}" for name in ("health_checks[disk]", *programs)
    ]
    assert "set sidecar.allowExecChecks" in reading.problems[0].message
    allowed = read_agent_document(document, load_key=lambda _path: b"", allow_exec=True)
    assert isinstance(allowed.config.groups[0].health_checks[0].action, Exec)
    assert allowed.problems == ()


def test_a_group_does_not_run_without_the_check_of_its_role():
    check = {"name": "leader", "role": "Primary", "exec": {"command": ["/bin/true"]}}
    reading = read_agent_document({"group": [entry("db", 1, health_checks=[check])]}, load_key=bytes)
    assert (reading.config.groups, reading.refused) == ((), ("db",))
    assert any("set sidecar.allowExecChecks" in problem.message for problem in reading.problems)


@pytest.mark.parametrize(
    "document",
    [
        {},
        {"groups": []},
        {"group": None},
        {"group": {"web": entry("web", 1)}},
        {"group": ["web"]},
        {"group": [entry("web", 1) | {"name": 5}]},
    ],
    ids=["nothing", "another key", "null", "a table", "texts", "no name"],
)
def test_a_list_that_cannot_be_read_stops_no_group(document: dict[str, Any]) -> None:
    reading = read_agent_document(document, load_key=lambda _path: b"", running=RUNNING)
    assert addresses(reading) == {"web": ["10.0.0.1"], "mail": ["10.0.0.2"]}
    assert {"web", "mail"} <= set(reading.refused), "the agent keeps their entries in the file"
    assert "groups that run now keep running" in str(reading.problems)
    assert read(running=RUNNING).config.groups == (), "an empty list is an order"


def test_groups_of_a_sync_group_run_although_their_priorities_differ() -> None:
    """The operator carries on with the old priorities of a group whose newest version it has refused."""
    reading = read(entry("lan", 1, sync_group="gateway", advskew=0), entry("wan", 2, sync_group="gateway", advskew=16))
    assert (list(addresses(reading)), reading.problems) == (["lan", "wan"], ())
