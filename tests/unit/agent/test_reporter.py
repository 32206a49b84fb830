"""When the agent has a report to write."""

import ast
from pathlib import Path

import pytest

import carp_agent
from carp_agent.apply.rollout import Rollout
from carp_agent.errors import ApiError
from carp_agent.report.reporter import Reporter
from carp_common.documents.schema import read, write
from carp_common.objects.detour_report import DetourReport
from carp_common.objects.group_report import HandoverResult
from lab.fakes.watched import watched_node
from unit.fake_daemon import group_status, status_document

NODE = watched_node("a", "uid", 1, {}, {})


@pytest.fixture
def reporter():
    made = Reporter()
    made.found(NODE)
    made.receive_untrusted(status_document(group_status()))
    return made


def next_report(reporter, handovers, now=0.0):
    rollout = Rollout(30.0)
    rollout.found(NODE)
    return reporter.next_untrusted(rollout, handovers, "", "2026-03-01T13:00:00Z", now)


def test_an_unresponsive_host_is_reported_despite_the_backoff_of_earlier_reports(reporter):
    reporter.ended(next_report(reporter, {}), ApiError("not ready", status=503), now=0.0)
    reporter.receive_detour(read(DetourReport, {"active": True}))
    assert next_report(reporter, {}) is None
    detour = {"active": True, "avoidedHosts": [{"name": "b", "state": "Silent", "since": "2026-03-01T12:05:00Z"}]}
    reporter.receive_detour(read(DetourReport, detour))
    assert write(next_report(reporter, {}).status)["detour"] == detour


def test_the_result_of_a_handover_is_reported_without_news_from_the_sidecar(reporter):
    handovers = {}
    reporter.ended(next_report(reporter, handovers), None, now=0.0)
    assert next_report(reporter, handovers) is None
    handovers["intranet"] = HandoverResult("1", "Refused")
    assert write(next_report(reporter, handovers).status)["groups"][0]["handover"] == {"id": "1", "result": "Refused"}


@pytest.mark.parametrize("parked", [True, False])
def test_parking_is_reported_even_if_the_sidecar_exits_before_the_next_report(reporter, parked):
    next_report(reporter, {})
    reporter.receive_untrusted(status_document(group_status(state="MASTER", parked=parked)))
    reporter.receive_untrusted(None)
    assert write(next_report(reporter, {}).status)["groups"][0].get("parked", False) == parked


@pytest.mark.parametrize("groups, period_s", [(1, 20), (40, 20), (100, 50)])
def test_an_unchanged_status_is_written_again_after_the_period_that_it_announces(reporter, groups, period_s):
    reporter.receive_untrusted(status_document(*(group_status(f"g{number}") for number in range(groups))))
    report = next_report(reporter, {})
    assert write(report.status)["heartbeat"]["periodSeconds"] == period_s
    reporter.ended(report, None, now=0.0)
    reporter.found(watched_node("a", "uid", 1, {}, write(report.status)))
    assert next_report(reporter, {}, period_s - 0.1) is None
    reporter.ended(next_report(reporter, {}, period_s), ApiError("no", status=401), period_s)
    assert period_s < reporter.due < period_s + 1


def test_a_report_that_was_not_stored_whole_is_repeated_unchanged_so_that_it_causes_no_further_event(reporter):
    report = next_report(reporter, {})
    reporter.ended(report, None, now=0.0)
    reporter.found(watched_node("a", "uid", 1, {}, write(report.status) | {"sidecar": {}}))
    assert next_report(reporter, {}, 5) is report
    reporter.ended(report, None, now=5.0)
    assert reporter.due == 20


def test_the_agent_changes_the_reporter_only_through_its_methods():
    writes = [
        f"{path.name}: {ast.unparse(node)}"
        for path in Path(carp_agent.__file__).parent.rglob("*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(getattr(node, "ctx", None), ast.Store | ast.Del) and "reporter." in ast.unparse(node)
    ]
    assert writes == []


PROBING = {"unclaimed_addresses": [{"address": "172.27.27.14", "mac": None}]}
STARTING = {"state": "INIT", "master": None, "masters_seen": 0}


def receive(reporter, now, *groups):
    """Return the groups in the report that this status of the sidecar causes at once, if any."""
    reporter.receive_untrusted(status_document(*groups))
    if report := next_report(reporter, {}, now):
        reporter.ended(report, None, now)
    return report and write(report.status)["groups"]


def test_a_master_reports_a_new_address_once_when_it_has_probed_for_it(reporter):
    assert receive(reporter, 0.0, group_status(state="MASTER"))
    assert not receive(reporter, 1.0, group_status(state="MASTER", version="v2", **PROBING))
    (report,) = receive(reporter, 1.3, group_status(state="MASTER", version="v2"))
    assert (report["version"], report.get("unclaimedAddresses")) == ("v2", None)


def test_a_new_group_is_reported_once_when_its_first_election_is_over(reporter):
    assert receive(reporter, 0.0) is not None
    assert not receive(reporter, 1.0, group_status(**STARTING, **PROBING))
    assert not receive(reporter, 1.3, group_status(master=None))
    assert receive(reporter, 1.35, group_status(state="MASTER"))


def test_a_member_that_waits_for_a_better_one_reports_that_it_has_probed(reporter):
    assert receive(reporter, 0.0) is not None
    assert not receive(reporter, 1.0, group_status(**STARTING, **PROBING))
    assert receive(reporter, 1.3, group_status(**STARTING))[0]["probed"]
    assert "probed" not in receive(reporter, 2.0, group_status(**STARTING, interface_state="missing"))[0]


def test_a_probe_without_an_end_delays_the_report_only_briefly(reporter):
    assert receive(reporter, 0.0) is not None
    assert not receive(reporter, 1.0, group_status(**STARTING, **PROBING))
    assert reporter.due < 2.0
    assert "probed" not in receive(reporter, reporter.due, group_status(**STARTING, **PROBING))[0]


def test_a_probe_does_not_delay_the_report_of_a_takeover(reporter):
    assert receive(reporter, 0.0, group_status())
    new = group_status("new", **STARTING, **PROBING)
    assert not receive(reporter, 1.0, group_status(), new)
    assert receive(reporter, 1.1, group_status(state="MASTER"), new)
