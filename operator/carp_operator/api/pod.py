"""Parses pods and EndpointSlices, as far as the operator needs them to mark pods.

When a host stops answering, the operator *marks* its pods: it sets their Ready condition to False,
which takes them out of their Services.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple

from carp_common.documents.schema import salvage
from carp_common.objects import k8s
from carp_operator.api.names import MARK_LABEL

MARK_REASON = "HostSilent"
"""The reason in the Ready condition of a marked pod. The chart's admission policy allows no
other."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Pod:
    """The fields of a pod that decide whether to mark it."""

    namespace: str
    name: str
    uid: str
    version: str
    """The resourceVersion."""
    is_ready: bool = True
    is_marked: bool = False
    opts_out: bool = False
    """True if a label forbids marking the pod."""
    is_ours: bool = False
    """True if the pod is part of kubecarp itself."""


class ServicePort(NamedTuple):
    """One port of a Service in one address family. Each can be served by different pods."""

    namespace: str
    service: str
    address_type: str
    port: str
    hostname: str = ""
    """The hostname of an individual pod, if this stands for a DNS name such as ``db-0.db`` instead
    of a port. In that case ``port`` is empty."""


class Endpoint(NamedTuple):
    """A backend that receives new connections for a port.

    ``pod_uid`` and ``host`` are empty if the backend is outside the cluster.
    """

    port: ServicePort
    pod_uid: str
    host: str


def read_pod(body: Mapping[str, Any]) -> Pod:
    """Parse a Pod object."""
    pod = salvage(k8s.Pod, body)
    metadata = pod.metadata
    ready = pod.status.condition("Ready")
    return Pod(
        namespace=metadata.namespace,
        name=metadata.name,
        uid=metadata.uid,
        version=metadata.resource_version,
        is_ready=ready.status == "True",
        is_marked=ready.status == "False" and ready.reason == MARK_REASON,
        opts_out=metadata.labels.get(MARK_LABEL) == "false",
        is_ours=metadata.labels.get("app.kubernetes.io/part-of") == "kubecarp",
    )


def read_endpoints(body: Mapping[str, Any]) -> Iterator[Endpoint]:
    """Yield the ready endpoints of an EndpointSlice."""
    stored = salvage(k8s.EndpointSlice, body)
    # A slice without a Service has no client that depends on it.
    if not stored.service:
        return
    ready = [entry for entry in stored.endpoints if _is_ready(entry.conditions)]
    service_port = partial(
        ServicePort, stored.metadata.namespace, stored.service, stored.address_type
    )
    for port in stored.ports or [k8s.Port()]:  # A headless Service needs no port.
        for entry in ready:
            yield Endpoint(service_port(port.name), entry.target_ref.uid, entry.node_name)
    for entry in ready:
        if entry.hostname:
            yield Endpoint(service_port("", entry.hostname), entry.target_ref.uid, entry.node_name)


def read_local_services(bodies: Iterable[Mapping[str, Any]]) -> Iterator[tuple[str, str]]:
    """Yield the namespace and name of each Service that has the traffic policy ``Local``."""
    for service in k8s.read_all(k8s.Service, bodies):
        if "Local" in (service.spec.internal_traffic_policy, service.spec.external_traffic_policy):
            yield service.metadata.namespace, service.metadata.name


def read_unready_services(bodies: Iterable[Mapping[str, Any]]) -> Iterator[tuple[str, str]]:
    """Yield the namespace and name of each Service whose pods stay in DNS while not ready."""
    for service in k8s.read_all(k8s.Service, bodies):
        if service.spec.publish_not_ready_addresses:
            yield service.metadata.namespace, service.metadata.name


def _is_ready(conditions: k8s.EndpointConditions) -> bool:
    """Return whether an endpoint receives new connections.

    ``ready`` alone is not enough, because ``publishNotReadyAddresses`` makes it always true.
    """
    return conditions.ready and conditions.serving and not conditions.terminating
