"""A Service that all nodes of a real cluster serve, and the networks in which that is hard."""

import contextlib
import itertools
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_address, ip_network

from lab.clusters.node import GATEWAY
from lab.clusters.pod_network import GATEWAY6
from lab.clusters.real_cluster import READY_S
from lab.fakes.manifests import condition
from lab.hosts.namespace import wait_until
from lab.kube.services import SERVICE, assigned
from lab.traffic.connections import download
from lab.traffic.web_server import ask

SPREAD = "kubecarp.io/Spread"
DOWNLOADS, DOWNLOAD_BYTES, NARROW_MTU = 30, 1_000_000, 1300
_NUMBERS = itertools.count()
_ROUTED = {
    4: (f"{GATEWAY}/24", ip_network("10.78.0.0/24"), "net.ipv4.ip_forward", "IcmpOutDestUnreachs"),
    6: (f"{GATEWAY6}/64", ip_network("fd78::/64"), "net.ipv6.conf.all.forwarding", "Icmp6OutPktTooBigs"),
}
"""By IP version: the router's address, the network behind it, its forwarding sysctl, and its ICMP error counter."""


def switch(cluster, service, value):
    """Nodes or None. Without a value, the pool decides."""
    cluster.api.annotate(SERVICE, service, {"kubecarp.io/spread": value}, "default")


def serving(cluster, address):
    """The nodes whose pods answer. With the policy Local, these are the nodes that receive connections."""
    return {ask(cluster, address) for _ in range(40)} - {""}


def wait_serving(cluster, address, count):
    wait_until(lambda: len(serving(cluster, address)) == count, READY_S, f"{count} nodes serve {address}", 0.2)


def wait_spread(cluster, service):
    """Until the condition of a Service with the policy Local is true, and every node serves it."""
    is_spread = lambda body: condition(body, SPREAD)["status"] == "True"  # noqa: E731
    cluster.api.wait(SERVICE, service, is_spread, "is spread", namespace="default", timeout_s=READY_S)
    wait_serving(cluster, *assigned(cluster.api, service), len(cluster.nodes))


@contextlib.contextmanager
def slow_ports(cluster, mbit, queue):
    """Limit each node's port in both directions. ``queue`` is the qdisc of its NIC; the switch has a short FIFO."""
    burst_kb = max(32, mbit // 4)  # tbf splits larger packets, which at a high rate would take the whole processor.
    limit = ["root", "handle", "1:", "tbf", "rate", f"{mbit}mbit", "burst", f"{burst_kb}kb", "latency", "20ms"]
    with contextlib.ExitStack() as stack:
        for node in cluster.nodes.values():
            for namespace, device in ((cluster.lab.switch, node.host.port().device), (node.host.namespace, "eth0")):
                namespace.run("tc", "qdisc", "add", "dev", device, *limit)
                stack.callback(namespace.run, "tc", "qdisc", "del", "dev", device, "root")
            node.run("tc", "qdisc", "add", "dev", "eth0", "parent", "1:1", queue)
        yield


def narrow_downloads(cluster, address):
    """Downloads through a router with a small MTU, which succeed only if its ICMP errors arrive.

    Each download has a client address of its own, because a pod remembers the MTU of a path.
    """
    lab, number = cluster.lab, next(_NUMBERS)
    gateway, network, forwarding, counter = _ROUTED[ip_address(address).version]
    inner, *sources = (network[index] for index in range(1, DOWNLOADS + 2))
    router, far, behind = lab.host(f"router{number}"), lab.host(f"far{number}"), lab.segment(f"far{number}")
    lab.plug_in(router, cluster.client.port().segment, "eth0", gateway)
    try:
        lab.plug_in(router, behind, "eth1", f"{inner}/{network.prefixlen}")
        lab.plug_in(far, behind, "eth0", *(f"{source}/{network.prefixlen}" for source in sources))
        for node in cluster.nodes.values():  # An earlier router had the same address, and another MAC.
            node.host.namespace.ip(f"neigh flush to {gateway.partition('/')[0]}")
        router.namespace.sysctl(forwarding, 1)
        router.namespace.ip(f"link set eth1 mtu {NARROW_MTU}")
        far.namespace.ip(f"route add default via {inner}")
        wait_until(lambda: ask(cluster, address, source=far), READY_S, "a client behind the router is served", 0.2)
        with ThreadPoolExecutor(3) as pool:
            complete = list(
                pool.map(lambda source: download(far.namespace, address, str(source), DOWNLOAD_BYTES), sources)
            )
        errors = router.namespace.run("nstat", "--ignore", "--noupdate", "--zeros", counter).split()[-2]
        return {f"stalled of {DOWNLOADS} downloads": complete.count(False), "ICMP errors": int(errors)}
    finally:
        lab.pull_out(router)
