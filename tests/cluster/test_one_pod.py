"""A Service with one pod and the policy Local follows its pod, and survives a new pod of kubecarp on that node."""

import pytest

from lab import one_pod
from lab.cluster_faults import FAULTS
from lab.connections import NewConnections, OpenConnections
from lab.services import assigned
from lab.web_server import group_of, web_service

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah"),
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
    one_pod.roll_out(web, "node-2")
    one_pod.wait_rolled_out(web, "node-2", address)
    with OpenConnections(web.client.namespace) as connections, NewConnections(web.client.namespace, address) as new:
        connections.open(address, 10)
        FAULTS["pod deleted"].hurt(web, "node-2")
        web.wait_ready(group_of(web, address)["metadata"]["name"], address=address)
        assert connections.lost() == []
    assert {call.answered for call in new.calls} == {True}
    assert web.holders(address) == ["node-2"]
