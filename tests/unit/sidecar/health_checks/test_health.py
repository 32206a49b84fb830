"""Health checks: real attempts on loopback, and real programs. ``protocol/test_health.py`` has the decisions."""

import asyncio
import gc
import os
import select
import socket
import ssl
import struct
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from threading import Event, Thread
from typing import Any

import pytest

from carp_protocol.election.health import HealthStatus
from carp_protocol.errors import BadPacket
from carp_protocol.settings.config import Exec, HealthCheck, HttpGet, LinkUp, Ping, TcpSocket
from carp_sidecar.health_checks import monitor as health
from carp_sidecar.health_checks.http import _parse_status_line_untrusted
from carp_sidecar.kernel.links import Link, Links
from carp_sidecar.runtime import subprocesses
from unit.fake_daemon import DEADLINE_S, until
from unit.sidecar.health_checks.checkers import Changes, check, checker_with, soon

OK = b"HTTP/1.1 200 OK\r\n\r\n"
HINTS = b"HTTP/1.1 103 Early Hints\r\nLink: </style.css>; rel=preload\r\n\r\n"
PASSED = (True, "HTTP status 200")


async def _attempt(check: HealthCheck) -> tuple[bool, str]:
    return (await health.run_attempt(check, Links()))[:2]


@asynccontextmanager
async def server(
    answer: bytes | None, tls: ssl.SSLContext | None = None, seen: list[bytes] | None = None
) -> AsyncIterator[int]:
    """A server on loopback that reads a request and answers; with None it never does."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            request = await reader.readuntil(b"\r\n\r\n")
            if seen is not None:
                seen.append(request)
            if answer is not None:
                writer.write(answer)
                await writer.drain()
            await reader.read()
        except (OSError, asyncio.IncompleteReadError):
            pass
        finally:
            writer.close()

    listening = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=tls)
    try:
        yield listening.sockets[0].getsockname()[1]
    finally:
        for _ in range(20):  # A check can be over before the server has had a turn to accept it.
            await asyncio.sleep(0)
        listening.close()
        await listening.wait_closed()


@contextmanager
def server_in_a_thread(serve: Callable[[socket.socket], object]) -> Iterator[int]:
    """A server on loopback for one connection, which can do what asyncio would not."""

    def run() -> None:
        with suppress(OSError), listening.accept()[0] as connection:
            connection.settimeout(DEADLINE_S)
            serve(connection)

    with socket.create_server(("127.0.0.1", 0)) as listening:
        listening.settimeout(DEADLINE_S)
        Thread(target=run, daemon=True).start()
        yield listening.getsockname()[1]


def reset_when_closed(connection: socket.socket) -> None:
    # A reset would discard what has not been sent.
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def resolve_to(monkeypatch: pytest.MonkeyPatch, *addresses: str) -> None:
    async def look_up(_host: str) -> list[str]:
        return list(addresses)

    monkeypatch.setattr(health, "look_up", look_up)


@pytest.mark.parametrize(
    "status, passed", [(200, True), (204, True), (302, True), (399, True), (400, False), (503, False), (101, False)]
)
async def test_the_http_status_decides_whether_a_check_passes(status: int, passed: bool) -> None:
    async with server(f"HTTP/1.1 {status} Whatever\r\n\r\n".encode()) as port:
        assert await _attempt(check(HttpGet(port=port))) == (passed, f"HTTP status {status}")
        assert await _attempt(check(HttpGet(port=port, statuses=(400, 503)))) == (
            status in (400, 503),
            f"HTTP status {status}",
        )


@pytest.mark.parametrize(
    "answer", [b"SSH-2.0-OpenSSH_9\r\n", b"HTTP/1.1\r\n", b"x" * 100_000, b"HTTP/1.1 abc OK\r\n", b""]
)
async def test_an_answer_that_is_not_http_fails_the_check(answer: bytes) -> None:
    async with server(answer) as port:
        passed, message = await _attempt(check(HttpGet(port=port), timeout_s=1.0 if not answer else DEADLINE_S))
    assert not passed
    assert message in ("the answer is not HTTP", "no answer within 1 s")


HEALTHY_ANSWERS = {
    "continue": b"HTTP/1.1 100 Continue\r\n\r\n" + OK,
    "several interim answers": b"HTTP/1.1 102 Processing\r\n\r\n" * 20 + HINTS + OK,
    "unknown interim answer": b"HTTP/1.1 199 Whatever\r\n\r\n" + OK,
    "interim answer with bare LF": b"HTTP/1.1 103\nLink: </a>\n\n" + OK,
    "large interim answer": b"HTTP/1.1 103 Early Hints\r\nLink: " + b"x" * 1_000_000 + b"\r\n\r\n" + OK,
    "long reason": b"HTTP/1.1 200 " + b"x" * 100_000 + b"\r\n\r\n",
    "version 2.0": b"HTTP/2.0 200 OK\r\n\r\n",
    "version 1.0": b"HTTP/1.0 200 OK\r\n\r\n",
    "no reason": b"HTTP/1.1 200\r\n\r\n",
    "odd spacing": b"HTTP/1.1   200 \t\xe4 \r\n\r\n",
    "bare LF": b"HTTP/1.1 200 OK\nServer: old\n\n",
    "large header": b"HTTP/1.1 200 OK\r\nSet-Cookie: " + b"x" * 1_000_000 + b"\r\n\r\n",
    "body without an end": b"HTTP/1.1 200 OK\r\n\r\n" + b"x" * 1_000_000,
}


@pytest.mark.parametrize("name", HEALTHY_ANSWERS)
async def test_an_unusual_answer_of_a_healthy_server_passes(name: str) -> None:
    async with server(HEALTHY_ANSWERS[name]) as port:
        assert await _attempt(check(HttpGet(port=port))) == PASSED


async def test_the_final_status_counts_unless_an_interim_one_is_asked_for() -> None:
    async with server(HINTS + b"HTTP/1.1 503 Busy\r\n\r\n") as port:
        assert await _attempt(check(HttpGet(port=port))) == (False, "HTTP status 503")
        assert await _attempt(check(HttpGet(port=port, statuses=(103,)))) == (True, "HTTP status 103")


async def test_an_http_answer_is_parsed_byte_by_byte() -> None:
    def serve(connection: socket.socket) -> None:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.recv(4096)
        for byte in HINTS + OK:
            connection.sendall(bytes([byte]))
            time.sleep(0.001)

    with server_in_a_thread(serve) as port:
        assert await _attempt(check(HttpGet(port=port))) == PASSED


async def test_interim_answers_alone_do_not_pass() -> None:
    async with server(HINTS * 5000) as port:
        assert await _attempt(check(HttpGet(port=port))) == (
            False,
            "more than 1000 interim answers (1xx), and no final one",
        )
    with server_in_a_thread(lambda connection: (connection.recv(4096), connection.sendall(HINTS))) as port:
        assert await _attempt(check(HttpGet(port=port))) == (
            False,
            "the connection was closed before the final HTTP status",
        )


async def test_a_redirect_passes_and_is_not_followed() -> None:
    seen: list[bytes] = []
    async with server(b"HTTP/1.1 302 Found\r\nLocation: /login\r\n\r\n", seen=seen) as port:
        assert await _attempt(check(HttpGet(port=port))) == (True, "HTTP status 302")
    assert len(seen) == 1


async def test_a_name_that_does_not_resolve_fails_no_other_check(monkeypatch: pytest.MonkeyPatch) -> None:
    """A resolver that does not answer holds a thread for each lookup."""
    resolve, hangs, problems = socket.getaddrinfo, Event(), list[str]()

    def slow(host: str, *rest: Any, **options: Any) -> Any:
        if host == "far.example" and not options.get("flags"):
            hangs.wait(DEADLINE_S)
            raise socket.gaierror(socket.EAI_AGAIN, "no answer")
        is_near = host == "near.example" and not options.get("flags")
        return resolve("127.0.0.1" if is_near else host, *rest, **options)

    monkeypatch.setattr(socket, "getaddrinfo", slow)
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
    asyncio.get_running_loop().set_exception_handler(lambda _, context: problems.append(context["message"]))
    try:
        async with server(None) as port:
            for action in (
                TcpSocket(host="far.example", port=port),
                HttpGet(host="far.example", port=port),
                Ping(host="far.example"),
            ) * 2:
                assert await _attempt(check(action, timeout_s=0.01)) == (False, "no answer within 0.01 s")
            assert await _attempt(check(TcpSocket(host="near.example", port=port))) == (True, "connected")
    finally:
        hangs.set()
    assert await _attempt(check(TcpSocket(host="far.example", port=1))) == (False, "no answer")
    gc.collect()
    assert not problems


def test_status_line_raises_only_bad_packet() -> None:
    for line in (b"", b"\xff\xff", b"HTTP/1.1", b"HTTP/1.1 2000 x", b"HTTP/2 200"):
        with pytest.raises(BadPacket):
            _parse_status_line_untrusted(line)


async def test_http_request_is_what_was_configured() -> None:
    seen: list[bytes] = []
    async with server(b"HTTP/1.1 200 OK\r\n\r\n", seen=seen) as port:
        action = HttpGet(port=port, path="/ready?deep=1", headers=(("Host", "intranet.example"), ("X-Probe", "1")))
        assert (await _attempt(check(action)))[0]
    lines = seen[0].decode().split("\r\n")
    assert lines[0] == "GET /ready?deep=1 HTTP/1.1"
    assert "Host: intranet.example" in lines
    assert "X-Probe: 1" in lines
    assert "Connection: close" in lines
    assert sum(line.lower().startswith("host:") for line in lines) == 1


async def request_of(**fields: Any) -> list[str]:
    """The lines that a server receives from a check, with PORT instead of its port."""
    seen: list[bytes] = []
    async with server(OK, seen=seen) as port:
        assert await _attempt(check(HttpGet(port=port, **fields))) == PASSED
    return seen[0].decode(errors="replace").replace(f":{port}", ":PORT").split("\r\n")


@pytest.mark.parametrize(
    "path, target",
    [
        ("/ready#top", "/ready"),
        ("/ready?deep=1#top", "/ready?deep=1"),
        ("/größe/€", "/gr%C3%B6%C3%9Fe/%E2%82%AC"),
        ('/a|b/{"c"}', "/a%7Cb/%7B%22c%22%7D"),
        ("/100%", "/100%25"),
        ("/ready?name=€", "/ready?name=%E2%82%AC"),
        ("/a%2Fb/[c];d=e,f:@!$&'()*+~", "/a%2Fb/[c];d=e,f:@!$&'()*+~"),
        ('/query?q=up{job="a"}|b?%', '/query?q=up{job="a"}|b?%'),
    ],
)
async def test_the_path_is_sent_as_a_valid_target(path: str, target: str) -> None:
    assert (await request_of(path=path))[0] == f"GET {target} HTTP/1.1"


@pytest.mark.parametrize(
    "name, given, sent",
    [
        ("Cookie", ["a=1", "b=2"], ["a=1", "b=2"]),
        ("X-Token", ["grün€"], ["grün€"]),
        ("X-Empty", [""], [""]),
        ("Host", [""], ["127.0.0.1:PORT"]),
        ("Host", ["first.example", "second.example"], ["first.example"]),
        ("Host", ["bücher.example:8080"], ["xn--bcher-kva.example:8080"]),
        ("Accept", [], ["*/*"]),
        ("Accept", [""], []),
        ("Accept", ["text/html", "application/json"], ["text/html", "application/json"]),
        ("User-Agent", [""], []),
        ("User-Agent", ["first", "second"], ["first"]),
        ("Content-Length", ["5"], []),
        ("Content-Length", ["0"], ["0"]),
        ("Transfer-Encoding", ["chunked"], []),
    ],
)
async def test_the_request_has_the_configured_headers(name: str, given: list[str], sent: list[str]) -> None:
    lines = await request_of(headers=tuple((name, value) for value in given))
    assert [line.partition(":")[2].strip() for line in lines if line.startswith(f"{name}:")] == sent


async def test_a_check_can_ask_for_a_websocket() -> None:
    lines = await request_of(headers=(("connection", "Upgrade"), ("Upgrade", "websocket")))
    assert [line.lower() for line in lines if line.lower().startswith("connection:")] == ["connection: upgrade"]


@pytest.mark.parametrize(
    "host, header",
    [("::1", "[::1]:PORT"), ("fe80::1%eth0", "[fe80::1]:PORT"), ("bücher.example", "xn--bcher-kva.example:PORT")],
)
async def test_the_host_header_defaults_to_the_checked_address(
    monkeypatch: pytest.MonkeyPatch, host: str, header: str
) -> None:
    resolve_to(monkeypatch, "127.0.0.1")
    assert (await request_of(host=host))[1] == f"Host: {header}"


@contextmanager
def silence_at(address: str, port: int) -> Iterator[None]:
    """The kernel drops every request for a connection, as a firewall would, because the queue of the socket is full."""
    with socket.create_server((address, port), backlog=0), socket.socket() as waiting:
        waiting.setblocking(False)
        waiting.connect_ex((address, port))
        yield


@pytest.mark.parametrize("action", [TcpSocket, HttpGet])
async def test_one_address_of_a_name_is_enough(
    monkeypatch: pytest.MonkeyPatch, action: type[TcpSocket | HttpGet]
) -> None:
    resolve_to(monkeypatch, "127.0.0.2", "127.0.0.3", "127.0.0.1")
    async with server(OK) as port:
        with silence_at("127.0.0.2", port):
            passed, message = await _attempt(check(action(host="web.example", port=port), timeout_s=5.0))
    assert passed, message


async def test_a_name_without_a_working_address_fails_and_leaves_no_socket(monkeypatch: pytest.MonkeyPatch) -> None:
    resolve_to(monkeypatch, "127.0.0.2", "127.0.0.3")
    async with server(OK) as port:
        action = TcpSocket(host="web.example", port=port)
        assert await _attempt(check(action)) == (False, "Connection refused")
        with silence_at("127.0.0.2", port), silence_at("127.0.0.3", port):
            gc.collect()
            before = len(os.listdir("/proc/self/fd"))
            assert await _attempt(check(action, timeout_s=0.1)) == (False, "no answer within 0.1 s")
            await until(lambda: len(os.listdir("/proc/self/fd")) <= before)


async def test_a_connection_that_the_server_resets_at_once_has_opened(monkeypatch: pytest.MonkeyPatch) -> None:
    connect = socket.socket.connect_ex

    def connect_and_be_reset(client: socket.socket, address: tuple[str, int]) -> int:
        """The server is quicker than the check, which learns the result only from its second call."""
        monkeypatch.undo()
        error = connect(client, address)
        select.select([listening], [], [], DEADLINE_S)
        with listening.accept()[0] as connection:
            reset_when_closed(connection)
        return error

    monkeypatch.setattr(socket.socket, "connect_ex", connect_and_be_reset)
    with socket.create_server(("127.0.0.1", 0)) as listening:
        listening.setblocking(False)
        assert await _attempt(check(TcpSocket(port=listening.getsockname()[1]))) == (True, "connected")


def self_signed(folder: Path, kind: str = "ec") -> ssl.SSLContext:
    """TLS of a server whose certificate nobody believes."""
    key, cert = folder / "key.pem", folder / "cert.pem"
    curve = ["-pkeyopt", "ec_paramgen_curve:P-256"] if kind == "ec" else []
    command = ["openssl", "req", "-x509", "-newkey", kind, *curve, "-nodes", "-subj", "/CN=other", "-keyout"]
    made = subprocess.run([*command, str(key), "-out", str(cert)], capture_output=True, check=False, timeout=DEADLINE_S)
    assert made.returncode == 0, made.stderr
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.set_ciphers("DEFAULT:@SECLEVEL=1")  # It may have a short key.
    context.load_cert_chain(cert, key)
    return context


@pytest.mark.needs("openssl")
async def test_https_accepts_any_certificate(tmp_path: Path) -> None:
    async with server(b"HTTP/1.1 200 OK\r\n\r\n", tls=self_signed(tmp_path)) as port:
        assert await _attempt(check(HttpGet(port=port, scheme="HTTPS"))) == (True, "HTTP status 200")


@pytest.mark.needs("openssl")
@pytest.mark.parametrize(
    "host, given, name",
    [
        ("web.example", "", "web.example"),
        ("web.example:8443", "", "web.example"),
        ("web.example.:8443", "", "web.example"),
        (" web.example ", "", "web.example"),
        ("", "", None),
        ("[fe80::1%eth0]:8443", "", None),
        ("[::1]:8443", "", None),
        (".example", "", "-"),
        ("web.example", "backend.example", "backend.example"),
    ],
)
async def test_https_names_the_host_that_the_request_is_for(
    tmp_path: Path, host: str, given: str, name: str | None
) -> None:
    """Ingress controllers end a handshake that names no host of theirs."""
    tls, asked = self_signed(tmp_path), list[str | None]()

    def choose(_socket: ssl.SSLObject, asked_for: str | None, _context: ssl.SSLContext) -> int | None:
        asked.append(asked_for)
        return None if asked_for == name else ssl.ALERT_DESCRIPTION_UNRECOGNIZED_NAME

    tls.sni_callback = choose
    headers = (("host", host),) if host else ()
    async with server(b"HTTP/1.1 200 OK\r\n\r\n", tls=tls) as port:
        passed, message = await _attempt(check(HttpGet(port=port, scheme="HTTPS", headers=headers, server_name=given)))
    assert (passed, asked) == ((True, [name]) if name != "-" else (False, [])), message


@pytest.mark.needs("openssl")
@pytest.mark.parametrize(
    "key, cipher",
    [
        ("ec", "ECDHE-ECDSA-AES128-SHA"),
        ("rsa:1024", "ECDHE-RSA-AES256-SHA"),
        ("rsa:1024", "ECDHE-RSA-AES128-GCM-SHA256"),
    ],
)
async def test_https_with_an_old_cipher_or_a_short_key(tmp_path: Path, key: str, cipher: str) -> None:
    tls = self_signed(tmp_path, key)
    tls.maximum_version = ssl.TLSVersion.TLSv1_2
    tls.set_ciphers(f"{cipher}:@SECLEVEL=1")
    async with server(OK, tls=tls) as port:
        assert await _attempt(check(HttpGet(port=port, scheme="HTTPS"))) == PASSED


async def test_https_goes_on_with_a_server_that_knows_no_secure_renegotiation() -> None:
    """OpenSSL cannot play such a server.

    So this one sends a hello without extensions, and then ends the handshake with an alert.
    """
    # TLS 1.2, random, no session, cipher, no compression
    hello = b"\x03\x03" + bytes(32) + b"\x00" + b"\xc0\x2f" + b"\x00"
    handshake = b"\x16\x03\x03" + struct.pack("!HI", len(hello) + 4, 2 << 24 | len(hello)) + hello
    access_denied = b"\x15\x03\x03\x00\x02\x02\x31"

    def serve(connection: socket.socket) -> None:
        connection.recv(4096)
        connection.sendall(handshake + access_denied)
        connection.recv(4096)

    with server_in_a_thread(serve) as port:
        _, message = await _attempt(check(HttpGet(port=port, scheme="HTTPS")))
    assert "access denied" in message


@pytest.mark.needs("openssl")
async def test_https_to_a_server_that_chooses_its_service_by_alpn(tmp_path: Path) -> None:
    tls = self_signed(tmp_path)
    tls.set_alpn_protocols(["http/1.1"])

    def serve(connection: socket.socket) -> None:
        with tls.wrap_socket(connection, server_side=True) as secured:
            secured.recv(4096)
            if secured.selected_alpn_protocol() == "http/1.1":
                secured.sendall(OK)

    with server_in_a_thread(serve) as port:
        assert await _attempt(check(HttpGet(port=port, scheme="HTTPS"))) == PASSED


@pytest.mark.needs("openssl")
@pytest.mark.parametrize("reset", [False, True])
async def test_https_to_a_server_that_closes_without_notice(tmp_path: Path, reset: bool) -> None:
    tls = self_signed(tmp_path)

    def serve(connection: socket.socket) -> None:
        if reset:
            reset_when_closed(connection)
        with tls.wrap_socket(connection, server_side=True) as secured:
            secured.recv(4096)
            secured.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

    with server_in_a_thread(serve) as port:
        assert await _attempt(check(HttpGet(port=port, scheme="HTTPS"))) == PASSED


async def test_a_check_of_a_silent_server_times_out() -> None:
    async with server(None) as port:
        assert await _attempt(check(HttpGet(port=port), timeout_s=0.05)) == (False, "no answer within 0.05 s")


async def test_a_check_passes_although_this_process_runs_later_than_its_timeout():
    async def starve():
        while True:
            time.sleep(0.06)  # noqa: ASYNC251 - it stands for other programs
            await asyncio.sleep(0)

    def serve(connection):
        connection.recv(999)
        connection.sendall(OK)

    starving = asyncio.create_task(starve())
    with server_in_a_thread(serve) as port:
        result = await _attempt(check(HttpGet(port=port), timeout_s=0.05))
    starving.cancel()
    assert result == PASSED


async def test_a_tcp_check_passes_only_if_the_connection_opens() -> None:
    async with server(None) as port:
        assert await _attempt(check(TcpSocket(port=port))) == (True, "connected")
    assert await _attempt(check(TcpSocket(port=port))) == (False, "Connection refused")


async def test_https_to_a_server_without_tls_fails() -> None:
    async with server(b"HTTP/1.1 200 OK\r\n\r\n" * 10) as port:
        passed, message = await _attempt(check(HttpGet(port=port, scheme="HTTPS"), timeout_s=2.0))
    assert not passed
    assert message.isprintable()
    assert message


async def test_a_handshake_that_the_server_ends_has_a_message() -> None:
    with server_in_a_thread(lambda connection: connection.recv(4096)) as port:
        assert await _attempt(check(HttpGet(port=port, scheme="HTTPS"))) == (
            False,
            "the connection was closed during the TLS handshake",
        )


async def test_a_check_of_an_unknown_host_name_fails() -> None:
    passed, message = await _attempt(check(TcpSocket(port=1, host="nowhere.invalid")))
    assert not passed
    assert message
    assert (await _attempt(check(TcpSocket(port=1, host="x" * 300))))[0] is False


@pytest.mark.parametrize(
    "script, passed, message",
    [
        ("exit 0", True, "exit code 0"),
        ("echo fine", True, "fine"),
        ("echo first; echo 'disk full' >&2; exit 3", False, "exit code 3: disk full"),
        ("kill -9 $$", False, "ended by SIGKILL"),
        ("printf 'a\\033[2Jb'; exit 1", False, "exit code 1: a [2Jb"),
    ],
)
async def test_the_exit_code_decides_whether_an_exec_check_passes(script: str, passed: bool, message: str) -> None:
    assert await _attempt(check(Exec(command=("/bin/sh", "-c", script)))) == (passed, message)


async def test_an_exec_check_passes_although_this_process_is_paused_beyond_its_timeout():
    attempt = asyncio.create_task(_attempt(check(Exec(command=("/bin/sleep", "0.3")), timeout_s=2.0)))
    asyncio.get_running_loop().call_later(0.2, time.sleep, 2.1)
    assert await attempt == (True, "exit code 0")


async def test_an_exec_check_of_a_missing_program_fails() -> None:
    passed, message = await _attempt(check(Exec(command=("/nonexistent/probe",))))
    assert not passed
    assert message.startswith("exit code 127: ")
    assert "/nonexistent/probe: not found" in message


async def test_exec_output_is_bounded() -> None:
    command = (sys.executable, "-c", "import sys; sys.stdout.write('x' * 3_000_000 + '\\nlast')")
    assert await _attempt(check(Exec(command=command))) == (True, "last")


async def test_a_child_that_keeps_the_output_open_does_not_hold_the_check_up() -> None:
    started = time.monotonic()
    passed, _ = await _attempt(check(Exec(command=("/bin/sh", "-c", "sleep 30 & exit 0"))))
    assert passed
    assert time.monotonic() - started < 15


async def test_timeout_kills_the_whole_process_group(tmp_path: Path) -> None:
    pid_file = tmp_path / "pid"
    script = f"sleep 300 & echo $! > {pid_file}.new; mv {pid_file}.new {pid_file}; wait"
    passed, message = await _attempt(check(Exec(command=("/bin/sh", "-c", script)), timeout_s=2.0))
    assert (passed, message) == (False, "killed after 2 s")
    grandchild = int(pid_file.read_text())
    await until(lambda: not alive(grandchild))


async def test_a_program_that_cannot_be_killed_fails_the_check_and_is_not_started_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A file server is gone: whoever reads from it cannot even be killed."""
    monkeypatch.setattr(subprocesses, "_kill_group", lambda _: None)
    monkeypatch.setattr(subprocesses, "_KILL_TIMEOUT_S", 0.05)
    runs, hung = tmp_path / "runs", tmp_path / "hung"
    os.mkfifo(hung)
    probe = check(Exec(command=("/bin/sh", "-c", f"echo >> {runs}; read line < {hung}")), timeout_s=1.0)
    assert await _attempt(probe) == (False, "killed after 1 s")
    assert await _attempt(probe) == (
        False,
        "not started again, because it was killed and has not ended; something that it uses hangs",
    )
    assert len(runs.read_text()) == 1
    server = os.open(hung, os.O_RDWR)
    try:
        os.write(server, b"\n\n")  # it is back
        await until(lambda: all(process.returncode is not None for process in subprocesses._stuck_processes.values()))
        assert (await _attempt(probe))[0]
    finally:
        os.close(server)
    assert not subprocesses._stuck_processes


def alive(pid: int) -> bool:
    """Whether the process runs; a zombie that its new parent has not buried yet does not."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        # It may be buried between the opening of the file and the read.
        return False


async def test_programs_inherit_no_descriptor_and_no_systemd_variable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NOTIFY_SOCKET", "/run/systemd/notify")
    number = os.dup2(0, 200, inheritable=True)
    try:
        script = f"test -e /proc/$$/fd/{number} && echo inherited && exit 1; echo ${{NOTIFY_SOCKET:-none}}"
        assert await _attempt(check(Exec(command=("/bin/sh", "-c", script)))) == (True, "none")
    finally:
        os.close(number)


async def test_a_link_is_looked_at_when_it_changes() -> None:
    """The period is ten minutes."""
    links, changes = Links(), Changes()
    eth1 = Link(index=3, name="eth1", mac="02:00:00:00:00:01", up=True, running=True)
    checker = await checker_with(
        changes, check(LinkUp(interface="eth1"), period_s=600.0, failure_threshold=1), links=links
    )
    try:
        assert await soon(changes.get()) == ("web", False, "there is no interface eth1")
        for link, change in (
            (eth1, (True, "has a carrier")),
            (replace(eth1, running=False), (False, "has no carrier")),
        ):
            links.put_link(link)
            checker.links_changed()
            assert await soon(changes.get()) == ("web", *change)
        links.put_link(eth1)
        checker.links_changed()
        await until(lambda: checker.standings()[0][1] is HealthStatus.RECOVERING)
        assert checker.snapshot()[0]["message"].startswith("has no carrier; has to pass for 1 s, because")
        assert await soon(changes.get()) == ("web", True, "has a carrier")
    finally:
        await checker.close()


async def test_the_debug_log_shows_each_attempt(caplog):
    caplog.set_level("DEBUG", "carp_sidecar.health")
    changes = Changes()
    async with server(OK) as port:
        checker = await checker_with(changes, check(HttpGet(port=port)))
        await soon(changes.get())
        await checker.close()
    assert "health check web: passed=True, HTTP status 200" in caplog.messages


async def test_a_failing_check_shows_its_http_status():
    changes = Changes()
    async with server(b"HTTP/1.1 503 Whatever\r\n\r\n") as port:
        checker = await checker_with(changes, check(HttpGet(port=port), failure_threshold=1))
        await soon(changes.get())
        (shown,) = checker.snapshot()
        await checker.close()
    assert shown["http_status"] == 503


async def test_checker_reports_changes_and_shows_its_state(tmp_path: Path) -> None:
    flag, changes = tmp_path / "up", Changes()
    action = Exec(command=("/usr/bin/test", "-e", str(flag)))
    checker = await checker_with(changes, check(action, period_s=0.02, success_threshold=2, failure_threshold=2))
    assert checker.snapshot() == [
        {
            "name": "web",
            "passing": None,
            "message": "not checked yet",
            "http_status": 0,
            "consecutive": 0,
            "last_passed": None,
        }
    ]
    assert checker.standings()[0][1] is HealthStatus.UNKNOWN
    try:
        assert await soon(changes.get()) == ("web", False, "exit code 1")
        flag.touch()
        assert await soon(changes.get()) == ("web", True, "exit code 0")
        assert checker.standings()[0][1] is HealthStatus.PASSING
        flag.unlink()
        assert await soon(changes.get()) == ("web", False, "exit code 1")
        assert checker.snapshot()[0]["passing"] is False
        assert checker.snapshot()[0]["consecutive"] >= 2
    finally:
        await checker.close()
    assert checker.snapshot() == []


async def test_initial_delay_is_kept() -> None:
    changes = Changes()
    started = time.monotonic()
    checker = await checker_with(changes, check(Exec(command=("/bin/true",)), initial_delay_s=0.2, period_s=5.0))
    try:
        await soon(changes.get())
    finally:
        await checker.close()
    assert time.monotonic() - started >= 0.2


async def test_update_keeps_unchanged_checks_and_restarts_changed_ones() -> None:
    changes = Changes()
    kept = HealthCheck(name="kept", action=Exec(command=("/bin/true",)), period_s=600.0, timeout_s=DEADLINE_S)
    old = HealthCheck(name="changed", action=Exec(command=("/bin/true",)), period_s=600.0, timeout_s=DEADLINE_S)
    new = HealthCheck(
        name="changed", action=Exec(command=("/bin/false",)), period_s=600.0, timeout_s=DEADLINE_S, failure_threshold=1
    )
    checker = await checker_with(changes, kept, old)
    try:
        assert {(await soon(changes.get()))[:2], (await soon(changes.get()))[:2]} == {("kept", True), ("changed", True)}
        checker.update((new, kept))
        assert [(state["name"], state["passing"]) for state in checker.snapshot()] == [
            ("changed", None),
            ("kept", True),
        ]
        assert [status for _, status in checker.standings()] == [HealthStatus.PASSING] * 2, "the last result counts"
        assert (await soon(changes.get()))[:2] == ("changed", False)
        assert changes.empty()
        checker.update((kept,))
        assert [state["name"] for state in checker.snapshot()] == ["kept"]
    finally:
        await checker.close()


async def test_close_kills_a_running_program(tmp_path: Path) -> None:
    pid_file = tmp_path / "pid"
    script = f"echo $$ > {pid_file}.new; mv {pid_file}.new {pid_file}; sleep 300"
    checker = await checker_with(Changes(), check(Exec(command=("/bin/sh", "-c", script))))
    await until(pid_file.exists)
    await checker.close()
    await until(lambda: not alive(int(pid_file.read_text())))


async def test_an_internal_error_fails_a_check_which_is_then_tried_again(monkeypatch):
    results = iter([1, 0])
    monkeypatch.setattr(
        "carp_sidecar.health_checks.monitor._link_up", lambda *_: (bool(1 / next(results, 1)), "has a carrier")
    )
    changes = Changes()
    checker = await checker_with(
        changes, check(LinkUp(interface="eth0"), period_s=0.01, success_threshold=1, failure_threshold=1)
    )
    try:
        seen = [await soon(changes.get()) for _ in range(3)]
    finally:
        await checker.close()
    assert [passing for _, passing, _ in seen] == [True, False, True]
    assert "ZeroDivisionError" in seen[1][2]


def test_a_passing_check_ignores_refused_connections_for_its_restart_grace():
    state = health.CheckState(check(HttpGet(port=1), restart_grace_s=30.0), HealthStatus.FAILING)
    assert not state.tolerates(was_refused=True, now=0.0)  # It has never passed.
    state.observe(True, "HTTP status 200", 1.0)
    assert not state.tolerates(was_refused=False, now=2.0)  # Status 503 counts at once.
    assert [state.tolerates(was_refused=True, now=now) for now in (10.0, 39.0, 40.0)] == [True, True, False]


async def test_a_reset_counts_like_a_refusal_for_the_restart_grace():
    with server_in_a_thread(reset_when_closed) as port:
        assert (await health.run_attempt(check(HttpGet(port=port)), Links())).was_refused


async def test_a_check_fails_when_its_server_stays_away_beyond_the_restart_grace():
    changes = Changes()
    async with server(OK) as port:
        quick = check(HttpGet(port=port), failure_threshold=1, period_s=0.01, restart_grace_s=0.3)
        checker = await checker_with(changes, quick)
        await soon(changes.get())
        stopped_at = time.monotonic()
    try:
        assert await soon(changes.get()) == ("web", False, "Connection refused")
        assert time.monotonic() - stopped_at >= 0.3
    finally:
        await checker.close()
