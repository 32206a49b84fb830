"""``status`` and ``drain`` name the address of the control plane, and ``drain --move`` moves it."""

import json
import subprocess

import pytest

from carp_operator.cli.moves import control_plane
from unit.operator.fake_cluster import FakeApi, lease, node, run

ADDRESS = "10.0.0.10"


def cluster(*static_nodes, server=ADDRESS):
    api = FakeApi(lease(), node("worker"))
    api.put(
        {
            "kind": "ConfigMap",
            "metadata": {"name": "cluster-info"},
            "data": {"kubeconfig": f"server: https://{server}:6443"},
        }
    )
    for number in (1, 2):
        body = node(f"cp-{number}", address=f"10.0.0.1{number}")
        body["metadata"]["labels"]["node-role.kubernetes.io/control-plane"] = ""
        api.put(body)
    for name in static_nodes:
        metadata = {
            "name": f"kubecarp-{name}",
            "namespace": "kube-system",
            "annotations": {"kubernetes.io/config.mirror": "1"},
        }
        api.put({"kind": "Pod", "metadata": metadata, "spec": {"nodeName": name}})
    return api


class Kubectl:
    """Reaches the static pods through the address, so a handover resets its connection."""

    def __init__(self):
        self.master = "kubecarp-cp-1"
        self.refusal = ""
        self.failures = 0

    def run(self, argv, **_):
        if self.failures:
            self.failures -= 1
            return subprocess.CompletedProcess(argv, 1, "", "connection refused")
        if "status" in argv:
            state = "MASTER" if self.master in argv else "BACKUP"
            group = {"name": "control-plane", "state": state, "addresses": [{"address": ADDRESS}]}
            return subprocess.CompletedProcess(argv, 0, json.dumps({"groups": [group]}), "")
        assert argv[-2:] == ["handover", "control-plane"]
        if not self.refusal:
            self.master = "kubecarp-cp-2"
            self.failures = 2
        return subprocess.CompletedProcess(argv, 1, "", self.refusal or "connection reset by peer")


@pytest.fixture
def kubectl(monkeypatch):
    made = Kubectl()
    monkeypatch.setattr(control_plane.subprocess, "run", made.run)
    return made


def words(api, *argv):
    code, out, err = run(api, *argv)
    return code, " ".join((out + err).split())


def test_status_names_the_address():
    api = cluster("cp-1", "cp-2")
    assert f"the address {ADDRESS}:6443; static pods of kubecarp run on cp-1 and cp-2" in words(api, "status")[1]
    document = json.loads(run(cluster(), "status", "-o", "json")[1])
    assert document["controlPlane"] == {"host": ADDRESS, "port": 6443, "staticPods": {}}


def test_the_address_of_a_single_control_plane_node_is_not_worth_a_line():
    assert "control plane" not in words(cluster(server="10.0.0.11"), "status")[1]


@pytest.mark.parametrize(
    "static_nodes, drained, said",
    [
        (
            ("cp-1", "cp-2"),
            "cp-1",
            f"on cp-1 has {ADDRESS}; a drain does not move it, but `kubectl carp drain --move cp-1` does",
        ),
        (("cp-1", "cp-2"), "cp-2", "nothing would move"),
        ((), "cp-1", f"cp-1 may have {ADDRESS}, the address of the control plane"),
        ((), "worker", "nothing would move"),
    ],
)
def test_a_simulated_drain_names_the_control_plane_address_and_moves_nothing(kubectl, static_nodes, drained, said):
    code, text = words(cluster(*static_nodes), "drain", "--simulate", drained)
    assert (code, kubectl.master) == (0, "kubecarp-cp-1")
    assert said in text
    assert ("nothing would move" in text) == (said == "nothing would move")


def test_a_move_outlasts_the_reset_of_its_own_connection(kubectl):
    code, text = words(cluster("cp-1", "cp-2"), "drain", "--move", "cp-1")
    assert (code, kubectl.master) == (0, "kubecarp-cp-2")
    assert "cp-1 does not have the address of the control plane now" in text


def test_a_move_that_cannot_work_says_why(kubectl):
    kubectl.refusal = "no other member can serve"
    code, text = words(cluster("cp-1"), "drain", "--move", "cp-1")
    assert (code, text.rpartition(": ")[2]) == (1, kubectl.refusal)
    kubectl.failures = 1
    assert "gave no status: connection refused" in words(cluster("cp-1"), "drain", "--move", "cp-1")[1]
    assert "no static pod of kubecarp on cp-1" in words(cluster(), "drain", "--move", "cp-1")[1]
