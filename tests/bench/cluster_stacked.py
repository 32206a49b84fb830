"""The table for three kubeadm nodes that each run etcd, the control plane and workloads."""

from bench.cluster_table import Row, Shape, Table
from lab.clusters import ingress, stacked_faults
from lab.clusters.stacked_cluster import retry
from lab.clusters.stacked_faults import SOON_S, WATCH_S
from lab.traffic.keep_alive import CLIENTS


def _leader_dies(cluster, contender, master):
    if contender.name == "kubecarp":
        master = stacked_faults.move_address_to_operator(cluster)
    return stacked_faults.leader_dies(cluster, master)


def _two_nodes_die(cluster, _contender, master):
    return stacked_faults.two_nodes_die(cluster, master)


def _prepare(cluster, contender):
    retry(lambda: contender.prepare(cluster, stacked_faults.web_servers()))
    retry(lambda: cluster.apply(*stacked_faults.workloads()))


def _settle(cluster, contender, row):
    if contender.name == "kubecarp":
        retry(lambda: cluster.install(row.values))
    retry(lambda: contender.settle(cluster))
    stacked_faults.wait_served(cluster)


def _row(count, *, mark_pods=False, cluster_ips=False):
    values = {"detour": {"markPods": mark_pods, "clusterIPs": cluster_ips}}
    return Row(count, shape=Shape(stacked=True), values=values)


_ROWS = {
    "leader dies": _row(_leader_dies),
    "two nodes die": _row(_two_nodes_die),
    "clusterIPs, leader dies": _row(_leader_dies, cluster_ips=True),
    "markPods, leader dies": _row(_leader_dies, mark_pods=True),
}
_LEGEND = f"""\
The *leader* has the address of the Services, the address of the control plane, and the leaders of etcd, of the
controller manager, of the scheduler and of kubecarp's operator. Times count from its power cut, and each run lasts
{WATCH_S:.0f} s. *Active clients* is the longest wait of {CLIENTS} clients that keep their connections. *Service*,
*Traefik* and *nativelb* count {ingress.PER_S} requests a second on new connections after the cut; with *nativelb*,
Traefik connects to a ClusterIP.
 *API* counts requests of pods to the ClusterIP `kubernetes`, and *API watches* is when the last of
their watches delivered again. A request has *failed* without an answer in {ingress.PATIENCE_S:.0f} s, and is *late*
if it began more than {SOON_S:.0f} s after the cut. *Until* is when the last failed request began. Beside MetalLB,
kubecarp still serves the address of the control plane.
"""
STACKED = Table(
    "stacked",
    "Three nodes that each run etcd, the control plane and workloads",
    _LEGEND,
    _ROWS,
    {"MetalLB": ["leader dies", "two nodes die"]},
    _prepare,
    _settle,
)
