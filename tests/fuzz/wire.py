"""Fuzz targets for input from the network: frames, adverts and probes."""

import contextlib
import socket
from collections.abc import Iterable
from functools import cache
from ipaddress import ip_address
from typing import Any, cast

from carp_common.kernel.frames import (
    AdvertHeader,
    ReceivedAdvert,
    arp_request,
    decode_frame_untrusted,
    gratuitous_arp_reply,
    neighbor_solicitation,
    unsolicited_neighbor_advert,
)
from carp_protocol.errors import BadPacket
from carp_protocol.packets.auth import CompatibleDigest
from carp_protocol.packets.header import checksum, decode_untrusted, looks_like_vrrp_untrusted
from carp_protocol.packets.messages import Origin
from carp_protocol.settings.config import Mode
from carp_sidecar.health_checks.http import StatusParser
from carp_sidecar.packets.probe import _DATAGRAM, Responder
from simulation.members import GROUP_ADDRESS, PASSWORD, Member
from vectors.pcap import VECTORS, ip_payloads
from vectors.pcap import frames as frames_of

MAC = "02:00:00:00:00:01"
SOURCES = ("10.0.0.9", "fe80::9")


def frames() -> list[bytes]:
    """Return captured frames, and one of every kind that this program sends or receives."""
    captured = [frame for path in sorted(VECTORS.glob("*.pcap")) for frame in frames_of(path)]
    said = Member.make().start().packets()[0]
    ours = [AdvertHeader(MAC, source).frame(said) for source in SOURCES]
    ours += [arp_request(MAC, "10.0.0.1", GROUP_ADDRESS), gratuitous_arp_reply(MAC, GROUP_ADDRESS)]
    return [
        *captured,
        *ours,
        neighbor_solicitation(MAC, "fe80::1", "fe80::2"),
        unsolicited_neighbor_advert(MAC, "fe80::2", router=True),
    ]


def frame(data: bytes) -> None:
    with contextlib.suppress(BadPacket):
        decoded = decode_frame_untrusted(data)
        if isinstance(decoded, ReceivedAdvert):
            assert len(decoded.payload) < len(data)
            ip_address(decoded.source)
        else:
            assert len(decoded.mac) == 17


def payloads() -> list[bytes]:
    captured = [payload for path in sorted(VECTORS.glob("*.pcap")) for payload in ip_payloads(path)]
    return [*captured, *genuine(Mode.STRICT), *genuine(Mode.COMPATIBLE)]


def header(data: bytes) -> None:
    looks_like_vrrp_untrusted(data)
    for source, destination in (("", ""), ("10.0.0.9", "224.0.0.18"), ("fe80::9%eth0", "ff02::12")):
        with contextlib.suppress(BadPacket):
            decoded = decode_untrusted(data, source=source, destination=destination)
            assert decode_untrusted(decoded.encode()) == decoded


# ---- whole path: frame, header, digest, engine ----------------------------------------------------------------


@cache
def genuine(mode: Mode) -> tuple[bytes, ...]:
    """Return the signed packets that two members exchange."""
    master, backup = Member.make(1, mode).become_master(), Member.make(2, mode, advskew=100)
    backup.now = master.now
    backup.start()
    said: list[bytes] = []
    for _ in range(4):
        for one, other in ((master, backup), (backup, master)):
            packets = one.packets()
            said += packets
            for packet in packets:
                other.hear(packet, one.number)
    return (*said, *(packet for _, packet in master.advance(3)), *master.engine.presigned_bow_outs(master.now))


def strict_payloads() -> Iterable[bytes]:
    yield from (AdvertHeader(MAC, source).frame(payload) for source in SOURCES for payload in genuine(Mode.STRICT)[:4])


def compatible_payloads() -> Iterable[bytes]:
    yield from (
        AdvertHeader(MAC, source).frame(payload) for source in SOURCES for payload in genuine(Mode.COMPATIBLE)[:2]
    )


def _engine_state(member: Member) -> tuple[Any, ...]:
    """Return all state that affects later decisions. Counters and reports of rejected packets are left out."""
    engine = member.engine
    peers = repr(engine.strict.peers) if engine.strict else ""
    return engine.state, engine.next_timer(), peers, engine.master


def _hear(data: bytes, mode: Mode, signed: bool) -> None:
    """``signed`` means that somebody who has the key may have made the packet."""
    with contextlib.suppress(BadPacket):
        heard = decode_frame_untrusted(data)
        if not isinstance(heard, ReceivedAdvert):
            return
        member = Member.make(3, mode, advskew=50).start()
        member.advance(0.01)
        member.packets()
        member.effects()
        before = _engine_state(member)
        member.engine.receive_packet(heard.payload, Origin(heard.source, heard.destination, heard.ttl), member.now)
        if not signed and heard.payload not in genuine(mode):
            assert _engine_state(member) == before, "bytes that nobody signed moved an election"
            assert not member.packets(), "bytes that nobody signed were answered"
        assert member.engine.next_timer() is not None
        member.advance(5)


def strict(data: bytes) -> None:
    _hear(data, Mode.STRICT, signed=False)


def settled_backup() -> tuple[Member, bytes]:
    """Return a settled backup of member 1, and the advert that it expects next."""
    master = Member.make(1).become_master()
    backup = Member.make(2, advskew=100)
    backup.now = master.now
    backup.start()
    for _ in range(100):
        for packet in backup.packets():
            master.hear(packet, backup.number)
        for packet in master.packets():
            backup.hear(packet, master.number)
        backup.effects()
        is_settled = backup.engine.settle(backup.now)
        master.now = backup.now = master.engine.next_timer()
        master.engine.handle_timer(master.now)
        if is_settled:
            return backup, master.packets()[0]
    raise AssertionError("the backup has not settled")


def repetitions() -> list[bytes]:
    return [settled_backup()[1], *genuine(Mode.STRICT)]


def repetition(data: bytes) -> None:
    """Offer the bytes to the short way, as they are and with a correct checksum."""
    backup, expected = settled_backup()
    before = _engine_state(backup)
    origin = Origin(backup.engine.master.source, "224.0.0.18", 255)
    for packet in {data, with_checksum(data)} - {expected}:
        assert backup.engine._settled.receive(packet, origin, backup.now) is None, "a bad repetition was accepted"
    assert _engine_state(backup) == before
    assert backup.engine._settled.receive(expected, origin, backup.now) == backup.engine.next_timer()


def with_checksum(data: bytes) -> bytes:
    """Valid checksums let the mutated input get past the first validation."""
    return data[:6] + checksum(data[:6] + data[8:]).to_bytes(2) + data[8:] if len(data) > 8 else data


@cache
def _digest() -> CompatibleDigest:
    return CompatibleDigest(PASSWORD, 1, [Member.make(1, Mode.COMPATIBLE).engine.config.addresses[0]])


def compatible(data: bytes) -> None:
    """The digest covers only the counter. So the other fields can be altered, which is a weakness of CARP itself."""
    signed = False
    with contextlib.suppress(BadPacket):
        heard = decode_frame_untrusted(data)
        if isinstance(heard, ReceivedAdvert):
            found = decode_untrusted(heard.payload, source=heard.source, destination=heard.destination)
            signed = found.digest == _digest().sign(found.counter)
            known = [decode_untrusted(one) for one in genuine(Mode.COMPATIBLE)]
            assert not signed or (found.counter, found.digest) in [(one.counter, one.digest) for one in known], (
                "a digest was forged"
            )
    _hear(data, Mode.COMPATIBLE, signed)


# ---- probes, checks -------------------------------------------------------------------------------------------


def probes() -> list[bytes]:
    return [_DATAGRAM.pack(b"carp", kind, b"12345678") for kind in (0, 1, 2)]


def probe(data: bytes) -> None:
    asker, answerer = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    with asker, answerer:
        asker.send(data[:4096])
        Responder(cast(Any, None), 0)._read(answerer)  # without a port it needs no loop
        try:
            answer = asker.recv(4096)
        except BlockingIOError:
            answer = b""
    asked = len(data) == _DATAGRAM.size and data[:5] == b"carp\0"
    assert answer == (_DATAGRAM.pack(b"carp", 1, data[8:]) if asked else b"")


def status_lines() -> list[bytes]:
    interim = b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103\nLink: </a>\n\nHTTP/1.1 204\n"
    return [b"HTTP/1.1 200 OK\r\n", b"HTTP/1.0 404\r\n", b"HTTP/1.1 503 Service Unavailable\r\n", interim]


def _status_of(pieces: list[bytes]) -> int | None:
    answer = StatusParser(range(200, 400))
    with contextlib.suppress(BadPacket):
        for piece in [*pieces, b""]:
            if (status := answer.feed_untrusted(piece)) is not None:
                return status
    return None


def health(data: bytes) -> None:
    status = _status_of([data])
    assert status is None or 0 <= status <= 999
    assert status == _status_of([bytes([byte]) for byte in data]), "the result depends on how the bytes arrive"
