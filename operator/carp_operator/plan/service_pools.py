"""Which addresses of the CarpPools there are for Services."""

__all__ = ["Address", "Pools", "address_at"]

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv6Address

from carp_operator.api.pool import AddressRange, CarpPool

from .service_records import AddressRecords

Address = IPv4Address | IPv6Address


@dataclass(slots=True)
class Pools:
    """Where addresses come from."""

    pools: Sequence[CarpPool]
    networks: Sequence[AddressRange]
    """Subnets of the nodes."""
    reserved: Mapping[Address, str]
    """Addresses that no Service gets, and what they are."""
    made: Mapping[Address, str] = field(default_factory=dict)
    """Addresses of CarpGroups that were made for Services, with the name of their pool."""
    former: Mapping[str, Sequence[Address]] = field(default_factory=dict)
    """What each Service had last, even if it was deleted since."""
    has_reports: bool = True
    """Some node has reported its interfaces."""
    _owners: dict[Address, CarpPool | None] = field(default_factory=dict)
    _usable: dict[tuple[str, int], list[AddressRange]] = field(default_factory=dict)
    of_hosts: Mapping[Address, str] = field(default_factory=dict)
    """The reserved addresses that sidecars report. Unlike those of a Node object, they are never virtual ones."""
    records: AddressRecords = field(default_factory=AddressRecords)
    host_ports: Mapping[Address, Mapping[tuple[str, int], str]] = field(default_factory=dict)
    """The hostPorts that answer at each address of a group with ``hostPorts: Open``, with a node that has each."""
    control_plane: frozenset[Address] = frozenset()
    """The reserved addresses that the control plane has or may have."""
    withdrawn: frozenset[Address] = frozenset()
    """Those that it certainly has. A Service loses such an address, and so does its group."""

    def __post_init__(self) -> None:
        self.pools = sorted(self.pools, key=lambda pool: (pool.created, pool.uid, pool.name))

    def owner(self, address: Address) -> CarpPool | None:
        """The pool that has the address; of two, the older one."""
        if address not in self._owners:
            self._owners[address] = next((pool for pool in self.pools if address in pool), None)
        return self._owners[address]

    def named(self, name: str) -> CarpPool | None:
        return next((pool for pool in self.pools if pool.name == name), None)

    def is_usable(self, address: Address) -> bool:
        pool = self.owner(address)
        return pool is not None and any(
            address in span for span in self.usable(pool, address.version)
        )

    def is_ours(self, address: Address) -> bool:
        """Whether the operator may have given it to a Service. ServiceLB of k3s, for one, writes the addresses of nodes."""
        return address in self.made or (
            self.owner(address) is not None and address not in self.reserved
        )

    def why_no_network(self, addresses: str, remedy: str) -> str:
        """The sentence for addresses that lie in no subnet of a node."""
        if not self.has_reports:
            return "no node has reported its interfaces; does the DaemonSet of kubecarp run there?"
        return f"no node has an interface in the subnet of {addresses}; {remedy}, or name the interface in spec.group.interface of the pool"

    def why_all_reserved(self, pool: CarpPool, *versions: int) -> str:
        """The sentence for a pool with usable addresses of which no Service may have any; empty for other pools."""
        ranges = [span for version in versions for span in self.usable(pool, version)]
        addresses = (
            address_at(ranges, index) for index in range(sum(span.size for span in ranges))
        )
        if not ranges or any(map(self.is_ours, addresses)):
            return ""
        first = address_at(ranges, 0)
        return f"CarpPool {pool.name} has no address for Services: {first} is {self.reserved[first]}; add addresses that nobody uses"

    def usable(self, pool: CarpPool, version: int) -> list[AddressRange]:
        """The addresses of a pool that lie in the subnet of a node and in no older pool."""
        key = pool.name, version
        if key not in self._usable:
            self._usable[key] = self._find_usable(pool, version)
        return self._usable[key]

    def _find_usable(self, pool: CarpPool, version: int) -> list[AddressRange]:
        own = [span for span in pool.ranges if span.version == version]
        for older in self.pools[: self.pools.index(pool)]:
            for taken in older.ranges:
                own = [left for span in own for left in span.without(taken)]
        if pool.group.get("interface"):
            return (
                own  # The nodes need no address in the subnet of an interface that the pool names.
            )
        overlaps = (span.overlap(network) for span in own for network in self.networks)
        return list(
            dict.fromkeys(filter(None, overlaps))
        )  # Subnets that contain each other give the same range twice.


def address_at(ranges: Sequence[AddressRange], index: int) -> Address:
    """The address with this number, counted through all ranges."""
    for one in ranges:
        if index < one.size:
            return (IPv4Address if one.version == 4 else IPv6Address)(one.first + index)
        index -= one.size
    raise IndexError(index)
