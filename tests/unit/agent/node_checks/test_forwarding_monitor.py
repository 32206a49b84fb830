"""Which facts the monitor collects for each group. ``test_forwarding.py`` tests what follows from them."""

from unittest.mock import ANY, Mock, call

import pytest

from carp_agent.node_checks import forwarding_monitor
from carp_agent.node_checks.forwarding import GroupForwarding
from carp_common.objects.detour_report import AvoidedHost, DetourReport


@pytest.fixture
def node(monkeypatch):
    made = Mock()
    for name in ("kube_proxy", "route_to", "disabled_forwarding"):
        monkeypatch.setattr(forwarding_monitor, name, getattr(made, name))
    monkeypatch.setattr(GroupForwarding, "update", made.update)
    made.kube_proxy.is_down.return_value = False
    made.view.backends = {"192.0.2.1": {"one"}, "192.0.2.2": {"two"}}
    addresses = [{"address": "192.0.2.1"}, {"address": "192.0.2.2"}]
    made.group = {"name": "lan-1", "addresses": addresses, "interface": "eth0", "state": "MASTER"}
    made.reporter.document = {"groups": [{"addresses": []}, made.group]}
    made.reporter.configure_mock(
        forwarding_faults={}, kube_proxy_port=7, detour=DetourReport(avoided_hosts=(AvoidedHost("b"),))
    )
    made.monitor = forwarding_monitor.ForwardingMonitor("a", made.view, made.reporter, made.log, made.changed)
    return made


@pytest.mark.parametrize("state, interface", [("MASTER", "eth0"), ("BACKUP", "eth1")])
def test_a_group_is_judged_by_the_pods_of_all_its_addresses(node, state, interface):
    node.group |= {"state": state, "interface": interface}
    node.monitor.poll(5)
    node.update.assert_called_once_with({"one", "two"}, ANY, 5, nic=interface, is_master=state == "MASTER")
    facts = node.update.call_args.args[1]
    assert (facts.node, facts.dead_hosts, facts.lacks_rules) == ("a", {"b"}, False)
    assert (facts.route_to(b""), facts.disabled_forwarding(b"", "")) == (node.route_to(), node.disabled_forwarding())
    assert (node.changed.mock_calls, node.log.mock_calls) == ([], [])


def test_a_kube_proxy_that_has_been_down_for_a_minute_counts_as_removed(node):
    for now, runs, is_used in ((0, False, False), (10, True, True), (69, False, True), (70, False, False)):
        node.kube_proxy.is_down = {7: not runs}.__getitem__
        node.monitor.poll(now)
        facts = node.update.call_args.args[1]
        assert (facts.kube_proxy_runs, facts.uses_kube_proxy) == (runs, is_used)


def test_an_error_of_the_kernel_ends_the_demotion_and_is_logged_once(node):
    node.reporter.forwarding_faults = {"lan-1": "no route"}
    node.update.side_effect = [OSError("no"), OSError("no"), None, None]
    for now in range(4):
        node.monitor.poll(now)
    assert node.changed.mock_calls == 2 * [call({})]
    assert node.log.mock_calls == [
        call.warning("it is unknown whether this node reaches the pods: OSError('no')", condition="forwarding"),
        call.info("the way to the pods is checked again", condition="forwarding"),
    ]


def test_the_monitor_pauses_fifty_times_as_long_as_it_has_worked(node, monkeypatch):
    monkeypatch.setattr(forwarding_monitor, "time", Mock(monotonic=lambda: 0, thread_time=iter([1, 3, 3, 3]).__next__))
    monkeypatch.setattr(forwarding_monitor, "ChangeFlag", lambda _: Mock(take=lambda: True))
    wait = node.monitor._ended.wait = Mock(side_effect=[False, False, True])
    node.monitor.run()
    assert (wait.mock_calls, node.update.call_count) == ([call(0.5), call(100), call(0.5)], 2)


@pytest.mark.parametrize("change", ["nothing", "kernel", "pods", "state", "kube-proxy is down", "fault"])
def test_a_healthy_node_is_evaluated_again_only_after_a_change(node, monkeypatch, change):
    monkeypatch.setattr(forwarding_monitor, "ChangeFlag", lambda _: Mock(take=lambda: change == "kernel"))
    monkeypatch.setattr(GroupForwarding, "is_healthy", change != "fault")
    node.kube_proxy.is_down.return_value = change == "kube-proxy is down"

    def wait(_seconds):
        if change == "pods":
            node.view.backends = {"192.0.2.1": {node.update.call_count}}
        if change == "state":
            node.reporter.document = {"groups": [node.group | {"state": str(node.update.call_count)}]}
        return node.monitor._ended.wait.call_count > 3

    node.monitor._ended.wait = Mock(side_effect=wait)
    node.monitor.run()
    assert node.update.call_count == (1 if change == "nothing" else 3)
