"""Parses CarpPool objects into typed values.

A pool lists the addresses that LoadBalancer Services may get, and says which Services may use them.
"""

import contextlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Any, Self

from carp_common.documents.schema import read, salvage
from carp_common.objects import k8s
from carp_common.objects.group import GroupSpec
from carp_common.objects.pool import PoolSpec, PoolStatus
from carp_common.objects.prefix import NO_PREFIX, PrefixStatus
from carp_operator.api.errors import parsing
from carp_operator.api.group import read_addresses
from carp_operator.api.names import SPREAD_ON, SPREAD_TCP
from carp_operator.api.selector import Selector
from carp_operator.api.suffixes import SUFFIXES, read_prefixes
from carp_protocol.settings.routes import parse_reply_route, parse_subnet


@dataclass(frozen=True, slots=True)
class AddressRange:
    """The IP addresses from ``first`` to ``last``, both included, as integers."""

    version: int
    """The IP version, 4 or 6."""
    first: int
    last: int

    def __contains__(self, address: IPv4Address | IPv6Address) -> bool:
        return address.version == self.version and self.first <= int(address) <= self.last

    @property
    def size(self) -> int:
        """The number of addresses."""
        return self.last - self.first + 1

    @property
    def lacks_prefix(self) -> bool:
        """Whether this is a range of IPv6 suffixes, such as ``::1000-::10ff``."""
        return self.version == 6 and self.last < SUFFIXES

    def overlap(self, other: Self) -> "AddressRange | None":
        """Return the addresses that are in both ranges, or None if there are none."""
        first = max(self.first, other.first)
        last = min(self.last, other.last)
        if self.version != other.version or first > last:
            return None
        return AddressRange(self.version, first, last)

    def without(self, other: Self) -> "list[AddressRange]":
        """Return the addresses that are not in ``other``, as up to two ranges."""
        if (shared := self.overlap(other)) is None:
            return [self]
        ends = [(self.first, shared.first - 1), (shared.last + 1, self.last)]
        return [AddressRange(self.version, first, last) for first, last in ends if first <= last]


@dataclass(frozen=True, slots=True, kw_only=True)
class CarpPool:
    """A parsed CarpPool object."""

    name: str
    uid: str = ""
    generation: int = 0
    created: str = ""
    """The creation time in RFC 3339 format. An address in two pools belongs to the older one."""
    ranges: tuple[AddressRange, ...]
    """The addresses, in which ``prefix`` completes the ``suffix_ranges``."""
    written_ranges: tuple[AddressRange, ...] = ()
    """The ranges as the spec has them."""
    prefix: PrefixStatus = NO_PREFIX
    reversed_ranges: tuple[str, ...] = ()
    """The entries of ``addresses`` that end before they begin, which is often a mistyped digit."""
    auto_assign: bool = True
    shares_across_namespaces: bool = False
    priority: int = 0
    spreads: bool = False
    """True if several nodes should serve each address at once."""
    spreads_tcp: bool = False
    """True if several nodes should serve each address, for TCP without session affinity only."""
    namespaces: Selector = Selector()
    services: Selector = Selector()
    group: Mapping[str, Any] = field(default_factory=dict)
    """The fields to copy into the CarpGroups that are generated for this pool."""
    status: PoolStatus = field(default_factory=PoolStatus, repr=False)
    stored_status: Mapping[str, Any] = field(default_factory=dict, repr=False)
    """The same as JSON, for comparison with the desired status."""

    def __contains__(self, address: IPv4Address | IPv6Address) -> bool:
        return any(address in span for span in self.ranges)

    @property
    def suffix_ranges(self) -> list[AddressRange]:
        """The IPv6 ranges that are written without their prefix."""
        return [span for span in self.written_ranges if span.lacks_prefix]

    def with_prefix(self, prefix: PrefixStatus) -> Self:
        """Return this pool with its suffixes in the current prefix, or without them if none is."""
        whole = [span for span in self.written_ranges if not span.lacks_prefix]
        completed = [
            AddressRange(6, int(current[span.first]), int(current[span.last]))
            for current in read_prefixes([prefix.current])
            for span in self.suffix_ranges
        ]
        return replace(self, ranges=_without_overlaps([*whole, *completed]), prefix=prefix)

    @property
    def has_selector(self) -> bool:
        """Whether the pool is only for some namespaces or Services."""
        return self.namespaces != Selector() or self.services != Selector()

    @property
    def group_spec(self) -> GroupSpec:
        """``group`` as a document. The generated CarpGroups report its malformed fields."""
        return salvage(GroupSpec, self.group)

    @property
    def preferred_nodes(self) -> tuple[Selector, ...]:
        return tuple(map(Selector.from_spec, self.group_spec.preferred_nodes))

    @property
    def used_addresses(self) -> dict[IPv4Address | IPv6Address, str]:
        """The addresses in the status at which another machine has answered, with its MAC."""
        return {
            address: entry.mac
            for entry in self.status.used_addresses
            for address in read_addresses([entry.address])
        }

    @property
    def reserved(self) -> dict[IPv4Address | IPv6Address, str]:
        """The addresses of the pool's network that no Service may get, each with a description.

        Invalid subnets and routes are skipped here, because the CarpGroups that are generated for
        the pool report those errors.
        """
        network = self.group_spec.network
        reserved: dict[IPv4Address | IPv6Address, str] = {}
        for text in network.subnets:
            with contextlib.suppress(ValueError):
                if (subnet := parse_subnet(text)).num_addresses > 2:
                    reserved[subnet[0]] = f"the first address of {subnet}"
                    reserved[subnet[-1]] = f"the last address of {subnet}"
        for text in network.routes:
            with contextlib.suppress(ValueError):
                if router := parse_reply_route(text).via:
                    reserved[router] = f"a router of CarpPool {self.name}"
        return reserved


def read_pool(body: Mapping[str, Any]) -> CarpPool:
    """Parse a CarpPool object. Raise BadObject if it is invalid."""
    with parsing(f"CarpPool {k8s.metadata_of(body).name or 'without a name'}"):
        stored = k8s.read_object(k8s.CustomObject, body)
        spec = read(PoolSpec, stored.spec)
        ranges = _without_overlaps(map(read_range, spec.addresses))
        pool = CarpPool(
            name=stored.metadata.name,
            uid=stored.metadata.uid,
            generation=stored.metadata.generation,
            created=stored.metadata.creation_timestamp,
            ranges=ranges,
            written_ranges=ranges,
            reversed_ranges=tuple(filter(_is_reversed, spec.addresses)),
            auto_assign=spec.auto_assign,
            shares_across_namespaces=spec.share_across_namespaces,
            priority=spec.priority,
            spreads=spec.spread == SPREAD_ON,
            spreads_tcp=spec.spread == SPREAD_TCP,
            namespaces=Selector.from_spec(spec.namespace_selector),
            services=Selector.from_spec(spec.service_selector),
            group=spec.group,
            status=salvage(PoolStatus, stored.status),
            stored_status=stored.status,
        )
        return pool.with_prefix(pool.status.prefix) if pool.suffix_ranges else pool


def _without_overlaps(ranges: Iterable[AddressRange]) -> tuple[AddressRange, ...]:
    disjoint: list[AddressRange] = []
    for added in ranges:
        disjoint = [*(rest for earlier in disjoint for rest in earlier.without(added)), added]
    return tuple(disjoint)


def read_range(text: str) -> AddressRange:
    """Parse a range, a CIDR or a single address. Raise ValueError for anything else.

    A range is written as ``192.0.2.200-192.0.2.239`` or ``192.0.2.200-239``, with either end first.
    """
    if "-" not in text:
        network = ip_network(text, strict=False)
        return AddressRange(
            network.version, int(network.network_address), int(network.broadcast_address)
        )
    first, last = _ends_of(text)
    return AddressRange(first.version, *sorted(map(int, (first, last))))


def _is_reversed(text: str) -> bool:
    if "-" not in text:
        return False
    first, last = _ends_of(text)
    return int(last) < int(first)


def _ends_of(text: str) -> tuple[IPv4Address | IPv6Address, IPv4Address | IPv6Address]:
    first, _, last = text.partition("-")
    if last.strip().isdigit():
        last = f"{first.rpartition('.')[0]}.{last.strip()}"
    ends = ip_address(first.strip()), ip_address(last.strip())
    if ends[0].version != ends[1].version:
        raise ValueError(f"{text!r} is not a range; write it as 192.0.2.200-192.0.2.239")
    return ends
