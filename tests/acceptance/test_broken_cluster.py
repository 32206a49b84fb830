"""A sound cluster is quiet, and in a broken one `kubectl carp status` or `doctor` names the cause within 30 s."""

import contextlib
import json
import re
import time
from functools import partial

import pytest

from lab.clusters.real_cluster import NAMESPACE, READY_S, RELEASE, RealCluster
from lab.clusters.survival import kubectl_carp
from lab.hosts.namespace import wait_until
from lab.kube.groups import CARP_NODE, GROUP
from lab.kube.services import POOL, SERVICE, assigned, carp_pool
from lab.traffic.web_server import PORT, ask, group_of, wait_served, web_server, web_service

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah"),
    pytest.mark.timeout(900),
    pytest.mark.timing,
]

ADDRESS = "10.77.0.101"
LIMIT_S = 30
SLOW_API_SERVER = "failed to sync configmap cache"
"""The kubelet reports this for any pod if its first request for a ConfigMap takes over a second."""
SETTLED_S = 35
"""A better member would take over from the first master after 30 s."""


@pytest.fixture(scope="module")
def cluster():
    with contextlib.closing(RealCluster(packages=False)) as made:
        yield made


def start(cluster):
    cluster.install()
    service = web_service("web")
    service["metadata"]["annotations"] = {"kubecarp.io/addresses": ADDRESS}
    cluster.apply(carp_pool("lan", "10.77.0.101-10.77.0.140"), service, web_server())
    assigned(cluster.api)
    wait_until(lambda: ask(cluster, ADDRESS), READY_S, "the Service answers", 0.3)


def carp(cluster, *words):
    return " ".join(kubectl_carp(cluster, *words, check=False).split())


# ---- a sound cluster ------------------------------------------------------------------------------------------


def uninstall(cluster):
    cluster.api.delete(SERVICE, "web", "default")
    cluster.api.delete("apps/v1/DaemonSet", "web", "default")
    cluster.api.delete(POOL, "lan")
    wait_until(lambda: not cluster.api.list(GROUP), READY_S, "the groups are gone", 0.5)
    cluster.helm("uninstall", RELEASE, "--namespace", NAMESPACE)
    wait_until(lambda: not cluster.api.list("v1/Pod", NAMESPACE), READY_S, "the pods are gone", 0.5)
    for node in cluster.nodes.values():
        cluster.api.delete(CARP_NODE, node.name)
        node.run("rm", "-rf", "/var/lib/kubecarp")


def warning_events(cluster):
    """Those of kubecarp, and those about its pods, except the kubelet's two about the lab itself."""
    return {
        event["metadata"]["uid"]: f"{event['involvedObject']['name']}: {event['message']}"
        for event in cluster.api.list("v1/Event", fieldSelector="type=Warning")
        if event["metadata"]["namespace"] == NAMESPACE or event.get("reportingComponent", "").startswith("kubecarp.io/")
        if event["reason"] != "MissingClusterDNS" and SLOW_API_SERVER not in event["message"]
    }


def logged_warnings(cluster):
    return [
        line
        for pod in cluster.api.list("v1/Pod", NAMESPACE)
        for line in cluster.plane.kubectl(
            "logs", "--namespace", NAMESPACE, pod["metadata"]["name"], "--all-containers"
        ).splitlines()
        if re.search(r'"level": ?"(warning|error)"', line)
    ]


@pytest.mark.parametrize("run", range(5))
def test_an_installation_a_first_service_and_an_upgrade_cause_no_warning(cluster, run):
    if cluster.api.find("apps/v1/DaemonSet", "kubecarp-agent", NAMESPACE):
        uninstall(cluster)
    earlier = warning_events(cluster)
    start(cluster)
    answered_at = time.monotonic()
    notes = cluster.helm("upgrade", RELEASE, str(cluster.release.chart), "--namespace", NAMESPACE)
    time.sleep(max(0, answered_at + SETTLED_S - time.monotonic()))
    status = carp(cluster, "status")
    found = {
        "events": [text for uid, text in warning_events(cluster).items() if uid not in earlier],
        "logs": logged_warnings(cluster),
        "moves": group_of(cluster, ADDRESS)["status"]["transitions"] - 1,
        "example pool": "CarpPool" in notes,
    }
    print(status, found)
    assert not any(found.values()), found
    assert status.startswith("lan-1 has a master; all is well")
    assert status.endswith(
        " protected: new connections when a node dies, open connections in a handover, waiting clients in a failover"
    )
    assert carp(cluster, "doctor").endswith("1 address of a Service answers from this computer")


def test_an_idle_cluster_writes_only_the_heartbeats_of_its_agents(served):
    def versions():
        objects = [one for kind in (GROUP, POOL, SERVICE) for one in served.api.list(kind)]
        return {one["metadata"]["uid"]: one["metadata"]["resourceVersion"] for one in objects}

    def nodes():
        objects = served.api.list(CARP_NODE)
        return [(one["metadata"]["generation"], one["status"] | {"heartbeat": None}) for one in objects]

    before = versions(), nodes()
    for _ in range(21):  # Each agent polls its sidecar twice.
        time.sleep(1)
        assert (versions(), nodes()) == before


# ---- a broken cluster: each break yields the command that names it, and the words -----------------------------


@contextlib.contextmanager
def firewall(cluster, hook, rule):
    for node in cluster.nodes.values():
        node.run("nft", f"table inet owner {{ chain rules {{ type filter hook {hook}; {rule}; }}; }}")
    try:
        yield
    finally:
        for node in cluster.nodes.values():
            node.run("nft", "delete table inet owner")


@contextlib.contextmanager
def edited_service(cluster, **spec):
    before = cluster.api.get(SERVICE, "web", "default")["spec"]
    cluster.api.patch(SERVICE, "web", {"spec": spec}, "default")
    try:
        yield
    finally:
        cluster.api.patch(SERVICE, "web", {"spec": {name: before.get(name) for name in spec}}, "default")


@contextlib.contextmanager
def without_rules(cluster, master, *command):
    """The address has to leave the node, too."""
    master.run(*command)
    try:
        yield
        wait_until(lambda: ask(cluster, ADDRESS), LIMIT_S, "another node answers", 0.3)
        assert master.name not in cluster.holders(ADDRESS)
    finally:
        master.run("nft", "add table ip kube-proxy; delete table ip kube-proxy")
        restart_kube_proxy(master)


def restart_kube_proxy(node):
    node.stop_program("kube-proxy")
    node.start_program("kube-proxy")


def port_9112_is_closed(cluster, master):
    with firewall(cluster, "input priority 0", "meta l4proto { tcp, udp } th dport 9112 drop"):
        yield "status", r"waiting clients could hang after a failover: .*9112"


def the_ruleset_is_flushed(cluster, master):
    with without_rules(cluster, master, "nft", "flush ruleset"):
        yield "status", f"{master.name} cannot reach the pods: kube-proxy runs, but has no rules"


def a_firewall_blocks_the_port_of_the_service(cluster, master):
    with firewall(cluster, "prerouting priority -110", "tcp dport 80 ct state new drop"):
        yield "doctor", f"{ADDRESS}:80 does not answer .* the firewall of {master.name}"


def a_pool_is_in_another_subnet(cluster, master):
    cluster.apply(carp_pool("far", "192.0.2.200-192.0.2.210"))
    yield "status", r"subnet of 192.0.2.200-192.0.2.210, but only in 10.77.0.0/24"
    cluster.api.delete(POOL, "far")


def the_selector_is_mistyped(cluster, master):
    with edited_service(cluster, selector={"app": "wbe"}):
        yield "status", "Service default/web has no ready pod"


def the_target_port_is_wrong(cluster, master):
    with edited_service(cluster, ports=[{"port": 80, "targetPort": PORT + 1}]):
        yield "doctor", f"{ADDRESS}:80 refuses connections .* targetPort"


def the_source_ranges_exclude_the_client(cluster, master):
    with edited_service(cluster, loadBalancerSourceRanges=["198.51.100.0/24"]):
        yield "doctor", f"{ADDRESS}:80 does not answer .* loadBalancerSourceRanges"


def a_service_asks_for_an_address_outside_the_pool(cluster, master):
    cluster.apply(web_service("second", loadBalancerIP="10.77.0.99"))
    yield "status", "10.77.0.99 is in no CarpPool"
    cluster.api.delete(SERVICE, "second", "default")


def forwarding_is_switched_off(cluster, master):
    master.host.namespace.sysctl("net.ipv4.ip_forward", 0)
    yield "status", f"{master.name} cannot reach the pods: IP forwarding is off"
    master.host.namespace.sysctl("net.ipv4.ip_forward", 1)


def a_firewall_drops_forwarded_packets(cluster, master):
    with firewall(cluster, "forward priority 0", f"tcp dport {PORT} drop"):
        yield "doctor", f"{ADDRESS}:80 does not answer .* the firewall of {master.name}"


def the_chains_of_the_endpoints_are_empty(cluster, master):
    """kube-proxy 1.34 leaves them empty if it restarts after a flush.

    Version 1.37 fills them again, and has such chains only for a Service with affinity.
    """
    list_rules = partial(master.run, "nft", "list table ip kube-proxy")
    with edited_service(cluster, sessionAffinity="ClientIP", sessionAffinityConfig=None):
        wait_until(lambda: "@affinity-" in list_rules(), READY_S, "kube-proxy has the affinity", 0.2)
        flushes = [f"flush chain ip kube-proxy {name}" for name in re.findall(r"chain (endpoint-\S+)", list_rules())]
        with without_rules(cluster, master, "nft", "; ".join(flushes)):
            yield "status", f"{master.name} cannot reach the pods: kube-proxy runs, but has no rules"


def the_detour_hangs(cluster, master):
    process = str(cluster.process(master.name, "detour"))
    master.run("kill", "-STOP", process)
    yield "status", f"{master.name} carp-detour hangs"
    master.run("kill", "-CONT", process)


def pings_are_dropped(cluster, master):
    with firewall(cluster, "input priority -400", "icmp type echo-request drop"):
        yield "status", "allow (them|pings) between the nodes"


def iptables_are_flushed(cluster, master):
    master.use_proxy_mode("iptables")
    wait_until(lambda: ADDRESS in master.run("iptables-save", "-t", "nat"), READY_S, "kube-proxy has its rules", 0.5)
    wait_served(cluster, ADDRESS)
    with without_rules(cluster, master, "iptables", "-t", "nat", "-F"):
        yield "status", f"{master.name} cannot reach the pods: kube-proxy runs, but has no rules"


def another_host_has_the_address(cluster, master):
    host = cluster.client.namespace
    host.ip(f"address add {ADDRESS}/24 dev eth0")
    host.ip("neigh flush all")
    host.run("ping", "-c1", "-W1", "-I", ADDRESS, master.host.address(), check=False)
    yield "status", f"another host, with the MAC .*, answers for {ADDRESS}"
    host.ip(f"address del {ADDRESS}/24 dev eth0")


BREAKS = [
    port_9112_is_closed,
    the_ruleset_is_flushed,
    a_firewall_blocks_the_port_of_the_service,
    a_pool_is_in_another_subnet,
    the_selector_is_mistyped,
    the_target_port_is_wrong,
    the_source_ranges_exclude_the_client,
    a_service_asks_for_an_address_outside_the_pool,
    forwarding_is_switched_off,
    a_firewall_drops_forwarded_packets,
    the_chains_of_the_endpoints_are_empty,
    the_detour_hangs,
    pings_are_dropped,
    iptables_are_flushed,
    another_host_has_the_address,
]


@pytest.fixture
def served(cluster):
    if not cluster.api.find(SERVICE, "web", "default"):
        start(cluster)

    def is_well():
        status = json.loads(kubectl_carp(cluster, "status", "-o", "json"))
        return status["headline"].endswith("all is well") and status["protections"]["waitingClients"] == {
            "state": "Protected"
        }

    wait_served(cluster, ADDRESS)
    wait_until(is_well, READY_S, "the status is green", 0.5)
    return cluster


@pytest.mark.parametrize("fault", BREAKS, ids=lambda fault: fault.__name__)
def test_the_cause_is_named_in_time(served, fault):
    master = served[wait_served(served, ADDRESS)]
    with contextlib.contextmanager(fault)(served, master) as (command, words):
        began = asked = time.monotonic()
        output = carp(served, command)
        while not re.search(words, output) and time.monotonic() - began < LIMIT_S:
            time.sleep(0.5)
            asked = time.monotonic()
            output = carp(served, command)
        print(f"{fault.__name__}: asked after {asked - began:.0f} s: {output}")
    assert re.search(words, output), output
