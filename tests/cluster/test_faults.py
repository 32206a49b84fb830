"""Faults of nodes, pods and the control plane, and the outage of a client that probes each millisecond."""

import contextlib

import pytest

from lab.clusters.alarms import no_alarms
from lab.clusters.cluster_faults import FAULTS, NOTHING_MS, ClusterFault, suffer
from lab.clusters.real_cluster import NAMESPACE, VIP, RealCluster
from lab.fakes.manifests import carp_group, condition
from lab.hosts.namespace import wait_until
from lab.kube.groups import GROUP
from lab.kube.kube_client import Json

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "containerd", "buildah", "promtool"),
    pytest.mark.timeout(420),
]

BUSY = 3
"""What two cores that run three nodes and a control plane may add to a takeover, as a factor."""
JITTER_MS = 25
"""The longest silence that is put down to the machine, not to kubecarp, where nothing should be lost."""

ORDINARY = ("pod deleted", "node drained", "DaemonSet restarted")
"""Planned operations, which must raise no alarm."""

LEASE_S = 20.0
"""After which another operator acts; its start and two busy cores come on top, as a factor."""


@pytest.mark.acceptance
@pytest.mark.parametrize("fault", FAULTS.values(), ids=lambda fault: fault.name.replace(" ", "-"))
def test_the_outage_of_each_fault_stays_within_its_limit(kubecarp: RealCluster, fault: ClusterFault, goal) -> None:
    with no_alarms(kubecarp) if fault.name in ORDINARY else contextlib.nullcontext():
        suffered = suffer(kubecarp, fault, "intranet", VIP)
    result = suffered.result
    assert all(outage.ended for outage in result.outages)
    goal("outage", result.longest_ms, limit_ms=JITTER_MS if fault.bound_ms == NOTHING_MS else BUSY * fault.bound_ms)
    assert fault.moves in (None, suffered.master_after != suffered.master_before)
    assert kubecarp.lab.host_by_ttl(result.ttls[-1]) == suffered.master_after, "the status names who answers"
    group = kubecarp.api.get(GROUP, "intranet")
    assert condition(group, "SplitBrain")["status"] == "False"
    assert len(kubecarp.holders(VIP)) == 1


@pytest.mark.acceptance
def test_the_status_is_correct_when_the_operator_dies_with_the_master(kubecarp: RealCluster) -> None:
    """One node has the address and the operator that writes who has it."""
    lease = kubecarp.api.get("coordination.k8s.io/v1/Lease", "kubecarp-operator", NAMESPACE)
    operators = kubecarp.api.list("v1/Pod", NAMESPACE, labelSelector="app.kubernetes.io/component=operator")
    nodes = {pod["metadata"]["name"]: pod["spec"]["nodeName"] for pod in operators}
    assert len(set(nodes.values())) == 2, "they are apart"
    doomed = next(node for name, node in nodes.items() if name in lease["spec"]["holderIdentity"])
    # With preemption: without it a node that hears of the group a moment before the best one may be master first, and
    # stays it.
    priorities = [{"node": doomed, "priority": 255}]
    kubecarp.apply(carp_group("unlucky", "10.77.0.101", priorities=priorities, preemption={"enabled": True}))
    try:
        wait_until(lambda: kubecarp.holders("10.77.0.101") == [doomed], 60, f"{doomed} has the address", 0.2)
        kubecarp.wait_ready("unlucky", address="10.77.0.101")
        assert kubecarp.status("unlucky")["master"]["node"] == doomed
        kubecarp[doomed].power_off()
        wait_until(
            lambda: kubecarp.status("unlucky")["master"]["node"] != doomed,
            2 * LEASE_S,
            "the status names the new master",
            0.2,
        )
        assert kubecarp.holders("10.77.0.101") == [kubecarp.status("unlucky")["master"]["node"]]
    finally:
        kubecarp.api.delete(GROUP, "unlucky")


@pytest.mark.acceptance
@pytest.mark.parametrize("program, port", [("kube-proxy", 10256), ("kubelet", 10248)])
def test_a_health_check_takes_the_address_off_a_node_whose_program_has_stopped(
    kubecarp: RealCluster, program: str, port: int
) -> None:
    """With the checks of docs/how-to/health-checks.md. Without one, the address stays on such a node."""
    check = {"name": program, "httpGet": {"port": port, "path": "/healthz"}, "period": "1s"}
    kubecarp.apply(carp_group("checked", "10.77.0.101", healthChecks=[check]))
    try:
        kubecarp.api.wait(GROUP, "checked", _passes_everywhere, "is healthy on every node", timeout_s=60)
        master = kubecarp.wait_ready("checked", address="10.77.0.101")["master"]["node"]
        others = [[node] for node in kubecarp.nodes if node != master]
        kubecarp[master].stop_program(program)
        wait_until(lambda: kubecarp.holders("10.77.0.101") in others, 30, "another node has the address", 0.1)
    finally:
        kubecarp.api.delete(GROUP, "checked")


def _passes_everywhere(group: Json) -> bool:
    return group["status"]["readyCount"] == 3 and not any(member["demotion"] for member in group["status"]["members"])
