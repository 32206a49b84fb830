"""A node that is out of date steps back, and the cluster survives the rare days of its operator."""

import contextlib
import json
import subprocess
import time
from pathlib import Path

import pytest

from lab.clusters import bad_days
from lab.clusters.bad_days import Day, addresses, firewall, sentences, status, wait_well
from lab.clusters.image import KUBECARP
from lab.clusters.real_cluster import NAMESPACE, READY_S, RELEASE, RealCluster
from lab.clusters.survival import forget_failed_requests, hand_over
from lab.hosts.namespace import wait_until
from lab.kube.control_plane import ADDRESS, PORT
from lab.kube.groups import GROUP
from lab.kube.services import POOL, SERVICE, assigned, service
from lab.traffic.web_server import ask, group_of, web_service

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah", "cc"),
    pytest.mark.timeout(900),
    pytest.mark.timing,
]

LIMIT_S = 30
STATE = "/var/lib/kubecarp"
NOTICED_S = 12
"""For so long the status may stay green while clients fail. It needs 10 s to notice an uninstallation."""


@pytest.fixture(scope="module")
def site():
    with contextlib.closing(RealCluster(packages=False)) as cluster:
        for node in cluster.nodes.values():
            node.run("sh", "-c", f"mkdir -p {STATE} && mount -t tmpfs -o size=4m,mode=755 none {STATE}")
        cluster.install()
        bad_days.serve(cluster)
        yield cluster


@pytest.fixture
def targets(site):
    site.repair()
    targets = wait_well(site)
    forget_failed_requests(site)
    return targets


def master_of(site, address):
    (name,) = site.holders(address)
    return site[name]


def masters(site, targets):
    return {name: site.holders(address) for name, address in targets.items()}


def replace_pods(site, nodes):
    for node in nodes:
        site.plane.kubectl("delete", "pod", "-l", "app=web", f"--field-selector=spec.nodeName={node}", "--wait=false")


def wait_answers(site, address, limit_s=READY_S):
    wait_until(lambda: all(ask(site, address) for _ in range(12)), limit_s, f"{address} always answers", 0.3)


# ---- a node that is out of date -------------------------------------------------------------------------------


def test_a_full_disk_blocks_neither_a_new_service_nor_a_cordon(site, targets):
    master = master_of(site, targets["plain"])
    master.run("dd", "if=/dev/zero", f"of={STATE}/filler", "bs=4k", "count=2048", check=False)
    try:
        site.plane.kubectl("cordon", master.name)
        wait_until(lambda: [master.name] not in masters(site, targets).values(), 15, "the cordon works", 0.3)
        site.apply(web_service("shop", annotations={"kubecarp.io/addresses": "10.77.0.110"}))
        wait_answers(site, "10.77.0.110", LIMIT_S)
        assert any("cannot be written" in text for text in sentences(status(site)))
    finally:
        master.run("rm", f"{STATE}/filler")
        site.api.delete(SERVICE, "shop", "default", missing_ok=True)
    time.sleep(LIMIT_S)  # The node steps forward again.


def test_a_master_that_alone_loses_the_api_server_steps_back(site, targets):
    master = master_of(site, targets["plain"])
    sent = f"chain sent {{ type filter hook postrouting priority 0; ip daddr {ADDRESS} tcp dport {PORT} drop; }}"
    received = f"chain got {{ type filter hook prerouting priority 0; ip saddr {ADDRESS} tcp sport {PORT} drop; }}"
    with Day(site, targets) as day, firewall(master, sent, received):
        replace_pods(site, site.nodes.keys() - {master.name})
        time.sleep(LIMIT_S + 11)
        document = status(site)
    assert not document["healthy"]
    assert any(text.startswith(f"{master.name}: ") and "the API server" in text for text in sentences(document))
    assert [master.name] not in masters(site, targets).values()
    assert day.failed_at[-1] < LIMIT_S


def test_an_agent_that_alone_loses_the_api_server_leaves_the_pods_to_kube_proxy(site, targets):
    node = next(node for node in site.nodes.values() if node is not master_of(site, targets["spread"]))
    rule = "meta l4proto tcp meta skuid 65532 ct original proto-dst { 443, 6443 } reject with tcp reset"
    with Day(site, targets) as day, firewall(node, f"chain sent {{ type filter hook output priority 0; {rule}; }}"):
        site.plane.kubectl("annotate", "endpointslices", "--all", "--overwrite", f"poke={time.time()}")
        replace_pods(site, [node.name])
        time.sleep(LIMIT_S + 15)
        assert any("its agent does not reach the API server" in text for text in sentences(status(site)))
    assert max(day.failed_at, default=0) < LIMIT_S / 2


@pytest.mark.parametrize("outage", ["stop", "freeze"])
def test_an_outage_of_the_api_server_moves_nothing(site, targets, outage):
    def transitions():
        return {group["metadata"]["name"]: group["status"]["transitions"] for group in site.api.list(GROUP)}

    before = masters(site, targets), transitions()
    with Day(site, targets) as day:
        getattr(site.plane, f"{outage}_api")()
        time.sleep(40)
        assert masters(site, targets) == before[0]
        assert "10.244" in master_of(site, targets["spread"]).run("nft", "list table inet kubecarp-own-pods")
        site.plane.start_api() if outage == "stop" else site.plane.thaw_api()
        time.sleep(28)
    assert (masters(site, targets), transitions()) == before
    assert (day.lost, day.failed_at) == (0, [])


def test_a_node_may_die_in_an_outage_of_the_api_server(site, targets):
    master = master_of(site, targets["spread"])
    site.plane.stop_api()
    time.sleep(32)
    with Day(site, {"spread": targets["spread"]}) as day:
        on_master = day.nodes.count(master.name)
        master.power_off()
        time.sleep(8)
    assert day.lost == on_master
    assert len(day.failed_at) <= 1, "only a connection that the dead pod had just accepted"


def test_an_upgrade_that_goes_well_raises_no_alarm(site, targets):
    old_pods = {pod["metadata"]["name"] for pod in site.api.list("v1/Pod", NAMESPACE)}

    def is_probe_of_stopped_pod(event):
        """The kubelet goes on probing the readiness of a pod for a moment after its containers have ended."""
        is_closed = event["message"].endswith(("connection refused", "connection reset by peer", "EOF"))
        is_readiness = event["message"].startswith("Readiness probe")
        return is_readiness and is_closed and event["involvedObject"]["name"] in old_pods

    def warnings():
        events = site.api.list("v1/Event", fieldSelector="type=Warning")
        ours = (one for one in events if one["reason"] != "MissingClusterDNS" and not is_probe_of_stopped_pod(one))
        return {(one["metadata"]["uid"], one["reason"], one["message"]) for one in ours}

    before = warnings()
    with Day(site, targets) as day:
        site.install({"agent": {"extraEnv": [{"name": "UPGRADE", "value": str(time.time())}]}})
        time.sleep(5)
    assert (day.alarms, day.lost, day.failed_at) == ([], 0, [])
    assert warnings() - before == set()


def test_a_drain_that_goes_well_raises_no_alarm(site, targets):
    master = master_of(site, targets["plain"])
    with Day(site, targets) as day:
        site.plane.run("kubectl", "drain", master.name, "--ignore-daemonsets", "--delete-emptydir-data", timeout_s=90)
        time.sleep(10)
    assert [master.name] not in masters(site, targets).values()
    assert (day.alarms, day.lost, day.failed_at) == ([], 0, [])


def test_a_job_with_egress_raises_no_alarm(site, targets):
    site.apply(service("job", annotations={"kubecarp.io/egress": "true"}, ports=[{"port": 9}]))
    assigned(site.api, "job")
    time.sleep(10)
    wait_well(site)
    container = {"name": "job", "image": KUBECARP, "imagePullPolicy": "Never", "command": ["sleep", "6"]}
    pod = {"metadata": {"labels": {"app": "job"}}, "spec": {"containers": [container], "restartPolicy": "Never"}}
    job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "job", "namespace": "default"}}
    try:
        with Day(site, targets) as day:
            site.apply(job | {"spec": {"template": pod, "completions": 2}})
            time.sleep(55)
    finally:
        site.plane.kubectl("delete", "job/job", "service/job")
    assert day.alarms == []


# ---- the days of an operator ----------------------------------------------------------------------------------


def a_node_is_deleted_and_joins_again(site, targets):
    node = master_of(site, targets["plain"])
    node.stop_program("kubelet")
    site.api.delete("v1/Node", node.name)
    time.sleep(45)  # The agent stops its groups after 30 s.
    node.register()
    for program in node.missing():  # kube-proxy exits when its Node is deleted.
        node.start_program(program)


def a_node_gets_a_new_address(site, targets):
    node = master_of(site, targets["plain"])
    node.change_address(f"10.77.0.{20 + node.number}")
    time.sleep(20)
    # On a later day, an operator may start on this node. It needs a route back from the API server.
    (pod, *_) = (one for one in site.api.list("v1/Pod", "default") if one["spec"]["nodeName"] == node.name)
    site.plane.namespace.ip("neigh flush all")  # The entry of the old address would hide an outdated route.
    site.plane.namespace.run("ping", "-c1", "-W5", pod["status"]["podIP"])


def a_clock_is_wrong_by_an_hour(site, targets):
    """Only the clock of kubecarp's programs is wrong, and not that of the kubelet."""
    source = Path(bad_days.__file__).with_name("wrong_clock.c")
    for node in site.nodes.values():
        (node.disk / "etc/clock").mkdir(exist_ok=True)
        subprocess.run(["cc", "-std=c23", "-shared", "-fPIC", "-o", node.disk / "etc/clock/lib.so", source], check=True)
    change = {
        "env": [{"name": "LD_PRELOAD", "value": "/clock/lib.so"}],
        "volumeMounts": [{"name": "clock", "mountPath": "/clock"}],
    }
    pod = {
        "containers": [change | {"name": name} for name in ("sidecar", "agent", "detour")],
        "volumes": [{"name": "clock", "hostPath": {"path": "/etc/clock"}}],
    }
    where = ["--namespace", NAMESPACE, "daemonset/kubecarp-agent"]
    site.plane.kubectl("patch", *where, "--patch", json.dumps({"spec": {"template": {"spec": pod}}}))
    site.plane.run("kubectl", "rollout", "status", *where, "--timeout=200s", timeout_s=210)
    wait_well(site)
    offset = master_of(site, targets["plain"]).disk / "etc/clock/offset"
    for seconds in ("+3600", "-3600"):
        offset.write_text(seconds)
        for _ in site.nodes:  # The address leaves the node, and comes back to it.
            time.sleep(2)
            hand_over(site, targets["plain"])
        wait_well(site)
    offset.write_text("+0")


def the_release_is_installed_again(site, targets):
    site.helm("uninstall", RELEASE, "--namespace", NAMESPACE)
    wait_until(lambda: not site.api.list("v1/Pod", NAMESPACE), READY_S, "the pods are gone", 0.5)
    time.sleep(15)
    site.install()


def all_objects_are_restored_without_their_status(site, targets):
    backup = [*site.api.list(GROUP), *site.api.list(POOL)]
    backup += [site.api.get(SERVICE, name, "default") for name in reversed(targets)]
    for name in targets:
        site.api.delete(SERVICE, name, "default")
    site.api.delete(POOL, "lan")
    wait_until(lambda: not site.api.list(GROUP), READY_S, "the groups are gone", 0.3)
    for body in backup:
        kept = {
            key: body["metadata"][key]
            for key in ("name", "namespace", "labels", "annotations")
            if key in body["metadata"]
        }
        site.api.create({key: body[key] for key in ("apiVersion", "kind", "spec")} | {"metadata": kept})


def the_ca_is_rotated(site, targets):
    site.plane.trust_new_ca()
    for node in site.nodes.values():
        for program in ("kubelet", "kube-proxy"):
            node.stop_program(program)
            node.start_program(program)
    time.sleep(25)  # The kubelets bring the new bundle into the pods.
    site.plane.serve_with_new_ca()
    hand_over(site, targets["plain"])


MAY_LOSE = {
    a_node_is_deleted_and_joins_again: "those of the master",
    a_node_gets_a_new_address: "those of the master",
    a_clock_is_wrong_by_an_hour: "none",
    the_release_is_installed_again: "all",
    all_objects_are_restored_without_their_status: "all",
    the_ca_is_rotated: "none",
}
"""Which open connections each day may cost. On two days, no node has the addresses for a while."""


@pytest.mark.parametrize("day_of", MAY_LOSE, ids=lambda day_of: day_of.__name__)
def test_the_cluster_heals_with_the_same_addresses(site, targets, day_of):
    master = master_of(site, targets["plain"]).name
    with Day(site, targets) as day:
        day_of(site, targets)
        wait_well(site)
    assert addresses(site) == targets
    assert day.green_in_vain_s() < NOTICED_S
    assert group_of(site, targets["plain"])["status"]["readyCount"] == len(site.nodes)

    # A connection to a spread address depends only on the node of its pod.
    of_master = sum(name == "plain" or node == master for name, node in zip(day.services, day.nodes, strict=True))
    assert day.lost <= {"none": 0, "those of the master": of_master, "all": len(day.nodes)}[MAY_LOSE[day_of]]

    with Day(site, targets) as next_day:
        time.sleep(2)
        hand_over(site, targets["plain"])
    assert next_day.lost == 0, "connections survive a handover again"
