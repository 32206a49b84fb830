"""The client of ``carp-sidecar demo``, which pings the virtual IP every millisecond.

Each demo host sends with its own TTL, so the TTL of a reply shows which host sent it.
"""

import contextlib
import socket
import struct
import threading
from collections.abc import Iterator
from itertools import cycle

from carp_protocol.packets.header import checksum
from carp_sidecar.demo.real.namespace import Namespace
from carp_sidecar.demo.scenes import ADVSKEWS
from carp_sidecar.demo.story import PROBE_EVERY_S, Story

TTLS = {name: ttl for ttl, name in enumerate(ADVSKEWS, 101)}
"""The default TTL of each host."""
_HOST_BY_TTL = {ttl: name for name, ttl in TTLS.items()}
_LOST_AFTER_S = 0.1
_ECHO_REQUEST = 8
_ECHO_REPLY = 0
_REQUEST = struct.Struct("!BxH2xH")  # type, checksum, sequence number
_REPLY = struct.Struct("!8xB11xB5xH")  # the TTL of the IP header, then type and sequence number


@contextlib.contextmanager
def pinging(story: Story, namespace: Namespace) -> Iterator[None]:
    """Ping from ``namespace`` while the block runs, and record each result in ``story``."""
    stop = threading.Event()
    with namespace.socket(
        socket.AF_INET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMP
    ) as icmp:
        thread = threading.Thread(
            target=_ping, args=(icmp, story, stop), name="client", daemon=True
        )
        thread.start()
        try:
            yield
        finally:
            stop.set()
            thread.join()


def _ping(icmp: socket.socket, story: Story, stop: threading.Event) -> None:
    """Send pings until ``stop`` is set, and record their results in the order of sending."""
    sequences = cycle(range(2**16))
    sent_at: dict[int, float] = {}
    replied: dict[int, str] = {}
    while not stop.wait(PROBE_EVERY_S - story.now_s % PROBE_EVERY_S):
        # Read the clock before the replies. Otherwise a ping could count as lost only because this
        # thread had to wait for a CPU.
        now_s = story.now_s
        replied |= {sequence: name for sequence, name in _replies(icmp) if sequence in sent_at}
        for sequence, at_s in list(sent_at.items()):
            if sequence not in replied and now_s - at_s < _LOST_AFTER_S:
                break
            story.probed(sent_at.pop(sequence), replied.pop(sequence, ""))
        sequence = next(sequences)
        request = _REQUEST.pack(
            _ECHO_REQUEST, checksum(_REQUEST.pack(_ECHO_REQUEST, 0, sequence)), sequence
        )
        # The kernel's queue fills up while no host answers ARP. Such a ping counts as lost.
        with contextlib.suppress(OSError):
            icmp.sendto(request, (story.target, 0))
        sent_at[sequence] = story.now_s


def _replies(icmp: socket.socket) -> Iterator[tuple[int, str]]:
    """Yield the sequence number and the host of each reply that has arrived."""
    with contextlib.suppress(BlockingIOError):
        while True:
            ttl, kind, sequence = _REPLY.unpack(icmp.recv(_REPLY.size))
            if kind == _ECHO_REPLY:
                yield sequence, _HOST_BY_TTL[ttl]
