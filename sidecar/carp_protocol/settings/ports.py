"""Parses the port ranges in the configuration of a CARP group.

With ``node_ports = "Closed"``, the NodePorts of Kubernetes are blocked at the virtual IPs. A
``PortRange`` says which ports are blocked, and ``ServicePorts`` are the exceptions.
"""

import re
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import NamedTuple

PROTOCOL_NUMBERS = {"TCP": 6, "UDP": 17, "SCTP": 132}
"""The IP protocols that a Kubernetes Service can have."""


class PortRange(NamedTuple):
    """The ports from ``first`` to ``last``, including both."""

    first: int
    last: int

    def includes(self, port: int) -> bool:
        return self.first <= port <= self.last

    def overlaps(self, other: "PortRange") -> bool:
        return self.first <= other.last and other.first <= self.last

    def __str__(self) -> str:
        return f"{self.first}-{self.last}"


DEFAULT_NODE_PORTS = PortRange(30000, 32767)
"""The default of the API server's ``--service-node-port-range``."""


class ServicePorts(NamedTuple):
    """Ports on which a Service listens at one virtual IP."""

    address: IPv4Address | IPv6Address
    protocol: str
    ports: PortRange

    def __str__(self) -> str:
        return f"{self.address} {self.protocol} {self.ports}"


def parse_port_range(text: str) -> PortRange:
    """Parse ``30000-32767`` or ``8080``. Raises ValueError with a message for the user."""
    if match := re.fullmatch(r"([0-9]{1,5})(?:-([0-9]{1,5}))?", text):
        ports = PortRange(int(match[1]), int(match[2] or match[1]))
        if 1 <= ports.first <= ports.last <= 65535:
            return ports
    raise ValueError(f"{text!r} is not a range of ports; write it as 30000-32767")


def parse_service_ports(text: str) -> ServicePorts:
    """Parse ``192.0.2.10 TCP 32400``. Raises ValueError with a message for the user."""
    try:
        address, protocol, ports = text.split()
        if protocol in PROTOCOL_NUMBERS:
            return ServicePorts(ip_address(address), protocol, parse_port_range(ports))
    except ValueError:
        pass
    raise ValueError(f"{text!r} names no ports at an address; write it as 192.0.2.10 TCP 32400")
