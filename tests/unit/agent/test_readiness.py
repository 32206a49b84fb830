"""What a new pod has to show before a rollout goes on."""

import pytest

from carp_agent.apply.configurator import Outcome
from carp_agent.apply.rollout import Rollout
from carp_agent.errors import ApiError
from carp_agent.report.readiness import Readiness
from carp_agent.report.reporter import Reporter
from carp_common.documents.schema import read
from carp_common.objects.detour_report import DetourReport
from lab.fakes.watched import watched_node
from unit.fake_daemon import group_status, status_document


def review(
    readiness=None, *, exists=True, former="ab", running="ab", generation=2, detour=None, error=None, without_keys=""
):
    """Review a pod whose CarpNode has the groups a and b. ``former`` are those in the report of the previous pod."""
    readiness = readiness or Readiness(has_detour=True)
    spec, status = ({"groups": [{"name": name} for name in names]} for names in ("ab", former))
    node = watched_node("n", "uid", 2, spec, status) if exists else None
    rollout, reporter = Rollout(30), Reporter()
    document = status_document(*map(group_status, running or ""))
    document["config"]["generation"] = generation
    reporter.receive_untrusted(None if running is None else document)
    reporter.receive_detour(read(DetourReport, {"active": False} if detour is None else detour))
    if node:
        rollout.found(node)
        rollout.ended(Outcome(without_keys=frozenset(without_keys)), node, 0)
        reporter.found(node)
        reporter.ended(reporter.next_untrusted(rollout, {}, "", "2026-03-01T13:00:00Z", 0), error, 0)
    readiness.answered(node)
    readiness.review(rollout, reporter)
    return readiness


@pytest.mark.parametrize(
    "fault, message",
    [
        ({"running": None}, "the sidecar does not answer"),
        ({"detour": {}}, "the detour has not started"),
        ({"detour": {"reasonCode": "NotRunning"}}, "the detour has not started"),
        ({"exists": False}, "the CarpNode does not exist"),
        ({"generation": 1}, "the sidecar does not run the newest configuration"),
        ({"running": "a"}, "the sidecar does not run the group b"),
        ({"error": ApiError("forbidden", status=403)}, "the API server has not accepted a report"),
    ],
)
def test_a_fault_counts_only_until_the_pod_has_worked(fault, message):
    readiness = review(**fault)
    assert readiness.waits_for == message
    assert review(readiness).waits_for == ""
    assert review(readiness, **fault).waits_for == ""


@pytest.mark.parametrize(
    "state",
    [{"former": "a", "running": "a"}, {"former": "abc"}, {"exists": False, "running": ""}],
    ids=["a group that never ran", "a deleted group", "a new node before the operator runs"],
)
def test_what_the_previous_pod_lacked_too_blocks_no_rollout(state):
    assert review(**state).waits_for == ""


def test_a_pod_without_its_carpnode_does_not_become_ready_by_stopping_its_groups():
    assert review(review(exists=False), exists=False, running="").waits_for


def test_a_group_without_its_secret_blocks_no_pod_and_excuses_no_other_group():
    assert review(running="b", without_keys="a").waits_for == ""
    assert review(running="", without_keys="a").waits_for == "the sidecar does not run the group b"
