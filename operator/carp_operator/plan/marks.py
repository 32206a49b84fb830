"""Decides which pods of a silent host are set to not ready, and words the Event about them."""

__all__ = ["PodSelection", "choose_pods", "pods_marked_event"]

from collections.abc import Collection, Iterable
from typing import NamedTuple

from carp_operator.api.pod import Endpoint, Pod, ServicePort
from carp_operator.api.reasons import EventReason

from .events import Event
from .silent_hosts import MarkDecision


class PodSelection(NamedTuple):
    """Of the ready pods of a host that are in a Service."""

    to_mark: list[Pod]
    needed: list[Pod]
    """Some clients of one of their Services have no other pod. A mark would not help these, and a false alarm would cut them off."""


def choose_pods(
    pods: Iterable[Pod],
    endpoints: Collection[Endpoint],
    living_hosts: Collection[str],
    local_services: Collection[tuple[str, str]],
    unready_services: Collection[tuple[str, str]] = (),
) -> PodSelection:
    """``pods`` are those of the silent host, and ``endpoints`` those of the whole cluster.

    ``local_services`` have a traffic policy Local, with which a node drops connections rather than use a pod on another node.
    ``unready_services`` have ``publishNotReadyAddresses``, so a mark leaves the names of their pods in DNS.
    """
    # kubecarp's own pods stay ready, because a DaemonSet that is being upgraded would replace one that is not, out of turn.
    candidates = {
        pod.uid: pod for pod in pods if pod.is_ready and not pod.opts_out and not pod.is_ours
    }
    here = [endpoint for endpoint in endpoints if endpoint.pod_uid in candidates]
    served_elsewhere = {
        endpoint.port for endpoint in endpoints if _is_elsewhere(endpoint, candidates, living_hosts)
    }
    in_services = {endpoint.pod_uid for endpoint in here}
    at_risk = [
        endpoint for endpoint in here if not _is_lasting_name(endpoint.port, unready_services)
    ]
    needed = {endpoint.pod_uid for endpoint in at_risk if endpoint.port not in served_elsewhere}
    needed |= {
        endpoint.pod_uid
        for endpoint in here
        if (endpoint.port.namespace, endpoint.port.service) in local_services
    }
    return PodSelection(
        to_mark=[candidates[uid] for uid in sorted(in_services - needed)],
        needed=[candidates[uid] for uid in sorted(needed)],
    )


def _is_lasting_name(port: ServicePort, unready_services: Collection[tuple[str, str]]) -> bool:
    return bool(port.hostname) and (port.namespace, port.service) in unready_services


def _is_elsewhere(
    endpoint: Endpoint, pods_here: Collection[str], living_hosts: Collection[str]
) -> bool:
    if endpoint.host:
        return endpoint.host in living_hosts
    return endpoint.pod_uid not in pods_here


def pods_marked_event(verdict: MarkDecision, node_uid: str, marked: int, needed: int) -> Event:
    """Replicas that mark together come to the same words, and so to one Event."""
    note = f"{marked} of the pods of {verdict.host} {'is' if marked == 1 else 'are'} set to not ready, because most nodes find it silent"
    if needed:
        note += f"; {needed} {'stays' if needed == 1 else 'stay'} ready, because some clients have no other pod"
    reason = EventReason.PODS_MARKED
    return Event(
        kind="Node",
        group=verdict.host,
        uid=node_uid,
        reason=reason,
        action="Mark",
        note=note,
        when=verdict.since,
        warning=True,
    )
