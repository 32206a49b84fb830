"""Clients that conntrack finds hard: they reuse ports, send stray segments, or are behind a strict firewall."""

import contextlib
import itertools
import random
import selectors
import socket
import struct
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from carp_common.documents.detour_view import packed
from carp_common.kernel import ip_rules as ip
from carp_common.kernel import segments
from lab.traffic.connections import SILENCE_S, new_socket

_TCP_REPAIR = 19
_TCP_REPAIR_QUEUE = 20
_TCP_QUEUE_SEQ = 21
_RECEIVE_QUEUE = 1
_SEND_QUEUE = 2
_OFF_WITHOUT_PROBE = -1
_STRICT_FIREWALL = """table ip strict { chain input { type filter hook input priority 0
    tcp sport 80 tcp flags & (syn | rst) != 0 ct mark set 1
    tcp sport 80 ct mark 0 drop
}; }
"""
"""It admits only a SYN-ACK or a reset as the answer to a SYN."""


@contextlib.contextmanager
def _repairing(connection, queue):
    """Give access to the sequence number of one direction."""
    connection.setsockopt(socket.IPPROTO_TCP, _TCP_REPAIR, 1)
    connection.setsockopt(socket.IPPROTO_TCP, _TCP_REPAIR_QUEUE, queue)
    yield
    connection.setsockopt(socket.IPPROTO_TCP, _TCP_REPAIR, _OFF_WITHOUT_PROBE)


def connect_through_nat(namespace, address, port, timeout_s=SILENCE_S):
    """Connect from this port, with a sequence number that is unrelated to that of its last user."""
    connection = new_socket(namespace, address, timeout_s)
    with _repairing(connection, _SEND_QUEUE):
        connection.setsockopt(socket.IPPROTO_TCP, _TCP_QUEUE_SEQ, random.randbytes(4))
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    connection.bind(("", port))
    with contextlib.suppress(BlockingIOError):
        connection.connect((address, 80))
    return connection


def abort(connection):
    """Close with a reset."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


def send_stray_segments(namespace, connections):
    """Send segments outside the window of each connection, for longer than a node holds an unknown packet.

    They have true acknowledgement numbers, so the client would accept a reset that answers them.
    """
    strays = []
    for connection in connections:
        source, port, *_ = connection.getsockname()
        address = connection.getpeername()[0]
        with _repairing(connection, _RECEIVE_QUEUE):
            received = connection.getsockopt(socket.IPPROTO_TCP, _TCP_QUEUE_SEQ) % 2**32
        for sequence in range(1, 2**32, 2**30):
            segment = segments.Segment(packed(source), port, packed(address), 80, sequence, received, flags=ip.ACK)
            strays.append((connection.family, address, segments.encode(segment, with_syn=False)))
    for _ in range(2):
        for family, address, packet in strays:
            with namespace.socket(family, socket.SOCK_RAW, socket.IPPROTO_RAW) as raw:
                raw.sendto(packet, (address, 0))
        time.sleep(0.7)


def failures(senders, receivers=None):
    """Send a byte on each connection. Count the receivers, by default the senders, that hang or are reset."""
    for sender in senders:
        with contextlib.suppress(OSError):
            sender.send(b"?")
    deadline = time.monotonic() + SILENCE_S
    reset = 0
    with selectors.DefaultSelector() as waiting:
        for receiver in receivers or senders:
            waiting.register(receiver, selectors.EVENT_READ)
        while waiting.get_map() and time.monotonic() < deadline:
            for key, _ in waiting.select(0.2):
                try:
                    reset += not waiting.unregister(key.fileobj).fileobj.recv(100)
                except OSError:
                    reset += 1
        return +Counter(reset=reset, hang=len(waiting.get_map()))


class FirewalledClients(contextlib.ExitStack):
    """Twenty clients of a web server that closes first. They hang if a SYN meets a socket in TIME_WAIT."""

    def __init__(self, namespace):
        super().__init__()
        self._namespace = namespace
        sources = [f"10.77.0.{number}" for number in range(221, 241)]
        self._origins = ((source, port) for port in itertools.count(10_000) for source in sources)
        namespace.ip(*(f"address add {source}/24 dev eth0" for source in sources))
        self.callback(namespace.ip, *(f"address del {source}/24 dev eth0" for source in sources))
        namespace.run("nft", "-f", "-", stdin=_STRICT_FIREWALL)
        self.callback(namespace.run, "nft", "delete table ip strict")

    def slow_or_failed(self, address, count):
        """Make so many requests, and return how many failed or took as long as a repeated SYN."""

        def run():  # New threads inherit the namespace.
            with ThreadPoolExecutor(10) as pool:
                return list(pool.map(_is_served, [address] * count, self._origins)).count(False)

        return self._namespace.call(run)


def _is_served(address, origin):
    with contextlib.suppress(OSError), socket.create_connection((address, 80), 0.95, origin) as connection:
        connection.settimeout(SILENCE_S)
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        with connection.makefile("rb") as answer:
            return bool(answer.read())
    return False
