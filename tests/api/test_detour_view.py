"""The view that a real agent writes for the detour, with the rights of the chart."""

import contextlib
import math

import pytest

from carp_common.documents.detour_view import VIEW_FILE, Host, decode_untrusted
from carp_operator.api.names import RESET_AFTER_LABEL
from lab.fakes.endpoint_slices import endpoint, endpoint_slice, publish, service
from lab.hosts.namespace import wait_until
from lab.kube.cluster import Cluster, rights
from lab.kube.groups import CARP_NODE
from lab.kube.kube_client import LONG_S

pytestmark = pytest.mark.needs("netns", "kubernetes", "helm4")

NODE = {"apiVersion": "kubecarp.io/v1alpha1", "kind": "CarpNode", "metadata": {"name": "a"}, "spec": {"groups": []}}


@pytest.fixture
def member(control_plane, lab):
    with contextlib.closing(Cluster(control_plane, lab, ("a",), operator=False)) as cluster:
        yield cluster["a"]


def restart(member, *arguments):
    member.kill_agent()
    member.start_agent("--detour-folder", "/var/lib/kubecarp/agent", *arguments)


def wait_view(member, predicate, what):
    path = member.sidecar.agent_folder / VIEW_FILE
    return wait_until(
        lambda: path.exists() and predicate(view := decode_untrusted(path.read_bytes())) and view,
        3 * LONG_S,
        what,
        0.05,
    )


def test_the_view_follows_pods_nodes_and_services(member, control_plane, api):
    for number in range(30):  # more than one page
        api.create(endpoint_slice("web", endpoint(f"10.244.1.{number}", "b"), port=8000 + number))
    publish(api, service("foreign") | {"status": {"loadBalancer": {"ingress": [{"ip": "10.77.0.99"}]}}})
    api.create(endpoint_slice("web", endpoint("web.example.org", "b"), port=1) | {"addressType": "FQDN"})
    restart(member)
    assert wait_view(member, bool, "there is a view").hosts == (), "nobody is probed while kubecarp serves nothing"

    publish(api, service("web", "10.77.0.100"))
    view = wait_view(member, lambda view: view.frontends, "the Service is listed")
    assert (view.addresses, len(view.frontends), len(view.pods_on("b"))) == (("10.77.0.100",), 1, 30)
    api.create(endpoint_slice("web", endpoint("10.244.0.2", "a")))
    api.delete("discovery.k8s.io/v1/EndpointSlice", "web-8000", "default")
    control_plane.add_node("b", "10.77.0.2", ready=False)
    hosts = Host("a", ("10.77.0.1", "fd77::1")), Host("b", ("10.77.0.2",), ready=False)
    wait_view(
        member,
        lambda view: view.pods_on("a") and len(view.pods_on("b")) == 29 and view.hosts == hosts,
        "all changes arrive",
    )

    api.create(endpoint_slice("web", {"addresses": ["10.77.0.3"]}, port=6443))
    wait_view(member, lambda view: view.pods_on(""), "an endpoint without a node is listed")
    control_plane.add_node("c", "10.77.0.3")
    wait_view(member, lambda view: view.pods_on("c"), "it belongs to the node that has its address")

    metadata = {"name": "of-other-nodes", "labels": {RESET_AFTER_LABEL: "true"}}
    spec = {"addresses": ["10.77.0.100"], "resetAfter": "Never"}
    api.create({"apiVersion": "kubecarp.io/v1alpha1", "kind": "CarpGroup", "metadata": metadata, "spec": spec})
    wait_view(member, lambda view: view.reset_after == (("10.77.0.100", math.inf),), "resetAfter arrives")


def test_the_view_names_a_missing_permission_and_the_agent_keeps_working(member, api):
    role = next(body for body in rights() if body["kind"] == "ClusterRole" and "-agent" in body["metadata"]["name"])
    api.apply(role | {"rules": [rule for rule in role["rules"] if "endpointslices" not in rule["resources"]]})
    restart(member, "--detour-cluster-ips")
    assert "cannot read endpointslices" in wait_view(member, lambda view: view.problem, "the problem is named").problem
    api.apply(NODE)
    api.wait(CARP_NODE, "a", lambda node: node["status"]["observedGeneration"] == 1, "runs")
    api.apply(role)
    view = wait_view(member, lambda view: not view.problem, "the right is used")
    assert [(frontend.service, frontend.external) for frontend in view.frontends] == [("default/kubernetes", False)]
    assert member.agent_log().count("cannot read endpointslices") == 1
