"""What the guides say about dual stack and a cluster of one node, against a real API server."""

import contextlib

import pytest

from lab.documentation import code_blocks
from lab.hosts.namespace import become_root
from lab.kube.control_plane import ControlPlane
from lab.kube.groups import GROUP, INTERFACES, wait_ready
from lab.kube.services import POOL, SERVICE, addresses_of, assigned, carp_pool, service
from lab.kube.stub_agents import StubAgents
from tools import programs

pytestmark = [pytest.mark.needs("netns", "kubernetes"), pytest.mark.acceptance]


@pytest.fixture(scope="module")
def shared_control_plane(crds):
    become_root()
    with contextlib.closing(ControlPlane(crds, dual_stack=True)) as plane:
        yield plane


def paste(plane, commands):
    """Run the commands of a page in a shell, with the addresses of the lab."""
    script = commands.replace("192.0.2.", "10.77.0.").replace("2001:db8:", "fd77:")
    script = script.replace("kubectl", str(programs.find("kubectl")))
    plane.namespace.run("env", f"HOME={plane.directory}", f"KUBECONFIG={plane._local_admin}", "sh", "-ec", script)


def test_a_single_control_plane_node_serves_a_service_and_reports_no_backup(operator, control_plane, api):
    labels = {
        "node-role.kubernetes.io/control-plane": "",
        "node.kubernetes.io/exclude-from-external-load-balancers": "",
    }
    with StubAgents(control_plane, INTERFACES):
        control_plane.add_node("a", "10.77.0.1", labels=labels)
        api.create(carp_pool("single"))
        api.create(service())
        assert assigned(api)
        wait_ready(api, "single-1", members=1)
        status = api.get(GROUP, "single-1")["status"]
    assert status["master"]["node"] == "a"
    assert "NoBackup" in [condition["reason"] for condition in status["conditions"]]


def test_a_service_gets_an_address_of_each_family_and_then_the_chosen_ones(agents, control_plane, api):
    ask_for_both, choose = code_blocks("docs/how-to/services.md", "Use IPv6 and dual stack")
    api.create(carp_pool("lan", "10.77.0.200-10.77.0.209", spread="TCP"))
    api.create(service())
    paste(control_plane, ask_for_both)
    assert api.get(POOL, "lan")["spec"]["spread"] == "TCP"
    api.wait(SERVICE, "web", lambda body: len(addresses_of(body)) == 2, "has two addresses", namespace="default")
    paste(control_plane, choose)
    chosen = ["10.77.0.205", "fd77::205"]
    api.wait(SERVICE, "web", lambda body: addresses_of(body) == chosen, "has the chosen ones", namespace="default")

    only_ipv6 = service("six")
    only_ipv6["spec"]["ipFamilies"] = ["IPv6"]
    api.create(only_ipv6)
    (address,) = assigned(api, "six")
    assert address.startswith("fd77::2")
