"""Each alert fires when it should. Prometheus' promtool evaluates them over the series of three nodes."""

import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import yaml

from chart.extremes import ALERTS
from chart.helm import NAMESPACE, Helm, one_of
from lab.clusters import alarms

pytestmark = pytest.mark.needs("promtool", "helm4")

NODES = ("a", "b", "c")
PROMTOOL_S = 60


@dataclass
class Case:
    """Series that differ from those of a healthy cluster, and what fires after some minutes."""

    name: str
    alert: str
    series: dict[str, str]
    labels: dict[str, str] = field(default_factory=dict)
    minutes: int = 12


def matchers(labels: dict[str, str]) -> str:
    """Labels as PromQL writes them."""
    return ", ".join(f'{name}="{text}"' for name, text in labels.items())


def sidecar(metric: str, node: str, **labels: str) -> str:
    """The name of a series as a scrape of a sidecar stores it."""
    target = {
        "namespace": NAMESPACE,
        "pod": f"node-{node}",
        "container": "sidecar",
        "node": node,
        "instance": f"{node}:10112",
    } | labels
    return f"{metric}{{{matchers(target)}}}"


def agent(metric, **labels):
    """The same for the agent of node b."""
    return sidecar(metric, "b", container="agent", instance="b:10113", **labels)


def requests(verb, code):
    return agent("carp_agent_api_requests_total", verb=verb, code=str(code))


PROBES = {requests("get", 200): "0+12x60"}
EVERY_SIX_MINUTES = " ".join(str(minute // 6) for minute in range(61))
AGENT_FAILURES = {
    "the API server does not answer": {requests("get", 200): "12x60", requests("get", 0): "0+12x60"},
    "reports fail while probes pass": PROBES | {requests("patch", 500): "0+2x60"},
    "a list is refused while probes pass": PROBES | {requests("get", 403): "0 1x4 2x4 3x4 4x4 5x4"},
    "an agent is silent": {agent("up"): "0x60"},
    "an agent does not reach its sidecar": {agent("carp_agent_sidecar_up"): "0x60"},
    "a kube-proxy is old": {agent("carp_agent_proxy_outdated"): "1x60"},
    "a view is old": {agent("carp_agent_view_outdated"): "1x60"},
    "reports are refused": {agent("carp_agent_api_requests_total", verb="patch", code="403"): "0+2x60"},
    "a configuration is refused": {agent("carp_agent_configurations_total", result="refused"): "0 1x4 2x4 3x4 4x4 5x4"},
}
OPERATOR = f'carp_operator_leader{{namespace="{NAMESPACE}", pod="operator-1", container="operator"}}'
EGRESS_PORTS = agent("carp_agent_egress_port_usage_ratio", address="192.0.2.10")
EGRESS = {
    reason: f'carp_operator_egress{{namespace="{NAMESPACE}", pod="operator-1", name="default/web", reason="{reason}"}}'
    for reason in ("Translated", "NoPods", "NoReplies")
}
GROUP = {"group": "intranet"}
POOL = {
    state: f'carp_operator_pool_addresses{{namespace="{NAMESPACE}", pod="operator-1", pool="office", state="{state}"}}'
    for state in ("assigned", "total")
}
MEMBERS = (
    f'carp_operator_group_members{{namespace="{NAMESPACE}", pod="operator-1", container="operator", group="intranet"}}'
)
UNSERVED = (
    f'carp_operator_unserved{{namespace="{NAMESPACE}", pod="operator-1", '
    f'group="lan-1", name="default/web", reason="NoLocalPod"}}'
)
WAITING = f'carp_operator_services_waiting{{namespace="{NAMESPACE}", pod="operator-1", reason="PoolExhausted"}}'


def check(node, name="web"):
    return sidecar("carp_health_check_passing", node, **GROUP, check=name)


def lacks_list(*nodes):
    return {sidecar("carp_client_list_failing", node, **GROUP): "1x60" for node in nodes}


DEAD_PROXY = {check("c", "kube-proxy").replace("intranet", f"lan-{number}"): "0x60" for number in range(20)}
UNSHARED = {
    sidecar("carp_client_list_state", "a", **GROUP, state="Shared"): "_x60",
    sidecar("carp_client_list_state", "a", **GROUP, state="Unshared"): "1x60",
}


def healthy() -> dict[str, str]:
    """Node a is master of one group."""
    found = {OPERATOR: "1x60", MEMBERS: "3x60", POOL["total"]: "20x60", POOL["assigned"]: "10x60"}
    found |= {series.replace("office", "of one address"): "1x60" for series in POOL.values()}
    for node in NODES:
        master = node == "a"
        found |= {
            sidecar("up", node): "1x60",
            sidecar("carp_masters_seen", node, **GROUP): "1x60",
            sidecar("carp_interface_up", node, **GROUP, interface="eth0"): "1x60",
            sidecar("carp_address_held", node, **GROUP, address="192.0.2.10"): f"{int(master)}x60",
            sidecar("carp_transitions_total", node, **GROUP, reason="started"): "1x60",
            sidecar("carp_transitions_total", node, **GROUP, reason="stalled"): "0x60",
            sidecar("carp_packets_rejected_total", node, **GROUP, reason="bad-digest"): "0x60",
            sidecar("carp_address_conflicts_total", node, **GROUP): "0x60",
            sidecar("carp_client_list_state", node, **GROUP, state="Shared" if master else "Copied"): "1x60",
            sidecar("carp_client_list_failing", node, **GROUP): "0x60",
            check(node): "1x60",
        }
        for state in ("INIT", "BACKUP", "MASTER", "HANDOVER"):
            is_in = state == ("MASTER" if master else "BACKUP")
            found[sidecar("carp_state", node, **GROUP, state=state)] = f"{int(is_in)}x60"
        for bound, step in (("0.05", 10), ("0.25", 10), ("0.5", 10), ("+Inf", 10)):
            found[sidecar("carp_loop_lateness_seconds_bucket", node, le=bound)] = f"0+{step}x60"
    return found


def gone(node: str) -> dict[str, str]:
    """The sidecar of a node was there for a minute. After that Prometheus has no series of it."""
    return {name: "1 1 stale" for name in healthy() if f'pod="node-{node}"' in name}


CASES = [
    *(Case(name, "AgentFailing", series, {"node": "b"}, minutes=20) for name, series in AGENT_FAILURES.items()),
    Case("a node is dead", "MemberDown", {sidecar("up", "b"): "0x60", agent("up"): "0x60"}, {"node": "b"}, minutes=20),
    Case("a Service has no pod on a member", "Unserved", {UNSERVED: "1x60"}, {"group": "lan-1", "name": "default/web"}),
    Case("a check fails on a backup", "HealthCheckFailing", {check("b"): "1 0x60"}, {"node": "b", "check": "web"}),
    Case("kube-proxy is down", "HealthCheckFailing", DEAD_PROXY, {"node": "c", "check": "kube-proxy"}),
    Case("no backup has the list", "ClientListMissing", UNSHARED | lacks_list("b", "c"), GROUP),
    Case("a Service is pending", "ServiceWaiting", {WAITING: "_ 1x60"}, {"reason": "PoolExhausted"}),
    Case("every sidecar is gone", "NoMaster", gone("a") | gone("b") | gone("c"), GROUP),
    Case("the pod of a sidecar is gone", "MemberDown", gone("c"), GROUP),
    Case(
        "nobody is master",
        "NoMaster",
        {sidecar("carp_masters_seen", node, **GROUP): "1 1 0x60" for node in NODES},
        GROUP,
    ),
    Case(
        "two masters that do not hear each other",
        "MultipleMasters",
        {
            sidecar("carp_state", "b", **GROUP, state="MASTER"): "0 0 1x60",
            sidecar("carp_address_held", "b", **GROUP, address="192.0.2.10"): "0 0 1x60",
        },
        GROUP,
    ),
    Case(
        "two masters on the wire, one of them a foreign router",
        "MultipleMasters",
        {sidecar("carp_masters_seen", "c", **GROUP): "2x60"},
        GROUP,
    ),
    Case(
        "the master's address is gone",
        "AddressConflict",
        {sidecar("carp_address_held", "a", **GROUP, address="192.0.2.10"): "1 0x60"},
        {"node": "a", **GROUP, "address": "192.0.2.10"},
    ),
    Case(
        "a host without adverts has the address",
        "AddressConflict",
        {sidecar("carp_address_conflicts_total", "b", **GROUP): "0x9 1x60"},
        {"node": "b", **GROUP},
    ),
    Case(
        "the address was taken before the first scrape",
        "AddressConflict",
        {sidecar("carp_address_conflicts_total", "b", **GROUP): "_x9 1x60"},
        {"node": "b", **GROUP},
    ),
    Case(
        "to and fro", "Flapping", {sidecar("carp_transitions_total", "b", **GROUP, reason="requested"): "0+2x60"}, GROUP
    ),
    Case("a sidecar is silent", "MemberDown", {sidecar("up", "c"): "1 0x60"}, {"node": "c"}),
    Case(
        "an interface is gone",
        "MemberDown",
        {sidecar("carp_interface_up", "c", **GROUP, interface="eth0"): "1 0x60"},
        {"node": "c", **GROUP},
    ),
    Case(
        "a wrong key",
        "AuthenticationFailed",
        {sidecar("carp_packets_rejected_total", "b", **GROUP, reason="bad-digest"): "0+60x60"},
        {"node": "b", **GROUP},
    ),
    Case(
        "a master stalled",
        "LoopLag",
        {sidecar("carp_transitions_total", "a", **GROUP, reason="stalled"): "0x8 1x60"},
        {"node": "a"},
    ),
    Case(
        "a slow node",
        "LoopLag",
        {sidecar("carp_loop_lateness_seconds_bucket", "b", le=bound): "0x60" for bound in ("0.05", "0.25")},
        {"node": "b"},
    ),
    Case("a pool is nearly full", "PoolNearlyFull", {POOL["assigned"]: "19x60"}, {"pool": "office"}, minutes=20),
    Case("pods keep their node's address", "EgressFailing", {EGRESS["NoReplies"]: "1x60"}, {"name": "default/web"}),
    Case(
        "few egress ports are free",
        "EgressPortsNearlyFull",
        {EGRESS_PORTS: "0.7x60"},
        {"node": "b", "address": "192.0.2.10"},
    ),
    Case("the operator waits for a lease that nobody holds", "OperatorDown", {OPERATOR: "1 0x60"}),
    Case("the operator is not there", "OperatorDown", {OPERATOR: "_x60"}),
]


@pytest.fixture
def rules(tmp_path: Path) -> Path:
    """The rules as the chart renders them."""
    rendered = Helm("helm4", tmp_path).render({"prometheus": {"prometheusRule": {"enabled": True}}})
    path = tmp_path / "rules.yaml"
    path.write_text(yaml.safe_dump(one_of(rendered, "PrometheusRule")["spec"]))
    return path


def promtool(*words: str) -> str:
    done = subprocess.run(["promtool", *words], capture_output=True, text=True, timeout=PROMTOOL_S, check=False)
    return "" if done.returncode == 0 else done.stdout + done.stderr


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
    "replicas of a database": {check(node, "primary"): f"{int(node == 'a')}x60" for node in NODES},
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


def test_parked_addresses_need_no_master(rules):
    series = gone("a") | gone("b") | gone("c") | {MEMBERS.replace("members", "parked"): "_ _ 1 1"}
    assert evaluate(rules, healthy() | series, 3, {}) == ""


def test_the_cluster_tests_notice_an_alert_that_has_ended_again():
    series = f'carp_masters_seen{{namespace="{alarms.NAMESPACE}",group="web"}}'
    alarms.assert_no_alert([{series: masters} for masters in "1001"])
    with pytest.raises(AssertionError, match="KubecarpNoMaster"):
        alarms.assert_no_alert([{series: masters} for masters in "1000000001"])
