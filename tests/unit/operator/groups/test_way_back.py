"""Each fault of a member shows in the status of its group, and leaves no trace when it ends."""

import contextlib
import copy

import pytest

from lab.fakes.prebuilt import prebuilt
from lab.fakes.world import Cluster

MASTER, BACKUP = "c", "b"
EXCLUDED = {"total": 0, "excluded": True, "reasons": [{"name": "maintenance"}]}
FAILING = [{"name": "http", "passing": False, "message": "refused"}]
CONFLICT = {"mac": "02:00:00:00:00:01", "at": "2026-03-01T12:00:00Z"}


@prebuilt
def healthy():
    cluster = Cluster(checked=False)
    cluster.apply_group("web", hostPorts="Closed")
    cluster.settle()
    assert cluster.status("web")["master"]["node"] == MASTER
    cluster.events.clear()
    return cluster


def says(**fields):
    """The fault that a member reports these fields."""
    return has(seen={"web": fields})


def has(**attributes):
    """The fault that the fake agent of a member has these attributes."""

    @contextlib.contextmanager
    def fault(cluster, name):
        agent = cluster.agents[name]
        before = {key: getattr(agent, key) for key in attributes}
        vars(agent).update(copy.deepcopy(attributes))
        yield
        vars(agent).update(before)

    return fault


def node_is(**state):
    @contextlib.contextmanager
    def fault(cluster, name):
        cluster.add_node(name, **state)
        yield
        cluster.add_node(name)

    return fault


def wait(cluster):
    """Let more time pass than any report is delayed."""
    cluster.settle()
    cluster.now += 30
    cluster.settle()


def state(cluster):
    """The status and the entries of the group, without the times and the count of masters."""
    status = copy.deepcopy(cluster.status("web"))
    del status["transitions"]
    for part in (*status["conditions"], *status["members"], status["master"]):
        part.pop("since", None)
        part.pop("lastTransitionTime", None)
    return status, cluster.entries("web")


def signs(cluster):
    """The reasons of the conditions that are not healthy and of the unready members, and the new Events."""
    status = cluster.status("web")
    reasons = {one["reason"] for one in status["conditions"]}
    reasons -= {"Accepted", "Programmed", "MasterElected", "Healthy", "OneMaster"}
    reasons |= {f"{one['node']}:{one['reason']}" for one in status["members"] if not one["ready"]}
    reasons |= {f"{event.node}!{event.reason}" for event in cluster.events if event.warning}
    cluster.events.clear()
    return reasons


FAULTS = {
    "node not ready": (BACKUP, node_is(ready=False), "MemberNotReady b:NodeNotReady"),
    "sidecar ended": (BACKUP, has(up=False), "MemberNotReady b:SidecarNotRunning"),
    "link down": (BACKUP, says(interfaceState="Down"), "MemberNotReady b:InterfaceDown"),
    "excluded": (BACKUP, says(demotion=EXCLUDED), "MemberNotReady b:Excluded"),
    "starting": (BACKUP, says(state="Init"), "MemberNotReady b:Starting"),
    "old version": (BACKUP, says(version="old"), "Pending"),
    "no way to pods": (BACKUP, says(forwardingFault="no route"), "PodsUnreachable b:PodsUnreachable b!PodsUnreachable"),
    "wrong key": (BACKUP, says(authenticationFailed=True), "AuthenticationFailed b!AuthenticationFailed"),
    "address taken": (MASTER, says(addressConflict=CONFLICT), "AddressTaken c!AddressConflict"),
    "check fails": (BACKUP, says(healthChecks=FAILING), "HealthCheckFailed b!HealthCheckFailed"),
    "legacy port": (BACKUP, has(host_ports=[{"protocol": "TCP", "port": 80, "legacy": True}]), "HostPortsNotClosed"),
    "address lost": (MASTER, says(missingAddresses=["10.77.0.100"]), "AddressNotHeld"),
    "master unreachable": (MASTER, says(fitness="Unreachable"), "MasterCannotServe"),
    "master failing": (MASTER, says(fitness="Failing"), "MasterCannotServe"),
    "no ready pod": (MASTER, says(servicesWithoutPods=["default/web"]), "NoReadyPod"),
    "second master": (BACKUP, says(state="Master"), "SeveralMasters !SplitBrain"),
}


@pytest.mark.parametrize("name, fault, expected", FAULTS.values(), ids=FAULTS)
def test_a_fault_leaves_no_trace_and_is_reported_again_when_it_returns(name, fault, expected):
    cluster = healthy()
    before = state(cluster)
    for _ in range(2):
        with fault(cluster, name):
            wait(cluster)
            assert signs(cluster) == set(expected.split())
        wait(cluster)
        assert (signs(cluster), state(cluster)) == (set(), before)


NARROWED = {
    "a cordoned backup may reboot": ("sidecar ended", node_is(cordoned=True), "Pending b:SidecarNotRunning"),
    "so may one in maintenance": ("sidecar ended", node_is(maintenance=True), "Pending b:SidecarNotRunning"),
    "a dead node has no wrong key": ("wrong key", node_is(ready=False), "MemberNotReady b:NodeNotReady"),
    "a stopped sidecar has no checks": ("check fails", has(up=False), "MemberNotReady b:SidecarNotRunning"),
    "a dead node is no second master": ("second master", node_is(ready=False), "MemberNotReady b:NodeNotReady"),
    "a dead node comes before its link": ("link down", node_is(ready=False), "MemberNotReady b:NodeNotReady"),
}


@pytest.mark.parametrize("first, second, expected", NARROWED.values(), ids=NARROWED)
def test_a_second_condition_hides_a_fault_only_while_it_lasts(first, second, expected):
    name, fault, alone = FAULTS[first]
    cluster = healthy()
    with fault(cluster, name):
        with second(cluster, name):
            wait(cluster)
            assert signs(cluster) == set(expected.split())
        wait(cluster)
        assert signs(cluster) == set(alone.split())


@pytest.mark.parametrize(
    "fault",
    [node_is(ready=False), says(fitness="Failing"), says(demotion=EXCLUDED | {"total": 1, "excluded": False})],
    ids=["not ready", "unfit", "demoted"],
)
def test_the_backup_with_the_best_priority_is_the_successor_except_during_a_fault(fault):
    cluster = healthy()
    priorities = [{"node": name, "priority": 200 - 50 * place} for place, name in enumerate("cba")]
    cluster.apply_group("web", priorities=priorities)
    with fault(cluster, "b"):
        cluster.settle()
        assert cluster.status("web")["successor"] == "a"
    cluster.settle()
    assert cluster.status("web")["successor"] == "b"


@pytest.mark.parametrize(
    "source, reasons",
    [("10.77.0.250", {"MasterOutside"}), ("10.77.0.3", {"NoMaster", "c!MasterLost"})],
    ids=["outside the cluster", "a node that does not say so"],
)
def test_the_status_is_as_before_when_a_member_is_master_again(source, reasons):
    cluster = healthy()
    before = state(cluster)
    follows = says(state="Backup", master={"source": source, "local": False})
    with follows(cluster, MASTER):
        wait(cluster)
        assert signs(cluster) == reasons
    wait(cluster)
    assert (signs(cluster), state(cluster)) == (set(), before)
