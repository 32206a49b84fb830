"""Asserts that an ordinary operation in a real cluster causes no Warning Event, no Unserved and no alert."""

import contextlib
import http.client
import json
import socket
import subprocess
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import yaml

from lab.clusters.real_cluster import CHART, NAMESPACE, READY_S
from lab.hosts.namespace import wait_until
from lab.kube.groups import GROUP

SCRAPE_S = 3
HISTORY = 300
"""For how many scrapes the first one is taken to have lasted, so that the counters of earlier tests are not new."""
ABOUT_THE_MACHINE = "KubecarpLoopLag"
"""This alert says that a node lacks processor time, which is true if several nodes share a busy machine."""


def warnings(cluster):
    """kubecarp's Warning Events by UID."""
    return {
        event["metadata"]["uid"]: f"{event['reason']} of {event['involvedObject']['name']}: {event['message']}"
        for event in cluster.api.list("v1/Event", fieldSelector="type=Warning")
        if event.get("reportingComponent", "").startswith("kubecarp.io/")
    }


@contextlib.contextmanager
def no_alarms(cluster):
    """Fails if kubecarp raises an alarm during the body. Prometheus' promtool evaluates the alerts of the chart."""
    wait_until(lambda: not _outages(cluster.api), READY_S, "all groups are served", 0.3)
    earlier = warnings(cluster)
    ended = threading.Event()
    with contextlib.closing(cluster.api.copy()) as api, ThreadPoolExecutor(1) as pool:
        observed = pool.submit(_observe, cluster, api, ended)
        try:
            yield
        finally:
            ended.set()
    outages, scrapes = observed.result()
    new = [text for uid, text in warnings(cluster).items() if uid not in earlier]
    assert not new, f"Warning Events: {new}"
    assert not outages, f"Unserved: {outages}"
    assert_no_alert(scrapes)


def _outages(api):
    return {outage["message"] for group in api.list(GROUP) for outage in group.get("status", {}).get("unserved", ())}


def _observe(cluster, api, ended):
    """Returns the outages that any group showed, and one scrape for each SCRAPE_S."""
    outages = set()
    scrapes = []
    began = time.monotonic()
    while True:
        is_last = ended.is_set()
        outages |= _outages(api)
        scrape = _scrape(cluster, api)
        due = 1 + int((time.monotonic() - began) / SCRAPE_S)
        scrapes += [scrape] * max(1, due - len(scrapes))
        if is_last:
            return outages, scrapes
        ended.wait(began + len(scrapes) * SCRAPE_S - time.monotonic())


def _scrape(cluster, api):
    """The samples of all pods by series, with the labels that the chart's monitors add."""
    samples = {}
    for pod in api.list("v1/Pod", NAMESPACE, fieldSelector="status.phase=Running"):
        node = pod["spec"]["nodeName"]
        address = "127.0.0.1" if pod["spec"].get("hostNetwork") else pod["status"].get("podIP")
        for container in pod["spec"]["containers"]:
            ports = [port["containerPort"] for port in container.get("ports", ()) if "metrics" in port["name"]]
            if not (ports and address):
                continue
            name = pod["metadata"]["name"]
            target = f'namespace="{NAMESPACE}",pod="{name}",container="{container["name"]}",node="{node}"'
            page = _metrics_page(cluster[node].host.namespace, address, ports[0])
            samples[f"up{{{target}}}"] = "1" if page else "0"
            for line in page.splitlines():
                if line.startswith("carp_"):
                    series, _, value = line.rpartition(" ")
                    metric, _, labels = series.removesuffix("}").partition("{")
                    samples[f"{metric}{{{target},{labels}}}"] = value
    return samples


def _metrics_page(namespace, address, port):
    with contextlib.closing(http.client.HTTPConnection(address, port)) as connection:
        connection.sock = namespace.socket(socket.AF_INET, socket.SOCK_STREAM)
        connection.sock.settimeout(SCRAPE_S)
        try:
            connection.sock.connect((address, port))
            connection.request("GET", "/metrics")
            return connection.getresponse().read().decode()
        except (OSError, http.client.HTTPException):
            return ""


def assert_no_alert(scrapes):
    """Alerts that the state before the operation would cause are not its fault, and are left out."""
    alerts = yaml.safe_load((CHART / "files/alerts.yaml").read_text().replace("$NAMESPACE", NAMESPACE))
    rules = [alert | {"annotations": {}} for alert in alerts if alert["alert"] != ABOUT_THE_MACHINE]
    expressions = " ".join(rule["expr"] for rule in rules)
    used = {series for scrape in scrapes for series in scrape if f"{series.partition('{')[0]}{{" in expressions}
    assert any(series.startswith("carp_masters_seen") for series in used), "no sidecar was scraped"
    inputs = []
    for series in sorted(used):
        history = [scrapes[0].get(series, "_")] * HISTORY
        values = [scrape.get(series, "stale") for scrape in scrapes]
        inputs.append({"series": series, "values": " ".join(history + values)})
    lasted = f"{len(scrapes) * SCRAPE_S}s"
    query = {
        "expr": f'max_over_time(ALERTS{{alertstate="firing"}}[{lasted}]) '
        f"unless ignoring (alertstate) ALERTS offset {lasted}",
        "eval_time": f"{(HISTORY + len(scrapes) - 1) * SCRAPE_S}s",
        "exp_samples": [],
    }
    test = {"interval": f"{SCRAPE_S}s", "input_series": inputs, "promql_expr_test": [query]}
    files = {
        "rules.yaml": {"groups": [{"name": "kubecarp", "rules": rules}]},
        "test.yaml": {"rule_files": ["rules.yaml"], "evaluation_interval": f"{SCRAPE_S}s", "tests": [test]},
    }
    with tempfile.TemporaryDirectory() as folder:
        for name, content in files.items():
            Path(folder, name).write_text(json.dumps(content))
        command = ["promtool", "test", "rules", "test.yaml"]
        result = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120, check=False)
    assert result.returncode == 0, f"alerts: {result.stdout}{result.stderr}"
