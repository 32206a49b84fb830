"""Decides which NodePorts a group closes at its addresses.

In iptables and IPVS mode, kube-proxy accepts NodePorts at every local address, including virtual
IPs. A NodePort ignores ``loadBalancerSourceRanges``.

With ``nodePorts: Closed``, which is the default of a pool, a group closes the whole NodePort range.
So a new NodePort is closed from the start, and the nodes need no update for it. The API does not
publish that range. We assume the default, and add ranges for any NodePorts that we find outside it.

A group without the field may be in front of an ingress controller's NodePort. It closes only the
*restricted* NodePorts, which are those of Services with source ranges.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, IPv6Address
from itertools import islice
from typing import NamedTuple, Self

from carp_operator.api.group import CarpGroup
from carp_operator.api.service import Service
from carp_protocol.settings.config import GroupConfig, NodePorts
from carp_protocol.settings.ports import DEFAULT_NODE_PORTS, PortRange, ServicePorts
from carp_protocol.settings.table import MAX_NODE_PORT_RANGES, MAX_SERVICE_PORTS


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
    restricted: tuple[PortRange, ...] = ()
    """The NodePorts of Services with source ranges, or ``ranges`` if there are too many to list."""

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
        restricted = sorted(
            {
                PortRange(port, port)
                for service in services
                if service.has_source_ranges
                for port in service.node_ports
            }
        )
        fits = len(restricted) <= MAX_NODE_PORT_RANGES
        return cls(ranges, tuple(inside), tuple(restricted) if fits else ranges)

    def closed_by(self, group: CarpGroup) -> tuple[PortRange, ...]:
        """Return the ports that the group closes."""
        if "node_ports" not in group.config.written:
            return self.restricted
        return self.ranges if group.config.node_ports is NodePorts.CLOSED else ()

    def complete(self, group: CarpGroup) -> GroupConfig:
        """Return the group's configuration, with the lists of ports that the CARP daemon needs."""
        closed = self.closed_by(group)
        if not closed:
            return group.config
        exceptions = (
            exception
            for exception in self._exceptions(group.addresses)
            if any(ports.overlaps(exception.ports) for ports in closed)
        )
        return replace(
            group.config,
            node_ports=NodePorts.CLOSED,
            node_port_ranges=closed,
            service_ports=tuple(sorted(set(islice(exceptions, MAX_SERVICE_PORTS)), key=str)),
        )

    def can_close_all(self, addresses: Iterable[IPv4Address | IPv6Address]) -> bool:
        """Return whether a group has room to keep all ports of its Services open."""
        return not any(islice(self._exceptions(addresses), MAX_SERVICE_PORTS, None))

    def _exceptions(self, addresses: Iterable[IPv4Address | IPv6Address]) -> Iterator[ServicePorts]:
        own = frozenset(addresses)
        for service in self.open_ports:
            for address in sorted(service.addresses & own, key=str):
                for protocol, ports in service.ports:
                    yield ServicePorts(address, protocol, ports)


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
