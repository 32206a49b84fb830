"""Each handover request runs once, even across a restart, and an old one never runs."""

from typing import Any

import pytest

from carp_agent.apply.handovers import Handovers
from carp_agent.carpnode import CarpNode
from carp_common.documents.schema import read
from carp_common.objects.group_report import HandoverResult
from carp_common.runtime.times import write_time
from lab.fakes.watched import watched_node
from unit.agent.fake_api import group

NOW = 1_800_000_000.0
RUNNING = frozenset({"intranet"})


def node(status: dict[str, Any] | None = None, **request: Any) -> CarpNode:
    wanted = {"id": "a1", "to": "10.77.0.2", "requestedAt": write_time(NOW)} | request
    return watched_node("a", "u", 1, {"groups": [group(handover=wanted), group("uplink")]}, status or {})


def test_a_handover_request_runs_once_and_its_result_is_kept() -> None:
    memory = Handovers()
    request = memory.next_untrusted(node(), RUNNING, NOW)
    assert request is not None
    assert (request.group, request.id, request.to) == ("intranet", "a1", "10.77.0.2")
    assert memory.next_untrusted(node(), RUNNING, NOW) is None
    memory.done(request, "")
    assert memory.results == {"intranet": HandoverResult("a1", "Started")}
    another = memory.next_untrusted(node(id="b2", to=""), RUNNING, NOW)
    assert another is not None
    memory.done(another, "no " * 1000)
    assert memory.results["intranet"].result == "Refused"
    assert len(memory.results["intranet"].message) == 1024


@pytest.mark.parametrize(
    "age_s, refusal", [(0, ""), (119, ""), (121, "121 s old by"), (-119, ""), (-121, "121 s ahead of")]
)
def test_a_request_that_is_too_old_or_in_the_future_is_refused(age_s: float, refusal: str) -> None:
    """The result tells the requester that the clocks differ."""
    memory = Handovers()
    request = memory.next_untrusted(node(requestedAt=write_time(NOW - age_s)), RUNNING, NOW)
    assert (request is None) is bool(refusal)
    assert refusal in memory.results.get("intranet", HandoverResult()).message
    assert memory.next_untrusted(node(requestedAt=write_time(NOW)), RUNNING, NOW) is None, "the id is spent"


def test_a_group_that_does_not_run_yet_is_waited_for() -> None:
    memory = Handovers()
    assert memory.next_untrusted(node(), frozenset(), NOW) is None
    assert memory.next_untrusted(node(), RUNNING, NOW + 60) is not None


def test_the_results_of_a_previous_agent_are_loaded_from_the_status() -> None:
    memory = Handovers()
    done = {"id": "a1", "result": "Refused", "message": "m"}
    memory.learn_untrusted(node({"groups": [{"name": "intranet", "handover": done}]}))
    assert memory.next_untrusted(node(), RUNNING, NOW) is None
    assert memory.results == {"intranet": read(HandoverResult, done)}


@pytest.mark.parametrize(
    "groups", [7, [7], [{"name": 7, "handover": {"id": "a1"}}], [{"name": "intranet", "handover": {"id": 7}}]]
)
def test_a_malformed_status_is_tolerated(groups: object) -> None:
    memory = Handovers()
    memory.learn_untrusted(node({"groups": groups}))
    assert memory.next_untrusted(node(), RUNNING, NOW) is not None


@pytest.mark.parametrize(
    "request_",
    [{"id": 7}, {"to": 7}, {"requestedAt": 7}, {"requestedAt": "yesterday"}, {"requestedAt": "2027-01-15T08:00:00"}],
)
def test_a_malformed_request_is_ignored(request_: dict[str, Any]) -> None:
    assert Handovers().next_untrusted(node(**request_), RUNNING, NOW) is None


def test_only_the_oldest_requests_are_forgotten():
    memory = Handovers()
    for number in range(5000):
        assert memory.next_untrusted(node(id=str(number)), RUNNING, NOW)
    assert not memory.next_untrusted(node(id="4990"), RUNNING, NOW)
    assert memory.next_untrusted(node(id="0"), RUNNING, NOW)


@pytest.mark.parametrize("fields, force", [({}, False), ({"force": True}, True), ({"force": "no"}, None)])
def test_only_the_value_true_forces_a_handover(fields, force):
    request = Handovers().next_untrusted(node(**fields), RUNNING, NOW)
    assert (request and request.force) is force
