"""Reads what egress needs from Kubernetes objects, and joins it for the detour's view. No IO."""

import contextlib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from ipaddress import ip_address, ip_interface, ip_network
from typing import Any

from carp_agent.view.egress_pods import NO_PODS, EgressPods
from carp_agent.view.services import Service, Slice
from carp_common.documents.egress import NO_ADDRESS, Egress
from carp_common.documents.schema import read
from carp_common.family import Family
from carp_common.objects import k8s
from carp_common.objects.group import GroupSpec

_EVERYWHERE = "0.0.0.0/0", "::/0"


def node_networks_untrusted(node: k8s.Node) -> tuple[str, ...]:
    """Return all addresses of a Node, and the networks of its pods."""
    networks = [str(ip_network(text, strict=False)) for text in node.spec.pod_cidrs]
    for entry in node.status.addresses:
        with contextlib.suppress(ValueError):  # The list has host names too.
            networks.append(str(ip_address(entry.address)))
    return tuple(networks)


def group_addresses_untrusted(body: Any) -> tuple[str, ...]:
    """Return the addresses of a CarpGroup."""
    return tuple(str(ip_interface(text).ip) for text in read(GroupSpec, body["spec"]).addresses)


def egress_entries(
    services: Mapping[str, Service], slices: Iterable[Slice], local: EgressPods = NO_PODS
) -> Iterator[Egress]:
    """Yield an entry for each address of each Service with a grant, the oldest Service first.

    A family without an address gets an entry too, so that the pods cannot leave over it.
    """
    granted = sorted((one.created, name, one.grant) for name, one in services.items() if one.grant)
    pods = defaultdict[str, set[str]](set)
    nodes = defaultdict[str, set[str]](set)
    for endpoint_slice in slices:
        if endpoint_slice.service in services and services[endpoint_slice.service].grant:
            pods[endpoint_slice.service].update(endpoint_slice.selected_here)
            nodes[endpoint_slice.service].update(endpoint_slice.selected_on)
    for name, address in local.selected:
        pods[name].add(address)
    ports = _ports_by_address(services.values())
    for _, name, grant in granted:
        is_starting = name in local.starting
        # A further address of a family is one in a former IPv6 prefix.
        newest = {Family.of(packed): packed for packed, _ in reversed(services[name].assigned)}
        for packed, address in services[name].assigned:
            if packed not in newest.values():
                continue
            yield Egress(
                service=name,
                address=address,
                blocks=grant.blocks,
                pods=_in_family(packed, pods[name]),
                nodes=tuple(sorted(nodes[name])),
                destinations=_in_family(packed, grant.destinations or _EVERYWHERE),
                service_ports=tuple(sorted(ports[packed])),
                is_starting=is_starting,
                problem=local.problem,
            )
        for address in NO_ADDRESS:
            packed = ip_address(address).packed
            destinations = _in_family(packed, grant.destinations or _EVERYWHERE)
            if Family.of(packed) not in newest and (pods[name] or is_starting) and destinations:
                own = _in_family(packed, pods[name])
                yield Egress(name, address, (), own, (), destinations, is_starting=is_starting)


def _ports_by_address(services: Iterable[Service]) -> defaultdict[bytes, set[int]]:
    ports = defaultdict[bytes, set[int]](set)
    for service in services:
        for address in service.addresses:
            if address.external:
                ports[address.packed].update(port.number for port in service.ports)
    return ports


def _in_family(address: bytes, texts: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted(text for text in texts if Family.of(text) == Family.of(address)))
