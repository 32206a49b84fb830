"""The names and expressions that the rules in the tables of the fence share."""

import struct
from collections.abc import Iterator

from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_sidecar.kernel.fenced_group import FencedGroup

COUNT_AND_DROP = ip.COUNT + ip.DROP
ARP_SENDER_AT = 14
ARP_TARGET_AT = 24
SOLICITATION = 135
"""The ICMPv6 type of a neighbor solicitation (RFC 4861, 4.3)."""
NEIGHBOR_TARGET_AT = 8
_NAME_BYTES = 16


def has_name(key: int, name: str) -> bytes:
    """Match the name of the input or the output device, which ``key`` selects.

    The name must not be the user's, because ``nft list`` does not escape a quote in it.
    """
    return nft.match(nft.meta(key), name.encode().ljust(_NAME_BYTES, b"\0"))


def groups_map(version: ip.Version) -> str:
    """Return the name of the verdict map from each address to the chain of its group."""
    return f"groups{version.number}"


def to_group_chain(version: ip.Version) -> bytes:
    """Go to the chain of the group that has the address in the register."""
    return nft.lookup(groups_map(version), into=nft.VERDICT_REGISTER)


def map_to_chains(
    table: nft.Table, name: str, version: ip.Version, chains: dict[FencedGroup, str]
) -> Iterator[bytes]:
    """Yield a verdict map from each address of these groups to the group's chain."""
    elements = [
        nft.element(address, chain=chain)
        for group, chain in chains.items()
        for address in version.select(group.addresses)
    ]
    yield table.set(name, version.address, nft.VERDICT)
    yield from table.elements(name, elements)


def encode_mark(number: int) -> bytes:
    """Return a firewall mark as it appears in rules and sets."""
    return struct.pack("=I", number)


def load_constant(number: int) -> bytes:
    """Load a number into the register, in a way that the ``nft`` command can print and parse.

    It appears as ``meta mark & NUMBER | NUMBER``.
    """
    return nft.masked(nft.meta(nft.META_MARK), bytes(4), encode_mark(number))
