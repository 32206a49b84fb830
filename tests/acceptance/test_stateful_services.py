"""File servers, databases and virtual machines in a real cluster: one pod serves, and another takes its place."""

import contextlib
import time

import pytest

from lab.clusters.bad_days import sentences, status
from lab.clusters.pod_network import PodNetwork
from lab.clusters.real_cluster import READY_S, RealCluster
from lab.clusters.stateful import POD, PORT, SamePortClient, start_pod, written_slice
from lab.clusters.survival import hand_over
from lab.hosts.namespace import wait_until
from lab.kube.services import SERVICE, assigned, carp_pool, service
from lab.traffic.web_server import connect

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah"),
    pytest.mark.timeout(900),
    pytest.mark.timing,
]

LOCAL, SPREAD = {"externalTrafficPolicy": "Local"}, {"annotations": {"kubecarp.io/spread": "TCP"}}
SLICE = "discovery.k8s.io/v1/EndpointSlice"


@pytest.fixture(scope="module")
def shared_cluster():
    network = PodNetwork()
    network.proxy_flags = ("--proxy-mode=iptables",)
    with contextlib.closing(RealCluster(packages=False, network=network)) as cluster:
        cluster.install()
        cluster.apply(carp_pool("lan", "10.77.0.101-10.77.0.140"))
        yield cluster


@pytest.fixture
def cluster(shared_cluster):
    shared_cluster.repair()
    yield shared_cluster
    for kind in (SERVICE, SLICE, POD):
        for name in {one["metadata"]["name"] for one in shared_cluster.api.list(kind, "default")} - {"kubernetes"}:
            shared_cluster.api.delete(kind, name, "default", missing_ok=True)


def expose(cluster, name, selector, labels=None, **options):
    body = service(name, selector=selector, ports=[{"port": 80, "targetPort": PORT}], **options)
    body["metadata"]["labels"] = labels or {}
    cluster.apply(body)
    return assigned(cluster.api, name)[0]


def set_labels(cluster, pod, **labels):
    cluster.api.patch(POD, pod, {"metadata": {"labels": labels}}, "default")


def move(cluster, address, node):
    while wait_until(lambda: cluster.holders(address), READY_S, f"{address} has a master") != [node]:
        former = hand_over(cluster, address)
        wait_until(lambda: former not in cluster.holders(address), READY_S, f"{address} moves")  # noqa: B023


def delays_s(clients, pod, since):
    """The seconds after which that pod answered each client. Fails if one still hangs after 15 s."""
    with contextlib.suppress(Exception):
        wait_until(lambda: all(pod in one.first_answers for one in clients.values()), 15, f"{pod} answers", 0.1)
    delays = {name: round(one.first_answers.get(pod, float("inf")) - since, 1) for name, one in clients.items()}
    print(pod, delays)
    assert max(delays.values()) < 15, delays
    return delays


@pytest.mark.parametrize("event", ["restart", "rollout", "drain"])
def test_a_client_that_keeps_its_port_reaches_the_new_pod(cluster, event, goal):
    selector = {"app": event}
    start_pod(cluster, f"{event}-old", "node-1", **selector)
    kinds = {"beside": {}, "apart": {}, "local": LOCAL, "spread": SPREAD}
    addresses = {name: expose(cluster, f"{event}-{name}", selector, **options) for name, options in kinds.items()}
    with contextlib.ExitStack() as stack:
        move(cluster, addresses["apart"], "node-2")
        move(cluster, addresses["beside"], "node-1")
        clients = {
            name: stack.enter_context(SamePortClient(cluster.client.namespace, address))
            for name, address in addresses.items()
        }
        if event == "drain":
            cluster.plane.run("kubectl", "cordon", "node-1")
            stack.callback(cluster.plane.run, "kubectl", "uncordon", "node-1")
            wait_until(lambda: "node-1" not in cluster.holders(addresses["beside"]), READY_S, "the address leaves")
        if event == "rollout":
            start_pod(cluster, f"{event}-new", "node-3", **selector)
        assert [one.connections for one in clients.values()] == [1] * len(clients)
        cluster.api.delete(POD, f"{event}-old", "default", gracePeriodSeconds="30")
        if event != "rollout":
            start_pod(cluster, f"{event}-new", "node-3", **selector)
        for name, delay_s in delays_s(clients, f"{event}-new", time.monotonic()).items():
            goal(f"a client of {name} reaches the new pod in a {event}", 1000 * delay_s, limit_ms=2000)


def answer(cluster, address):
    with contextlib.suppress(OSError), connect(cluster, address, 80) as client:
        client.send(b"?")
        return client.recv(99).decode()
    return ""


def test_the_address_of_a_service_with_a_proxy_of_its_own_follows_its_pod(cluster):
    label = {"service.kubernetes.io/service-proxy-name": "own"}
    pods = {node: start_pod(cluster, f"vm-{node}", node) for node in ("node-2", "node-3")}
    addresses = [expose(cluster, f"vm-{number}", {"vm": "on"}, label, **LOCAL) for number in (1, 2)]
    for node, pod in pods.items():
        rule = f"ip daddr {{ {', '.join(addresses)} }} tcp dport 80 dnat to {pod}:{PORT}"
        cluster[node].run("nft", f"table ip own {{ chain own {{ type nat hook prerouting priority -110; {rule}; }}; }}")
    for node in ("node-2", "node-3", "node-2"):
        for other in pods:
            set_labels(cluster, f"vm-{other}", vm="on" if other == node else "off")
        began = time.monotonic()
        wait_until(lambda: {answer(cluster, one) for one in addresses} == {f"vm-{node}"}, 20, f"{node} answers", 0.1)  # noqa: B023
        print(f"{node} answers after {time.monotonic() - began:.1f} s")
        time.sleep(3)
    wait_until(lambda: status(cluster)["healthy"], READY_S, "the status is healthy", 1)
    with SamePortClient(cluster.client.namespace, addresses[0]) as client:
        cluster.kill("node-2", "agent")
        time.sleep(10)
        assert (cluster.holders(addresses[0]), client.connections) == (["node-2"], 1)
    set_labels(cluster, "vm-node-2", vm="off")
    said = wait_until(lambda: [one for one in sentences(status(cluster)) if "ready pod" in one], READY_S, "outage", 1)
    assert "nodePortAddresses" not in " ".join(said)
    for node in pods:
        cluster[node].run("nft", "delete table ip own")


def test_the_clients_of_a_dead_primary_reach_its_successor_whoever_writes_the_slices(cluster):
    pods = {node: start_pod(cluster, f"db-{node}", node, app="db") for node in ("node-2", "node-3")}

    def promote(node):
        for other in pods:
            set_labels(cluster, f"db-{other}", role="primary" if other == node else "replica")
        cluster.apply(written_slice("by-hand", pods[node]), written_slice("named", pods[node], nodeName=node))

    expose(cluster, "replicas", {"app": "db"})
    addresses = {
        "selected": expose(cluster, "selected", {"role": "primary"}),
        "by-hand": expose(cluster, "by-hand", None),
        "named": expose(cluster, "named", None, **LOCAL),
    }
    promote("node-2")
    move(cluster, addresses["by-hand"], "node-1")
    with contextlib.ExitStack() as stack:
        clients = {
            name: stack.enter_context(SamePortClient(cluster.client.namespace, address))
            for name, address in addresses.items()
        }
        time.sleep(3)
        cluster["node-2"].power_off()
        time.sleep(5)
        promote("node-3")
        assert max(delays_s(clients, "db-node-3", time.monotonic()).values()) < 5
