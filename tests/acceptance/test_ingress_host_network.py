"""The manual's ingress controller with hostNetwork, behind a CarpGroup: its rollouts lose no new connection."""

import pytest

from lab.clusters import ingress
from lab.clusters.ingress_guide import host_network_cluster
from lab.clusters.real_cluster import READY_S, VIP
from lab.hosts.namespace import wait_until

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "helm4", "containerd", "buildah", "traefik"),
    pytest.mark.timeout(1200),
    pytest.mark.timing,
]

ROLLOUTS = 5
WAY = ingress.Way(VIP)


@pytest.fixture
def cluster(tmp_path):
    with host_network_cluster(tmp_path) as made:
        yield made


def test_no_new_connection_fails_in_five_rollouts(cluster):
    client = cluster.client.namespace
    wait_until(lambda: all(ingress.request(client, WAY).node for _ in range(25)), READY_S, "Traefik serves", 0.5)
    before = cluster.status("ingress")["transitions"]
    with ingress.Requests(client, WAY, ROLLOUTS * 2 * READY_S) as requests:
        for _ in range(ROLLOUTS):
            for step in "restart", "status":
                cluster.plane.run("kubectl", "-n", "edge", "rollout", step, "daemonset/traefik", timeout_s=2 * READY_S)
    moves = cluster.status("ingress")["transitions"] - before
    failures = [request.failure for request in requests.made if request.failure]
    print(f"\n{len(failures)} of {len(requests.made)} requests failed in {moves} moves")
    assert moves >= ROLLOUTS
    assert failures == []
