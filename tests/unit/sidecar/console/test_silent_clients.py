"""Clients that send nothing, or half a request, never shut out a good one.

test_control.py has the same for the control socket.
"""

import asyncio
import contextlib
import gc
import itertools
import select
import socket
import threading
from unittest.mock import Mock

import pytest

from carp_agent import endpoints as agent_endpoints
from carp_common.runtime import webserver
from carp_operator import endpoints as operator_endpoints
from carp_sidecar.console import endpoints as sidecar_endpoints
from released.ports import reserved_port
from unit.fake_daemon import DEADLINE_S, FakeDaemon, group_status, until
from unit.sidecar.console.served_endpoints import get, served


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
    monkeypatch.setattr(webserver, "_CLIENT_TIMEOUT_S", 600)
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
@pytest.mark.parametrize("server", [operator, agent, sidecar])
async def test_silent_clients_make_room(crowd, caplog, server, sent):
    limit = webserver._MAX_WAITING_CLIENTS
    async with server() as address:
        still_open = await crowd(address, limit + 30, sent)
        assert await get(address, "/healthz") == (200, "ok\n")
        await until(lambda: still_open() <= limit)
    assert "ERROR" not in caplog.text


def unread_responses():
    return sum(bool(one.total_outbufs_len) for one in gc.get_objects() if type(one) is webserver._Connection)


async def test_clients_that_do_not_read_make_room(crowd, monkeypatch):
    page = bytes(16_000_000)  # more than the kernel buffers
    monkeypatch.setattr(sidecar_endpoints, "render", lambda *_: (page, "text/plain"))
    async with sidecar() as address:
        await crowd(address, webserver._MAX_UNREAD_RESPONSES + 4, b"GET /metrics HTTP/1.1\r\n\r\n")
        assert await get(address, "/healthz") == (200, "ok\n")
        assert await get(address, "/metrics", "HEAD") == (200, "")
        await until(lambda: unread_responses() == webserver._MAX_UNREAD_RESPONSES)


@pytest.mark.needs("ipv6")
async def test_the_operator_answers_both_ip_versions_at_the_address_of_the_chart():
    with reserved_port() as port:
        async with operator_endpoints.serve(f":{port}", lambda: b"figures", str, lambda: "standby"):
            assert await get(("127.0.0.1", port), "/readyz") == (503, "standby\n")
            assert await get(("::1", port), "/metrics") == (200, "figures")
            assert (await get(("::1", port), "/"))[0] == 404


async def test_the_operator_accepts_a_port_alone():
    with reserved_port() as port:
        async with operator_endpoints.serve(str(port), bytes, str, str):
            assert await get(("127.0.0.1", port), "/healthz") == (200, "ok\n")


@pytest.mark.parametrize("server", [operator, agent])
async def test_only_the_sidecar_has_rate_limits(monkeypatch, server):
    """Other clients could make the kubelet's probes fail."""
    monkeypatch.setattr(webserver.TokenBucket, "take", lambda *_: False)
    async with server() as address:
        assert await get(address, "/healthz") == (200, "ok\n")


async def test_a_hundred_groups_can_be_probed_at_once():
    names = [f"group-{number}" for number in range(100)]
    async with served(FakeDaemon(*(group_status(name, master=None) for name in names))) as address:
        answers = await asyncio.gather(*(get(address, f"/groups/{name}/master") for name in names))
        assert answers == [(503, "BACKUP\n")] * 100


async def test_255_groups_can_be_probed_once_a_second(monkeypatch):
    clock = itertools.count(step=1 / 255)
    take = webserver.TokenBucket.take
    monkeypatch.setattr(webserver.TokenBucket, "take", lambda bucket, _now: take(bucket, next(clock)))
    monkeypatch.setattr(webserver, "_PAUSE_S", 0)
    async with served(FakeDaemon(group_status("web", master=None))) as address:
        for _ in range(7):
            answers = await asyncio.gather(*(get(address, "/groups/web/master") for _ in range(50)))
            assert answers == [(503, "BACKUP\n")] * 50


@pytest.mark.parametrize("path", ["/groups/intranet/master", "/metrics", "/readyz", "/unknown"])
async def test_a_path_beyond_its_rate_limit_is_refused_and_does_not_affect_healthz(monkeypatch, path):
    monkeypatch.setattr(sidecar_endpoints, "_RATES", dict.fromkeys(sidecar_endpoints._RATES, 0))
    monkeypatch.setattr(webserver, "_MAX_WAITING_CLIENTS", 1)  # This is the burst, and no token comes back.
    daemon = FakeDaemon()
    async with served(daemon) as address:
        assert [(await get(address, path))[0] == 429 for _ in range(3)] == [False, True, True]
        assert await get(address, "/healthz?verbose") == (200, "ok\n")
        assert daemon.caught_up <= 2


async def test_a_path_whose_requests_hang_has_a_limited_queue_and_does_not_delay_healthz(crowd, monkeypatch):
    may_go_on = threading.Event()
    monkeypatch.setattr(sidecar_endpoints, "in_slices", lambda *_: (may_go_on.wait(DEADLINE_S) and b"", "text/plain"))
    monkeypatch.setattr(webserver, "_MAX_QUEUED_REQUESTS", 5)
    async with sidecar() as address:
        still_open = await crowd(address, 30, b"GET /metrics HTTP/1.1\r\n\r\n")
        await until(lambda: still_open() <= 5 + webserver._THREADS)
        assert await get(address, "/healthz") == (200, "ok\n")
        may_go_on.set()
