"""A CarpPool as typed values: addresses that Services of type LoadBalancer may get, and who may have them."""

__all__ = ["AddressRange", "CarpPool", "read_pool", "read_range"]

import contextlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Any, Self

from carp_protocol.routes import parse_reply_route, parse_subnet

from .errors import BadObject
from .names import SPREAD_ON
from .selector import Selector


@dataclass(frozen=True, slots=True)
class AddressRange:
    """All addresses from ``first`` to ``last``, as numbers."""

    version: int
    first: int
    last: int

    def __contains__(self, address: IPv4Address | IPv6Address) -> bool:
        return address.version == self.version and self.first <= int(address) <= self.last

    @property
    def size(self) -> int:
        return self.last - self.first + 1

    def overlap(self, other: Self) -> "AddressRange | None":
        """The addresses that both have."""
        first, last = max(self.first, other.first), min(self.last, other.last)
        return (
            AddressRange(self.version, first, last)
            if self.version == other.version and first <= last
            else None
        )

    def without(self, other: Self) -> "list[AddressRange]":
        """Up to two ranges: the addresses that ``other`` does not have."""
        if (shared := self.overlap(other)) is None:
            return [self]
        ends = (self.first, shared.first - 1), (shared.last + 1, self.last)
        return [AddressRange(self.version, first, last) for first, last in ends if first <= last]


@dataclass(frozen=True, slots=True, kw_only=True)
class CarpPool:
    """One pool, as its administrator wrote it."""

    name: str
    uid: str = ""
    generation: int = 0
    created: str = ""
    """RFC 3339: an address of two pools belongs to the older one."""
    ranges: tuple[AddressRange, ...]
    auto_assign: bool = True
    priority: int = 0
    spreads: bool = False
    """Several nodes serve each of its addresses."""
    namespaces: Selector = Selector()
    services: Selector = Selector()
    group: Mapping[str, Any] = field(default_factory=dict)
    """Fields of the CarpGroups that are made from it."""
    status: Mapping[str, Any] = field(default_factory=dict, repr=False)

    def __contains__(self, address: IPv4Address | IPv6Address) -> bool:
        return any(address in one for one in self.ranges)

    @property
    def reserved(self) -> dict[IPv4Address | IPv6Address, str]:
        """The addresses of its network that no Service gets, and what they are. Its groups report an entry that cannot be read."""
        network = self.group.get("network") or {}
        found: dict[IPv4Address | IPv6Address, str] = {}
        for text in network.get("subnets") or ():
            with contextlib.suppress(ValueError):
                if (subnet := parse_subnet(text)).num_addresses > 2:
                    found[subnet[0]] = f"the first address of {subnet}"
                    found[subnet[-1]] = f"the last address of {subnet}"
        for text in network.get("routes") or ():
            with contextlib.suppress(ValueError):
                if router := parse_reply_route(text).via:
                    found[router] = f"a router of CarpPool {self.name}"
        return found


def read_pool(body: Mapping[str, Any]) -> CarpPool:
    """The pool in an object of the API server; raises BadObject with a sentence."""
    metadata, spec = body.get("metadata") or {}, body.get("spec") or {}
    try:
        return CarpPool(
            name=metadata["name"],
            uid=metadata.get("uid", ""),
            generation=int(metadata.get("generation", 0)),
            created=metadata.get("creationTimestamp") or "",
            ranges=_without_repeats(map(read_range, spec["addresses"])),
            auto_assign=bool(spec.get("autoAssign", True)),
            priority=int(spec.get("priority", 0)),
            spreads=spec.get("spread") == SPREAD_ON,
            namespaces=Selector.from_spec(spec.get("namespaceSelector") or {}),
            services=Selector.from_spec(spec.get("serviceSelector") or {}),
            group=spec.get("group") or {},
            status=body.get("status") or {},
        )
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        raise BadObject(
            f"CarpPool {metadata.get('name', 'without a name')} cannot be read: {error}"
        ) from error


def _without_repeats(ranges: Iterable[AddressRange]) -> tuple[AddressRange, ...]:
    found: list[AddressRange] = []
    for added in ranges:
        found = [*(rest for earlier in found for rest in earlier.without(added)), added]
    return tuple(found)


def read_range(text: str) -> AddressRange:
    """``192.0.2.200-192.0.2.239`` or ``192.0.2.200-239`` with either end first, a CIDR or one address; raises ValueError."""
    first, dash, last = text.partition("-")
    if not dash:
        network = ip_network(text, strict=False)
        return AddressRange(
            network.version, int(network.network_address), int(network.broadcast_address)
        )
    if last.strip().isdigit():
        last = f"{first.rpartition('.')[0]}.{last.strip()}"
    ends = ip_address(first.strip()), ip_address(last.strip())
    if ends[0].version != ends[1].version:
        raise ValueError(f"{text!r} is no range; write it as 192.0.2.200-192.0.2.239")
    return AddressRange(ends[0].version, *sorted(map(int, ends)))
