"""A pair that follows Patroni's primary, with the files that ``carp-sidecar import`` has written."""

import sys
import tomllib

import pytest

from carp_sidecar.importer.keepalived.command import convert
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import VIP4, Sidecar

pytestmark = pytest.mark.needs("netns")

KEEPALIVED = f"""
vrrp_script follows_patroni {{
    script "/usr/bin/curl -sf -o /dev/null http://127.0.0.1:8008/primary"
}}
vrrp_instance web {{
    interface eth0
    virtual_router_id 9
    priority 100
    virtual_ipaddress {{ {VIP4}/24 }}
    track_script {{ follows_patroni }}
}}
"""
API = """
import http.server, socketserver, sys

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(int(sys.argv[1]))
        self.end_headers()

socketserver.TCPServer(("127.0.0.1", 8008), Handler).serve_forever()
"""


@pytest.mark.slow
def test_a_healthy_imported_pair_passes_the_status_check(lab):
    toml, report = convert("keepalived.conf", KEEPALIVED, host="a", read_files=lambda _: [])
    assert not report.left
    (group,) = tomllib.loads(toml)["group"]
    del group["authentication"]  # The lab has its own key.
    members = []
    for name, status in ("a", "503"), ("b", "200"):
        lab[name].namespace.start([sys.executable, "-c", API, status], lab.directory / f"api-{name}.log")
        members.append(Sidecar(lab, lab[name], [group]).start())
    members[1].wait_state("MASTER")

    def passes():
        return all(member.cli("status", "--check").returncode == 0 for member in members)

    # A missing backup counts as a fault only after 10 s.
    wait_until(lambda: members[1].group()["since_s"] > 12, 60, "the master has had the time to miss a backup", 0.5)
    wait_until(passes, 30, "the status passes on both hosts", 0.5)
