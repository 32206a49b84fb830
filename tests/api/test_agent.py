"""The agent between a real API server and a real sidecar, with the permissions that both have in a
cluster.

The tests write the CarpNodes in the place of the operator.
"""

import compileall
import signal
import stat
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import cache, partial
from pathlib import Path
from typing import Any
from unittest.mock import ANY

import pytest

from carp_common.runtime.times import read_time, write_time
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.pod import AGENT
from lab.hosts.sidecar import ENVIRONMENT, KEY, SOURCES, VIP4
from lab.kube.cluster import Cluster, KubeMember
from lab.kube.control_plane import ControlPlane
from lab.kube.groups import CARP_NODE
from lab.kube.kube_client import LONG_S, Json, KubeClient
from lab.kube.operator_process import NAMESPACE
from lab.kube.sealing import seal_keys
from lab.released import LAST_RELEASE, unpack

pytestmark = pytest.mark.needs("netns", "kubernetes", "helm4")

MEMORY_LIMIT_KB = 41 * 1024
"""Resident in the agent, with the watches for the detour."""
NODE_MEMORY_GROWTH = 1.02
"""The anonymous memory of the default pod, as a multiple of that of the last release.

A fixed limit would depend on how Python was built, which makes a difference of 1 MB even within one version.
"""
IDLE_CPU_LIMIT = 0.005
"""Share of a core."""
ROUNDS = 3
RECOVERY_S = 10.0
"""Seconds after an outage of the API server: 5 s is the longest wait while nobody listens."""


@pytest.fixture
def cluster(control_plane: ControlPlane, lab: Lab) -> Iterator[Cluster]:
    """Node a, whose sidecar and agent run without a CarpNode."""
    made = Cluster(control_plane, lab, ("a",), operator=False)
    yield made
    made.close()


@pytest.fixture
def member(cluster: Cluster) -> KubeMember:
    return cluster["a"]


def figure(metrics: str, name: str) -> float:
    """One figure of a page of metrics."""
    return next(float(line.rpartition(" ")[2]) for line in metrics.splitlines() if line.startswith(name))


def entry(name: str = "web", vhid: int = 1, **fields: Any) -> Json:
    """A group of a CarpNode."""
    return {
        "name": name,
        "version": "v1",
        "vhid": vhid,
        "addresses": [VIP4],
        "advskew": 0,
        "advertisementInterval": "200ms",
        "authentication": {"mode": "Strict", "owner": f"uid-{name}", "sign": "key-1"},
        "macAddress": "Virtual",
    } | fields


@cache
def encrypted(node: str, public_key: str, names: tuple[str, ...]) -> Json:
    """The keys of these groups. Every encryption gives another text, so it is made once."""
    return seal_keys(node, {(f"uid-{name}", "key-1"): KEY for name in names}, public_key)


def program(api: KubeClient, node: str, *groups: Json, keys: tuple[str, ...] = ("web", "uplink")) -> int:
    """What should run on a node, with the keys of these groups; the generation that says so."""
    body: Json = {
        "apiVersion": "kubecarp.io/v1alpha1",
        "kind": "CarpNode",
        "metadata": {"name": node},
        "spec": {"groups": []},
    }
    if not api.find(CARP_NODE, node):
        api.apply(body)
    status = wait_status(api, node, lambda one: one["agent"]["publicKey"], "has a key pair")
    body["spec"] = {"groups": list(groups), "keys": encrypted(node, status["agent"]["publicKey"], keys)}
    generation: int = api.apply(body)["metadata"]["generation"]
    return generation


def wait_status(
    api: KubeClient, node: str, predicate: Callable[[Json], Any], what: str, timeout_s: float = LONG_S
) -> Json:
    """Until the status of a CarpNode is so; the status."""
    status: Json = api.wait(CARP_NODE, node, lambda one: predicate(one["status"]), what, timeout_s=timeout_s)["status"]
    return status


def wait_running(api: KubeClient, node: str, generation: int) -> Json:
    return wait_status(
        api, node, lambda status: status["observedGeneration"] == generation, f"runs generation {generation}"
    )


def wait_state(api: KubeClient, node: str, state: str, timeout_s: float = LONG_S) -> Json:
    """Until the first group is in a state there, as the API server knows."""
    return wait_status(api, node, lambda status: status["groups"][0]["state"] == state, f"is {state}", timeout_s)


def status_of(pid: int, name: str) -> str:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(line.partition(":")[2].strip() for line in lines if line.startswith(f"{name}:"))


@pytest.mark.acceptance
def test_the_heartbeat_slows_down_with_the_number_and_size_of_the_carp_nodes(
    cluster: Cluster, member: KubeMember
) -> None:
    api = cluster.api
    program(api, "a", entry())
    member.kill_agent()
    for number in range(24):
        api.create({"apiVersion": "kubecarp.io/v1alpha1", "kind": "CarpNode", "metadata": {"name": f"n{number}"}})
    api.annotate(CARP_NODE, "a", {"example.com/padding": "x" * 100_000})
    member.start_agent()
    # The first report may come before the count, and the next heartbeat then takes 20 s.
    wait_status(api, "a", lambda one: 100 <= one["heartbeat"]["periodSeconds"] <= 110, "writes 1 kB a second", 60)


def test_a_carp_node_entry_reaches_the_wire_and_is_reported_back(cluster: Cluster, member: KubeMember) -> None:
    api, sidecar = cluster.api, member.sidecar
    generation = program(api, "a", entry())
    status = wait_running(api, "a", generation)
    status = wait_state(api, "a", "Master")
    assert member.host.held_addresses(VIP4) == [VIP4]
    wait_status(api, "a", lambda one: "missingAddresses" not in one["groups"][0], "holds the address")
    (group,) = status["groups"]
    assert (group["version"], group["interface"], group["interfaceState"], group["master"]) == (
        "v1",
        "eth0",
        "Up",
        {"source": "10.77.0.1", "local": True},
    )
    assert status["interfaces"] == [{"name": "eth0", "state": "Up", "addresses": ["10.77.0.1/24", "fd77::1/64"]}]
    assert "problems" not in status
    found = member.config_file.stat()
    assert (stat.S_IMODE(found.st_mode), found.st_uid, found.st_gid) == (0o640, AGENT, AGENT)
    assert member.config()["group"][0]["authentication"] == {"mode": "Strict", "key": KEY}
    assert (status_of(member.agent_pid, "Uid"), status_of(member.agent_pid, "CapEff")) == (
        "\t".join([str(AGENT)] * 4),
        "0" * 16,
    )
    assert sidecar.capabilities() == 1 << 12 | 1 << 13, "NET_ADMIN and NET_RAW"
    assert KEY not in member.agent_log()


@pytest.mark.acceptance
@pytest.mark.timing
def test_memory_of_a_node_stays_within_its_limit(cluster, monkeypatch, record_property):
    wait_running(cluster.api, "a", program(cluster.api, "a", entry()))
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        Path(folder).chmod(0o755)  # The agent runs as another user.
        released_kb, _ = pod_memory_kb(cluster, unpack(LAST_RELEASE, Path(folder)) / "sidecar", monkeypatch)
        node_kb, agent_kb = pod_memory_kb(cluster, SOURCES, monkeypatch)
    record_property("agent_rss_kb", agent_kb)
    record_property("node_anonymous_kb", node_kb)
    record_property("released_anonymous_kb", released_kb)
    assert agent_kb <= MEMORY_LIMIT_KB
    assert node_kb <= NODE_MEMORY_GROWTH * released_kb


def pod_memory_kb(cluster, sources, monkeypatch):
    """Restart the default pod from these sources. Return its anonymous memory, and the agent's resident memory."""
    member = cluster["a"]
    assert compileall.compile_dir(sources, quiet=1)  # As in the image. Compiling at the start costs 1 MB each.
    monkeypatch.setitem(ENVIRONMENT, "PYTHONPATH", str(sources))
    member.stop_agent()
    member.sidecar.stop()
    member.sidecar.start()
    member.start_agent("--detour-folder", "/var/lib/kubecarp/agent")
    argv = [sys.executable, "-m", "carp_detour", "run", f"--folder={member.sidecar.agent_folder}"]
    detour = member.host.namespace.start(argv, member.log_path.with_name("detour.log"), ENVIRONMENT)
    member.sidecar.wait_state("MASTER")
    member.sidecar.wait_logged("serving /metrics", LONG_S)
    wait_status(cluster.api, "a", lambda status: "detour" in status, "has a detour")
    processes = member.host.namespace.processes()
    assert len(processes) == 4, "agent, detour, sidecar and its guardian"

    def settled_kb():
        before_kb = sum(map(anonymous_kb, processes))
        time.sleep(5)  # A program that is still starting would grow in this time.
        after_kb = sum(map(anonymous_kb, processes))
        return after_kb if after_kb - before_kb < 100 else 0

    total_kb = wait_until(settled_kb, LONG_S, "everything is loaded")
    agent_kb = member.agent_memory_kb()
    detour.terminate()
    detour.wait(LONG_S)
    return total_kb, agent_kb


def anonymous_kb(pid: int) -> int:
    """Return a process's share of the memory that no file backs.

    Its share of mapped files is left out, because that depends on which other programs use the same libraries.
    """
    lines = Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("Pss_Anon:"))


def sidecar_runs(member: KubeMember, generation: int) -> bool:
    return bool(member.sidecar.status()["config"]["generation"] == generation)


def is_since_another_time(past: str, status: Json) -> bool:
    return bool(status["groups"][0]["since"] != past)


@pytest.mark.acceptance
def test_the_agent_passes_on_configuration_and_status_quickly(cluster: Cluster, member: KubeMember, goal) -> None:
    api = cluster.api
    wait_running(api, "a", program(api, "a", entry()))
    wait_state(api, "a", "Master")
    down, up = [], []
    for number in range(ROUNDS):
        began = time.time()
        generation = program(api, "a", entry(demotion=number + 1))
        wait_until(partial(sidecar_runs, member, generation), LONG_S, "the sidecar runs it", every_s=0.001)
        down.append(time.time() - began)
        wait_running(api, "a", generation)
        time.sleep(3.1)  # the limit of reports is for storms: a change now and then is told at once
        since = member.sidecar.group()["since"]
        member.sidecar.request("demote", group="web", exclude=True)
        told = wait_status(api, "a", partial(is_since_another_time, since), "has another state")
        up.append(time.time() - (read_time(told["groups"][0]["since"]) or 0.0))
        member.sidecar.request("undemote", group="web")
        wait_state(api, "a", "Master")
        time.sleep(3.1)
    goal("from the object to the sidecar", sorted(down)[ROUNDS // 2] * 1000, limit_ms=500)
    goal("from a transition to the object", sorted(up)[ROUNDS // 2] * 1000, limit_ms=500)


@pytest.mark.acceptance
@pytest.mark.timing
def test_an_idle_agent_costs_nothing_and_writes_nothing(
    cluster: Cluster, member: KubeMember, record_property: Callable[[str, object], None]
) -> None:
    wait_running(cluster.api, "a", program(cluster.api, "a", entry()))
    wait_state(cluster.api, "a", "Master")
    wait_status(cluster.api, "a", lambda one: one["groups"][0]["clientList"]["state"] == "Alone", "has found no backup")
    before = cluster.api.get(CARP_NODE, "a")
    began, used = time.monotonic(), member.agent_cpu_s()
    time.sleep(15.0)
    share = (member.agent_cpu_s() - used) / (time.monotonic() - began)
    record_property("idle_cpu_share", share)
    assert share <= IDLE_CPU_LIMIT
    assert cluster.api.get(CARP_NODE, "a") == before


def test_the_agent_reports_a_missing_key_and_waits_for_it(cluster: Cluster, member: KubeMember) -> None:
    api = cluster.api
    first = program(api, "a", entry())
    wait_running(api, "a", first)
    groups = entry(), entry("uplink", 2, addresses=["10.77.0.101"])
    second = program(api, "a", *groups, keys=("web",))
    status = wait_status(
        api, "a", lambda one: one["problems"] and one["observedGeneration"] == second, "runs what it can"
    )
    assert status["problems"] == ["group[uplink]: the operator has not sent the key of the group to this node yet"]
    assert [one["name"] for one in member.config()["group"]] == ["web"]
    program(api, "a", *groups)
    wait_status(api, "a", lambda one: "problems" not in one and len(one["groups"]) == 2, "runs both")
    wait_status(api, "a", lambda one: {group["state"] for group in one["groups"]} == {"Master"}, "is master of both")


def test_a_refused_configuration_keeps_the_previous_one_running(cluster: Cluster, member: KubeMember) -> None:
    api = cluster.api
    program(api, "a", entry())
    wait_state(api, "a", "Master")
    generation = program(api, "a", entry(version="v2", advertisementInterval="1ms"))
    status = wait_status(
        api, "a", lambda one: one["problems"] and one["observedGeneration"] == generation, "has a problem"
    )
    assert "0.001s is outside 10ms to 60s" in status["problems"][0]
    assert (status["groups"][0]["version"], status["groups"][0]["state"]) == ("v1", "Master")
    wait_until(
        lambda: member.config()["group"][0]["version"] == "v1", LONG_S, "a sidecar that starts now finds what is good"
    )
    third = program(api, "a", entry(advertisementInterval="100ms"))
    assert "problems" not in wait_running(api, "a", third)


def calm_entry(**fields: Any) -> Json:
    """The entry for a group with a backup. At this interval, a busy machine causes no takeover."""
    return entry(advertisementInterval="1s", **fields)


def add_backup(cluster: Cluster) -> None:
    """Make node a the master of web, and then start node b as its backup. Returns when the API server knows both."""
    program(cluster.api, "a", calm_entry())
    backup = cluster.add("b")
    wait_state(cluster.api, "a", "Master")
    program(cluster.api, backup.host.name, calm_entry(advskew=50))
    wait_status(cluster.api, "b", lambda one: one["groups"][0]["master"]["source"] == "10.77.0.1", "hears the master")


@pytest.mark.parametrize("outage", [pytest.param("stopped", marks=pytest.mark.acceptance), "hung"])
def test_failover_works_while_the_api_server_is_down(
    cluster: Cluster, control_plane: ControlPlane, outage: str, goal
) -> None:
    add_backup(cluster)
    outages = cluster["b"].agent_log().count("the API server cannot be used")
    control_plane.stop_api() if outage == "stopped" else control_plane.freeze_api()
    cluster.lab.kill(cluster["a"].host)
    cluster["b"].sidecar.wait_state("MASTER", LONG_S)
    since = cluster["b"].sidecar.group()["since"]
    time.sleep(2.0)
    if outage == "stopped":  # looked at now: a server that starts may answer, refuse, and answer
        found = cluster["b"].agent_log().count("the API server cannot be used")
        assert found == outages + 1, "one line for an outage and not one for each try"
    control_plane.start_api() if outage == "stopped" else control_plane.thaw_api()
    back = time.monotonic()
    status = wait_state(cluster.api, "b", "Master", RECOVERY_S + LONG_S)
    goal(
        "from the return of the API server to the status", (time.monotonic() - back) * 1000, limit_ms=RECOVERY_S * 1000
    )
    told, happened = read_time(status["groups"][0]["since"]), read_time(since)
    assert told is not None
    assert happened is not None
    assert abs(told - happened) < 0.01
    if outage == "stopped":
        wait_until(
            lambda: "the API server answers again" in cluster["b"].agent_log(),
            LONG_S,
            "the end of the outage is logged",
        )


def test_a_restart_of_the_agent_does_not_disturb_the_groups(cluster: Cluster, member: KubeMember) -> None:
    add_backup(cluster)
    before = cluster.api.get(CARP_NODE, "a")
    member.kill_agent()
    member.start_agent()
    wait_until(
        lambda: member.agent_log().count("the sidecar answers") == 2, LONG_S, "the new agent follows the sidecar"
    )
    generation = program(cluster.api, "a", calm_entry(version="v2", detection="DeadTime"))
    status = wait_running(cluster.api, "a", generation)
    assert status["groups"][0]["since"] == before["status"]["groups"][0]["since"]
    assert status["groups"][0]["version"] == "v2"
    member.kill_agent()
    reported = cluster.api.get(CARP_NODE, "a")["status"]
    loaded = member.sidecar.status()["config"]["loaded"]
    member.start_agent()
    wait_until(
        lambda: member.agent_log().count("the sidecar answers") == 3, LONG_S, "the new agent follows the sidecar"
    )
    time.sleep(1.0)
    assert cluster.api.get(CARP_NODE, "a")["status"] == reported | {"heartbeat": ANY}, "only the heartbeat is new"
    assert member.sidecar.status()["config"]["loaded"] == loaded, "the configuration is not read again"
    assert member.sidecar.group()["transitions"] == status["groups"][0]["transitions"]


@pytest.mark.acceptance
def test_agent_and_sidecar_start_without_an_api_server(
    cluster: Cluster, member: KubeMember, control_plane: ControlPlane
) -> None:
    add_backup(cluster)
    control_plane.stop_api()
    member.kill_agent()
    member.sidecar.stop()
    cluster["b"].sidecar.wait_state("MASTER")
    member.sidecar.start()
    member.start_agent()
    member.sidecar.wait_for(lambda one: one["state"] == "BACKUP" and one["master"], "runs from the file")
    control_plane.start_api()
    wait_state(cluster.api, "a", "Backup", RECOVERY_S + LONG_S)


def test_the_agent_follows_a_rotation_of_its_token(
    cluster: Cluster, member: KubeMember, control_plane: ControlPlane
) -> None:
    wait_running(cluster.api, "a", program(cluster.api, "a", entry()))
    cluster.api.delete("v1/Pod", "node-a", NAMESPACE)  # with it the token that the agent has used goes
    control_plane.add_pod("node-a", NAMESPACE, "a", "kubecarp-agent")
    member.renew_token()
    wait_running(cluster.api, "a", program(cluster.api, "a", entry(demotion=1)))
    wait_running(cluster.api, "a", program(cluster.api, "a", entry(), entry("uplink", 2, addresses=["10.77.0.101"])))


def test_a_handover_is_carried_out_once(cluster: Cluster, member: KubeMember) -> None:
    add_backup(cluster)
    request = {"id": "a1", "to": "10.77.0.2", "requestedAt": write_time(time.time())}
    program(cluster.api, "a", calm_entry(handover=request))
    wait_state(cluster.api, "b", "Master")
    status = wait_status(cluster.api, "a", lambda one: one["groups"][0]["handover"]["id"] == "a1", "has handed over")
    assert status["groups"][0]["handover"] == {"id": "a1", "result": "Started"}
    member.kill_agent()
    member.start_agent()
    program(cluster.api, "a", calm_entry(handover=request, demotion=1))
    program(cluster.api, "b", calm_entry(advskew=50, handover=request | {"id": "b2", "to": "10.77.0.9"}))
    status = wait_status(cluster.api, "b", lambda one: one["groups"][0]["handover"], "has answered")
    assert status["groups"][0]["handover"]["result"] == "Refused"
    assert "knows no member 10.77.0.9" in status["groups"][0]["handover"]["message"]
    assert cluster.api.get(CARP_NODE, "b")["status"]["groups"][0]["state"] == "Master"


@pytest.mark.acceptance
def test_deleting_the_carp_node_removes_the_addresses(
    cluster: Cluster, member: KubeMember, control_plane: ControlPlane
) -> None:
    member.kill_agent()
    member.start_agent("--gone-after", "2")
    wait_running(cluster.api, "a", program(cluster.api, "a", entry()))
    wait_state(cluster.api, "a", "Master")
    spec = cluster.api.get(CARP_NODE, "a")["spec"]
    cluster.api.delete(CARP_NODE, "a")
    again = cluster.api.apply(
        {"apiVersion": "kubecarp.io/v1alpha1", "kind": "CarpNode", "metadata": {"name": "a"}, "spec": spec}
    )
    wait_running(cluster.api, "a", again["metadata"]["generation"])
    assert member.sidecar.group()["transitions"] == 2, "a CarpNode that is put back at once: nothing has happened"
    told = member.agent_log().count("the CarpNode is gone")  # it may have heard of the first end as well
    cluster.api.delete(CARP_NODE, "a")
    wait_until(lambda: member.agent_log().count("the CarpNode is gone") > told, LONG_S, "the agent has heard it")
    control_plane.stop_api()
    wait_until(lambda: not member.sidecar.status()["groups"], LONG_S, "no group runs")
    assert not member.host.held_addresses(VIP4)
    assert member.config()["group"] == []


@pytest.mark.acceptance
def test_a_stopping_agent_reports_that_the_sidecar_has_ended(cluster: Cluster, member: KubeMember, goal) -> None:
    add_backup(cluster)
    member.sidecar.signal(signal.SIGTERM)
    assert member.stop_agent() == 0
    member.sidecar.reap()
    status = cluster.api.get(CARP_NODE, "a")["status"]
    assert status["sidecar"] == {"running": False}
    assert status["groups"][0]["state"] == "Init"
    wait_state(cluster.api, "b", "Master")
    began = time.monotonic()
    assert cluster["b"].stop_agent() == 0
    goal("the end of an agent alone", (time.monotonic() - began) * 1000, limit_ms=10_000)
    assert cluster.api.get(CARP_NODE, "b")["status"]["sidecar"]["running"], "only the agent ended"


def test_the_agent_serves_probes_and_metrics(cluster: Cluster, member: KubeMember) -> None:
    wait_running(cluster.api, "a", program(cluster.api, "a", entry()))

    def page(path: str) -> str:
        # The empty ProxyHandler keeps a proxy in the environment from getting this request.
        code = (
            "import urllib.request as r; direct = r.build_opener(r.ProxyHandler({})); "
            f"print(direct.open('http://127.0.0.1:10113{path}', timeout=5).read().decode())"
        )
        return member.host.namespace.run("/usr/bin/env", "python3", "-c", code)

    assert page("/healthz").strip() == page("/readyz").strip() == "ok"
    name = 'carp_agent_configurations_total{{result="{}"}}'
    attempts = {result: figure(page("/metrics"), name.format(result)) for result in ("ok", "failed", "refused")}
    assert attempts["ok"] in (2, 3), (
        "without and with a group, and once more if the CarpNode came before the sidecar's first word"
    )
    assert attempts["failed"] == attempts["refused"] == 0
