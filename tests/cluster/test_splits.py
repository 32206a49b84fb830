"""The groups that the operator creates keep their master when a backup was cut off."""

import time

import pytest

from lab.clusters.real_cluster import READY_S, VIP
from lab.clusters.survival import hand_over
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import wait_until

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah"),
    pytest.mark.timeout(420),
    pytest.mark.acceptance,
]


def test_the_best_node_does_not_take_the_address_back_after_it_was_cut_off(kubecarp):
    cluster = kubecarp
    cluster.apply(carp_group("intranet", VIP, advertisementInterval="1s"))
    cluster.wait_ready("intranet", address=VIP)
    time.sleep(35)  # By then, the best node has replaced a provisional master.
    best = hand_over(cluster, VIP)
    master = cluster.wait_ready("intranet", other_than=best, address=VIP)["master"]["node"]
    cluster.lab.cut(cluster[best].host)
    try:
        wait_until(lambda: best in cluster.holders(VIP), READY_S, f"{best} takes over")
        time.sleep(7)
    finally:
        cluster.lab.heal(cluster[best].host)
    wait_until(lambda: len(cluster.holders(VIP)) == 1, READY_S, "one master steps down")
    assert cluster.holders(VIP) == [master]
