"""``kubectl carp static-pod`` suits the files, interfaces and address family of its node."""

import http.server
import os
import socket
import socketserver
import threading
import tomllib
from ipaddress import ip_address

import pytest

from carp_operator.cli.main import main
from carp_operator.cli.static.this_node import interface_note
from carp_protocol.settings.config import GroupConfig
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import KEY, STEADY, VIP4, VIP6, Sidecar, group

pytestmark = pytest.mark.needs("netns")


@pytest.fixture
def root(tmp_path):
    key = tmp_path / "etc/kubecarp/key"
    key.parent.mkdir(mode=0o700, parents=True)
    key.touch(mode=0o600)
    key.write_text(KEY)
    return tmp_path


@pytest.mark.usefixtures("real_root")
@pytest.mark.parametrize("path, code", [("etc/kubecarp/key", 2), ("etc/kubecarp", 2), ("var/lib/kubecarp-static", 0)])
def test_static_pod_names_a_file_of_another_user_that_its_pod_cannot_use(root, capsys, path, code):
    (root / "var/lib/kubecarp-static").mkdir(mode=0o755, parents=True)
    os.chown(root, 1000, 1000)  # The pod does not pass the folders above its volumes.
    os.chown(root / path, 1000, 1000)
    assert main(["static-pod", VIP4, "--root", str(root)]) == code
    assert capsys.readouterr().err.count("chown") == 1
    assert (root / "etc/kubernetes").exists() == (code == 0)


def test_static_pod_notes_a_group_that_would_not_start(lab):
    def note(address, **settings):
        config = GroupConfig(name="a", vhid=1, addresses=(ip_address(address),), **settings)
        return lab["a"].namespace.call(interface_note, config)

    assert note(VIP4) == note(VIP6) == note("192.0.2.10", interface="eth0") == ""
    assert "add --interface" in note("192.0.2.10")
    assert "no interface eth9" in note(VIP4, interface="eth9")
    assert "choose a free address" in note(lab["a"].address())


class Healthy(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()


class Ipv6Server(socketserver.TCPServer):
    address_family = socket.AF_INET6


def test_the_check_of_etcd_follows_an_etcd_that_listens_only_with_ipv6(lab, root):
    assert main(["static-pod", VIP4, "--root", str(root)]) == 0
    (written,) = tomllib.loads((root / "etc/kubecarp/sidecar.toml").read_text())["group"]
    _, check = written["health_checks"]
    sidecar = Sidecar(lab, lab["a"], [group(health_checks=[check | {"period": "100ms"}], **STEADY)]).start()

    def is_passing():
        return sidecar.group()["health_checks"][0]["passing"]

    with lab["a"].namespace.call(Ipv6Server, ("::1", 2381), Healthy) as etcd:
        threading.Thread(target=etcd.serve_forever, daemon=True).start()
        try:
            wait_until(is_passing, 15, "the check passes")
        finally:
            etcd.shutdown()
    wait_until(lambda: not is_passing(), 15, "the check fails")
