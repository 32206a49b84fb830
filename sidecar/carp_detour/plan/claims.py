"""What a node reports about itself in its reply to a call: for which addresses it wants the packets
of unknown connections.

A reply has no room for a list, so each address has one bit. The addresses of a pool follow each
other, and so have different bits. If two addresses share one, a packet visits a node in vain, and
no node counts as their master.
"""

__all__ = [
    "CLAIMS_BYTES",
    "EVERYTHING",
    "Claims",
    "bit_of",
    "decode_untrusted",
    "encode",
    "of_addresses",
    "unambiguous_bits",
]

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

_BITS = 512
_FIELD_BYTES = _BITS // 8
CLAIMS_BYTES = 2 * _FIELD_BYTES


class Claims(NamedTuple):
    """Both fields have the ``bit_of`` each address."""

    connections: int = 0
    """The node has connections of these addresses, or gets new ones."""
    master: int = 0
    """The node is their master."""


EVERYTHING = Claims(connections=(1 << _BITS) - 1)
"""Version 0.2.0 reports no claims, and may have connections of any address."""


def bit_of(address: bytes) -> int:
    return 1 << int.from_bytes(address[-2:]) % _BITS


def unambiguous_bits(addresses: Iterable[bytes]) -> int:
    """Returns the bits that belong to only one of the addresses.

    Only such a bit shows of which address a node is master.
    """
    uses = Counter(map(bit_of, addresses))
    return sum(bit for bit, count in uses.items() if count == 1)


def of_addresses(connections: Iterable[bytes], master: Iterable[bytes]) -> Claims:
    return Claims(sum(set(map(bit_of, connections))), sum(set(map(bit_of, master))))


def encode(claims: Claims) -> bytes:
    return claims.connections.to_bytes(_FIELD_BYTES) + claims.master.to_bytes(_FIELD_BYTES)


def decode_untrusted(data: bytes) -> Claims:
    """All bytes are valid claims."""
    return Claims(
        int.from_bytes(data[:_FIELD_BYTES]), int.from_bytes(data[_FIELD_BYTES:CLAIMS_BYTES])
    )
