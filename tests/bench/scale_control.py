"""The part ``control`` of `make bench-scale`: what the API server, etcd and the operator pay. All agents are stubs."""

import contextlib
import json
import statistics
import time
from collections import Counter

from bench.scale_cluster import LONG_S, memory_mb, processor_s
from bench.scale_groups import GROUP, say, writes
from bench.scale_layout import node_name
from carp_operator.groups.status.restarts import GRACE_S
from lab.hosts.namespace import wait_until
from lab.kube.groups import CARP_NODE

MB = 1e6
SHORTEST_IDLE_S = 60.0
BUSY_S = 30.0
RESTART_S = 6.0


def measure(cluster, idle_s=None):
    """Return the figures. Without ``idle_s``, the cluster idles until every agent has sent a heartbeat."""
    cluster.create_pool()
    # Real sidecars too change their status once more after they have started, and all at the same time.
    reports = cluster.counts()["reports"]
    cluster.order(has_client_lists=True)
    wait_until(lambda: cluster.counts()["reports"] >= reports + cluster.size.nodes, LONG_S, "all nodes report", 1)
    cluster.end_set_up()
    figures = _objects(cluster)
    idle_s = idle_s or max(SHORTEST_IDLE_S, figures["period_s"])
    figures["idle"] = measure_idle(cluster, idle_s)
    say("a pod of kubecarp restarts")
    with costs(cluster, figures, "restart"):
        _restart_a_backup(cluster)
    say("an address moves")
    with costs(cluster, figures, "move"):
        _move_an_address(cluster)
    for name in ("restart", "move"):
        figures[name] = with_idle_load(figures[name], figures["idle"])
    say("pods are replaced")
    with costs(cluster, figures, "busy"), cluster.replacing_pods():
        time.sleep(BUSY_S)
    figures["operator_mb"] = memory_mb(cluster.operator.pid)
    figures["operator_peak_mb"] = memory_mb(cluster.operator.pid, "VmHWM")
    figures["broken_watches"] = cluster.counts()["broken watches"]
    return figures


def _objects(cluster):
    def mean_kb(bodies):
        return statistics.mean(len(json.dumps(body, separators=(",", ":"))) for body in bodies) / 1000

    nodes = cluster.api.list(CARP_NODE)
    groups = cluster.api.list(GROUP)
    periods_s = [node["status"]["heartbeat"]["periodSeconds"] for node in nodes]
    return {
        "groups": len(groups),
        "group_kb": mean_kb(groups),
        "node_kb": mean_kb(nodes),
        "period_s": statistics.median(periods_s),
        "longest_period_s": max(periods_s),
    }


@contextlib.contextmanager
def costs(cluster, figures, name):
    """Add what the block costs to ``figures``. That includes the heartbeats during the block."""

    def totals():
        counts = cluster.counts()
        return Counter(
            s=time.monotonic(),
            api_server_s=processor_s(cluster.plane.pid("kube-apiserver")),
            etcd_s=processor_s(cluster.plane.pid("etcd")),
            operator_s=processor_s(cluster.operator.pid),
            etcd_mb=cluster.etcd_bytes() / MB,
            groups_mb=counts["carpgroups"] / MB,
            services_mb=counts["services"] / MB,
            reports=counts["reports"],
            failed_reports=counts["failed"],
            operator_writes=cluster.operator.writes(),
            service_writes=writes(cluster.operator).get("Service", 0),
            lost_leases=cluster.lost_leases(),
        )

    before = totals()
    yield
    figures[name] = {key: value - before[key] for key, value in totals().items()}


def measure_idle(cluster, seconds):
    """Return the costs of a time in which nothing happens."""
    say(f"nothing happens for {seconds:.0f} s")
    figures = {}
    with costs(cluster, figures, "idle"):
        time.sleep(seconds)
    return figures["idle"]


def with_idle_load(event, idle):
    """Add to the costs of an event what an idle API server would have used in the same time."""
    return event | {"idle_api_server_s": idle["api_server_s"] * event["s"] / idle["s"]}


def _restart_a_backup(cluster):
    """Replace the pod of a node that is master of no group, and wait for all writes that the operator defers."""
    masters = {group["status"]["master"]["node"] for group in cluster.api.list(GROUP)}
    backup = max(node for node in range(cluster.size.nodes) if node_name(node) not in masters)
    cluster.order(stopped=[backup])
    time.sleep(RESTART_S)
    cluster.order(stopped=[])
    time.sleep(GRACE_S - RESTART_S)
    cluster.wait_reported()


def _move_an_address(cluster):
    """Move the address of a Local Service to another node with a pod, as a rollout does."""
    group = next(one for one in cluster.api.list(GROUP) if len(one["spec"]["addresses"]) == 1)
    name = group["metadata"]["name"]
    master = group["status"]["master"]["node"]
    cluster.order(moved=[name])
    cluster.api.wait(GROUP, name, lambda one: one["status"]["master"]["node"] != master, "has moved", timeout_s=LONG_S)
    # The operator is done once the two masters have reported, while the reports of the backups may still be queued.
    cluster.wait_reported()
