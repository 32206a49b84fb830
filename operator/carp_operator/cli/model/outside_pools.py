"""Finds the Services that keep an address which has been removed from its CarpPool. No IO.

The status of a pool lists only some of them, and a deleted pool has no status. So we compare the
Services with the pools.
"""

from collections.abc import Sequence
from ipaddress import IPv4Address, IPv6Address

from carp_operator.api.pool import CarpPool
from carp_operator.api.service import Service


def outside_addresses(
    service: Service, pools: Sequence[CarpPool]
) -> list[IPv4Address | IPv6Address]:
    """Return the addresses that kubecarp serves for a Service, and that are in no pool.

    Only the first address of a family counts, because the operator removes further ones itself.
    """
    if not service.condition:
        return []
    first = {address.version: address for address in reversed(service.addresses)}
    addresses = (address for _, address in sorted(first.items()))
    return [address for address in addresses if not any(address in pool for pool in pools)]
