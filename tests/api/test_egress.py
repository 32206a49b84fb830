"""Egress from the annotation to the rules and back: a real API server, operator, agents, sidecars and detours."""

import contextlib
import sys

import pytest

from carp_common.documents.egress import GRANT_CONDITION
from carp_common.documents.egress_file import EGRESS_FILE
from carp_operator.api.names import EGRESS_ANNOTATION, EGRESS_CONDITION
from lab.fakes.endpoint_slices import endpoint, selected_slice
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import ENVIRONMENT, VIP4
from lab.kube.cluster import Cluster
from lab.kube.objects import pod
from lab.kube.operator_process import NAMESPACE
from lab.kube.services import SERVICE, assigned, carp_pool, service

pytestmark = pytest.mark.needs("netns", "nft", "kubernetes", "helm4")


@pytest.fixture
def cluster(control_plane, lab):
    with contextlib.closing(Cluster(control_plane, lab, ("a", "b"))) as cluster:
        for name, member in cluster.members.items():
            lab[name].namespace.run("nft", "add table ip kube-proxy")
            member.kill_agent()
            member.start_agent("--detour-folder", "/var/lib/kubecarp/agent", "--detour-watch-pods")
            command = [sys.executable, "-m", "carp_detour", "run", f"--folder={member.sidecar.agent_folder}"]
            lab[name].namespace.start(command, lab.directory / f"detour-{name}.log", ENVIRONMENT)
        yield cluster


def conditions(body):
    return {one["type"]: one["message"] for one in body["status"].get("conditions", ())}


def test_the_agents_watch_their_own_pods_and_only_while_a_service_has_egress(cluster, control_plane, api, lab):
    def watches(stage):
        requests = control_plane.requests_of("kubecarp-agent", NAMESPACE)
        return [one["requestURI"] for one in requests if "/pods?" in one["requestURI"] and one["stage"] == stage]

    def is_holding(name):
        return "@was-held accept" in lab[name].namespace.run("nft", "list ruleset ip")

    api.create(carp_pool("lan", VIP4))
    api.create(service(selector={"app": "web"}))
    assigned(api)
    assert watches("ResponseComplete") == []
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    volume = {"name": "scratch", "ephemeral": {"volumeClaimTemplate": {"metadata": {}, "spec": claim}}}
    api.create(pod("with-a-template", "default", "b", volumes=[volume]))
    api.annotate(SERVICE, "web", {EGRESS_ANNOTATION: "true"}, "default")
    starting = pod("web", "default", "b")
    starting["metadata"]["labels"] = {"app": "web"}
    api.create(starting)
    wait_until(lambda: is_holding("b") and len(watches("ResponseStarted")) == 2, 30, "b knows of its pod", 0.1)
    assert not is_holding("a")
    assert all("fieldSelector=spec.nodeName%3D" in url for url in watches("ResponseStarted"))

    api.annotate(SERVICE, "web", {EGRESS_ANNOTATION: None}, "default")
    wait_until(lambda: sum("watch=" in url for url in watches("ResponseComplete")) == 2, 30, "the watches end", 0.1)


@pytest.mark.acceptance
def test_an_annotation_reaches_the_rules_of_all_nodes_and_its_removal_leaves_nothing(cluster, api, lab):
    def wait(holds, what):
        return api.wait(SERVICE, "web", lambda body: holds(conditions(body)), what, namespace="default", timeout_s=60)

    def rules():
        return "".join(lab[name].namespace.run("nft", "list ruleset ip") for name in "ab")

    api.create(carp_pool("lan", VIP4))
    api.create(service(annotations={EGRESS_ANNOTATION: "true"}))
    api.create(
        selected_slice("web", endpoint("10.244.0.2", "a"), endpoint("10.244.1.2", "b", conditions={"ready": False}))
    )
    works = f"its pods connect from {VIP4} on 2 nodes; over IPv6 their connections are refused"
    body = wait(lambda said: said.get(EGRESS_CONDITION, "").startswith(works), "has egress")
    assert all(f"snat to {VIP4}:{ports}" in rules() for ports in ("32768-40959", "40960-49151"))

    # `kubectl replace` drops all that the manifest lacks.
    manifest = service(annotations={EGRESS_ANNOTATION: "true"}) | {"spec": body["spec"]}
    replaced = api.request("PUT", "/api/v1/namespaces/default/services/web", manifest)
    assert conditions(replaced)[GRANT_CONDITION] == conditions(body)[GRANT_CONDITION]

    group = {"metadata": {"name": "api"}, "spec": {"addresses": ["10.77.0.150"]}}
    api.create({"apiVersion": "kubecarp.io/v1alpha1", "kind": "CarpGroup"} | group)
    wait_until(lambda: "10.77.0.150" in rules(), 30, "the address of a user's group counts as inside", 0.2)
    lab["a"].namespace.ip("addr add 10.77.0.151/32 dev eth0")
    wait_until(lambda: "10.77.0.151" in lab["b"].namespace.run("nft", "list ruleset ip"), 30, "so does a node's", 0.2)
    stored = [member.config_file.with_name(EGRESS_FILE) for member in cluster.members.values()]
    assert all(VIP4 in path.read_text() for path in stored)
    api.create(selected_slice("web", endpoint(lab["b"].address(), "b"), port=81))
    wait(lambda said: said[EGRESS_CONDITION].startswith("node b: a pod with hostNetwork"), "names the node")

    api.patch(SERVICE, "web", {"metadata": {"annotations": {EGRESS_ANNOTATION: None}}}, "default")
    wait(lambda said: not said.keys() & {EGRESS_CONDITION, GRANT_CONDITION}, "has lost both conditions")
    wait_until(lambda: "kubecarp-egress" not in rules(), 30, "the rules are gone", 0.2)
    wait_until(lambda: not any(path.exists() for path in stored), 30, "the files are gone", 0.2)
