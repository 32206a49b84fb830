"""The subnets of the nodes, as their sidecars see them: where an address can be, and which addresses in them are taken."""

__all__ = ["Subnets"]

from collections import Counter
from collections.abc import Iterable
from ipaddress import IPv4Address, IPv4Interface, IPv6Address, IPv6Interface

from carp_operator.api.node import CarpNode
from carp_operator.api.pool import AddressRange

Address = IPv4Address | IPv6Address


class Subnets:
    """Of all nodes together."""

    def __init__(self, nodes: Iterable[CarpNode]) -> None:
        self.nodes: Counter[str] = Counter()
        """How many nodes have an interface in each; under "", how many there are."""
        self.reserved: dict[Address, str] = {}
        """Addresses that cannot be virtual ones, and what they are."""
        self._ranges: dict[str, AddressRange] = {}
        self._holding: dict[Address, str] = {}
        for node in nodes:
            self.nodes[""] += 1
            interfaces = [
                address for interface in node.interfaces for address in interface.addresses
            ]
            self.reserved |= {
                address.ip: f"an address of node {node.name}" for address in interfaces
            }
            self.reserved |= dict.fromkeys(
                node.gateways, f"the default gateway of node {node.name}"
            )
            self.nodes.update(
                {str(address.network) for address in interfaces if self._add(address)}
            )

    def _add(self, interface: IPv4Interface | IPv6Interface) -> bool:
        """Whether the address comes with a subnet in which others can be."""
        network = interface.network
        if network.num_addresses <= 2:
            return False
        first, last = network.network_address, network.broadcast_address
        self._ranges[str(network)] = AddressRange(network.version, int(first), int(last))
        if network.version == 4:
            self.reserved[last] = f"the broadcast address of {network}"
        self.reserved[first] = f"the network address of {network}"
        return True

    @property
    def ranges(self) -> list[AddressRange]:
        return list(self._ranges.values())

    def separates(self, first: Address, second: Address) -> bool:
        """Whether both addresses are in subnets of nodes, but no subnet has both."""
        if self.holding(first) == self.holding(second) or not (
            self.holding(first) and self.holding(second)
        ):
            return False
        return not any(first in subnet and second in subnet for subnet in self._ranges.values())

    def holding(self, address: Address) -> str:
        """The smallest subnet that has the address; empty if none has."""
        if address not in self._holding:
            found = [(one.size, name) for name, one in self._ranges.items() if address in one]
            self._holding[address] = min(found, default=(0, ""))[1]
        return self._holding[address]
