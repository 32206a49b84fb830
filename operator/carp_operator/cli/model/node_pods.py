"""Parses the pods of the DaemonSet, which show restarts and agents that cannot report. No IO."""

import math
from collections.abc import Iterable
from typing import NamedTuple

from carp_common.objects import k8s
from carp_operator.api.group import parse_time
from carp_protocol.election.timing import PARKED_S

_READY_S = 30.0
"""The time within which a healthy new agent becomes ready. Its startup probe waits as long."""
_REPORT_S = 10.0
"""A report that we have read can be this much older than the state of the pod."""
_PROBE_S = 6.0
"""A kubelet that restarts calls each container not ready until it has probed it again."""


class NodePod(NamedTuple):
    """kubecarp's pod on one node. The times are in seconds since 1970."""

    name: str
    namespace: str
    replaced_at: float | None = None
    """When it was created or deleted. None if a container has failed since."""
    agent_overdue_at: float = math.inf
    """The deadline for its agent to become ready. Set only if the sidecar is ready already."""
    ready_at: float = math.inf
    """Since when it has been ready."""

    def is_being_replaced(self, now: float) -> bool:
        """Whether the pod was created or deleted so recently that its sidecar may be down."""
        return self.replaced_at is not None and now - self.replaced_at < PARKED_S

    def has_started(self, now: float) -> bool:
        """Whether the pod has been ready for so long that its report must show a sidecar."""
        return now > self.ready_at + _REPORT_S

    def has_unready_agent(self, now: float) -> bool:
        """Whether the kubelet says that the agent has not become ready in time."""
        return now > self.agent_overdue_at


def read_node_pods(pods: Iterable[k8s.Pod]) -> dict[str, NodePod]:
    """Return the newest pod of each node."""
    oldest_first = sorted(pods, key=lambda pod: pod.metadata.creation_timestamp)
    return {pod.spec.node_name: _read_pod(pod) for pod in oldest_first if pod.spec.node_name}


def _read_pod(stored: k8s.Pod) -> NodePod:
    """Read when the pod was replaced, and when its agent should have been ready.

    A container restart is a fault, so it does not count as a replacement.
    An unready agent counts only beside a ready sidecar. Otherwise the sidecar is the cause.
    """
    metadata = stored.metadata
    pod = NodePod(metadata.name, metadata.namespace)
    if deadline := parse_time(metadata.deletion_timestamp):
        return pod._replace(replaced_at=deadline - metadata.deletion_grace_period_seconds)
    containers = {one.name: one for one in stored.status.container_statuses}
    if not any(one.restart_count for one in containers.values()):
        pod = pod._replace(replaced_at=parse_time(metadata.creation_timestamp))
    readiness = stored.status.condition("Ready")
    since = parse_time(readiness.last_transition_time) or 0.0
    if readiness.status == "True":
        return pod._replace(ready_at=since)
    ready = {name for name, one in containers.items() if one.ready}
    running = containers["agent"].state.running if "agent" in containers else None
    if running and "agent" not in ready and "sidecar" in ready:
        started_at = parse_time(running.started_at) or 0.0
        pod = pod._replace(agent_overdue_at=max(started_at + _READY_S, since + _PROBE_S))
    return pod


def is_unready(pod: k8s.Pod) -> bool:
    """Whether a pod is reported as not ready. A new mirror pod has no conditions yet."""
    return pod.status.condition("Ready").status not in ("", "True")
