"""The rules that ``make chaos`` checks for connections, and the plan of its rounds."""

import itertools
import math
from dataclasses import replace

import pytest

from chaos.connections import elections
from chaos.connections.compare import excesses, worse_than_off
from chaos.connections.plan import FAULTS, SETUPS, make_plan
from chaos.connections.rules import (
    Absence,
    Call,
    Connection,
    Fault,
    Move,
    Record,
    StepDown,
    check,
    failed_requests,
    losses,
)
from chaos.report import MAX_MISSES, ineffective

IDLE = Connection("idle", "client", 4, opened_s=1, depends_on=frozenset("ab"))
KEPT = replace(IDLE, is_twin=True, survived=True)
FIXED = replace(IDLE, is_fixed=True, survived=True)
HANDOVER = [Move("a", 0, True), Move("a", 10, False), Move("b", 10, True)]


def broken(*connections, **facts):
    return [violation.rule for violation in check(Record(list(connections), **facts))]


@pytest.mark.parametrize("host", "ab")
@pytest.mark.parametrize("reset_s, expected", [(13.5, []), (15.5, ["No hang"]), (math.inf, ["No hang"])])
def test_a_client_is_reset_in_time_whichever_of_its_hosts_dies(host, reset_s, expected):
    assert broken(replace(IDLE, reset_s=reset_s), absences=[Absence(host, 10)]) == expected


@pytest.mark.parametrize(
    "absence",
    [Absence("c", 10), Absence("a", 0), Absence("a", 10, 11), Absence("a", 10, 20, only_for=frozenset("c"))],
    ids=["another host", "before it opened", "short", "still serves its clients"],
)
def test_an_absence_that_is_no_loss_neither_demands_nor_allows_a_reset(absence):
    assert broken(replace(IDLE, survived=True), KEPT, absences=[absence]) == []
    assert broken(replace(IDLE, reset_s=13), KEPT, absences=[absence]) == ["No harm"]


@pytest.mark.parametrize("only_for", [None, frozenset("b"), frozenset({"client"})])
def test_a_long_absence_on_its_path_allows_a_reset_but_not_an_earlier_one(only_for):
    absences = [Absence("a", 10, 16, only_for)]
    assert broken(replace(IDLE, reset_s=13), KEPT, absences=absences) == []
    assert broken(replace(IDLE, reset_s=5), KEPT, absences=absences) == ["No harm"]


def test_a_host_is_never_gone_for_its_own_clients():
    own = {"origin": "a", "depends_on": frozenset("a")}
    absences = [Absence("a", 10, 20)]
    assert broken(replace(IDLE, survived=True, **own), absences=absences) == []
    assert broken(replace(IDLE, reset_s=13, **own), replace(KEPT, **own), absences=absences) == ["No harm"]


def test_a_client_that_hears_nothing_at_the_end_hangs_unless_it_asked_for_never():
    assert broken(replace(IDLE, hangs=True)) == ["No hang"]
    assert broken(replace(IDLE, hangs=True, is_twin=True)) == []


@pytest.mark.parametrize("kind, reset_s, expected", [("idle", 13, ["Never"]), ("idle", 21, []), ("active", 13, [])])
def test_a_twin_is_reset_only_by_its_own_traffic(kind, reset_s, expected):
    assert broken(replace(IDLE, is_twin=True, kind=kind, reset_s=reset_s), ended_s=20) == expected


def test_a_loss_is_harm_only_if_every_twin_with_the_same_path_survives():
    assert broken(IDLE, KEPT) == ["No harm"]
    assert broken(IDLE, KEPT, replace(KEPT, survived=False)) == []
    assert broken(IDLE, replace(KEPT, depends_on=frozenset("ac"))) == []


def test_twins_are_compared_only_if_their_elections_went_alike():
    assert broken(IDLE, KEPT, moves=HANDOVER, twin_moves=HANDOVER) == ["No harm"]
    assert broken(IDLE, KEPT, moves=HANDOVER, twin_moves=HANDOVER[:1]) == []


@pytest.mark.parametrize(
    "kind, reset_s, expected", [("active", 10, []), ("active", 12, ["No harm"]), ("idle", 10, ["No harm"])]
)
def test_only_a_packet_during_a_move_is_left_to_chance(kind, reset_s, expected):
    lost = replace(IDLE, kind=kind, reset_s=reset_s)
    assert broken(lost, replace(KEPT, kind=kind), moves=HANDOVER, twin_moves=HANDOVER) == expected


@pytest.mark.parametrize("is_incoming, expected", [(False, []), (True, ["No harm"])])
def test_an_outgoing_request_during_a_move_shows_its_loss_at_the_first_retry(is_incoming, expected):
    lost, kept = (replace(one, kind="active", is_incoming=is_incoming) for one in (IDLE, KEPT))
    assert broken(replace(lost, reset_s=10.21), kept, moves=HANDOVER, twin_moves=HANDOVER) == expected


@pytest.mark.parametrize("stall, expected", [((12, 2), []), ((5, 2), ["No hang"]), ((15.5, 2), ["No hang"])])
def test_a_stall_extends_only_the_time_limit_that_it_falls_into(stall, expected):
    assert broken(replace(IDLE, reset_s=16), absences=[Absence("a", 10)], stalls=[stall]) == expected


@pytest.mark.parametrize("last_error_s, expected", [(12, []), (14, ["Draining"])])
def test_a_sick_host_may_reset_its_clients_but_must_not_keep_them(last_error_s, expected):
    faults = [Fault("handover", "a", 5, 6, 7), Fault("sick", "a", 10, 16, 17)]
    reset = replace(IDLE, server="a", errors=3, last_error_s=last_error_s, reset_s=last_error_s)
    assert broken(reset, faults=faults, drains=True) == expected
    assert broken(replace(IDLE, server="b", reset_s=12), faults=faults, drains=True) == ["Draining"]
    assert failed_requests(Record([reset, KEPT, replace(IDLE, survived=True)])) == 4


@pytest.mark.parametrize("on, count", [((55,), 0), ((56,), 1), ((56, 50), 0)])
def test_draining_is_worse_than_off_only_beyond_the_noise(on, count):
    def plays(*counts):
        return [{"connections": 100, "failed_requests": failed} for failed in counts]

    assert len(worse_than_off(plays(*on), plays(40))) == count


def test_a_seed_decides_the_plan_and_every_setup_meets_every_fault():
    plans = [make_plan(1, number) for number in range(3000)]
    assert plans[9] == make_plan(1, 9) != make_plan(2, 9)
    met = {(plan.setup, step.fault) for plan in plans for step in plan.steps}
    on_nodes = {(name, "cut-adverts") for name, setup in SETUPS.items() if setup.policy}
    with_draining = {(name, "sick") for name, setup in SETUPS.items() if setup.drains}
    assert met == set(itertools.product(SETUPS, FAULTS)) - on_nodes | with_draining
    assert all(step.fault != "death" for plan in plans for step in plan.steps[:-1])


def test_a_fault_that_never_takes_effect_fails_the_run():
    rounds = [{"faults": [["mtu"], ["mac"]], "effective": ["mac"]}] * MAX_MISSES
    assert ineffective(rounds) == [f"the fault mtu struck {MAX_MISSES} times without any effect"]
    assert ineffective(rounds[:1]) == []


@pytest.mark.parametrize("survived, expected", [(True, []), (False, ["No harm"])])
def test_an_egress_connection_has_to_survive_any_cut_whatever_its_twin_does(survived, expected):
    egress = Connection("idle", "b", 4, opened_s=1, is_incoming=False, is_egress=True, survived=survived)
    assert broken(egress, absences=[Absence("a", 10), Absence("b", 10, 20)]) == expected


@pytest.mark.parametrize(
    "facts",
    [
        {},
        {"absences": [Absence("a", 10, 12)]},
        {"absences": [Absence("c", 10, 30)]},
        {"absences": [Absence("a", 10, 11)], "step_downs": [StepDown("a", 11, is_intended=False)]},
        {"splits": [(10, 11)]},
    ],
    ids=["the adverts or all members", "short", "another host", "the master stays down", "a short split"],
)
def test_a_connection_survives_what_it_survives_at_an_address_that_never_moves(facts):
    lost = replace(IDLE, reset_s=13)
    assert broken(lost, FIXED, **facts) == ["No false alarm"]
    assert broken(replace(lost, is_twin=True, kind="active"), replace(FIXED, kind="active"), **facts) == ["Never"]
    assert broken(lost, replace(FIXED, survived=False), **facts) == []


@pytest.mark.parametrize(
    "facts", [{"absences": [Absence("a", 10, 16)]}, {"step_downs": [StepDown("a", 10, 10.2)]}, {"splits": [(10, 16)]}]
)
def test_a_long_absence_or_an_intended_step_down_may_cost_what_a_fixed_address_keeps(facts):
    assert broken(replace(IDLE, reset_s=13), FIXED, **facts) == []
    assert broken(replace(IDLE, reset_s=9), FIXED, **facts) == ["No false alarm"]


@pytest.mark.parametrize("is_twin, rule", [(False, "No false alarm"), (True, "Never")])
def test_a_client_that_sends_to_a_dead_host_waits_unless_that_host_has_booted(is_twin, rule):
    early = replace(IDLE, kind="active", is_twin=is_twin, reset_s=12.2)
    assert broken(early, absences=[Absence("a", 10)]) == [rule]
    assert broken(early, absences=[Absence("a", 10, booted_s=12)]) == []


@pytest.mark.parametrize(
    "reset_s, booted_s, expected",
    [
        (13, math.inf, ["No false alarm"]),
        (71, math.inf, []),
        (76, math.inf, ["No hang"]),
        (21, 20, []),
        (26, 20, ["No hang"]),
    ],
)
def test_the_client_of_an_only_pod_waits_for_a_minute_or_until_its_host_boots(reset_s, booted_s, expected):
    absences = [Absence("b", 10, booted_s=booted_s, has_only_pod=True)]
    assert broken(replace(IDLE, reset_s=reset_s), absences=absences) == expected


@pytest.mark.parametrize("faults_s, expected", [([9.9], ["No hang"]), ([9.9, 12], [])])
def test_a_client_is_woken_after_a_handover_unless_the_next_fault_prevents_it(faults_s, expected):
    faults = [Fault("cut", "b", at_s, at_s + 1) for at_s in faults_s]
    assert broken(replace(IDLE, reset_s=20), step_downs=[StepDown("a", 10)], faults=faults) == expected


def test_the_next_absence_of_a_flapping_master_may_delay_the_reset_of_its_stand_in():
    facts = {"faults": [Fault("flap", "c", 8, 16)], "absences": [Absence("c", 8, 10), Absence("c", 12, 14)]}
    assert broken(replace(IDLE, reset_s=20), step_downs=[StepDown("b", 10)], **facts) == []


@pytest.mark.parametrize("dead, expected", [("a", ["Spread"]), ("b", [])])
def test_a_connection_to_a_spread_address_depends_only_on_the_node_of_its_pod(dead, expected):
    lost = replace(IDLE, is_spread=True, server="b", reset_s=13)
    assert broken(lost, absences=[Absence(dead, 10)]) == expected


@pytest.mark.parametrize("was_stand_in, expected", [(True, ["No false alarm"]), (False, [])])
def test_an_outgoing_connection_survives_the_return_of_its_gateway(was_stand_in, expected):
    lost, kept = (replace(one, is_incoming=False, depends_on=frozenset()) for one in (IDLE, FIXED))
    assert broken(lost, kept, step_downs=[StepDown("b", 11, was_stand_in=was_stand_in)]) == expected


@pytest.mark.parametrize("ended_s, expected", [(12, ["No false alarm"]), (16, [])])
def test_the_own_clients_of_a_master_may_lose_it_only_after_a_long_absence(ended_s, expected):
    lost, kept = (replace(one, origin="a", depends_on=frozenset("a"), reset_s=17) for one in (IDLE, FIXED))
    facts = {"absences": [Absence("a", 10, ended_s)], "step_downs": [StepDown("a", 10, is_intended=False)]}
    assert broken(lost, kept, **facts) == expected


STREAMED = replace(IDLE, depends_on=frozenset("a"), opened_s=5, answered_s=5, is_of_stream=True)
PAUSE = Fault("pause", "a", 10, 11.9, settled_s=12.2)
STARTED = [Call("a", 1, "web", "BACKUP", "MASTER"), Call("b", 1, "web", "INIT", "BACKUP")]


def messages(**facts):
    return [violation.what for violation in elections.check(Record(**facts))]


def hook_messages(fault, *calls, master="a"):
    states = {"web": {host: "MASTER" if host == master else "BACKUP" for host in "ab"}}
    return messages(has_hook=True, faults=[fault], calls=[*STARTED, *calls], states=states)


def test_a_loss_belongs_to_the_last_fault_before_it_and_is_counted_by_when_the_connection_was_opened():
    connections = [
        replace(STREAMED, reset_s=11),
        replace(STREAMED, opened_s=11, reset_s=13),
        replace(STREAMED, opened_s=11, answered_s=math.inf),
        replace(STREAMED, opened_s=11, reset_s=21),
        replace(STREAMED, survived=True),
        replace(IDLE, is_twin=True),
    ]
    record = Record(connections, faults=[PAUSE, Fault("death", "a", 20, 25)])
    assert losses(record) == [{"before": 1, "during": 2}, {"before": 1, "during": 0}]


@pytest.mark.parametrize(
    "facts, expected",
    [
        ({"relays": True, "faults": [PAUSE]}, ["Pause"]),
        ({"relays": True, "faults": [PAUSE, Fault("death", "b", 12.5, 20)]}, []),
        ({"relays": True, "faults": [PAUSE._replace(ended_s=12.9)]}, []),
        ({"faults": [PAUSE]}, []),
    ],
)
def test_a_connection_that_opens_in_a_brief_pause_has_to_survive(facts, expected):
    assert broken(replace(STREAMED, opened_s=10.5, reset_s=13), **facts) == expected


@pytest.mark.parametrize(
    "facts, expected",
    [
        ({"has_hook": True, "faults": [PAUSE]}, ["Brief fault"]),
        ({"has_hook": True, "faults": [PAUSE], "stalls": [(11, 0.5)]}, []),
        ({"has_hook": True, "faults": [PAUSE._replace(name="link-down")]}, []),
        ({"faults": [PAUSE]}, []),
    ],
    ids=["hook", "stalled", "lost carrier", "no hook"],
)
def test_only_a_group_with_a_hook_has_to_keep_the_connections_of_a_brief_fault(facts, expected):
    assert broken(replace(STREAMED, opened_s=11, reset_s=12), **facts) == expected


@pytest.mark.parametrize("died_s, expected", [(5.2, []), (8, ["No hang"])])
def test_a_client_of_the_stream_may_hang_only_if_its_host_died_right_after_the_handshake(died_s, expected):
    assert broken(replace(STREAMED, hangs=True), absences=[Absence("a", died_s)]) == expected


def test_a_master_that_need_not_return_may_lose_its_connections():
    step_downs = [StepDown("a", 10, 11, is_intended=False, forgoes_return=True)]
    assert broken(replace(IDLE, reset_s=11), FIXED, KEPT, step_downs=step_downs) == []


@pytest.mark.parametrize("times_s, count", [((1, 5), 0), ((1, 5, 9), 1), ((1, 5, 62), 0)])
def test_a_master_returns_at_most_twice_in_a_minute(times_s, count):
    assert len(messages(moves=[Move("a", at_s, True, "returned") for at_s in times_s])) == count


@pytest.mark.parametrize("ended_s, count", [(12, 0), (16, 1)])
def test_a_master_does_not_return_after_reset_after(ended_s, count):
    faults = [Fault("pause", "a", 10, ended_s, ended_s + 1)]
    assert len(messages(faults=faults, moves=[Move("a", ended_s + 0.1, True, "returned")])) == count


@pytest.mark.parametrize("at_s, stalls, count", [(11, [], 0), (15, [], 1), (15, [(14.4, 0.6)], 0)])
def test_a_backup_takes_over_only_in_a_fault_or_a_stall(at_s, stalls, count):
    assert len(messages(faults=[PAUSE], stalls=stalls, moves=[Move("b", at_s, True, "master-timed-out")])) == count


def test_a_brief_pause_runs_no_hook_and_the_last_call_to_master_runs_on_the_master():
    stand_in = Call("b", 10.2, "web", "BACKUP", "MASTER", "master-host-dead"), Call("b", 12, "web", "MASTER", "BACKUP")
    assert hook_messages(PAUSE) == []
    assert hook_messages(PAUSE, *stand_in) == [
        "a brief pause of a ran the hook of b (MASTER, master-host-dead)",
        "the last call to MASTER ran on b, which is not the master",
    ]


@pytest.mark.parametrize("stopped_s, count", [(10, 0), (13, 1)])
def test_a_master_without_a_carrier_gets_its_call_before_its_successor(stopped_s, count):
    calls = Call("a", stopped_s, "web", "MASTER", "INIT"), Call("b", 12, "web", "BACKUP", "MASTER")
    back = Call("a", 16, "web", "INIT", "BACKUP")
    assert len(hook_messages(Fault("link-down", "a", 10, 16, 17), *calls, back, master="b")) == count


def test_a_master_does_not_return_after_its_hook_has_stopped_the_server():
    fault = Fault("link-down", "a", 10, 11, 12)
    stop = Call("a", 10, "web", "MASTER", "BACKUP")
    assert hook_messages(fault, stop) == ["a is MASTER, but its last call was BACKUP"]
    back = Call("a", 11, "web", "BACKUP", "MASTER", "returned")
    assert hook_messages(fault, stop, back) == ["a returned after its hook was told to stop"]


@pytest.mark.parametrize(
    "ours, theirs, comparable, count",
    [((55,), (40,), 1, 0), ((56,), (40,), 1, 1), ((56, 50), (40, 40), 1, 0), ((90,), (0,), 0, 0)],
    ids=["noise", "more", "not repeated", "need not return"],
)
def test_a_round_costs_more_than_in_a_release_only_beyond_the_noise(ours, theirs, comparable, count):
    def plays(counts):
        common = {"connections": 100, "faults": [["cut"]], "comparable_faults": comparable}
        return [common | {"lost": [{"before": 0, "during": lost}]} for lost in counts]

    assert len(excesses(plays(ours), plays(theirs))) == count
