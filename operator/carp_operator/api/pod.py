"""Parses pods and EndpointSlices, as far as the operator needs them to mark pods.

When a host stops answering, the operator *marks* its pods: it sets their Ready condition to False,
which takes them out of their Services.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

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
    metadata = body["metadata"]
    labels = metadata.get("labels") or {}
    conditions = {
        condition["type"]: condition for condition in body["status"].get("conditions") or ()
    }
    ready = conditions.get("Ready", {})
    return Pod(
        namespace=metadata["namespace"],
        name=metadata["name"],
        uid=metadata["uid"],
        version=metadata["resourceVersion"],
        is_ready=ready.get("status") == "True",
        is_marked=ready.get("status") == "False" and ready.get("reason") == MARK_REASON,
        opts_out=labels.get(MARK_LABEL) == "false",
        is_ours=labels.get("app.kubernetes.io/part-of") == "kubecarp",
    )


def read_endpoints(body: Mapping[str, Any]) -> Iterator[Endpoint]:
    """Yield the ready endpoints of an EndpointSlice."""
    metadata = body["metadata"]
    service = (metadata.get("labels") or {}).get("kubernetes.io/service-name")
    # A slice without this label belongs to no Service, so no client of a Service depends on it.
    if not service:
        return
    ready = [
        entry for entry in body.get("endpoints") or () if _is_ready(entry.get("conditions") or {})
    ]
    for port in body.get("ports") or [{}]:  # A headless Service needs no port.
        service_port = ServicePort(
            metadata["namespace"], service, body["addressType"], port.get("name") or ""
        )
        for entry in ready:
            yield _endpoint(service_port, entry)
    for entry in ready:
        if hostname := entry.get("hostname"):
            name = ServicePort(metadata["namespace"], service, body["addressType"], "", hostname)
            yield _endpoint(name, entry)


def _endpoint(port: ServicePort, entry: Mapping[str, Any]) -> Endpoint:
    return Endpoint(
        port, (entry.get("targetRef") or {}).get("uid", ""), entry.get("nodeName") or ""
    )


def read_local_services(bodies: Iterable[Mapping[str, Any]]) -> Iterator[tuple[str, str]]:
    """Yield the namespace and name of each Service that has the traffic policy ``Local``."""
    for body in bodies:
        spec = body.get("spec") or {}
        if "Local" in (spec.get("internalTrafficPolicy"), spec.get("externalTrafficPolicy")):
            yield body["metadata"]["namespace"], body["metadata"]["name"]


def read_unready_services(bodies: Iterable[Mapping[str, Any]]) -> Iterator[tuple[str, str]]:
    """Yield the namespace and name of each Service whose pods stay in DNS while not ready."""
    for body in bodies:
        if (body.get("spec") or {}).get("publishNotReadyAddresses"):
            yield body["metadata"]["namespace"], body["metadata"]["name"]


def _is_ready(conditions: Mapping[str, bool]) -> bool:
    """Return whether an endpoint receives new connections.

    ``ready`` alone is not enough, because ``publishNotReadyAddresses`` makes it always true.
    """
    return (
        conditions.get("ready") is not False
        and conditions.get("serving") is not False
        and not conditions.get("terminating")
    )
