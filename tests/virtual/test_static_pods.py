"""`kubectl carp` and the readiness of static pods show the faults of real sidecars. Only `kubectl exec` is replaced."""

import json
import subprocess

import pytest

from carp_operator.cli.access import pod_exec
from carp_sidecar.console.endpoints import _readiness_problems
from lab.hosts.sidecar import VIP4, group
from unit.operator.cli.samples import control_plane, static_pod
from unit.operator.fake_cluster import node, run
from virtual.host import CHECK, Refused

SETTLED_S = 12


@pytest.fixture
def has_client_list():
    return True


class ControlPlane:
    """Three hosts with the same configuration, and a cluster that has a static pod for each."""

    def __init__(self, world):
        self.world = world
        self.hosts = world.add_hosts(3)
        self.errors = {}
        self.api = control_plane(VIP4, {host.name: host.address for host in self.hosts}, "a", "b", "c")
        self._statuses = {}
        for host in self.hosts:
            self.configure(host)

    def configure(self, host, **fields):
        host.configure(group("control-plane", **{"health_checks": [CHECK]} | fields))

    def start(self):
        self.world.start_in_order(*self.hosts)
        self.world.run(SETTLED_S)
        return self.hosts

    def kubectl(self, argv, **_):
        name = argv[argv.index("--") - 1].removeprefix("kubecarp-")
        error = self.errors.get(name, "" if name in self._statuses else "no route to host")
        return subprocess.CompletedProcess(argv, int(bool(error)), "" if error else self._statuses[name], error)

    def run(self, *argv):
        self._statuses = {host.name: json.dumps(host.status()) for host in self.hosts if host.daemon}
        code, out, err = run(self.api, *argv)
        return code, " ".join((out + err).split())

    def shown(self):
        """The master, the successor, and each finding with its level. `--check` and `doctor` have to agree."""
        code, text = self.run("status", "--check", "-o", "json")
        (document,) = json.loads(text)["controlPlane"]["groups"]
        assert code == self.run("doctor")[0] == (not document["healthy"])
        findings = {f"{one['level']} {one['word']}" for one in document["findings"]}
        return document.get("master", {}).get("node"), document.get("successor"), findings

    def unready(self):
        return {host.name for host in self.hosts if _readiness_problems(host.status())}


@pytest.fixture
def plane(world, monkeypatch):
    made = ControlPlane(world)
    monkeypatch.setattr(pod_exec.subprocess, "run", made.kubectl)
    return made


def test_the_status_names_the_master_and_the_node_that_then_takes_over(plane):
    a, *_ = plane.start()
    master, successor, findings = plane.shown()
    assert (master, findings, plane.unready()) == ("a", set(), set())
    assert plane.run("status")[1].startswith("static/control-plane has a master; all is well")
    a.cut_power()
    plane.world.run(SETTLED_S)
    assert plane.world.watch(1) == [successor]
    assert plane.shown() == (successor, "bc".replace(successor, ""), {"Attention MemberNotReady"})


def test_another_key_and_a_former_nic_give_two_masters_and_no_backup(plane):
    _, b, c = plane.hosts
    plane.configure(b, interface="eno1")
    plane.configure(c, take_used_addresses=True)
    c.write_key("aa" * 32)
    plane.start()
    faults = {"Down SplitBrain", "Attention AuthenticationFailed", "Attention MemberNotReady", "Attention NoBackup"}
    for _ in range(2):  # The address conflict is forgotten after a minute.
        assert plane.shown()[1:] == (None, faults)
        assert plane.unready() == {"b", "c"}
        plane.world.run(70)
    text = plane.run("status")[1]
    for words in "a and c are masters", "on a: c sends adverts with another key", "b cannot take over: interface eno1":
        assert words in text
    c.write_key((plane.hosts[0].directory / "key").read_text().strip())
    c.request("reload")
    plane.world.run(2)
    assert plane.unready() == {"b"}


def test_a_node_with_another_vhid_is_named_and_not_ready(plane):
    for host, vhid in zip(plane.hosts, (1, 1, 9), strict=True):
        plane.configure(host, vhid=vhid, take_used_addresses=True)
    plane.start()
    assert plane.shown() == ("a", "b", {"Down SplitBrain", "Attention Problem"})
    assert "c has VHID 9" in plane.run("status")[1]
    assert plane.unready() == {"c"}


def test_a_lone_neighbor_with_the_same_vhid_stays_ready(plane):
    plane.hosts[2].write_key("aa" * 32)
    plane.configure(plane.hosts[2], addresses=["10.77.0.111"])
    plane.start()
    assert plane.hosts[2].group()["wrong_key"]
    assert plane.unready() == set()


def test_a_node_that_the_others_do_not_list_is_named_by_its_address_and_stays_ready(plane):
    a, b, c = plane.hosts
    for host, peers in (a, [b]), (b, [a]), (c, [a, b]):
        plane.configure(host, peers={"mode": "Unicast", "addresses": [peer.address for peer in peers]})
    plane.start()
    code, text = plane.run("status", "--check")
    assert (code, f"add {c.address} " in text, plane.unready()) == (1, True, set())


def test_failing_checks_are_shown_and_make_no_pod_unready(plane):
    a, b, c = plane.start()
    for host, successor, findings in (
        (b, "c", {"Attention HealthCheckFailed"}),
        (c, None, {"Attention HealthCheckFailed", "Attention NoBackup"}),
        (a, None, {"Attention HealthCheckFailed", "Attention NoBackup", "Down HealthCheckFailed"}),
    ):
        host.service().exit_code = 1
        plane.world.run(SETTLED_S)
        shown = plane.shown()
        assert (shown[0], shown[2]) == ("a", findings)
        assert successor in (None, shown[1])
    assert "on a, b and c: health check" in plane.run("status")[1]
    assert plane.unready() == set()


def test_backups_out_of_the_election_fail_the_check_unless_one_is_left_and_they_are_cordoned(plane):
    _, b, c = plane.start()
    b.request("demote", exclude=True)
    plane.world.run(1)
    assert plane.shown() == ("a", "c", {"Attention MemberNotReady"})
    plane.api.put(node("b", cordoned=True))
    assert plane.shown() == ("a", "c", set())
    c.cut_power()
    plane.api.put(node("c", cordoned=True))
    plane.world.run(SETTLED_S)
    assert "Attention NoBackup" in plane.shown()[2]


def test_a_cordoned_node_may_reboot(plane):
    _, b, _ = plane.start()
    plane.api.put(node("b", cordoned=True))
    b.cut_power()
    plane.world.run(SETTLED_S)
    assert plane.shown() == ("a", "c", set())


@pytest.mark.parametrize("name", ["a", "b"], ids=["master", "backup"])
def test_a_pod_that_gives_no_status_is_no_fault_while_the_others_hear_it(plane, name):
    plane.start()
    plane.errors[name] = "error dialing backend"
    master, _, findings = plane.shown()
    assert (master, findings) == ("a", {"Note NotAsked"})


@pytest.mark.parametrize("has_client_list", [False])
def test_without_the_client_list_only_kubernetes_confirms_a_silent_pod(plane):
    plane.start()
    plane.errors = dict.fromkeys("bc", "error dialing backend")
    assert plane.shown()[2] == {"Note NotAsked"}
    plane.api.put(static_pod("b", ready=False))
    assert plane.shown()[2] == {"Note NotAsked", "Attention MemberNotReady"}


@pytest.mark.parametrize("nodes, level", [("a", "Note"), ("ab", "Attention")])
def test_a_single_static_pod_lacks_a_backup_unless_the_control_plane_has_one_node(plane, nodes, level):
    plane.api = control_plane(VIP4, dict.fromkeys(nodes, ""), "a")
    plane.world.start_in_order(plane.hosts[0])
    plane.world.run(SETTLED_S)
    assert plane.shown()[2] - {"Note NoStaticPod"} == {f"{level} NoBackup"}


def test_the_master_reports_a_failing_backup_that_gives_no_status(plane):
    _, b, _ = plane.start()
    plane.errors["b"] = "unable to upgrade connection"
    b.service().exit_code = 1
    plane.world.run(2 * SETTLED_S)
    assert plane.shown()[:2] == ("a", "c")
    code, text = plane.run("status", "--check")
    assert (code, "on a: the backup b cannot serve" in text) == (1, True)


def test_a_rejected_configuration_fails_the_check(plane):
    _, b, _ = plane.start()
    plane.configure(b, vhid=999)
    with pytest.raises(Refused):
        b.request("reload")
    assert plane.shown()[2] == {"Attention Problem"}


def test_a_node_without_the_static_pod_is_a_note(plane):
    plane.start()
    del plane.api.objects[
        next(path for path in plane.api.objects if path.endswith(static_pod("c")["metadata"]["name"]))
    ]
    assert plane.shown()[2] == {"Note NoStaticPod"}


def test_the_group_can_be_named_and_described_without_the_chart(plane):
    plane.start()
    plane.api.installed = False
    assert plane.shown()[2] == set()
    for word in "static/control-plane", "control-plane", VIP4:
        assert f"static/control-plane 1 {VIP4} a " in plane.run("status", word)[1]
        code, text = plane.run("describe", word)
        assert (code, "3 of 3 could have the addresses" in text, "operator" in text) == (0, True, False)
    assert json.loads(plane.run("status", "-o", "json")[1])["groups"] == []
    assert "drain --move NODE" in plane.run("handover", "static/control-plane")[1]


def test_a_new_node_with_another_vhid_leaves_the_address_to_the_master(plane):
    plane.configure(plane.hosts[2], vhid=9)
    plane.start()
    assert (*plane.shown()[:2], plane.world.masters()) == ("a", "b", "a")
    assert f"c cannot take over: {VIP4} is in use by" in plane.run("status")[1]
    assert "c has VHID 9" in plane.run("status")[1]
    assert plane.unready() == {"c"}
