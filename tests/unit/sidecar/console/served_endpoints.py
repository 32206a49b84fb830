"""Serves the sidecar's HTTP endpoints on a free port, and sends requests to them."""

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from carp_sidecar.console.endpoints import Endpoints
from carp_sidecar.runtime.measurements import Measurements
from unit.fake_daemon import DEADLINE_S, FakeDaemon, until


@asynccontextmanager
async def served(daemon: FakeDaemon) -> AsyncIterator[tuple[str, int]]:
    """Endpoints on a free port."""
    server = Endpoints("127.0.0.1:0", daemon, Measurements())
    server.start()
    try:
        yield await bound(server)
    finally:
        await server.close()


async def bound(server: Endpoints) -> tuple[str, int]:
    await until(lambda: server.bound is not None)
    assert server.bound
    return server.bound


def exchange(address: tuple[str, int], request: bytes) -> tuple[int, str]:
    """Status and body of one request; (0, "") if the server hung up."""
    with socket.create_connection(address, DEADLINE_S) as client:
        answer = b""
        try:
            client.sendall(request)
            while data := client.recv(65_536):
                answer += data
        except ConnectionError:
            pass
    head, _, body = answer.decode().partition("\r\n\r\n")
    return int(head.split()[1]) if head else 0, body


async def get(address: tuple[str, int], path: str, method: str = "GET") -> tuple[int, str]:
    return await asyncio.to_thread(exchange, address, f"{method} {path} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
