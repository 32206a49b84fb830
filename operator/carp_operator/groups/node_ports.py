"""Decides which ports a group with ``nodePorts: Closed`` closes, and which Services are exposed.

In iptables and IPVS mode, kube-proxy accepts NodePorts at every local address, including virtual
IPs. A NodePort ignores ``loadBalancerSourceRanges``.

A group closes the whole NodePort range instead of single ports. So a new NodePort is closed from
the start, and the nodes need no update for it. The API does not publish that range. We assume the
default, and add ranges for any NodePorts that we find outside it.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, IPv6Address
from itertools import islice
from typing import NamedTuple, Self

from carp_operator.api.group import CarpGroup
from carp_operator.api.service import Service
from carp_protocol.settings.config import GroupConfig, NodePorts
from carp_protocol.settings.ports import DEFAULT_NODE_PORTS, PortRange, ServicePorts
from carp_protocol.settings.table import MAX_SERVICE_PORTS


class _OpenPorts(NamedTuple):
    """The ports of one Service that lie within the NodePort ranges, and its addresses."""

    addresses: frozenset[IPv4Address | IPv6Address]
    ports: tuple[tuple[str, PortRange], ...]


@dataclass(frozen=True, slots=True)
class NodePortUsage:
    """The NodePort ranges of the cluster, and the ports of Services that lie within them."""

    ranges: tuple[PortRange, ...] = (DEFAULT_NODE_PORTS,)
    open_ports: tuple[_OpenPorts, ...] = ()
    """A group has room for a limited number of ports. The Services that need the least room come
    first, so that a Service with too many ports closes only its own."""

    @classmethod
    def of(cls, services: Collection[Service]) -> Self:
        """Collect the ports of all Services."""
        allocated = [port for service in services for port in service.node_ports]
        below = [port for port in allocated if port < DEFAULT_NODE_PORTS.first]
        above = [port for port in allocated if port > DEFAULT_NODE_PORTS.last]
        outside = [PortRange(min(ports), max(ports)) for ports in (below, above) if ports]
        ranges = (DEFAULT_NODE_PORTS, *outside)
        inside = [
            _OpenPorts(frozenset((*service.addresses, *service.external_ips)), ports)
            for service in sorted(services, key=lambda service: service.key)
            if (ports := _ports_within(service, ranges))
        ]
        inside.sort(key=lambda service: len(service.addresses) * len(service.ports))
        return cls(ranges, tuple(inside))

    def complete(self, config: GroupConfig) -> GroupConfig:
        """Add the port lists that the CARP daemon needs to close the NodePorts."""
        if config.node_ports is NodePorts.OPEN:
            return config
        addresses = frozenset(config.addresses)
        own_ports = (
            ServicePorts(address, protocol, ports)
            for service in self.open_ports
            for address in sorted(service.addresses & addresses, key=str)
            for protocol, ports in service.ports
        )
        admitted = sorted(set(islice(own_ports, MAX_SERVICE_PORTS)), key=str)
        return replace(config, node_port_ranges=self.ranges, service_ports=tuple(admitted))


def has_closed_node_ports(group: CarpGroup) -> bool:
    """Return whether the user has asked to close the NodePorts at the addresses of this group."""
    return group.config.node_ports is NodePorts.CLOSED


def exposure_warning(service: Service, open_groups: Sequence[tuple[str, str]]) -> str | None:
    """Return a warning if virtual IPs let clients bypass the source ranges of a Service.

    ``open_groups`` lists the name and the pool, if any, of each group that leaves NodePorts open.
    """
    if not (service.has_source_ranges and service.node_ports and open_groups):
        return None
    places = sorted(
        {
            f"group.nodePorts of CarpPool {pool}" if pool else f"nodePorts of CarpGroup {name}"
            for name, pool in open_groups
        }
    )
    more = f" (and of {len(places) - 1} more)" if len(places) > 1 else ""
    return (
        f"with kube-proxy in the mode iptables or IPVS, its NodePort {min(service.node_ports)} "
        "answers at virtual IPs, also for clients outside its loadBalancerSourceRanges; "
        f"set {places[0]}{more} to Closed"
    )


def _ports_within(
    service: Service, ranges: Sequence[PortRange]
) -> tuple[tuple[str, PortRange], ...]:
    inside = [
        (protocol, port)
        for protocol, port in service.ports
        if any(ports.includes(port) for ports in ranges)
    ]
    return tuple(_merge_neighbors(inside))


def _merge_neighbors(ports: Iterable[tuple[str, int]]) -> list[tuple[str, PortRange]]:
    """Join consecutive ports. A Service for media streams can have thousands of them."""
    merged: list[tuple[str, PortRange]] = []
    for protocol, port in sorted(ports):
        first = port
        if merged and (merged[-1][0], merged[-1][1].last) == (protocol, port - 1):
            first = merged.pop()[1].first
        merged.append((protocol, PortRange(first, port)))
    return merged
