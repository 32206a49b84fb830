"""Parses Nodes, Services and EndpointSlices as kube-proxy does, and joins them into frontends.

A frontend is one port at one address of a Service, with the pods behind it. The agent passes the
frontends to the detour (``carp-detour``). While a node is dead, the detour balances new connections
among the remaining pods in place of kube-proxy, so the detour must choose pods exactly as
kube-proxy does.

This module does no IO. The ``read_*_untrusted`` functions take an object as parsed JSON. They raise
ValueError, LookupError, TypeError or AttributeError for an object that should be skipped.
"""

import json
import sys
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from typing import Any, NamedTuple

from carp_common.documents.detour_view import (
    PROTOCOLS,
    Endpoint,
    Frontend,
    Host,
    Rank,
    SkipReason,
    Spread,
)
from carp_common.documents.egress import (
    EGRESS_ANNOTATION,
    EGRESS_CONDITION,
    EGRESS_DESTINATIONS_ANNOTATION,
    GRANT_CONDITION,
    MAX_DESTINATIONS,
    Grant,
)
from carp_common.documents.schema import read
from carp_common.family import Family
from carp_common.objects import k8s
from carp_common.objects.group import GroupSpec, GroupSpread
from carp_protocol.settings.durations import parse_limit_s

_ASSIGNED_CONDITION = "kubecarp.io/AddressAssigned"
_SLICE_CONTROLLER = "endpointslice-controller.k8s.io"
_CLASSES = "", "kubecarp.io/carp"
_DISCARD_PORT = 9
_MAX_PODS = 2000
_MAX_ENTRIES = 20_000
"""The most pods, and the most entries in all frontends together, of one Service.

Each address and port repeats the pods and source ranges, so a few small objects could otherwise
fill the memory of every node.
"""


class Port(NamedTuple):
    """A port of a Service or an EndpointSlice. ``protocol`` is the IP protocol number."""

    name: str
    protocol: int
    number: int


class Address(NamedTuple):
    """A ClusterIP or an external address of a Service."""

    packed: bytes
    external: bool
    policy_local: bool
    """Whether the traffic policy that applies to this address is ``Local``."""
    sources: tuple[IPv4Network | IPv6Network, ...] = ()
    """The loadBalancerSourceRanges. Empty if any client may connect."""


class Service(NamedTuple):
    """The parts of a Service that decide how kube-proxy forwards its traffic."""

    addresses: tuple[Address, ...]
    ports: tuple[Port, ...]
    has_affinity: bool
    assigned: tuple[tuple[bytes, str], ...] = ()
    """The addresses that kubecarp has assigned to the Service, each packed and as text."""
    grant: Grant | None = None
    """The egress settings that the operator has accepted, or is expected to accept."""
    created: str = ""
    has_selector: bool = True
    has_own_proxy: bool = False
    """Whether kube-proxy ignores the Service, so that the detour must not serve it either."""
    health_port: int = 0
    """The healthCheckNodePort, which a Service has only with the policy ``Local``."""
    egress_selector: frozenset[tuple[str, str]] | None = None
    """The labels of its pods, if it has a ``grant``."""


class Slice(NamedTuple):
    """The summary of an EndpointSlice. ``service`` has the form namespace/name."""

    service: str
    ports: tuple[Port, ...]
    pods: str
    """A list of ``_Pod`` as JSON text.

    The agent keeps all slices of the cluster, and Python objects would need several times the
    memory.
    """
    own_zone: str
    """The zone of this node, if one of the pods runs here."""
    selected_here: tuple[str, ...] = ()
    """The addresses of this node's pods that the Service's selector matches, ready or not."""
    selected_on: tuple[str, ...] = ()
    """All nodes with such pods."""
    lacks_node_names: bool = False
    """Whether one of ``pods`` has no nodeName, which is optional in a slice that a user writes."""


class _Pod(NamedTuple):
    address: str
    """The packed address in hexadecimal."""
    node: str
    ready: bool
    for_nodes: list[str]
    """The nodes that should prefer this pod, from its topology hints."""
    for_zones: list[str]
    """The zones that should prefer this pod."""


def read_node_untrusted(node: k8s.Node) -> Host:
    """Return the name, InternalIPs and readiness of a Node."""
    is_ready = node.status.condition("Ready").status == "True"
    return Host(node.metadata.name, _canonical(node.status.internal_ips), is_ready)


def read_group_untrusted(body: Any) -> Spread:
    """Return the addresses of a CarpGroup that are spread over several nodes, and those nodes."""
    spread = read(GroupSpread, body["status"]["spread"])
    nodes = tuple(sorted(set(spread.nodes)))
    return Spread(_canonical(spread.all_addresses), nodes, _canonical(spread.tcp_addresses))


def read_reset_after_untrusted(body: Any) -> tuple[tuple[str, float], ...]:
    """Return each address of a CarpGroup with the group's ``resetAfter`` in seconds."""
    spec = read(GroupSpec, body["spec"])
    limit_s = parse_limit_s(spec.reset_after)
    return tuple((address, limit_s) for address in _canonical(spec.addresses))


def _canonical(addresses: Iterable[str]) -> tuple[str, ...]:
    return tuple(str(ip_address(text)) for text in addresses)


def read_service_untrusted(body: Any) -> Service:
    """Return the addresses and ports at which kube-proxy serves a Service.

    The detour must not serve any others.
    """
    service = read(k8s.Service, body)
    spec, status = service.spec, service.status
    internal_local = spec.internal_traffic_policy == "Local"
    external_local = spec.external_traffic_policy == "Local"
    # A headless Service has the word "None" instead of an address.
    cluster_ips = [ip_address(text) for text in spec.cluster_ips if text != "None"]
    if not cluster_ips:
        # kube-proxy ignores such a Service, even if it has external addresses.
        return Service((), (), False)
    addresses = [Address(address.packed, False, internal_local) for address in cluster_ips]
    addresses += [
        Address(ip_address(text).packed, True, external_local) for text in spec.external_ips
    ]
    ranges = [
        _unmapped(ip_network(text.strip(), strict=False))
        for text in spec.load_balancer_source_ranges
    ]
    assigned = []
    for address in _balancer_addresses_untrusted(status):
        # The source ranges apply only to the addresses of a load balancer.
        sources = tuple(network for network in ranges if network.version == address.version)
        addresses.append(Address(address.packed, True, external_local, sources))
        # We check only whether our condition is present, because it can be ``False`` while the
        # Service keeps its address. The operator removes it if another program owns the address.
        if status.condition(_ASSIGNED_CONDITION):
            assigned.append((address.packed, str(address)))
    # kube-proxy serves an IP version only if the Service has a ClusterIP of it.
    families = {Family.of(address.packed) for address in cluster_ips}
    proxied = tuple(address for address in addresses if Family.of(address.packed) in families)
    grant = Grant.decode_untrusted(status.condition(GRANT_CONDITION).message)
    grant = grant or _expected_grant(service)
    return Service(
        proxied,
        _ports_untrusted(spec.ports),
        spec.session_affinity == "ClientIP",
        tuple(assigned),
        grant,
        service.metadata.creation_timestamp,
        bool(spec.selector),
        has_own_proxy=k8s.PROXY_NAME_LABEL in service.metadata.labels,
        health_port=spec.health_check_node_port,
        egress_selector=frozenset(spec.selector.items()) if grant else None,
    )


def _expected_grant(service: k8s.Service) -> Grant | None:
    """Return a grant without ports if the Service asks for egress, and has no answer yet.

    Its pods are often created in the same moment, and must not leave before the operator answers.
    """
    annotations = service.metadata.annotations
    status = service.status
    is_asking = annotations.get(EGRESS_ANNOTATION) == "true" and service.spec.selector
    if not is_asking or service.spec.type != "LoadBalancer" or status.condition(EGRESS_CONDITION):
        return None
    is_foreign = status.load_balancer.ingress or service.spec.load_balancer_class not in _CLASSES
    if is_foreign and not status.condition(_ASSIGNED_CONDITION):
        return None  # Another load balancer serves it, so the operator will not answer.
    texts = annotations.get(EGRESS_DESTINATIONS_ANNOTATION, "").replace(",", " ").split()
    try:
        return Grant(tuple(str(ip_network(text)) for text in texts[:MAX_DESTINATIONS]))
    except ValueError:
        return None


def _balancer_addresses_untrusted(status: k8s.ServiceStatus) -> list[IPv4Address | IPv6Address]:
    """Return the load balancer's IPs, except with ``ipMode: Proxy``, which kube-proxy ignores."""
    ingresses = status.load_balancer.ingress
    return [ip_address(one.ip) for one in ingresses if one.ip and one.ip_mode == "VIP"]


def _unmapped(network: IPv4Network | IPv6Network) -> IPv4Network | IPv6Network:
    """Convert an IPv4-mapped range such as ::ffff:10.0.0.0/104 to IPv4, as kube-proxy does."""
    if isinstance(network, IPv6Network) and (address := network.network_address.ipv4_mapped):
        return IPv4Network((address, network.prefixlen - 96))
    return network


def read_slice_untrusted(node: str, body: Any) -> Slice:
    """Summarize an EndpointSlice. ``node`` is the name of the node on which we run."""
    stored = read(k8s.EndpointSlice, body)
    if stored.address_type not in ("IPv4", "IPv6"):
        raise ValueError("kube-proxy ignores names, also those that look like an address")
    if not stored.service:
        raise ValueError("the slice belongs to no Service")
    pods = []
    own_zone = ""
    for endpoint in stored.endpoints:
        conditions = endpoint.conditions
        if endpoint.node_name == node:
            own_zone = endpoint.zone or own_zone
        # If no pod is ready, kube-proxy falls back on terminating pods that still serve.
        if conditions.ready or (conditions.serving and conditions.terminating):
            # kube-proxy uses only the first address of an endpoint.
            address = ip_address(endpoint.addresses[0]).packed.hex()
            for_nodes = [hint.name for hint in endpoint.hints.for_nodes]
            for_zones = [hint.name for hint in endpoint.hints.for_zones]
            pods.append(_Pod(address, endpoint.node_name, conditions.ready, for_nodes, for_zones))
    selected = list(_selected_untrusted(stored))
    return Slice(
        f"{stored.metadata.namespace}/{stored.service}",
        _ports_untrusted(stored.ports),
        json.dumps(pods, separators=(",", ":")),
        own_zone,
        selected_here=_canonical(text for host, text in selected if host == node),
        selected_on=tuple(sorted({sys.intern(host) for host, _ in selected})),
        lacks_node_names=not all(pod.node for pod in pods),
    )


def _selected_untrusted(stored: k8s.EndpointSlice) -> Iterator[tuple[str, str]]:
    """Yield the node and address of each endpoint that Kubernetes has derived from a selector.

    A slice that a user has written could name the pods of another namespace.
    """
    metadata = stored.metadata
    if metadata.labels.get("endpointslice.kubernetes.io/managed-by") != _SLICE_CONTROLLER:
        return
    for endpoint in stored.endpoints:
        if endpoint.target_ref.namespace == metadata.namespace and endpoint.node_name:
            yield endpoint.node_name, endpoint.addresses[0]


def _ports_untrusted(ports: Iterable[k8s.Port]) -> tuple[Port, ...]:
    valid = (port for port in ports if 0 < port.port <= 0xFFFF)
    return _intern(tuple(Port(port.name, PROTOCOLS[port.protocol], port.port) for port in valid))


@lru_cache
def _intern(ports: tuple[Port, ...]) -> tuple[Port, ...]:
    """Return a shared copy of the tuple.

    Many Services have the same ports, so this saves memory.
    """
    return ports


def frontends(
    name: str, service: Service, slices: Sequence[Slice], node: str, zone: str
) -> Iterator[Frontend]:
    """Yield a frontend for each address and port of the Service ``name``.

    ``node`` and ``zone`` say where we run, which decides the preference among the pods. ``zone`` is
    empty if it is unknown. If the detour must leave a frontend to kube-proxy, its ``skip_reason``
    field gives the reason.
    """
    is_too_large = _is_too_large(service, slices)
    targets = {} if is_too_large else _targets(slices)
    for address in service.addresses:
        for port in service.ports:
            frontend = Frontend(
                name, address.packed, port.protocol, port.number, (), address.external
            )
            frontend = frontend._replace(
                policy_local=address.policy_local, has_affinity=service.has_affinity
            )
            if is_too_large:
                yield frontend._replace(skip_reason=SkipReason.TOO_LARGE)
                continue
            pods = _pods(targets.get((port.name, port.protocol), ()), Family.of(address.packed))
            ready = [pod for pod in pods.values() if pod.ready]
            # kube-proxy uses topology hints only if all ready pods have them.
            by_node = all(pod.for_nodes for pod in ready)
            by_zone = all(pod.for_zones for pod in ready)
            preferred_node = node if by_node else ""
            preferred_zone = zone if by_zone else ""
            endpoints = tuple(
                Endpoint(*target, pod.node, _rank(pod, preferred_node, preferred_zone))
                for target, pod in sorted(pods.items())
            )
            # kube-proxy would choose by this node's zone. If we do not know the zone, we cannot
            # make the same choice.
            lacks_zone = bool(ready) and by_zone and not zone
            reason = _skip_reason(port, lacks_zone=lacks_zone)
            yield frontend._replace(
                endpoints=endpoints, sources=address.sources, skip_reason=reason
            )


def endpoints_by_address(
    service: Service, slices: Sequence[Slice]
) -> dict[tuple[str, int], list[tuple[str, int]]]:
    """Return the addresses and ports of the endpoints behind each address and port of a Service."""
    return {
        (str(ip_address(frontend.address)), frontend.port): [
            (str(ip_address(endpoint.address)), endpoint.port) for endpoint in frontend.endpoints
        ]
        for frontend in frontends("", service, slices, "", "")
    }


def without_pods(
    service: Service, slices: Sequence[Slice], found: Sequence[Frontend]
) -> tuple[str, ...]:
    """Return the addresses assigned by kubecarp at which no port leads to a pod.

    ``found`` are the frontends of the Service. The frontends of a Service that is too large list no
    pods, but we assume that it has some.
    """
    if not service.has_selector and (not slices or pod_count(slices)):
        return ()  # Something other than pods may answer, such as the Envoy of Cilium's Gateways.
    if service.grant and all(port.number == _DISCARD_PORT for port in service.ports):
        return ()  # It exists only for egress, as for a CronJob, so no client misses a pod.
    served = {
        frontend.address
        for frontend in found
        if frontend.endpoints or frontend.skip_reason is SkipReason.TOO_LARGE
    }
    empty = {frontend.address for frontend in found} - served
    return tuple(text for packed, text in service.assigned if packed in empty)


def pod_nodes(endpoint_slice: Slice) -> Iterator[tuple[bytes, str]]:
    """Yield the packed address and the node of each endpoint that may get connections."""
    for pod in map(_Pod._make, json.loads(endpoint_slice.pods)):
        yield bytes.fromhex(pod.address), pod.node


def pod_count(slices: Iterable[Slice]) -> int:
    """Return how many endpoints of these slices may get connections."""
    return sum(len(json.loads(endpoint_slice.pods)) for endpoint_slice in slices)


def _is_too_large(service: Service, slices: Iterable[Slice]) -> bool:
    pods = pod_count(slices)
    entries = len(service.ports) * sum(pods + len(address.sources) for address in service.addresses)
    return pods > _MAX_PODS or entries > _MAX_ENTRIES


def _targets(slices: Iterable[Slice]) -> dict[tuple[str, int], list[tuple[int, list[_Pod]]]]:
    """Map each port's name and protocol to its number and its pods in each slice."""
    targets: dict[tuple[str, int], list[tuple[int, list[_Pod]]]] = {}
    for endpoint_slice in slices:
        pods = list(map(_Pod._make, json.loads(endpoint_slice.pods)))
        for port in endpoint_slice.ports:
            targets.setdefault((port.name, port.protocol), []).append((port.number, pods))
    return targets


def _pods(
    targets: Iterable[tuple[int, list[_Pod]]], family: Family
) -> dict[tuple[bytes, int], _Pod]:
    """Return the pods of one address family, by address and port.

    A named port can have a different number in each slice. A pod can be in two slices for a moment,
    and then a ready entry wins.
    """
    by_target: dict[tuple[bytes, int], _Pod] = {}
    for number, pods in targets:
        for pod in pods:
            address = bytes.fromhex(pod.address)
            if Family.of(address) == family and (pod.ready or (address, number) not in by_target):
                by_target[address, number] = pod
    return by_target


def _rank(pod: _Pod, node: str, zone: str) -> Rank:
    if not pod.ready:
        return Rank.TERMINATING
    if node in pod.for_nodes:
        return Rank.SAME_NODE
    if zone in pod.for_zones:
        return Rank.SAME_ZONE
    return Rank.READY


def _skip_reason(port: Port, *, lacks_zone: bool) -> SkipReason | None:
    if port.protocol == PROTOCOLS["SCTP"]:
        return SkipReason.PROTOCOL
    if lacks_zone:
        return SkipReason.UNKNOWN_ZONE
    return None


def network_problem(node: k8s.Node) -> str:
    """Return a message if a Node's conditions say that its pod network is not ready, or else ""."""
    if node.status.condition("NetworkUnavailable").status == "True":
        return "the Node has the condition NetworkUnavailable"
    ready = node.status.condition("Ready")
    if ready.status == "False" and "NetworkReady=false" in ready.message:
        return "the kubelet reports that the pod network is not ready"
    return ""
