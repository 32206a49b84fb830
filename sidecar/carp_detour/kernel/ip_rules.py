"""The pieces of which the rules for the ring, the calls and the slots are made. They have a table for each IP version. No IO."""

__all__ = [
    "ACCEPT", "AT_MOST", "DROP", "ETHER_TYPE", "FIB_DESTINATION", "FIB_IIF", "FIB_SOURCE", "GREATER", "LESS", "LOAD_ETHER_TYPE", "RESET",
    "RETURN", "SEND_COPY", "VERSIONS", "Copier", "Version", "constant", "copy_to", "forget", "has_route", "has_tcp_flags", "hashed",
    "is_confirmed", "is_invalid", "is_local", "is_new_or_invalid", "is_protocol", "jump", "remember", "store",
]  # fmt: skip

import struct
from enum import Enum, auto
from typing import NamedTuple

from carp_common.kernel import nft_encoding as nft

ACCEPT, DROP, RETURN = nft.verdict(nft.ACCEPT), nft.verdict(nft.DROP), nft.verdict(-5)
SEND_COPY = nft.expression("dup", nft.number(1, nft.REGISTER))
"""To the neighbor whose address is in the register. This lowers the TTL by one, and conntrack ignores the copy."""
RESET = nft.expression("reject", nft.number(1, 1))  # NFT_REJECT_TCP_RST
ETHER_TYPE, LOAD_ETHER_TYPE = nft.Type(10, 2), nft.meta(1)
"""All packets of a table have the same one. So a set with this key is a switch, which a timeout can turn off."""

# linux/netfilter/nf_tables.h, linux/netfilter/nf_conntrack_common.h
LESS, AT_MOST, GREATER = 2, 3, 4
_FIB_OIF, _FIB_ADDRESS_TYPE = 1, 3
FIB_SOURCE, FIB_DESTINATION, FIB_IIF = 1, 2, 8
_CT_STATE, _INVALID, _NEW = 0, 0x1, 0x8
_CT_STATUS, _CONFIRMED = 2, 0x8
_DYNSET_UPDATE, _DYNSET_DELETE = 1, 2
_TCP_FLAGS_AT = 13
_LOCAL = struct.pack("=I", 2)


class Copier(Enum):
    """Two ways to the same function of the kernel, so a copy looks the same with both."""

    DUP = auto()
    """The expression of nftables. It takes its gateway from the register, so one rule serves many."""
    TEE = auto()
    """The target of iptables, which Talos has instead. Its gateway stands in the rule."""


class Version(NamedTuple):
    """What differs between IPv4 and IPv6."""

    family: int
    address: nft.Type
    source_at: int
    ttl_at: int
    checksum_at: int
    """0 if the header has none."""
    icmp: int
    echo_request: int
    echo_reply: int
    errors: tuple[int, ...]
    """The ICMP types that concern a connection, such as the one that reports a smaller path MTU."""

    def source(self) -> bytes:
        return nft.payload(nft.NETWORK_HEADER, self.source_at, self.address.size)

    def destination(self) -> bytes:
        return nft.payload(nft.NETWORK_HEADER, self.source_at + self.address.size, self.address.size)

    def frontend(self) -> bytes:
        """Load destination . protocol . port."""
        _, protocol, port = nft.registers(self.address, nft.PROTOCOL, nft.PORT)
        return self.destination() + nft.meta(nft.META_L4PROTO, protocol) + nft.payload(nft.TRANSPORT_HEADER, 2, 2, port)

    def is_icmp(self, kind: int) -> bytes:
        return is_protocol(self.icmp) + nft.match(nft.payload(nft.TRANSPORT_HEADER, 0, 1), bytes([kind]))

    def has_ttl(self, ttl: int, comparison: int = nft.EQUAL) -> bytes:
        return nft.match(nft.payload(nft.NETWORK_HEADER, self.ttl_at, 1), bytes([ttl]), comparison)

    def set_ttl(self, ttl: int) -> bytes:
        if not self.checksum_at:
            return constant(bytes([ttl])) + store(nft.NETWORK_HEADER, self.ttl_at, 1)
        # The checksum is made of pairs of bytes, so the protocol is written again together with the TTL.
        pair = nft.masked(nft.payload(nft.NETWORK_HEADER, self.ttl_at, 2), b"\0\xff", bytes([ttl, 0]))
        return pair + store(nft.NETWORK_HEADER, self.ttl_at, 2, checksum_at=self.checksum_at)

    def store_source(self) -> bytes:
        return store(nft.NETWORK_HEADER, self.source_at, self.address.size, checksum_at=self.checksum_at, in_pseudo_header=True)


VERSIONS = {
    4: Version(nft.IPV4, nft.ADDRESS4, 12, 8, 10, 1, 8, 0, (3, 11, 12)),
    16: Version(nft.IPV6, nft.ADDRESS6, 8, 7, 0, 58, 128, 129, (1, 2, 3, 4)),
}
"""By the size of an address. The family ``inet`` cannot copy packets."""


def is_protocol(protocol: int) -> bytes:
    return nft.match(nft.meta(nft.META_L4PROTO), bytes([protocol]))


def is_new_or_invalid() -> bytes:
    return _has_bit(_CT_STATE, _INVALID | _NEW)


def is_invalid() -> bytes:
    return _has_bit(_CT_STATE, _INVALID)


def has_tcp_flags(flags: int, *, any_of_them: bool = True) -> bytes:
    """For a rule that has matched TCP."""
    masked = nft.masked(nft.payload(nft.TRANSPORT_HEADER, _TCP_FLAGS_AT, 1), bytes([flags]))
    return nft.match(masked, b"\0", nft.NOT_EQUAL if any_of_them else nft.EQUAL)


def jump(chain: str) -> bytes:
    return nft.verdict(nft.JUMP, chain)


def remember(name: str, lasts_s: float, *, value_in: int | None = None) -> bytes:
    """Add the key in the register to a dynamic set, or give it this new lifetime. A map keeps the value that the key came with first."""
    lasts = nft.attribute(6, struct.pack("!Q", round(1000 * lasts_s)))
    value = b"" if value_in is None else nft.number(5, value_in)
    return nft.expression("dynset", nft.text(1, name), nft.number(3, _DYNSET_UPDATE), nft.number(4, nft.REGISTER), value, lasts)


def forget(name: str) -> bytes:
    """Remove the key in the register from a dynamic set."""
    return nft.expression("dynset", nft.text(1, name), nft.number(3, _DYNSET_DELETE), nft.number(4, nft.REGISTER))


def is_confirmed() -> bytes:
    """A connection that is new and confirmed is known, but not answered yet."""
    return _has_bit(_CT_STATUS, _CONFIRMED)


def _has_bit(key: int, bits: int) -> bytes:
    return nft.match(nft.masked(nft.ct(key), struct.pack("=I", bits)), bytes(4), nft.NOT_EQUAL)


def has_route(flags: int, *, exists: bool = True) -> bytes:
    """To ``FIB_SOURCE`` or ``FIB_DESTINATION``. With ``FIB_IIF``, by the device at which the packet has arrived."""
    return nft.match(_fib(_FIB_OIF, flags), bytes(4), nft.NOT_EQUAL if exists else nft.EQUAL)


def is_local(flags: int = 0) -> bytes:
    """This host has the destination. With ``FIB_IIF``, the device at which the packet has arrived has it."""
    return nft.match(_fib(_FIB_ADDRESS_TYPE, FIB_DESTINATION | flags), _LOCAL)


def _fib(result: int, flags: int) -> bytes:
    return nft.expression("fib", nft.number(1, nft.REGISTER), nft.number(2, result), nft.number(3, flags))


def copy_to(gateway: bytes, copier: Copier) -> bytes:
    if copier is Copier.DUP:
        return constant(gateway) + SEND_COPY
    return nft.expression("target", nft.text(1, "TEE"), nft.number(2, 1), nft.attribute(3, gateway.ljust(40, b"\0")))


def hashed(size: int, *, modulus: int, seed: int) -> bytes:
    """Replace the first ``size`` bytes of the register with their hash."""
    registers = nft.number(1, nft.REGISTER), nft.number(2, nft.REGISTER)
    return nft.expression("hash", *registers, nft.number(3, size), nft.number(4, modulus), nft.number(5, seed))


def constant(value: bytes) -> bytes:
    return nft.expression("immediate", nft.number(1, nft.REGISTER), nft.nested(2, nft.attribute(1, value)))


def store(base: int, offset: int, size: int, *, checksum_at: int = 0, in_pseudo_header: bool = False) -> bytes:
    """Write the register into the packet, and correct the checksums."""
    place = nft.number(2, base), nft.number(3, offset), nft.number(4, size)
    checksums = nft.number(6, bool(checksum_at)), nft.number(7, checksum_at), nft.number(8, in_pseudo_header)
    return nft.expression("payload", *place, nft.number(5, nft.REGISTER), *checksums)
