"""A node of a real cluster that stands still, and pods on chosen nodes with clients that notice every pause."""

import contextlib
import selectors
import time

from lab.clusters.real_cluster import READY_S
from lab.clusters.survival import kubectl_carp, wait_detours
from lab.hosts.namespace import wait_until
from lab.kube.services import SERVICE, assigned
from lab.traffic.connections import Repeating, open_connection
from lab.traffic.web_server import SERVES_ON_S, ask, group_of, web_server, web_service

DEPLOYMENT = "apps/v1/Deployment"
APP = "placed"


def pause(cluster, name, seconds):
    """No frame passes the node's port, and the programs of kubecarp stand still. The kernel's timers keep running."""
    node = cluster[name]
    pids = [str(cluster.process(name, container)) for container in ("sidecar", "detour", "agent")]
    pids += node.run("sh", "-c", f"cat /proc/{pids[0]}/task/*/children").split()
    cluster.lab.cut(node.host)
    ends = time.monotonic() + seconds
    node.run("kill", "-STOP", *pids)
    time.sleep(max(0, ends - time.monotonic()))
    cluster.lab.heal(node.host)
    node.run("kill", "-CONT", *pids)


def place_pods(cluster, *counts, version="1"):
    """Run so many pods on each node, and wait until no other is left. Another ``version`` replaces them."""
    for node, count in zip(cluster.nodes, counts, strict=True):
        body = web_server(grace_s=SERVES_ON_S + 2) | {"kind": "Deployment"}
        body["metadata"]["name"] = f"{APP}-{node}"
        body["spec"] |= {"replicas": count, "selector": {"matchLabels": {"app": APP, "on": node}}}
        template = body["spec"]["template"]
        template["metadata"]["labels"] = {"app": APP, "on": node, "version": version}
        template["spec"]["nodeName"] = node
        # The answer of a pod is "NODE/POD".
        (node_name,) = template["spec"]["containers"][0]["env"]
        template["spec"]["containers"][0]["env"] = [
            {"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
            {"name": node_name["name"], "value": f"{node}/$(POD)"},
        ]
        cluster.apply(body)

    def is_ready(pod):
        statuses = pod["status"].get("containerStatuses", [{}])
        is_current = pod["metadata"]["labels"]["version"] == version and "deletionTimestamp" not in pod["metadata"]
        return is_current and statuses[0].get("ready")

    def are_placed():
        pods = cluster.api.list("v1/Pod", "default", labelSelector=f"app={APP}")
        return len(pods) == sum(counts) and all(map(is_ready, pods))

    wait_until(are_placed, READY_S, f"the nodes have {counts} pods", 0.5)


@contextlib.contextmanager
def placed_service(cluster, counts, policy, spread):
    """The address of the Service web, whose pods are those of ``place_pods``."""
    try:
        place_pods(cluster, *counts)
        body = web_service("web", selector={"app": APP}, externalTrafficPolicy=policy)
        body["metadata"]["annotations"] = {"kubecarp.io/spread": spread}
        cluster.apply(body)
        (address,) = assigned(cluster.api)
        wait_until(lambda: ask(cluster, address), READY_S, "the Service answers", 0.3)
        wait_detours(cluster, address)
        yield address
    finally:
        cluster.repair()
        cluster.api.delete(SERVICE, "web", "default")
        for node in cluster.nodes:
            cluster.api.delete(DEPLOYMENT, f"{APP}-{node}", "default")


def make_master(cluster, address, node):
    """Bring the address to this node, and wait until all nodes know that."""

    def has_arrived():
        if cluster.holders(address) == [node]:
            return True
        kubectl_carp(cluster, "handover", group_of(cluster, address)["metadata"]["name"], "--to", node, check=False)
        return False

    wait_until(has_arrived, READY_S, f"{node} has {address}", 0.5)
    wait_detours(cluster, address)


class Client:
    """One connection. ``node`` has its pod."""

    def __init__(self, namespace, address):
        self.connection, pod = open_connection(namespace, address)
        self.node = pod.partition("/")[0]
        self.asked_at = self.reset_at = None
        self.longest_s = 0.0


class Clients(Repeating):
    """Half of them ask all the time, each without waiting for the others. The rest is silent until ``lost``."""

    def __init__(self, namespace, address, count):
        self.all = [Client(namespace, address) for _ in range(count)]
        self._asking = self.all[::2]
        self._selector = selectors.DefaultSelector()
        for client in self.all:
            self._selector.register(client.connection, selectors.EVENT_READ, client)
        self._answered_at = {}

    def lost(self):
        """After each client has asked once more: those that were reset."""
        began = time.monotonic()
        self._asking = self.all

        def have_replies():
            return all(client.reset_at or self._answered_at.get(client, 0) > began for client in self.all)

        wait_until(have_replies, READY_S, "no client hangs", 0.1)
        self._asking = self.all[::2]
        return [client for client in self.all if client.reset_at]

    def _step(self):
        for key, _ in self._selector.select(0):
            self._receive(key.data, time.monotonic())
        for client in self._asking:
            if not (client.asked_at or client.reset_at):
                client.asked_at = time.monotonic()
                with contextlib.suppress(OSError):  # The next step reads the end of the connection.
                    client.connection.send(b"?")

    def _receive(self, client, now):
        with contextlib.suppress(OSError):
            if client.connection.recv(4096):
                client.longest_s = max(client.longest_s, now - client.asked_at)
                client.asked_at = None
                self._answered_at[client] = now
                return
        client.reset_at = now
        self._selector.unregister(client.connection)

    def _close(self):
        self._selector.close()
        for client in self.all:
            client.connection.close()
