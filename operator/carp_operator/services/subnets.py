"""Collects the subnets of all nodes from their reports.

The subnets tell where the address of a Service can be served, and which addresses are in use.
"""

from collections import Counter
from collections.abc import Iterable
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network

from carp_operator.api.node import CarpNode
from carp_operator.api.pool import AddressRange

Address = IPv4Address | IPv6Address


class Subnets:
    """The subnets of all nodes, and the addresses in them that cannot be virtual IPs."""

    def __init__(self, nodes: Iterable[CarpNode]) -> None:
        self.nodes: Counter[str] = Counter()
        """The number of nodes in each subnet. The key "" has the total number of nodes."""
        self.reserved: dict[Address, str] = {}
        """The addresses that cannot be virtual IPs, each with a description for messages."""
        self._ranges: dict[str, AddressRange] = {}
        self._subnet_by_address: dict[Address, str] = {}
        for node in nodes:
            self.nodes[""] += 1
            addresses = [
                address for interface in node.interfaces for address in interface.addresses
            ]
            self.reserved |= {
                address.ip: f"an address of node {node.name}" for address in addresses
            }
            self.reserved |= dict.fromkeys(
                node.gateways, f"the default gateway of node {node.name}"
            )
            networks = [address.network for address in addresses]
            # A point-to-point or host network has no room for a virtual IP.
            usable = [network for network in networks if network.num_addresses > 2]
            for network in usable:
                self._add(network)
            self.nodes.update(set(map(str, usable)))

    def _add(self, network: IPv4Network | IPv6Network) -> None:
        first = network.network_address
        last = network.broadcast_address
        self._ranges[str(network)] = AddressRange(network.version, int(first), int(last))
        if network.version == 4:
            self.reserved[last] = f"the broadcast address of {network}"
        self.reserved[first] = f"the network address of {network}"

    @property
    def ranges(self) -> list[AddressRange]:
        """The subnets as ranges of addresses."""
        return list(self._ranges.values())

    def separates(self, first: Address, second: Address) -> bool:
        """Return whether both addresses are in subnets of nodes, but no subnet contains both."""
        first_subnet = self.holding(first)
        second_subnet = self.holding(second)
        if not first_subnet or not second_subnet or first_subnet == second_subnet:
            return False
        return not any(first in subnet and second in subnet for subnet in self._ranges.values())

    def holding(self, address: Address) -> str:
        """Return the smallest subnet that contains the address, or "" if none does."""
        if address not in self._subnet_by_address:
            matches = [
                (subnet.size, name) for name, subnet in self._ranges.items() if address in subnet
            ]
            self._subnet_by_address[address] = min(matches, default=(0, ""))[1]
        return self._subnet_by_address[address]
