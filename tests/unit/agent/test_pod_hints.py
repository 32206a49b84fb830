"""The hints about local pods reach the real control socket, and end with their connection."""

import threading
from ipaddress import ip_address

import pytest

from carp_agent.sidecar import pod_hints
from lab.hosts.namespace import wait_until
from unit.agent.fake_sidecar import FakeSidecar

PODS = {"192.0.2.1": True, "2001:db8::1": False}


@pytest.fixture
def sidecar(tmp_path):
    with FakeSidecar(tmp_path) as sidecar:
        sidecar.start()
        yield sidecar


@pytest.fixture
def hints(sidecar, monkeypatch):
    monkeypatch.setattr(pod_hints, "_REPEAT_S", 3600)
    hints = pod_hints.PodHints(str(sidecar.socket_path))
    thread = threading.Thread(target=hints.run, daemon=True)
    thread.start()
    yield hints
    hints.end()
    thread.join(10)
    assert not thread.is_alive()


def wait_for(sidecar, pods):
    expected = {ip_address(address): has_pod for address, has_pod in pods.items()}
    wait_until(lambda: sidecar.local_pods[-1:] == [expected], 10, f"the sidecar expects {pods}")


def test_each_change_arrives_at_once_and_nothing_outlasts_the_agent(sidecar, hints):
    for pods in (PODS, {"192.0.2.1": False}, {}, PODS):
        hints.follow(pods)
        wait_for(sidecar, pods)
    hints.end()
    wait_for(sidecar, {})
    assert len(sidecar.local_pods) == 5


def test_a_sidecar_that_has_restarted_gets_the_hints_again(sidecar, hints, monkeypatch):
    monkeypatch.setattr(pod_hints, "_REPEAT_S", 0.02)
    hints.follow(PODS)
    wait_for(sidecar, PODS)
    sidecar.stop()
    wait_for(sidecar, {})
    sidecar.start()
    wait_for(sidecar, PODS)
