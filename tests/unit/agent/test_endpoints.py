"""The agent's HTTP endpoints, which do not depend on the API server."""

import json
import socket
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from carp_agent import __version__
from carp_agent.endpoints import Endpoints, Stats, handle_request
from carp_agent.errors import UsageError
from carp_agent.kube.kubeapi import ApiHealth
from carp_common.documents.schema import read
from carp_common.objects.detour_report import DetourReport
from carp_common.runtime.logs import Log
from unit.agent.tls_server import DEADLINE_S, wait_for


@pytest.fixture
def log(tmp_path: Path) -> Iterator[Log]:
    with (tmp_path / "log").open("a") as file:
        made = Log(fd=file.fileno())
        yield made
        made.flush()


@pytest.fixture
def stats(log: Log) -> Stats:
    return Stats(ApiHealth(log))


def ask(bound: tuple[str, int], request: bytes) -> tuple[str, str]:
    """Status line and body."""
    with socket.create_connection(bound, DEADLINE_S) as client:
        client.sendall(request)
        data = b""
        while more := client.recv(65_536):
            data += more
    head, _, body = data.decode().partition("\r\n\r\n")
    return head.split("\r\n")[0], body


def test_healthz_depends_only_on_the_loop(stats: Stats) -> None:
    assert handle_request("/healthz", stats, stats.beat + 59) == (200, "ok\n")
    status, text = handle_request("/healthz", stats, stats.beat + 61)
    assert (status, text) == (503, "the main loop has been stuck for 61 s\n")


def test_readyz_depends_on_the_sidecar(stats: Stats) -> None:
    assert handle_request("/readyz", stats, 0.0)[0] == 503
    stats.connected = True
    assert handle_request("/readyz", stats, 0.0) == (200, "ok\n")


def test_the_metrics_count_requests_and_reports(stats: Stats) -> None:
    assert "api_last_answer" not in handle_request("/metrics", stats, 0.0)[1]
    stats.contact.note("get", 200)
    stats.contact.note("get", 404)
    stats.contact.note("watch", 0, "no connection")
    stats.connected = True
    stats.reports["ok"] = 7
    assert stats.contact.last is not None
    _, text = handle_request("/metrics", stats, stats.contact.last + 1.5)
    lines = text.splitlines()
    assert 'carp_agent_api_requests_total{code="200",verb="get"} 1.0' in lines
    assert 'carp_agent_api_requests_total{code="0",verb="watch"} 1.0' in lines
    assert "carp_agent_sidecar_up 1.0" in lines
    assert "carp_agent_api_last_answer_seconds 1.5" in lines
    assert 'carp_agent_reports_total{result="ok"} 7.0' in lines


def test_the_endpoints_are_served_over_http(stats: Stats, log: Log) -> None:
    server = Endpoints("127.0.0.1:0", stats, log)
    threading.Thread(target=server.run, daemon=True).start()
    bound = wait_for(lambda: server.bound)
    assert bound
    assert ask(bound, b"GET /healthz?x=1 HTTP/1.1\r\nHost: x\r\n\r\n") == ("HTTP/1.1 200 OK", "ok\n")
    assert ask(bound, b"HEAD /healthz HTTP/1.1\r\n\r\n") == ("HTTP/1.1 200 OK", "")
    assert ask(bound, b"GET /x HTTP/1.1\r\n\r\n")[0] == "HTTP/1.1 404 Not Found"
    assert ask(bound, b"GET /readyz HTTP/1.1\r\n\r\n")[0] == "HTTP/1.1 503 Service Unavailable"


def test_an_address_that_is_taken_is_tried_again(stats: Stats, log: Log, tmp_path: Path) -> None:
    taken = socket.create_server(("127.0.0.1", 0))
    server = Endpoints(f"127.0.0.1:{taken.getsockname()[1]}", stats, log)
    threading.Thread(target=server.run, kwargs={"retry_s": 0.02}, daemon=True).start()
    wait_for((tmp_path / "log").read_text)
    time.sleep(0.1)
    taken.close()
    wait_for(lambda: server.bound)
    lines: list[Any] = [json.loads(line) for line in (tmp_path / "log").read_text().splitlines()]
    assert len(lines) == 1
    assert "cannot listen on 127.0.0.1" in lines[0]["msg"]


@pytest.mark.parametrize("address", ["10113", "127.0.0.1:"])
def test_an_invalid_address_is_rejected(address: str, stats: Stats, log: Log) -> None:
    with pytest.raises(UsageError, match="is not HOST:PORT"):
        Endpoints(address, stats, log)


def test_readyz_says_what_the_pod_waits_for_and_a_stopping_pod_needs_no_sidecar(stats):
    assert handle_request("/readyz", stats, 0) == (503, "the sidecar does not answer\n")
    stats.is_stopping = True
    assert handle_request("/readyz", stats, 0) == (200, "ok\n")
    stats.waits_for = "the detour has not started"
    assert handle_request("/readyz", stats, 0) == (503, "the detour has not started\n")


def test_the_page_of_metrics_of_a_busy_node(stats):
    stats.contact.note("get", 200)
    stats.lacks_api = "no route"
    stats.detour = read(
        DetourReport,
        {
            "active": True,
            "outdatedProxy": "it lacks a pod",
            "unknownHosts": ["c", "d"],
            "translatedServices": 3,
            "olderConnections": 4,
            "avoidedHosts": [{"name": "b", "state": "Dead", "since": "1970-01-01T00:01:00Z"}],
            "spread": [{"addresses": ["192.0.2.1"], "nodes": [{"name": "a", "slots": 128}]}],
            "egress": [
                {"service": "default/web", "address": "192.0.2.1", "reason": "Translated", "portsUsedPercent": 40},
                {"service": "default/web", "address": "192.0.2.2", "reason": "Translated"},
                {"service": "default/web", "address": "192.0.2.3"},
            ],
        },
    )
    expected = Path(__file__).with_name("metrics.txt").read_text().replace("VERSION", __version__)
    assert handle_request("/metrics", stats, stats.contact.last + 1.2344) == (200, expected)


def test_a_detour_with_a_problem_is_not_active_and_what_it_omits_is_zero(stats):
    stats.detour = read(DetourReport, {"active": True, "problems": ["no rules"]})
    samples = [line for line in handle_request("/metrics", stats, 0)[1].splitlines() if not line.startswith("#")]
    assert "carp_agent_detour_active 0.0" in samples
    assert [line.partition("{")[0] for line in samples if not line.endswith(" 0.0")] == ["carp_agent_build_info"]
