"""The agent reports the detour's status file, unless the detour has stopped writing it."""

import json
import time

from carp_agent.endpoints import Stats, handle_request
from carp_agent.kube.kubeapi import ApiHealth
from carp_agent.report.detour_status import DetourStatus
from carp_common.documents.schema import read, write
from carp_common.objects.detour_report import DetourReport

STATUS = {"active": True, "avoidedHosts": [{"name": "b", "state": "Silent", "since": "1970-01-01T00:01:00.500Z"}]}


def test_a_status_counts_until_it_is_no_longer_written(tmp_path):
    reported, now = [], time.monotonic()
    follower = DetourStatus(str(tmp_path), reported.append)
    follower.poll(now)
    (tmp_path / "status.json").write_text(json.dumps(STATUS))
    follower.poll(now + 1)
    follower.poll(now + 2)
    assert list(map(write, reported)) == [STATUS]
    (tmp_path / "status.json").write_text("[1")
    follower.poll(now + 20)
    assert "does not run" in reported[1].reason
    assert not reported[1].avoided_hosts


def test_the_report_of_the_detour_says_whether_cluster_ips_are_covered(tmp_path):
    reported = []
    (tmp_path / "status.json").write_text(json.dumps(STATUS))
    for cluster_ips in (True, False):
        DetourStatus(str(tmp_path), reported.append, cluster_ips=cluster_ips).poll(time.monotonic())
    assert [status.cluster_ips for status in reported] == [True, False]


def test_the_metrics_name_the_host_and_the_time():
    stats = Stats(ApiHealth(None))
    assert "detour" not in handle_request("/metrics", stats, 0)[1]
    stats.detour = read(DetourReport, STATUS)
    lines = handle_request("/metrics", stats, 0)[1].splitlines()
    assert 'carp_agent_detour_avoided_since_seconds{host="b",state="Silent"} 60.5' in lines
    assert "carp_agent_detour_active 1.0" in lines


def test_the_metrics_have_the_share_of_each_node():
    stats = Stats(ApiHealth(None))
    nodes = [{"name": "a", "slots": 384}, {"name": "b", "slots": 128}, {"name": "c", "slots": 0, "reason": "Avoided"}]
    stats.detour = read(DetourReport, {"active": True, "spread": [{"addresses": ["192.0.2.1"], "nodes": nodes}]})
    lines = [
        line
        for line in handle_request("/metrics", stats, 0)[1].splitlines()
        if line.startswith("carp_agent_detour_share")
    ]
    shares = {"a": 0.75, "b": 0.25, "c": 0.0}
    assert lines == [
        f'carp_agent_detour_share{{address="192.0.2.1",member="{name}"}} {share}' for name, share in shares.items()
    ]


def test_the_report_of_the_detour_is_cut_to_what_the_api_server_accepts(tmp_path):
    reported = []
    (tmp_path / "status.json").write_text(json.dumps({"active": False, "handoverWarnings": ["x" * 2000] * 9}))
    DetourStatus(str(tmp_path), reported.append).poll(time.monotonic())
    assert list(map(write, reported)) == [{"active": False, "handoverWarnings": ["x" * 1024] * 8}]
