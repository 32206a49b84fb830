"""Makes idle TCP clients send a packet, so that those whose connection is lost get a reset.

We send each client a *tickle*, a segment like a TCP keep-alive, to which the client has to reply.
"""

import contextlib
import struct
import threading
from collections.abc import Iterable

from carp_common.family import Family
from carp_common.kernel import segments
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.nft_decoding import read_elements
from carp_common.kernel.segments import Segment
from carp_detour.reset import waiting_rules

REFUSED = (
    "silent clients of a dead node are not reset, because the firewall of this node refuses the "
    "packets that wake them; accept outgoing packets with `meta priority ca7b:0` "
    "(docs/how-to/firewalls.md)"
)
_REPEAT_S = 0.6
"""Each tickle is repeated after this time.

The first tickle may be lost, or come before another node is ready to reset the client. An earlier
repetition would be useless, because Linux replies to only one such segment in half a second.
The repetition has the flag SYN, with which Linux firewalls accept outdated or unknown numbers.
"""

_PORTS = struct.Struct("!H2xH2x")


def waiting_clients(netfilter: Netfilter, family: Family) -> dict[bytes, Segment]:
    """Build a keep-alive for each client that has sent data through this node in the last 10 min.

    The keys are those of ``waiting_rules.key_of``. Raises OSError.
    """
    return for_connections(netfilter, family, elements(netfilter, family, waiting_rules.WAITING))


def for_connections(
    netfilter: Netfilter, family: Family, keys: Iterable[bytes]
) -> dict[bytes, Segment]:
    """Build a keep-alive for each connection, with the sequence numbers that nftables recorded.

    ``keys`` come from ``waiting_rules.key_of``. Raises OSError.
    """
    sequence_numbers = elements(netfilter, family, waiting_rules.NUMBERS)
    ack_numbers = elements(netfilter, family, waiting_rules.ACK_NUMBERS)
    tickles = {}
    for key in keys:
        client, client_port, service, port = struct.unpack(
            "!" + 2 * f"{family.address_bytes}sH2x", key
        )
        map_key = key if family is Family.IPV4 else _PORTS.pack(client_port, port)
        sent = int.from_bytes(sequence_numbers.get(map_key, b""))
        received = int.from_bytes(ack_numbers.get(map_key, b""))
        tickles[key] = segments.tickle((client, client_port), (service, port), sent, received)
    return tickles


def wake(family: Family, tickles: list[Segment]) -> int:
    """Send these keep-alives to their clients now, and once more a little later.

    Returns how many of them the firewall of this node has refused. Raises OSError.
    """
    if not tickles:
        return 0
    refused = segments.send(family, tickles)
    repetition = threading.Timer(_REPEAT_S, _repeat, (family, tickles))
    repetition.daemon = True
    repetition.start()
    return refused


def _repeat(family: Family, tickles: list[Segment]) -> None:
    # Errors are ignored, because a permanent one would have been raised by the first attempt.
    with contextlib.suppress(OSError):
        segments.send(family, tickles, with_syn=True)


def elements(netfilter: Netfilter, family: Family, name: str) -> dict[bytes, bytes]:
    """Return the keys and values of a set or map of ``waiting_rules.py``.

    The result is empty if the table does not exist. Raises OSError.
    """
    return read_elements(netfilter, waiting_rules.TABLES[family], name)
