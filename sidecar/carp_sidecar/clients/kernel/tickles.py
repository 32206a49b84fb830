"""Sends tickles (``carp_common.kernel.segments``) to the clients of the virtual IPs.

After a failover, the new master answers the reply with a reset, and so an idle client learns that
its connection is gone.

A tickle has the sequence numbers of the connection, so it passes NAT routers and stateful
firewalls. The reply takes the usual path, so a connection that can continue through the detour or
conntrackd is not harmed.
"""

import contextlib
import socket
import struct
from collections.abc import Iterable

from carp_common.kernel import segments
from carp_common.kernel.priorities import TICKLE_PRIORITY, TRACKED_PRIORITY
from carp_common.kernel.socket_buffers import enlarge_buffers
from carp_sidecar.clients.table import Record, client_of, server_of

_PORTS = struct.Struct("!HH")
_NUMBERS = struct.Struct("!II")
_BUFFER_BYTES = 1 << 20


def encode_tickle(key: bytes, numbers: bytes, *, with_syn: bool) -> bytes:
    """Return the IP packet of the tickle for a record of the client list."""
    client_port, server_port = _PORTS.unpack(key[-_PORTS.size :])
    client = client_of(key), client_port
    server = server_of(key), server_port
    tickle = segments.tickle(client, server, *_NUMBERS.unpack(numbers))
    return segments.encode(tickle, with_syn=with_syn)


def send_tickles(
    records: Iterable[Record], scope: int, *, with_syn: bool, tracked: bool = False
) -> list[Record]:
    """Tickle these clients without blocking, and return those for which the firewall refused it.

    ``scope`` is the index of the interface for link-local addresses. Connection tracking sees the
    tickles only if ``tracked`` is set.
    """
    refused = []
    priority = TRACKED_PRIORITY if tracked else TICKLE_PRIORITY
    with contextlib.ExitStack() as stack:
        senders: dict[bytes, socket.socket] = {}
        for key, numbers in records:
            server = server_of(key)
            try:
                if server not in senders:
                    senders[server] = _open_sender(stack, server, scope, priority)
                senders[server].sendto(
                    encode_tickle(key, numbers, with_syn=with_syn),
                    _socket_address(client_of(key), scope),
                )
            except PermissionError:
                refused.append((key, numbers))
            except OSError:
                continue  # A missing route or a full buffer is like a lost packet.
    return refused


def _open_sender(
    stack: contextlib.ExitStack, server: bytes, scope: int, priority: bytes
) -> socket.socket:
    family = socket.AF_INET if len(server) == 4 else socket.AF_INET6
    sender = stack.enter_context(
        socket.socket(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_RAW)
    )
    sender.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, priority)
    enlarge_buffers(sender, send=_BUFFER_BYTES)
    # Source-based policy routing applies only to a bound socket.
    sender.bind(_socket_address(server, scope))
    return sender


def _socket_address(address: bytes, scope: int) -> tuple[str, int] | tuple[str, int, int, int]:
    """Return the address for ``bind`` or ``sendto``. Only link-local addresses use ``scope``."""
    if len(address) == 4:
        return socket.inet_ntop(socket.AF_INET, address), 0
    return socket.inet_ntop(socket.AF_INET6, address), 0, 0, scope
