"""What the reports of all agents together write to etcd, and how soon a missing report is noticed."""

from collections import Counter
from itertools import pairwise

import pytest

from carp_agent.apply.rollout import Rollout
from carp_agent.report.reporter import Reporter
from carp_common.documents.schema import read, write
from carp_common.objects.detour_report import DetourReport
from carp_common.runtime.times import write_time
from carp_operator.api.node import read_carp_node
from lab.fakes.watched import watched_node
from unit.fake_daemon import group_status, status_document

BUDGET_BYTES = 2_000_000
"""What an idle cluster may write in a minute."""
EPOCH = 1_790_000_000
"""The time of day at which the agents start."""
PROBING = {"active": True, "probing": True}


class Agent:
    """The reporter of one agent, whose CarpNode has ``size_bytes``. It has written its first report at the time 0."""

    def __init__(self, name="a", *, nodes, size_bytes, groups=1, detour=PROBING):
        self._node = watched_node(name, "uid", 1, {}, {}, size_bytes)
        self._rollout = Rollout(30.0)
        self._rollout.found(self._node)
        self.reporter = Reporter()
        self.reporter.receive_node_count(nodes)
        self.reporter.found(self._node)
        self.reporter.receive_detour(read(DetourReport, detour))
        self.reporter.receive_untrusted(status_document(*(group_status(f"g{number}") for number in range(groups))))
        self.first_status = self.write(0.0)

    def write(self, now):
        """Return the status that the agent writes at this time, if any."""
        report = self.reporter.next_untrusted(self._rollout, {}, "", write_time(EPOCH + now), now)
        if report:
            self.reporter.ended(report, None, now)
        return report and write(report.status)

    def heartbeats(self, until_s):
        """Yield the time and the status of each report."""
        while (now := self.reporter.due) < until_s:
            yield now, self.write(now)


@pytest.mark.parametrize("nodes, size_bytes", [(30, 40_000), (100, 10_000), (100, 93_000), (200, 93_000)])
def test_an_idle_cluster_keeps_its_budget(nodes, size_bytes):
    agents = [Agent(f"node-{number}", nodes=nodes, size_bytes=size_bytes) for number in range(nodes)]
    minutes = 15
    writes = sum(1 for agent in agents for _ in agent.heartbeats(60 * minutes))
    assert BUDGET_BYTES / 2 < writes * size_bytes / minutes <= BUDGET_BYTES


def test_nodes_that_report_a_change_together_send_their_heartbeats_apart():
    agents = [Agent(f"node-{number}", nodes=100, size_bytes=93_000) for number in range(100)]
    by_minute = Counter(now // 60 for agent in agents for now, _ in agent.heartbeats(900))
    assert max(by_minute.values()) <= 30


@pytest.mark.parametrize("nodes, size_bytes", [(3, 5_000), (100, 93_000), (5000, 1_000_000)])
def test_no_heartbeat_is_later_than_announced_or_than_fifteen_minutes(nodes, size_bytes):
    agent = Agent(nodes=nodes, size_bytes=size_bytes)
    reports = [(0.0, agent.first_status), *agent.heartbeats(2000)]
    assert len(reports) > 2
    for (sent_at, status), (next_at, _) in pairwise(reports):
        assert round(next_at - sent_at) <= status["heartbeat"]["periodSeconds"] <= 900


def test_a_cluster_that_grows_keeps_the_period_that_a_report_has_announced():
    agent = Agent(nodes=3, size_bytes=93_000)
    report = agent.reporter.next_untrusted(agent._rollout, {}, "", write_time(20), 20)
    agent.reporter.receive_node_count(100)
    agent.reporter.ended(report, None, 20)
    assert agent.reporter.due == 20 + write(report.status)["heartbeat"]["periodSeconds"]


@pytest.mark.parametrize("size_bytes", [35_000, 300_000])
def test_with_ten_nodes_and_twenty_groups_a_cut_off_agent_is_named_within_a_minute(size_bytes):
    agent = Agent(nodes=10, groups=20, size_bytes=size_bytes)
    stored = read_carp_node({"metadata": {"name": "a"}, "status": agent.first_status})
    assert not stored.is_overdue(EPOCH + 40)
    assert stored.is_overdue(EPOCH + 41)


def test_an_outage_of_the_api_server_does_not_align_the_heartbeats():
    agents = [Agent(f"node-{number}", nodes=100, size_bytes=93_000) for number in range(20)]
    assert all(agent.write(600.0) for agent in agents)
    assert len({agent.reporter.due for agent in agents}) == len(agents)


@pytest.mark.parametrize("nodes, waits", [(10, False), (100, True)])
def test_only_in_a_large_cluster_does_the_report_of_a_silent_host_wait_for_a_turn(nodes, waits):
    agent = Agent(nodes=nodes, size_bytes=93_000)
    agent.reporter.receive_detour(read(DetourReport, PROBING | {"avoidedHosts": [{"name": "b", "state": "Silent"}]}))
    assert (agent.write(10.0) is None) == waits


def test_a_node_whose_sidecar_has_stopped_never_waits_for_a_turn():
    agent = Agent(nodes=100, size_bytes=93_000)
    agent.reporter.receive_untrusted(None)
    assert agent.write(10.0)
    agent.reporter.receive_detour(read(DetourReport, PROBING | {"avoidedHosts": [{"name": "b", "state": "Silent"}]}))
    assert agent.write(20.0)


def test_nodes_that_see_the_same_silent_host_report_it_at_different_times():
    agents = [Agent(f"node-{number}", nodes=100, size_bytes=93_000) for number in range(5)]
    for agent in agents:
        agent.write(1000.0)
        agent.reporter.receive_detour(
            read(DetourReport, PROBING | {"avoidedHosts": [{"name": "b", "state": "Silent"}]})
        )
        assert agent.write(1001.0) is None
    assert len({agent.reporter.due for agent in agents}) == len(agents)


@pytest.mark.parametrize("nodes, groups", [(3, 45), (99, 1)])
def test_the_announced_period_is_an_integer_as_the_schema_requires(nodes, groups):
    status = Agent(nodes=nodes, groups=groups, size_bytes=93_000).first_status
    assert isinstance(status["heartbeat"]["periodSeconds"], int)
