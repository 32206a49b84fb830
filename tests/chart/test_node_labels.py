"""A real operator with the chart's arguments and permissions labels the node that has an address."""

import pytest

from chart.helm import CHART, NAMESPACE, RELEASE, Helm
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import wait_until
from lab.kube.control_plane import LOCAL_SERVER
from lab.kube.groups import INTERFACES
from lab.kube.kube_client import PATCHES, ApiError
from lab.kube.operator_process import Operator
from lab.kube.pki import kubeconfig
from lab.kube.stub_agents import StubAgents

pytestmark = pytest.mark.needs("netns", "kubernetes", "helm4")

GROUP, PREFIX, WAIT_S = "kubecarp.io/v1alpha1/CarpGroup", "address.kubecarp.io/", 30
FORBIDDEN = [
    {"spec": {"unschedulable": True}},
    {"metadata": {"labels": {"role": "lb"}}},
    {"metadata": {"labels": {"rack": "b"}}},
    {"metadata": {"labels": {"rack": None}}},
    {"metadata": {"annotations": {"note": "x"}}},
    {"metadata": {"finalizers": ["example.com/x"]}},
]


def refusal(client, patch):
    try:
        client.request("PATCH", "/api/v1/nodes/a", patch, PATCHES["merge"], dryRun="All")
    except ApiError as error:
        return error.message
    return ""


@pytest.mark.timeout(300)
def test_labels_follow_the_addresses_and_end_with_the_option(control_plane, api, tmp_path):
    helm = Helm("helm4", tmp_path, control_plane)

    def install(enabled):
        values = {"nodeLabels": {"enabled": enabled}}
        helm.run(
            "upgrade", "--install", RELEASE, str(CHART), "--namespace", NAMESPACE, "--create-namespace", values=values
        )
        (container,) = api.get("apps/v1/Deployment", "kubecarp-operator", NAMESPACE)["spec"]["template"]["spec"][
            "containers"
        ]
        return [argument for argument in container["args"] if "labels" in argument]

    def labels():
        nodes = [node["metadata"] for node in api.list("v1/Node")]
        return {
            f"{node['name']} {key.removeprefix(PREFIX)}"
            for node in nodes
            for key in node["labels"]
            if key.startswith(PREFIX)
        }

    def expect(*wanted):
        wait_until(lambda: labels() == set(wanted), WAIT_S, f"the labels are {wanted}", 0.1)

    arguments = install(True)
    token = control_plane.token("kubecarp-operator", NAMESPACE)
    account = control_plane.client(token)
    operator = Operator(
        control_plane, kubeconfig(tmp_path / "kubeconfig", LOCAL_SERVER, control_plane.ca, {"token": token}), tmp_path
    )
    with StubAgents(control_plane, INTERFACES):
        for name in "ab":
            control_plane.add_node(name)
            api.patch("v1/Node", name, {"metadata": {"labels": {"rack": name}}})
        wait_until(
            lambda: all("may change only the labels" in refusal(account, patch) for patch in FORBIDDEN),
            WAIT_S,
            "it is limited",
            0.1,
        )
        try:
            operator.start(*arguments)
            on_a = {"matchLabels": {"rack": "a"}}
            api.create(carp_group("web", "10.77.0.100", "fd77::64", "fd77:1::", nodeSelector=on_a))
            api.create(carp_group("mail", "10.77.0.101", nodeSelector=on_a))
            expect("a 10.77.0.100", "a fd77--64", "a fd77-1--0", "a 10.77.0.101")
            api.patch(
                GROUP, "web", {"spec": {"addresses": ["10.77.0.100"], "nodeSelector": {"matchLabels": {"rack": "b"}}}}
            )
            expect("b 10.77.0.100", "a 10.77.0.101")
            api.delete(GROUP, "mail")
            expect("b 10.77.0.100")
            assert operator.stop() == 0
            operator.start(*install(False))
            expect()
        finally:
            if operator.running:
                operator.kill()
    install(False)
    wait_until(lambda: "cannot patch resource" in refusal(account, {}), WAIT_S, "the right is gone", 0.1)
