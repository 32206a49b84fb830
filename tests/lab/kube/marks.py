"""Builds ready pods, EndpointSlices and reports of silent hosts in a cluster without kubelets."""

import time

from carp_operator.api.group import format_time
from lab.fakes.endpoint_slices import endpoint, endpoint_slice
from lab.hosts.namespace import wait_until
from lab.kube import objects

CARP_NODE = "kubecarp.io/v1alpha1/CarpNode"


def add_nodes(plane, names):
    """Nodes whose detours avoid nobody."""
    for name in names:
        plane.add_node(name)
        plane.api.apply(
            {"apiVersion": "kubecarp.io/v1alpha1", "kind": "CarpNode", "metadata": {"name": name}, "spec": {}}
        )
    report(plane.api, names)


def report(api, voters, *hosts):
    """From now on, these nodes find these hosts silent, and no others."""
    avoided = [{"name": host, "state": "Dead", "since": format_time(time.time(), "milliseconds")} for host in hosts]
    for voter in voters:
        api.patch(
            CARP_NODE, voter, {"status": {"detour": {"active": True, "avoidedHosts": avoided}}}, subresource="status"
        )


def add_ready_pod(api, name, node, labels=None, **spec):
    body = objects.pod(name, "default", node, **spec)
    body["metadata"]["labels"] = labels or {}
    api.create(body)
    return set_ready(api, name)


def set_ready(api, name):
    """What a living kubelet does."""
    conditions = [{"type": kind, "status": "True"} for kind in ("Initialized", "Ready", "ContainersReady")]
    return api.patch(
        "v1/Pod", name, {"status": {"phase": "Running", "conditions": conditions}}, "default", subresource="status"
    )


def add_service(api, name, pods):
    """Only its EndpointSlice, as the controller writes it."""
    entries = []
    for number, pod in enumerate(pods, 1):
        target = {"kind": "Pod"} | {key: pod["metadata"][key] for key in ("namespace", "name", "uid")}
        conditions = {"ready": True, "serving": True, "terminating": False}
        entries.append(endpoint(f"10.244.0.{number}", pod["spec"]["nodeName"], targetRef=target, conditions=conditions))
    api.create(endpoint_slice(name, *entries))


def marked_pods(api, **query):
    pods = api.list("v1/Pod", "default", **query)
    return {
        pod["metadata"]["name"]
        for pod in pods
        if any(one["status"] == "False" for one in pod["status"].get("conditions", ()))
    }


def wait_marking(operator, timeout_s=60):
    def is_marking():
        try:
            return operator.figures().get("carp_operator_marking")
        except OSError:
            return False

    wait_until(is_marking, timeout_s, "the operator watches the nodes", 0.1)
