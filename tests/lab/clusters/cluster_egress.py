"""Egress in a real cluster. Each node has a pod of the Service "web" and one of the app "other"."""

import contextlib
import socket
import time

from lab.clusters.image import BUSYBOX, PAUSE, busybox_image
from lab.clusters.node import CTR, GATEWAY
from lab.clusters.pod_network import GATEWAY6
from lab.clusters.real_cluster import READY_S, VIP
from lab.clusters.survival import hand_over, wait_detours
from lab.documentation import code_blocks
from lab.fakes.manifests import condition
from lab.hosts.namespace import wait_until
from lab.kube.services import SERVICE, addresses_of, carp_pool
from lab.traffic.source_server import Caller, counting, source_of, source_server
from lab.traffic.web_server import wait_served, web_server, web_service

GUIDE = "docs/how-to/egress.md"
ANNOTATION = "kubecarp.io/egress"
SERVERS = "198.51.100.10", "2001:db8::10"
VIPS = VIP, "fd77::100"
JOB_VIPS = "10.77.0.101", "fd77::101"
REST_S = 2.0


def prepare(cluster):
    """Add the pods, and the host "outside". It is the default gateway, has the SERVERS and forwards nothing."""
    outside = cluster.lab.host("outside")
    cluster.lab.plug_in(outside, cluster.client.port().segment, "eth0", f"{GATEWAY}/24", f"{GATEWAY6}/64")
    outside.namespace.ip(*(f"address add {address} dev lo" for address in SERVERS))
    for node in cluster.nodes.values():
        node.run(*CTR, "images", "import", str(busybox_image()))
    other = web_server()
    other["metadata"]["name"] = "other"
    labels = {"app": "other"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "other", "image": PAUSE}]}}
    other["spec"] = {"selector": {"matchLabels": labels}, "template": template}
    cluster.apply(web_server(), other)


def install(cluster):
    cluster.install()
    cluster.apply(carp_pool("web", f"{VIP}-10.77.0.110", "fd77::100-fd77::110"))


def outside_server(cluster):
    return source_server(cluster.lab["outside"].namespace)


def egress_service(app="web", addresses=VIPS, annotations=(), **spec):
    annotations = {ANNOTATION: "true", "kubecarp.io/addresses": ",".join(addresses)} | dict(annotations)
    return web_service(app, annotations=annotations, selector={"app": app}, ipFamilyPolicy="RequireDualStack", **spec)


def switch(cluster, value):
    cluster.api.annotate(SERVICE, "web", {ANNOTATION: value}, "default")


def delete_service(cluster, name):
    """Returns when no node has its addresses."""
    addresses = addresses_of(cluster.api.get(SERVICE, name, "default"))
    cluster.api.delete(SERVICE, name, "default")
    wait_until(lambda: not any(map(cluster.holders, addresses)), READY_S, f"the addresses of {name} are gone", 0.3)


def wait_reason(cluster, name, reason="Translated"):
    def has_reason(body):
        return condition(body, "kubecarp.io/Egress")["reason"] == reason

    cluster.api.wait(SERVICE, name, has_reason, f"reports {reason}", namespace="default", timeout_s=READY_S)


def wait_no_rules(cluster):
    def has_rules(node):
        return "kubecarp-egress" in node.run("nft", "list tables")

    wait_until(lambda: not any(map(has_rules, cluster.nodes.values())), READY_S, "no rule of egress is left", 0.2)


def pods_of(cluster, app):
    """The network namespaces of the app's pods, by node. After a boot, a Pod names its old container for a while."""

    def find():
        with contextlib.suppress(KeyError, FileNotFoundError):
            pods = cluster.api.list("v1/Pod", "default", labelSelector=f"app={app}")
            pods = [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]
            found = {pod["spec"]["nodeName"]: cluster.network_of(pod) for pod in pods}
            for namespace in found.values():
                namespace.socket(socket.AF_INET, socket.SOCK_STREAM).close()
            return found.keys() == cluster.nodes.keys() and found

    return wait_until(find, READY_S, f"{app} runs on every node", 0.5)


def callers(cluster, app, sources=(), without=""):
    """The app's pods as clients of the SERVERS. They should have the ``sources``, or else their node's addresses."""
    return [
        Caller(pod, server, source)
        for node, pod in pods_of(cluster, app).items()
        if node != without
        for server, source in zip(SERVERS, sources or map(cluster[node].host.address, (4, 6)), strict=False)
    ]


def wait_sources(clients, enough=all):
    def are_right():
        return enough(source_of(one.namespace, one.server) == one.source for one in clients)

    wait_until(are_right, READY_S, f"pods connect from {sorted({one.source for one in clients})}", 0.2)


def wait_settled(cluster):
    """Until the Service "web" works in both directions, and no health check will move it."""
    wait_reason(cluster, "web")
    for address in VIPS:
        wait_served(cluster, address)
        wait_detours(cluster, address)
    wait_sources(callers(cluster, "web", VIPS))


def hand_over_both(cluster):
    """Each address family has its own group."""
    for address in VIPS:
        former = hand_over(cluster, address)
        wait_until(lambda: former not in cluster.holders(address), READY_S, f"{address} moves", 0.1)  # noqa: B023


def common_master(cluster):
    """Bring both addresses to one node, so that its fault hits both families."""
    while len(masters := {wait_served(cluster, address) for address in VIPS}) > 1:
        hand_over(cluster, VIPS[1])
    return masters.pop()


def bystanders(cluster, addresses=VIPS):
    incoming = [Caller(cluster.client.namespace, address) for address in addresses]
    return {"other pods": callers(cluster, "other"), "incoming": incoming}


@contextlib.contextmanager
def watching(groups):
    """Yields the counts of each group of callers, which are complete after the block."""
    with contextlib.ExitStack() as stack:
        yield {name: stack.enter_context(counting(group)) for name, group in groups.items()}
        time.sleep(REST_S)


def waiting_containers():
    """Init containers with the guide's command that waits for egress, in both families."""
    (ipv4,) = code_blocks(GUIDE, "When a node cannot know the pod")
    commands = {"wait-for-ipv4": ipv4, "wait-for-ipv6": ipv4.replace("192.0.0.8", "100::1")}
    return [{"name": name, "image": BUSYBOX, "command": ["sh", "-c", text]} for name, text in commands.items()]


def start_visitor(cluster, name, node, app="job", init_containers=(), script="", **fields):
    """Create a pod that sends its name to both SERVERS from its first moment, about ten times a second.

    A ``script`` replaces that.
    """
    visits = "".join(f"echo {name} | nc -w 1 {server} 80; " for server in SERVERS)
    script = script or f"while :; do {visits} sleep 0.1; done"
    container = {"name": "visitor", "image": BUSYBOX, "command": ["sh", "-c", script]}
    spec = {
        "nodeName": node,
        "initContainers": init_containers,
        "containers": [container],
        "terminationGracePeriodSeconds": 1,
    } | fields
    metadata = {"name": name, "labels": {"app": app, "role": "visitor"}}
    cluster.api.create({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})


def wait_address(visits):
    """Wait until a visitor has both JOB_VIPS, and return for how long it had another source."""
    wait_until(lambda: {one.source for one in visits[-2:]} == set(JOB_VIPS), READY_S, "a new pod has the address", 0.1)
    last_wrong = max((number for number, one in enumerate(visits) if one.source not in JOB_VIPS), default=-1)
    return visits[last_wrong + 1].at - visits[0].at


@contextlib.contextmanager
def job_service(cluster, **spec):
    """A Service for visitors. It has no pod yet, so no node has a block of its ports."""
    cluster.apply(egress_service("job", JOB_VIPS, **spec))
    try:
        wait_reason(cluster, "job", "NoPods")
        yield
    finally:
        cluster.plane.run("kubectl", "delete", "pods", "--selector=role=visitor", timeout_s=READY_S)
        delete_service(cluster, "job")
