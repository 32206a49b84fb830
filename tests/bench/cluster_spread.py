"""Does every node serve the address? What three ports carry together, and what clients lose when the nodes change.

Each row starts from a healthy cluster with a web server on each node, behind one Service with the traffic policy Local.
"""

import contextlib
import http.client
import re
import socket
import time
from functools import partial

from bench.cluster_services import processor_s
from bench.cluster_survival import OPEN, REST_S, SECOND_VIP, SHORT_S, calling, under_policies, upgrade
from bench.cluster_table import Row, Table, another, failures, find_master
from lab.clusters import spread, survival
from lab.clusters.real_cluster import READY_S, SIDECAR_PORT, VIP
from lab.hosts.namespace import wait_until
from lab.kube.services import POOL
from lab.traffic.connections import Call, NewConnections, OpenConnections, Transfers, open_connection
from lab.traffic.web_server import wait_served, wait_web_servers, web_server

PORT_MBIT, TRANSFERS, TRANSFER_S = 20, 30, 20
GRACE_S = 30
AGENT_PORT = 10113


def _metric(cluster, port, name):
    """Yield the node, labels and value of each sample. The requests start on the nodes, past a full switch port."""
    for node in cluster.nodes.values():
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
            connection.sock = node.host.namespace.call(socket.create_connection, ("127.0.0.1", port), READY_S)
            connection.request("GET", "/metrics")
            for labels, value in re.findall(
                rf"^{name}{{(.*)}} (\S+)$", connection.getresponse().read().decode(), re.MULTILINE
            ):
                yield node.name, labels, float(value)


def _takeovers(cluster):
    return round(sum(value for *_, value in _metric(cluster, SIDECAR_PORT, "carp_takeover_seconds_count")))


def _watch(cluster, seconds):
    """Records what kubecarp does on the nodes. It polls twice a second, and a host is avoided for at least one."""
    pids = {pid for node in cluster.nodes.values() for pid in node.host.namespace.processes()}
    avoided, takeovers = set(), _takeovers(cluster)
    began, used_s = time.monotonic(), sum(processor_s(pids).values())
    while time.monotonic() < began + seconds:
        avoided |= {
            (node, since) for node, _, since in _metric(cluster, AGENT_PORT, "carp_agent_detour_avoided_since_seconds")
        }
        time.sleep(0.5)
    share = (sum(processor_s(pids).values()) - used_s) / (time.monotonic() - began)
    return {
        "takeovers": _takeovers(cluster) - takeovers,
        "hosts avoided": len(avoided),
        "% of a core": round(100 * share, 1),
    }


def _throughput(cluster, contender, _master, *, path, queue="pfifo_fast"):
    """The rate includes the slow start, because bytes that wait behind a lost packet would count for a later period."""
    watch = partial(_watch, cluster) if contender.name == "kubecarp" else lambda seconds: time.sleep(seconds) or {}
    idle = watch(TRANSFER_S / 4)
    with (
        spread.slow_ports(cluster, PORT_MBIT, queue),
        Transfers(cluster.client.namespace, VIP, path, TRANSFERS) as transfers,
    ):
        began, before = time.monotonic(), transfers.carried()
        busy = watch(TRANSFER_S)
        mbit = 8e-6 * (transfers.carried() - before) / (time.monotonic() - began)
    counts = {"Mbit/s": round(mbit, 1), "nodes that serve": len(transfers.nodes)} | busy
    return counts | ({"without load": idle["% of a core"]} if idle else {})


def _under_load(change, cluster, contender, master):
    """``change`` gets a function that opens more connections. Those that cannot be opened count as failed."""
    unopened = []

    def open_more(count):
        for _ in range(count):
            asked = time.monotonic()
            try:
                connections.open(VIP, 1)
            except OSError:
                unopened.append(Call(asked, time.monotonic() - asked, answered=False))

    with OpenConnections(cluster.client.namespace) as connections, NewConnections(cluster.client.namespace, VIP) as new:
        connections.open(VIP, OPEN)
        began = time.monotonic()
        change(cluster, contender, master, open_more)
        time.sleep(REST_S)
        counts = {
            "lost": len(connections.lost()),
            "of open": connections.count,
            "finished by their pods": connections.finished,
        }
    return failures(new.calls + unopened, began) | counts | {"nodes that serve": len(spread.serving(cluster, VIP))}


def _handovers(cluster, _contender, _master, open_more):
    survival.hand_over(cluster, VIP)
    open_more(OPEN)
    survival.hand_over(cluster, VIP)


def _upgrade(cluster, contender, master, _open_more):
    upgrade(cluster, contender, master)


def _switch_off_and_on(cluster, _contender, _master, open_more):
    spread.switch(cluster, "web", "None")
    try:
        spread.wait_serving(cluster, VIP, 1)
        open_more(OPEN)
    finally:
        spread.switch(cluster, "web", None)
    spread.wait_spread(cluster, "web")


def _rolling_update(cluster, _contender, _master, open_more):
    """Connections are opened all the time, so that the new pods have some while the next node changes."""

    def is_done():
        open_more(1)
        return "successfully" in cluster.plane.kubectl("rollout", "status", "daemonset/web", "--watch=false")

    cluster.plane.kubectl("rollout", "restart", "daemonset/web")
    wait_until(is_done, 2 * READY_S, "every web server is replaced", 0.3)


def _join(cluster, contender, master):
    """A taint keeps the web server off a node until the connections are open."""
    node = another(cluster, master)

    def taint(*taints):
        cluster.api.patch("v1/Node", node, {"spec": {"taints": taints}})

    def join(*_):
        taint()
        wait_web_servers(cluster)
        spread.wait_spread(cluster, "web")

    taint({"key": "no-web", "effect": "NoSchedule"})
    try:
        selectors = ["--selector=app=web", f"--field-selector=spec.nodeName={node}"]
        cluster.plane.run("kubectl", "delete", "pod", *selectors, timeout_s=READY_S)
        spread.wait_serving(cluster, VIP, len(cluster.nodes) - 1)
        return _under_load(join, cluster, contender, master)
    finally:
        taint()


def _death(cluster, _contender, master, *, of_master):
    """The connections of other pods have a client of their own, which does not wait for those of the dead one."""
    client, dying = cluster.client.namespace, master if of_master else another(cluster, master)
    with OpenConnections(client) as own, OpenConnections(client) as others:
        for _ in range(OPEN):
            connection, node = open_connection(client, VIP)
            (own if node == dying else others).add(connection)
        with NewConnections(client, VIP) as new:
            time.sleep(0.5)
            died = survival.power_off(cluster, dying)
            time.sleep(SHORT_S)
        lost = {
            "lost of its own pods": f"{len(own.lost())}/{own.count}",
            "lost of others": f"{len(others.lost())}/{others.count}",
        }
        return (
            failures(new.calls, died)
            | lost
            | {"of them without a reset": (own.lost() + others.lost()).count(TimeoutError)}
        )


def _narrow_link(cluster, _contender, _master):
    return spread.narrow_downloads(cluster, VIP)


def _policies(cluster, contender, master):
    """The calling pods are on the master first, and then on a node that only has slots."""
    addresses = (VIP, SECOND_VIP)
    with under_policies(cluster, master) as (allowed, forbidden):
        spread.wait_spread(cluster, "local")
        while find_master(cluster, contender, SECOND_VIP) != master:
            survival.hand_over(cluster, SECOND_VIP)
        with calling(allowed) as good, calling(forbidden) as bad:
            began = time.monotonic()
            time.sleep(REST_S)
            for address in addresses:
                survival.hand_over(cluster, address)
            time.sleep(REST_S)
        served = min(len(spread.serving(cluster, address)) for address in addresses)
    return failures(good, began) | {
        "forbidden": len(bad),
        "of them passed": sum(call.answered for call in bad),
        "nodes that serve": served,
    }


_COUNTS = {
    "downloads": partial(_throughput, path="/download"),
    "downloads, plain FIFO": partial(_throughput, path="/download", queue="pfifo"),
    "uploads": partial(_throughput, path="/upload"),
    "handover": partial(_under_load, _handovers),
    "upgrade": partial(_under_load, _upgrade),
    "a node joins": _join,
    "rolling update": partial(_under_load, _rolling_update),
    "off and on": partial(_under_load, _switch_off_and_on),
    "narrow link": _narrow_link,
    "policies": _policies,
    "another node dies": partial(_death, of_master=False),
    "master dies": partial(_death, of_master=True),
}
ROWS = {name: Row(count, policy="Local", spread=True) for name, count in _COUNTS.items()}
_LEGEND = "The Service has the traffic policy Local. *Failed* counts new connections, and *lost* counts open ones.\n"
_OF_METALLB = ("downloads", "uploads", "upgrade", "rolling update", "another node dies", "master dies")


def _prepare(cluster, contender):
    contender.prepare(cluster, web_server(grace_s=GRACE_S))
    cluster.apply(contender.service(externalTrafficPolicy="Local"))
    if contender.name == "kubecarp":
        cluster.api.patch(POOL, "web", {"spec": {"spread": "TCP"}})
        wait_served(cluster, VIP)
        survival.hand_over(
            cluster, VIP
        )  # The first master of a group may give way to a better node after 30 s, which a row would count.


def _settle(cluster, contender, _row):
    contender.settle(cluster)
    if contender.name == "kubecarp":
        survival.wait_detours(cluster, VIP)
        wait_served(cluster, VIP)
        spread.wait_spread(cluster, "web")
    else:
        spread.wait_serving(cluster, VIP, 1)


SPREAD = Table("spread", "A Service that all nodes serve", _LEGEND, ROWS, {"MetalLB": _OF_METALLB}, _prepare, _settle)
