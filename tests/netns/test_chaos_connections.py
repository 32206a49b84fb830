"""Rounds of ``make chaos`` with connections: they find no violation today, and do find those of earlier releases."""

import pytest

from carp_common.documents import detour_view
from chaos.connections.compare import play_all
from chaos.connections.plan import Plan, Step
from chaos.connections.play import play_round
from lab.hosts.sidecar import SOURCES
from lab.released import LAST_RELEASE, unpack

pytestmark = pytest.mark.needs("netns", "nft", "ipv6")
VERSION_0_4_0 = "5f5ab707"
VERSION_0_5_0 = "0afa4a69"
VERSION_0_6_0 = "7fb5c9c3"
VERSION_0_10_0 = "0dd80701"
THERE_AND_BACK = Step("handover"), Step("handover")
WITH_DRAINING = {
    "policy routing": (Plan(0, "draining-policy-routing", (Step("handover"),)), "Draining: lost in a planned move"),
    "reused ports": (Plan(0, "draining", 3 * THERE_AND_BACK), "Draining: lost in a planned move"),
    "sick host": (Plan(0, "draining", (Step("handover"), Step("sick", "former", 6.0))), "Draining: still served"),
}
"""The round, and the rule that 0.10.0 violates."""
INTERRUPTIONS = {
    "pause": Plan(0, "hosts", (Step("pause", lasts_s=2.0),)),
    "cut": Plan(0, "cluster", (Step("cut", lasts_s=2.0),)),
    "carrier": Plan(0, "containers", (Step("link-down", lasts_s=1.0),)),
    "switch": Plan(0, "hosts", (Step("switch-restart", lasts_s=6.0),)),
    "only pod": Plan(0, "only-pod", (Step("pause", "backup", 6.0),)),
    "multicast": Plan(0, "hosts", (Step("no-multicast", "backup", 7.0),)),
    "advert network": Plan(0, "hosts", (Step("cut-adverts", "backup", 7.0),)),
    "neighbor": Plan(0, "hosts", (Step("handover"), Step("cut-rack", "backup", 7.0))),
}
ON_PLAIN_HOSTS = {
    "hook, pause": ("hook", Step("pause", lasts_s=1.0), "Hook: a brief pause"),
    "hook, hang": ("hook", Step("hang", lasts_s=1.5), "Brief fault: lost in a hang"),
    "hook, carrier": ("hook", Step("link-down", lasts_s=6.0), "Hook: in a link-down"),
    "masquerade": ("masquerade", Step("pause", lasts_s=1.0), "No false alarm: lost, but kept"),
    "port forward": ("port-forward", Step("pause", lasts_s=1.0), "No false alarm: lost, but kept"),
    "firewall": ("firewall", Step("pause", lasts_s=1.0), "No false alarm: lost, but kept"),
    "flap": ("hosts", Step("flap", lasts_s=1.0), "Return: a returned more than 2 times"),
}
"""The setup, the fault, and the rule that 0.6.0 violates."""


@pytest.mark.slow
@pytest.mark.parametrize(
    "setup", ["spread-cluster", *(pytest.param(one, marks=pytest.mark.acceptance) for one in ("gateway", "egress"))]
)
def test_a_death_after_a_drain_resets_the_lost_connections_and_no_others(tmp_path, setup):
    result = play_round(Plan(0, setup, (Step("drain"), Step("death", "drained"))), tmp_path)
    assert result["violations"] + result["errors"] == []
    assert 0 < result["survived"] < result["connections"]


@pytest.mark.acceptance
@pytest.mark.parametrize(
    "setup, step, violation",
    [
        ("cluster", Step("death", "backup"), "No hang: lost, but never reset: from client"),
        ("cluster", Step("death", "backup"), "Never: reset although it was silent"),
        ("affinity", Step("death", "backup"), "No hang: cannot connect"),
        ("gateway", Step("death"), "No harm: lost, but kept with Never: from client to a server outside"),
        ("hosts", Step("demotion", lasts_s=0.2), "No harm: lost, but kept with Never: from client to a"),
    ],
    ids=["listener", "never", "affinity", "gateway", "short absence"],
)
def test_a_round_finds_the_fault_of_0_4_0(tmp_path, monkeypatch, setup, step, violation):
    encode = detour_view.encode
    # That detour refuses a view with the limits of the groups.
    monkeypatch.setattr(detour_view, "encode", lambda view: encode(view._replace(reset_after=())))
    plan = Plan(0, setup, (step,), preemption=True)
    result = play_round(plan, tmp_path, unpack(VERSION_0_4_0, tmp_path) / "sidecar")
    assert any(message.startswith(violation) for message in result["violations"]), result


@pytest.mark.acceptance
@pytest.mark.parametrize("name", INTERRUPTIONS)
def test_a_false_alarm_costs_no_connection(tmp_path, name):
    result = play_round(INTERRUPTIONS[name], tmp_path)
    assert result["violations"] + result["errors"] == []
    assert result["fixed"] > 0


@pytest.mark.acceptance
def test_a_spread_backup_that_was_cut_off_with_a_neighbor_resets_no_client_of_other_nodes(tmp_path):
    result = play_round(Plan(0, "spread-local", (Step("cut-rack", "backup", 7.0),), preemption=True), tmp_path)
    assert result["violations"] + result["errors"] == []


@pytest.mark.acceptance
def test_a_gateway_resets_no_forwarded_port_beside_a_second_master_that_only_a_backup_hears(tmp_path):
    result = play_round(Plan(0, "port-forward", (Step("cut-pair", lasts_s=0.9),)), tmp_path)
    assert result["violations"] + result["errors"] == []


@pytest.mark.acceptance
def test_a_master_that_reboots_during_the_hold_leaves_no_client_of_its_successor_hanging(tmp_path):
    result = play_round(Plan(0, "spread-egress", (Step("reboot"),), preemption=True), tmp_path)
    assert result["violations"] + result["errors"] == []


@pytest.mark.acceptance
@pytest.mark.parametrize("name", INTERRUPTIONS)
def test_a_round_finds_the_false_alarm_of_0_5_0(tmp_path, name):
    result = play_round(INTERRUPTIONS[name], tmp_path, unpack(VERSION_0_5_0, tmp_path) / "sidecar")
    assert any(message.startswith("No false alarm: lost, but kept") for message in result["violations"]), result


@pytest.mark.acceptance
def test_a_round_finds_that_0_5_0_loses_connections_to_living_pods_of_a_spread_address(tmp_path):
    plan = Plan(0, "spread-cluster", (Step("death"),))
    result = play_round(plan, tmp_path, unpack(VERSION_0_5_0, tmp_path) / "sidecar")
    assert any(message.startswith("Spread") for message in result["violations"]), result


@pytest.mark.acceptance
@pytest.mark.parametrize("name", ON_PLAIN_HOSTS)
def test_an_interruption_of_a_plain_host_violates_no_rule(tmp_path, name):
    setup, step, _ = ON_PLAIN_HOSTS[name]
    result = play_round(Plan(0, setup, (step,)), tmp_path)
    assert result["violations"] + result["errors"] == []


@pytest.mark.acceptance
@pytest.mark.parametrize("name", ON_PLAIN_HOSTS)
def test_a_round_finds_the_harm_of_an_early_move_in_0_6_0(tmp_path, name):
    setup, step, violation = ON_PLAIN_HOSTS[name]
    result = play_round(Plan(0, setup, (step,)), tmp_path, unpack(VERSION_0_6_0, tmp_path) / "sidecar")
    assert any(message.startswith(violation) for message in result["violations"]), result


@pytest.mark.acceptance
@pytest.mark.parametrize("older_member", [0, 1], ids=["master", "backup"])
def test_a_group_with_a_hook_keeps_one_master_while_a_member_runs_the_last_release(tmp_path, older_member):
    plan = Plan(0, "hook", (Step("pause", lasts_s=1.0), Step("handover")), older_member=older_member)
    result = play_round(plan, tmp_path, older=unpack(LAST_RELEASE, tmp_path) / "sidecar")
    assert result["violations"] + result["errors"] == []


@pytest.mark.acceptance
@pytest.mark.timeout(300)
def test_a_comparison_finds_that_a_pause_costs_more_in_0_5_0(tmp_path):
    result = play_all(INTERRUPTIONS["pause"], tmp_path, unpack(VERSION_0_5_0, tmp_path) / "sidecar", compared=SOURCES)
    assert any(message.startswith("Costs more") for message in result["violations"]), result


@pytest.mark.acceptance
@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", WITH_DRAINING)
def test_no_more_requests_fail_with_draining_than_without_it(tmp_path, name):
    result = play_all(WITH_DRAINING[name][0], tmp_path, SOURCES)
    assert result["violations"] + result["errors"] == []
    assert result["failed_requests_off"] > 0, "the round was compared"


@pytest.mark.timing
@pytest.mark.timeout(300)
@pytest.mark.parametrize("name", WITH_DRAINING)
def test_a_round_finds_where_the_draining_of_0_10_0_fails(tmp_path, name):
    plan, violation = WITH_DRAINING[name]
    result = play_round(plan, tmp_path, unpack(VERSION_0_10_0, tmp_path) / "sidecar")
    assert any(message.startswith(violation) for message in result["violations"]), result
