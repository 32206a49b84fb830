"""What everyday changes cost a Service with one pod and the traffic policy Local."""

import time
from itertools import cycle, islice

from bench.cluster_survival import OPEN, REST_S, upgrade
from bench.cluster_table import Row, Table, failures
from lab.clusters import one_pod
from lab.clusters.real_cluster import VIP
from lab.kube.services import assigned
from lab.traffic.connections import NewConnections, OpenConnections

ROLLOUTS = 12
_HOME, _OTHER = "node-1", "node-2"


def _counts(new):
    return failures(new.calls, new.calls[0].began) | {
        "longest silence s": round(one_pod.longest_silence_s(new.calls), 2)
    }


def _upgrade(cluster, contender, master):
    client = cluster.client.namespace
    with OpenConnections(client) as connections, NewConnections(client, VIP) as new:
        connections.open(VIP, OPEN)
        upgrade(cluster, contender, master)
        time.sleep(REST_S)
        lost = len(connections.lost())
    return _counts(new) | {f"lost of {OPEN} open": lost}


def _rollouts(cluster, _contender, _master):
    with NewConnections(cluster.client.namespace, VIP) as new:
        for node in islice(cycle([_OTHER, _HOME]), ROLLOUTS):
            one_pod.roll_out(cluster, node)
            one_pod.wait_rolled_out(cluster, node, VIP)
    return _counts(new)


def _prepare(cluster, contender):
    contender.prepare(cluster)
    cluster.apply(contender.service(**one_pod.SPEC))
    assigned(cluster.api)


def _settle(cluster, contender, _row):
    contender.wait_pods(cluster)
    one_pod.roll_out(cluster, _HOME)
    one_pod.wait_rolled_out(cluster, _HOME, VIP)


_ROWS = {"one pod, upgrade": Row(_upgrade, "Local"), "one pod, rollouts": Row(_rollouts, "Local")}
_LEGEND = f"""\
The Service has one pod, which serves on for some seconds after SIGTERM. A client opens 20 new connections a second,
without retries. *Upgrade* replaces the pods of the load balancer on all nodes. Each of the {ROLLOUTS} *rollouts* moves
the pod to another node.
"""
ONE_POD = Table("one-pod", "A Service with one pod", _LEGEND, _ROWS, {"MetalLB": _ROWS}, _prepare, _settle)
