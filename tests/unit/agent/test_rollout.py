"""When a configuration is applied, and which generation is known to run."""

import math

import pytest

from carp_agent.apply.configurator import Outcome
from carp_agent.apply.rollout import Rollout
from carp_agent.carpnode import CarpNode
from lab.fakes.watched import watched_node
from unit.agent.fake_api import group

STARTED = "2026-03-01T12:00:00Z"
OK = Outcome()
FAILED = Outcome(("Secret x does not exist",))
REFUSED = Outcome(("group[0].vhid: is 300",), refused=True)


def node(generation: int = 1, uid: str = "u", version: str = "v1") -> CarpNode:
    status = {"groups": [{"name": "intranet", "version": "v0"}]}
    return watched_node("a", uid, generation, {"groups": [group(version=version)]}, status)


@pytest.fixture
def programme() -> Rollout:
    """A rollout that has a CarpNode."""
    made = Rollout(30.0)
    made.found(node())
    return made


def test_a_spec_is_applied_once_for_each_version_and_each_start_of_the_sidecar(programme: Rollout) -> None:
    assert programme.begin(STARTED, 0.0)
    programme.ended(OK, node(), 0.1)
    assert not programme.begin(STARTED, 1000.0)
    assert programme.next_at(1000.0) == math.inf
    assert programme.begin("", 1001.0), "the sidecar went: perhaps it starts again from the file"
    programme.ended(OK, node(), 1001.1)
    assert programme.begin("later", 1002.0)
    programme.ended(OK, node(), 1002.1)
    programme.found(node(2))
    assert programme.begin("later", 1003.0)


def test_nothing_is_applied_before_the_api_server_responds() -> None:
    programme = Rollout(30.0)
    assert not programme.begin(STARTED, 1000.0)
    assert programme.desired(1000.0) is None


def test_a_failure_is_tried_again_with_growing_waits(programme: Rollout) -> None:
    now, waits = 0.0, []
    for _ in range(10):
        assert programme.begin(STARTED, now)
        programme.ended(FAILED, node(), now)
        assert not programme.begin(STARTED, now)
        waits.append(programme.next_at(now) - now)
        now = programme.next_at(now)
    assert waits[0] <= 0.25
    assert 5.0 <= waits[-1] <= 10.0
    assert programme.problems == FAILED.problems


def test_a_refusal_waits_long_but_a_new_version_does_not(programme: Rollout) -> None:
    assert programme.begin(STARTED, 0.0)
    programme.ended(REFUSED, node(), 0.0)
    assert 15.0 <= programme.next_at(0.0) <= 30.0
    programme.found(node(2))
    assert programme.begin(STARTED, 0.1)
    programme.ended(OK, node(2), 0.2)
    assert programme.problems == ()


def test_an_api_server_that_is_back_ends_the_wait(programme: Rollout) -> None:
    for _ in range(8):
        programme.begin(STARTED, 0.0)
        programme.ended(FAILED, node(), 0.0)
    assert not programme.begin(STARTED, 0.1)
    programme.hurry()
    assert programme.begin(STARTED, 0.1)


def test_groups_stop_only_if_the_object_stays_deleted(programme: Rollout) -> None:
    programme.begin(STARTED, 0.0)
    programme.ended(OK, node(), 0.0)
    programme.missing(10.0)
    assert programme.next_at(11.0) == 40.0
    assert not programme.begin(STARTED, 39.9)
    programme.found(node(uid="new"))
    assert programme.begin(STARTED, 40.0)
    programme.ended(OK, node(uid="new"), 40.0)
    programme.missing(50.0)
    programme.missing(60.0)
    assert not programme.begin(STARTED, 79.9)
    assert programme.begin(STARTED, 80.0)
    programme.ended(OK, None, 80.0)
    assert not programme.begin(STARTED, 1000.0)
    programme.found(node(uid="new"))
    assert programme.begin(STARTED, 1000.0)


def test_the_running_generation_counts_only_for_the_same_object(programme: Rollout) -> None:
    assert programme.running_generation({"generation": 1}) == 1, (
        "after a start of the agent, what runs is believed to be of it"
    )
    assert programme.running_generation({"generation": 0}) == 0
    assert programme.running_generation({"generation": 9}) == 0, "of an object before this one"
    assert programme.running_generation({"generation": True}) == 0
    programme.found(node(uid="new"))
    assert programme.running_generation({"generation": 1}) == 0
    programme.begin(STARTED, 0.0)
    programme.ended(OK, node(uid="new"), 0.0)
    assert programme.running_generation({"generation": 1}) == 1
    programme.missing(1.0)
    assert programme.running_generation({"generation": 1}) == 0


def test_some_refused_groups_do_not_make_the_object_another_one(programme: Rollout) -> None:
    programme.found(node(uid="new"))
    assert programme.begin(STARTED, 0.0)
    programme.ended(Outcome(("group[web].vhid: is 300",), reloaded=True, refused=True), node(uid="new"), 0.0)
    assert programme.running_generation({"generation": 1}) == 1
    assert programme.next_at(0.0) < math.inf, "a key may be mended"
