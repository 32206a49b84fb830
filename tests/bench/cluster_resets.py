"""Measures how long clients wait when a node dies that their connections depend on.

The cluster has several Services with different masters, so that one death gives several figures.
"""

import contextlib
import http.client
import random
import select
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from bench.cluster_deaths import WAITS_S
from bench.cluster_survival import REST_S
from bench.cluster_table import Row, Table, find_master
from lab.clusters import survival
from lab.clusters.real_cluster import READY_S, VIP
from lab.hosts.namespace import LabError, wait_until
from lab.kube.services import assigned, carp_pool
from lab.traffic.keep_alive import CLIENTS, TIMEOUT_S, KeepAliveClients, keep_alive_server
from lab.traffic.web_server import ask, connect, wait_served

LISTENERS = 6
LISTEN_S = 10.0
"""A listener that has not been reset by then counts as still waiting."""
ACTIVE_S = 65.0
"""Kubernetes drops dead pods within a minute, and an active client has then had its second timeout."""
_SERVICES = {"plain": {}, "sticky": {"sessionAffinity": "ClientIP"}}
_OUR_ADDRESSES = {"plain": ["10.77.0.140"], "sticky": ["10.77.0.141"], "spread": ["10.77.0.142"]}
"""They have a pool of their own, and so can have another master than ``VIP``."""
_THEIR_ADDRESSES = {
    "plain": [f"10.77.0.{number}" for number in range(101, 105)],
    "sticky": [f"10.77.0.{number}" for number in range(105, 109)],
}
"""MetalLB chooses the node by a hash of the address, so we have to choose among several addresses."""
_SOURCES = [f"10.77.0.{number}" for number in range(210, 240)]


def _is_ours(contender):
    return contender.name == "kubecarp"


def _addresses(contender):
    return _OUR_ADDRESSES if _is_ours(contender) else _THEIR_ADDRESSES


def _request(connection):
    """Return the node of the pod, and the source address that the pod sees."""
    connection.request("GET", "/both")
    return connection.getresponse().read().decode().split()


def _listeners(stack, cluster, address, is_wanted):
    """Open connections until ``is_wanted(node, source)`` has held for enough of them, and return those."""
    found = []

    def has_enough():
        connection = stack.enter_context(contextlib.closing(http.client.HTTPConnection(address)))
        with contextlib.suppress(OSError):
            connection.sock = connect(cluster, address, 80)
            connection.sock.settimeout(REST_S)
            if is_wanted(*_request(connection)):
                found.append(connection)
        return len(found) == LISTENERS

    wait_until(has_enough, LISTEN_S, f"{LISTENERS} connections to {address} depend on the node", 0.02)
    return found


def _wait_of_listeners(connections, died):
    """The servers send nothing, so a socket becomes readable only by a reset."""
    for connection in connections:
        if not select.select([connection.sock], [], [], max(0.0, died + LISTEN_S - time.monotonic()))[0]:
            return {"s": LISTEN_S, "still waiting": True}
    return {"s": round(time.monotonic() - died, 2), "still waiting": False}


def _wait_of_active(clients, died):
    """A client may first be reset and then draw a dead pod, so the watch lasts at least as long as for listeners."""
    while True:
        time.sleep(0.5)
        silences = clients.silences(died)
        still_waiting = any(own[-1].length_s > WAITS_S for own in silences)
        if time.monotonic() - died > (ACTIVE_S if still_waiting else LISTEN_S):
            longest_s = max(silence.length_s for own in silences for silence in own)
            return {"s": round(longest_s, 2), "still waiting": still_waiting}


def _power_off(cluster, node, watchers):
    """Cut the power of a node at any moment between two adverts, and return the result of each watcher."""
    time.sleep(1 + random.random())
    died = survival.power_off(cluster, node)
    with ThreadPoolExecutor(len(watchers)) as pool:
        return dict(zip(watchers, pool.map(lambda watch: watch(died), watchers.values()), strict=True))


def _with_other_master(cluster, contender, addresses, node):
    """Return one of the addresses of which this node is not master."""
    for address in addresses:
        if find_master(cluster, contender, address) != node:
            return address
        if _is_ours(contender):
            survival.hand_over(cluster, address)
            survival.wait_detours(cluster, address)
            return address
    raise LabError(f"{node} is master of all of {', '.join(addresses)}")


def _bind_to(cluster, address, node):
    """Give the client a source address that session affinity binds to the pod on this node."""
    for source in random.sample(_SOURCES, len(_SOURCES)):
        cluster.client.namespace.ip(
            f"addr replace {source}/24 dev eth0", f"route replace {address} dev eth0 src {source}"
        )
        if ask(cluster, address) == node:
            return
    raise LabError(f"no client of {address} is bound to the pod on {node}")


def _death(cluster, contender, dying):
    """The node is master of ``VIP``, but not of the other addresses."""
    chosen = {kind: _with_other_master(cluster, contender, some, dying) for kind, some in _addresses(contender).items()}
    _bind_to(cluster, chosen["sticky"], dying)
    with contextlib.ExitStack() as stack:
        of_pod = _listeners(stack, cluster, chosen["plain"], lambda node, _: node == dying)
        watchers = {"a listener, its pod's node dies, which is not master": partial(_wait_of_listeners, of_pod)}
        if "spread" in chosen:
            survival.wait_shares(cluster, "spread-0")
            passing = _listeners(stack, cluster, chosen["spread"], lambda _, source: source == cluster[dying].address)
            watchers["a listener, its spread node dies"] = partial(_wait_of_listeners, passing)
        for text, address in (
            ("an active client with session affinity, its pod's node dies", chosen["sticky"]),
            ("an active client, the master dies", VIP),
        ):
            watchers[text] = partial(_wait_of_active, stack.enter_context(KeepAliveClients(cluster, address)))
        return {"waits": _power_off(cluster, dying, watchers)}


def _death_after_drain(cluster, contender, master):
    """The pods of the listeners are on other nodes, as they would be after the drain of a Deployment."""
    with contextlib.ExitStack() as stack:
        listeners = _listeners(stack, cluster, VIP, lambda node, _: node != master)
        cluster.plane.run(
            "kubectl", "drain", master, "--ignore-daemonsets", "--delete-emptydir-data", timeout_s=READY_S
        )
        time.sleep(REST_S)
        kept = []
        for connection in listeners:
            with contextlib.suppress(OSError):
                _request(connection)
                kept.append(connection)
        counts = {
            "the drain moved the address": find_master(cluster, contender) != master,
            f"lost of {LISTENERS} in the drain": LISTENERS - len(kept),
        }
        if kept:
            text = "a listener, the master is drained, the client sends once more, and that node is switched off"
            counts["waits"] = _power_off(cluster, master, {text: partial(_wait_of_listeners, kept)})
        return counts


def _prepare(cluster, contender):
    contender.prepare(cluster, keep_alive_server())
    if _is_ours(contender):
        cluster.apply(carp_pool("further", "10.77.0.140-10.77.0.142"))
    cluster.apply(contender.service())
    for kind, addresses in _addresses(contender).items():
        for number, address in enumerate(addresses):
            service = contender.service(f"{kind}-{number}", address, **_SERVICES.get(kind, {}))
            if kind == "spread":
                service["metadata"]["annotations"]["kubecarp.io/spread"] = "Nodes"
            cluster.apply(service)
            assigned(cluster.api, service["metadata"]["name"])


def _settle(cluster, contender, _row):
    contender.wait_pods(cluster)
    survival.wait_node_ports(cluster, "web")
    contender.settle(cluster)
    if _is_ours(contender):
        for (address,) in ([VIP], *_OUR_ADDRESSES.values()):
            wait_served(cluster, address)
            survival.wait_detours(cluster, address)
    survival.wait_all_pods(cluster, VIP)


_ROWS = {"a node dies": Row(_death), "a drained node dies": Row(_death_after_drain)}
_LEGEND = f"""\
Each figure is that of the slowest client, as the median and (the maximum) of the runs. {LISTENERS} *listeners* have had
an answer, and wait for up to {LISTEN_S:.0f} s for a reset. {CLIENTS} *active* clients of urllib3 have keep-alive and a
timeout of {TIMEOUT_S} s. Their figure is the longest time between two answers, within {ACTIVE_S:.0f} s. *Over* means
that a client was still waiting. All Services have the policy Cluster. MetalLB cannot spread an address in layer 2 mode.
"""
RESETS = Table("resets", "Clients that depend on a dead node", _LEGEND, _ROWS, {"MetalLB": _ROWS}, _prepare, _settle)
