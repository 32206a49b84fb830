"""kubecarp does not disturb the features that kube-proxy gives every Service of type LoadBalancer."""

import contextlib
import socket
from typing import Any

import pytest

from lab.clusters.real_cluster import VIP, RealCluster
from lab.hosts.namespace import wait_until
from lab.kube.kube_client import Json
from lab.kube.services import SERVICE, addresses_of, assigned
from lab.traffic.web_server import PORT, TRY_S, ask, connect, web_service

pytestmark = [
    pytest.mark.acceptance,
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah"),
    pytest.mark.timeout(420),
]

ANOTHER = "10.77.0.220"
"""An address of the pool, which a Service can ask for."""
CHANGED_S = 30.0
"""Until kube-proxy has followed a change."""


def change(cluster: RealCluster, **spec: Any) -> None:
    cluster.api.patch(SERVICE, "web", {"spec": spec}, "default")


def wait_answers(cluster: RealCluster, address: str, how: bool = True) -> None:
    """Until the client outside gets an answer, or gets none."""
    wait_until(
        lambda: bool(ask(cluster, address)) == how,
        CHANGED_S,
        f"{address} {'answers' if how else 'does not answer'}",
        0.1,
    )


def served(cluster: RealCluster, **spec: Any) -> str:
    """The address of a new Service that answers."""
    cluster.apply(web_service("web", **spec))
    (address,) = assigned(cluster.api)
    wait_answers(cluster, address)
    return address


def test_a_service_becomes_a_load_balancer_and_ceases_to_be_one(web: RealCluster) -> None:
    for kind in ("ClusterIP", "NodePort"):
        web.apply(web_service("web", type=kind))
    change(web, type="LoadBalancer")
    (address,) = assigned(web.api)
    wait_answers(web, address)
    for pods, answers in (({"app": "none"}, False), ({"app": "web"}, True)):
        change(web, selector=pods)
        wait_answers(web, address, answers)
    ports: list[Json] = web.api.get(SERVICE, "web", "default")["spec"]["ports"]
    change(web, ports=[ports[0] | {"nodePort": 32123}])
    wait_answers(web, address)
    assert assigned(web.api) == [address]
    web.api.patch(SERVICE, "web", {"metadata": {"annotations": {"kubecarp.io/addresses": ANOTHER}}}, "default")
    wait_answers(web, ANOTHER)
    wait_until(lambda: not web.holders(address), CHANGED_S, "no node has the former address", 0.1)
    change(web, type="ClusterIP")
    wait_until(lambda: not web.holders(ANOTHER), CHANGED_S, "no node has the address", 0.1)
    assert not addresses_of(web.api.get(SERVICE, "web", "default"))


def test_only_clients_of_the_source_ranges_are_served(web: RealCluster) -> None:
    client = f"{web.client.address()}/32"
    address = served(web, loadBalancerSourceRanges=[client])
    for ranges, answers in (
        (["10.77.0.250/32"], False),
        (["10.77.0.250/32", client], True),
        (["10.77.0.250/32"], False),
        (None, True),
    ):
        change(web, loadBalancerSourceRanges=ranges)
        wait_answers(web, address, answers)


def test_a_client_outside_the_source_ranges_reaches_no_port_of_any_virtual_ip(web):
    def connects(address, port):
        with contextlib.suppress(OSError), connect(web, address, port):
            return True
        return False

    def node_port(name):
        return web.api.get(SERVICE, name, "default")["spec"]["ports"][0]["nodePort"]

    for node in web.nodes.values():
        node.use_proxy_mode("iptables")  # The default of kube-proxy, which accepts NodePorts at every address.
    web.apply(web_service("ingress", type="NodePort"))
    address = served(web)
    wait_until(lambda: connects(VIP, node_port("web")), CHANGED_S, "the NodePort answers at the group", 0.1)
    change(web, loadBalancerSourceRanges=["10.77.0.250/32"])
    ways = [(vip, port) for vip in (address, VIP) for port in (80, node_port("web"))]
    wait_until(lambda: not any(connects(*way) for way in ways), CHANGED_S, "every way is closed", 0.1)
    assert connects(VIP, node_port("ingress"))
    assert not connects(address, node_port("ingress"))
    web.api.delete(SERVICE, "ingress", "default")


def test_a_client_stays_with_its_pod_where_the_service_says_so(web: RealCluster) -> None:
    address = served(web, sessionAffinity="ClientIP")
    assert len({ask(web, address) for _ in range(30)}) == 1
    change(web, sessionAffinity="None")
    wait_until(lambda: len({ask(web, address) for _ in range(30)}) > 1, CHANGED_S, "several pods answer", 0.1)


def test_a_service_needs_no_node_ports(web: RealCluster) -> None:
    address = served(web, allocateLoadBalancerNodePorts=False)
    assert "nodePort" not in web.api.get(SERVICE, "web", "default")["spec"]["ports"][0]
    change(web, allocateLoadBalancerNodePorts=True)
    wait_answers(web, address)
    assert assigned(web.api) == [address]


def test_one_service_has_a_port_with_tcp_and_udp(web: RealCluster) -> None:
    """A client that keeps its source port reaches another pod when the one that answered is gone."""
    both = [{"name": name, "protocol": name.upper(), "port": 80, "targetPort": PORT} for name in ("tcp", "udp")]
    address = served(web, ports=both)
    with contextlib.closing(web.client.namespace.socket(socket.AF_INET, socket.SOCK_DGRAM)) as datagrams:
        datagrams.settimeout(TRY_S)

        def answer() -> str:
            try:
                datagrams.sendto(b"?", (address, 80))
                return datagrams.recv(100).decode()
            except OSError:
                return ""

        first = wait_until(answer, CHANGED_S, "a pod answers a datagram")
        other = next(name for name in web.nodes if name != first)
        only_there = {"spec": {"template": {"spec": {"nodeSelector": {"kubernetes.io/hostname": other}}}}}
        web.api.patch("apps/v1/DaemonSet", "web", only_there, "default")
        wait_until(lambda: answer() not in ("", first), CHANGED_S, "another pod answers the same source port")


@pytest.mark.parametrize("policy", ["Cluster", "Local"])
def test_pods_reach_a_service_by_its_outer_address(web: RealCluster, policy: str) -> None:
    address = served(web, externalTrafficPolicy=policy)
    question = f"import urllib.request as web; print(web.urlopen('http://{address}', timeout=2).read().decode())"
    # The pods of the test before may still be ending.
    pods = [pod for pod in web.api.list("v1/Pod", "default") if "deletionTimestamp" not in pod["metadata"]]
    assert pods
    for pod in pods:
        node = web[pod["spec"]["nodeName"]]
        process = node.process_of(pod["status"]["containerStatuses"][0]["containerID"])
        assert node.run("nsenter", "--target", str(process), "--net", "python3", "-c", question).strip() in web.nodes
