"""The operator finds the address of the control plane in a real API server, with the chart's rights."""

import contextlib

import pytest

from chart.helm import CHART, RELEASE, Helm
from lab.hosts.namespace import wait_until
from lab.kube.control_plane import LOCAL_SERVER, ControlPlane
from lab.kube.groups import GROUP, INTERFACES, NODES
from lab.kube.operator_process import NAMESPACE, Operator
from lab.kube.pki import kubeconfig
from lab.kube.services import POOL, SERVICE, addresses_of, assigned, assignment, carp_pool, service
from lab.kube.stub_agents import StubAgents

pytestmark = [pytest.mark.acceptance, pytest.mark.needs("netns", "kubernetes", "helm4"), pytest.mark.timeout(600)]

CERTIFIED = "10.77.0.200"
PUBLISHED = "10.77.0.201"
FREE = "10.77.0.202"


def test_the_control_plane_address_comes_from_the_certificate_and_with_permission_from_cluster_info():
    with contextlib.closing(ControlPlane(names=[CERTIFIED])) as plane, contextlib.ExitStack() as stack:
        api = plane.api
        helm = Helm("helm4", plane.directory, plane)
        helm.run("install", RELEASE, str(CHART), "--namespace", NAMESPACE, "--create-namespace")
        api.forget_kinds()
        server = {"kubeconfig": f"clusters:\n- cluster:\n    server: https://{PUBLISHED}:6443\n"}
        api.create(
            {
                "apiVersion": "v1",
                "kind": "ConfigMap",
                "metadata": {"name": "cluster-info", "namespace": "kube-public"},
                "data": server,
            }
        )
        kind = "rbac.authorization.k8s.io/v1/RoleBinding"
        binding = api.get(kind, f"kubecarp-operator.{NAMESPACE}", "kube-public")
        api.patch(kind, binding["metadata"]["name"], {"subjects": []}, "kube-public")

        token = plane.token("kubecarp-operator", NAMESPACE)
        operator = Operator(
            plane, kubeconfig(plane.directory / "operator", LOCAL_SERVER, plane.ca, {"token": token}), plane.directory
        )
        stack.callback(operator.start().kill)
        stack.enter_context(StubAgents(plane, INTERFACES))
        for number, name in enumerate(NODES, 1):
            plane.add_node(name, f"10.77.0.{number}")
        api.create(carp_pool("lan", CERTIFIED, PUBLISHED))
        api.create(service("web"))
        assert assigned(api) == [PUBLISHED]
        api.create(service("second"))
        api.wait(
            SERVICE,
            "second",
            lambda one: assignment(one).get("reason") == "PoolExhausted",
            "waits",
            namespace="default",
        )
        api.delete(SERVICE, "second", "default")

        operator.stop()
        api.patch(kind, binding["metadata"]["name"], {"subjects": binding["subjects"]}, "kube-public")
        api.patch(POOL, "lan", {"spec": {"addresses": [CERTIFIED, PUBLISHED, FREE]}})
        operator.start()
        api.wait(SERVICE, "web", lambda one: addresses_of(one) == [FREE], "has moved", namespace="default")
        wait_until(
            lambda: [group["spec"]["addresses"] for group in api.list(GROUP)] == [[FREE]],
            30,
            "no group has the address",
        )
        notes = [event["note"] for event in api.list("events.k8s.io/v1/Event", "default")]
        assert sum(note.startswith(f"it loses {PUBLISHED}") for note in notes) == 1
