"""detour.markPods while the API server refuses a pod, hangs or restarts."""

import contextlib
import os
import signal
import time

import pytest

from carp_operator.api.crds import CRDS
from carp_operator.api.pod import read_pod
from carp_operator.marks.marker import _mark_body
from lab.hosts.namespace import become_root, wait_until
from lab.kube.control_plane import ControlPlane
from lab.kube.kube_client import PATCHES, ApiError
from lab.kube.marks import add_nodes, add_ready_pod, add_service, marked_pods, report, set_ready, wait_marking
from lab.kube.operator_process import NAMESPACE, Operator

pytestmark = [pytest.mark.needs("netns", "kubernetes"), pytest.mark.timeout(400)]

WAIT_S = 50
ADMISSION = "admissionregistration.k8s.io/v1"
WEB = {"web-1", "web-2", "web-3"}


@pytest.fixture(scope="module")
def shared_plane():
    become_root()
    with contextlib.closing(ControlPlane(CRDS)) as plane:
        plane.add_namespace(NAMESPACE)
        yield plane


@pytest.fixture
def plane(shared_plane):
    """Three pods of a Service are on the node c, and one is on a."""
    add_nodes(shared_plane, "abc")
    api = shared_plane.api
    add_service(api, "web", [*(add_ready_pod(api, name, "c") for name in WEB), add_ready_pod(api, "other", "a")])
    yield shared_plane
    shared_plane.reset()


@pytest.fixture
def operator(plane, tmp_path):
    process = Operator(plane, plane._local_admin, tmp_path).start("--mark-pods", "--no-leader-election")
    wait_marking(process)
    yield process
    if process.running:
        process.kill()
    assert "Traceback" not in process.log()


def refuse_marks_of(api, pod):
    rule = {
        "apiGroups": [""],
        "apiVersions": ["v1"],
        "operations": ["UPDATE"],
        "resources": ["pods/status"],
        "resourceNames": [pod],
    }
    policy = {
        "matchConstraints": {"resourceRules": [rule]},
        "validations": [{"expression": "false", "message": "not this one"}],
    }
    binding = {"policyName": "stubborn", "validationActions": ["Deny"]}
    for kind, spec in (("ValidatingAdmissionPolicy", policy), ("ValidatingAdmissionPolicyBinding", binding)):
        api.create({"apiVersion": ADMISSION, "kind": kind, "metadata": {"name": "stubborn"}, "spec": spec})

    def is_refused():
        try:
            api.request("PATCH", f"/api/v1/namespaces/default/pods/{pod}/status", {}, PATCHES["merge"], dryRun="All")
        except ApiError:
            return True
        return False

    wait_until(is_refused, WAIT_S, "the policy is in force", 0.1)


def test_a_refused_pod_is_tried_again_and_the_others_are_marked_only_once(plane, operator):
    refuse_marks_of(plane.api, "web-1")
    report(plane.api, "ab", "c")
    wait_until(lambda: marked_pods(plane.api) == {"web-2", "web-3"}, WAIT_S, "the others are marked", 0.1)
    wait_until(lambda: "not this one" in operator.log(), WAIT_S, "the log has the reason", 0.1)
    assert operator.figures()['carp_operator_pod_marks_total{result="error"}'] >= 1
    set_ready(plane.api, "web-2")
    plane.api.delete(f"{ADMISSION}/ValidatingAdmissionPolicyBinding", "stubborn")
    wait_until(lambda: "web-1" in marked_pods(plane.api), WAIT_S, "the refused pod is marked", 0.1)
    assert marked_pods(plane.api) == {"web-1", "web-3"}


def test_a_new_pod_of_the_same_name_is_not_marked(plane, operator):
    late_write = _mark_body("c", read_pod(plane.api.get("v1/Pod", "web-1", "default")))
    plane.api.delete("v1/Pod", "web-1", "default", gracePeriodSeconds="0")
    add_ready_pod(plane.api, "web-1", "b")
    with pytest.raises(ApiError) as refusal:
        plane.api.patch("v1/Pod", "web-1", late_write, "default", how="strategic", subresource="status")
    assert refusal.value.status == 409
    report(plane.api, "ab", "c")
    wait_until(lambda: "PodsMarked" in operator.log(), WAIT_S, "the operator has marked", 0.1)
    assert marked_pods(plane.api) == {"web-2", "web-3"}
    wait_until(
        lambda: "PodsMarked" in plane.kubectl("events", "--for", "node/c"), WAIT_S, "kubectl shows the Event", 0.5
    )


def freeze_before_the_decision(plane, operator):
    """The operator decides at once, so it is paused while the votes arrive in its socket."""
    os.kill(operator.pid, signal.SIGSTOP)
    report(plane.api, "ab", "c")
    time.sleep(0.2)
    plane.freeze_api()
    os.kill(operator.pid, signal.SIGCONT)


def test_a_hanging_api_server_only_delays_the_marks(plane, operator):
    freeze_before_the_decision(plane, operator)
    wait_until(lambda: "did not answer in time" in operator.log(), WAIT_S, "the request has a deadline", 0.1)
    plane.thaw_api()
    wait_until(lambda: marked_pods(plane.api) == WEB, WAIT_S, "the pods are marked", 0.1)


def test_a_silence_that_ended_while_the_api_server_hung_marks_nothing(plane, operator):
    freeze_before_the_decision(plane, operator)
    time.sleep(6)
    plane.thaw_api()
    report(plane.api, "ab")
    time.sleep(4)
    assert not marked_pods(plane.api)


def test_a_hanging_request_does_not_keep_the_operator_from_stopping(plane, operator):
    freeze_before_the_decision(plane, operator)
    time.sleep(2)
    assert operator.stop() == 0


def test_marks_go_on_after_a_restart_of_the_api_server(plane, operator):
    plane.stop_api()
    wait_until(lambda: not operator.figures()["carp_operator_marking"], WAIT_S, "the metric shows the outage", 0.1)
    plane.start_api()
    report(plane.api, "ab", "c")
    wait_until(lambda: marked_pods(plane.api) == WEB, WAIT_S, "the pods are marked", 0.1)
