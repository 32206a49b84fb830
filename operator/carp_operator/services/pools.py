"""Describes which addresses of the CarpPools are available to LoadBalancer Services."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv6Address, summarize_address_range

from carp_operator.api.pool import AddressRange, CarpPool
from carp_operator.services.records import AddressRecords

Address = IPv4Address | IPv6Address

UNKNOWN_POOL = "services"
"""The pool name for an address whose pool and group were both deleted while no operator ran."""
_MAX_NAMED_RANGES = 4


@dataclass(slots=True)
class Pools:
    """All CarpPools, and the other facts that the operator needs to assign their addresses."""

    pools: Sequence[CarpPool]
    networks: Sequence[AddressRange]
    """The subnets of the nodes."""
    reserved: Mapping[Address, str]
    """The addresses that no Service may get, each with a description for messages."""
    made: Mapping[Address, str] = field(default_factory=dict)
    """The addresses of the CarpGroups generated for Services, each with the name of its pool."""
    former: Mapping[str, Sequence[Address]] = field(default_factory=dict)
    """The last addresses of each Service by namespace/name, even if it has been deleted since."""
    has_reports: bool = True
    """True if at least one node has reported its interfaces."""
    _owners: dict[Address, CarpPool | None] = field(default_factory=dict)
    _usable: dict[tuple[str, int], list[AddressRange]] = field(default_factory=dict)
    of_hosts: Mapping[Address, str] = field(default_factory=dict)
    """The reserved addresses that nodes report for their interfaces and gateways. Unlike the
    addresses in a Node object, these never include virtual IPs."""
    records: AddressRecords = field(default_factory=AddressRecords)
    host_ports: Mapping[Address, Mapping[tuple[str, int], str]] = field(default_factory=dict)
    """For each address of a group with ``hostPorts: Open``, the hostPorts that answer there. Each
    pair of protocol and port maps to one node where a pod uses that hostPort."""
    control_plane: frozenset[Address] = frozenset()
    """The reserved addresses that belong, or may belong, to the control plane."""
    withdrawn: frozenset[Address] = frozenset()
    """The addresses that certainly belong to the control plane. Such an address is taken away from
    its Service and from the Service's CarpGroup."""
    for_api: Mapping[Address, str] = field(default_factory=dict)
    """The addresses of the control plane that only one Service may get, with its namespace/name."""
    pod_subnets: Collection[str] = ()
    """The ``podCIDRs`` of the nodes. Messages omit them, because clients are not there."""
    skipped: Mapping[Address, str] = field(default_factory=dict)
    """The addresses at which another machine has answered, each with its MAC (``probes.py``)."""

    def __post_init__(self) -> None:
        self.pools = sorted(self.pools, key=lambda pool: (pool.created, pool.uid, pool.name))

    def owner(self, address: Address) -> CarpPool | None:
        """Return the pool that contains the address. If two pools do, the older one owns it."""
        if address not in self._owners:
            self._owners[address] = next((pool for pool in self.pools if address in pool), None)
        return self._owners[address]

    def name_of(self, address: Address) -> str:
        """Return the name of the pool that has or had the address, or "" if that is not known."""
        if owner := self.owner(address):
            return owner.name
        former = self.made.get(address, UNKNOWN_POOL)
        return former if former != UNKNOWN_POOL or self.named(former) else ""

    def named(self, name: str) -> CarpPool | None:
        """Return the pool with this name, if there is one."""
        return next((pool for pool in self.pools if pool.name == name), None)

    def is_usable(self, address: Address) -> bool:
        """Return whether the address is in a pool and on a network where nodes can serve it."""
        pool = self.owner(address)
        return pool is not None and any(
            address in span for span in self.usable(pool, address.version)
        )

    def is_ours(self, address: Address) -> bool:
        """Return whether the operator may have given this address to a Service.

        Other programs write addresses too. For example, ServiceLB of k3s writes the addresses of
        nodes into a Service's status.
        """
        return address in self.made or (
            self.owner(address) is not None and address not in self.reserved
        )

    def why_no_network(self, addresses: str, remedy: str) -> str:
        """Build the error message for addresses that are not in the subnet of any node."""
        if not self.has_reports:
            return "no node has reported its interfaces; does the DaemonSet of kubecarp run there?"
        subnets = [one for one in self.networks if describe_ranges([one]) not in self.pod_subnets]
        return (
            f"no node has an interface in the subnet of {addresses}, but only in "
            f"{describe_ranges(subnets) or 'none'}; {remedy}, or name the interface in "
            "spec.group.interface of the pool"
        )

    def why_all_reserved(self, pool: CarpPool, *versions: int) -> str:
        """Return an error message if all usable addresses of the pool are reserved, or else ""."""
        ranges = [span for version in versions for span in self.usable(pool, version)]
        addresses = (
            address_at(ranges, index) for index in range(sum(span.size for span in ranges))
        )
        if not ranges or any(map(self.is_ours, addresses)):
            return ""
        first = address_at(ranges, 0)
        return (
            f"CarpPool {pool.name} has no address for Services: {first} is "
            f"{self.reserved[first]}; add addresses that nobody uses"
        )

    def usable(self, pool: CarpPool, version: int) -> list[AddressRange]:
        """Return the addresses of a pool that are in the subnet of a node and in no older pool."""
        key = pool.name, version
        if key not in self._usable:
            self._usable[key] = self._find_usable(pool, version)
        return self._usable[key]

    def _find_usable(self, pool: CarpPool, version: int) -> list[AddressRange]:
        ranges = [span for span in pool.ranges if span.version == version]
        for older in self.pools[: self.pools.index(pool)]:
            for taken in older.ranges:
                ranges = [rest for span in ranges for rest in span.without(taken)]
        if pool.group.get("interface"):
            # If the pool specifies an interface, the nodes need no address in the pool's subnet.
            return ranges
        overlaps = (span.overlap(network) for span in ranges for network in self.networks)
        # Nested subnets give the same range twice.
        return list(dict.fromkeys(filter(None, overlaps)))


def describe_ranges(ranges: Sequence[AddressRange]) -> str:
    """Format the first few ranges for a message. A range that is a subnet is shown as one."""
    texts = []
    for span in sorted(ranges, key=lambda span: (span.version, span.first, span.last)):
        first = address_at([span], 0)
        last = address_at([span], span.size - 1)
        subnets = list(summarize_address_range(first, last))
        texts.append(str(subnets[0]) if len(subnets) == 1 else f"{first}-{last}")
    return ", ".join(texts[:_MAX_NAMED_RANGES]) + (", ..." if texts[_MAX_NAMED_RANGES:] else "")


def address_at(ranges: Sequence[AddressRange], index: int) -> Address:
    """Return the address at ``index``, counting through all ranges as if they were one list."""
    for span in ranges:
        if index < span.size:
            return (IPv4Address if span.version == 4 else IPv6Address)(span.first + index)
        index -= span.size
    raise IndexError(index)
