"""Chooses which pods of an unresponsive host to mark as not ready, and builds the Events."""

from collections.abc import Collection, Iterable
from typing import NamedTuple

from carp_operator.api.pod import Endpoint, Pod, ServicePort
from carp_operator.api.reasons import EventReason
from carp_operator.api.refused_writes import refusal_message
from carp_operator.groups.status.events import Event
from carp_operator.marks.silent_hosts import MarkDecision


class PodSelection(NamedTuple):
    """The ready pods of a host that belong to a Service, divided by whether to mark them."""

    to_mark: list[Pod]
    needed: list[Pod]
    """The pods that stay ready, because some clients have no other pod.

    Marking would not help those clients, and if the host is in fact alive, it would cut them off.
    """


def choose_pods(
    pods: Iterable[Pod],
    endpoints: Collection[Endpoint],
    living_hosts: Collection[str],
    local_services: Collection[tuple[str, str]],
    unready_services: Collection[tuple[str, str]] = (),
) -> PodSelection:
    """Choose which pods of an unresponsive host can be marked as not ready without harming clients.

    ``pods`` are the pods of that host, and ``endpoints`` lists the endpoints of the whole cluster.
    ``local_services`` are the Services with the traffic policy ``Local``, with which a node drops
    connections rather than use a pod on another node. ``unready_services`` are the Services that
    set ``publishNotReadyAddresses``, so their pods stay in DNS when marked.
    """
    # kubecarp's own pods stay ready. During an upgrade, a DaemonSet would replace an unready pod at
    # once instead of in its turn.
    candidates = {
        pod.uid: pod for pod in pods if pod.is_ready and not pod.opts_out and not pod.is_ours
    }
    on_host = [endpoint for endpoint in endpoints if endpoint.pod_uid in candidates]
    served_elsewhere = {
        endpoint.port for endpoint in endpoints if _is_elsewhere(endpoint, candidates, living_hosts)
    }
    in_services = {endpoint.pod_uid for endpoint in on_host}
    at_risk = [
        endpoint for endpoint in on_host if not _stays_in_dns(endpoint.port, unready_services)
    ]
    needed = {endpoint.pod_uid for endpoint in at_risk if endpoint.port not in served_elsewhere}
    needed |= {
        endpoint.pod_uid
        for endpoint in on_host
        if (endpoint.port.namespace, endpoint.port.service) in local_services
    }
    return PodSelection(
        to_mark=[candidates[uid] for uid in sorted(in_services - needed)],
        needed=[candidates[uid] for uid in sorted(needed)],
    )


def _stays_in_dns(port: ServicePort, unready_services: Collection[tuple[str, str]]) -> bool:
    return bool(port.hostname) and (port.namespace, port.service) in unready_services


def _is_elsewhere(
    endpoint: Endpoint, pods_here: Collection[str], living_hosts: Collection[str]
) -> bool:
    """Return whether an endpoint is on one of ``living_hosts``, or outside the cluster.

    An endpoint without a host counts as outside, unless its pod's UID is in ``pods_here``.
    """
    if endpoint.host:
        return endpoint.host in living_hosts
    return endpoint.pod_uid not in pods_here


def pods_marked_event(decision: MarkDecision, node_uid: str, marked: int, needed: int) -> Event:
    """Build the Event that says how many pods of a host were marked and how many stay ready.

    Operator replicas that mark at the same time produce the same text, and so a single Event.
    """
    note = (
        f"{marked} of the pods of {decision.host} {'is' if marked == 1 else 'are'} set to not "
        "ready, because most nodes find it silent"
    )
    if needed:
        note += (
            f"; {needed} {'stays' if needed == 1 else 'stay'} ready, because some clients have no "
            "other pod"
        )
    reason = EventReason.PODS_MARKED
    return Event(
        kind="Node",
        group=decision.host,
        uid=node_uid,
        reason=reason,
        action="Mark",
        note=note,
        when=decision.since,
        warning=True,
    )


def marks_refused_event(decision: MarkDecision, node_uid: str, error: str) -> Event:
    """Build the Event that says why the API server refuses to mark the pods of a host."""
    return Event(
        kind="Node",
        group=decision.host,
        uid=node_uid,
        reason=EventReason.WRITE_REFUSED,
        action="Mark",
        note=refusal_message(f"status of pods on {decision.host}", error),
        warning=True,
        when=decision.since,
    )
