"""When the threads of the agent ask the sidecar, the detour and the kernel again."""

import contextlib
from types import SimpleNamespace
from unittest.mock import Mock, call

import pytest

from carp_agent.errors import SidecarGone
from carp_agent.node_checks import local_pods_monitor
from carp_agent.report import detour_status
from carp_agent.sidecar import client as sidecar
from carp_common.documents.detour_view import STATUS_FILE
from carp_common.documents.schema import write
from lab.fakes.watched import watched_node


class Control:
    """A control socket on a virtual clock, whose sidecar answers each request after a delay, and ends at the second."""

    def __init__(self, answer, delay_s):
        self.now, self.requests = 100, []
        self._answers, self._delay_s = [answer], delay_s

    def send(self, *, command):
        self.requests.append((command, round(self.now - 100, 3)))
        if len(self.requests) > 1:
            raise SidecarGone("")

    def read(self, timeout_s):
        is_answered = self._answers and self._delay_s < timeout_s
        self.now += self._delay_s if is_answered else timeout_s
        return self._answers.pop() if is_answered else None


@pytest.fixture
def follow(monkeypatch):
    def follow(answer, delay_s):
        control, listener = Control(answer, delay_s), Mock()
        monkeypatch.setattr(sidecar, "time", SimpleNamespace(monotonic=lambda: control.now, sleep=lambda _: None))
        monkeypatch.setattr(sidecar, "SidecarConnection", lambda _: contextlib.nullcontext(control))
        sidecar.StatusFollower("socket", listener.report, listener.warn).once()
        return control.requests, listener.mock_calls

    return follow


@pytest.mark.parametrize(
    "status, delay_s, asked_at",
    [
        ({}, 0, 10),
        ({}, 0.04, 20.04),
        ({}, 4.5, 34.5),
        ({"listening_s": 0.5}, 0, 0.5),
        ({"listening_s": 0.0}, 0, 10),
        ({"groups": [{"name": "web", "client_list": {"reason": "", "unprotected": ["why"]}}]}, 0, 4),
    ],
)
def test_a_slow_sidecar_is_asked_later_and_one_with_an_unfinished_status_sooner(follow, status, delay_s, asked_at):
    requests, told = follow({"ok": True, "result": status}, delay_s)
    assert requests[:2] == [("watch", 0), ("status", asked_at)]
    assert told == [call.report(status), call.report(None)]


def test_a_sidecar_without_a_status_counts_as_absent_only_after_its_time_to_start(follow):
    refusal = {"ok": False, "error": 300 * "x", "result": {}}
    assert follow(refusal, 2.9)[1] == [call.warn(f"the sidecar refused to report its status: {200 * 'x'}")]
    assert follow(refusal, 6)[1] == [call.warn("the sidecar did not answer within 5 s"), call.report(None)]


def test_the_status_of_the_detour_is_read_after_each_change_until_the_end(tmp_path, monkeypatch):
    def changes(path, period_s):
        assert (path, period_s) == (tmp_path / STATUS_FILE, 1.5)
        path.write_text('{"active": true, "withoutRules": [4]}')
        yield
        status.end()
        yield
        pytest.fail("the thread goes on")

    monkeypatch.setattr(detour_status, "changes", changes)
    monkeypatch.setattr("socket.if_nametoindex", {"cilium_host": 7}.get)
    news = []
    status = detour_status.DetourStatus(str(tmp_path), news.append, cluster_ips=True)
    status.run()
    assert list(map(write, news)) == [{"active": True, "clusterIPs": True, "cilium": True}]
    assert status.without_rules == {4}


@pytest.mark.parametrize(
    "checks, change_for, pauses_s",
    [
        ((), None, [None, None]),
        (["check"], lambda *_: {}, [5, 5]),
        (["check"], lambda _, facts: facts.backends(), [5, 0.5]),
    ],
    ids=["no check", "kube-proxy answers", "the pods decide"],
)
def test_local_pods_are_polled_often_only_while_they_decide(monkeypatch, checks, change_for, pauses_s):
    def wait(pause_s):
        paused.append(pause_s)
        assert len(paused) <= 2
        if len(paused) == 2:
            monitor.end()

    monkeypatch.setattr(local_pods_monitor, "pod_checks", lambda _: checks)
    monkeypatch.setattr(local_pods_monitor, "change_for", change_for)
    monkeypatch.setattr(local_pods_monitor, "server_sockets", {"TCP": []}.get)
    paused, monitor = [], local_pods_monitor.LocalPodsMonitor("a", 0, Mock(backends={}, own_proxy_pods={}), Mock())
    monitor._wake.wait = wait
    monitor.follow(watched_node("a", "uid", 1, {}, {}))
    monitor.run()
    assert paused == pauses_s
