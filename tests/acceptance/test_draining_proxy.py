"""HAProxy drains keep-alive clients, with a backend on a host of its own."""

import contextlib
import http.client
import sys
import threading
import time
from collections import Counter
from typing import NamedTuple

import pytest

from lab.hosts.draining import PATIENT, start, wait_draining
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import VIP4, hand_over
from lab.machines import debian_programs

pytestmark = [
    pytest.mark.needs("netns", "nft", "apt-get"),
    pytest.mark.usefixtures("real_root"),
    pytest.mark.timeout(600),
]

CLIENTS = 10
GAP_S = 0.2
BACKEND = """
import http.server
class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()
class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 99
    def server_bind(self):  # The base class would look up a name.
        self.socket.bind(self.server_address)
Server(("", 8081), Page).serve_forever()
"""
HAPROXY = """\
global
    maxconn 500
    nbthread 1
defaults
    mode http
    timeout connect 5s
    timeout client 30s
    timeout server 30s
frontend web
    bind :8080
    monitor-uri /healthz
    monitor fail if {{ nbsrv(app) eq 0 }}
    default_backend app
backend app
    server app 10.77.0.3:8081 {options}
"""
CHECK = {"name": "haproxy", "http_get": {"port": 8080, "path": "/healthz"}, "period": "1s", "failure_threshold": 2}
LOSE_BACKEND = """table ip wall { chain in { type filter hook input priority 0
    ip saddr 10.77.0.1 meta l4proto tcp reject with tcp reset; }; }"""


class Request(NamedTuple):
    began_at: float
    took_s: float
    result: int | str


def start_proxies(lab, options, **check):
    lab["c"].namespace.start([sys.executable, "-IS", "-c", BACKEND], lab.directory / "backend.log")
    wait_listening(lab["c"], 8081)
    (file := lab.directory / "haproxy.cfg").write_text(HAPROXY.format(options=options))
    command = debian_programs.command(debian_programs.unpacked("haproxy", "nginx"), "usr/sbin/haproxy", "-f", file)
    for name in "ab":
        lab[name].namespace.sysctl("net.ipv4.ip_nonlocal_bind", 1)
        lab[name].namespace.start(command, lab.directory / "haproxy.log")
        wait_listening(lab[name], 8080)
    members = start(lab, addresses=[VIP4], health_checks=[CHECK | check], **PATIENT)
    for member in members:
        member.wait_for(lambda status: status["health_checks"][0]["passing"], "is healthy")
    return members


def wait_listening(host, port):
    wait_until(lambda: f":{port} " in host.namespace.run("ss", "-Hltn"), 40, f"{host.name} listens", 0.2)


@contextlib.contextmanager
def browsers(lab):
    """Run clients that reconnect after an error, and yield the list of their requests."""
    requests, ends = [], threading.Event()

    def browse():
        with contextlib.closing(http.client.HTTPConnection(VIP4, 8080, timeout=30)) as connection:
            while not ends.wait(GAP_S):
                began_at = time.monotonic()
                try:
                    connection.request("GET", "/")
                    with connection.getresponse() as response:
                        response.read()
                        result = response.status
                except (OSError, http.client.HTTPException):
                    connection.close()
                    result = "reset"
                requests.append(Request(began_at, time.monotonic() - began_at, result))

    threads = [threading.Thread(target=lab.client.namespace.call, args=(browse,)) for _ in range(CLIENTS)]
    for thread in threads:
        thread.start()
    try:
        wait_until(lambda: len(requests) > 5 * CLIENTS, 30, "the clients are served")
        yield requests
    finally:
        ends.set()
        for thread in threads:
            thread.join()


def test_a_proxy_that_connects_from_the_virtual_ip_keeps_working(lab):
    a, b = start_proxies(lab, f"source {VIP4}")
    with browsers(lab) as requests:
        hand_over(a, b)
        time.sleep(15)
        wait_draining(a, "Draining", reset=0)
    assert {request.result for request in requests} == {200}


@pytest.mark.timing
def test_each_client_of_a_sick_host_gets_one_reset_after_a_check_has_excluded_it(lab):
    a, b = start_proxies(lab, "check", demotion="Exclude")
    with browsers(lab) as requests:
        lab["c"].namespace.run("nft", LOSE_BACKEND)
        hand_over(a, b)
        a.wait_for(lambda status: not status["health_checks"][0]["passing"], "the check fails", 30)
        failed_at = time.monotonic()
        time.sleep(10)
    wait_draining(a, "Idle", reset=CLIENTS, reason="the health check haproxy excluded this host")
    errors = Counter(one.result for one in requests if one.result != 200 and one.began_at + one.took_s > failed_at)
    print(f"after the check had failed: {dict(errors)}")
    assert sum(one.result == "reset" for one in requests) == CLIENTS
    assert [one for one in requests if one.result == 503 and one.began_at > failed_at + GAP_S] == []
