"""Sends the query of a DNS health check over UDP or TCP, and waits for the reply.

dnspython runs in a thread, because it imports a module for each new type of record, and the event
loop must not wait for a disk.
"""

import asyncio
import contextlib
import socket
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

from carp_protocol.errors import BadPacket
from carp_protocol.settings.config import Dns
from carp_sidecar.health_checks.resolver import look_up
from carp_sidecar.health_checks.sockets import new_socket, socket_address
from carp_sidecar.health_checks.tcp import connect
from carp_sidecar.runtime.lateness import timeout_while_running

if TYPE_CHECKING:
    from carp_sidecar.health_checks.dns_messages import Query

MAX_REPLY_BYTES = 4096
"""A longer reply is not parsed, because the time for that would delay the adverts."""
_LENGTH_BYTES = 2
_RESEND_S = 1.0

_thread = ThreadPoolExecutor(1, "dns")


async def ask(action: Dns, timeout_s: float) -> tuple[bool, str]:
    """Return whether the server's response code passes, and that code.

    Raises TimeoutError, OSError or BadPacket.
    """
    loop = asyncio.get_running_loop()
    # The import does not count towards the timeout, because it takes seconds on a small computer.
    query = await loop.run_in_executor(_thread, _new_query, action)
    async with timeout_while_running(timeout_s):
        addresses = await look_up(action.host)
        if action.protocol == "TCP":
            with await connect(addresses, action.port, timeout_s) as connection:
                reply = await _exchange_tcp_untrusted(connection, query.wire)
        else:
            reply = await _exchange_udp_untrusted(addresses[0], action.port, query.wire)
    code = await loop.run_in_executor(_thread, query.response_code_untrusted, reply)
    return code in query.passing, code


def _new_query(action: Dns) -> "Query":
    from carp_sidecar.health_checks.dns_messages import Query

    return Query(action)


async def _exchange_udp_untrusted(address: str, port: int, query: bytes) -> bytes:
    """Act as a client does: repeat the query, and ignore a reply from another address."""
    reply = None
    with new_socket(address, socket.SOCK_DGRAM) as sock:
        sock.connect(socket_address(address, port))
        while reply is None:
            sock.send(query)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_RESEND_S):
                    reply = await asyncio.get_running_loop().sock_recv(sock, MAX_REPLY_BYTES + 1)
    _check_length(len(reply))
    return reply


async def _exchange_tcp_untrusted(connection: socket.socket, query: bytes) -> bytes:
    """Each message follows its length (RFC 1035, 4.2.2)."""
    loop = asyncio.get_running_loop()
    await loop.sock_sendall(connection, len(query).to_bytes(_LENGTH_BYTES) + query)
    length = int.from_bytes(await _read_exactly(connection, _LENGTH_BYTES))
    _check_length(length)
    return await _read_exactly(connection, length)


async def _read_exactly(connection: socket.socket, count: int) -> bytes:
    data = b""
    while len(data) < count:
        part = await asyncio.get_running_loop().sock_recv(connection, count - len(data))
        if not part:
            raise BadPacket("not-dns", "the connection was closed before the end of the reply")
        data += part
    return data


def _check_length(length: int) -> None:
    if length > MAX_REPLY_BYTES:
        detail = f"the reply has more than {MAX_REPLY_BYTES} bytes; ask for a smaller record"
        raise BadPacket("not-dns", detail)
