"""A Service as charts ship it: one pod that stops gracefully, and the traffic policy Local."""

from itertools import pairwise

from lab.clusters.real_cluster import READY_S
from lab.hosts.namespace import wait_until
from lab.traffic.web_server import SERVES_ON_S, ask, web_server

DEPLOYMENT = "apps/v1/Deployment"
NAME = "single"
SPEC = {"selector": {"app": NAME}, "externalTrafficPolicy": "Local"}


def roll_out(cluster, node):
    """Start the pod on this node. A former one stops when this one is ready."""
    body = web_server(grace_s=SERVES_ON_S + 2) | {"apiVersion": "apps/v1", "kind": "Deployment"}
    template = body["spec"]["template"]
    body["metadata"]["name"] = NAME
    body["spec"]["selector"]["matchLabels"] = template["metadata"]["labels"] = SPEC["selector"]
    template["spec"]["nodeName"] = node
    cluster.apply(body)


def wait_rolled_out(cluster, node, address):
    """Until the pod of this node answers, and no other one is left."""

    def is_done():
        pods = cluster.api.list("v1/Pod", "default", labelSelector=f"app={NAME}")
        return [pod["spec"]["nodeName"] for pod in pods] == [node] and ask(cluster, address) == node

    wait_until(is_done, READY_S, f"the only pod is on {node}, and answers", 0.3)


def longest_silence_s(calls):
    """The longest time in which no new connection got an answer."""
    answers = [call.began + call.took_s for call in calls if call.answered]
    moments = sorted([calls[0].began, *answers, calls[-1].began])
    return max(later - earlier for earlier, later in pairwise(moments))
