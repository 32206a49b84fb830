"""Nodes of a stacked cluster lose power. What do the clients of a Service, of Traefik and of the API notice?

The Service `web` and Traefik share one address, so that one node has both. The benchmark and the acceptance test use
the same faults.
"""

import contextlib
import random
import time
from concurrent.futures import ThreadPoolExecutor

from lab.clusters import ingress, survival
from lab.clusters.real_cluster import READY_S, VIP
from lab.clusters.stacked_cluster import retry
from lab.hosts.namespace import LabError, wait_until
from lab.traffic.api_clients import ApiClients
from lab.traffic.keep_alive import KeepAliveClients, keep_alive_server
from lab.traffic.web_server import web_service

WATCH_S = 75.0
"""Kubernetes drops the pods of a dead node after about a minute, and later if the controller manager died too."""
SOON_S = 5.0
_PREEMPTED_S = 45.0
"""A node that has booted takes its addresses back 30 s after its sidecar starts. Pods may look ready earlier."""
_TRAEFIK_PORT = 8000
_SHARED = {"metallb.io/allow-shared-ip": "web"}
"""kubecarp understands the annotation of MetalLB too."""
WAYS = {
    "Service": ingress.Way(VIP),
    "Traefik": ingress.Way(VIP, _TRAEFIK_PORT),
    "nativelb": ingress.Way(VIP, _TRAEFIK_PORT, "/native"),
}
_CLOSE_SOME_CONNECTIONS = """
import random
from http.server import BaseHTTPRequestHandler as Handler
def end_headers(self, original=Handler.end_headers):
    if self.path == "/native" and random.random() < 0.1:
        self.send_header("Connection", "close")
    original(self)
Handler.end_headers = end_headers
"""
"""Otherwise Traefik would use one connection to the ClusterIP for ever, and rarely meet the dead pod."""


def web_servers():
    """The DaemonSet of a web server that keeps its connections, except after every tenth request on the native way."""
    daemon_set = keep_alive_server()
    (container,) = daemon_set["spec"]["template"]["spec"]["containers"]
    python, flag, program, port = container["command"]
    container["command"] = [python, flag, _CLOSE_SOME_CONNECTIONS + program, port]
    return daemon_set


def workloads():
    """Traefik, and the Services in front of it and of the web servers."""
    return [web_service("web", annotations=_SHARED, loadBalancerIP=VIP), *ingress.traefik(_TRAEFIK_PORT, _SHARED)]


def wait_served(cluster):
    """Wait until the address stays and no request fails."""

    def native_way_works():
        # Traefik reuses its connections to the ClusterIP, so a few requests need not reach all pods.
        return all(ingress.request(cluster.client.namespace, WAYS["nativelb"]).node for _ in range(25))

    retry(lambda: ingress.wait_ways(cluster, [WAYS["Service"], WAYS["Traefik"]]))
    wait_until(native_way_works, READY_S, "Traefik reaches the ClusterIP", 0.5)
    wait_after_boot(cluster)


def wait_after_boot(cluster):
    """Wait until the address stays, and forget the unanswered SYNs of an earlier fault."""
    time.sleep(max(cluster.booted_at + _PREEMPTED_S - time.monotonic(), 0))
    for node in cluster.nodes.values():
        node.run("conntrack", "--delete", "--proto", "tcp", "--state", "SYN_SENT", check=False)


def move_address_to_operator(cluster):
    """Hand the address of the Services to the node of kubecarp's leading operator, and return that node."""

    def move():
        leader = cluster.operator_leader()
        if cluster.holders(VIP) != [leader]:
            survival.kubectl_carp(cluster, "handover", VIP, "--to", leader, "--timeout=60s")
        survival.wait_detours(cluster, VIP)
        return leader

    return retry(move, 2 * READY_S)


def count_failures(requests, died):
    """Count the requests that began after the cut. Each is a pair of its beginning and whether it succeeded."""
    after = [(began - died, succeeded) for began, succeeded in requests if began >= died]
    failed = [after_s for after_s, succeeded in after if not succeeded]
    counts = {"failed": len(failed), "of": len(after), "late": sum(after_s > SOON_S for after_s in failed)}
    return counts | {"until s": round(max(failed, default=0), 1)}


def _watch_services(cluster, victims, ways, seconds):
    """Cut the power while clients use the address. Returns the moment of the cut, and the counts."""
    with contextlib.ExitStack() as stack:
        active = stack.enter_context(KeepAliveClients(cluster, VIP))
        namespace = cluster.client.namespace
        new = {way: stack.enter_context(ingress.Requests(namespace, WAYS[way], seconds)) for way in ways}
        end = time.monotonic() + seconds
        time.sleep(1 + random.random())  # The power fails at any moment between two adverts.
        if not set(holders := cluster.holders(VIP)) <= set(victims):  # MetalLB puts the address on no interface.
            raise LabError(f"the address has moved to {holders} before the fault")
        died = cluster.power_off(*victims)
        time.sleep(max(end - time.monotonic(), 0))
        silences = [silence for own in active.silences(died) for silence in own]
    longest = max(silences, key=lambda silence: silence.length_s)
    counts = {"active clients s": round(longest.length_s, 2), "their wait began s": round(longest.began - died, 1)}
    for way, requests in new.items():
        counts[way] = count_failures([(request.began, bool(request.node)) for request in requests.made], died)
    return died, counts


def leader_dies(cluster, victim, seconds=WATCH_S):
    """Move all leaders of the control plane to ``victim``, and cut its power. All times count from the cut."""
    survivors = [name for name in cluster.nodes if name != victim]

    def wait_for_election():
        wait_until(lambda: cluster.etcd_leader(survivors), 2 * seconds, "etcd has a new leader", 0.2)
        return time.monotonic()

    cluster.move_leaders(victim)
    with ApiClients(cluster, survivors) as api, ThreadPoolExecutor(1) as pool:
        cluster.move_leaders(victim)  # The start of the pods is a burst of load, in which a leader can change.
        elected = pool.submit(wait_for_election)
        died, counts = _watch_services(cluster, [victim], WAYS, seconds)
        return counts | {
            "etcd leader s": round(elected.result() - died, 1),
            "API": count_failures(api.requests(), died),
            "API watches s": round(max(api.watches_resumed(died)) - died, 1),
        }


def two_nodes_die(cluster, master, seconds=WATCH_S):
    """Cut the power of the master of the address and of one more node, so that etcd loses its quorum."""
    other = next(name for name in cluster.nodes if name != master)
    return _watch_services(cluster, [master, other], ["Service"], seconds)[1]
