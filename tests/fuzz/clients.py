"""Fuzz targets for the list of clients: the stream from another member, and the kernel's packet reports."""

import contextlib
import socket
import struct

from carp_common.kernel import netlink
from carp_sidecar.clients.kernel.reports import parse_reports_untrusted
from carp_sidecar.clients.kernel.tickles import encode_tickle
from carp_sidecar.clients.table import AWAY, CLOSED, MASTER
from carp_sidecar.clients.transport import stream
from carp_sidecar.clients.transport.noise import Session
from carp_sidecar.clients.transport.stream import BadStream, Kind, Message

PSK = bytes(range(32))
PROLOGUE = b"prologue"
RECORDS = [
    (bytes(range(12)), bytes(range(8))),
    (bytes(range(36)), bytes(range(8))),
    (bytes(12), CLOSED),
    (bytes(36), CLOSED),
]
MESSAGES = [
    Message(Kind.SUBSCRIBE, rank=bytes(range(11)), addresses=frozenset({bytes(4), bytes(16)})),
    Message(Kind.COMPLETE, text="the kernel cannot report connections"),
    *(Message(kind, records=RECORDS) for kind in (Kind.RECORDS, Kind.RESET, Kind.DEAD, Kind.HELD, Kind.OUTGOING)),
    *(Message(Kind.HOME, records=RECORDS, home=home) for home in (MASTER, AWAY, bytes(range(16)))),
    Message(Kind.RIVAL, records=[], home=bytes(range(4))),
    *(Message(kind) for kind in (Kind.ASK, Kind.BEGIN, Kind.LEFT)),
    Message(Kind.CLAIM, records=RECORDS, home=bytes(range(4)), age_ms=70_000),
]


def stream_seeds():
    return [stream.greeting(bytes(16)), stream.encode_refusal(1, 1), *map(stream.encode, MESSAGES)]


def client_stream(data):
    """The input is tried as each part of the stream, and also as a message of a member that has the key."""
    for parse in (stream.parse_greeting_untrusted, stream.parse_header_untrusted):
        with contextlib.suppress(BadStream):
            parse(data)
    with contextlib.suppress(BadStream):
        if data and (message := stream.parse_message_untrusted(data[:10_000])):
            assert stream.parse_message_untrusted(stream.encode(message)) == message
            assert message.text.isprintable()
            _use(message.records)


def sessions_after(messages):
    """Return the next sender and receiver of a Noise session, after so many messages in alternating directions."""
    sender = Session(PSK, PROLOGUE, is_initiator=True)
    receiver = Session(PSK, PROLOGUE, is_initiator=False)
    for _ in range(messages):
        receiver.open_untrusted(sender.seal(b""))
        sender, receiver = receiver, sender
    return sender, receiver


def noise_seeds():
    return [bytes([choice]) + body for choice in range(9) for body in (bytes(48), stream.encode(MESSAGES[choice]))]


def client_noise(data):
    """The first byte chooses a message of a session, and whether the rest replaces it, damages it or is its payload."""
    use, position = divmod(int.from_bytes(data[:1]) % 9, 3)
    body = data[1:]
    sender, receiver = sessions_after(position)
    genuine = sender.seal(body)
    damaged = (int.from_bytes(genuine, "little") ^ int.from_bytes(body, "little")).to_bytes(len(genuine), "little")
    received = (body, damaged, genuine)[use]
    if received == genuine:
        assert receiver.open_untrusted(received) == body
        with contextlib.suppress(BadStream):
            stream.parse_message_untrusted(body)
    else:
        with contextlib.suppress(BadStream):
            receiver.open_untrusted(received)
            raise AssertionError("a forged message was opened")


def report(packet, hook=0):
    """A message of NFLOG about an IP packet."""
    family, size = (socket.AF_INET, 36) if packet[0] >> 4 == 4 else (socket.AF_INET6, 56)
    attributes = netlink.attribute(1, struct.pack("!HBx", 0, hook)) + netlink.attribute(9, packet[:size])
    return netlink.request(0x400, 0, struct.pack("!BxH", family, 9112) + attributes)


def report_seeds():
    return [
        report(encode_tickle(key, numbers, with_syn=False), hook) * 2
        for key, numbers in RECORDS
        if numbers
        for hook in (0, 4)
    ]


def client_reports(data):
    _use(parse_reports_untrusted(data).items())


def _use(records):
    for key, numbers in records:
        assert len(key) in (12, 36)
        if numbers != CLOSED:
            assert len(encode_tickle(key, numbers, with_syn=False)) in (40, 60)
