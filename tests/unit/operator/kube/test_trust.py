"""API servers with an old CA.

kubectl and the agent accept it, but Python 3.13 rejects it by default.
"""

import asyncio
import functools
import json
import ssl
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import ModuleType
from typing import Any
from unittest.mock import AsyncMock

import pytest
import urllib3.connection
import urllib3.util.ssl_
from aiohttp import ClientConnectorCertificateError

from carp_operator.kube.api import Api, ApiError
from carp_operator.kube.session import open_session
from lab.kube.pki import Authority, kubeconfig
from unit.agent.tls_server import TlsServer, answer, read_request

STRICT = ssl.VERIFY_X509_PARTIAL_CHAIN | ssl.VERIFY_X509_STRICT


@pytest.fixture(autouse=True)
def python_3_13(monkeypatch: pytest.MonkeyPatch) -> None:
    """What it does differently, on any Python."""
    ours, theirs = ssl.create_default_context, urllib3.util.ssl_.create_urllib3_context

    def create_default_context(*args: Any, **more: Any) -> ssl.SSLContext:
        context = ours(*args, **more)
        context.verify_flags |= STRICT
        return context

    modules: list[ModuleType] = [urllib3.connection, urllib3.util.ssl_]
    for module in modules:
        monkeypatch.setattr(module, "create_urllib3_context", functools.partial(theirs, verify_flags=STRICT))
    monkeypatch.setattr(ssl, "create_default_context", create_default_context)


def serve(connection: ssl.SSLSocket, _number: int) -> None:
    while read_request(connection):
        connection.sendall(answer(b'{"kind": "Node"}'))


def server(folder: Path) -> TlsServer:
    authority = Authority(folder, identifiers=False)
    return TlsServer(serve, (authority.certificate, *authority.issue("server", "server", hosts=["127.0.0.1"])))


def test_requests_trust_an_old_ca_and_no_other(tmp_path: Path) -> None:
    with server(tmp_path) as old:
        api = Api(str(kubeconfig(tmp_path / "right", old.url, old.ca, {"token": "x"})))
        assert api.get("/api/v1/nodes/a") == {"kind": "Node"}
        api._client.client.rest_client.pool_manager.clear()
        (tmp_path / "other").mkdir()
        other_ca = Authority(tmp_path / "other", identifiers=False)
        api = Api(str(kubeconfig(tmp_path / "wrong", old.url, other_ca.certificate, {"token": "x"})))
        with pytest.raises(ApiError, match="certificate verify failed"):
            api.get("/api/v1/nodes/a")
        api._client.client.rest_client.pool_manager.clear()
        old.errors.clear()


@pytest.mark.slow
def test_threads_connect_at_the_same_time_with_a_client_certificate(tmp_path: Path) -> None:
    """If they load it into one SSLContext, OpenSSL frees it twice, and the process crashes or hangs."""

    def serve_once(connection: ssl.SSLSocket, _number: int) -> None:
        read_request(connection)
        connection.sendall(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}")

    authority = Authority(tmp_path)
    certificate, key = map(str, authority.issue("admin", "admin"))
    with TlsServer(
        serve_once, (authority.certificate, *authority.issue("server", "server", hosts=["127.0.0.1"]))
    ) as closing:
        api = Api(
            str(
                kubeconfig(
                    tmp_path / "config", closing.url, closing.ca, {"client-certificate": certificate, "client-key": key}
                )
            )
        )
        with ThreadPoolExecutor(8) as threads:
            answers = list(threads.map(api.get, ["/version"] * 600))
    assert answers == [{}] * 600


async def test_watches_trust_an_old_ca_and_no_other(tmp_path: Path) -> None:
    with server(tmp_path) as old:
        api = Api(str(kubeconfig(tmp_path / "right", old.url, old.ca, {"token": "x"})))
        async with open_session(api, AsyncMock()) as session, session.get(old.url) as response:
            assert response.ok
        (tmp_path / "other").mkdir()
        other_ca = Authority(tmp_path / "other", identifiers=False)
        api = Api(str(kubeconfig(tmp_path / "wrong", old.url, other_ca.certificate, {"token": "x"})))
        async with open_session(api, AsyncMock()) as session:
            with pytest.raises(ClientConnectorCertificateError):
                await session.get(old.url)
        old.errors.clear()


async def test_lists_and_watches_expect_the_name_that_the_kubeconfig_gives(tmp_path: Path) -> None:
    """As through a tunnel. The certificate is for 127.0.0.1."""
    with server(tmp_path) as tunnel:
        url = tunnel.url.replace("127.0.0.1", "localhost")
        path = kubeconfig(tmp_path / "config", url, tunnel.ca, {"token": "x"})
        config = json.loads(path.read_text())
        config["clusters"][0]["cluster"]["tls-server-name"] = "127.0.0.1"
        path.write_text(json.dumps(config))
        api = Api(str(path))
        assert await asyncio.to_thread(api.get, "/api/v1/nodes/a") == {"kind": "Node"}
        async with open_session(api, AsyncMock()) as session, session.get(url) as response:
            assert response.ok
        api._client.client.rest_client.pool_manager.clear()


async def test_a_session_follows_a_rotation_of_the_ca(tmp_path: Path) -> None:
    """The session that marks pods lasts as long as the process, and the kubelet replaces the file meanwhile."""
    (tmp_path / "former").mkdir()
    ca_file = Authority(tmp_path / "former").certificate
    new = Authority(tmp_path)
    with TlsServer(serve, (new.certificate, *new.issue("server", "server", hosts=["127.0.0.1"]))) as rotated:
        api = Api(str(kubeconfig(tmp_path / "config", rotated.url, ca_file, {"token": "x"})))
        api.configuration.ssl_ca_cert = str(ca_file)
        async with open_session(api, AsyncMock()) as session:
            ca_file.write_bytes(rotated.ca.read_bytes())
            with pytest.raises(ClientConnectorCertificateError):
                await session.get(rotated.url)
            async with session.get(rotated.url) as response:
                assert response.ok
        rotated.errors.clear()
