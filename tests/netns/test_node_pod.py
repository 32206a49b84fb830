"""The real agent, sidecar and detour report each fault to each other, and then its end.

The tests read the CarpNode with the operator's code, so a field that gets lost anywhere on its way fails them.
"""

import socket
import time

import pytest

from carp_common.documents.detour_view import VIEW_FILE
from carp_common.documents.outdated import DEMOTION
from carp_common.runtime.times import write_time
from carp_common.status.codes import Code
from carp_operator.groups.status.node_warnings import warnings_of
from carp_protocol.fitness import Fitness
from lab.hosts.sidecar import STEADY, VIP4, Sidecar, group
from netns.node_pod import GROUP, NodePod
from unit.agent.fake_api import TOKEN

pytestmark = [pytest.mark.needs("netns", "nft"), pytest.mark.usefixtures("real_root")]


@pytest.fixture
def pod(lab):
    made = NodePod(lab)
    try:
        made.start()
        yield made
    finally:
        made.api.stop()


def lasting_conditions(node):
    return [(one.program, one.condition) for one in node.status.logged_warnings if one.lasting]


# ---- from the sidecar to the agent ---------------------------------------------------------------------------------


@pytest.mark.slow
def test_a_failing_check_and_a_refused_entry(pod):
    check = {"name": "web", "tcpSocket": {"host": "127.0.0.1", "port": 81}, "period": "500ms", "failureThreshold": 1}
    pod.configure(healthChecks=[check])
    report = pod.wait_group(lambda report: report.failing_checks and report.warnings, "the check fails")
    assert "refused" in report.failing_checks["web"]
    assert (report.fitness, report.demotion.total, report.warning_codes) == (
        Fitness.FAILING,
        128,
        (Code.MASTER_CANNOT_SERVE,),
    )
    with pod.host.namespace.call(socket.create_server, ("127.0.0.1", 81)):
        pod.wait_healthy()

    pod.configure(fence="Quantum", version="v2")
    node = pod.wait_node(lambda node: Code.REFUSED_ENTRY in node.groups[GROUP].warning_codes, "the entry is refused")
    assert "Quantum" in node.problem_of(GROUP)
    assert (node.problem_of("another"), node.groups[GROUP].version) == ("", "v1")
    pod.configure()
    pod.wait_healthy()


@pytest.mark.slow
def test_a_lost_carrier_a_missing_fence_and_a_refused_handover(pod, lab):
    lab.unplug(pod.host)
    pod.wait_group(lambda report: (report.state, report.interface_state) == ("Init", "Down"), "the group stops")
    pod.wait_node(lambda node: node.links_down == {"eth0"}, "the interface is down")
    lab.plug(pod.host)
    pod.wait_healthy()

    pod.configure(fence="Lifetime")
    assert pod.wait_group(lambda report: report.fence.reason, "the fence is off").fence.code == Code.CONFIGURED
    pod.configure(handover={"id": "1", "to": "10.77.0.9", "requestedAt": write_time(time.time())})
    report = pod.wait_group(
        lambda report: report.handover.id == "1" and not report.fence.reason, "the request is answered"
    )
    assert "knows no member 10.77.0.9" in report.handover.refusal
    pod.wait_healthy()


@pytest.mark.acceptance
def test_a_sidecar_that_exits_and_finds_its_ports_taken(pod):
    pod.sidecar.stop()
    node = pod.wait_node(lambda node: not node.sidecar_running, "the sidecar is gone")
    assert node.groups[GROUP].state == "Init"
    call = pod.host.namespace.call
    with call(socket.socket, socket.AF_INET, socket.SOCK_DGRAM) as probes, call(socket.create_server, ("", 9112)):
        probes.bind(("", 9112))
        pod.sidecar.start()
        pod.wait_node(lambda node: ("sidecar", "probe-port") in lasting_conditions(node), "the warning arrives")
        report = pod.wait_group(lambda report: report.client_list.state == "Failing", "the client list fails")
        assert "9112" in report.client_list.reason
    pod.wait_node(lambda node: ("sidecar", "probe-port") not in lasting_conditions(node), "the warning ends")
    pod.sidecar.request("reload")
    pod.wait_group(lambda report: report.client_list.state == "Alone", "the client list lacks only a backup")
    pod.wait_healthy()


@pytest.mark.acceptance
def test_a_host_with_another_key_that_takes_the_address(pod, lab):
    """The sidecar remembers such a host for a minute."""
    stranger = Sidecar(lab, lab["c"], [group(virtual_mac=False, take_used_addresses=True, **STEADY)]).start()
    pod.wait_group(lambda report: report.authentication_failed and report.address_conflict.mac, "the host is reported")
    stranger.stop()
    pod.wait_healthy(timeout_s=120)


@pytest.mark.slow
def test_a_member_that_is_missing_from_the_unicast_list(pod, lab):
    pod.configure(peers={"mode": "Unicast", "addresses": ["10.77.0.33"]})
    peers = {"mode": "Unicast", "addresses": [pod.host.address()]}
    member = Sidecar(lab, lab["c"], [group(advskew=200, peers=peers, **STEADY)])
    member.write_key(*pod.api.keys.values())
    member.start()
    node = pod.wait_node(lambda node: Code.UNLISTED_MEMBER in node.groups[GROUP].warning_codes, "it is reported")
    assert any(one.is_risk and "lacks 10.77.0.3," in one.message for one in warnings_of(node, ()))
    member.stop()
    pod.wait_group(lambda report: Code.UNLISTED_MEMBER not in report.warning_codes, "the warning ends")


# ---- from the agent to the sidecar and the detour ------------------------------------------------------------------


@pytest.mark.acceptance
def test_a_configuration_that_cannot_be_written(pod):
    folder = pod.sidecar.agent_folder
    mode = folder.stat().st_mode
    folder.chmod(mode & ~0o222)
    pod.configure(version="v2")
    node = pod.wait_node(lambda node: node.groups[GROUP].demotion.names == ("outdated",), "the node steps back")
    assert "cannot be written" in node.problem_of(GROUP)
    assert node.groups[GROUP].demotion.total == DEMOTION
    folder.chmod(mode)
    pod.wait_healthy()
    assert pod.sidecar.group()["version"] == "v2"


@pytest.mark.acceptance
def test_an_api_server_that_refuses_the_node(pod):
    pod.api.token = "another"
    pod.sidecar.wait_for(lambda status: status["demotion"]["total"] == DEMOTION, "steps back", 60)
    pod.api.token = TOKEN
    pod.wait_healthy()


@pytest.mark.slow
def test_services_that_the_agent_may_not_read(pod):
    pod.api.failures["GET /api/v1/services"] = 403, b'{"message":"forbidden"}'
    node = pod.wait_node(lambda node: node.status.outdated_view and node.detour.reason, "the detour is off")
    assert "cannot read services" in node.detour.reason
    pod.api.failures.clear()
    pod.wait_healthy()


# ---- from the detour to the agent ----------------------------------------------------------------------------------


@pytest.mark.slow
def test_a_dead_host_and_a_damaged_view(pod, lab):
    lab.cut(lab["c"])
    pod.wait_node(lambda node: node.detour.host_states == {"c": "Dead"}, "the host is dead")
    lab.heal(lab["c"])
    pod.wait_healthy()

    view = pod.detour.folder / VIEW_FILE
    content = view.read_bytes()

    def is_reported(node):
        view.write_text("[")  # The agent repairs the file from time to time.
        return f"reading {VIEW_FILE} failed" in str(node.detour.problems)

    pod.wait_node(is_reported, "the file is reported")
    view.write_bytes(content)
    pod.wait_healthy()


@pytest.mark.acceptance
def test_a_node_without_the_rules_of_kube_proxy(pod):
    namespace = pod.host.namespace
    namespace.run("nft", "delete table ip kube-proxy")
    report = pod.wait_group(lambda report: report.demotion.total == DEMOTION, "the agent demotes the group")
    assert "has no rules in the kernel" in report.forwarding_fault
    namespace.ip("link add cilium_host type veth peer name cilium_net")
    pod.wait_node(lambda node: node.detour.reason_code == Code.CILIUM_ALONE and node.detour.cilium, "Cilium is found")
    namespace.ip("link set cilium_net name kube-ipvs0")
    pod.wait_node(lambda node: node.detour.reason_code == Code.IPVS, "IPVS is found")
    namespace.ip("link del cilium_host")
    pod.write_proxy_rules()
    pod.wait_healthy()


@pytest.mark.acceptance
def test_a_kube_proxy_that_lacks_a_pod(pod):
    """The detour looks only for pods that are new to it, and waits for 20 s."""
    pod.detour.stop()
    pod.write_proxy_rules("10.77.0.9")
    pod.start_detour()
    pod.wait_node(lambda node: pod.pod_address in node.detour.outdated_proxy, "the pod is named")
    pod.write_proxy_rules()
    pod.wait_healthy()


# ---- programs that hang or stop ------------------------------------------------------------------------------------


@pytest.mark.slow
def test_a_sidecar_and_a_detour_that_hang(pod):
    pod.sidecar.freeze()
    with pod.detour.frozen():
        pod.wait_node(lambda node: not node.sidecar_running, "the sidecar is reported")
        pod.sidecar.thaw()
        pod.wait_node(lambda node: node.detour.hangs, "the detour is reported")
    pod.wait_healthy()


@pytest.mark.slow
def test_the_address_outlasts_the_agent_and_the_last_report_shows_no_master(pod):
    transitions = pod.sidecar.group()["transitions"]
    pod.agent.kill()
    pod.agent.wait(30)
    pod.configure(version="v2")
    pod.start_agent()
    pod.wait_healthy()
    assert pod.sidecar.group()["transitions"] == transitions

    assert pod.sidecar.stop() == 0
    pod.agent.terminate()
    assert (pod.detour.stop(), pod.agent.wait(30)) == (0, 0)
    node = pod.wait_node(lambda node: not node.sidecar_running, "the agent has reported the end", timeout_s=0)
    assert node.groups[GROUP].state == "Init"
    assert pod.host.held_addresses(VIP4) == []
