"""After a power cut of all nodes every node has its share of the groups again, whichever of them is back first."""

import time
from collections import Counter
from contextlib import ExitStack

import pytest

from lab.clusters.real_cluster import READY_S, RealCluster
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import wait_until
from lab.kube.groups import GROUP
from lab.kube.kube_client import Json
from lab.traffic.prober import Prober
from lab.traffic.web_server import PORT, web_server

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah"),
    pytest.mark.timeout(600),
]

ADDRESSES = {f"share-{number}": f"10.77.0.{number}" for number in range(120, 150)}
BALANCED_S = 120.0
"""From when every node is Ready again. A master that has heard no other one gives way for five minutes."""
SERVICE: Json = {
    "apiVersion": "v1",
    "kind": "Service",
    "metadata": {"name": "shared", "namespace": "default"},
    "spec": {
        "selector": {"app": "web"},
        "ports": [{"port": 80, "targetPort": PORT}],
        "externalIPs": list(ADDRESSES.values()),
    },
}


def shares(cluster: RealCluster) -> Counter[str]:
    """Of how many groups each node has the address, as the kernels have it."""
    nodes = [node for node in cluster.nodes.values() if node.is_on]
    return Counter({node.name: len(set(node.host.held_addresses(*ADDRESSES.values()))) for node in nodes})


def are_balanced(cluster: RealCluster) -> bool:
    found = shares(cluster)
    return found.total() == len(ADDRESSES) and all(8 <= found[name] <= 12 for name in cluster.nodes)


def wait_web_server(cluster: RealCluster, pods: int) -> None:
    """Until Kubernetes knows that so many pods answer, and no other."""
    cluster.api.wait(
        "apps/v1/DaemonSet",
        "web",
        lambda one: one["status"]["numberReady"] == pods,
        "is ready",
        namespace="default",
        timeout_s=READY_S,
    )


@pytest.mark.acceptance
def test_after_a_power_cut_of_all_nodes_each_has_its_share_and_no_connection_is_refused_meanwhile(
    kubecarp: RealCluster,
) -> None:
    kubecarp.apply(web_server(), SERVICE, *(carp_group(name, address) for name, address in ADDRESSES.items()))
    try:
        wait_web_server(kubecarp, 3)
        wait_until(lambda: shares(kubecarp).total() == len(ADDRESSES), 60, "every address has a master", 1.0)
        for node in kubecarp.nodes.values():
            node.power_off()
        first, *others = kubecarp.nodes.values()
        first.power_on()
        wait_until(
            lambda: shares(kubecarp)[first.name] == len(ADDRESSES),
            90,
            "the first node that is back has every address",
            1.0,
        )
        wait_web_server(kubecarp, 1)
        with ExitStack() as stack:
            probers = [
                stack.enter_context(Prober(kubecarp.client, address, every_ms=50, how=["--knock", "80"]))
                for address in ADDRESSES.values()
            ]
            wait_until(lambda: all(prober.answering for prober in probers), 60, "every address answers", 0.5)
            began = time.monotonic()
            for node in others:
                node.power_on()
            kubecarp.wait_nodes()
            wait_until(
                lambda: are_balanced(kubecarp), BALANCED_S, "every node has between 8 and 12 of the 30 addresses", 2.0
            )
            lost = {
                address: prober.stop().since(began) for address, prober in zip(ADDRESSES.values(), probers, strict=True)
            }
        assert {address: outages for address, outages in lost.items() if outages} == {}
    finally:
        for name in ADDRESSES:
            kubecarp.api.delete(GROUP, name)
        kubecarp.api.delete("v1/Service", "shared", "default")
