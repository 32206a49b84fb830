"""Recognizes *polls*, the packets with which a Strict master finds its backups for the status.

A poll has the same type as the request that precedes a handover. In place of the time as master
it has a marker, which each answer repeats. A receiver can therefore keep polls and their answers
away from its election without decoding them.
"""

import hashlib
from collections.abc import Iterable
from ipaddress import IPv4Address, IPv6Address

from carp_protocol.packets.header import HEADER_LENGTH
from carp_protocol.packets.messages import Kind

POLL_MARKER = 2**32 - 1
"""The value of the field "time as master" that marks a poll. No handover request has it."""
_MARKER_BYTES = POLL_MARKER.to_bytes(4)
_MASTER_FOR = slice(HEADER_LENGTH + 20, HEADER_LENGTH + 24)
_KIND = HEADER_LENGTH + 1
_KINDS = (Kind.PREPARE.value, Kind.PREPARING.value)
_FINGERPRINT_LENGTH = 8


def is_poll_untrusted(data: bytes) -> bool:
    """Return whether a packet claims to be a poll or an answer to one. This never raises."""
    return data[_MASTER_FOR] == _MARKER_BYTES and data[_KIND] in _KINDS


def fingerprint_of(addresses: Iterable[IPv4Address | IPv6Address]) -> bytes:
    """Return a short hash by which two members compare their virtual IPs, in any order."""
    listed = ",".join(sorted(address.packed.hex() for address in addresses))
    return hashlib.sha256(listed.encode()).digest()[:_FINGERPRINT_LENGTH]
