"""A Service of type LoadBalancer as typed values: what it asks for, and which addresses its status names."""

__all__ = ["Service", "last_addresses_text", "read_service"]

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Any

from carp_protocol.ports import DEFAULT_NODE_PORTS

from .errors import BadObject
from .group import read_addresses
from .names import (
    ADDRESSES_ANNOTATION,
    ASSIGNED_CONDITION,
    GROUP,
    LAST_ADDRESSES_ANNOTATION,
    POOL_ANNOTATION,
    SHARE_ANNOTATION,
    SPREAD_ANNOTATION,
    SPREAD_CONDITION,
)
from .reasons import ServiceReason

_VERSIONS = {"IPv4": 4, "IPv6": 6}
_ADDRESSES = (
    ADDRESSES_ANNOTATION,
    "metallb.io/loadBalancerIPs",
    "metallb.universe.tf/loadBalancerIPs",
    "kube-vip.io/loadbalancerIPs",
)
_SHARE = (
    SHARE_ANNOTATION,
    "metallb.io/allow-shared-ip",
    "metallb.universe.tf/allow-shared-ip",
    "lbipam.cilium.io/sharing-key",
)
"""Ours first, then those that a Service may have from another load balancer."""
_CILIUM_ADDRESSES = ("lbipam.cilium.io/ips", "io.cilium/lb-ipam-ips")
_METALLB_POOL = ("metallb.io/address-pool", "metallb.universe.tf/address-pool")
_WAITING = "waiting"
"""Among the last addresses of a Service: it did not have all that it asks for."""
_OURS = frozenset({ADDRESSES_ANNOTATION, POOL_ANNOTATION, SHARE_ANNOTATION, SPREAD_ANNOTATION})


@dataclass(frozen=True, slots=True, kw_only=True)
class Service:
    """What of a Service decides about its addresses."""

    namespace: str
    name: str
    uid: str = ""
    version: str = field(default="", compare=False)
    """resourceVersion."""
    is_load_balancer: bool = True
    """False: it has externalIPs, or it was one and its status still has the condition of the operator."""
    created: str = ""
    """RFC 3339: the older one of two that want the same gets it."""
    labels: Mapping[str, str] = field(default_factory=dict)
    load_balancer_class: str = ""
    versions: tuple[int, ...] = (4,)
    """The IP versions it wants, most important first."""
    needs_all: bool = True
    """One address of each version, or none at all."""
    ports: frozenset[tuple[str, int]] = frozenset()
    """Protocol and number."""
    endpoint_port: int = 0
    """With ``externalTrafficPolicy: Local``: where kube-proxy says on each node whether a ready pod is there. Else 0."""
    selector: Mapping[str, str] = field(default_factory=dict)
    """Labels of its pods."""
    requests: tuple[str, ...] = ()
    """Addresses that it asks for, as they are written."""
    cilium_requests: tuple[str, ...] = ()
    """The same in an annotation of Cilium. Releases up to 0.2.0 ignored it, so it moves no Service that has an address."""
    external_ips: tuple[IPv4Address | IPv6Address, ...] = ()
    """kube-proxy takes the ports of the Service at these addresses too."""
    names_kubecarp: bool = False
    """It has one of our annotations."""
    pool: str = ""
    metallb_pool: str = ""
    """The same in an annotation of MetalLB. Releases up to 0.2.0 ignored that too. A request for an address wins over it."""
    unknown_annotation: str = ""
    """One that looks like ours and is none."""
    share: str = ""
    """Services of one namespace with the same word may have the same address."""
    wants_to_share: bool = False
    """The word is in our annotation. Those of other programs only permit sharing."""
    spread: str = ""
    """Its annotation, as it is written. Empty: the pool decides."""
    addresses: tuple[IPv4Address | IPv6Address, ...] = ()
    """What its status names."""
    last_text: str = ""
    """The annotation in which the operator repeats the addresses. A user who may edit the Service can write it too."""
    is_foreign: bool = False
    """Its status names something that is no address, such as the host name that a cloud gives."""
    condition: Mapping[str, Any] = field(default_factory=dict)
    """The condition in which the operator says how it stands."""
    spread_condition: Mapping[str, Any] = field(default_factory=dict)
    node_ports: frozenset[int] = frozenset()
    has_source_ranges: bool = False
    """Whether ``loadBalancerSourceRanges`` keeps some clients out."""

    @property
    def reassigned(self) -> bool:
        """A user asked for an address of a pool that is for it now, if its own is not of one."""
        return self.condition.get("reason") == ServiceReason.REASSIGN

    @property
    def last_addresses(self) -> tuple[IPv4Address | IPv6Address, ...]:
        return read_addresses(self.last_text.split(","))

    @property
    def has_waited(self) -> bool:
        """Whether it waited for an address when the operator last wrote its annotation."""
        return _WAITING in self.last_text.split(",")

    @property
    def is_restored(self) -> bool:
        """Whether it has the operator's annotation, but not the status that was written with it."""
        return bool(self.last_text) and self.condition.get("reason") in (
            None,
            ServiceReason.RESTORING,
        )

    def was_given(self, address: IPv4Address | IPv6Address) -> bool:
        """Whether the operator has written this address into the status, and not another program after it."""
        # 0.2.0 wrote no annotation, but with this reason its message is the list of the addresses.
        listed = (
            self.condition.get("message", "").split()
            if self.condition.get("reason") == ServiceReason.ASSIGNED
            else ()
        )
        return bool(self.condition) and (address in self.last_addresses or str(address) in listed)

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}"


def last_addresses_text(addresses: Iterable[IPv4Address | IPv6Address], *, waits: bool) -> str:
    """The annotation that ``Service.last_addresses`` and ``Service.has_waited`` read."""
    words = [str(address) for address in addresses]
    return ",".join([*words, _WAITING] if waits else words)


def read_service(body: Mapping[str, Any]) -> Service | None:
    """The Service in an object of the API server; None if it has nothing to do with addresses of pools. Raises BadObject."""
    metadata = body.get("metadata") or {}
    spec = body.get("spec") or {}
    status = body.get("status") or {}
    conditions = {one.get("type"): one for one in status.get("conditions") or ()}
    condition = conditions.get(ASSIGNED_CONDITION, {})
    spread_condition = conditions.get(SPREAD_CONDITION, {})
    is_load_balancer = spec.get("type") == "LoadBalancer"
    # A Service of another type matters if we have to remove our conditions from it, or if it takes ports at addresses of a pool.
    # It also matters if its NodePorts show that the cluster has an unusual range for them.
    node_ports = _read_node_ports(spec)
    widens_range = not all(map(DEFAULT_NODE_PORTS.includes, node_ports))
    has_our_condition = condition or spread_condition
    if not (is_load_balancer or has_our_condition or spec.get("externalIPs") or widens_range):
        return None
    annotations = metadata.get("annotations") or {}
    ingress = (status.get("loadBalancer") or {}).get("ingress") or ()
    is_local = spec.get("externalTrafficPolicy") == "Local"
    try:
        requests = _split(_first(annotations, _ADDRESSES))
        # This field is deprecated, but still a request. A Service that comes from kube-vip has the same address in an annotation too.
        if (old := spec.get("loadBalancerIP")) and old not in requests:
            requests.append(old)
        cilium_requests = [] if requests else _split(_first(annotations, _CILIUM_ADDRESSES))
        pool = annotations.get(POOL_ANNOTATION, "")
        metallb_pool = "" if pool or requests else _first(annotations, _METALLB_POOL)
        unknown_annotations = [
            name for name in annotations if name.startswith(f"{GROUP}/") and name not in _OURS
        ]
        return Service(
            namespace=metadata["namespace"],
            name=metadata["name"],
            uid=metadata.get("uid", ""),
            version=str(metadata.get("resourceVersion", "")),
            is_load_balancer=is_load_balancer,
            created=metadata.get("creationTimestamp") or "",
            labels=metadata.get("labels") or {},
            load_balancer_class=spec.get("loadBalancerClass") or "",
            versions=tuple(_VERSIONS[family] for family in spec.get("ipFamilies") or ("IPv4",)),
            needs_all=spec.get("ipFamilyPolicy") != "PreferDualStack",
            ports=frozenset(
                (port.get("protocol", "TCP"), int(port["port"])) for port in spec.get("ports") or ()
            ),
            endpoint_port=int(spec.get("healthCheckNodePort") or 0) if is_local else 0,
            selector=spec.get("selector") or {},
            requests=tuple(requests),
            cilium_requests=tuple(cilium_requests),
            external_ips=read_addresses(spec.get("externalIPs") or ()),
            names_kubecarp=not _OURS.isdisjoint(annotations),
            pool=pool,
            metallb_pool=metallb_pool,
            unknown_annotation=min(unknown_annotations, default=""),
            share=_first(annotations, _SHARE),
            wants_to_share=bool(annotations.get(SHARE_ANNOTATION)),
            spread=annotations.get(SPREAD_ANNOTATION, ""),
            addresses=tuple(ip_address(entry["ip"]) for entry in ingress if entry.get("ip")),
            last_text=annotations.get(LAST_ADDRESSES_ANNOTATION, ""),
            is_foreign=not all(entry.get("ip") for entry in ingress),
            condition=condition,
            spread_condition=spread_condition,
            node_ports=node_ports,
            has_source_ranges=_has_source_ranges(spec),
        )
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        raise BadObject(f"a Service cannot be read: {type(error).__name__}: {error}") from error


def _read_node_ports(spec: Mapping[str, Any]) -> frozenset[int]:
    ports = [port.get("nodePort") for port in spec.get("ports") or () if isinstance(port, Mapping)]
    return frozenset(port for port in ports if isinstance(port, int) and port > 0)


def _has_source_ranges(spec: Mapping[str, Any]) -> bool:
    ranges = spec.get("loadBalancerSourceRanges") or ()
    return bool(ranges) and not all(text.strip().endswith("/0") for text in ranges)


def _split(text: str) -> list[str]:
    return [word.strip() for word in text.split(",") if word.strip()]


def _first(annotations: Mapping[str, str], names: Iterable[str]) -> str:
    """The value of the first of these annotations that is there."""
    return next((annotations[name] for name in names if annotations.get(name)), "")
