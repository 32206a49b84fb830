"""Measures what pods lose that connect to the outside from the address of their Service."""

import contextlib
import socket
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from ipaddress import ip_address
from itertools import pairwise

from bench.cluster_survival import drain, upgrade
from bench.cluster_table import Row, Shape, Table, another
from lab.clusters import cluster_egress as egress
from lab.clusters import survival
from lab.clusters.cluster_egress import JOB_VIPS, SERVERS, VIPS, callers, outside_server, watching
from lab.clusters.real_cluster import READY_S, VIP
from lab.clusters.spread import slow_ports
from lab.hosts.namespace import wait_until
from lab.kube.services import SERVICE
from lab.traffic.connections import SILENCE_S, new_socket
from lab.traffic.source_server import NEW_PER_S, OPEN

DEATH_S = {"kubecarp": 12.0, "kube-vip": 25.0}
"""Longer than kubecarp waits for its probes, and than kube-vip needs to take over a Lease."""
TRANSFERS = 7
TRANSFER_S = 0.15
LINK_MBIT = 1000


def _addresses(contender):
    """kube-vip translates one address family of a Service."""
    return VIPS if contender.name == "kubecarp" else VIPS[:1]


def _watch(cluster, groups, event):
    with outside_server(cluster) as visits, watching(groups) as counts:
        began = time.monotonic()
        event()
        ended = time.monotonic() + egress.REST_S
    times = sorted(one.at for some in visits.values() for one in some if one.source == VIP and began < one.at < ended)
    return counts | {"gap s": round(max(after - before for before, after in pairwise([began, *times, ended])), 2)}


def _planned(move, cluster, contender, master):
    addresses = _addresses(contender)
    groups = {"egress": callers(cluster, "web", addresses)} | egress.bystanders(cluster, addresses)
    counts = _watch(cluster, groups, partial(move, cluster, contender, master))
    return counts | {"ends on another node": master not in cluster.holders(VIP)}


def _three_handovers(cluster, _contender, _master):
    for _ in range(3):
        egress.hand_over_both(cluster)
        time.sleep(1)


def _death(cluster, contender, master, *, with_api=True):
    def die():
        survival.power_off(cluster, master)
        time.sleep(DEATH_S[contender.name])

    groups = {
        "egress": callers(cluster, "web", _addresses(contender), without=master),
        "other pods": callers(cluster, "other", without=master),
    }
    if not with_api:
        cluster.plane.stop_api()
    return _watch(cluster, groups, die)


def _off_and_on(cluster, _contender, _master):
    with outside_server(cluster), watching(egress.bystanders(cluster)) as counts:
        egress.switch(cluster, None)
        egress.wait_no_rules(cluster)
        egress.switch(cluster, "true")
        egress.wait_sources(callers(cluster, "web", VIPS))
    return counts


def _new_pods(cluster, _contender, _master):
    """The first pod of a node also has to wait for a block of ports."""
    waits_s = {"first": [], "second": []}
    with outside_server(cluster) as visits, egress.job_service(cluster):
        for rank, found in waits_s.items():
            for node in cluster.nodes:
                egress.start_visitor(cluster, f"{rank}-{node}", node)
                found.append(round(egress.wait_address(visits[f"{rank}-{node}"]), 2))
    return {f"{rank} pods have it after s": found for rank, found in waits_s.items()}


def _waiting_pods(cluster, _contender, _master):
    with outside_server(cluster) as visits, egress.job_service(cluster):
        for node in cluster.nodes:
            egress.start_visitor(cluster, node, node, init_containers=egress.waiting_containers())
        waits_s = [egress.wait_address(visits[node]) for node in cluster.nodes]
    return {"pods": len(waits_s), "began with a wrong source": sum(map(bool, waits_s))}


def _reused_address(cluster, _contender, master):
    """The bridge plugin assigns addresses in turn, so we rewind it to the address of the deleted pod."""
    node = cluster[another(cluster, master)]
    leases = node.disk / "var/lib/cni/networks/pods"

    def address_of(name):
        pod = cluster.api.wait("v1/Pod", name, lambda pod: pod["status"]["podIP"], "has an IP", namespace="default")
        return pod["status"]["podIP"]

    def translated():
        return node.run("nft", "list set ip kubecarp-egress pods").replace(",", " ").split()

    with outside_server(cluster) as visits, egress.job_service(cluster):
        egress.start_visitor(cluster, "former", node.name)
        egress.wait_address(visits["former"])
        address = address_of("former")
        assert (leases / address).exists()
        assert address in translated()
        (leases / "last_reserved_ip.0").write_text(str(ip_address(address) - 1))
        cluster.api.delete("v1/Pod", "former", "default", gracePeriodSeconds="1")
        wait_until(lambda: not (leases / address).exists(), READY_S, f"{address} is free", 0.01)
        freed = time.monotonic()
        egress.start_visitor(cluster, "stranger", node.name, app="stranger")
        wait_until(lambda: address not in translated(), READY_S, f"{address} is no longer translated", 0.03)
        stale_s = time.monotonic() - freed
        seen = visits["stranger"]
        what = "the stranger has its node's address"
        wait_until(lambda: node.address in [one.source for one in seen], READY_S, what, 0.01)
        return {
            "reused": address_of("stranger") == address,
            "translated after its release s": round(stale_s, 2),
            "connections of the stranger with the address": sum(one.source in JOB_VIPS for one in seen),
        }


def _transfer_mbit(pod, listener, direction):
    def send(sender):
        data = bytes(1 << 17)
        while time.monotonic() < began + TRANSFER_S:
            sender.sendall(data)
        sender.shutdown(socket.SHUT_WR)

    with new_socket(pod, SERVERS[0], SILENCE_S) as client, ThreadPoolExecutor(1) as pool:
        client.connect(listener.getsockname())
        with listener.accept()[0] as server:
            server.settimeout(SILENCE_S)
            sender, receiver = (client, server) if direction == "upload" else (server, client)
            sender.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"reno")  # as lab.traffic.web_server does
            began = time.monotonic()
            sent = pool.submit(send, sender)
            size = sum(iter(partial(receiver.recv_into, bytearray(1 << 20)), 0))
            sent.result()
            return 8e-6 * size / (time.monotonic() - began)


def _throughput(cluster, contender, master, *, mbit=0):
    """Two pods of one node take turns, so that the load of the machine hits both alike."""
    nodes = {"master": master} | ({"backup": another(cluster, master)} if contender.name == "kubecarp" else {})
    apps = [egress.pods_of(cluster, app) for app in ("web", "other")]
    counts = {}
    with (
        slow_ports(cluster, mbit, "pfifo") if mbit else contextlib.nullcontext(),
        cluster.lab["outside"].namespace.call(socket.create_server, (SERVERS[0], 0)) as listener,
    ):
        for role, node in nodes.items():
            for direction in ("upload", "download"):
                pairs = [[_transfer_mbit(pods[node], listener, direction) for pods in apps] for _ in range(TRANSFERS)]
                counts[f"{direction} on {role}"] = {
                    "%": round(statistics.median(100 * ours / plain for ours, plain in pairs)),
                    "of Mbit/s": round(statistics.median(plain for _, plain in pairs)),
                }
    return counts


def _prepare(cluster, contender):
    egress.prepare(cluster)
    if contender.name == "kubecarp":
        egress.install(cluster)
        contender.wait_pods(cluster)
        cluster.apply(egress.egress_service())
    else:
        # Replies reach only a pod on the node that has the address, so the election has to follow the pods.
        contender.install(cluster, "--servicesElection")


def _renew_for_kube_vip(cluster, contender):
    """After a node has died and returned, it can happen that no pod has the address. So each row gets a new Service."""
    if cluster.api.find(SERVICE, "web", "default"):
        egress.delete_service(cluster, "web")
    service = contender.service(externalTrafficPolicy="Local")
    service["metadata"]["annotations"]["kube-vip.io/egress"] = "true"
    cluster.apply(service)


def _settle(cluster, contender, _row):
    contender.settle(cluster)
    with outside_server(cluster):
        egress.wait_sources(callers(cluster, "other"))
        if contender.name == "kubecarp":
            survival.wait_node_ports(cluster, "web")
            egress.common_master(cluster)
            egress.wait_settled(cluster)
        else:
            _renew_for_kube_vip(cluster, contender)
            egress.wait_sources(callers(cluster, "web", _addresses(contender)), enough=any)


_OF_KUBECARP = {
    "three handovers": partial(_planned, _three_handovers),
    "off and on": _off_and_on,
    "new pods": _new_pods,
    "new pods, init container": _waiting_pods,
    "reused pod address": _reused_address,
}
_OF_BOTH = {
    "throughput": partial(_throughput, mbit=LINK_MBIT),
    "throughput, no limit": _throughput,
    "drain": partial(_planned, drain),
    "upgrade": partial(_planned, upgrade),
    "master dies": _death,
    "master dies, API down": partial(_death, with_api=False),
}
_SHAPE = Shape(dual_stack=True, masquerades=True)
_ROWS = {name: Row(count, shape=_SHAPE) for name, count in (_OF_KUBECARP | _OF_BOTH).items()}
_LEGEND = f"""\
Each node has a pod with *egress*, and one of the *other pods*. In each address family, a pod on a living node keeps
{OPEN} connections *open* to a server outside, and makes {NEW_PER_S} *new* ones a second. An *incoming* client does the
same with the Service. A connection is *late* if it took over 1 s. *Pause* is the longest wait on an open connection,
and *gap* the longest time without a request from the address. Throughput is in percent of that of the other pod
on the same node, with links of {LINK_MBIT} Mbit/s or with *no limit* but the processor.
"""
EGRESS = Table("egress", "Egress", _LEGEND, _ROWS, {"kube-vip": _OF_BOTH}, _prepare, _settle)
