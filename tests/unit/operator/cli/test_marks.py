"""Where ``kubectl carp`` shows marked pods, and when it suggests them."""

import json

import pytest

from carp_operator.kube import paths
from unit.operator.fake_cluster import NODES, FakeApi, ago, carp_node, event, group, lease, members, node, run

NOTE = "3 of the pods of node-b are set to not ready"
INGRESS = {"kind": "IngressClass", "metadata": {"name": "traefik"}}


def detour(name, **status):
    body = carp_node(name)
    body["status"]["detour"] = {"active": True, "probing": True} | status
    return body


def cluster(*bodies):
    return FakeApi(*map(node, NODES), *map(detour, NODES), group("web", *members()), *bodies)


def mark(age_s):
    return event("node-b", "PodsMarked", NOTE, age_s=age_s)


def shown(api, *argv):
    return " ".join(run(api, *argv)[1].split())


def test_the_status_shows_the_marks_of_this_silence():
    silent = detour("node-a", avoidedHosts=[{"name": "node-b", "state": "Dead", "since": ago(15)}])
    assert NOTE in shown(cluster(silent, mark(13)), "status")
    assert NOTE not in shown(cluster(silent, mark(600)), "status")
    assert NOTE not in shown(cluster(mark(13)), "status")


def test_the_timeline_shows_the_marks_of_this_failover():
    api = cluster(mark(13))
    takeover = {
        "time": ago(15),
        "group": "web",
        "event": "transition",
        "from": "BACKUP",
        "to": "MASTER",
        "msg": "BACKUP -> MASTER: why",
    }
    api.logs = {"node-a": json.dumps(takeover)}
    assert f"+2000 ms operator {NOTE}" in shown(api, "timeline", "web")
    assert NOTE in shown(api, "timeline", "web", "-o", "html")
    api.put(mark(600))
    assert "operator" not in shown(api, "timeline", "web", "-o", "html")


def lease_marked_by(holder):
    body = lease()
    body["metadata"]["annotations"] = {"kubecarp.io/marks-pods": holder}
    return body


@pytest.mark.parametrize(
    "bodies, unprotected",
    [
        ([lease(), INGRESS], "your ingress controller"),
        ([lease(), INGRESS | {"kind": "GatewayClass"}], "your ingress controller"),
        ([lease(), detour("node-a", active=False, reason="no kube-proxy")], "the proxy of your Services"),
        ([lease_marked_by("a former leader"), INGRESS], "your ingress controller"),
        ([lease_marked_by("operator-1"), INGRESS], ""),
        ([lease()], ""),
        ([INGRESS], ""),
    ],
)
def test_doctor_suggests_mark_pods_where_it_would_help(bodies, unprotected):
    api = cluster(*bodies)
    text = shown(api, "doctor")
    assert ("detour.markPods=true" in text) is bool(unprotected)
    assert unprotected in text
    assert run(api, "doctor")[0] == 0


def test_doctor_does_not_guess_what_the_user_may_not_read():
    api = cluster(lease(), INGRESS)
    api.forbidden.add(paths.ingress_classes())
    assert "markPods" not in shown(api, "doctor")
