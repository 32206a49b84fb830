"""Reads Nodes, Services and EndpointSlices as kube-proxy does, and joins them into frontends. Pure."""

__all__ = [
    "Service",
    "Slice",
    "frontends",
    "pod_count",
    "read_group_untrusted",
    "read_node_untrusted",
    "read_service_untrusted",
    "read_slice_untrusted",
    "with_hosts",
    "without_pods",
]  # fmt: skip

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from typing import Any, NamedTuple

from carp_common.detour_view import PROTOCOLS, Endpoint, Frontend, Host, Rank, SkipReason, Spread

_ASSIGNED = "kubecarp.io/AddressAssigned"
_MOST_PODS, _MOST_ENTRIES = 2000, 20_000
"""Of one Service. Each address and port repeats its pods and source ranges, so a few small objects could fill the memory of all nodes."""


class Port(NamedTuple):
    name: str
    protocol: int
    number: int


class Address(NamedTuple):
    packed: bytes
    external: bool
    policy_local: bool
    sources: tuple[IPv4Network | IPv6Network, ...] = ()


class Service(NamedTuple):
    addresses: tuple[Address, ...]
    ports: tuple[Port, ...]
    has_affinity: bool
    assigned: tuple[tuple[bytes, str], ...] = ()
    """The addresses that it has from kubecarp, each as bytes and as text."""


class Slice(NamedTuple):
    service: str
    ports: tuple[Port, ...]
    pods: str
    """A list of ``_Pod`` as JSON. The agent keeps all slices of the cluster, and objects would need several times the memory."""
    own_zone: str
    """The zone of this node, if one of the pods runs here."""


class _Pod(NamedTuple):
    address: str
    """In hexadecimal digits."""
    node: str
    ready: bool
    for_nodes: list[str]
    for_zones: list[str]


def read_node_untrusted(body: Any) -> Host:
    status = body.get("status", {})
    addresses = tuple(
        str(ip_address(entry["address"]))
        for entry in status.get("addresses") or ()
        if entry["type"] == "InternalIP"
    )
    return Host(
        body["metadata"]["name"],
        addresses,
        _condition_untrusted(body, "Ready").get("status") == "True",
    )


def read_group_untrusted(body: Any) -> Spread:
    spread = body["status"]["spread"]
    return Spread(
        tuple(str(ip_address(text)) for text in spread["addresses"]),
        tuple(sorted(set(map(str, spread.get("nodes", ()))))),
    )


def _condition_untrusted(body: Any, kind: str) -> Any:
    return next(
        (
            condition
            for condition in body.get("status", {}).get("conditions") or ()
            if condition["type"] == kind
        ),
        {},
    )


def _is_assigned_untrusted(body: Any) -> bool:
    """The condition can be false while the Service keeps an address. The operator removes it if the address is another program's."""
    return bool(_condition_untrusted(body, _ASSIGNED))


def read_service_untrusted(body: Any) -> Service:
    """The addresses and ports at which kube-proxy serves this Service. The detour must not serve any other."""
    spec = body["spec"]
    internal_local = spec.get("internalTrafficPolicy") == "Local"
    external_local = spec.get("externalTrafficPolicy") == "Local"
    # A headless Service has the word "None" instead of an address.
    cluster_ips = [ip_address(text) for text in spec.get("clusterIPs") or () if text != "None"]
    if not cluster_ips:
        return Service((), (), False)  # kube-proxy ignores it, even if it has external addresses
    addresses = [Address(address.packed, False, internal_local) for address in cluster_ips]
    addresses += [
        Address(ip_address(text).packed, True, external_local)
        for text in spec.get("externalIPs") or ()
    ]
    ranges = [
        _unmapped(ip_network(text.strip(), strict=False))
        for text in spec.get("loadBalancerSourceRanges") or ()
    ]
    assigned = []
    for address in _balancer_addresses_untrusted(body):
        # The source ranges guard only the addresses of a load balancer.
        sources = tuple(network for network in ranges if network.version == address.version)
        addresses.append(Address(address.packed, True, external_local, sources))
        if _is_assigned_untrusted(body):
            assigned.append((address.packed, str(address)))
    # kube-proxy serves an IP version only if the Service has a ClusterIP of it.
    sizes = {len(address.packed) for address in cluster_ips}
    proxied = tuple(address for address in addresses if len(address.packed) in sizes)
    return Service(
        proxied, _ports_untrusted(spec), spec.get("sessionAffinity") == "ClientIP", tuple(assigned)
    )


def _balancer_addresses_untrusted(body: Any) -> list[IPv4Address | IPv6Address]:
    """Without host names, and without the addresses of the mode Proxy, for which kube-proxy has no rules."""
    ingresses = body.get("status", {}).get("loadBalancer", {}).get("ingress") or ()
    return [
        ip_address(ingress["ip"])
        for ingress in ingresses
        if ingress.get("ip") and ingress.get("ipMode", "VIP") == "VIP"
    ]


def _unmapped(network: IPv4Network | IPv6Network) -> IPv4Network | IPv6Network:
    """For kube-proxy, ::ffff:10.0.0.0/104 restricts IPv4."""
    if isinstance(network, IPv6Network) and (address := network.network_address.ipv4_mapped):
        return IPv4Network((address, network.prefixlen - 96))
    return network


def read_slice_untrusted(node: str, body: Any) -> Slice:
    """``node`` is the name of this one."""
    if body["addressType"] not in ("IPv4", "IPv6"):
        raise ValueError("kube-proxy ignores names, also those that look like an address")
    pods = []
    own_zone = ""
    for endpoint in body.get("endpoints") or ():
        conditions = endpoint.get("conditions", {})
        hints = endpoint.get("hints", {})
        if endpoint.get("nodeName") == node:
            own_zone = endpoint.get("zone", own_zone)
        ready = conditions.get("ready", True)
        # If no pod is ready, kube-proxy falls back on those that still serve while they end.
        serves_while_ending = conditions.get("serving", True) and conditions.get("terminating")
        if ready or serves_while_ending:
            address = ip_address(endpoint["addresses"][0])  # kube-proxy uses only the first.
            for_nodes = [hint["name"] for hint in hints.get("forNodes", ())]
            for_zones = [hint["name"] for hint in hints.get("forZones", ())]
            pods.append(
                _Pod(
                    address.packed.hex(), endpoint.get("nodeName", ""), ready, for_nodes, for_zones
                )
            )
    metadata = body["metadata"]
    service = f"{metadata['namespace']}/{metadata['labels']['kubernetes.io/service-name']}"
    return Slice(service, _ports_untrusted(body), json.dumps(pods, separators=(",", ":")), own_zone)


def _ports_untrusted(parent: Any) -> tuple[Port, ...]:
    ports = (port for port in parent.get("ports") or () if 0 < port.get("port", 0) <= 0xFFFF)
    return _shared(
        tuple(
            Port(port.get("name", ""), PROTOCOLS[port.get("protocol", "TCP")], port["port"])
            for port in ports
        )
    )


@lru_cache
def _shared(ports: tuple[Port, ...]) -> tuple[Port, ...]:
    """Many Services have the same ports."""
    return ports


def frontends(
    name: str, service: Service, slices: Sequence[Slice], node: str, zone: str
) -> Iterator[Frontend]:
    """One for each address and port, as this node sees it. ``zone`` is empty if it is unknown."""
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
                yield frontend._replace(obstacle=SkipReason.TOO_LARGE)
                continue
            pods = _pods(targets.get((port.name, port.protocol), ()), len(address.packed))
            ready = [pod for pod in pods.values() if pod.ready]
            # Hints count only if all ready pods have them.
            by_node = all(pod.for_nodes for pod in ready)
            by_zone = all(pod.for_zones for pod in ready)
            preferred_node = node if by_node else ""
            preferred_zone = zone if by_zone else ""
            endpoints = tuple(
                Endpoint(*target, pod.node, _rank(pod, preferred_node, preferred_zone))
                for target, pod in sorted(pods.items())
            )
            # kube-proxy would choose by the zone of this node, and without it we cannot make the same choice.
            lacks_zone = bool(ready) and by_zone and not zone
            obstacle = _obstacle(port, lacks_zone=lacks_zone)
            yield frontend._replace(endpoints=endpoints, sources=address.sources, obstacle=obstacle)


def without_pods(service: Service, found: Sequence[Frontend]) -> tuple[str, ...]:
    """Its addresses of kubecarp at which no port leads to a pod. The pods of a Service that is too large are not listed."""
    served = {
        frontend.address
        for frontend in found
        if frontend.endpoints or frontend.obstacle is SkipReason.TOO_LARGE
    }
    empty = {frontend.address for frontend in found} - served
    return tuple(text for packed, text in service.assigned if packed in empty)


def with_hosts(frontend: Frontend, owners: Mapping[bytes, str]) -> Frontend:
    """Some endpoints name no node but have the address of one, as those of the API servers do."""
    endpoints = (
        pod if pod.host else pod._replace(host=owners.get(pod.address, ""))
        for pod in frontend.endpoints
    )
    return frontend._replace(endpoints=tuple(endpoints))


def pod_count(slices: Iterable[Slice]) -> int:
    """Returns how many endpoints of these slices may get connections."""
    return sum(len(json.loads(part.pods)) for part in slices)


def _is_too_large(service: Service, slices: Iterable[Slice]) -> bool:
    pods = pod_count(slices)
    entries = len(service.ports) * sum(pods + len(address.sources) for address in service.addresses)
    return pods > _MOST_PODS or entries > _MOST_ENTRIES


def _targets(slices: Iterable[Slice]) -> dict[tuple[str, int], list[tuple[int, list[_Pod]]]]:
    """By name and protocol of a port: its number and its pods in each slice."""
    targets: dict[tuple[str, int], list[tuple[int, list[_Pod]]]] = {}
    for part in slices:
        pods = list(map(_Pod._make, json.loads(part.pods)))
        for port in part.ports:
            targets.setdefault((port.name, port.protocol), []).append((port.number, pods))
    return targets


def _pods(
    targets: Iterable[tuple[int, list[_Pod]]], address_size: int
) -> dict[tuple[bytes, int], _Pod]:
    """By address and port. A named port can have another number in each slice, and a pod can be in two slices for a moment."""
    found: dict[tuple[bytes, int], _Pod] = {}
    for number, pods in targets:
        for pod in pods:
            address = bytes.fromhex(pod.address)
            if len(address) == address_size and (pod.ready or (address, number) not in found):
                found[address, number] = pod
    return found


def _rank(pod: _Pod, node: str, zone: str) -> Rank:
    if not pod.ready:
        return Rank.TERMINATING
    if node in pod.for_nodes:
        return Rank.SAME_NODE
    if zone in pod.for_zones:
        return Rank.SAME_ZONE
    return Rank.READY


def _obstacle(port: Port, *, lacks_zone: bool) -> SkipReason | None:
    if port.protocol == PROTOCOLS["SCTP"]:
        return SkipReason.PROTOCOL
    if lacks_zone:
        return SkipReason.UNKNOWN_ZONE
    return None
