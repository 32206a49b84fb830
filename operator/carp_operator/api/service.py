"""Parses Service objects: which addresses a Service requests, and which ones it has.

The annotations of MetalLB, kube-vip and Cilium are read too, and act exactly like ours.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Any

from carp_common.documents.egress import GRANT_CONDITION, Grant
from carp_common.objects import k8s
from carp_operator.api.errors import parsing
from carp_operator.api.group import read_addresses
from carp_operator.api.ignored_annotations import ignored_annotations
from carp_operator.api.names import (
    ADDRESSES_ANNOTATION,
    ASSIGNED_CONDITION,
    EGRESS_ANNOTATION,
    EGRESS_CONDITION,
    EGRESS_DESTINATIONS_ANNOTATION,
    GROUP,
    LAST_ADDRESSES_ANNOTATION,
    POOL_ANNOTATION,
    SHARE_ANNOTATION,
    SPREAD_ANNOTATION,
    SPREAD_CONDITION,
)
from carp_operator.api.reasons import ServiceReason
from carp_protocol.settings.ports import DEFAULT_NODE_PORTS

_VERSIONS = {"IPv4": 4, "IPv6": 6}
_ADDRESS_ANNOTATIONS = (
    ADDRESSES_ANNOTATION,
    "metallb.io/loadBalancerIPs",
    "metallb.universe.tf/loadBalancerIPs",
    "kube-vip.io/loadbalancerIPs",
    "lbipam.cilium.io/ips",
    "io.cilium/lb-ipam-ips",
)
_POOL_ANNOTATIONS = (POOL_ANNOTATION, "metallb.io/address-pool", "metallb.universe.tf/address-pool")
_SHARE_ANNOTATIONS = (
    SHARE_ANNOTATION,
    "metallb.io/allow-shared-ip",
    "metallb.universe.tf/allow-shared-ip",
    "lbipam.cilium.io/sharing-key",
    "io.cilium/lb-ipam-sharing-key",
)
"""The annotations that can hold a sharing key: ours first, followed by those of other load
balancers."""
_KUBE_VIP_MARKS = ("kube-vip.io/loadbalancerIPs", "kube-vip.io/vipHost")
"""The annotations by which a Service shows that kube-vip has served it."""
READ_ANNOTATIONS = (
    *_ADDRESS_ANNOTATIONS,
    *_POOL_ANNOTATIONS,
    *_SHARE_ANNOTATIONS,
    *_KUBE_VIP_MARKS,
)
"""The annotations that decide which address a Service gets."""
CLEANUP_FINALIZER = "service.kubernetes.io/load-balancer-cleanup"
"""The finalizer that a load balancer removes when a Service no longer needs it. We never add it."""
_WAITING = "waiting"
"""A marker in the annotation with the last addresses: the Service was waiting for an address."""
OUR_ANNOTATIONS = (
    ADDRESSES_ANNOTATION,
    POOL_ANNOTATION,
    SHARE_ANNOTATION,
    SPREAD_ANNOTATION,
    EGRESS_ANNOTATION,
    EGRESS_DESTINATIONS_ANNOTATION,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class EgressFields:
    """The two annotations for egress as the user wrote them, and its two stored conditions."""

    enabled: str | None = None
    destinations: str | None = None
    condition: k8s.Condition = k8s.NO_CONDITION
    grant_condition: k8s.Condition = k8s.NO_CONDITION
    grant: Grant | None = None

    @property
    def is_used(self) -> bool:
        """Whether the operator may have to write or remove a condition."""
        is_annotated = self.enabled is not None or self.destinations is not None
        return is_annotated or bool(self.condition or self.grant_condition)


@dataclass(frozen=True, slots=True, kw_only=True)
class Service:
    """The fields of a Service that determine its addresses."""

    namespace: str
    name: str
    uid: str = ""
    version: str = field(default="", compare=False)
    """The resourceVersion."""
    is_load_balancer: bool = True
    """False for a Service of another type that has externalIPs, or still has our conditions."""
    created: str = ""
    """The creation time in RFC 3339 format. If two Services want one address, the older one
    wins."""
    labels: Mapping[str, str] = field(default_factory=dict)
    load_balancer_class: str = ""
    versions: tuple[int, ...] = (4,)
    """The IP versions of its ``ipFamilies``, the primary one first."""
    needs_all: bool = True
    """True if it needs an address in each family or none at all. False with PreferDualStack."""
    ports: frozenset[tuple[str, int]] = frozenset()
    """The protocol and number of each port."""
    endpoint_port: int = 0
    """With ``externalTrafficPolicy: Local``, the healthCheckNodePort, at which kube-proxy says
    whether a node has a ready pod. Otherwise 0."""
    selector: Mapping[str, str] = field(default_factory=dict)
    """The labels that select its pods."""
    requests: tuple[str, ...] = ()
    """The addresses that it requests, as the user wrote them."""
    external_ips: tuple[IPv4Address | IPv6Address, ...] = ()
    """The addresses in ``spec.externalIPs``. kube-proxy forwards the ports of the Service at these
    addresses too."""
    names_kubecarp: bool = False
    """True if it has one of our annotations."""
    pool: str = ""
    """The name of the pool that it asks for."""
    pool_annotation: str = POOL_ANNOTATION
    """The annotation that has this name."""
    ignored_annotations: tuple[str, ...] = ()
    """The annotations of other programs that ask for something that kubecarp does not do."""
    unknown_annotation: str = ""
    """An annotation that has our prefix but does not exist, probably a typo."""
    share: str = ""
    """The sharing key. Services with the same key may share an address."""
    wants_to_share: bool = False
    """True if the key is in our own annotation. Our annotation asks for sharing, whereas the
    annotations of other load balancers merely permit it."""
    spread: str = ""
    """The value of the annotation ``kubecarp.io/spread``, which says whether several nodes should
    serve the address. If it is empty, the pool decides."""
    addresses: tuple[IPv4Address | IPv6Address, ...] = ()
    """The addresses in its status."""
    last_text: str = ""
    """The text of the annotation in which the operator repeats the addresses for a restore from a
    backup. Any user who may edit the Service can write it too."""
    is_foreign: bool = False
    """True if its status has something other than an address, such as a host name from a cloud."""
    condition: k8s.Condition = k8s.NO_CONDITION
    """The stored condition ``kubecarp.io/AddressAssigned``. Empty if the Service has none."""
    spread_condition: k8s.Condition = k8s.NO_CONDITION
    """The stored condition ``kubecarp.io/Spread``. Empty if the Service has none."""
    node_ports: frozenset[int] = frozenset()
    has_source_ranges: bool = False
    """Whether ``loadBalancerSourceRanges`` keeps some clients out."""
    egress: EgressFields = field(default_factory=EgressFields)
    finalizers: tuple[str, ...] = ()
    is_deleted: bool = False

    @property
    def awaited_finalizers(self) -> tuple[str, ...]:
        """The finalizers for which its deletion waits. Empty unless a user has deleted it."""
        return self.finalizers if self.is_deleted else ()

    @property
    def reassigned(self) -> bool:
        """Whether a user has run ``kubectl carp reassign``, and the operator has yet to answer.

        The command asks for a new address if the current one is not from a suitable pool.
        """
        return self.condition.reason == ServiceReason.REASSIGN

    @property
    def last_addresses(self) -> tuple[IPv4Address | IPv6Address, ...]:
        """The addresses in the operator's annotation."""
        return read_addresses(self.last_text.split(","))

    @property
    def has_waited(self) -> bool:
        """Whether it was waiting for an address when the operator last wrote the annotation."""
        return _WAITING in self.last_text.split(",")

    @property
    def is_restored(self) -> bool:
        """Whether the operator's annotation exists without its condition, as after a restore."""
        return bool(self.last_text) and self.condition.reason in ("", ServiceReason.RESTORING)

    def was_given(self, address: IPv4Address | IPv6Address) -> bool:
        """Return whether the operator, and not another program, put this address in the status."""
        if not self.condition:
            return False
        if address in self.last_addresses:
            return True
        # 0.2.0 wrote no annotation, but the message of an Assigned condition lists the addresses.
        is_assigned = self.condition.reason == ServiceReason.ASSIGNED
        return is_assigned and str(address) in self.condition.message.split()

    @property
    def key(self) -> str:
        """The namespace and the name, as namespace/name."""
        return f"{self.namespace}/{self.name}"


def last_addresses_text(addresses: Iterable[IPv4Address | IPv6Address], *, waits: bool) -> str:
    """Build the annotation that ``Service.last_addresses`` and ``Service.has_waited`` read."""
    items = [str(address) for address in addresses]
    return ",".join([*items, _WAITING] if waits else items)


def read_service(body: Mapping[str, Any]) -> Service | None:
    """Parse a Service object. Raise BadObject if it is invalid.

    Return None if the Service has nothing to do with the addresses of pools.
    """
    with parsing("a Service"):
        return _convert(k8s.read_object(k8s.Service, body))


def _convert(stored: k8s.Service) -> Service | None:
    metadata, spec, status = stored.metadata, stored.spec, stored.status
    annotations = metadata.annotations
    condition = status.condition(ASSIGNED_CONDITION)
    spread_condition = status.condition(SPREAD_CONDITION)
    is_load_balancer = spec.type == "LoadBalancer"
    # A Service of another type matters if we have to remove our conditions from it, if its
    # externalIPs may occupy ports at addresses of a pool, or if its NodePorts show that the cluster
    # uses an unusual range.
    node_ports = frozenset(port.node_port for port in spec.ports if port.node_port > 0)
    widens_range = not all(map(DEFAULT_NODE_PORTS.includes, node_ports))
    egress = _read_egress(annotations, status)
    needs_status = condition or spread_condition or egress.is_used
    if not (is_load_balancer or needs_status or spec.external_ips or widens_range):
        return None
    ingress = status.load_balancer.ingress
    requests = _split(_first_annotation(annotations, _ADDRESS_ANNOTATIONS))
    # ``loadBalancerIP`` is deprecated, but we still treat it as a request. A Service that comes
    # from kube-vip has the same address in an annotation too, so duplicates are skipped.
    if spec.load_balancer_ip and spec.load_balancer_ip not in requests:
        requests.append(spec.load_balancer_ip)
    pool_annotation = next(filter(annotations.get, _POOL_ANNOTATIONS), POOL_ANNOTATION)
    unknown_annotations = [
        name for name in annotations if name.startswith(f"{GROUP}/") and name not in OUR_ANNOTATIONS
    ]
    return Service(
        namespace=metadata.namespace,
        name=metadata.name,
        uid=metadata.uid,
        version=metadata.resource_version,
        is_load_balancer=is_load_balancer,
        created=metadata.creation_timestamp,
        labels=metadata.labels,
        load_balancer_class=spec.load_balancer_class,
        versions=tuple(_VERSIONS[family] for family in spec.ip_families or ("IPv4",)),
        needs_all=spec.ip_family_policy != "PreferDualStack",
        ports=frozenset((port.protocol, port.port) for port in spec.ports),
        endpoint_port=spec.health_check_node_port if spec.external_traffic_policy == "Local" else 0,
        selector=spec.selector,
        requests=tuple(requests),
        external_ips=read_addresses(spec.external_ips),
        names_kubecarp=not annotations.keys().isdisjoint(OUR_ANNOTATIONS),
        pool=annotations.get(pool_annotation, ""),
        pool_annotation=pool_annotation,
        ignored_annotations=ignored_annotations(annotations, spec),
        unknown_annotation=min(unknown_annotations, default=""),
        share=_sharing_key(annotations, requests),
        wants_to_share=bool(annotations.get(SHARE_ANNOTATION)),
        spread=annotations.get(SPREAD_ANNOTATION, ""),
        addresses=tuple(ip_address(entry.ip) for entry in ingress if entry.ip),
        last_text=annotations.get(LAST_ADDRESSES_ANNOTATION, ""),
        is_foreign=not all(entry.ip for entry in ingress),
        condition=condition,
        spread_condition=spread_condition,
        node_ports=node_ports,
        has_source_ranges=_has_source_ranges(spec),
        egress=egress,
        finalizers=metadata.finalizers,
        is_deleted=bool(metadata.deletion_timestamp),
    )


def _sharing_key(annotations: Mapping[str, str], requests: Sequence[str]) -> str:
    """Return the key under which the Service may share its address, or "" if it may not.

    kube-vip has no keys, and lets all Services share that ask for the same address.
    """
    if key := _first_annotation(annotations, _SHARE_ANNOTATIONS):
        return key
    if requests and _first_annotation(annotations, _KUBE_VIP_MARKS):
        return f"kube-vip {requests[0].lower()}"
    return ""


def _read_egress(annotations: Mapping[str, str], status: k8s.Status) -> EgressFields:
    grant_condition = status.condition(GRANT_CONDITION)
    return EgressFields(
        enabled=annotations.get(EGRESS_ANNOTATION),
        destinations=annotations.get(EGRESS_DESTINATIONS_ANNOTATION),
        condition=status.condition(EGRESS_CONDITION),
        grant_condition=grant_condition,
        grant=Grant.decode_untrusted(grant_condition.message),
    )


def _has_source_ranges(spec: k8s.ServiceSpec) -> bool:
    """Return whether an address family has ranges, and none of them allows every client."""
    ranges = [text.strip() for text in spec.load_balancer_source_ranges]
    ipv4 = [text for text in ranges if ":" not in text]
    ipv6 = [text for text in ranges if ":" in text]
    return any(
        family and not any(text.endswith("/0") for text in family) for family in (ipv4, ipv6)
    )


def _split(text: str) -> list[str]:
    return [item.strip() for item in text.split(",") if item.strip()]


def _first_annotation(annotations: Mapping[str, str], names: Iterable[str]) -> str:
    """Return the value of the first of these annotations that is set, or "" if none is."""
    return next((annotations[name] for name in names if annotations.get(name)), "")
