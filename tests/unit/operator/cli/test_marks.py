"""Where ``kubectl carp`` shows marked pods, and which remedy for dead pods it suggests."""

import json
import re

import pytest

from carp_operator.kube import paths
from unit.operator.cli.samples import INGRESS, detour
from unit.operator.fake_cluster import NODES, FakeApi, Refused, ago, carp_node, event, group, lease, members, node, run

NOTE = "3 of the pods of node-b are set to not ready"
GATEWAY = INGRESS | {"kind": "GatewayClass"}
GUIDE = "docs/how-to/ingress.md"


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
    "bodies, values",
    [
        ([lease(), INGRESS], ["clusterIPs"]),
        ([lease(), GATEWAY], ["clusterIPs"]),
        ([lease(), INGRESS, *map(carp_node, NODES)], ["clusterIPs", "enabled"]),
        ([lease(), detour("node-a", active=False, reason="no kube-proxy")], ["markPods"]),
        ([lease(), INGRESS, detour("node-a", active=False, reason="no kube-proxy", clusterIPs=True)], ["markPods"]),
        ([lease_marked_by("a former leader"), INGRESS], ["clusterIPs"]),
        ([lease_marked_by("operator-1"), INGRESS], []),
        ([lease(), INGRESS, *(detour(name, clusterIPs=True) for name in NODES)], []),
        ([lease()], []),
        ([], []),
    ],
)
def test_doctor_names_the_guide_and_the_values_that_would_keep_requests_from_dead_pods(bodies, values):
    code, text, _ = run(cluster(*bodies), "doctor")
    assert re.findall(r"detour\.(\w+)=true", text) == values
    assert (GUIDE in text) is bool(values)
    assert code == 0


@pytest.mark.parametrize(
    "body, note", [(INGRESS, "not checked, because you may not list ingressclasses;"), (GATEWAY, "clusterIPs=true")]
)
def test_doctor_names_the_guide_and_succeeds_for_a_user_who_may_not_list_ingress_classes(body, note):
    api = cluster(lease(), body)
    api.forbidden.add(paths.ingress_classes())
    text = shown(api, "doctor")
    assert note in text
    assert GUIDE in text
    assert run(api, "doctor")[0] == 0


@pytest.mark.parametrize("bodies, forbidden", [([], []), ([lease()], [paths.carp_nodes()])])
def test_doctor_names_the_guide_but_no_value_if_it_cannot_see_the_remedies(bodies, forbidden):
    api = cluster(INGRESS, *bodies)
    api.forbidden.update(forbidden)
    text = shown(api, "doctor")
    assert "not checked, because the settings of the detour are unknown" in text
    assert GUIDE in text
    assert "=true" not in text
    assert run(api, "doctor")[0] == 0


class BrokenGatewayApi(FakeApi):
    def _check(self, path):
        if path == paths.gateway_classes():
            raise Refused(500, "the conversion webhook failed", "InternalError")
        super()._check(path)


@pytest.mark.parametrize("bodies, note", [([INGRESS], "clusterIPs=true"), ([], "the list of gatewayclasses failed")])
def test_doctor_succeeds_if_the_list_of_gateway_classes_fails(bodies, note):
    api = BrokenGatewayApi(*map(node, NODES), *map(detour, NODES), group("web", *members()), lease(), *bodies)
    code, text, _ = run(api, "doctor")
    assert code == 0
    assert note in " ".join(text.split())
