"""The address of a Service beside the network of the pods."""

import pytest

from lab.clusters.pod_network import ingress_policy
from lab.hosts.namespace import wait_until
from lab.kube.services import assigned
from lab.traffic.web_server import ask, connect, wait_served, web_service

pytestmark = [pytest.mark.needs("machines", "kubernetes", "kubelet", "containerd", "buildah"), pytest.mark.timeout(420)]

CHANGED_S = 60.0


def is_refused(cluster, address):
    """kube-router rejects what a policy forbids. Silence would prove nothing on a busy machine."""
    try:
        connect(cluster, address, 80).close()
    except OSError as error:
        return isinstance(error, ConnectionRefusedError)
    return False


@pytest.mark.acceptance
@pytest.mark.needs("kube-router")
def test_a_network_policy_forbids_and_allows_a_client(web):
    web.apply(web_service("web", externalTrafficPolicy="Local"))
    (address,) = assigned(web.api)
    wait_served(web, address)
    web.apply(ingress_policy("web", allowed="10.77.0.222"))
    try:
        wait_until(lambda: is_refused(web, address), CHANGED_S, "the policy forbids the client", 0.1)
        assert not any(ask(web, address) for _ in range(5))
        web.apply(ingress_policy("web", allowed=web.client.address()))
        wait_until(lambda: ask(web, address), CHANGED_S, "the policy allows the client", 0.1)
    finally:
        web.api.delete("networking.k8s.io/v1/NetworkPolicy", "web", "default")


@pytest.mark.acceptance
def test_every_node_reaches_all_pods_of_a_service_and_so_does_the_master(web):
    web.apply(web_service("web"))
    (address,) = assigned(web.api)
    wait_served(web, address)
    for node in web.nodes.values():

        def reaches_all(host=node.host):
            return {ask(web, address, source=host) for _ in range(30)} == set(web.nodes)

        wait_until(reaches_all, CHANGED_S, f"{node.name} reaches every pod", 0.1)
