"""The manual's HAProxy in front of the API servers: the address moves for a fault of HAProxy, and for no other."""

import http.client
import io
import shutil
import signal
import socket
import ssl
import sys
import time
from contextlib import closing, redirect_stdout
from pathlib import Path

import pytest

from carp_operator.cli.main import main
from lab.documentation import code_blocks
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.pod import StaticPod
from lab.hosts.sidecar import KEY, wait_single_master
from lab.kube.pki import Authority
from lab.machines.debian_programs import command, unpacked

pytestmark = [pytest.mark.needs("netns"), pytest.mark.usefixtures("real_root"), pytest.mark.timing]

EXAMPLE = Path(__file__).parents[2] / "examples/kubeadm/haproxy.cfg"
ADDRESS = ("10.0.0.10", 8443)
API_SERVER = """
import http.server, signal, ssl, sys, time
sick = []
signal.signal(signal.SIGUSR1, lambda *_: sick.append(True))
class Answer(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    def do_GET(self):
        time.sleep(2 if sick else 0)
        self.send_response(500 if sick else 401)
        self.send_header("Content-Length", "4")
        self.end_headers()
        self.wfile.write(sys.argv[3].encode())
server = http.server.ThreadingHTTPServer(("", 6443), Answer)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(*sys.argv[1:3])
server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
"""


@pytest.fixture
def nodes():
    with Lab() as lab:
        lan = lab.segment("lan")
        for number in (1, 2, 3):
            lab.plug_in(lab.host(f"cp-{number}"), lan, "eth0", f"10.0.0.1{number}/24")
        lab.plug_in(lab.host("client"), lan, "eth0", "10.0.0.200/24")
        yield lab


def write_static_pod(lab):
    """Run the manual's command, and return a folder with its two files."""
    root = lab.directory / "node"
    folder = root / "etc/kubecarp"
    folder.mkdir(parents=True)
    (folder / "key").touch(mode=0o600)
    (folder / "key").write_text(KEY)
    (line,) = code_blocks("docs/how-to/control-plane.md", "Put HAProxy in front of the API servers")
    with redirect_stdout(io.StringIO()):
        assert main([*line.split()[2:], "--root", str(root)]) == 0
    shutil.copy(root / "etc/kubernetes/manifests/kubecarp.yaml", folder)
    return folder


def connect(lab):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    connection = http.client.HTTPConnection(*ADDRESS)
    with lab.client.namespace.socket(socket.AF_INET, socket.SOCK_STREAM) as plain:
        plain.settimeout(5)
        plain.connect(ADDRESS)
        connection.sock = context.wrap_socket(plain)
    return connection


def server_of(connection):
    connection.request("GET", "/version")
    return connection.getresponse().read().decode()


def servers(lab):
    """The API servers that answer nine new connections. A failure raises OSError."""
    names = set()
    for _ in range(9):
        with closing(connect(lab)) as connection:
            names.add(server_of(connection))
    return names


def test_the_address_stays_while_api_servers_fail_and_moves_when_haproxy_stops(nodes):
    """The servers answer 401, as hardened ones do. No etcd runs here, so a check of it would fail."""
    log = nodes.directory / "servers.log"
    certificate = [*map(str, Authority(nodes.directory).issue("server", "server"))]
    haproxy = command(unpacked("haproxy"), "usr/sbin/haproxy", "-db", "-n", "200", "-f", EXAMPLE)
    hosts = {host.name: host.namespace for host in nodes.members()}
    api = {
        name: host.start([sys.executable, "-c", API_SERVER, *certificate, name], log) for name, host in hosts.items()
    }
    proxies = {name: host.start(haproxy, log) for name, host in hosts.items()}
    files = write_static_pod(nodes)
    pods = [StaticPod(nodes, host, files).start() for host in nodes.members()]
    for pod in pods:
        pod.wait_for(lambda status: not status["demotion"]["total"], "its check passes", timeout_s=30)
    master = wait_single_master(pods)
    wait_until(lambda: servers(nodes) == hosts.keys(), 30, "all API servers get requests")
    time.sleep(8)  # A master that started alone may still change its MAC.
    transitions = master.group()["transitions"]
    others = hosts.keys() - {master.host.name}
    connections = [connect(nodes) for _ in range(6)]
    elsewhere = [connection for connection in connections if server_of(connection) in others]
    for connection in set(connections) - set(elsewhere):
        connection.close()  # HAProxy now prefers the server that is about to fail.

    for fault, noticed_s in (signal.SIGUSR1, 15), (signal.SIGSTOP, 0), (signal.SIGKILL, 0):
        api[master.host.name].send_signal(fault)
        time.sleep(noticed_s)
        assert servers(nodes) == others
    time.sleep(5)
    assert {server_of(connection) for connection in elsewhere} == others
    assert master.group()["transitions"] == transitions
    for connection in elsewhere:
        connection.close()

    proxies[master.host.name].kill()
    master.wait_state("BACKUP", 30)
    wait_single_master(pods)
    assert servers(nodes) == others
