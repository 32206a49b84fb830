"""Clients that send nothing, or half a request, never shut out a good one. test_control.py has the same for the control socket."""

import asyncio
import contextlib
import select
import socket
import threading
from unittest.mock import Mock

import pytest

from carp_agent import endpoints as agent_endpoints
from carp_common import webserver
from carp_operator import endpoints as operator_endpoints
from carp_sidecar.console import endpoints as sidecar_endpoints
from released.ports import reserved_port
from unit.fake_daemon import DEADLINE_S, FakeDaemon, until
from unit.test_endpoints import exchange, get, served


@contextlib.asynccontextmanager
async def operator():
    with reserved_port() as port:
        async with operator_endpoints.serve(f"127.0.0.1:{port}", bytes, str, str):
            yield "127.0.0.1", port


@contextlib.asynccontextmanager
async def agent():
    server = agent_endpoints.Endpoints("127.0.0.1:0", agent_endpoints.Stats(Mock()), Mock())
    threading.Thread(target=server.run, daemon=True).start()
    await until(lambda: server.bound)
    yield server.bound


def sidecar():
    return served(FakeDaemon())


@pytest.fixture
def crowd(monkeypatch):
    """Opens connections. No deadline of a server ends them, so only making room can help a good client."""
    monkeypatch.setattr(operator_endpoints, "_CONNECTION_S", 600)
    monkeypatch.setattr(agent_endpoints._Handler, "timeout", 600)
    monkeypatch.setattr(webserver, "_CONNECTION_S", 600)
    monkeypatch.setattr(webserver._Handler, "timeout", 600)
    with contextlib.ExitStack() as stack:

        async def connect(address, count, sent):
            clients = select.poll()
            for _ in range(count):
                client = stack.enter_context(await asyncio.to_thread(socket.create_connection, address, DEADLINE_S))
                client.sendall(sent)
                clients.register(client, select.POLLRDHUP)
            return lambda: count - len(clients.poll(0))

        yield connect


@pytest.mark.parametrize("sent", [b"", b"GET /healthz HTTP/1.1\r\nHo"])
@pytest.mark.parametrize("server, limit", [(operator, 384), (agent, 32), (sidecar, 64)])
async def test_silent_clients_make_room(crowd, caplog, server, limit, sent):
    async with server() as address:
        still_open = await crowd(address, limit + 30, sent)
        assert await get(address, "/healthz") == (200, "ok\n")
        await until(lambda: still_open() <= limit)
    assert "ERROR" not in caplog.text


async def test_clients_that_do_not_read_make_room(crowd, monkeypatch):
    page = bytes(16_000_000)  # more than the kernel buffers
    monkeypatch.setattr(sidecar_endpoints, "render", lambda *_: (page, "text/plain"))
    async with sidecar() as address:
        await crowd(address, webserver._CLIENTS, b"GET /metrics HTTP/1.1\r\n\r\n")
        assert await get(address, "/healthz") == (200, "ok\n")


async def test_the_operator_ends_a_silent_connection(monkeypatch):
    monkeypatch.setattr(operator_endpoints, "_CONNECTION_S", 0.5)
    async with operator() as address:
        assert await asyncio.to_thread(exchange, address, b"GET") == (0, "")


async def test_a_malformed_request_leaves_nothing_in_the_log_of_the_operator(caplog):
    async with operator() as address:
        status, _ = await asyncio.to_thread(exchange, address, b"GET / HTTP/1.1\r\nno header\r\n\r\n")
    assert (status, caplog.text) == (400, "")
