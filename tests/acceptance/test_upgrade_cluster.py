"""A real cluster is upgraded from the last release and rolled back, while a client probes it."""

import contextlib
from functools import partial

import pytest
import yaml

from lab.clusters.alarms import no_alarms
from lab.clusters.cluster_faults import AS_THE_POD_SAYS
from lab.clusters.image import released_image
from lab.clusters.real_cluster import NAMESPACE, READY_S, RELEASE, VIP, RealCluster
from lab.clusters.spread import wait_spread
from lab.clusters.survival import detour, wait_all_pods
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import wait_until
from lab.kube.services import assigned, carp_pool
from lab.released import LAST_RELEASE, unpack
from lab.traffic.connections import OpenConnections
from lab.traffic.prober import Prober
from lab.traffic.web_server import ask, wait_served, wait_web_servers, web_server, web_service
from lab.upgrades import replacing_pods

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "helm4", "containerd", "buildah", "promtool"),
    pytest.mark.timeout(1200),
    pytest.mark.timing,
]

ADDRESSES = {"intranet": VIP, "checked": "10.77.0.101", "interface": "10.77.0.102"}
CHECK = {"name": "program", "exec": {"command": ["/bin/true"]}}
GROUPS = {
    LAST_RELEASE: [
        carp_group(
            "checked", "10.77.0.101", detection="DeadTime", healthChecks=[CHECK | {"period": "2s", "timeout": "2s"}]
        ),
        carp_group("interface", "10.77.0.102", macAddress="Interface"),
    ],
    # The first release has the layout "node", and the old names of values and fields.
    "211f64c": [
        carp_group(
            "checked",
            "10.77.0.101/24",
            suspicion=False,
            healthChecks=[CHECK | {"periodSeconds": 2, "timeoutSeconds": 2}],
        ),
        carp_group("interface", "10.77.0.102", virtualMAC=False),
    ],
    # This is the last release in which a new group with unicast gets the virtual MAC, which it has to keep.
    "a372eb57": [
        carp_group("checked", "10.77.0.101", peers={"mode": "Unicast"}),
        carp_group("interface", "10.77.0.102", macAddress="Interface"),
    ],
}
"""The groups of a cluster, by the release with which it was installed. It also has the example of that release."""
SERVICES = [
    web_service("spread", annotations={"kubecarp.io/spread": "Nodes"}, externalTrafficPolicy="Local"),
    web_service("plain"),
]
OPEN = 30
CONSENT = ["--set", "sidecar.allowExecChecks=true"]
PATIENT = ["--late-answer-ms", "1000"]
"""A busy machine may delay an answer, but it loses none."""


def helm(cluster, command, *words):
    cluster.helm(
        command, RELEASE, *map(str, words), "--namespace", NAMESPACE, "--wait", "--timeout", "300s", timeout_s=330
    )


def apply_manifests(cluster, release, tree):
    files = ["-f", str(tree / "examples/carpgroup.yaml"), "-f", "-"]
    cluster.plane.run("kubectl", "apply", *files, stdin=yaml.safe_dump_all(GROUPS[release]), timeout_s=READY_S)


def vhids(cluster):
    found = {name: cluster.wait_ready(name)["vhid"] for name in ADDRESSES}
    wait_until(
        lambda: all(len(cluster.holders(address)) == 1 for address in ADDRESSES.values()),
        READY_S,
        "each address has one master",
    )
    return found


def daemonset(cluster):
    (found,) = cluster.api.list("apps/v1/DaemonSet", NAMESPACE)
    containers = found["spec"]["template"]["spec"]["containers"]
    return found["metadata"]["uid"], [port for container in containers for port in container.get("ports", ())]


@contextlib.contextmanager
def unnoticed(cluster, step, record_property):
    """The body replaces every pod. Clients lose no probe, and VHIDs, MACs, ports and the DaemonSet stay."""
    old_vhids, old_daemonset = vhids(cluster), daemonset(cluster)
    with contextlib.ExitStack() as stack:
        probers = {
            name: stack.enter_context(Prober(cluster.client, address, how=PATIENT))
            for name, address in ADDRESSES.items()
        }
        for prober in probers.values():
            prober.wait_answering()
        with replacing_pods(cluster):
            yield
        assert (vhids(cluster), daemonset(cluster)) == (old_vhids, old_daemonset)
        results = {name: prober.stop() for name, prober in probers.items()}
    for name, result in results.items():
        record_property(f"{step}_{name}", f"{result.lost} of {result.sent} lost")
    losses = {name: result for name, result in results.items() if result.lost}
    assert not losses, f"{step}: {losses}"
    for name in "intranet", "checked":
        assert results[name].macs == {f"00:00:5e:00:01:{old_vhids[name]:02x}"}, (step, name)
    assert {mac.startswith("00:00:5e") for mac in results["interface"].macs} == {False}, step


def start_services(cluster):
    cluster.apply(carp_pool("lan", "10.77.0.120-10.77.0.127"), web_server(), *SERVICES)
    wait_web_servers(cluster)


def wait_services(cluster):
    """Returns their addresses when all nodes serve the spread one, and every detour is at work."""
    (spread,), (plain,) = assigned(cluster.api, "spread"), assigned(cluster.api, "plain")
    for address in spread, plain:
        wait_served(cluster, address)
    wait_spread(cluster, "spread")
    wait_all_pods(cluster, plain)
    wait_until(
        lambda: all(detour(cluster, node).get("neighbors") for node in cluster.nodes),
        READY_S,
        "every detour has a neighbor",
        0.3,
    )
    return spread, plain


@contextlib.contextmanager
def keeping_connections(cluster, connections, step, record_property):
    """Further connections are opened before the body. Neither these nor earlier ones are lost."""
    for address in wait_services(cluster):
        connections.open(address, OPEN)
    yield
    wait_services(cluster)
    lost = connections.lost()
    record_property(f"{step}_connections", f"{len(lost)} of {connections.count} lost")
    assert (lost, connections.finished) == ([], 0), step


@pytest.mark.parametrize("origin", GROUPS)
def test_an_upgrade_loses_no_probe_and_no_connection(origin, tmp_path, record_property):
    """A cluster of an older origin passes through the last release, and brings along what it has stored."""
    trees = {release: unpack(release, tmp_path) for release in (origin, LAST_RELEASE)}
    chart = trees[origin] / "charts/kubecarp"
    values = ["--values", chart / "values.yaml"]
    with (
        contextlib.closing(RealCluster(images=list(map(released_image, trees.values())), packages=False)) as cluster,
        OpenConnections(cluster.client.namespace) as connections,
    ):
        # The first release runs exec checks without consent, and its chart refuses that value.
        helm(cluster, "install", chart, "--create-namespace", *values, *([] if origin == "211f64c" else CONSENT))
        cluster.wait_agents()
        if origin == "211f64c":
            cluster.sidecar_port = 9120
        apply_manifests(cluster, origin, trees[origin])
        first_vhids = vhids(cluster)
        if origin != LAST_RELEASE:
            with replacing_pods(cluster):
                helm(cluster, "upgrade", trees[LAST_RELEASE] / "charts/kubecarp", *values, *CONSENT)
        start_services(cluster)
        assert vhids(cluster) == first_vhids
        with (
            keeping_connections(cluster, connections, "upgrade", record_property),
            no_alarms(cluster),
            unnoticed(cluster, "upgrade", record_property),
        ):
            helm(cluster, "upgrade", cluster.release.chart, *values, *CONSENT)
            apply_manifests(cluster, origin, trees[origin])
            cluster.apply(carp_group("after-upgrade", "10.77.0.110"))
            cluster.wait_ready("after-upgrade")
        with (
            keeping_connections(cluster, connections, "rollback", record_property),
            unnoticed(cluster, "rollback", record_property),
        ):
            helm(cluster, "rollback")
            cluster.apply(carp_group("after-rollback", "10.77.0.111"))
            cluster.wait_ready("after-rollback")
            cluster.wait_ready("after-upgrade", address="10.77.0.110")


def images(cluster):
    return {cluster.node_pod(node)["spec"]["containers"][0]["image"] for node in cluster.nodes}


def upgrade_one_node(cluster, node):
    """Upgrade the operator, the CRDs and this node. The other nodes keep their pods."""
    values = {"agent": {"updateStrategy": {"type": "OnDelete"}}}
    cluster.helm("upgrade", RELEASE, str(cluster.release.chart), "--namespace", NAMESPACE, values=values)
    cluster.plane.run("kubectl", "rollout", "status", "deployment", "--namespace", NAMESPACE, timeout_s=READY_S)
    pod = cluster.node_pod(node)["metadata"]
    cluster.api.delete("v1/Pod", pod["name"], NAMESPACE, gracePeriodSeconds=AS_THE_POD_SAYS)
    cluster.wait_node_pod(node, other_than=pod["uid"])


def test_a_half_upgraded_cluster_fails_over_in_both_directions(tmp_path, record_property):
    tree = unpack(LAST_RELEASE, tmp_path)
    with contextlib.closing(RealCluster(2, images=[released_image(tree)], packages=False)) as cluster:
        old, new = cluster.nodes
        cluster.install(chart=tree / "charts/kubecarp")
        cluster.apply(carp_group("intranet", VIP))
        start_services(cluster)
        wait_services(cluster)
        upgrade_one_node(cluster, new)  # It hands its addresses over to the old node.
        for victim, survivor in ((old, new), (new, old)):
            cluster.repair()
            services = wait_services(cluster)
            assert cluster.wait_ready("intranet", address=VIP)["master"]["node"] == victim
            assert len(images(cluster)) == 2
            with cluster.prober(VIP) as prober:
                prober.wait_answering()
                cluster[victim].power_off()
                prober.wait_answering()
                record_property(f"outage_ms_after_{victim}", prober.stop().longest_ms)
            for address in services:
                # Kubernetes would remove the dead node's pod only after 40 s.
                wait_until(partial(ask, cluster, address), 10, f"{address} answers")
                assert {ask(cluster, address) for _ in range(20)} == {survivor}
            assert [cluster.holders(address) for address in (VIP, *services)] == [[survivor]] * 3
