"""Finds a free address in the CarpPools for a Service, or explains why there is none.

A Service that is deleted and created again should get the same address. So the search tries its
former address first, and then an address that is derived from its name. If only addresses of other
machines are left, the Service waits for all of them (``probes.py``).
"""

import hashlib
from collections import defaultdict
from collections.abc import Sequence
from ipaddress import ip_address

from carp_operator.api.group import format_time
from carp_operator.api.pool import AddressRange, CarpPool
from carp_operator.api.reasons import ServiceReason
from carp_operator.api.service import Service
from carp_operator.api.suffixes import PREFIX_LENGTH, read_prefixes
from carp_operator.services.allocator import AddressAllocator
from carp_operator.services.pools import Address, address_at, describe_ranges
from carp_operator.services.renumbering import successor
from carp_operator.services.requests import AddressProblem, waiting_for_prefix

_MAX_ADDRESSES_TO_SCAN = 65_536
_MAX_SMALL_POOL_SIZE = 512
"""The size up to which a pool is searched by hashing all its free addresses for each Service.

A larger pool is scanned from an offset instead.
"""


class AddressSearch:
    """Finds free addresses during one plan. It relies on no address becoming free meanwhile."""

    def __init__(self, register: AddressAllocator) -> None:
        """Create a search in which the allocator ``register`` says which addresses are taken."""
        self._allocator = register
        self._pools = register.pools
        self._full: set[tuple[str, int]] = set()
        """The pool names and IP versions for which no address is free."""
        self._free: dict[tuple[str, int], list[bytes]] = {}
        """For each small pool and IP version, the packed addresses that were last seen free."""
        self._used: dict[tuple[str, int], list[Address]] = {}
        """For each full pool and IP version, the addresses that only another machine blocks."""
        self.awaited: defaultdict[str, list[Address]] = defaultdict(list)
        """The addresses of other machines for which each Service waits, by its namespace/name."""

    def find(
        self, pools: Sequence[CarpPool], version: int, service: Service
    ) -> Address | AddressProblem:
        """Return a free address from the first of ``pools`` that has one, or else the error."""
        for pool in pools:
            if address := self._find_in(pool, version, service):
                return address
        used = [address for pool in pools for address in self._used_in(pool, version)]
        # A reassignment that finds no address is not tried again.
        if not service.reassigned:
            self.awaited[service.key] += used
        return self._explain(pools, version, used)

    def _used_in(self, pool: CarpPool, version: int) -> list[Address]:
        key = pool.name, version
        if key not in self._used:
            ranges = self._pools.usable(pool, version)
            self._used[key] = sorted(
                address
                for address in self._pools.skipped
                if any(address in span for span in ranges) and self._allocator.is_available(address)
            )
        return self._used[key]

    def _find_in(self, pool: CarpPool, version: int, service: Service) -> Address | None:
        key = pool.name, version
        if key in self._full:
            return None
        ranges = self._pools.usable(pool, version)
        if former := self._former_address(pool, ranges, service):
            return former
        size = sum(span.size for span in ranges)
        if size <= _MAX_SMALL_POOL_SIZE:
            if key not in self._free:
                addresses = (address_at(ranges, index) for index in range(size))
                self._free[key] = [
                    address.packed for address in addresses if self._allocator.is_free(address)
                ]
            return self._pick_by_hash(self._free[key], _followed_prefix(pool, version), service)
        address = self._scan(ranges, size, service)
        if address is None:
            self._full.add(key)
        return address

    def _former_address(
        self, pool: CarpPool, ranges: Sequence[AddressRange], service: Service
    ) -> Address | None:
        """Return the address that the Service had before, if it is in ``ranges`` and available."""
        allocator = self._allocator
        for former in self._pools.former.get(service.key, ()):
            address = successor(former, self._pools.pools, pool.name)
            if allocator.is_taken(address) or allocator.external_clash(address, service):
                continue
            if any(address in span for span in ranges):
                return address
        return None

    def _pick_by_hash(self, free: list[bytes], prefix: bytes, service: Service) -> Address | None:
        """Return the free address with the lowest hash of the Service's name and the address.

        This is rendezvous hashing: if the pool grows, only a new address can change the result.
        The hash leaves out ``prefix``, so that a name leads to the same suffix in every prefix.
        """
        name = service.key.encode()
        for packed in sorted(
            free, key=lambda packed: hashlib.blake2s(name + packed.removeprefix(prefix)).digest()
        ):
            if self._allocator.is_free(address := ip_address(packed)):
                return address
            free.remove(packed)
        return None

    def _scan(self, ranges: Sequence[AddressRange], size: int, service: Service) -> Address | None:
        """Search a pool that is too large to list, starting at an offset derived from the name."""
        start = int.from_bytes(hashlib.sha256(service.key.encode()).digest()[:8]) % size
        for step in range(min(size, _MAX_ADDRESSES_TO_SCAN)):
            address = address_at(ranges, (start + step) % size)
            if self._allocator.is_free(address):
                return address
        return None

    def _explain(
        self, pools: Sequence[CarpPool], version: int, used: Sequence[Address]
    ) -> AddressProblem:
        """Explain why none of these pools has a free address. Other machines have the ``used``."""
        with_family = [
            pool for pool in pools if any(span.version == version for span in pool.ranges)
        ]
        if not with_family:
            if version == 6 and (waiting := [pool for pool in pools if pool.suffix_ranges]):
                return waiting_for_prefix(waiting[0])
            return AddressProblem(
                ServiceReason.NO_POOL,
                f"{_pool_names(pools)} has no IPv{version} addresses; add some to it",
            )
        size = sum(span.size for pool in with_family for span in self._pools.usable(pool, version))
        if not size:
            return self._explain_unusable(with_family, version)
        all_reserved = [self._pools.why_all_reserved(pool, version) for pool in with_family]
        if all(all_reserved):
            return AddressProblem(ServiceReason.POOL_EXHAUSTED, all_reserved[0])
        message = (
            f"{_pool_names(with_family)} is full: none of its {size} IPv{version} addresses is "
            "free; add addresses to it, or delete a Service"
        )
        message += self._mention_reservation(with_family)
        message += self._mention_external_ips(with_family, version)
        message += self._mention_used(used)
        return AddressProblem(ServiceReason.POOL_EXHAUSTED, message)

    def _explain_unusable(self, pools: Sequence[CarpPool], version: int) -> AddressProblem:
        """Explain why these pools have no usable address of this IP version.

        An address in the subnet of a node is unusable only if an older pool has it too.
        """
        all_ranges = [span for pool in pools for span in pool.ranges]
        ranges = [span for span in all_ranges if span.version == version]
        subject = _pool_names(pools)
        if ranges != all_ranges:
            subject = f"the IPv{version} ranges of {subject}"
        if any(span.overlap(network) for span in ranges for network in self._pools.networks):
            return AddressProblem(
                ServiceReason.POOL_EXHAUSTED,
                f"every address of {subject} belongs to an older pool; add others to it",
            )
        subject += f" ({describe_ranges(ranges)})"
        return AddressProblem(
            ServiceReason.NO_NETWORK, self._pools.why_no_network(subject, "correct its addresses")
        )

    def _mention_reservation(self, pools: Sequence[CarpPool]) -> str:
        """Return a suffix for a message if an address is reserved for a Service in a backup.

        Such an address appears in the status of no Service, so a user could not tell why the pool
        is full.
        """
        for address, kept in self._allocator.kept.items():
            if address not in self._allocator.users and any(address in pool for pool in pools):
                return (
                    f". {address} is kept for Service {kept.service} of a backup until "
                    f"{format_time(kept.kept_until)}"
                )
        return ""

    def _mention_external_ips(self, pools: Sequence[CarpPool], version: int) -> str:
        """Return a suffix for a message if only the externalIPs of a Service block an address."""
        for address, service in self._allocator.blocked_by_external_ips():
            if address.version == version and any(address in pool for pool in pools):
                return f". Service {service.key} blocks {address} with its externalIPs"
        return ""

    def _mention_used(self, used: Sequence[Address]) -> str:
        """Return a suffix for a message if other machines have addresses of the pools."""
        if not used:
            return ""
        first, *others = used
        more = ", or for another one in status.usedAddresses" if others else ""
        mac = self._pools.skipped[first]
        return f". The Service waits for {first}, which is in use by {mac}{more}"


def _followed_prefix(pool: CarpPool, version: int) -> bytes:
    """Return the packed prefix that completes the pool's suffixes, or b"" if there is none."""
    if version == 6 and pool.suffix_ranges:
        for prefix in read_prefixes([pool.prefix.current]):
            return prefix.network_address.packed[: PREFIX_LENGTH // 8]
    return b""


def _pool_names(pools: Sequence[CarpPool]) -> str:
    return "CarpPool " + " and ".join(pool.name for pool in pools)
