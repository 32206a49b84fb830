"""Three agents on a virtual clock: a node that alone is out of date steps back, and a common fault moves nothing."""

import math
import random
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from carp_agent.errors import ApiError
from carp_agent.kube import api_probe
from carp_agent.node_checks import outdated
from carp_agent.node_checks.step_back import StepBack

VIP = "192.0.2.1"
STEP_S = 0.25


class Node:
    def __init__(self, name, group, chance):
        self.name, self._group = name, group
        self.probe = SimpleNamespace(cut_off_since=math.inf, error="")
        self._probe_at = chance.uniform(0, api_probe.PERIOD_S)
        self._failure_s = chance.choice([0, 5, 7])
        self.step_back = StepBack(self.probe)
        self.is_demoted = False
        self.unwritten = ()
        self.is_deleted = False

    def step(self, now, has_api):
        if now >= self._probe_at and has_api:
            self.probe.error, self.probe.cut_off_since = "", math.inf
            self._probe_at = now + api_probe.PERIOD_S
        elif now >= self._probe_at + self._failure_s:
            self.probe.error, self.probe.cut_off_since = "no answer", min(self._probe_at, self.probe.cut_off_since)
            self._probe_at = now + 1
        master = self._group.master
        entry = {
            "name": "lan-1",
            "addresses": [{"address": VIP}],
            "state": "MASTER" if master is self else "BACKUP",
            "demotion": {"reasons": [{"name": "outdated"}] * self.is_demoted},
            "health_checks": [{"name": name} for name in self._group.checks],
        }
        self.step_back.receive_untrusted({"groups": [entry]})
        self.step_back.review(now, self.unwritten, self._group.services, is_deleted=self.is_deleted)
        if (demoted := self.step_back.take_change(now)) is not None:
            self.is_demoted = "lan-1" in demoted


class Group:
    def __init__(self, seed=0, services=(VIP,), checks=()):
        self.chance = random.Random(seed)
        self.services, self.checks = services, checks
        self.nodes = [Node(name, self, self.chance) for name in "abc"]
        self.master = self.nodes[0]
        self.now = 0.0
        self.moves = []
        self.run(10)

    def run(self, seconds, without_api=""):
        for _ in range(round(seconds / STEP_S)):
            self.now += STEP_S
            for node in self.nodes:
                node.step(self.now, node.name not in without_api)
            better = [node for node in self.nodes if not node.is_demoted]
            if self.master.is_demoted and better:
                self.master = better[0]
                self.moves.append(self.now)


@pytest.mark.sampled(10)
@pytest.mark.parametrize("seed", range(40))
def test_a_common_outage_of_any_length_moves_nothing(seed):
    group = Group(seed)
    for _ in range(4):
        group.run(group.chance.uniform(1, 60), without_api="abc")
        group.run(group.chance.uniform(11, 40))
    group.run(30)
    assert (group.moves, [node.is_demoted for node in group.nodes]) == ([], [False] * 3)


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize("known_by", [{}, {"services": (), "checks": ["kube-proxy"]}])
def test_a_master_that_alone_loses_the_api_server_steps_back_for_good(seed, known_by):
    group = Group(seed, **known_by)
    group.run(27, without_api="a")
    assert group.nodes[0].step_back.lacks_api == "no answer"
    group.run(60)
    (moved_at,) = group.moves
    assert 15 <= moved_at - 10 <= 21
    assert not group.nodes[0].is_demoted


def test_an_agent_that_restarts_in_an_outage_keeps_its_demotion():
    group = Group()
    group.run(30, without_api="abc")
    group.services = ()
    group.nodes[1].step_back = StepBack(group.nodes[1].probe)
    group.run(60, without_api="abc")
    assert group.moves == []


def test_a_group_without_services_needs_no_api_server():
    group = Group(services=("192.0.2.9",), checks=["endpoint"])
    group.run(60, without_api="a")
    assert group.moves == []


def test_the_last_node_that_is_up_to_date_gets_the_address():
    group = Group()
    group.run(30, without_api="ab")
    assert (group.master.name, len(group.moves)) == ("c", 1)


@pytest.mark.parametrize("nodes, unwritten, master", [("a", "lan-1", "b"), ("a", "other", "a"), ("abc", "lan-1", "a")])
def test_a_failed_write_moves_the_changed_groups_unless_it_fails_everywhere(nodes, unwritten, master):
    group = Group(services=())
    for state in ([unwritten], ()):
        for node in group.nodes:
            node.unwritten = state if node.name in nodes else ()
            group.run(1)
        group.run(30)
    assert group.master.name == master


@pytest.mark.parametrize(
    "status, took_s, is_answer, is_cut_off",
    [
        (0, 7, False, True),
        (401, 0, False, True),
        (403, 0, False, True),
        (0, 10, False, False),
        (503, 0, False, False),
        (404, 0, True, False),
        (429, 0, True, False),
    ],
)
def test_a_slow_or_failing_server_does_not_count_against_this_node(monkeypatch, status, took_s, is_answer, is_cut_off):
    monkeypatch.setattr(api_probe, "time", Mock(monotonic=Mock(side_effect=[100, 100 + took_s])))
    probe = api_probe.ApiProbe(Mock(request=Mock(side_effect=ApiError("no", status=status, retry_after_s=7))), Mock())
    assert probe.once() >= 7
    assert (not probe.error, probe.cut_off_since == 100) == (is_answer, is_cut_off)


@pytest.mark.parametrize("silent_s, demoted", [(6.9, set()), (7.0, {"lan-1"})])
def test_a_backup_steps_back_after_seven_seconds_without_the_api_server(silent_s, demoted):
    backup = outdated.Group("lan-1", checks_kube_proxy=True)
    assert outdated.OutdatedGroups().decide([backup], 100, silent_s=silent_s, is_answered=False) == demoted


@pytest.mark.parametrize("status", [429, 503])
@pytest.mark.parametrize("retry_after_s", [1, 8, 32])
def test_a_throttled_backup_notices_a_crash_before_the_master_steps_back(status, retry_after_s):
    throttled = Mock(request=Mock(side_effect=ApiError("busy", status=status, retry_after_s=retry_after_s)))
    pause_s = api_probe.ApiProbe(throttled, Mock()).once()
    backup = outdated.Group("lan-1", checks_kube_proxy=True)
    silent_s = outdated.MASTER_SILENCE_S - pause_s - 1
    assert outdated.OutdatedGroups().decide([backup], 100, silent_s=silent_s, is_answered=False)


@pytest.mark.parametrize(
    "nodes, seconds, services, master",
    [("a", 4, [VIP], "b"), ("a", 2, [VIP], "a"), ("abc", 9, [VIP], "a"), ("a", 9, [], "a")],
)
def test_a_deleted_master_hands_its_services_over(nodes, seconds, services, master):
    group = Group(services=services)
    for deleted, duration_s in ((nodes, seconds), ("", 30)):
        for node in group.nodes:
            node.is_deleted = node.name in deleted
        group.run(duration_s)
    assert group.master.name == master
