"""In ordinary events, a Service with `spread: TCP` loses no more than the same Service without spread."""

import contextlib
import math
import time
from collections import Counter, defaultdict

import pytest

from lab.clusters import on_and_off
from lab.clusters.on_and_off import OFF, ON, POLICIES, deployment, losses, pods, settle, wait_pods
from lab.clusters.pod_network import Masquerading
from lab.clusters.real_cluster import NAMESPACE, READY_S, RealCluster
from lab.clusters.spread import narrow_downloads
from lab.clusters.survival import kubectl_carp
from lab.kube.services import carp_pool
from lab.traffic.web_server import PORT, group_of

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah"),
    pytest.mark.timeout(900),
    pytest.mark.timing,
]

TOTALS = defaultdict(Counter)
"""The losses in all events so far."""


@pytest.fixture(scope="module")
def site():
    with contextlib.closing(RealCluster(packages=False, network=Masquerading())) as cluster:
        cluster.install()
        cluster.apply(carp_pool("lan", "10.77.0.101-10.77.0.140", "fd77::101-fd77::140"), deployment())
        yield cluster


@pytest.fixture(scope="module")
def ipv4(site):
    return on_and_off.create_services(site, "IPv4")


@pytest.fixture
def targets(site, ipv4):
    site.repair()
    site.apply(deployment())
    wait_pods(site)
    if len({pod["spec"]["nodeName"] for pod in pods(site)}) < 3:
        a_rollout_without_pre_stop(site)
    settle(site, ipv4)
    return ipv4


def assert_no_worse(counts):
    for target, lost in counts.items():
        TOTALS[target] += lost
    compare(counts)


def compare(counts):
    """Which requests meet a dying pod is chance, and so is which flows keep their pod when the address moves.

    Those counts may differ by less than two standard deviations. But spread must move no flow if none moves without it.
    """
    for policy in POLICIES:
        on, off = counts[policy, ON], counts[policy, OFF]
        assert on["connections"] <= off["connections"], policy
        assert off["flows"] or not on["flows"], policy
        for kind in ("flows", "requests"):
            assert on[kind] - off[kind] < max(1, 2 * math.sqrt(on[kind] + off[kind])), (policy, kind)


def a_rollout_without_pre_stop(site):
    site.plane.kubectl("rollout", "restart", "deployment/web")
    wait_pods(site)


def each_pod_crashes(site):
    for pod in pods(site):
        node = site[pod["spec"]["nodeName"]]
        node.run("kill", "-KILL", str(node.process_of(pod["status"]["containerStatuses"][0]["containerID"])))
        time.sleep(3)
        wait_pods(site)


def each_readiness_probe_flaps(site):
    for node in site.nodes.values():
        rule = f"tcp dport {PORT} tcp flags syn reject with tcp reset"
        node.run("nft", f"table inet probes {{ chain sent {{ type filter hook output priority 0; {rule}; }}; }}")
        time.sleep(4)
        node.run("nft", "delete table inet probes")
        time.sleep(3)


def scaling_up_and_down(site):
    for replicas in (5, 2, 3):
        site.apply(deployment(replicas))
        wait_pods(site, replicas)


def a_backup_and_the_master_are_cordoned(site):
    for node in ("node-2", "node-1"):
        site.plane.kubectl("cordon", node)
        time.sleep(5)
        site.plane.kubectl("uncordon", node)
        time.sleep(3)


def each_node_is_drained(site):
    for node in reversed(site.nodes):
        site.plane.run("kubectl", "drain", node, "--ignore-daemonsets", "--delete-emptydir-data", timeout_s=READY_S)
        wait_pods(site)
        site.plane.kubectl("uncordon", node)


def each_container_is_killed(site):
    for node, container in (("node-1", "detour"), ("node-2", "agent"), ("node-2", "sidecar"), ("node-3", "detour")):
        site.kill(node, container)
        time.sleep(5)
    for container in ("agent", "sidecar"):
        site.kill("node-1", container)
        time.sleep(5)


def all_pods_of_kubecarp_are_deleted(site):
    before = {node: site.node_pod(node)["metadata"]["uid"] for node in site.nodes}
    site.plane.kubectl("delete", "pods", "--all", "--namespace", NAMESPACE, "--wait=false")
    for node, uid in before.items():
        site.wait_node_pod(node, other_than=uid)
    time.sleep(5)


def the_operator_is_down_in_a_rollout(site):
    scale = ["scale", "--namespace", NAMESPACE, "deployment/kubecarp-operator"]
    site.plane.kubectl(*scale, "--replicas=0")
    time.sleep(3)
    a_rollout_without_pre_stop(site)
    site.plane.kubectl(*scale, "--replicas=1")
    time.sleep(5)


@pytest.mark.parametrize(
    "event",
    [
        a_rollout_without_pre_stop,
        each_pod_crashes,
        each_readiness_probe_flaps,
        scaling_up_and_down,
        a_backup_and_the_master_are_cordoned,
        each_container_is_killed,
        all_pods_of_kubecarp_are_deleted,
        the_operator_is_down_in_a_rollout,
        each_node_is_drained,
    ],
    ids=lambda event: event.__name__,
)
def test_an_event(site, targets, event):
    with losses(site, targets) as counts:
        event(site)
    assert_no_worse(counts)


def test_the_reboot_of_a_node_without_a_pod(site, ipv4):
    site.repair()
    site.apply(deployment(2, avoided="node-3"))
    wait_pods(site, 2)
    settle(site, ipv4, serving=2)
    with losses(site, ipv4) as counts:
        site["node-3"].power_off()
        time.sleep(6)
        site.repair()
        site.wait_node_pod("node-3")
        time.sleep(8)
    assert_no_worse(counts)


def hand_over_all(site, targets):
    for name in {group_of(site, address)["metadata"]["name"] for address in targets.values()}:
        kubectl_carp(site, "handover", name, "--to", "node-2")


def test_clients_in_a_pod_and_on_nodes(site, targets):
    pod = next(pod for pod in pods(site) if pod["spec"]["nodeName"] == "node-3")
    with contextlib.ExitStack() as stack:
        places = site.network_of(pod), site["node-1"].host.namespace, site["node-3"].host.namespace
        all_counts = [stack.enter_context(losses(site, targets, place)) for place in places]
        hand_over_all(site, targets)
    for counts in all_counts:
        assert_no_worse(counts)


@pytest.fixture(scope="module")
def ipv6(site):
    return on_and_off.create_services(site, "IPv6")


def test_ipv6(site, targets, ipv6):
    settle(site, ipv6)
    with losses(site, ipv6) as counts:
        hand_over_all(site, ipv6)
        scaling_up_and_down(site)
    assert_no_worse(counts)


@pytest.mark.parametrize("policy", POLICIES)
def test_downloads_over_a_path_with_a_small_mtu(site, targets, ipv6, policy):
    settle(site, ipv6)
    for address in (targets[policy, ON], ipv6[policy, ON]):
        stalled, errors = narrow_downloads(site, address).values()
        assert stalled == 0
        assert errors > 0


def test_all_events_together():
    """A small disadvantage passes the margin of each event, but not that of their sum."""
    assert TOTALS, "this test needs the others of its file"
    print(*(f"\n  {policy:7} {spread:4}: {dict(lost)}" for (policy, spread), lost in TOTALS.items()))
    compare(TOTALS)
    on, off = (sum(TOTALS[policy, spread].total() for policy in POLICIES) for spread in (ON, OFF))
    assert on <= off
