"""In a real cluster, two namespaces share an address through reinstallations and a rollback."""

import contextlib
import socket

import pytest

from lab.clusters.image import released_image
from lab.clusters.real_cluster import NAMESPACE, READY_S, RELEASE, RealCluster
from lab.hosts.namespace import wait_until
from lab.kube.services import SERVICE, addresses_of, assigned, assignment, carp_pool
from lab.released import LAST_RELEASE, unpack
from lab.traffic.prober import Prober
from lab.traffic.web_server import PORT, web_server, web_service

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "helm4", "containerd", "buildah"),
    pytest.mark.timeout(1200),
]
ADDRESS = "10.77.0.125"
REQUEST = {"metallb.io/loadBalancerIPs": ADDRESS}
SHARED = REQUEST | {"metallb.io/allow-shared-ip": "front-door"}
PORTS = {"proxy": 443, "code": 2222}


def helm(cluster, command, *words):
    flags = ["--namespace", NAMESPACE, "--wait", "--timeout", "300s"]
    cluster.helm(command, RELEASE, *map(str, words), *flags, timeout_s=330)


def install(cluster, namespace):
    bodies = (
        web_server(),
        web_service("web", annotations=SHARED, ports=[{"port": PORTS[namespace], "targetPort": PORT}]),
    )
    for body in bodies:
        body["metadata"]["namespace"] = namespace
    cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}, *bodies)


def wait_served(cluster, namespaces):
    def is_served(namespace):
        with cluster.client.namespace.socket(socket.AF_INET, socket.SOCK_STREAM) as client:
            client.settimeout(1)
            connects = client.connect_ex((ADDRESS, PORTS[namespace])) == 0
        return connects and addresses_of(cluster.api.get(SERVICE, "web", namespace)) == [ADDRESS]

    wait_until(lambda: all(map(is_served, namespaces)), READY_S, f"the address serves {list(namespaces)}", 0.5)


def test_two_namespaces_share_an_address_through_reinstallations_and_a_rollback(tmp_path):
    tree = unpack(LAST_RELEASE, tmp_path)
    with contextlib.closing(RealCluster(2, images=[released_image(tree)], packages=False)) as cluster:
        helm(cluster, "install", tree / "charts/kubecarp", "--create-namespace")
        helm(cluster, "upgrade", cluster.release.chart)
        cluster.apply(carp_pool("lan", "10.77.0.120-10.77.0.127"))
        patch = '{"spec": {"shareAcrossNamespaces": true}}'
        cluster.plane.kubectl("patch", "carppool", "lan", "--type", "merge", "--patch", patch)
        for namespace in PORTS:
            install(cluster, namespace)
        wait_served(cluster, PORTS)
        for namespace in PORTS:
            cluster.plane.kubectl("delete", "service", "web", "--namespace", namespace)
            wait_served(cluster, PORTS.keys() - {namespace})
            install(cluster, namespace)
            wait_served(cluster, PORTS)

        cluster.apply(web_service("third", annotations=REQUEST))
        third = cluster.api.wait(SERVICE, "third", assignment, "has a condition", namespace="default")
        assert (assignment(third)["reason"], addresses_of(third)) == ("AddressTaken", [])

        with Prober(cluster.client, ADDRESS, how=["--late-answer-ms", "1000"]) as prober:
            prober.wait_answering()
            pods = {name: cluster.node_pod(name)["metadata"]["uid"] for name in cluster.nodes}
            helm(cluster, "rollback", 1)
            for name, uid in pods.items():
                cluster.wait_node_pod(name, other_than=uid)
            cluster.apply(web_service("later"))
            assigned(cluster.api, "later")  # The old operator has made a plan.
            assert prober.stop().lost == 0
        wait_served(cluster, PORTS)
