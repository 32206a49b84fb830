"""``kubectl carp`` waits for the connections of a CarpGroup with ``drainFor``, and shows a node that has some."""

import json

import pytest

from carp_operator.api.group import read_group
from carp_operator.groups.plan.spec_warnings import spec_warnings
from unit.operator.fake_cluster import NODES, FakeApi, FakeClock, carp_node, group, members, node, run


def reporting(state, detour=None, **fields):
    body = carp_node("node-a")
    role = "Master" if state == "Serving" else "Backup"
    body["status"]["groups"] = [{"name": "ingress", "state": role, "draining": {"state": state} | fields}]
    if detour:
        body["status"]["detour"] = detour
    return body


@pytest.mark.parametrize("detour", [None, {"olderConnections": 0}], ids=["without the detour", "with it"])
def test_drain_waits_for_the_move_and_for_the_last_connection(detour):
    api, clock = FakeApi(reporting("Serving", detour)), FakeClock()
    clock.after(5, lambda: api.put(reporting("Draining", detour, connections=30)))
    clock.after(20, lambda: api.put(reporting("Idle", detour)))
    code, out, _ = run(api, "drain", "--wait", "node-a", clock=clock)
    assert (code, out.splitlines()[-1]) == (0, "no open connection needs node-a")
    assert 20 <= clock.monotonic() < 22


@pytest.mark.parametrize(
    "body, words",
    [
        (reporting("Serving"), "node-a is still master of ingress; `kubectl carp maintenance node-a on` ends that"),
        (reporting("Draining", connections=1), "node-a is finishing 1 connection of ingress"),
        (reporting("Draining", connections=30), "node-a is finishing up to 30 connections of ingress"),
        (reporting("Off"), "does not count its connections"),
    ],
)
def test_drain_fails_with_the_reason(body, words):
    code, _, err = run(FakeApi(body), "drain", "--wait", "--timeout=10s", "node-a")
    assert code == 1
    assert words in err


@pytest.mark.parametrize(
    "before, code, level", [("Serving", 1, "error"), ("Draining", 1, "error"), ("Idle", 0, "note")]
)
def test_drain_fails_only_for_the_resets_of_the_move_that_it_has_waited_for(before, code, level):
    after = reporting("Idle", reset=2, reason="of a filter")
    api, clock = FakeApi(after if before == "Idle" else reporting(before)), FakeClock()
    clock.after(5, lambda: api.put(after))
    result, _, err = run(api, "drain", "--wait", "node-a", clock=clock)
    assert result == code
    assert f"{level}: the last move of ingress reset 2 connections, because of a filter" in err


@pytest.mark.parametrize("state, is_shown", [("Draining", True), ("Idle", False)])
def test_the_status_shows_a_node_that_drains_without_failing_the_check(state, is_shown):
    api = FakeApi(*map(node, NODES), group("ingress", *members()), reporting(state, connections=3))
    code, out, _ = run(api, "status", "--check")
    assert (code, "it is finishing 3 connections of ingress" in " ".join(out.split())) == (0, is_shown)


def test_the_simulation_adds_them_to_the_connections_of_services():
    api = FakeApi(reporting("Draining", {"olderConnections": 3}, connections=4))
    assert json.loads(run(api, "drain", "--simulate", "node-a", "-o", "json")[1])["olderConnections"] == 7


def test_a_group_that_cannot_drain_has_a_warning():
    def warnings(**spec):
        body = {"metadata": {"name": "ingress"}, "spec": {"addresses": ["192.0.2.10"]} | spec}
        return list(spec_warnings(read_group(body), None))

    assert warnings(drainFor="5m") == warnings(resetAfter="Never") == []
    (warning,) = warnings(drainFor="5m", resetAfter="Never")
    assert warning.startswith("`drainFor` has no effect if clients are never reset")
