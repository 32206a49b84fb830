"""In a group of more than ten members, a new pod on a backup costs no write of the group and no connection."""

import contextlib
import os
import signal
import time

import pytest

from carp_operator.groups.status.restarts import GRACE_S
from lab.clusters import on_and_off
from lab.clusters.on_and_off import ON, POLICIES, deployment, losses, settle, wait_pods
from lab.clusters.pod_network import Masquerading
from lab.clusters.real_cluster import NAMESPACE, READY_S, RealCluster
from lab.hosts.namespace import wait_until
from lab.kube.groups import CARP_NODE
from lab.kube.services import carp_pool
from lab.traffic.web_server import group_of

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah"),
    pytest.mark.timeout(900),
    pytest.mark.timing,
]

MEMBERS = 11


def add_switched_off_members(cluster):
    """One machine cannot run eleven kubelets, so the other members are nodes that were drained and switched off."""
    for number in range(len(cluster.nodes), MEMBERS):
        name = f"off-{number}"
        cluster.apply({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "spec": {"unschedulable": True}})
        cluster.api.wait(CARP_NODE, name, lambda node: node["spec"], "exists", timeout_s=READY_S)
        interface = {"name": "eth0", "state": "Up", "addresses": [f"10.77.0.{50 + number}/24"]}
        status = {"sidecar": {"running": False}, "interfaces": [interface]}
        cluster.api.patch(CARP_NODE, name, {"status": status}, subresource="status")


@pytest.fixture(scope="module")
def site():
    with contextlib.closing(RealCluster(packages=False, network=Masquerading())) as cluster:
        cluster.install()
        cluster.apply(carp_pool("lan", "10.77.0.101-10.77.0.140"), deployment(2, avoided="node-3"))
        wait_pods(cluster, 2)
        add_switched_off_members(cluster)
        yield cluster


def replace_pod(site, node, away_s=0):
    """The scheduler stands still for ``away_s``, which delays the new pod as a slow registry would."""
    pod = site.node_pod(node)["metadata"]
    scheduler = site.plane.pid("kube-scheduler")
    os.kill(scheduler, signal.SIGSTOP)
    try:
        site.api.delete("v1/Pod", pod["name"], NAMESPACE)
        time.sleep(away_s)
    finally:
        os.kill(scheduler, signal.SIGCONT)
    site.wait_node_pod(node, other_than=pod["uid"])
    time.sleep(5)  # The minReadySeconds of the DaemonSet.


def test_a_rollout_loses_no_client_and_writes_only_the_groups_that_move(site):
    targets = on_and_off.create_services(site, "IPv4")
    spread = {target: targets[target] for target in ((policy, ON) for policy in POLICIES)}

    def groups():
        return [group_of(site, address) for address in spread.values()]

    wait_until(lambda: all(one["status"].get("memberCount") == MEMBERS for one in groups()), READY_S, "all join", 1)
    settle(site, targets, serving=2)
    time.sleep(10)
    before = groups()
    # The health check of the policy Local fails on the first backup, and passes on the second.
    with losses(site, spread) as of_backups:
        replace_pod(site, "node-3")
        replace_pod(site, "node-2", away_s=15)
        time.sleep(GRACE_S)
    after_backups = groups()
    with losses(site, spread) as of_master:
        replace_pod(site, "node-1")
    assert [lost.total() for lost in of_backups.values()] == [0, 0]
    assert after_backups == before
    # UDP is not spread, so a flow may get another pod when the address moves.
    assert [lost["connections"] + lost["requests"] for lost in of_master.values()] == [0, 0]
