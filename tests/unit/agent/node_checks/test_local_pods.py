"""The check for a local pod with kube-proxy's nodePortAddresses. The sockets are real ones on the loopback."""

import json
import socket
import time
from ipaddress import ip_address
from types import SimpleNamespace

import pytest

from carp_agent.node_checks import kube_proxy, local_pods_monitor
from carp_agent.node_checks.local_pods import pod_checks, with_changes
from carp_agent.view.backends import Backend
from carp_operator.controller.cache import Kind
from lab.fakes.service_world import ServiceWorld
from lab.fakes.watched import watched_node

VIP = "10.77.0.200"
LIVEZ = {"httpGet": {"host": "127.0.0.1", "port": 10256, "path": "/livez"}}
FAILS = {"restartGrace": "0s"}


class Node:
    """The node a, with the entry that the real operator writes for a Service with the policy Local."""

    def __init__(self, port):
        cluster = ServiceWorld()
        cluster.pool("lan", VIP)
        cluster.service("web", externalTrafficPolicy="Local", healthCheckNodePort=port)
        cluster.rest()
        self.stored = watched_node("a", "uid", 1, cluster.objects[Kind.CARP_NODE]["a"]["spec"], {})
        (self.check,) = self.stored.groups[0]["healthChecks"]
        self.check["httpGet"]["host"] = "10.77.0.1"
        self.port = port
        self.view = SimpleNamespace(backends={VIP: {Backend(b"pod", "a")}}, own_proxy_pods={})
        self.monitor = local_pods_monitor.LocalPodsMonitor("a", 10256, self.view, lambda: None)
        self.pages = {"/livez": b"{}"}
        self.limit("10.88.0.0/24")

    def limit(self, *ranges):
        settings = {"kubeproxy.config.k8s.io": {"NodePortAddresses": ranges or None}}
        self.pages["/configz"] = json.dumps(settings).encode()

    def change(self, after_s=0):
        """The fields in which the sidecar's check differs from the operator's, or None while that is unknown."""
        self.monitor.follow(self.stored)
        self.monitor.poll(time.monotonic() + after_s)
        if self.monitor.changes is None:
            return None
        (check,) = with_changes(self.stored, self.monitor.changes).groups[0]["healthChecks"]
        return {key: value for key, value in check.items() if value != self.check.get(key)}


@pytest.fixture
def server():
    with socket.socket() as made:
        made.bind(("127.0.0.1", 0))
        yield made


@pytest.fixture
def node(server, monkeypatch):
    made = Node(server.getsockname()[1])
    monkeypatch.setattr(kube_proxy, "_get", lambda _host, _port, path: made.pages.get(path))
    return made


def test_the_sidecar_asks_where_kube_proxy_listens(node, server):
    node.pages.clear()
    server.listen()
    assert node.change() == {"httpGet": {"host": "127.0.0.1", "port": node.port}}


@pytest.mark.parametrize(
    "addresses, change",
    [(["::"], {}), (["0.0.0.0"], {}), (["127.0.0.1", "10.77.0.1"], {}), ([VIP], LIVEZ), (["127.0.0.9"], LIVEZ)],
)
def test_only_an_address_of_the_node_replaces_one_that_is_closed(node, monkeypatch, addresses, change):
    monkeypatch.setattr(local_pods_monitor, "_listeners", lambda: {node.port: list(map(ip_address, addresses))})
    assert node.change() == change


@pytest.mark.parametrize(
    "pod, change",
    [(Backend(b"pod", "a"), LIVEZ), (Backend(b"pod", "b"), FAILS), (Backend(b"pod", "a", is_terminating=True), FAILS)],
)
def test_the_last_known_pods_decide_if_the_port_is_open_nowhere(node, pod, change):
    node.view.backends = {VIP: {pod}}
    assert node.change() == change
    node.view.backends = {}
    assert node.change() == change


@pytest.mark.parametrize(
    "ranges", [[], ["primary"], ["all", "10.9.0.0/24"], ["10.77.0.1/32"], ["0.0.0.0/0"], ["fd00::/64"], ["x/y"], [1]]
)
def test_without_a_limit_a_closed_port_fails_the_check_despite_a_pod(node, ranges):
    node.limit(*ranges)
    assert node.change() == {}


@pytest.mark.parametrize("page", ["/livez", "/configz"])
def test_a_pod_does_not_make_up_for_a_dead_kube_proxy(node, page):
    assert node.change() == LIVEZ
    del node.pages[page]
    assert node.change() == {}


def test_a_new_agent_waits_a_while_for_the_pods(node):
    node.view.backends = None
    assert node.change() is None
    assert node.change(after_s=11) == {}


@pytest.mark.parametrize("fields", [{"demotion": 128}, {"period": "2s"}, {"httpGet": {"host": "db"}}, {"httpGet": 3}])
def test_another_check_of_the_same_name_is_left_alone(node, fields):
    assert pod_checks(node.stored)
    node.check |= fields
    assert not pod_checks(node.stored)


@pytest.mark.parametrize("has_pod, change", [(True, {"link": {"interface": "lo"}}), (False, FAILS)])
def test_with_a_proxy_of_its_own_the_pods_decide_unless_that_proxy_answers(node, server, has_pod, change):
    node.pages.clear()
    node.check["restartGrace"] = "30s"
    node.view.own_proxy_pods = None
    assert node.change() is None
    node.view.own_proxy_pods = {node.port: has_pod}
    assert node.change() == change
    (check,) = with_changes(node.stored, node.monitor.changes).groups[0]["healthChecks"]
    assert ("httpGet" in check) != has_pod
    server.listen()
    assert node.change() == {"httpGet": {"host": "127.0.0.1", "port": node.port}}


@pytest.mark.parametrize("open_s, change", [(5, {"link": {"interface": "lo"}}), (10, {})])
def test_a_proxy_of_its_own_that_has_answered_fails_the_check_when_it_dies(node, server, open_s, change):
    node.pages.clear()
    node.view.own_proxy_pods = {node.port: True}
    server.listen()
    node.change()
    node.change(open_s)
    server.close()
    assert node.change(open_s + 1) == change
