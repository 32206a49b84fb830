"""Computes the digests that authenticate CARP packets.

Compatible mode uses HMAC-SHA1 (CARP.md 2). Strict mode uses HMAC-SHA-256 over the whole packet.
"""

import hashlib
import hmac
import struct
from collections.abc import Iterable
from ipaddress import IPv4Address, IPv6Address

PASSWORD_LENGTH = 19
"""The maximum length of a carp(4) password in bytes.

The BSDs truncate a longer password, and ucarp refuses it (CARP.md 2.1).
"""
STRICT_KEY_LENGTH = 32

_DIGEST_LENGTH = 20
_VERSION_AND_TYPE = b"\x02\x01"
_NEVER_HASHED = (IPv4Address(0), IPv4Address(0xFFFFFFFF), IPv6Address(0), IPv6Address(2**128 - 1))


class CompatibleDigest:
    """Computes the carp(4) digest for one password, VHID and set of addresses.

    There are two forms (CARP.md 2.1). FreeBSD and NetBSD include link-local addresses, and OpenBSD
    leaves them out. ``verify`` accepts both.
    """

    def __init__(
        self,
        password: bytes,
        vhid: int,
        addresses: Iterable[IPv4Address | IPv6Address],
        *,
        signs_link_local: bool = True,
    ) -> None:
        # The BSDs hash each address once, in ascending order and without a scope such as %eth0.
        without_scope = {
            IPv6Address(int(a)) if isinstance(a, IPv6Address) else a for a in addresses
        }
        # Their sorting loop finds only addresses strictly between all zeros and all ones, so those
        # two addresses are never hashed.
        hashed = without_scope - set(_NEVER_HASHED)
        ipv4 = sorted(address for address in hashed if isinstance(address, IPv4Address))
        ipv6 = sorted(address for address in hashed if isinstance(address, IPv6Address))
        prefix = _VERSION_AND_TYPE + bytes([vhid]) + b"".join(address.packed for address in ipv4)
        with_link_local = prefix + b"".join(address.packed for address in ipv6)
        without_link_local = prefix + b"".join(
            address.packed for address in ipv6 if not address.is_link_local
        )
        # ``sign`` uses the first form. Most groups have no link-local address, so both are equal
        # and only one is kept.
        forms = [with_link_local, without_link_local]
        if not signs_link_local:
            forms.reverse()
        key = password[:PASSWORD_LENGTH]
        self._contexts = [hmac.new(key, form, hashlib.sha1) for form in dict.fromkeys(forms)]

    def sign(self, counter: int) -> bytes:
        """Return the 20-byte digest of an advert with this counter."""
        return self._digest(self._contexts[0], counter)

    def verify(self, counter: int, digest: bytes) -> bool:
        """Return whether the digest is correct in either form."""
        return any(
            hmac.compare_digest(self._digest(context, counter), digest)
            for context in self._contexts
        )

    @staticmethod
    def _digest(context: "hmac.HMAC", counter: int) -> bytes:
        context = context.copy()
        context.update(struct.pack("!Q", counter))
        return context.digest()


class StrictDigest:
    """Computes HMAC-SHA-256 (RFC 2104), truncated to the 160 bits that fit into the header."""

    def __init__(self, key: bytes) -> None:
        self._context = hmac.new(key, digestmod=hashlib.sha256)

    def sign(self, message: bytes) -> bytes:
        """Return the 20-byte digest of the message."""
        context = self._context.copy()
        context.update(message)
        return context.digest()[:_DIGEST_LENGTH]

    def verify(self, message: bytes, digest: bytes) -> bool:
        """Return whether the digest is correct, comparing in constant time."""
        return hmac.compare_digest(self.sign(message), digest)
