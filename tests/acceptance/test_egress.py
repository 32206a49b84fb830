"""Pods connect from the address of their Service, in IPv4 and IPv6, in a real cluster that masquerades."""

import contextlib
import shlex
import socket
import time

import pytest

from carp_detour.egress.proofs import PATIENCE_S
from lab.clusters import cluster_egress as egress
from lab.clusters import survival
from lab.clusters.alarms import no_alarms
from lab.clusters.cluster_egress import SERVERS, VIPS, callers, egress_service, wait_sources, watching
from lab.clusters.image import released_image
from lab.clusters.node import GATEWAY
from lab.clusters.pod_network import Masquerading, ingress_policy, kube_router
from lab.clusters.real_cluster import NAMESPACE, READY_S, RELEASE, VIP, RealCluster
from lab.documentation import code_blocks
from lab.hosts.egress import firewall
from lab.hosts.namespace import wait_until
from lab.kube.services import SERVICE
from lab.released import LAST_RELEASE, unpack
from lab.traffic.connections import SILENCE_S, new_socket
from lab.traffic.source_server import OPEN, source_of
from lab.traffic.web_server import PORT, wait_web_servers

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah", "promtool"),
    pytest.mark.timeout(900),
    pytest.mark.timing,
]
GUIDE = "docs/how-to/egress.md"
IN_NAMESPACE = "--namespace", NAMESPACE, "--wait"


@pytest.fixture(scope="module")
def old_tree(tmp_path_factory):
    return unpack(LAST_RELEASE, tmp_path_factory.mktemp("release"))


@pytest.fixture(scope="module")
def shared_cluster(old_tree):
    images = [released_image(old_tree)]
    with contextlib.closing(RealCluster(images=images, packages=False, network=Masquerading())) as cluster:
        egress.prepare(cluster)
        yield cluster


@pytest.fixture
def visits(shared_cluster):
    with egress.outside_server(shared_cluster) as found:
        yield found


@pytest.fixture
def cluster(shared_cluster, visits):
    """The chart is installed and the server outside runs, but there is no Service yet."""
    shared_cluster.repair()
    if not shared_cluster.has_default_installation:
        egress.install(shared_cluster)
    wait_web_servers(shared_cluster)
    shared_cluster.plane.kubectl("delete", "services", "--field-selector=spec.type=LoadBalancer")
    wait_until(lambda: not any(map(shared_cluster.holders, VIPS)), READY_S, "the addresses are gone", 0.3)
    return shared_cluster


def serve(cluster, **options):
    cluster.apply(egress_service(**options))
    egress.wait_settled(cluster)


def everybody(cluster):
    return {"egress": callers(cluster, "web", VIPS)} | egress.bystanders(cluster)


@contextlib.contextmanager
def unharmed(groups):
    with watching(groups) as counts:
        yield
    for name, found in counts.items():
        assert found["open"] == OPEN * len(groups[name]), name
        assert found["new"] > 0, name
        assert (found["lost"], found["failed"], found["wrong source"]) == (0, 0, 0), (name, counts)


def udp_source(pod, receiver, address):
    """The source of a pod's datagram at the receiver. The reply, which needs fragments, has to arrive."""
    with (
        new_socket(pod, address, SILENCE_S, socket.SOCK_DGRAM) as client,
        new_socket(receiver, address, SILENCE_S, socket.SOCK_DGRAM) as server,
    ):
        server.bind((address, 0))
        client.sendto(b"?", server.getsockname())
        _, peer = server.recvfrom(1)
        server.sendto(bytes(3000), peer)
        assert len(client.recv(4096)) == 3000
        return peer[0]


@pytest.mark.parametrize("spread", ["None", "Nodes"])
@pytest.mark.parametrize("policy", ["Cluster", "Local"])
@pytest.mark.parametrize("mode", ["iptables", "nftables"])
def test_connections_keep_their_source_through_a_handover(cluster, mode, policy, spread):
    for node in cluster.nodes.values():
        node.use_proxy_mode(mode)
    serve(cluster, externalTrafficPolicy=policy, annotations={"kubecarp.io/spread": spread})
    if spread == "Nodes":
        for address in VIPS:
            survival.wait_shares(cluster, address)
    groups = everybody(cluster)
    with unharmed(groups):
        egress.hand_over_both(cluster)
    for pod, server, source in groups["egress"]:
        assert udp_source(pod, cluster.lab["outside"].namespace, server) == source


def test_traffic_to_pods_and_nodes_keeps_its_source(cluster):
    def sources():
        return [udp_source(pod, *target) for pod in senders for target in targets]

    senders = egress.pods_of(cluster, "web").values()
    targets = [(node.host.namespace, node.host.address(v)) for node in cluster.nodes.values() for v in (4, 6)]
    for pod in cluster.api.list("v1/Pod", "default", labelSelector="app=other"):
        targets += [(cluster.network_of(pod), entry["ip"]) for entry in pod["status"]["podIPs"]]
    before = sources()
    serve(cluster)
    assert sources() == before


def test_two_services_share_an_address_and_one_of_them_leaves(cluster):
    shared = {"kubecarp.io/share": "partner"}
    serve(cluster, annotations=shared)
    cluster.apply(egress_service("other", annotations=shared, ports=[{"port": 81, "targetPort": PORT}]))
    egress.wait_reason(cluster, "other")
    groups = everybody(cluster)
    masqueraded = groups.pop("other pods")
    with unharmed(groups):
        with unharmed({"second Service": callers(cluster, "other", VIPS)}):
            egress.hand_over_both(cluster)
        cluster.api.delete(SERVICE, "other", "default")
        wait_sources(masqueraded)


@pytest.mark.parametrize("policy", ["Cluster", "Local"])
def test_with_the_init_container_the_first_connection_has_the_address(cluster, visits, policy):
    with egress.job_service(cluster, externalTrafficPolicy=policy):
        for node in cluster.nodes:
            egress.start_visitor(cluster, node, node, init_containers=egress.waiting_containers())
        assert [egress.wait_address(visits[node]) for node in cluster.nodes] == [0, 0, 0]


def visit_once(name, servers=SERVERS):
    """A script that connects at once, and then says how many hundredths of a second that took."""
    now = "$(cut -d' ' -f1 /proc/uptime | tr -d .)"
    visits = "".join(f"echo {name} | nc -w 30 {server} 80 & " for server in servers)
    return f"began={now}; {visits} wait; echo took {name} $(({now} - began)) | nc -w 30 {servers[0]} 80"


def test_the_first_connection_of_50_short_lived_pods_has_the_address(cluster, visits):
    def took(name):
        return next((int(text.split()[-1]) / 100 for text in list(visits) if text.startswith(f"took {name} ")), None)

    def run(*names):
        for name in names:
            app, number = name.split("-")
            node = f"node-{1 + int(number) % 3}"
            egress.start_visitor(cluster, name, node, app, script=visit_once(name), restartPolicy="Never")
        wait_until(lambda: None not in map(took, names), READY_S, f"{names} have connected", 0.1)

    with egress.job_service(cluster), unharmed({"other pods": callers(cluster, "other")}):
        for number in range(8):
            run(f"job-{number}")
            run(f"alone-{number}")
        for first in range(8, 50, 6):
            run(*(f"job-{first + one}" for one in range(6)), *(f"beside-{first + one}" for one in range(3)))
    for app in "job", "beside", "alone":
        names = [text for text in visits if text.startswith(f"{app}-")]
        times = sorted(map(took, names))
        print(f"{app}: {len(names)} pods, median {times[len(times) // 2]} s, longest {times[-1]} s")
        for name in names:
            assert ({one.source for one in visits[name]} == set(egress.JOB_VIPS)) == (app == "job"), name
            assert app == "job" or not {one.source for one in visits[name]} & set(egress.JOB_VIPS), name
    assert sum(text.startswith("job-") for text in visits) == 50


def test_a_pod_that_is_applied_together_with_its_service_has_the_address(cluster, visits):
    cluster.apply(egress_service("job", egress.JOB_VIPS))
    try:
        for node in cluster.nodes:
            egress.start_visitor(cluster, node, node)
        assert [egress.wait_address(visits[node]) for node in cluster.nodes] == [0, 0, 0]
    finally:
        cluster.plane.run("kubectl", "delete", "pods", "--selector=role=visitor", timeout_s=READY_S)
        egress.delete_service(cluster, "job")


def test_behind_a_firewall_the_first_connection_of_a_pod_gets_the_address(cluster, visits):
    outside = cluster.lab["outside"].namespace
    only_the_address = f"ip daddr {SERVERS[0]} ip saddr != {egress.JOB_VIPS[0]} drop"
    with egress.job_service(cluster):
        outside.run("nft", firewall("ip", "input", only_the_address))
        try:
            for node in cluster.nodes:
                once = f"echo {node} | nc -w 30 {SERVERS[0]} 80; sleep infinity"
                egress.start_visitor(cluster, node, node, script=once)
            wait_until(lambda: all(visits[node] for node in cluster.nodes), READY_S, "all have connected", 0.2)
        finally:
            outside.run("nft", "delete table ip admin")


def test_pods_cannot_leave_over_a_family_in_which_their_service_has_no_address(cluster):
    def expecting(ipv4, ipv6):
        return [one._replace(source=ipv6 if ":" in one.server else ipv4) for one in callers(cluster, "web")]

    service = egress_service(addresses=["192.0.2.1"])  # No pool has this address.
    service["spec"]["ipFamilyPolicy"] = "SingleStack"
    with unharmed({"other pods": callers(cluster, "other")}):
        cluster.apply(service)
        wait_sources(expecting("", ""))
        cluster.api.annotate(SERVICE, "web", {"kubecarp.io/addresses": VIP}, "default")
        wait_sources(expecting(VIP, ""))
        cluster.plane.kubectl("annotate", "service", "web", "kubecarp.io/egress-destinations=0.0.0.0/0")
        wait_sources([one._replace(source=VIP) if "." in one.server else one for one in callers(cluster, "web")])


def test_the_commands_of_the_guide_give_a_deployment_its_address(cluster):
    def paste(command, stdin=""):
        in_the_lab = stdin.replace("192.0.2.210", address)
        return cluster.plane.run(*shlex.split(command), "--namespace=billing", stdin=in_the_lab, timeout_s=READY_S)

    def sources(server):
        pods = cluster.api.list("v1/Pod", "billing")
        return {source_of(cluster.network_of(pod), server) for pod in pods}

    address = "10.77.0.210"
    manifests, wait = code_blocks(GUIDE, "Switch it on")
    cluster.plane.add_namespace("billing")
    try:
        paste("kubectl apply -f -", *code_blocks(GUIDE, "Decide who may use an address"))
        paste("kubectl apply -f -", manifests)
        paste(wait)
        paste("kubectl rollout status deployment/billing")
        assert sources(SERVERS[0]) == sources(GATEWAY) == {address}

        paste(*code_blocks(GUIDE, "Limit it to some destinations"))
        nodes = {node.address for node in cluster.nodes.values()}
        wait_until(lambda: sources(GATEWAY) <= nodes, READY_S, "other destinations see the nodes", 0.2)
        assert sources(SERVERS[0]) == {address}
    finally:
        paste("kubectl delete service/billing deployment/billing carppool/billing --ignore-not-found")


@pytest.mark.parametrize("command", [f"annotate service web {egress.ANNOTATION}-", "delete service web"])
def test_removing_the_annotation_or_the_service_removes_everything(cluster, command):
    def traces():
        services = cluster.api.list(SERVICE, "default")
        kinds = [one["type"] for service in services for one in service["status"].get("conditions", ())]
        reports = [survival.detour(cluster, node).get("egress") for node in cluster.nodes]
        return any("Egress" in kind for kind in kinds) or any(reports)

    serve(cluster)
    assert traces()
    cluster.plane.kubectl(*command.split())
    egress.wait_no_rules(cluster)
    wait_sources(callers(cluster, "web"))
    wait_until(lambda: not traces(), READY_S, "no status mentions egress", 0.3)


def test_a_restart_of_all_agents_harms_nobody_and_raises_no_alarm(cluster):
    serve(cluster)
    with no_alarms(cluster), unharmed(everybody(cluster)):
        for step in ("restart", "status"):
            words = "rollout", step, "daemonset/kubecarp-agent", "--namespace", NAMESPACE
            cluster.plane.run("kubectl", *words, timeout_s=2 * READY_S)


def test_connections_survive_the_death_of_the_master_without_an_api_server(cluster):
    serve(cluster)
    master = egress.common_master(cluster)
    with unharmed({"egress": callers(cluster, "web", VIPS, without=master)}):
        cluster.plane.stop_api()
        survival.power_off(cluster, master)
        time.sleep(PATIENCE_S)


def test_uninstalling_gives_the_pods_the_address_of_their_node(cluster):
    serve(cluster)
    cluster.helm("uninstall", RELEASE, *IN_NAMESPACE)
    egress.wait_no_rules(cluster)
    wait_sources(callers(cluster, "web"))


@pytest.mark.parametrize("spread", ["None", "Nodes"])
def test_an_upgrade_from_the_last_release_and_its_rollback_harm_nobody(cluster, old_tree, spread):
    def wait_shares():
        if spread == "Nodes":
            for address in VIPS:
                survival.wait_shares(cluster, address)

    cluster.install(chart=old_tree / "charts/kubecarp")
    serve(cluster, annotations={"kubecarp.io/spread": spread})
    wait_shares()
    with unharmed(everybody(cluster)):
        for change in (cluster.install, lambda: cluster.helm("rollback", RELEASE, *IN_NAMESPACE)):
            pods = {node: cluster.node_pod(node)["metadata"]["uid"] for node in cluster.nodes}
            change()
            cluster.has_default_installation = False
            for node, uid in pods.items():
                cluster.wait_node_pod(node, other_than=uid)
            time.sleep(PATIENCE_S)
            egress.wait_reason(cluster, "web")
            wait_shares()


@pytest.mark.needs("kube-router")
def test_network_policies_of_kube_router_still_apply(cluster, visits):
    """This test is the last, because kube-router stays. It filters only IPv4 here."""
    for node in cluster.nodes.values():
        node.start_process("kube-router", kube_router(cluster.plane, node))
    serve(cluster)
    allowed = callers(cluster, "web", [VIP])
    others = [one._replace(server=GATEWAY) for one in allowed]
    wait_sources(others)
    for app in ("job", "web"):
        policy = ingress_policy(app, "192.0.0.8")
        policy["spec"]["egress"] = [{"to": [{"ipBlock": {"cidr": f"{SERVERS[0]}/32"}}]}]
        cluster.apply(policy)
    forbidden = [one._replace(source="") for one in others]
    wait_sources(forbidden)
    with unharmed({"egress": allowed}):
        egress.hand_over_both(cluster)
    assert not any(source_of(one.namespace, one.server) for one in forbidden)
    with egress.job_service(cluster):
        egress.start_visitor(cluster, "waiting", "node-1", init_containers=egress.waiting_containers())
        assert egress.wait_address(visits["waiting"]) == 0
