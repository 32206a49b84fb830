"""Encodes and decodes the 36-byte CARP header (CARP.md 1.1).

This module knows nothing about keys, clocks or states. ``auth.py`` computes the digest.
"""

import struct
from ipaddress import IPv6Address
from typing import NamedTuple

from carp_protocol.errors import BadPacket

PROTOCOL = 112
"""The IP protocol number of CARP, which VRRP uses too."""
HEADER_LENGTH = 36
BOW_OUT = 255
"""The advbase and advskew of a bow-out, the advert with which a master leaves (CARP.md 3.5)."""

_VERSION_AND_TYPE = 0x21
# The length of counter and digest in 32-bit words. No receiver checks it (CARP.md 1.1).
_AUTHLEN = 7
_LAYOUT = struct.Struct("!BBBBBBHQ20s")
_CHECKSUM_AT = 6
_DIGEST_AT = 16
_NO_DIGEST = bytes(20)


class Header(NamedTuple):
    """The variable fields of a CARP header. Decoding does not verify ``digest``."""

    vhid: int
    advskew: int
    advbase: int
    demotion: int
    counter: int
    digest: bytes = _NO_DIGEST

    @property
    def is_bow_out(self) -> bool:
        """Whether the sender announces that it is leaving."""
        return self.advbase == BOW_OUT and self.advskew == BOW_OUT

    def encode(self, trailer: bytes = b"") -> bytes:
        """Return the header followed by ``trailer``, with a checksum over both."""
        return with_digest(self.unsigned() + trailer, self.digest)

    def unsigned(self) -> bytes:
        """Return the header with zeros in place of the checksum and the digest."""
        vhid, advskew, advbase, demotion, counter, _ = self
        return _LAYOUT.pack(
            _VERSION_AND_TYPE, vhid, advskew, _AUTHLEN, demotion, advbase, 0, counter, _NO_DIGEST
        )


def with_digest(unsigned: bytes, digest: bytes) -> bytes:
    """Fill digest and checksum into a packet that begins with ``Header.unsigned()``."""
    data = unsigned[:_DIGEST_AT] + digest + unsigned[HEADER_LENGTH:]
    return data[:_CHECKSUM_AT] + checksum(data).to_bytes(2, "big") + data[_CHECKSUM_AT + 2 :]


def checksum(data: bytes) -> int:
    """Return the Internet checksum of RFC 1071. It is zero for data that has a correct checksum."""
    if len(data) % 2:
        data += b"\0"
    # 65536 is 1 modulo 65535, so the data as one large integer has the same remainder as the sum of
    # its 16-bit words.
    remainder = int.from_bytes(data, "big") % 0xFFFF
    if remainder:
        return 0xFFFF - remainder
    return 0 if any(data) else 0xFFFF


def decode_untrusted(data: bytes, *, source: str = "", destination: str = "") -> Header:
    """Decode the header at the start of an IP payload.

    Any type, authlen, demotion and trailing bytes are accepted (CARP.md 7, rule 1). The checksum
    may cover the 36 bytes, or the whole payload as in Strict mode. Over IPv6 it may also cover the
    pseudo header, as on NetBSD, which can only be checked with ``source`` and ``destination``.

    Raises BadPacket with the reason ``short``, ``version``, ``vrrp``, ``checksum`` or ``vhid``.
    """
    if len(data) < HEADER_LENGTH:
        reason = "vrrp" if looks_like_vrrp_untrusted(data) else "short"
        raise BadPacket(reason, f"{len(data)} bytes")
    version = data[0] >> 4
    if version != 2:
        raise BadPacket("vrrp" if version == 3 else "version", str(version))
    if (
        checksum(data)
        and checksum(data[:HEADER_LENGTH])
        and not _netbsd_checksum_fits(data, source, destination)
    ):
        reason = "vrrp" if looks_like_vrrp_untrusted(data) else "checksum"
        raise BadPacket(reason, data[_CHECKSUM_AT : _CHECKSUM_AT + 2].hex())
    _, vhid, advskew, _, demotion, advbase, _, counter, digest = _LAYOUT.unpack_from(data)
    if vhid == 0:
        raise BadPacket("vhid", "0")
    return Header(vhid, advskew, advbase, demotion, counter, digest)


def has_counter_0(data: bytes) -> bool:
    """Return whether the counter of a packet is 0, without decoding or verifying it."""
    return data[8:_DIGEST_AT] == bytes(8)


def signed_part(data: bytes) -> bytes:
    """Return what the digest of Strict mode covers: the packet with checksum and digest zeroed."""
    return data[:_CHECKSUM_AT] + b"\0\0" + data[8:_DIGEST_AT] + _NO_DIGEST + data[HEADER_LENGTH:]


def looks_like_vrrp_untrusted(data: bytes) -> bool:
    """Return whether the bytes have the layout of a VRRP packet (CARP.md 1.5).

    A packet of 36 bytes with a 7 in byte 3 could be either protocol, and counts as CARP.
    """
    if len(data) < 8 or data[0] not in (0x21, 0x31):
        return False
    if data[0] == 0x31:
        return True
    address_count = data[3]
    if address_count == _AUTHLEN and len(data) == HEADER_LENGTH:
        return False
    return data[4] <= 2 and len(data) in (8 + 4 * address_count, 16 + 4 * address_count)


def _netbsd_checksum_fits(data: bytes, source: str, destination: str) -> bool:
    if ":" not in source or ":" not in destination:
        return False
    pseudo = IPv6Address(source.partition("%")[0]).packed + IPv6Address(destination).packed
    pseudo += struct.pack("!II", len(data), PROTOCOL)
    return checksum(pseudo + data) == 0
