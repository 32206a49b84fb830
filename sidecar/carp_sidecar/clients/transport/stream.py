"""The wire format in which a master sends its list of TCP clients to a backup.

Both sides begin with a greeting that has a random nonce. Frames follow, each with one message. A
frame belongs to a *channel*, which a backup opens for one CARP group. ``noise`` encrypts it.
PROTOCOL.md beside this file specifies the format. This module does no IO.
"""

import struct
from collections.abc import Sequence
from enum import IntEnum
from typing import NamedTuple

from carp_protocol.errors import CarpError
from carp_sidecar.clients.table import AWAY, CLOSED, MASTER, NOWHERE, Record

_MAGIC = b"carpcl\x00\x01"
_NONCE_SIZE = 16
GREETING_SIZE = len(_MAGIC) + _NONCE_SIZE
_HEADER = struct.Struct("!IBH")
HEADER_SIZE = _HEADER.size
MAX_RECORDS = 256
"""The most records in one message, so that handling it takes a fraction of a millisecond."""
_LONGEST_FRAME = 12_000
_RANK_SIZE = 11
_KEY_SIZES = (12, 36)
_ADDRESS_SIZES = (4, 16)
_NUMBERS_SIZE = 8
_AGE_SIZE = 4
_MAX_AGE_MS = 256**_AGE_SIZE - 1
_IS_CLOSED = 0x80
_LONGEST_TEXT = 200


class BadStream(CarpError):
    """The other side has sent bytes that violate the protocol."""


class Kind(IntEnum):
    """The type of a message. Each description is what the sender says with it."""

    # From a backup.
    SUBSCRIBE = 1
    """I want the list of the group with these addresses, and I have this rank.

    The backup repeats this message when its rank changes.
    """
    UNSUBSCRIBE = 2
    ASK = 3
    """I have become master. Do you still serve?"""
    RESET = 4
    """These connections of an earlier master have ended while I was master.

    A master sends it too, to the former masters to which it passes packets.
    """
    HELD = 6
    """I am back after a fault or a start, and can still answer these clients."""
    ALL_HELD = 7
    """I can answer no other clients than those of ``HELD``."""
    RIVAL = 8
    """I hear the adverts of this other master too, so it is not gone."""
    DRAIN = 9
    """Pass the packets of unknown connections to this address, for as long as I repeat this."""
    DRAINED = 10
    """Stop passing packets to this address."""
    CLAIM = 11
    """I drain these connections at this address, and stepped down this long ago."""
    RELAY = 12
    """Relay these connections to this address, for as long as I repeat this."""

    # From a master.
    BEGIN = 16
    """Forget your copy, because the whole list follows."""
    RECORDS = 17
    """These connections were added, changed or closed."""
    COMPLETE = 18
    """You have the whole list. If there is a text, it says why my kernel reports no connections."""
    STANDBY = 19
    """You get no copy, because other backups would take over before you."""
    SERVING = 20
    """I still serve. This is the reply to ``ASK``."""
    LEFT = 21
    """I have handed over, and have reported all connections that cannot continue with ``DEAD``."""
    HOME = 22
    """These connections depend on this host from now on."""
    OUTGOING = 23
    """These connections were opened from a virtual IP, so never list them."""
    FOR_GOOD = 24
    """I do not plan to return, so wake my other clients at once too. This precedes ``LEFT``."""
    PASSING = 25
    """I pass packets on. Send those that you do not know back to this address."""
    LOST = 26
    """My rules were missing for a moment, and these connections have turned out to be reset."""

    # From both.
    DEAD = 32
    """I am closing the sockets of these connections, so wake their clients."""


_WITH_HOME = (Kind.RIVAL, Kind.HOME, Kind.DRAIN, Kind.DRAINED, Kind.PASSING, Kind.CLAIM, Kind.RELAY)
_WITH_RECORDS = (Kind.RESET, Kind.HELD, Kind.RECORDS, Kind.OUTGOING, Kind.DEAD, Kind.LOST)


class Message(NamedTuple):
    """One message. Each ``kind`` uses only some of the other fields."""

    kind: Kind
    records: Sequence[Record] = ()
    rank: bytes = b""
    """A sort key. The backup with the lowest rank would take over first."""
    addresses: frozenset[bytes] = frozenset()
    text: str = ""
    home: bytes = MASTER
    age_ms: int = 0


class Header(NamedTuple):
    """What precedes each frame, in plain text."""

    channel: int
    vhid: int
    size: int
    """The length of the rest of the frame in bytes. 0 means that the master refuses the channel."""


def greeting(nonce: bytes) -> bytes:
    """Return the first bytes that each side of a connection sends."""
    return _MAGIC + nonce


def parse_greeting_untrusted(data: bytes) -> bytes:
    """Return the nonce. Raises BadStream."""
    if len(data) != GREETING_SIZE or not data.startswith(_MAGIC):
        raise BadStream("it speaks another protocol")
    return data[len(_MAGIC) :]


def parse_header_untrusted(data: bytes) -> Header:
    """Parse the header of a frame. Raises BadStream."""
    if len(data) != HEADER_SIZE:
        raise BadStream("a header is cut off")
    header = Header(*_HEADER.unpack(data))
    if header.size > _LONGEST_FRAME:
        raise BadStream("a frame is too long")
    return header


def prologue(nonces: bytes, channel: int, vhid: int) -> bytes:
    """Return all that is sent unencrypted for a channel. Its cipher authenticates these bytes."""
    return _MAGIC + nonces + struct.pack("!IB", channel, vhid)


def encode_frame(channel: int, vhid: int, sealed: bytes) -> bytes:
    """Return an encrypted message with its header."""
    return _HEADER.pack(channel, vhid, len(sealed)) + sealed


def encode_refusal(channel: int, vhid: int) -> bytes:
    """Return the empty frame with which a master refuses or ends a channel."""
    return encode_frame(channel, vhid, b"")


def encode(message: Message) -> bytes:
    """Encode a message, without encrypting it."""
    parts = [bytes([message.kind]), message.rank, message.text.encode()[:_LONGEST_TEXT]]
    if message.kind is Kind.CLAIM:
        parts.append(min(message.age_ms, _MAX_AGE_MS).to_bytes(_AGE_SIZE))
    if message.kind in _WITH_HOME:
        parts.append(bytes([len(message.home)]) + message.home)
    parts += [bytes([len(address)]) + address for address in sorted(message.addresses)]
    parts += [
        bytes([len(key) if numbers else len(key) | _IS_CLOSED]) + key + numbers
        for key, numbers in message.records
    ]
    return b"".join(parts)


def parse_message_untrusted(plain: bytes) -> Message | None:
    """Parse a decrypted message. Raises BadStream.

    Return None for an unknown kind, which a later version may send and the caller ignores.
    """
    if not plain:
        raise BadStream("a message is empty")
    try:
        kind = Kind(plain[0])
    except ValueError:
        return None
    body = plain[1:]
    if kind in _WITH_RECORDS:
        return Message(kind, records=_parse_records_untrusted(body))
    if kind is Kind.CLAIM:
        claim = _parse_home_untrusted(kind, body[_AGE_SIZE:])
        return claim._replace(age_ms=int.from_bytes(body[:_AGE_SIZE]))
    if kind in _WITH_HOME:
        return _parse_home_untrusted(kind, body)
    if kind is Kind.SUBSCRIBE:
        if len(body) < _RANK_SIZE:
            raise BadStream("a rank is cut off")
        return Message(
            kind, rank=body[:_RANK_SIZE], addresses=_parse_addresses_untrusted(body[_RANK_SIZE:])
        )
    if kind is Kind.COMPLETE:
        text = body[:_LONGEST_TEXT].decode("ascii", "ignore")
        return Message(kind, text="".join(filter(str.isprintable, text)))
    return Message(kind)


def _parse_home_untrusted(kind: Kind, body: bytes) -> Message:
    if not body or len(body) <= body[0]:
        raise BadStream("a home is cut off")
    end = 1 + body[0]
    home = body[1:end]
    if len(home) not in _ADDRESS_SIZES and home not in (MASTER, NOWHERE, AWAY):
        raise BadStream("a home is not an address")
    return Message(kind, records=_parse_records_untrusted(body[end:]), home=home)


def _parse_records_untrusted(body: bytes) -> list[Record]:
    records = []
    end = 0
    while end < len(body):
        key_size = body[end] & ~_IS_CLOSED
        is_closed = body[end] & _IS_CLOSED
        key_at = end + 1
        numbers_at = key_at + key_size
        end = numbers_at if is_closed else numbers_at + _NUMBERS_SIZE
        if key_size not in _KEY_SIZES or end > len(body):
            raise BadStream("a record has a wrong length")
        records.append((body[key_at:numbers_at], CLOSED if is_closed else body[numbers_at:end]))
    if len(records) > MAX_RECORDS:
        raise BadStream("a message has too many records")
    return records


def _parse_addresses_untrusted(body: bytes) -> frozenset[bytes]:
    addresses = set()
    end = 0
    while end < len(body):
        size = body[end]
        start = end + 1
        end = start + size
        if size not in _ADDRESS_SIZES or end > len(body):
            raise BadStream("an address has a wrong length")
        addresses.add(body[start:end])
    return frozenset(addresses)
