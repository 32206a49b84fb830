"""Each alert for plain hosts fires for its fault, and none in a sound setup. Prometheus' promtool evaluates them."""

import json
import re
import socket
import subprocess
import urllib.request

import pytest
import yaml

from chart.host_alert_cases import ALL_BACKUPS, CASES, EVERYWHERE, HEALTHY, LIST_FAILS, in_pair, of
from lab.documentation import ROOT
from lab.hosts.sidecar import VIP4, Sidecar, group, start_cluster, wait_master

pytestmark = pytest.mark.needs("promtool")

RULES = ROOT / "examples/prometheus/kubecarp.yml"


@pytest.fixture
def assert_firing(tmp_path):
    """Asserts that exactly these alerts fire after twelve minutes of these series."""

    def run(series, alerts):
        query = {
            "expr": 'group by (alertname) (ALERTS{alertstate="firing"})',
            "eval_time": "12m",
            "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in alerts],
        }
        inputs = [{"series": name, "values": values} for name, values in series.items()]
        test = {"interval": "1m", "input_series": inputs, "promql_expr_test": [query]}
        file = tmp_path / "test.json"
        file.write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": "15s", "tests": [test]}))
        command = ["promtool", "test", "rules", str(file)]
        result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
        assert result.returncode == 0, result.stdout + result.stderr

    return run


@pytest.mark.parametrize("name", CASES)
def test_the_alerts_of_a_state(assert_firing, name):
    series, alerts = CASES[name]
    assert_firing(HEALTHY | series, alerts)


@pytest.mark.parametrize("name", CASES)
@pytest.mark.acceptance
def test_a_sound_pair_with_the_same_group_name_changes_no_alert(assert_firing, name):
    series, alerts = CASES[name]
    assert_firing(in_pair("db", HEALTHY | series) | in_pair("lb", HEALTHY), alerts)


def test_the_backups_of_a_firewall_need_no_list_from_the_master_of_another_pair(assert_firing):
    unshared = {of("carp_client_list_state", "a", state="Shared"): "_x60"}
    assert_firing(in_pair("db", HEALTHY | ALL_BACKUPS | LIST_FAILS) | in_pair("lb", HEALTHY | unshared), set())


def test_every_alert_has_a_case():
    (rules,) = yaml.safe_load(RULES.read_text())["groups"]
    assert {rule["alert"] for rule in rules["rules"]} == {alert for _, alerts in CASES.values() for alert in alerts}


def scrape(*sidecars):
    """The metrics of real sidecars, as series that stay as they are."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    series = {}
    for sidecar in sidecars:
        page = sidecar.host.namespace.call(lambda: opener.open("http://127.0.0.1:10112/metrics", timeout=10).read())
        for name, labels, value in re.findall(r"^(carp_\w+)(?:\{(.*)\})? (\S+)$", page.decode(), re.MULTILINE):
            series[f'{name}{{job="kubecarp",instance="{sidecar.host.name}",{labels}}}'] = f"{float(value):f}x60"
    return series


def wait_list(sidecar, state, reason=""):
    def has_state(status):
        return status["client_list"]["state"] == state and reason in status["client_list"]["reason"]

    sidecar.wait_for(has_state, f"has the list in the state {state}")


@pytest.mark.needs("netns")
def test_a_real_server_fails_on_the_backup_and_then_everywhere(lab, assert_firing):
    servers = [lab[name].namespace.call(lambda: socket.create_server(("127.0.0.1", 80), backlog=999)) for name in "ab"]
    a, b = start_cluster(lab, health_checks=[{"name": "web", "tcp_socket": {"port": 80}, "period": "500ms"}])
    b.wait_for(lambda status: status["fitness"] == "able", "passes its check")
    wait_list(a, "Shared")
    assert_firing(scrape(a, b), set())
    for sidecar, alerts in ((b, {"HealthCheckFailing"}), (a, EVERYWHERE)):
        servers.pop().close()
        sidecar.wait_for(lambda status: status["fitness"] == "failing", "fails its check")
        assert_firing(scrape(a, b), alerts)


@pytest.mark.needs("netns", "nft")
@pytest.mark.parametrize("settings, alerts", [({}, {"ClientListMissing"}), ({"reset_after": "Never"}, set())])
def test_a_real_firewall_blocks_the_client_list(lab, assert_firing, settings, alerts):
    wall = "table inet wall { chain input { type filter hook input priority 0; tcp dport 9112 reject; }; }"
    lab["a"].namespace.run("nft", wall)
    a, b = start_cluster(lab, **settings)
    wait_list(b, "Missing" if alerts else "Off", "TCP port 9112" if alerts else "")
    assert_firing(scrape(a, b), alerts)


@pytest.mark.needs("netns")
def test_real_hosts_without_addresses_of_their_own_fire_no_alert(lab, assert_firing):
    for name in "ab":
        lab[name].namespace.run("ip", "-4", "address", "flush", "dev", "eth0")
    settings = {"interface": "eth0", "addresses": [f"{VIP4}/24"]}
    a = Sidecar(lab, lab["a"], [group(**settings)]).start()
    a.wait_state("MASTER")
    b = Sidecar(lab, lab["b"], [group(advskew=50, **settings)]).start()
    wait_master(a, b)
    wait_list(b, "Missing", "no address")
    assert_firing(scrape(a, b), set())
