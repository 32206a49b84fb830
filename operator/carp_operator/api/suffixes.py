"""IPv6 addresses that are written without their prefix, such as ``::1000``.

Such a *suffix* is the lower 64 bits of an address. ``groups/prefixes.py`` chooses the upper ones.
"""

import contextlib
from collections.abc import Iterable
from ipaddress import IPv4Address, IPv6Address, IPv6Network

PREFIX_LENGTH = 64
SUFFIXES = 1 << 64
"""How many addresses a prefix has."""

Address = IPv4Address | IPv6Address


def is_suffix(address: Address) -> bool:
    """Return whether the address lacks its prefix. ``::``, ``::1`` and IPv4 addresses do not."""
    return (
        isinstance(address, IPv6Address) and 1 < int(address) < SUFFIXES and not address.ipv4_mapped
    )


def suffix_of(address: Address) -> IPv6Address:
    return IPv6Address(int(address) % SUFFIXES)


def with_prefix(address: Address, prefix: IPv6Network) -> IPv6Address:
    """Return the address that has the same suffix in another prefix."""
    return prefix[int(address) % SUFFIXES]


def read_prefixes(texts: Iterable[str]) -> list[IPv6Network]:
    """Parse prefixes, and skip any other text, because a person may have edited a status."""
    prefixes = []
    for text in texts:
        with contextlib.suppress(ValueError):
            prefixes.append(IPv6Network(text))
    return [prefix for prefix in prefixes if prefix.prefixlen == PREFIX_LENGTH]
