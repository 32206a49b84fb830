"""What a dead node costs the clients of an ingress controller and of a NodePort, which bypass the detour."""

import contextlib
import os
import time
from collections import Counter, defaultdict
from functools import partial

from bench.cluster_table import Row, Table, another
from lab.clusters import ingress, survival
from lab.clusters.real_cluster import NAMESPACE, READY_S, VIP
from lab.hosts.namespace import wait_until
from lab.traffic.connections import OpenConnections

WATCH_S = 65.0
"""Kubernetes drops the pods of a dead node after about a minute."""
SOON_S = 5.0
ALARM_S = 20.0
OPEN = 30
_DEFAULTS = {"detour": {"markPods": False}}
"""Helm keeps the values of the row before if it gets none at all."""
_MARK_PODS_WITHOUT_RESETS = {"detour": {"markPods": True, "resetAfter": "Never"}}
_MARK_PODS = {"detour": {"markPods": True}}
_CLUSTER_IPS = {"detour": {"clusterIPs": True}}


def _failures(requests, neighbors, since):
    """Count failures. A node sends a reused source port to the same pod for two minutes after a lost SYN.

    ``neighbors`` are the requests of all ways to the same address and port.
    """
    failed = [request for request in requests if not request.node]
    late = [request for request in failed if request.began > since + SOON_S]
    early_ports = {request.source_port for request in neighbors if not request.node and request.began <= since + SOON_S}
    counts = {"failed": len(failed), "of": len(requests)}
    if failed:
        counts["last began after s"] = round(failed[-1].began - since, 1)
        counts |= Counter(request.failure for request in failed)
    if late:
        counts["late"] = len(late)
        counts["late from a reused port"] = sum(request.source_port in early_ports for request in late)
    return counts


def _watch(cluster, ways, fault):
    """Sends requests on all ways for WATCH_S. ``fault`` returns when it began, and counts of its own."""
    with contextlib.ExitStack() as stack:
        clients = {
            name: stack.enter_context(ingress.Requests(cluster.client.namespace, way, WATCH_S))
            for name, way in ways.items()
        }
        end = time.monotonic() + WATCH_S
        time.sleep(1)
        began, counts = fault(end)
        time.sleep(max(end - time.monotonic(), 0))
    by_destination = defaultdict(list)
    for name, way in ways.items():
        by_destination[way.address, way.port] += clients[name].made
    return {
        name: _failures(clients[name].made, by_destination[way.address, way.port], began) for name, way in ways.items()
    } | counts


def _time_to_drop(cluster, node, since, end):
    """How long the EndpointSlices list the node's pod as ready. The result is empty if they still do at the ``end``."""
    while cluster.plane.is_up and time.monotonic() < end:
        if node not in ingress.serving_nodes(cluster):
            return {"not ready after s": round(time.monotonic() - since, 1)}
        time.sleep(0.2)
    return {}


def _death(cluster, _contender, master, *, with_api=True):
    def die(end):
        load = round(os.getloadavg()[0], 1)
        died = survival.power_off(cluster, master)
        return died, _time_to_drop(cluster, master, died, end) | {"load before": load}

    ways = ingress.ways(cluster, another(cluster, master))
    if not with_api:
        cluster.plane.stop_api()
    return _watch(cluster, ways, die)


def _leader_node(cluster):
    def find():
        holder = cluster.api.get("coordination.k8s.io/v1/Lease", "kubecarp-operator", NAMESPACE)["spec"][
            "holderIdentity"
        ]
        return next(
            (
                pod["spec"]["nodeName"]
                for pod in cluster.api.list("v1/Pod", NAMESPACE)
                if pod["metadata"]["name"] in holder
            ),
            "",
        )

    return wait_until(find, READY_S, "an operator leads", 0.5)


def _death_of_master(cluster, contender, master, *, leads=False, with_api=True):
    """First moves the address to the node of the leading operator, or away from it."""
    while contender.name == "kubecarp" and (master == _leader_node(cluster)) != leads:
        survival.hand_over(cluster, VIP)
        survival.wait_detours(cluster, VIP)
        (master,) = cluster.holders(VIP)
    return _death(cluster, contender, master, with_api=with_api)


def _death_without_rules(cluster, contender, master):
    """Stands in for Cilium. The detour takes a device of this name for a sign of IPVS, so it only probes."""
    for node in cluster.nodes.values():
        node.use_proxy_mode("iptables")
    for node in cluster.nodes.values():
        wait_until(
            lambda node=node: "kube-proxy" not in node.run("nft", "list", "tables"),
            READY_S,
            "kube-proxy has changed its mode",
            0.5,
        )
    # The change of mode can silently cut Traefik's watch of the API server, which Traefik notices only after 30 s.
    ingress.restart(cluster)
    for node in cluster.nodes.values():
        node.host.namespace.ip("link add kube-ipvs0 type bridge")
    try:
        wait_until(
            lambda: not any(survival.detour(cluster, node)["active"] for node in cluster.nodes),
            READY_S,
            "no detour is active",
            0.5,
        )
        ingress.wait_ways(cluster)
        return _death(cluster, contender, master)
    finally:
        cluster.repair()
        for node in cluster.nodes.values():
            node.run("ip", "link", "delete", "kube-ipvs0", check=False)
            node.use_proxy_mode("nftables")


def _false_alarm(cluster, _contender, master, *, answers_arp=False):
    """The node answers no ping, and does everything else. It counts as dead only if it ignores ARP too."""
    suspect = another(cluster, master)
    arp = contextlib.nullcontext() if answers_arp else survival.ignoring_arp(cluster, suspect)

    def ignore_pings(_end):
        began = time.monotonic()
        with arp, survival.seeming_dead(cluster, suspect, master):
            counts = _time_to_drop(cluster, suspect, began, began + ALARM_S)
            time.sleep(max(began + ALARM_S - time.monotonic(), 0))
        return began, counts

    ways = ingress.ways(cluster, master)
    client = cluster.client.namespace
    with OpenConnections(client) as connections:
        for way in [ways["Traefik"], ways["NodePort"]] * (OPEN // 2):
            connections.add(ingress.open_upgraded(client, way))
        counts = _watch(cluster, ways, ignore_pings)
        return counts | {
            "lost": len(connections.lost()),
            "of": OPEN,
            "ready again": suspect in ingress.serving_nodes(cluster),
        }


def _prepare(cluster, contender):
    contender.prepare(cluster)
    ingress.install(cluster)


def _settle(cluster, contender, row):
    if contender.name == "kubecarp":
        cluster.install(row.values or _DEFAULTS)
    contender.settle(cluster)
    ingress.wait_ways(cluster)
    if contender.name == "kubecarp":
        survival.wait_detours(cluster, VIP)
    survival.forget_failed_requests(cluster)


_ROWS = {
    "node dies": Row(_death_of_master),
    "node dies, API down": Row(partial(_death_of_master, with_api=False)),
    "clusterIPs, node dies": Row(_death_of_master, values=_CLUSTER_IPS),
    "markPods, node dies": Row(_death_of_master, values=_MARK_PODS),
    "markPods, leading operator dies": Row(partial(_death_of_master, leads=True), values=_MARK_PODS),
    "markPods, pings blocked": Row(partial(_false_alarm, answers_arp=True), values=_MARK_PODS),
    "markPods, false alarm": Row(_false_alarm, values=_MARK_PODS_WITHOUT_RESETS),
    "markPods, node dies, API down": Row(partial(_death_of_master, with_api=False), values=_MARK_PODS),
    "markPods, node dies, no rules": Row(_death_without_rules, values=_MARK_PODS),
}
_LEGEND = f"""\
Traefik runs at its defaults on every node, behind the address. The node that has the address dies. On each way, a
client sends {ingress.PER_S} requests a second for {WATCH_S:.0f} s. A request has *failed* without an answer in
{ingress.PATIENCE_S:.0f} s, and it is *late* if it began over {SOON_S:.0f} s after the fault. On the way *nativelb*,
Traefik connects to a ClusterIP. In a *false alarm*, a node ignores pings and ARP broadcasts for {ALARM_S:.0f} s, with
resets switched off, and *lost* counts open connections.
With *no rules*, the detour only probes, as it does beside Cilium.
"""
INGRESS = Table(
    "ingress", "Behind an ingress controller", _LEGEND, _ROWS, {"MetalLB": ["node dies"]}, _prepare, _settle
)
