"""The address of a control plane, made as examples/kubeadm says: static pods hold it where an API server answers.

The DaemonSet of the chart runs on the same nodes and the same interface. kubelets and kubectl know no other way to the
API, and the node that holds it dies.
"""

import signal
import time

import pytest

from cluster.control_plane_address import (
    API_ADDRESS,
    CHECKED_S,
    CONTROL_PLANES,
    UP_S,
    answers,
    holders,
    kubectl,
    lease_of,
    start_api_server,
)
from lab.clusters.real_cluster import VIP, RealCluster
from lab.hosts.namespace import wait_until

pytestmark = [pytest.mark.needs("machines", "kubernetes", "kubelet", "containerd", "buildah"), pytest.mark.timeout(600)]

DETECTED_MS = 1500
"""Half a second on a quiet machine; here two API servers have just been started."""
API_AWAY_S = 10.0
"""kubectl gives up on each try after 2 s and is tried again."""


def lives(cluster: RealCluster, name: str) -> bool:
    """What the health check of the example asks."""
    return kubectl(cluster, "get", "--raw=/livez", server=cluster[name].address) == "ok"


@pytest.mark.acceptance
def test_the_address_leaves_an_api_server_that_does_not_answer_and_a_node_that_dies(
    control_planes: RealCluster, goal
) -> None:
    cluster = control_planes
    first, *others = holders(cluster)
    assert others == []
    assert cluster.holders(VIP), "the DaemonSet's address is served beside it"
    cluster[first].stop_program("kube-apiserver", signal.SIGKILL)
    second = next(name for name in CONTROL_PLANES if name != first)
    wait_until(lambda: holders(cluster) == [second], 30, "the address has gone to the other one", 0.1)
    wait_until(lambda: answers(cluster), 30, "kubectl goes through it", 0.1)
    start_api_server(cluster, first)
    wait_until(lambda: lives(cluster, first), UP_S, "the first API server answers again", 0.2)
    time.sleep(CHECKED_S)

    with cluster.prober(API_ADDRESS) as address:
        address.wait_answering()
        cluster[second].power_off()
        died = time.monotonic()
        wait_until(lambda: answers(cluster), 30, "kubectl goes through the address again", 0.05)
        api_away_s = time.monotonic() - died
        address.wait_answering()
        result = address.stop()
    goal("outage", result.longest_ms, limit_ms=DETECTED_MS)
    assert api_away_s < API_AWAY_S
    assert holders(cluster) == [first]
    survivors = [name for name in cluster.nodes if name != second]
    before = {name: lease_of(cluster, name) for name in survivors}
    wait_until(
        lambda: all(lease_of(cluster, name) > before[name] for name in survivors),
        60,
        "the other kubelets report again",
        1,
    )
