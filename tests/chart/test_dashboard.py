"""The dashboard shows what the alerts report, for clusters and for pairs of hosts.

A real Prometheus scrapes real sidecars. Its promtool evaluates the states that the tests of the alerts describe.
"""

import json
import sys
import time
import urllib.parse
import urllib.request

import pytest

from chart import alert_cases as cluster
from chart import host_alert_cases as hosts
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import STEADY, Sidecar, group, wait_single_master
from lab.sampling import in_ci
from tools.dashboard import dashboard

PANELS = {panel["title"]: panel for panel in json.loads(dashboard())["panels"]}
NO_MASTER = "Groups without a master"
SPLIT = "Groups with several masters"
UNSERVED = "Groups that cannot serve"
FAULTS = (NO_MASTER, SPLIT, UNSERVED)
PANEL_OF_ALERT = {
    "NoMaster": NO_MASTER,
    "MultipleMasters": SPLIT,
    "SeveralMasters": SPLIT,
    "Unserved": UNSERVED,
    "HealthCheckFailingEverywhere": UNSERVED,
    "MasterWithoutAddress": UNSERVED,
}
CLUSTER_METRICS = """\
carp_agent_detour_share{address="10.77.0.200",member="a"} 0.5
carp_agent_egress_port_usage_ratio{address="10.77.0.200"} 0.1
carp_operator_group_members{group="web"} 2
carp_operator_leader 1
carp_operator_pool_addresses{pool="lan",state="assigned"} 1
carp_operator_pool_addresses{pool="lan",state="total"} 4
carp_operator_refused_writes{kind="CarpNode"} 1
carp_operator_services_waiting{reason="NoPool"} 1
"""
"""The metrics that only a cluster has."""
FAILING_CHECK = {"name": "web", "tcp_socket": {"port": 1}, "demotion": 1}
SCRAPES_S = 40


def query_of(title, groups=".*"):
    query = PANELS[title]["targets"][0]["expr"]
    return query.replace("$group", groups).replace("$__rate_interval", "1m").replace("$__range", "5m")


def colours(title, values):
    """The colours that Grafana gives to these values. Those of a graph only tell its lines apart."""
    panel = PANELS[title]
    if panel["type"] == "timeseries":
        return set()
    by_default = {"steps": [{"color": "green"}, {"color": "red", "value": 80}]}
    base, *steps = panel["fieldConfig"]["defaults"].get("thresholds", by_default)["steps"]
    if not values and panel["type"] == "stat":
        return {base["color"]}
    return {next((step for step in reversed(steps) if value >= step["value"]), base)["color"] for value in values}


class Prometheus:
    """A Prometheus on the client. ``targets`` has the labels of each address to scrape."""

    def __init__(self, lab, folder, targets):
        self._namespace = lab.client.namespace
        static = [{"targets": [address], "labels": labels} for address, labels in targets.items()]
        job = {"job_name": "kubecarp", "static_configs": static}
        settings = {"global": {"scrape_interval": "1s"}, "scrape_configs": [job]}
        (folder / "prometheus.yml").write_text(json.dumps(settings))
        files = [f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/data"]
        self._namespace.start(["prometheus", *files, "--web.listen-address=127.0.0.1:9090"], folder / "log")
        wait_until(lambda: "Server is ready" in (folder / "log").read_text(), SCRAPES_S, "Prometheus is ready")

    def values(self, title, ahead_s=0):
        arguments = urllib.parse.urlencode({"query": query_of(title), "time": time.time() + ahead_s})
        url = f"http://127.0.0.1:9090/api/v1/query?{arguments}"
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        answer = json.loads(self._namespace.call(lambda: opener.open(url, timeout=SCRAPES_S).read()))
        return [float(series["value"][1]) for series in answer["data"]["result"]]

    def wait_dashboard(self, numbers, red, ahead_s=0):
        """Wait until the panels show these numbers, and exactly these are red. None may be green."""

        def is_shown():
            shown = {title: self.values(title, ahead_s) for title in PANELS}
            assert not [title for title in PANELS if "green" in colours(title, shown[title])]
            are_red = {title for title in PANELS if "red" in colours(title, shown[title])}
            return are_red == red and shown.items() >= numbers.items()

        wait_until(is_shown, SCRAPES_S, f"the dashboard shows {numbers}, and {red} in red", 0.5)


def serve_cluster_metrics(lab, folder):
    """Start a stand-in for the operator, and return its target."""
    (folder / "metrics.txt").write_text(CLUSTER_METRICS)
    server = [sys.executable, "-m", "http.server", "--bind=127.0.0.1", f"--directory={folder}"]
    lab.client.namespace.start(server, folder / "web.log")
    return {"127.0.0.1:8000": {"__metrics_path__": "/metrics.txt", "namespace": "carp", "pod": "operator"}}


def start_sidecar(lab, name, **settings):
    return Sidecar(lab, lab[name], [group(**settings)], metrics_address="0.0.0.0:10112").start()


def target(lab, name):
    return f"{lab[name].address()}:10112"


@pytest.mark.needs("netns", "prometheus")
def test_every_dashboard_query_returns_data(lab, tmp_path):
    targets = {target(lab, name): {} for name in "abc"} | {"127.0.0.1:10113": {}}
    prometheus = Prometheus(lab, tmp_path, targets | serve_cluster_metrics(lab, tmp_path))
    # An agent without a sidecar and without an API server has the other metrics that the dashboard shows.
    paths = [f"--{option}={tmp_path}/{option}" for option in ("config", "control-socket", "token-file", "ca-file")]
    for name in ("token-file", "ca-file"):
        (tmp_path / name).write_text("unused")
    agent = [sys.executable, "-m", "carp_agent", "run", "--node=a", "--server=https://127.0.0.1:6443", *paths]
    lab.client.namespace.start(agent, tmp_path / "agent.log")
    settings = {"health_checks": [FAILING_CHECK], "hook": ["false"], "drain_for": "1m"}
    first, *others = (start_sidecar(lab, name, advskew=rank * 50, **settings) for rank, name in enumerate("abc"))
    wait_until(lambda: prometheus.values("Hosts that report") == [3], SCRAPES_S, "Prometheus knows all members", 0.2)
    wait_single_master([first, *others])
    lab.kill(first.host)
    wait_single_master(others)
    lab.reboot(first.host)
    first.write_key("00" * 32)  # so that packets are rejected
    first.start()
    for title in PANELS:
        wait_until(lambda title=title: prometheus.values(title), SCRAPES_S, f"an answer to: {title}", 0.2)


@pytest.mark.needs("netns", "prometheus")
@pytest.mark.parametrize("setup", in_ci(["cluster", "pairs"], "cluster"))
def test_all_panels_when_healthy_in_a_split_brain_and_with_no_sidecar_left(lab, tmp_path, setup):
    sidecars = [start_sidecar(lab, name, advskew=rank * 50, **STEADY) for rank, name in enumerate("ab")]
    if setup == "cluster":
        targets = {target(lab, name): {"namespace": "carp", "pod": name, "node": name} for name in "ab"}
        targets |= serve_cluster_metrics(lab, tmp_path)
        groups = 1
    else:
        sidecars.append(start_sidecar(lab, "c", vhid=2, addresses=["10.77.0.101"], **STEADY))
        targets = {target(lab, name): {"pair": "db" if name == "c" else "router"} for name in "abc"}
        groups = 2
    prometheus = Prometheus(lab, tmp_path, targets)
    healthy = {"Groups": [groups], "Hosts that report": [len(sidecars)]} | {title: [0] for title in FAULTS}
    prometheus.wait_dashboard(healthy, red=set())

    lab.observe(lab.client)
    lab.part(lab["a"])
    prometheus.wait_dashboard(healthy | {SPLIT: [1]}, red={SPLIT})

    for sidecar in sidecars:
        sidecar.stop()
    # In a cluster, a new group has two minutes until its first scrape.
    ahead_s = 120 if setup == "cluster" else 0
    prometheus.wait_dashboard({NO_MASTER: [groups], "Hosts that report": [0]}, red={NO_MASTER}, ahead_s=ahead_s)


def test_a_number_is_never_the_last_one_before_an_outage():
    assert all(panel["targets"][0].get("instant") for panel in PANELS.values() if panel["type"] == "stat")


def assert_queries(folder, series, queries):
    inputs = [{"series": name, "values": values} for name, values in series.items()]
    file = folder / "test.json"
    file.write_text(json.dumps({"tests": [{"interval": "1m", "input_series": inputs, "promql_expr_test": queries}]}))
    assert cluster.promtool("test", "rules", str(file)) == ""


HOST_METRICS = {
    'carp_state{state="MASTER", group="web", TARGET}': "1x20",
    'carp_health_check_passing{group="web", check="web", TARGET}': "0x20",
    'carp_hook_failed{group="web", TARGET}': "1x20",
    'carp_draining_connections{group="web", TARGET}': "3x20",
    'carp_transitions_total{group="web", TARGET}': "1x20",
    'carp_last_advert_age_seconds{group="web", TARGET}': "1x20",
    'carp_loop_lateness_seconds_bucket{le="1", TARGET}': "0+1x20",
    'carp_loop_lateness_seconds_bucket{le="+Inf", TARGET}': "0+1x20",
    "carp_build_info{TARGET}": "1x20",
    "process_resident_memory_bytes{TARGET}": "1x20",
    'carp_agent_configurations_total{result="failed", TARGET}': "0+1x20",
    'carp_agent_reports_total{result="failed", TARGET}': "0+1x20",
    'carp_agent_egress_port_usage_ratio{address="10.77.0.200", TARGET}': "1x20",
}


@pytest.mark.needs("promtool")
@pytest.mark.parametrize(
    "labels, name",
    [
        ('instance="10.77.0.1:10112", namespace="carp", pod="agent-x", node="node-1"', "node-1"),
        ('instance="router-1:10112"', "router-1"),
        ('instance="router-1"', "router-1"),
        ('instance="10.77.0.1:10112", node="router-1"', "router-1"),
        ('instance="[fd77::1]:10112"', "[fd77::1]"),
    ],
)
def test_the_panels_call_a_host_by_its_name(tmp_path, labels, name):
    legends = {title: panel["targets"][0]["legendFormat"] for title, panel in PANELS.items()}
    assert not [title for title, legend in legends.items() if "instance" in legend]
    queries = [
        {
            "expr": f"count by (host) ({query_of(title).replace('[1m]', '[5m]')})",
            "eval_time": "12m",
            "exp_samples": [{"labels": f'{{host="{name}"}}', "value": 1}],
        }
        for title, legend in legends.items()
        if "{{host}}" in legend
    ]
    assert queries
    assert_queries(tmp_path, {one.replace("TARGET", labels): values for one, values in HOST_METRICS.items()}, queries)


@pytest.fixture
def assert_faults(tmp_path):
    """Asserts what the panels of faults show after twelve minutes of these series. None means no data."""

    def run(series, numbers, groups=".*"):
        queries = [
            {
                "expr": query_of(title, groups),
                "eval_time": "12m",
                "exp_samples": [] if number is None else [{"labels": "{}", "value": number}],
            }
            for title, number in (dict.fromkeys(FAULTS, 0) | numbers).items()
        ]
        assert_queries(tmp_path, series, queries)

    return run


def numbers_for(alerts):
    return {PANEL_OF_ALERT[alert]: 1 for alert in alerts if alert in PANEL_OF_ALERT}


@pytest.mark.needs("promtool")
@pytest.mark.parametrize("case", cluster.CASES, ids=lambda case: case.name)
def test_the_panels_agree_with_the_alerts_of_a_cluster(assert_faults, case):
    alert = "MasterWithoutAddress" if case.name == "the master's address is gone" else case.alert
    assert_faults(cluster.healthy() | case.series, numbers_for([alert]))


@pytest.mark.needs("promtool")
@pytest.mark.parametrize("name", hosts.CASES)
def test_the_panels_agree_with_the_alerts_of_hosts(assert_faults, name):
    series, alerts = hosts.CASES[name]
    pairs = hosts.in_pair("db", hosts.HEALTHY | series) | hosts.in_pair("lb", hosts.HEALTHY)
    assert_faults(pairs | cluster.healthy(), numbers_for(alerts))


def with_values(series, words, values):
    return series | {name: values for name in series if words in name}


PARKED = {cluster.MEMBERS.replace("members", "parked"): "1x60"}
NO_SIDECARS = cluster.gone("a") | cluster.gone("b") | cluster.gone("c")
NEVER_SEEN = {hosts.of("up", host, group=""): "0x60" for host in "abc"}
DEAD_HOSTS = dict.fromkeys(hosts.HEALTHY, "1 1 stale") | NEVER_SEEN
OTHER_GROUP = {
    name.replace('instance="', 'instance="x').replace("web", "db"): one for name, one in hosts.HEALTHY.items()
}
UNKNOWN = dict.fromkeys(FAULTS)
STATES = {
    "a new cluster has no group": ({cluster.OPERATOR: "1x60"}, {"Groups": 0}),
    "a new group is not scraped yet": ({cluster.OPERATOR: "1x60", cluster.MEMBERS: "_x11 3x9"}, {"Groups": 1}),
    "a BSD is master of the nodes": (with_values(cluster.healthy(), "MASTER", "0x60"), {}),
    "the addresses are parked": (with_values(cluster.healthy(), "masters_seen", "0x60") | PARKED, {}),
    "a group of hosts was removed": (with_values(hosts.HEALTHY, "web", "1 stale") | OTHER_GROUP, {}),
    "only the primary passes": (hosts.HEALTHY | hosts.standby("b"), {"Failing health checks": None}),
    "the operator died with the sidecars": (
        NO_SIDECARS | dict.fromkeys([cluster.OPERATOR, cluster.MEMBERS], "1 1 stale"),
        UNKNOWN | {NO_MASTER: 1},
    ),
    "one of two pairs is dead": (hosts.in_pair("db", DEAD_HOSTS) | hosts.in_pair("lb", hosts.HEALTHY), {NO_MASTER: 1}),
    "a pair never answered": (hosts.in_pair("db", NEVER_SEEN) | hosts.in_pair("lb", hosts.HEALTHY), {NO_MASTER: 1}),
    "dead hosts lack the label pair": (DEAD_HOSTS | OTHER_GROUP, {NO_MASTER: 1}),
    "nothing is scraped": ({}, UNKNOWN),
}


@pytest.mark.needs("promtool")
@pytest.mark.parametrize("name", STATES)
def test_the_panels_in_a_special_state(assert_faults, name):
    assert_faults(*STATES[name])


@pytest.mark.needs("promtool")
@pytest.mark.parametrize("groups, faults", [("intranet", 1), ("(web|intranet)", 1), ("web", 0)])
def test_only_the_selected_groups_count(assert_faults, groups, faults):
    assert_faults(cluster.healthy() | NO_SIDECARS | hosts.HEALTHY, {NO_MASTER: faults}, groups)


@pytest.mark.needs("promtool")
def test_a_dead_backup_of_another_group_does_not_count(assert_faults):
    other = hosts.in_pair("db", OTHER_GROUP | {hosts.of("up", "xb", group=""): "0x60"})
    assert_faults(hosts.in_pair("lb", hosts.HEALTHY) | other, {}, "web")
