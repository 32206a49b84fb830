"""A probable mistake in the spec of a group gets a warning, and the group runs all the same."""

import pytest

from carp_operator.controller.cache import Kind
from lab.fakes.world import Cluster
from unit.operator.cli.samples import doctor
from unit.operator.fake_cluster import FakeApi, group, members, run

UNKNOWN_NODE = {"priorities": [{"node": "d", "priority": 0}]}


def check(action, **fields):
    return {"healthChecks": [{"name": "web", action: fields}]}


MISTAKES = [
    (UNKNOWN_NODE, "`priorities` lists unknown nodes: d"),
    (check("httpGet", host="127.0.0.1:80", port=80), "`host` of the health check web"),
    (check("tcpSocket", host="$(NODE_IP):80", port=80), "`host` of the health check web"),
    (check("ping", host="http://router"), "`host` of the health check web"),
]


def running(spec):
    cluster = Cluster()
    cluster.settle()
    cluster.apply_group("web", **spec)
    cluster.settle()
    cluster.elect()
    cluster.settle()
    return cluster


def warnings(cluster):
    return [event.note for event in cluster.events if event.warning]


@pytest.mark.parametrize("spec, words", MISTAKES)
def test_a_mistake_is_in_the_condition_and_in_one_event(spec, words):
    cluster = running(spec)
    cluster.restart()
    cluster.settle()
    status, reason, message = cluster.condition("web", "Accepted")
    assert (status, reason, words in message) == ("True", "Accepted", True)
    assert cluster.entries("web").keys() == {"a", "b", "c"}
    (note,) = warnings(cluster)
    assert words in note


@pytest.mark.parametrize("spec, words", MISTAKES)
def test_doctor_notes_a_mistake(spec, words):
    code, out = doctor(group("web", *members(), spec=spec))
    assert (code, words in out) == (0, True)


@pytest.mark.parametrize("host", ["::1", "fe80::1%eth0", "$(NODE_IP)", "db.example.com"])
def test_a_plain_host_gets_no_warning(host):
    assert not warnings(running(check("tcpSocket", host=host, port=80)))


def test_the_event_names_only_the_nodes_that_are_unknown():
    (note,) = warnings(running({"priorities": [{"node": name, "priority": 200} for name in "ad"]}))
    assert "unknown nodes: d" in note


def test_the_warning_follows_a_node_that_is_never_a_member():
    cluster = running(UNKNOWN_NODE | {"nodeSelector": {"matchExpressions": [{"key": "x", "operator": "DoesNotExist"}]}})
    cluster.settle()
    cluster.add_node("d", "10.77.0.4", labels={"x": "y"})
    cluster.settle()
    assert "unknown" not in cluster.condition("web", "Accepted")[2]
    cluster.delete(Kind.NODE, "d")
    cluster.settle()
    assert "unknown nodes: d" in cluster.condition("web", "Accepted")[2]


def test_a_node_that_has_not_joined_does_not_fail_the_check():
    stored = running(UNKNOWN_NODE).objects[Kind.GROUP]["web"]
    assert run(FakeApi(stored), "status", "--check")[0] == 0
