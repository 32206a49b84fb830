"""Opens the TCP connections of health checks, and exchanges one request and response.

A node may check each Service with the policy ``Local`` twice a second. So plain TCP uses a bare
socket, which costs half as much processor time as a stream of asyncio.
"""

import asyncio
import errno
import os
import socket
import ssl
from collections.abc import Callable, Sequence

from carp_sidecar.health_checks.sockets import SocketAddress, new_socket, socket_address

_HEAD_START_S = 0.25
"""How long we wait for one address of a host name before we also try the next one."""
_READ_BYTES = 8192
_OP_LEGACY_SERVER_CONNECT = 0x4
"""The ``ssl`` module has a name for this OpenSSL option only since Python 3.12."""

Parser = Callable[[bytes], int | None]
"""Gets each part of a response, and returns its status, or None if it needs more."""


async def connect(addresses: Sequence[str], port: int, timeout_s: float) -> socket.socket:
    """Connect to the first of the addresses that accepts it. Raises OSError.

    An address that does not respond must not use up the time of the others. So the next attempt
    starts when one has failed or after a short wait, while the earlier ones continue ("Happy
    Eyeballs", RFC 8305).
    """
    if len(addresses) == 1:
        return await _connect_to(addresses[0], port)
    head_start_s = min(_HEAD_START_S, timeout_s / len(addresses))
    untried = list(addresses)
    attempts: set[asyncio.Task[socket.socket]] = set()
    try:
        while True:
            if untried:
                attempts.add(asyncio.create_task(_connect_to(untried.pop(0), port)))
            finished, _ = await asyncio.wait(
                attempts,
                timeout=head_start_s if untried else None,
                return_when=asyncio.FIRST_COMPLETED,
            )
            for attempt in finished:
                attempts.remove(attempt)
                is_last = not attempts and not untried
                if is_last or attempt.exception() is None:
                    return attempt.result()
    finally:
        for attempt in attempts:
            attempt.cancel()
            attempt.add_done_callback(_close_unused)


async def _connect_to(address: str, port: int) -> socket.socket:
    connection = new_socket(address, socket.SOCK_STREAM)
    try:
        await _establish(connection, socket_address(address, port))
    except BaseException:
        connection.close()
        raise
    return connection


async def _establish(connection: socket.socket, target: SocketAddress) -> None:
    """Connect, without a round of the event loop if the server is on this host.

    The kernel then finishes the handshake during the first call, and a second call reports that.
    """
    error = connection.connect_ex(target)
    if error == errno.EINPROGRESS:
        error = connection.connect_ex(target)
    if error == errno.EALREADY:
        loop = asyncio.get_running_loop()
        is_writable = asyncio.Event()
        loop.add_writer(connection, is_writable.set)
        try:
            await is_writable.wait()
        finally:
            loop.remove_writer(connection)
        error = connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
    if error:
        raise OSError(error, os.strerror(error))


def _close_unused(attempt: asyncio.Task[socket.socket]) -> None:
    if not attempt.cancelled() and attempt.exception() is None:
        attempt.result().close()


async def exchange(connection: socket.socket, request: bytes, parse: Parser) -> int:
    """Send the request, and return the status of the response."""
    loop = asyncio.get_running_loop()
    await loop.sock_sendall(connection, request)
    while True:
        status = parse(await loop.sock_recv(connection, _READ_BYTES))
        if status is not None:
            return status
        # Data that is already there is read without a wait, so a fast server could keep the loop.
        await asyncio.sleep(0)


async def exchange_tls(
    connection: socket.socket, server_name: str, request: bytes, parse: Parser
) -> int:
    """The same as ``exchange``, after a TLS handshake. This closes the connection."""
    reader, writer = await asyncio.open_connection(
        sock=socket.socket(fileno=connection.detach()),
        ssl=_unverified_tls(),
        server_hostname=server_name,
        limit=_READ_BYTES,
    )
    try:
        writer.write(request)
        status = None
        while status is None:
            status = parse(await reader.read(_READ_BYTES))
    finally:
        writer.transport.abort()
    return status


def _unverified_tls() -> ssl.SSLContext:
    """Return a TLS context that accepts every certificate, as the kubelet's probes do.

    The check only asks whether the service is alive. The kubelet also accepts two kinds of older
    servers that Python rejects by default: those without secure renegotiation, and those whose only
    ciphers are AES-CBC with SHA-1.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.options |= _OP_LEGACY_SERVER_CONNECT
    usual_ciphers = [cipher["name"] for cipher in context.get_ciphers()]
    context.set_ciphers(":".join([*usual_ciphers, "ECDHE+AES+SHA1"]))
    context.set_alpn_protocols(["http/1.1"])
    return context
