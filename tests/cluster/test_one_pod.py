"""A Service with one pod and the policy Local follows its pod, and survives a new pod of kubecarp on that node."""

import re

import pytest

from lab.clusters import one_pod
from lab.clusters.alarms import no_alarms, warnings
from lab.clusters.cluster_faults import FAULTS
from lab.clusters.real_cluster import READY_S
from lab.hosts.namespace import wait_until
from lab.kube.services import assigned
from lab.traffic.connections import NewConnections, OpenConnections
from lab.traffic.web_server import ask, group_of, web_service

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah", "promtool"),
    pytest.mark.timeout(420),
]


@pytest.fixture
def address(web):
    one_pod.roll_out(web, "node-1")
    web.apply(web_service("web", **one_pod.SPEC))
    yield assigned(web.api)[0]
    web.api.delete(one_pod.DEPLOYMENT, one_pod.NAME, "default")


def test_the_address_stays_with_the_only_pod(web, address):
    one_pod.wait_rolled_out(web, "node-1", address)
    with no_alarms(web):
        one_pod.roll_out(web, "node-2")
        one_pod.wait_rolled_out(web, "node-2", address)
        with OpenConnections(web.client.namespace) as connections, NewConnections(web.client.namespace, address) as new:
            connections.open(address, 10)
            FAULTS["pod deleted"].hurt(web, "node-2")
            web.wait_ready(group_of(web, address)["metadata"]["name"], address=address)
            assert connections.lost() == []
    assert {call.answered for call in new.calls} == {True}
    assert web.holders(address) == ["node-2"]


@pytest.mark.acceptance
def test_a_drain_raises_no_alarm_while_the_terminating_pod_serves(web, address):
    one_pod.wait_rolled_out(web, "node-1", address)
    slow = {
        "name": "web",
        "lifecycle": {"preStop": {"sleep": {"seconds": 30}}},
        "readinessProbe": {"initialDelaySeconds": 10},
    }
    template = {"spec": {"nodeName": None, "terminationGracePeriodSeconds": 35, "containers": [slow]}}
    web.api.patch(one_pod.DEPLOYMENT, one_pod.NAME, {"spec": {"template": template}}, "default", how="strategic")
    web.plane.run("kubectl", "rollout", "status", f"deployment/{one_pod.NAME}", timeout_s=READY_S)
    pods = web.api.list("v1/Pod", "default", labelSelector=f"app={one_pod.NAME}")
    (node,) = (pod["spec"]["nodeName"] for pod in pods if "deletionTimestamp" not in pod["metadata"])
    one_pod.wait_rolled_out(web, node, address)
    try:
        with no_alarms(web):
            FAULTS["node drained"].hurt(web, node)
            assert ask(web, address) in set(web.nodes) - {node}
    finally:
        FAULTS["node drained"].heal(web, node)


@pytest.mark.acceptance
def test_the_node_of_a_new_pod_is_not_blamed_for_the_time_without_a_pod(web, address):
    one_pod.wait_rolled_out(web, "node-1", address)
    earlier = warnings(web)
    for node in ("node-2", "node-3", "node-1"):
        web.api.delete(one_pod.DEPLOYMENT, one_pod.NAME, "default")
        wait_until(lambda: "unserved" in group_of(web, address)["status"], READY_S, "the outage is shown", 0.3)
        one_pod.roll_out(web, node)
        one_pod.wait_rolled_out(web, node, address)
    new = [text for uid, text in warnings(web).items() if uid not in earlier]
    assert new
    assert [text for text in new if not re.search("no member has a ready pod|has no ready pod; start", text)] == []
