"""Which changes a node of a large cluster reports at once, and which in its turn."""

from collections import Counter

import pytest

from carp_agent.report.pacing import Pacer, report_period_s
from carp_common.documents.schema import salvage
from carp_common.objects.node import NodeStatus

ROUND_S = 100
BACKUP = {"name": "web", "state": "Backup"}
CALM = {"rollCall": 0, "groups": [BACKUP], "detour": {"active": True}}


def with_group(**fields):
    return CALM | {"groups": [BACKUP | fields]}


def with_detour(**fields):
    return CALM | {"detour": CALM["detour"] | fields}


def avoiding(state):
    return with_detour(avoidedHosts=[{"name": "b", "state": state}])


def spread(*slots, address="192.0.2.1", **fields):
    nodes = [{"name": f"n{number}", "slots": count} for number, count in enumerate(slots)]
    return with_detour(spread=[{"addresses": [address], "nodes": nodes, **fields}])


def report_at(pacer, latest, written=CALM, now=1000.0, heartbeat_at=5000.0, *, node="a", period_s=ROUND_S):
    latest, written = salvage(NodeStatus, latest), salvage(NodeStatus, written)
    return pacer.report_at(latest, written, now, node=node, period_s=period_s, heartbeat_at=heartbeat_at)


@pytest.mark.parametrize(
    "written, latest, timeouts_without_a_turn",
    [
        (CALM, with_group(state="Master"), 9),
        (with_group(state="Master", since="1"), with_group(state="Master", since="2"), 9),
        (with_group(master={"source": "b"}), with_group(master={"source": "c"}), 9),
        (CALM, CALM | {"rollCall": 1}, 9),
        (CALM, CALM | {"sidecar": {"running": True}}, 9),
        (avoiding("Silent"), avoiding("Dead"), 2),
        (avoiding("Dead"), avoiding("Returning"), 2),
        (CALM, CALM | {"observedGeneration": 2}, 2),
        (CALM, with_group(fitness="Failing"), 2),
        (CALM, with_detour(olderConnections=3), 2),
        (spread(1, 1), spread(1, 1, address="192.0.2.2"), 2),
        (spread(1, 0), spread(1, 1), 2),
        (spread(1, 1), spread(1, 1, problem="no route"), 2),
        (CALM | {"groups": "edited by hand"}, CALM, 2),
        (CALM | {"outdatedView": "it lags"}, CALM, 2),
        (CALM, with_group(clientList={"state": "Failing"}), 2),
        (with_group(clientList={"state": "Failing"}), with_group(clientList={"state": "Working"}), 2),
        (spread(1, 1, 1), spread(1, 2, 0), 0),
        (CALM, avoiding("Silent"), 0),
        (CALM, with_detour(unknownHosts=["b"], translatedServices=3, skippedServices=[{"name": "web"}]), 0),
        (CALM, with_group(clientList={"state": "Working"}), 0),
        (CALM, CALM | {"outdatedView": "it lags"}, 0),
    ],
)
def test_the_kind_of_news_decides_after_how_many_timeouts_it_waits(written, latest, timeouts_without_a_turn):
    pacer = Pacer()
    pacer.marks_pods = True
    attempts = 0
    while attempts < 9 and report_at(pacer, latest, written) <= 1000:
        attempts += 1
        pacer.failed(1000, has_timed_out=True)
    assert attempts == timeouts_without_a_turn


def test_own_news_do_not_wait_after_another_error_or_after_a_write_that_arrived_late():
    pacer, own = Pacer(), with_group(fitness="Failing")
    for has_timed_out in (True, True, False):
        pacer.failed(1000, has_timed_out=has_timed_out)
    assert report_at(pacer, own) == 0
    for _ in range(2):
        pacer.failed(1000, has_timed_out=True)
    report_at(pacer, own, own)
    assert report_at(pacer, CALM, own) == 0


def test_a_node_has_one_turn_in_each_round_and_keeps_it_until_it_has_written():
    pacer = Pacer()
    turn_at = report_at(pacer, avoiding("Silent"))
    assert 1005 <= turn_at < 1005 + ROUND_S
    assert report_at(pacer, avoiding("Dead"), now=turn_at + 7) == turn_at
    pacer.succeeded(turn_at + 8)
    assert report_at(pacer, CALM, avoiding("Dead"), now=turn_at + 20) == pytest.approx(turn_at + ROUND_S)


@pytest.mark.parametrize("age_s, waits", [(4, False), (6, True)])
def test_a_fault_that_ends_soon_after_its_report_is_withdrawn_at_once(age_s, waits):
    pacer = Pacer()
    pacer.succeeded(1000 - age_s)
    assert (report_at(pacer, CALM, avoiding("Silent")) > 1000) == waits


@pytest.mark.parametrize("failed_at, expected", [(990, 1000), (1000, 1000), (1002, 1003)])
def test_a_heartbeat_keeps_its_time_and_backs_off_when_it_fails(failed_at, expected):
    pacer = Pacer()
    pacer.failed(failed_at, has_timed_out=False)
    assert report_at(pacer, CALM, now=max(1000, failed_at), heartbeat_at=1000) == expected


@pytest.mark.parametrize("heartbeat_at, has_timed_out", [(0, False), (999, True)])
def test_a_heartbeat_waits_for_its_turn_after_a_long_outage_or_a_timeout(heartbeat_at, has_timed_out):
    pacer = Pacer()
    pacer.failed(1000, has_timed_out=has_timed_out)
    assert report_at(pacer, CALM, heartbeat_at=heartbeat_at) == report_at(Pacer(), avoiding("Silent"))


def back_at_1000():
    pacer = Pacer()
    pacer.follow_api(500, is_answered=False)
    pacer.failed(999, has_timed_out=False)
    pacer.follow_api(1000, is_answered=True)
    return pacer


@pytest.mark.parametrize("overdue_s, wait_s", [(2, 1), (70, 35), (198, 99)])
def test_after_an_outage_a_heartbeat_waits_in_proportion_to_its_delay(overdue_s, wait_s):
    assert report_at(back_at_1000(), CALM, heartbeat_at=1000 - overdue_s) == 1000 + wait_s


def test_after_an_outage_no_heartbeat_waits_for_more_than_a_round():
    assert report_at(back_at_1000(), CALM, heartbeat_at=800) == report_at(Pacer(), avoiding("Silent"))


@pytest.mark.parametrize("failed_at", [930, 960, 1000])
def test_the_wait_begins_with_the_first_answer_and_not_during_the_outage(failed_at):
    pacer = Pacer()
    pacer.follow_api(900, is_answered=False)
    pacer.failed(failed_at, has_timed_out=False)
    pacer.follow_api(failed_at, is_answered=False)
    pacer.follow_api(1000, is_answered=True)
    assert report_at(pacer, CALM, heartbeat_at=930) == 1035


def test_a_failed_write_is_no_outage_if_the_probes_are_answered():
    pacer = Pacer()
    pacer.failed(1002, has_timed_out=False)
    pacer.follow_api(1010, is_answered=True)
    assert report_at(pacer, CALM, now=1010, heartbeat_at=1000) == 1003


def test_flapping_probes_do_not_postpone_a_heartbeat_again():
    pacer = back_at_1000()
    pacer.follow_api(1010, is_answered=False)
    pacer.follow_api(1020, is_answered=True)
    assert report_at(pacer, CALM, now=1020, heartbeat_at=930) == 1035


def test_a_heartbeat_that_fails_again_after_the_outage_backs_off():
    pacer = back_at_1000()
    pacer.failed(1002, has_timed_out=False)
    pacer.follow_api(1003, is_answered=True)
    assert report_at(pacer, CALM, now=1003, heartbeat_at=996) == 1005


def test_an_outage_changes_nothing_for_a_heartbeat_that_has_not_failed():
    assert report_at(back_at_1000(), avoiding("Silent")) == report_at(Pacer(), avoiding("Silent"))


@pytest.mark.parametrize("nodes, size_bytes, period_s", [(10, 10**6, 0), (50, 77_000, 55), (100, 10**6, 200)])
def test_the_round_grows_with_the_cluster(nodes, size_bytes, period_s):
    assert report_period_s(nodes, size_bytes) == pytest.approx(period_s)


def test_turns_that_began_in_a_short_round_are_spread_over_a_longer_one():
    """CarpNodes are small until the first pool is created."""

    def turn_at(node):
        pacer = Pacer()
        report_at(pacer, avoiding("Silent"), now=0, node=node, period_s=1)
        pacer.succeeded(2)
        return report_at(pacer, avoiding("Silent"), node=node)

    by_ten_seconds = Counter(turn_at(f"node-{number}") // 10 for number in range(100))
    assert max(by_ten_seconds.values()) < 20
