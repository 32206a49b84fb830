"""Each alert fires when it should. Prometheus' promtool evaluates them over the series of three nodes."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from chart.alert_cases import (
    CASES,
    EGRESS,
    EGRESS_PORTS,
    GROUP,
    MEMBERS,
    NODES,
    OPERATOR,
    PROBES,
    UNSERVED,
    UNSHARED,
    WAITING,
    Case,
    agent,
    check,
    gone,
    healthy,
    lacks_list,
    matchers,
    promtool,
    requests,
    sidecar,
    standby,
)
from chart.extremes import ALERTS
from chart.helm import NAMESPACE, Helm, one_of
from lab.clusters import alarms

pytestmark = pytest.mark.needs("promtool", "helm4")


EVERY_SIX_MINUTES = " ".join(str(minute // 6) for minute in range(61))


@pytest.fixture
def rules(tmp_path: Path) -> Path:
    """The rules as the chart renders them."""
    rendered = Helm("helm4", tmp_path).render({"prometheus": {"prometheusRule": {"enabled": True}}})
    path = tmp_path / "rules.yaml"
    path.write_text(yaml.safe_dump(one_of(rendered, "PrometheusRule")["spec"]))
    return path


def evaluate(rules: Path, series: dict[str, str], minutes: int, firing: dict[str, list[dict[str, str]]]) -> str:
    """What promtool has against the claim that exactly these alerts fire then; empty if it is so."""
    tests: dict[str, Any] = {
        "rule_files": [str(rules)],
        "evaluation_interval": "15s",
        "tests": [
            {
                "interval": "1m",
                "input_series": [{"series": name, "values": values} for name, values in series.items()],
                "promql_expr_test": [
                    {
                        "expr": f'count by (alertname) (ALERTS{{alertname="Kubecarp{name}", alertstate="firing"}}) > 0',
                        "eval_time": f"{minutes}m",
                        "exp_samples": [{"labels": f'{{alertname="Kubecarp{name}"}}', "value": len(firing[name])}]
                        if name in firing
                        else [],
                    }
                    for name in (alert[0].upper() + alert[1:] for alert in ALERTS)
                ]
                + [
                    {
                        "expr": f"count(ALERTS{{{matchers(labels)}}})",
                        "eval_time": f"{minutes}m",
                        "exp_samples": [{"labels": "{}", "value": 1}],
                    }
                    for name, every in firing.items()
                    for labels in every
                ],
            }
        ],
    }
    path = rules.with_name("test.yaml")
    path.write_text(yaml.safe_dump(tests))
    return promtool("test", "rules", str(path))


def test_prometheus_reads_the_rules(rules: Path) -> None:
    assert promtool("check", "rules", str(rules)) == ""


def test_a_healthy_cluster_fires_no_alert(rules: Path) -> None:
    assert evaluate(rules, healthy(), 30, {}) == ""


@pytest.mark.parametrize("case", [pytest.param(case, id=case.name.replace(" ", "-")) for case in CASES])
def test_each_alert_fires_for_its_fault(rules: Path, case: Case) -> None:
    labels = {"alertname": f"Kubecarp{case.alert}", "alertstate": "firing"} | case.labels
    assert evaluate(rules, healthy() | case.series, case.minutes, {case.alert: [labels]}) == ""


def test_every_alert_has_a_case():
    assert {case.alert.lower() for case in CASES} == {alert.lower() for alert in ALERTS}


def test_a_check_that_fails_everywhere_fires_for_each_node(rules):
    series = {check(node): "1 0x60" for node in NODES}
    firing = [{"alertname": "KubecarpHealthCheckFailing", "alertstate": "firing", "node": node} for node in NODES]
    assert evaluate(rules, healthy() | series, 12, {"HealthCheckFailing": firing}) == ""


def test_the_own_checks_of_two_groups_fire_for_each_group(rules):
    groups = ("intranet", "mail")
    series = {check("b").replace("intranet", name): "0x60" for name in groups}
    firing = [{"alertname": "KubecarpHealthCheckFailing", "alertstate": "firing", "group": name} for name in groups]
    assert evaluate(rules, healthy() | series, 12, {"HealthCheckFailing": firing}) == ""


FOREIGN_MASTER = {
    sidecar("carp_state", "a", **GROUP, state="MASTER"): "0x60",
    sidecar("carp_state", "a", **GROUP, state="BACKUP"): "1x60",
    sidecar("carp_client_list_state", "a", **GROUP, state="Shared"): "_x60",
}
SOUND = {
    "backups without a local pod": {check(node, "endpoint"): f"{int(node == 'a')}x60" for node in NODES},
    "replicas of a database": {check("a", "role"): "1x60"} | standby("b") | standby("c"),
    "a server restarts": {check("b"): "1x9 0x2"},
    "one of two backups has the list": lacks_list("c"),
    "a VLAN without node addresses": UNSHARED,
    "a firewall is master": FOREIGN_MASTER | lacks_list(*NODES),
    "a backup is being restored": {WAITING.replace("PoolExhausted", "Restoring"): "_x10 1x2"},
}


@pytest.mark.parametrize("name", SOUND)
def test_a_sound_setup_fires_no_alert(rules, name):
    assert evaluate(rules, healthy() | SOUND[name], 12, {}) == ""


def test_when_every_node_is_gone_the_group_has_no_master(rules: Path) -> None:
    series = gone("a") | gone("b") | gone("c") | {OPERATOR: "1 1 stale", MEMBERS: "3 3 stale"}
    firing = {name: [{"alertname": f"Kubecarp{name}", "alertstate": "firing"}] for name in ("NoMaster", "OperatorDown")}
    assert evaluate(rules, healthy() | series, 12, firing) == ""


def test_a_new_or_deleted_group_fires_no_alert(rules: Path) -> None:
    """The operator knows a group before the first scrape of a sidecar shows it, and maybe for a scrape longer."""
    new = MEMBERS.replace("intranet", "new")
    deleted = MEMBERS.replace("intranet", "deleted")
    for minutes in (10, 11, 12):
        assert (
            evaluate(rules, healthy() | {new: f"_x{minutes - 1} 3 3", deleted: f"3x{minutes - 1} stale"}, minutes, {})
            == ""
        )


def test_a_pod_that_needs_a_minute_to_start_fires_no_alert(rules: Path) -> None:
    for minutes in (11, 12):
        assert evaluate(rules, healthy() | {UNSERVED: "_x10 1 1 stale"}, minutes, {}) == ""


@pytest.mark.parametrize("reason", ["Translated", "NoPods"])
def test_egress_that_works_or_has_no_pods_fires_no_alert(rules: Path, reason: str) -> None:
    assert evaluate(rules, healthy() | {EGRESS[reason]: "1x60"}, 12, {}) == ""


def test_a_burst_of_egress_connections_fires_no_alert(rules: Path) -> None:
    assert evaluate(rules, healthy() | {EGRESS_PORTS: "0.6x9 0.8x2"}, 12, {}) == ""


def test_an_old_address_conflict_fires_no_alert(rules: Path) -> None:
    assert (
        evaluate(rules, healthy() | {sidecar("carp_address_conflicts_total", "b", **GROUP): "0x9 1x60"}, 25, {}) == ""
    )


def test_an_address_conflict_is_not_new_after_prometheus_was_down(rules: Path) -> None:
    assert (
        evaluate(rules, healthy() | {sidecar("carp_address_conflicts_total", "b", **GROUP): "1x12 _x18 1x20"}, 36, {})
        == ""
    )


def test_alerts_ignore_other_namespaces(rules: Path) -> None:
    elsewhere = {name.replace(NAMESPACE, "other"): "0x60" for name in healthy() if "masters_seen" in name}
    assert evaluate(rules, healthy() | elsewhere, 30, {}) == ""


def test_a_handover_between_two_scrapes_fires_no_alert(rules: Path) -> None:
    series = {
        sidecar("carp_state", "a", **GROUP, state="MASTER"): "1x10 1 0x60",
        sidecar("carp_state", "b", **GROUP, state="MASTER"): "0x10 1x60",
        sidecar("carp_address_held", "b", **GROUP, address="192.0.2.10"): "0x10 1x60",
        sidecar("carp_transitions_total", "b", **GROUP, reason="master-bowed-out"): "0x10 1x60",
    }
    for minutes in (10, 11, 12):
        assert evaluate(rules, healthy() | series, minutes, {}) == ""


def test_a_restart_of_the_api_server_fires_no_alert(rules):
    counts = {"0": "0 0 20 40x60", "200": "0+1x60"}
    series = {agent("carp_agent_api_requests_total", verb="get", code=code): values for code, values in counts.items()}
    assert evaluate(rules, healthy() | series, 18, {}) == ""


@pytest.mark.parametrize("verb, code", [("get", 0), ("get", 429), ("get", 503), ("patch", 409), ("watch", 410)])
def test_an_occasional_failed_request_fires_no_alert(rules, verb, code):
    series = {requests(verb, 200): EVERY_SIX_MINUTES, requests(verb, code): EVERY_SIX_MINUTES} | PROBES
    assert evaluate(rules, healthy() | series, 30, {}) == ""


def test_a_busy_api_server_fires_no_alert(rules):
    assert evaluate(rules, healthy() | {requests("get", 429): "0+12x60"}, 30, {}) == ""


@pytest.mark.parametrize("state", ["parked", "probing"])
def test_a_group_that_is_parked_or_only_probes_needs_no_master(rules, state):
    series = gone("a") | gone("b") | gone("c") | {MEMBERS.replace("members", state): "_ _ 1 1"}
    assert evaluate(rules, healthy() | series, 3, {}) == ""


def test_the_cluster_tests_notice_an_alert_that_has_ended_again():
    series = f'carp_masters_seen{{namespace="{alarms.NAMESPACE}",group="web"}}'
    alarms.assert_no_alert([{series: masters} for masters in "1001"])
    with pytest.raises(AssertionError, match="KubecarpNoMaster"):
        alarms.assert_no_alert([{series: masters} for masters in "1000000001"])
