"""Finds a free address in the pools for a Service, or the reason why there is none.

A Service that is deleted and made again should get the same address. So its former one comes first, and then one that its name decides.
"""

__all__ = ["AddressSearch"]

import hashlib
from collections.abc import Sequence
from ipaddress import ip_address

from carp_operator.api.group import format_time
from carp_operator.api.pool import AddressRange, CarpPool
from carp_operator.api.reasons import ServiceReason
from carp_operator.api.service import Service

from .service_allocator import AddressAllocator
from .service_pools import Address, address_at
from .service_requests import AddressProblem

_LONGEST_SEARCH = 65_536
"""Addresses that are looked at to find a free one."""
_LARGEST_DRAW = 512
"""Up to this size, all addresses of a pool are compared for each new Service."""


class AddressSearch:
    """For one plan, in which no address becomes free again."""

    def __init__(self, register: AddressAllocator) -> None:
        self._register = register
        self._pools = register.pools
        self._full: set[tuple[str, int]] = set()
        """Pools without a free address, and the IP version."""
        self._free: dict[tuple[str, int], list[bytes]] = {}
        """The same keys: the addresses of small pools that were free at the last look."""

    def find(
        self, pools: Sequence[CarpPool], version: int, service: Service
    ) -> Address | AddressProblem:
        """In the first of these pools that has one."""
        for pool in pools:
            if found := self._find_in(pool, version, service):
                return found
        return self._explain(pools, version)

    def _find_in(self, pool: CarpPool, version: int, service: Service) -> Address | None:
        key = pool.name, version
        if key in self._full:
            return None
        ranges = self._pools.usable(pool, version)
        if former := self._former(ranges, service):
            return former
        size = sum(one.size for one in ranges)
        if size <= _LARGEST_DRAW:
            if key not in self._free:
                addresses = (address_at(ranges, index) for index in range(size))
                self._free[key] = [
                    address.packed for address in addresses if self._register.is_free(address)
                ]
            return self._draw(self._free[key], service)
        found = self._walk(ranges, size, service)
        if found is None:
            self._full.add(key)
        return found

    def _former(self, ranges: Sequence[AddressRange], service: Service) -> Address | None:
        for address in self._pools.former.get(service.key, ()):
            is_available = not self._register.is_taken(
                address
            ) and not self._register.external_clash(address, service)
            if is_available and any(address in span for span in ranges):
                return address
        return None

    def _draw(self, free: list[bytes], service: Service) -> Address | None:
        """The free address with the lowest hash of name and address. If the pool grows, only a new address can beat it."""
        name = service.key.encode()
        for packed in sorted(free, key=lambda packed: hashlib.blake2s(name + packed).digest()):
            if self._register.is_free(address := ip_address(packed)):
                return address
            free.remove(packed)
        return None

    def _walk(self, ranges: Sequence[AddressRange], size: int, service: Service) -> Address | None:
        """A pool that is too large to list is searched from a place that the name decides."""
        start = int.from_bytes(hashlib.sha256(service.key.encode()).digest()[:8]) % size
        for step in range(min(size, _LONGEST_SEARCH)):
            address = address_at(ranges, (start + step) % size)
            if self._register.is_free(address):
                return address
        return None

    def _explain(self, pools: Sequence[CarpPool], version: int) -> AddressProblem:
        """Why none of these pools has an address."""
        fitting = [pool for pool in pools if any(one.version == version for one in pool.ranges)]
        if not fitting:
            return AddressProblem(
                ServiceReason.NO_POOL,
                f"{_named(pools)} has no IPv{version} addresses; add some to it",
            )
        size = sum(one.size for pool in fitting for one in self._pools.usable(pool, version))
        if not size:
            return self._explain_unusable(fitting)
        all_reserved = [self._pools.why_all_reserved(pool, version) for pool in fitting]
        if all(all_reserved):
            return AddressProblem(ServiceReason.POOL_EXHAUSTED, all_reserved[0])
        sentence = f"{_named(fitting)} is full: none of its {size} IPv{version} addresses is free; add addresses to it, or delete a Service"
        return AddressProblem(ServiceReason.POOL_EXHAUSTED, sentence + self._first_kept(fitting))

    def _explain_unusable(self, pools: Sequence[CarpPool]) -> AddressProblem:
        """An address in the subnet of a node is unusable only if an older pool has it."""
        ranges = [span for pool in pools for span in pool.ranges]
        if any(span.overlap(network) for span in ranges for network in self._pools.networks):
            return AddressProblem(
                ServiceReason.POOL_EXHAUSTED,
                f"every address of {_named(pools)} belongs to an older pool; add others to it",
            )
        return AddressProblem(
            ServiceReason.NO_NETWORK,
            self._pools.why_no_network(_named(pools), "correct its addresses"),
        )

    def _first_kept(self, pools: Sequence[CarpPool]) -> str:
        """No Service shows such an address, so the pool does not look full to a user."""
        for address, kept in self._register.kept.items():
            if address not in self._register.users and any(address in pool for pool in pools):
                return f". {address} is kept for Service {kept.service} of a backup until {format_time(kept.kept_until)}"
        return ""


def _named(pools: Sequence[CarpPool]) -> str:
    return "CarpPool " + " and ".join(pool.name for pool in pools)
