"""Finds the servers among the UDP sockets in /proc/net/udp. This module does no IO.

UDP has no listen(), and the kernel does not show whether a program chose its port. A client that
sends without connect(), as HAProxy does for its log, looks exactly like a server. So we go by the
port: a socket is a server if its port is outside the ephemeral range, from which the kernel assigns
ports to clients.
"""

import re
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import NamedTuple, Self

_WELL_KNOWN_PORTS = frozenset({1194, 1701, 1812, 1813, 3478, 4500, 5060, 8443})
"""The server ports of OpenVPN, L2TP, RADIUS, STUN, IPsec, SIP and QUIC.

We treat sockets on these ports as servers even within the ephemeral range, because many hosts widen
that range down to 1024 without reserving the ports of their servers.
"""


@dataclass(frozen=True)
class ClientPorts:
    """The ephemeral ports, which the kernel assigns to clients. The default is that of Linux."""

    ports: range = range(32768, 61000)
    reserved: tuple[range, ...] = ()

    @classmethod
    def parse(cls, port_range: str, reserved_ports: str) -> Self:
        """Parse the sysctls ``ip_local_port_range`` and ``ip_local_reserved_ports``."""
        if not port_range:
            return cls()
        first, last = map(int, port_range.split())
        entries = re.findall(r"(\d+)(?:-(\d+))?", reserved_ports)
        reserved = tuple(range(int(low), int(high or low) + 1) for low, high in entries)
        return cls(range(first, last + 1), reserved)

    def __contains__(self, port: int) -> bool:
        return port in self.ports and not any(port in ports for ports in self.reserved)


class UdpServer(NamedTuple):
    """A socket that waits for requests."""

    address: IPv4Address | IPv6Address
    port: int


def udp_servers(table: str, client_ports: ClientPorts) -> Iterator[UdpServer]:
    """Yield the servers in the text of /proc/net/udp or udp6. Its last line may be incomplete."""
    for line in table.split("\n")[1:-1]:
        _, local, remote, *_ = line.split()
        address, _, digits = local.partition(":")
        port = int(digits, 16)
        is_connected = not remote.endswith(":0000")
        if not is_connected and (port not in client_ports or port in _WELL_KNOWN_PORTS):
            yield UdpServer(_parse_address(address), port)


def _parse_address(digits: str) -> IPv4Address | IPv6Address:
    """Parse an address, which the kernel prints as 32-bit words in the host's byte order."""
    words = struct.iter_unpack("!I", bytes.fromhex(digits))
    address = ip_address(b"".join(struct.pack("=I", word) for (word,) in words))
    if isinstance(address, IPv6Address) and address.ipv4_mapped:
        return address.ipv4_mapped
    return address
