"""The HTTPS client against a real server: rotated credentials, dead and slow connections, and size limits."""

import json
import socket
import ssl
import sys
import threading
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from carp_agent.errors import ApiError, ResponseTooLarge, UsageError
from carp_agent.kube import kubeapi
from carp_agent.kube.kubeapi import ApiConnection, ApiHealth, Server, _describe_error
from carp_common.runtime.logs import Log
from lab.kube.pki import Authority
from unit.agent.tls_server import (
    DEADLINE_S,
    Handler,
    Request,
    TlsServer,
    answer,
    chunk,
    chunked,
    read_request,
    wait_for,
)

TOKEN = "secret-token"


class Client:
    """A connection to a server, with its token file and its log."""

    def __init__(self, server: TlsServer, folder: Path) -> None:
        self.token_file, self.log_file = folder / "token", folder / "log"
        self.token_file.write_text(TOKEN + "\n")
        self._log = self.log_file.open("a")
        self.log = Log(fd=self._log.fileno())
        self.contact = ApiHealth(self.log)
        self.ca_file = folder / "ca.crt"
        self.ca_file.write_bytes(server.ca.read_bytes())
        files = {"token_file": str(self.token_file), "ca_file": str(self.ca_file)}
        self.connection = ApiConnection(Server(server.url, **files), self.contact, "test/1")

    def get(self, path: str = "/x") -> Any:
        return json.loads(self.connection.request("GET", path))

    @property
    def messages(self) -> list[str]:
        self.log.flush()
        return [json.loads(line)["msg"] for line in self.log_file.read_text().splitlines()]

    def close(self) -> None:
        self.connection.close()
        self.log.flush()
        self._log.close()


def replying(*replies: bytes) -> Handler:
    """Answers the n-th request of a connection with the n-th reply, and then closes it."""

    def handle(connection: ssl.SSLSocket, _number: int) -> None:
        for reply in replies:
            if read_request(connection) is None:
                return
            connection.sendall(reply)

    return handle


@pytest.fixture
def client(tmp_path: Path, request: pytest.FixtureRequest) -> Any:
    """A client of the server that the test's parameter handles."""
    with TlsServer(request.param) as server:
        made = Client(server, tmp_path)
        yield made
        made.close()


def test_without_the_cluster_ip_the_agent_connects_to_an_api_server_directly(tmp_path):
    with TlsServer(replying(answer(b"{}"))) as server, socket.socket() as without_rules:
        without_rules.bind(("127.0.0.1", 0))
        cluster_ip = without_rules.getsockname()
        (tmp_path / "token").write_text(TOKEN)
        api = Server(f"https://127.0.0.1:{cluster_ip[1]}", token_file=str(tmp_path / "token"), ca_file=str(server.ca))
        connection = ApiConnection(api, ApiHealth(None), "test/1")
        with pytest.raises(ApiError, match="Connection refused"):
            connection.request("GET", "/x")
        api.behind_service = {cluster_ip: [("127.0.0.1", server.port)]}
        assert connection.request("GET", "/x") == b"{}"
        connection.close()


def test_a_kept_connection_carries_many_requests(tmp_path: Path) -> None:
    seen: list[tuple[int, Request]] = []

    def handle(connection: ssl.SSLSocket, number: int) -> None:
        while request := read_request(connection):
            seen.append((number, request))
            connection.sendall(answer(b'{"a":1}'))

    with TlsServer(handle) as server:
        client = Client(server, tmp_path)
        assert client.get("/one") == {"a": 1}
        client.connection.request(
            "PATCH", "/two?x=1", [{"ä": 1}], media_type="application/json-patch+json", accept="a/b"
        )
        client.close()
    assert [number for number, _ in seen] == [0, 0]
    first, second = (request for _, request in seen)
    assert (first.method, first.target, first.headers["authorization"]) == ("GET", "/one", f"Bearer {TOKEN}")
    assert first.headers["user-agent"] == "test/1"
    assert (second.method, second.target, json.loads(second.body)) == ("PATCH", "/two?x=1", [{"ä": 1}])
    assert (second.headers["content-type"], second.headers["accept"]) == ("application/json-patch+json", "a/b")


@pytest.mark.parametrize("busy_s, messages", [(2, 0), (8, 2)])
def test_only_a_lasting_request_to_wait_is_logged(tmp_path, monkeypatch, busy_s, messages):
    with TlsServer(lambda *_: None) as server:
        client = Client(server, tmp_path)
    with monkeypatch.context() as patch:
        for second in range(busy_s):
            patch.setattr(kubeapi, "time", SimpleNamespace(monotonic=lambda now=second: now))
            client.contact.note("GET", 429, "storage is (re)initializing")
        client.contact.note("GET", 200)
    client.close()
    assert len(client.messages) == messages


def test_token_is_read_for_every_request(tmp_path: Path) -> None:
    good = [TOKEN]

    def handle(connection: ssl.SSLSocket, _number: int) -> None:
        while request := read_request(connection):
            known = request.headers["authorization"] == f"Bearer {good[0]}"
            connection.sendall(answer() if known else answer(b'{"message":"Unauthorized"}', 401))

    with TlsServer(handle) as server:
        client = Client(server, tmp_path)
        client.get()
        good[0] = "another"
        with pytest.raises(ApiError, match="401: Unauthorized") as refused:
            client.get()
        assert refused.value.status == 401
        client.token_file.write_text("another")
        client.get()
        client.close()
        assert client.messages[0].startswith("the API server cannot be used: ")
        assert client.messages[1].startswith("the API server answers again, after ")
        client.log.flush()
        assert TOKEN not in client.log_file.read_text()


@pytest.mark.parametrize("text", ["", "two words", "line\r\nbreak", "x\u00e4"])
def test_an_invalid_token_is_not_sent(tmp_path: Path, text: str) -> None:
    with TlsServer(replying(answer())) as server:
        client = Client(server, tmp_path)
        client.token_file.write_text(text)
        with pytest.raises(ApiError, match="holds no token"):
            client.get()
        client.token_file.unlink()
        with pytest.raises(ApiError, match="cannot be read: No such file"):
            client.get()
        client.close()


def test_ca_is_read_again_when_it_changes(tmp_path: Path) -> None:
    (tmp_path / "new").mkdir()
    new = Authority(tmp_path / "new")
    files = (new.certificate, *new.issue("server", "server", hosts=["127.0.0.1"]))
    with TlsServer(replying(answer()), files) as server:
        client = Client(server, tmp_path)
        (tmp_path / "other").mkdir()
        client.ca_file.write_bytes(Authority(tmp_path / "other").certificate.read_bytes())
        with pytest.raises(ApiError, match="certificate is not trusted") as refused:
            client.get()
        assert refused.value.unreachable
        client.ca_file.write_bytes(new.certificate.read_bytes())
        client.get()
        client.ca_file.write_text("nonsense")
        client.connection.close()
        with pytest.raises(ApiError, match="cannot be used: "):
            client.get()
        client.close()


def test_a_dead_persistent_connection_is_reopened(tmp_path: Path) -> None:
    with TlsServer(replying(answer())) as server:
        client = Client(server, tmp_path)
        client.get()
        client.get()
        assert client.contact.counts() == {("get", 200): 2}
        assert not client.messages
        client.close()


def test_the_start_and_the_end_of_an_outage_are_logged_once(tmp_path: Path) -> None:
    with TlsServer(replying(answer())) as server:
        client = Client(server, tmp_path)
        client.get()
        server.stop()
        for _ in range(3):
            with pytest.raises(ApiError, match="Connection refused") as refused:
                client.get()
            assert (refused.value.status, refused.value.unreachable) == (0, True)
        server.start()
        client.get()
        client.close()
        assert len(client.messages) == 2
        assert client.contact.counts() == {("get", 200): 2, ("get", 0): 3}


@pytest.mark.parametrize(
    "client", [replying(answer(b'{"message":"try\\nlater"}', 429, Retry_After="7"))], indirect=True
)
def test_an_error_has_status_message_and_retry_after(client: Client) -> None:
    with pytest.raises(ApiError, match="HTTP status 429: try later") as refused:
        client.get()
    assert (refused.value.status, refused.value.retry_after_s, refused.value.unreachable) == (429, 7.0, False)


@pytest.mark.parametrize("client", [replying(answer(b"[]", 404))], indirect=True)
def test_a_rejected_request_is_no_outage(client: Client) -> None:
    with pytest.raises(ApiError, match=r"^HTTP status 404$"):
        client.get()
    assert client.contact.last is not None
    assert not client.messages


@pytest.mark.parametrize(
    "client, words",
    [
        (replying(b"SSH-2.0-x\r\n\r\n"), "not HTTP"),
        (replying(answer(b"hello")[:-1]), "closed in the middle"),
        (replying(b"HTTP/1.1 200 OK\r\nContent-Length: 9000000\r\n\r\n" + b"x" * 5_000_000), "too long"),
    ],
    indirect=["client"],
)
def test_a_malformed_http_response_is_an_error(client: Client, words: str) -> None:
    with pytest.raises(ApiError, match=words) as refused:
        client.get()
    assert refused.value.status in {0, 200}
    assert isinstance(refused.value, ResponseTooLarge) == (words == "too long")


def test_a_silent_server_times_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kubeapi, "REQUEST_TIMEOUT_S", 0.2)
    released = threading.Event()

    def handle(connection: ssl.SSLSocket, _number: int) -> None:
        read_request(connection)
        connection.sendall(answer(b"hello")[:-1])
        released.wait(DEADLINE_S)

    with TlsServer(handle) as server:
        client = Client(server, tmp_path)
        with pytest.raises(ApiError, match="no answer in time"):
            client.get()
        released.set()
        client.close()


def test_an_answer_that_trickles_ends_with_the_deadline(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kubeapi, "REQUEST_TIMEOUT_S", 0.2)

    def handle(connection: ssl.SSLSocket, _number: int) -> None:
        read_request(connection)
        connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 4000\r\n\r\n")
        for _ in range(4000):
            connection.sendall(b"x")
            time.sleep(0.0002)

    with TlsServer(handle) as server:
        client = Client(server, tmp_path)
        with pytest.raises(ApiError, match="no answer in time"):
            client.get()
        client.close()


def test_lines_of_a_watch_come_as_they_are_sent(tmp_path: Path) -> None:
    step = threading.Semaphore(0)

    def handle(connection: ssl.SSLSocket, _number: int) -> None:
        read_request(connection)
        connection.sendall(chunked(b'{"a"', b":1}\n{", end=False))
        step.acquire(timeout=DEADLINE_S)
        connection.sendall(chunk(b"}\n") + b"0\r\n\r\n")
        read_request(connection)
        connection.sendall(answer(b"[]"))

    with TlsServer(handle) as server:
        client = Client(server, tmp_path)
        lines = client.connection.stream("/watch", silence_s=DEADLINE_S)
        assert client.contact.counts() == {("watch", 200): 1}
        assert next(lines) == b'{"a":1}'
        step.release()
        assert list(lines) == [b"{}"]
        assert client.get() == [], "the connection goes on after a watch that ended well"
        client.close()


@pytest.mark.parametrize("client", [replying(answer(b'{"message":"too old"}', 410))], indirect=True)
def test_a_refused_watch_is_an_error(client: Client) -> None:
    with pytest.raises(ApiError, match="too old") as refused:
        client.connection.stream("/watch", silence_s=1)
    assert refused.value.status == 410


@pytest.mark.parametrize("client", [replying(chunked(b"{}\n{", end=False))], indirect=True)
def test_a_broken_watch_is_an_error(client: Client) -> None:
    lines = client.connection.stream("/watch", silence_s=DEADLINE_S)
    assert next(lines) == b"{}"
    with pytest.raises(ApiError, match="closed in the middle"):
        next(lines)


def test_a_silent_watch_times_out(tmp_path: Path) -> None:
    released = threading.Event()

    def handle(connection: ssl.SSLSocket, _number: int) -> None:
        read_request(connection)
        connection.sendall(chunked(b"{}\n", end=False))
        released.wait(DEADLINE_S)

    with TlsServer(handle) as server:
        client = Client(server, tmp_path)
        lines = client.connection.stream("/watch", silence_s=0.1)
        assert next(lines) == b"{}"
        with pytest.raises(ApiError, match="no answer in time"):
            next(lines)
        released.set()
        client.close()


@pytest.mark.parametrize("client", [replying(chunked(b"x" * 5_000_000, end=False))], indirect=True)
def test_an_endless_line_of_a_watch_is_rejected(client: Client) -> None:
    with pytest.raises(ResponseTooLarge, match="line of the watch is too long"):
        next(client.connection.stream("/watch", silence_s=DEADLINE_S))


@pytest.mark.parametrize(
    "url",
    [
        "http://x:1",
        "https://",
        "https://x:99999",
        "https://u@x y",
        "x:443",
        "https://[::1",
        "https://a:b:c",
        "https://.x",
        "https://ä",
    ],
)
def test_an_invalid_server_url_is_rejected(url: str) -> None:
    with pytest.raises(UsageError, match="https://HOST:PORT"):
        Server(url, token_file="t", ca_file="c")


@pytest.mark.parametrize(
    "url, host, header, prefix",
    [
        ("https://10.96.0.1:443", "10.96.0.1", "10.96.0.1:443", ""),
        ("https://[fd77::1]:6443", "fd77::1", "[fd77::1]:6443", ""),
        ("https://rancher.example/k8s/clusters/c-1/", "rancher.example", "rancher.example:443", "/k8s/clusters/c-1"),
    ],
)
def test_a_server_url_gives_the_host_its_header_and_the_path_prefix(
    url: str, host: str, header: str, prefix: str
) -> None:
    server = Server(url, token_file="t", ca_file="c")
    assert (server.host, server.host_header, server.prefix) == (host, header, prefix)


def test_a_refused_connection_is_logged(tmp_path: Path) -> None:
    with TlsServer(replying(answer())) as server:
        client = Client(server, tmp_path)
    with pytest.raises(ApiError, match="no connection to"):
        client.get()
    wait_for(lambda: client.messages)
    client.close()


@pytest.mark.parametrize("client", [replying(answer(b"7"))], indirect=True)
def test_token_and_ca_are_read_as_powershell_saves_them(client):
    client.token_file.write_text(TOKEN + "\r\n", encoding="utf-16")
    client.ca_file.write_text("# caf\xe9\n" + client.ca_file.read_text(), encoding="utf-16")
    assert client.get() == 7


def test_an_error_of_tls_is_named_without_a_place_in_the_source():
    error = ssl.SSLError(1, "[SSL: WRONG_VERSION_NUMBER] wrong version number (_ssl.c:1006)")
    error.reason = "WRONG_VERSION_NUMBER"
    assert _describe_error(error) == "WRONG_VERSION_NUMBER"


@pytest.mark.skipif(sys.platform != "linux", reason="needs IP_MINTTL of Linux")
def test_a_request_takes_a_new_connection_if_the_host_of_the_kept_one_has_died(tmp_path):
    """A report about a dead node is urgent, and that node may have had the API server of this connection."""
    ip_minttl = 21  # The kernel drops packets with a lower TTL. Unlike a socket filter, this needs no privilege.
    is_dead, has_ended = threading.Event(), threading.Event()

    def handle(connection, number):
        read_request(connection)
        connection.sendall(answer(json.dumps({"connection": number}).encode()))
        if number == 0:
            connection.setsockopt(socket.IPPROTO_IP, ip_minttl, 255)
            is_dead.set()
            has_ended.wait(2 * kubeapi.REQUEST_TIMEOUT_S)

    with TlsServer(handle) as server:
        client = Client(server, tmp_path)
        try:
            assert client.get() == {"connection": 0}
            assert is_dead.wait(DEADLINE_S)
            assert client.get() == {"connection": 1}
        finally:
            has_ended.set()
            client.close()


@pytest.mark.parametrize("client", [replying(answer())], indirect=True)
def test_a_dead_api_server_behind_the_address_gets_a_new_connection_instead_of_more_time(client, monkeypatch):
    limits_s = []
    connect = socket.create_connection

    def draw(address, limit_s):
        limits_s.append(limit_s)
        if len(limits_s) <= 3:
            raise TimeoutError
        return connect(address, DEADLINE_S)

    monkeypatch.setattr(socket, "create_connection", draw)
    assert client.get() == {}
    assert sum(limits_s[:3]) <= 1
