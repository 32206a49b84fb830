"""Wakes clients that wait for an answer which will never come.

A client learns of a reset only when it sends. One that has sent its request repeats it after ever
longer pauses, or not at all if it was acknowledged. So we send it a *tickle*: an empty segment with
an old sequence number, like a keep-alive. TCP replies to that at once, and the reply gets the
reset. A healthy connection takes no harm from it.
"""

__all__ = ["elements", "waiting_clients", "wake"]

import contextlib
import struct
import threading

from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import attributes
from carp_detour.kernel import segments, waiting_rules
from carp_detour.kernel.segments import Segment

_REPEAT_S = 0.6
"""A tickle may be lost, or come before another node is ready to reset.

Linux replies to only one in half a second.
"""

_PORTS = struct.Struct("!H2xH2x")


def waiting_clients(netfilter: Netfilter, size: int) -> dict[bytes, Segment]:
    """The tickle for each client with an address of this size, by ``waiting_rules.key_of``.

    Raises OSError.
    """
    waiting = elements(netfilter, size, waiting_rules.WAITING)
    sequence_numbers = elements(netfilter, size, waiting_rules.NUMBERS)
    ack_numbers = elements(netfilter, size, waiting_rules.ACK_NUMBERS)
    tickles = {}
    for key in waiting:
        client, client_port, service, port = struct.unpack(f"!{size}sH2x{size}sH2x", key)
        map_key = key if size == 4 else _PORTS.pack(client_port, port)
        sent = int.from_bytes(sequence_numbers.get(map_key, b""))
        received = int.from_bytes(ack_numbers.get(map_key, b""))
        # With numbers that the client has used, the tickle passes the firewalls that follow the
        # connection.
        tickles[key] = Segment(
            service, port, client, client_port, sequence=(received - 1) % 2**32, acknowledged=sent
        )
    return tickles


def wake(size: int, tickles: list[Segment]) -> None:
    """Raises OSError."""
    if not tickles:
        return
    segments.send(size, tickles)
    repetition = threading.Timer(_REPEAT_S, _repeat, (size, tickles))
    repetition.daemon = True
    repetition.start()


def _repeat(size: int, tickles: list[Segment]) -> None:
    # The first ones have left, and an error would have shown there.
    with contextlib.suppress(OSError):
        segments.send(size, tickles)


def elements(netfilter: Netfilter, size: int, name: str) -> dict[bytes, bytes]:
    """Of a set or map of ``waiting_rules``. There are none without the table. Raises OSError."""
    try:
        answers = netfilter.ask(waiting_rules.TABLES[size].list_elements(name))
    except FileNotFoundError:
        return {}
    found = (
        element
        for answer in answers
        for _, element in attributes(_field(answer, nft.SET_ELEM_LIST_ELEMENTS))
    )
    return {
        _value(element, nft.SET_ELEM_KEY): _value(element, nft.SET_ELEM_DATA) for element in found
    }


def _value(element: bytes, kind: int) -> bytes:
    return _field(_field(element, kind), nft.DATA_VALUE)


def _field(data: bytes, kind: int) -> bytes:
    return dict(attributes(data)).get(kind, b"")
