"""Wakes TCP clients that are waiting for an answer which will never come, as their pod is dead.

A client gets a reset only in reply to a packet of its own. A client that has sent its request
retransmits it after ever longer pauses, or not at all if the request was acknowledged. We therefore
send it a *tickle*: an empty segment with an old sequence number, like a keep-alive. TCP replies to
that at once, and the reply gets the reset. A tickle does no harm to a healthy connection.

nftables rules (``waiting_rules.py``) record which clients are waiting, and send the reset. The
parameter ``size`` selects IPv4 or IPv6 by the length of an address in bytes, 4 or 16.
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
"""Each tickle is repeated after this time.

The first tickle may be lost, or come before another node is ready to reset the client. An earlier
repetition would be useless, because Linux replies to only one such segment in half a second.
"""

_PORTS = struct.Struct("!H2xH2x")


def waiting_clients(netfilter: Netfilter, size: int) -> dict[bytes, Segment]:
    """Return a tickle for each waiting client whose address has ``size`` bytes.

    The keys are those of ``waiting_rules.key_of``. Raises OSError.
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
        # With sequence numbers that the client has used, the tickle passes stateful firewalls.
        tickles[key] = Segment(
            service, port, client, client_port, sequence=(received - 1) % 2**32, acknowledged=sent
        )
    return tickles


def wake(size: int, tickles: list[Segment]) -> None:
    """Send the tickles now, and once more a little later. Raises OSError."""
    if not tickles:
        return
    segments.send(size, tickles)
    repetition = threading.Timer(_REPEAT_S, _repeat, (size, tickles))
    repetition.daemon = True
    repetition.start()


def _repeat(address_length: int, tickles: list[Segment]) -> None:
    # Errors are ignored, because a permanent one would have been raised by the first attempt.
    with contextlib.suppress(OSError):
        segments.send(address_length, tickles)


def elements(netfilter: Netfilter, size: int, name: str) -> dict[bytes, bytes]:
    """Return the keys and values of a set or map of ``waiting_rules.py``.

    The result is empty if the table does not exist. Raises OSError.
    """
    try:
        answers = netfilter.ask(waiting_rules.TABLES[size].list_elements(name))
    except FileNotFoundError:
        return {}
    encoded_elements = (
        element
        for answer in answers
        for _, element in attributes(_field(answer, nft.SET_ELEM_LIST_ELEMENTS))
    )
    return {
        _value(element, nft.SET_ELEM_KEY): _value(element, nft.SET_ELEM_DATA)
        for element in encoded_elements
    }


def _value(element: bytes, kind: int) -> bytes:
    return _field(_field(element, kind), nft.DATA_VALUE)


def _field(data: bytes, kind: int) -> bytes:
    return dict(attributes(data)).get(kind, b"")
