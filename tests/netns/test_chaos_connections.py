"""Rounds of ``make chaos`` with connections: they find no violation today, and do find those of 0.4.0."""

import pytest

from chaos.connections.plan import Plan, Step, make_plan
from chaos.connections.play import play_round
from lab.released import unpack

pytestmark = pytest.mark.needs("netns", "nft", "ipv6")
SEED = 272
VERSION_0_4_0 = "5f5ab707"


@pytest.mark.slow
@pytest.mark.parametrize("setup", ["gateway", "spread-cluster", pytest.param("egress", marks=pytest.mark.acceptance)])
def test_a_death_after_a_drain_resets_the_lost_connections_and_no_others(tmp_path, setup):
    plan = make_plan(SEED, 0, [setup])
    assert [step.fault for step in plan.steps] == ["drain", "death"]
    result = play_round(plan, tmp_path)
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
def test_a_round_finds_the_fault_of_0_4_0(tmp_path, setup, step, violation):
    plan = Plan(0, setup, (step,), preemption=True)
    result = play_round(plan, tmp_path, unpack(VERSION_0_4_0, tmp_path) / "sidecar")
    assert any(message.startswith(violation) for message in result["violations"]), result
