"""When a node counts as unable to pass packets on to the pods of a group."""

import http.server
import threading
from dataclasses import replace
from functools import partial
from ipaddress import ip_address
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from carp_agent.node_checks import forwarding_monitor, kube_proxy
from carp_agent.node_checks.forwarding import Facts, GroupForwarding, Route, with_demotions
from carp_agent.report.reporter import Reporter
from carp_agent.view.backends import Backend, backends_of
from carp_agent.view.services import network_problem
from carp_common.documents.detour_view import Endpoint, Frontend, Rank
from carp_common.documents.schema import read
from carp_common.family import Family
from carp_common.objects import k8s
from carp_detour.kernel import proxy
from carp_operator.api.names import CORDON_DEMOTION, MAINTENANCE_DEMOTION
from lab.fakes.watched import watched_node

VIP = "192.0.2.1"
LOCAL, ON_B, ON_C = (Backend(bytes([10, 244, number, 5]), host) for number, host in enumerate("abc"))
HEALTHY = Facts(
    node="a",
    uses_kube_proxy=True,
    kube_proxy_runs=True,
    lacks_rules=False,
    network_problem="",
    dead_hosts=(),
    disabled_forwarding=lambda *_: "",
    route_to=lambda _: Route.SPECIFIC,
)
NO_FORWARDING = replace(HEALTHY, disabled_forwarding=lambda *_: "net.ipv4.ip_forward")
UNAVAILABLE = replace(HEALTHY, network_problem="NetworkUnavailable")
ONLY_LOCAL_ROUTE = replace(HEALTHY, route_to=lambda to: Route.SPECIFIC if to == LOCAL.address else Route.DEFAULT)
PROXY_DOWN = replace(HEALTHY, kube_proxy_runs=False)


class Member:
    def __init__(self, *, is_master=True):
        self.group = GroupForwarding()
        self.is_master = is_master
        self.now = 0

    def fault_after(self, seconds, facts, *pods):
        for now in (self.now, self.now + seconds):
            self.group.update(frozenset(pods), facts, now, nic="eth0", is_master=self.is_master)
        self.now += seconds
        return self.group.fault


def host_network(pod):
    return pod._replace(in_pod_network=False)


@pytest.mark.parametrize(
    "facts, pods, cause",
    [
        (NO_FORWARDING, [LOCAL], "net.ipv4.ip_forward"),
        (NO_FORWARDING, [host_network(ON_B)], "net.ipv4.ip_forward"),
        (UNAVAILABLE, [LOCAL, ON_B], "NetworkUnavailable"),
        (ONLY_LOCAL_ROUTE, [ON_B], "routes"),
        (ONLY_LOCAL_ROUTE, [LOCAL, ON_B, ON_C], "routes"),
    ],
)
def test_a_fault_is_named_until_it_ends(facts, pods, cause):
    member = Member()
    assert member.fault_after(60, HEALTHY, *pods) == ""
    assert cause in member.fault_after(60, facts, *pods)
    assert member.fault_after(3, HEALTHY, *pods) == ""


HARMLESS = {
    "a local pod with hostNetwork": (NO_FORWARDING, [host_network(LOCAL)]),
    "eBPF in place of kube-proxy": (replace(NO_FORWARDING, uses_kube_proxy=False), [ON_B]),
    "the policy Local": (UNAVAILABLE, [LOCAL]),
    "a remote pod with hostNetwork": (UNAVAILABLE, [host_network(ON_B)]),
    "one other node withdraws its route": (ONLY_LOCAL_ROUTE, [LOCAL, ON_B]),
    "the node of the pod is dead": (replace(ONLY_LOCAL_ROUTE, dead_hosts="b"), [ON_B]),
    "the pod terminates": (ONLY_LOCAL_ROUTE, [ON_B._replace(is_terminating=True)]),
    "no pod": (NO_FORWARDING, []),
}


@pytest.mark.parametrize("facts, pods", HARMLESS.values(), ids=HARMLESS)
def test_a_fact_that_a_move_would_not_help_against_is_no_fault(facts, pods):
    member = Member()
    member.fault_after(60, HEALTHY, *pods)
    assert member.fault_after(60, facts, *pods) == ""


def test_missing_routes_stay_a_fault_when_a_pod_is_replaced():
    member = Member()
    member.fault_after(60, HEALTHY, ON_B)
    assert member.fault_after(60, ONLY_LOCAL_ROUTE, ON_B)
    assert member.fault_after(60, ONLY_LOCAL_ROUTE, ON_B._replace(address=bytes([10, 244, 1, 6])))


def test_a_network_may_reach_its_pods_by_the_default_route_but_not_without_any():
    assert not Member().fault_after(60, ONLY_LOCAL_ROUTE, ON_B, ON_C)
    assert Member().fault_after(60, replace(HEALTHY, route_to=lambda _: Route.NONE), ON_B, ON_C)


def test_a_restart_of_the_network_plugin_is_no_fault():
    assert not Member(is_master=False).fault_after(30, UNAVAILABLE, ON_B)


@pytest.mark.parametrize("has_worked", [True, False], ids=["restart", "boot"])
def test_a_network_plugin_gets_time_to_restart_only_if_it_has_worked(has_worked):
    member = Member(is_master=False)
    if has_worked:
        member.fault_after(1, ONLY_LOCAL_ROUTE, LOCAL, ON_B)
    facts = replace(ONLY_LOCAL_ROUTE, network_problem="NetworkUnavailable")
    assert bool(member.fault_after(1, facts, LOCAL, ON_B)) != has_worked


def test_kube_proxy_may_be_down_until_a_pod_of_its_rules_goes():
    member = Member()
    member.fault_after(1, HEALTHY, LOCAL)
    assert not member.fault_after(20, PROXY_DOWN, LOCAL, ON_B)
    assert "former pod" in member.fault_after(3, PROXY_DOWN, ON_B)
    assert not member.fault_after(3, HEALTHY, ON_B)


def test_a_fault_of_all_nodes_demotes_the_master_last_and_leaves_it_first():
    members = Member(), Member(is_master=False)
    steps = NO_FORWARDING, NO_FORWARDING, HEALTHY, HEALTHY
    demoted = [[bool(member.fault_after(2, facts, ON_B)) for member in members] for facts in steps]
    assert demoted == [[False, True], [True, True], [False, True], [False, False]]


def test_a_fault_outweighs_maintenance_and_keeps_the_order_of_standing_demotions():
    amounts = {"plain": 0, "cordon": CORDON_DEMOTION, "maintenance": MAINTENANCE_DEMOTION, "healthy": 0}
    groups = [{"name": name, "demotion": amount} for name, amount in amounts.items()]
    node = with_demotions(watched_node("a", "uid", 1, {"groups": groups}, {}), amounts.keys() - {"healthy"})
    plain, cordon, maintenance, healthy = (group["demotion"] for group in node.groups)
    assert 0 == healthy < MAINTENANCE_DEMOTION < plain < cordon < maintenance < 254


@pytest.mark.parametrize(
    "kind, status, message, is_problem",
    [
        ("NetworkUnavailable", "True", "", True),
        ("NetworkUnavailable", "False", "", False),
        ("Ready", "False", "container runtime network not ready: NetworkReady=false", True),
        ("Ready", "False", "container runtime is down", False),
        ("Ready", "Unknown", "", False),
    ],
)
def test_only_conditions_of_the_pod_network_count(kind, status, message, is_problem):
    node = {"status": {"conditions": [{"type": kind, "status": status, "message": message}]}}
    assert bool(network_problem(read(k8s.Node, node))) == is_problem


def test_the_backends_are_the_pods_that_kube_proxy_chooses():
    pods = Endpoint(LOCAL.address, 80, "a", Rank.TERMINATING), Endpoint(ON_B.address, 80, "b")
    frontend = Frontend("default/web", ip_address(VIP).packed, 6, 80, pods)
    assert backends_of([frontend], "a", {ON_B.address}) == {VIP: {host_network(ON_B)}}
    assert backends_of([frontend._replace(policy_local=True)], "a", ()) == {VIP: {LOCAL._replace(is_terminating=True)}}


@pytest.fixture
def agent():
    """The parts of an agent whose predecessor has reported a fault. The group `own` serves no Service."""
    reporter = Reporter()
    reporter.found(watched_node("a", "uid", 1, {}, {"groups": [{"name": "lan-1", "forwardingFault": "earlier"}]}))
    document = {
        "groups": [
            {"name": name, "addresses": [{"address": address}], "interface": "eth0", "state": "BACKUP"}
            for name, address in (("lan-1", VIP), ("own", "192.0.2.9"))
        ]
    }
    reporter.receive_untrusted(document)
    view = SimpleNamespace(backends=None, network_problem="")
    detour = SimpleNamespace(without_rules=frozenset())
    monitor = forwarding_monitor.ForwardingMonitor(
        "a", view, reporter, Mock(), reporter.receive_forwarding_faults, detour
    )

    def faults_at(*times):
        for now in times:
            monitor.poll(now)
        return reporter.forwarding_faults

    return SimpleNamespace(view=view, reporter=reporter, detour=detour, faults_at=faults_at)


def test_a_new_agent_keeps_a_fault_until_it_knows_better(agent):
    assert agent.faults_at(0, 10) == {"lan-1": "earlier"}
    agent.view.backends = {VIP: frozenset([ON_B])}
    agent.view.network_problem = "NetworkUnavailable"
    assert list(agent.faults_at(11, 20)) == ["lan-1"]
    agent.view.backends = {}
    assert agent.faults_at(21) == {}


@pytest.fixture
def kube_proxy_port(mode):
    """The port of a kube-proxy that reports this mode. With None, it has no such page."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200 if mode and self.path == "/proxyMode" else 404)
            self.end_headers()
            self.wfile.write(mode or b"")

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server.server_port
        server.shutdown()


@pytest.mark.parametrize(
    "mode, family, faulty", [(b"nftables", 4, ["lan-1"]), (b"nftables", 16, []), (b"ipvs", 4, []), (None, 4, [])]
)
def test_missing_rules_are_a_fault_only_if_kube_proxy_should_have_written_them(
    agent, monkeypatch, kube_proxy_port, family, faulty
):
    monkeypatch.setattr("socket.if_nametoindex", Mock(side_effect=OSError))
    monkeypatch.setattr(proxy, "legacy_table", lambda *_: b"")
    monkeypatch.setattr(kube_proxy, "writes_rules", partial(kube_proxy.writes_rules, kube_proxy_port))
    agent.reporter.receive_kube_proxy(kube_proxy_port, needs_ipv6=False)
    agent.detour.without_rules = frozenset(
        proxy.check_proxy(Mock(finds=lambda _: False), [Family(family)]).without_rules
    )
    agent.view.backends = {VIP: frozenset([host_network(LOCAL)])}
    assert list(agent.faults_at(0, 10)) == faulty
