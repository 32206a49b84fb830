"""kube-proxy is found at either loopback address."""

import socket
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from unittest.mock import patch

import pytest

from carp_agent.node_checks.kube_proxy import KubeProxyDetector, is_down, node_port_limit, writes_rules


class Page(BaseHTTPRequestHandler):
    def do_GET(self):
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\nnftables")


@pytest.mark.parametrize("host", ["127.0.0.1", pytest.param("::1", marks=pytest.mark.needs("ipv6"))])
def test_kube_proxy_is_found(host):
    class Server(HTTPServer):
        address_family = socket.AF_INET6 if ":" in host else socket.AF_INET

        def server_bind(self):  # The original looks up a name.
            self.socket.bind(self.server_address)

    with Server((host, 0), Page) as server:
        port = server.socket.getsockname()[1]
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        found = threading.Event()
        detector = KubeProxyDetector(port, found.set)
        detector.end()  # It then asks only once.
        detector.run()
        assert (found.is_set(), detector.needs_ipv6) == (True, ":" in host)
        assert (is_down(port), writes_rules(port)) == (False, True)
        server.shutdown()
    assert is_down(port)


@pytest.mark.parametrize(
    "errors, expected",
    [
        ([TimeoutError], False),
        ([OSError], False),
        ([ConnectionRefusedError, OSError], True),
        ([ConnectionRefusedError, TimeoutError], False),
    ],
)
def test_only_a_refusal_shows_that_kube_proxy_is_down_and_a_node_may_lack_ipv6(errors, expected):
    with patch("socket.create_connection", side_effect=errors) as connect:
        assert is_down(7) is expected
    connect.assert_any_call(("127.0.0.1", 7), 2)


def test_a_range_of_node_port_addresses_may_have_host_bits():
    page = b'{"kubeproxy.config.k8s.io": {"NodePortAddresses": ["10.0.0.1/24", "primary"]}}'
    with patch("carp_agent.node_checks.kube_proxy._get", return_value=page):
        assert list(map(str, node_port_limit(7).ranges)) == ["10.0.0.0/24"]
