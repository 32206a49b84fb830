"""From `kubectl apply` to an address that answers, and back into the status: operator, agents and sidecars as they run in a cluster."""

import signal
import threading
from collections.abc import Callable, Iterator

import pytest

from lab.cluster import Cluster, KubeMember
from lab.control_plane import ControlPlane
from lab.groups import CARP_NODE, EVENT, GROUP, SECRET, entries, ready, reasons_of_events, wait_condition
from lab.kube_client import LONG_S, Json
from lab.manifests import carp_group, condition
from lab.namespace import wait_until
from lab.network import Lab
from lab.operator_process import NAMESPACE
from lab.prober import Prober
from lab.sidecar import PLANNED, VIP4, VIP6

pytestmark = pytest.mark.needs("netns", "kubernetes", "helm4")

SIDECAR_LIMIT_KB, POD_LIMIT_KB = 48 * 1024, 87 * 1024


@pytest.fixture
def cluster(control_plane: ControlPlane, lab: Lab) -> Iterator[Cluster]:
    """Three nodes that have reported."""
    made = Cluster(control_plane, lab)
    yield made
    made.close()


def master_of(cluster: Cluster, name: str = "web") -> KubeMember:
    """The node that the status names and that says so itself; on a busy machine a second one may be master for some milliseconds."""

    def agreed(group: Json) -> bool:
        state: str = cluster[group["status"]["master"]["node"]].sidecar.group(name)["state"]
        return state == "MASTER"

    group = cluster.api.wait(GROUP, name, agreed, "names a node that is master")
    return cluster[group["status"]["master"]["node"]]


def priorities(cluster: Cluster, candidates: str) -> list[Json]:
    """Only these nodes may become master, and the first is the best."""
    given = {name: 255 - 16 * place for place, name in enumerate(candidates)}
    return [{"node": name, "priority": given.get(name, 0)} for name in cluster.members]


def admit(cluster: Cluster, candidates: str) -> None:
    """A test that counts masters admits one successor at a time.

    Two would act 8 ms apart. If the better one pauses before its first advert, both become master, and the status counts both.
    """
    cluster.api.patch(GROUP, "web", {"spec": {"priorities": priorities(cluster, candidates)}})
    wait_condition(cluster.api, "web", "Programmed", "True")
    cluster.api.wait(GROUP, "web", lambda group: group["status"]["readyCount"] == len(candidates), "has all candidates")


def test_a_group_answers_and_is_gone_when_it_is_deleted(cluster: Cluster) -> None:
    with Prober(cluster.lab.client, VIP4) as prober:
        cluster.api.create(carp_group("web", VIP4))
        prober.wait_answering()
        wait_condition(cluster.api, "web", "Ready", "True")
        wait_condition(cluster.api, "web", "Programmed", "True")
        wait_condition(cluster.api, "web", "Degraded", "False")
        assert master_of(cluster).host.held_addresses(VIP4) == [VIP4]
        assert cluster.api.get(GROUP, "web")["status"]["summary"]["members"] == "3/3"
        cluster.api.delete(GROUP, "web")
        prober.wait_silent()
    for member in cluster.members.values():
        wait_until(lambda: not member.host.held_addresses(VIP4), 10, "the address is gone")  # noqa: B023  called at once
        wait_until(lambda: member.config().get("group", []) == [], 10, "the configuration is empty")  # noqa: B023
        assert member.config_file.stat().st_mode & 0o777 == 0o640
    cluster.api.wait_gone(SECRET, "kubecarp-key-web", NAMESPACE)


def test_changes_disturb_nobody(cluster: Cluster) -> None:
    """Addresses, interval, priorities, keys: what answered goes on answering, from one host."""
    ready(cluster.api, "web", VIP4, advertisementInterval="1s")
    master = master_of(cluster)
    with Prober(cluster.lab.client, VIP4, ask=True) as prober:
        prober.wait_answering()
        for change in (
            {"addresses": [VIP4, VIP6, "10.77.0.101"]},
            {"advertisementInterval": "500ms"},
            {"priorities": [{"node": name, "priority": 200 + number} for number, name in enumerate(cluster.members)]},
            {"addresses": [VIP4, "10.77.0.101"]},
            {"healthChecks": [{"name": "ssh", "exec": {"command": ["/bin/true"]}}]},
        ):
            cluster.api.patch(GROUP, "web", {"spec": change})
            wait_condition(cluster.api, "web", "Programmed", "True")
        cluster.api.annotate(GROUP, "web", {"kubecarp.io/rotate-key": "1"})
        wait_until(
            lambda: all(entry["authentication"]["sign"] == "key-2" for entry in entries(cluster.api, "web").values()), 20, "a new key"
        )
        wait_until(lambda: not any("accept" in entry["authentication"] for entry in entries(cluster.api, "web").values()), 20, "one key")
        seen = prober.stop()
    assert seen.lost == 0, seen.outages
    assert len(seen.macs) == 1
    assert len({answerer["ttl"] for answerer in seen.answerers}) == 1
    assert master_of(cluster) is master
    assert "SplitBrain" not in reasons_of_events(cluster.api, "web")
    assert condition(cluster.api.get(GROUP, "web"), "Degraded")["reason"] == "HealthCheckNotAllowed"
    cluster.api.patch(GROUP, "web", {"spec": {"healthChecks": None}})
    wait_condition(cluster.api, "web", "Degraded", "False")
    assert all(member.sidecar.group("web")["split_brains"] == 0 for member in cluster.members.values())


def test_a_node_dies_and_the_status_follows(cluster: Cluster, goal) -> None:
    ready(cluster.api, "web", VIP4, advertisementInterval="200ms", priorities=priorities(cluster, "a"))
    admit(cluster, "ab")
    dead = master_of(cluster)
    with Prober(cluster.lab.client, VIP4) as prober:
        prober.wait_answering()
        cluster.lab.kill(dead.host)
        name = dead.host.name
        cluster.api.wait(GROUP, "web", lambda group: group["status"]["master"]["node"] != name, "has another master", timeout_s=10)
        prober.wait_answering(5)
        seen = prober.stop()
    goal("outage", seen.longest_ms, limit_ms=1000)
    cluster.plane.set_ready(name, None)
    cluster.api.wait(GROUP, "web", lambda group: group["status"]["summary"]["members"] == "1/3", "counts only the survivor")
    assert condition(cluster.api.get(GROUP, "web"), "SplitBrain")["status"] == "False"
    assert reasons_of_events(cluster.api, "web").count("MasterElected") == 2


def test_without_an_api_server_failover_is_as_ever_and_the_status_catches_up(cluster: Cluster, goal) -> None:
    ready(cluster.api, "web", VIP4, advertisementInterval="200ms")
    dead = master_of(cluster)
    with Prober(cluster.lab.client, VIP4) as prober:
        prober.wait_answering()
        cluster.plane.stop_api()
        cluster.lab.kill(dead.host)
        living = [member.sidecar for member in cluster.members.values() if member is not dead]
        wait_until(lambda: any(sidecar.group("web")["state"] == "MASTER" for sidecar in living), 5, "somebody takes over")
        prober.wait_answering(5)
        seen = prober.stop()
    assert seen.lost
    goal("outage", seen.longest_ms, limit_ms=1000)
    cluster.plane.start_api()
    name = dead.host.name
    cluster.api.wait(GROUP, "web", lambda group: group["status"]["master"]["node"] != name, "has another master")


def test_a_pod_that_is_deleted_hands_over(cluster: Cluster, goal) -> None:
    ready(cluster.api, "web", VIP4)
    stopped = master_of(cluster)
    with Prober(cluster.lab.client, VIP4) as prober:
        prober.wait_answering()
        ends = threading.Thread(target=stopped.stop_agent)
        ends.start()
        stopped.sidecar.stop()
        ends.join()
        name = stopped.host.name
        cluster.api.wait(GROUP, "web", lambda group: group["status"]["master"]["node"] != name, "has another master")
        prober.wait_answering(5)
        goal("outage", prober.stop().longest_ms, limit_ms=20)
    assert master_of(cluster).sidecar.group("web")["reason"] in PLANNED
    # The report of the successor may reach the status before the last one of the pod.
    gone = {"node": name, "state": "Unknown", "ready": False, "reason": "SidecarNotRunning"}
    cluster.api.wait(GROUP, "web", lambda group: any(one.items() >= gone.items() for one in group["status"]["members"]), f"has {gone}")


def test_agents_and_operator_come_and_go_without_anybody_noticing(cluster: Cluster) -> None:
    ready(cluster.api, "web", VIP4, priorities=priorities(cluster, "a"))
    admit(cluster, "abc")
    master = master_of(cluster)
    with Prober(cluster.lab.client, VIP4) as prober:
        prober.wait_answering()
        cluster.operator.kill()
        for member in cluster.members.values():
            member.kill_agent()
            member.start_agent()
        cluster.operator.start()
        cluster.api.patch(GROUP, "web", {"spec": {"advertisementInterval": "500ms"}})
        wait_condition(cluster.api, "web", "Programmed", "True", timeout_s=30)
        seen = prober.stop()
    assert seen.lost == 0, seen.outages
    assert master_of(cluster) is master
    assert cluster.api.get(GROUP, "web")["status"]["transitions"] == 1


def test_maintenance_and_drain_move_the_address_without_loss(cluster: Cluster, goal) -> None:
    ready(cluster.api, "web", VIP4, priorities=priorities(cluster, "a"))
    admit(cluster, "ab")
    with Prober(cluster.lab.client, VIP4) as prober:
        prober.wait_answering()
        first = master_of(cluster).host.name
        cluster.api.annotate("v1/Node", first, {"kubecarp.io/maintenance": "true"})
        cluster.api.wait(GROUP, "web", lambda group: group["status"]["master"]["node"] != first, "has another master")
        second = master_of(cluster).host.name
        admit(cluster, "abc")
        cluster.api.patch("v1/Node", second, {"spec": {"unschedulable": True}})
        cluster.api.wait(GROUP, "web", lambda group: group["status"]["master"]["node"] not in (first, second), "has a third master")
        prober.wait_answering(5)
        goal("outage", prober.stop().longest_ms, limit_ms=20)
    assert master_of(cluster).sidecar.group("web")["reason"] in PLANNED
    assert reasons_of_events(cluster.api, "web").count("Handover") == 2


def test_a_failing_health_check_is_told_and_moves_the_address(cluster: Cluster) -> None:
    check = {"name": "service", "tcpSocket": {"port": 8080}, "period": "1s", "failureThreshold": 1}
    servers = {}
    for name, member in cluster.members.items():
        program = ["python3", "-m", "http.server", "8080", "--bind", "127.0.0.1"]
        servers[name] = member.host.namespace.start(program, cluster.lab.directory / f"server-{name}")
    ready(cluster.api, "web", VIP4, healthChecks=[check])
    wait_condition(cluster.api, "web", "Degraded", "False", timeout_s=20)
    sick = master_of(cluster).host.name
    servers[sick].send_signal(signal.SIGKILL)
    cluster.api.wait(GROUP, "web", lambda group: group["status"]["master"]["node"] != sick, "has another master", timeout_s=20)
    told = wait_condition(cluster.api, "web", "Degraded", "True", "HealthCheckFailed")
    assert told["message"].startswith(f"health check service fails on {sick}: ")
    uid = cluster.api.get(GROUP, "web")["metadata"]["uid"]
    events = [event for event in cluster.api.list(EVENT, "default") if event["regarding"].get("uid") == uid]
    assert sick in [event["related"]["name"] for event in events if event["reason"] == "HealthCheckFailed"]


def written_by_agents(cluster: Cluster) -> int:
    """Requests that change something; a watch that is renewed changes nothing."""
    return sum(request["verb"] not in {"get", "list", "watch"} for request in cluster.plane.requests_of("kubecarp-agent", NAMESPACE))


def reports_no_rival(cluster: Cluster) -> bool:
    """If two members took over at once, the winner reports both until its agent asks it again, 10 s later."""
    return all(group["mastersSeen"] == 1 for node in cluster.api.list(CARP_NODE) for group in node["status"]["groups"])


def test_what_a_node_pays(cluster: Cluster, record_property: Callable[[str, object], None]) -> None:
    """Sidecar, its guardian and the agent, with ten groups; and nothing is written while nothing happens."""
    for number in range(10):  # Without preemption, the best member would replace another first master 30 s later.
        cluster.api.create(carp_group(f"g{number}", f"10.77.0.{101 + number}", preemption={"enabled": True}))
    for number in range(10):
        wait_condition(cluster.api, f"g{number}", "Degraded", "False", timeout_s=30)
    cluster.operator.settle(2.0)
    member = cluster["a"]
    sidecar, agent = member.sidecar.memory_kb(), member.agent_memory_kb()
    record_property("sidecar_kb", sidecar)
    record_property("agent_kb", agent)
    assert sidecar <= SIDECAR_LIMIT_KB
    assert sidecar + agent <= POD_LIMIT_KB
    threading.Event().wait(2)  # the last reports, which come once a second
    wait_until(lambda: reports_no_rival(cluster), LONG_S, "each member reports one master", 0.1)
    reports = written_by_agents(cluster)
    writes, cpu = cluster.operator.writes(), member.agent_cpu_s()
    threading.Event().wait(10)
    assert cluster.operator.writes() == writes
    assert written_by_agents(cluster) == reports
    assert member.agent_cpu_s() - cpu <= 0.1
