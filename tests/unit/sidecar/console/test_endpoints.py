"""The HTTP endpoints, with real requests on the loopback interface, a hung event loop and an address in use."""

import asyncio
import logging
import socket
import subprocess
import sys
import threading
import time

import pytest

from carp_common.runtime import webserver
from carp_protocol.errors import ConfigError
from carp_protocol.settings.reader import read_document
from carp_sidecar.console import endpoints
from carp_sidecar.console.endpoints import Endpoints, parse_address
from carp_sidecar.runtime.measurements import Measurements
from unit.fake_daemon import DEADLINE_S, FakeDaemon, group_status, until
from unit.sidecar.console.served_endpoints import bound, exchange, get, served


async def test_each_endpoint_responds() -> None:
    daemon = FakeDaemon()
    async with served(daemon) as address:
        assert await get(address, "/healthz") == (200, "ok\n")
        assert await get(address, "/readyz?verbose") == (200, "ok\n")
        status, page = await get(address, "/metrics")
        assert status == 200
        assert 'carp_state{group="intranet",state="BACKUP"} 1.0' in page
        assert "process_resident_memory_bytes" in page
        assert daemon.caught_up == 2
        assert (await get(address, "/"))[0] == 404
        assert await get(address, "/healthz", "HEAD") == (200, "")
        assert await get(address, "/healthz", "OPTIONS") == (200, "ok\n")
        assert (await get(address, "/healthz", "POST"))[0] == 501


@pytest.mark.parametrize(
    "sent",
    [
        b"OPTIONS /healthz HTTP/1.0\r\n\r\n",
        b"GET /healthz HTTP/1.1\r\n\r\n",
        b"GET /healthz HTTP/1.0\n\n",
        b"GET /healthz HTTP/1.1\r\nHost: fd00::1:10112\r\nAccept: */*\r\n\r\n",
        b"GET /healthz HTTP/1.1\r\nHost: x\r\nhost: y\r\n\r\n",
        b"GET /healthz HTTP/1.1\r\nHost:\r\nConnection: keep-alive\r\n\r\n",
        b"GET /healthz HTTP/1.1\r\nHost: x\r\n\r\nGET /metrics HTTP/1.1\r\nHost: x\r\n\r\n",
    ],
)
async def test_a_handwritten_probe_gets_one_response_and_is_disconnected(sent: bytes) -> None:
    async with served(FakeDaemon()) as address:
        assert await asyncio.to_thread(exchange, address, sent) == (200, "ok\n")


async def test_an_idle_server_does_not_wake_up(monkeypatch: pytest.MonkeyPatch) -> None:
    timeouts = []
    poll = webserver.wasyncore.poll2

    def recording_poll(timeout_s, sockets):
        timeouts.append(timeout_s)
        poll(timeout_s, sockets)

    monkeypatch.setattr(webserver.wasyncore, "poll2", recording_poll)
    async with served(FakeDaemon()) as address:
        assert await get(address, "/healthz") == (200, "ok\n")
        await until(lambda: timeouts[0] is None and timeouts[-1] is None)


async def test_not_ready_names_the_group_and_the_interface() -> None:
    message = "interface vmx1 does not exist yet; the group starts when it does"
    daemon = FakeDaemon(
        group_status(), group_status("uplink", interface="vmx1", interface_state="missing", warnings=[message])
    )
    async with served(daemon) as address:
        assert await get(address, "/readyz") == (503, f"group uplink: {message}\n")
        assert (await get(address, "/healthz"))[0] == 200


async def test_a_lone_host_is_ready_again_when_its_address_conflict_is_over() -> None:
    async with served(FakeDaemon(group_status(peers=[], address_conflicts=1))) as address:
        assert await get(address, "/readyz") == (200, "ok\n")


async def test_the_master_endpoint_reports_the_state() -> None:
    here = {"source": "172.27.27.3", "local": True}
    held, missing = ({"address": "172.27.27.13", "held": held} for held in (True, False))
    daemon = FakeDaemon(
        group_status(),
        group_status("lonely", master=None),
        group_status("good", state="MASTER", master=here, addresses=[held]),
        group_status("empty", state="MASTER", master=here, addresses=[held, missing]),
        group_status("leaves", state="HANDOVER", master=here, addresses=[held]),
    )
    async with served(daemon) as address:
        assert await get(address, "/groups/good/master") == (200, "MASTER: the master is 172.27.27.3\n")
        assert await get(address, "/groups/intranet/master") == (503, "BACKUP: the master is 172.27.27.2\n")
        assert await get(address, "/groups/lonely/master") == (503, "BACKUP\n")
        assert await get(address, "/groups/empty/master") == (
            503,
            "MASTER, but the kernel does not have 172.27.27.13\n",
        )
        assert await get(address, "/groups/leaves/master") == (503, "HANDOVER\n")
        assert (await get(address, "/groups/other/master"))[0] == 404
        assert (await get(address, "/groups//master"))[0] == 404
        daemon.kernel_answers = False
        assert await get(address, "/groups/good/master") == (503, "MASTER, but the kernel does not answer\n")


async def test_a_hung_loop_is_unhealthy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(endpoints, "_LOOP_TIMEOUT_S", 0.05)
    answers: list[tuple[int, str]] = []
    async with served(FakeDaemon()) as address:
        asker = threading.Thread(target=lambda: answers.append(exchange(address, b"GET /healthz HTTP/1.0\r\n\r\n")))
        asker.start()
        asker.join(DEADLINE_S)  # blocks the loop, as a defect would
        assert answers == [(503, "the event loop did not answer within 0.05 s\n")]
        monkeypatch.undo()
        assert (await get(address, "/healthz"))[0] == 200


async def test_a_kernel_that_does_not_answer_does_not_stop_a_scrape(caplog: pytest.LogCaptureFixture) -> None:
    daemon = FakeDaemon()
    daemon.kernel_answers = False
    async with served(daemon) as address:
        assert (await get(address, "/metrics"))[0] == 200
        assert (await get(address, "/healthz"))[0] == 503
    assert "so the metrics may be out of date" in caplog.text


async def test_a_bug_in_a_handler_is_a_500_and_a_log_line(caplog: pytest.LogCaptureFixture) -> None:
    daemon = FakeDaemon()
    async with served(daemon) as address:
        daemon.document = {}
        assert (await get(address, "/metrics"))[0] == 500
        assert (await get(address, "/healthz"))[0] == 200
    assert "/metrics failed because of an internal error" in caplog.text


def has_ipv6_loopback() -> bool:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


WILDCARD_CASES = [("0.0.0.0", "127.0.0.1", "127.0.0.2")]
if has_ipv6_loopback():  # Without ::1, the server has no separate IPv6 socket for this host that could be tested.
    WILDCARD_CASES.append(("[::]", "::1", "127.0.0.1"))


@pytest.mark.parametrize("everywhere, near, far", WILDCARD_CASES)
async def test_idle_remote_clients_do_not_block_local_ones(everywhere: str, near: str, far: str) -> None:
    """``far`` is on this host too, but its connections reach the socket that remote clients use."""
    server = Endpoints(f"{everywhere}:0", FakeDaemon(), Measurements())
    server.start()
    remote_clients: list[socket.socket] = []
    try:
        _, port = await bound(server)
        for address in (near, far):
            assert await get((address, port), "/healthz") == (200, "ok\n")
        remote_clients += [
            await asyncio.to_thread(socket.create_connection, (far, port), DEADLINE_S)
            for _ in range(2 * webserver._MAX_WAITING_CLIENTS)
        ]
        assert await get((near, port), "/healthz") == (200, "ok\n")
        assert await get((far, port), "/healthz") == (200, "ok\n")
    finally:
        for remote_client in remote_clients:
            remote_client.close()
        await server.close()


async def test_the_port_is_shared_with_no_other_program() -> None:
    server = Endpoints("0.0.0.0:0", FakeDaemon(), Measurements())
    server.start()
    try:
        _, port = await bound(server)
        for address in ("127.0.0.1", "0.0.0.0"):
            with pytest.raises(OSError, match="Address already in use"):
                socket.create_server((address, port))
    finally:
        await server.close()


async def test_a_client_that_sends_too_slowly_is_disconnected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(webserver, "_CLIENT_TIMEOUT_S", 0.3)

    def drip(address: tuple[str, int]) -> float:
        started = time.monotonic()
        with socket.create_connection(address, DEADLINE_S) as client:
            client.settimeout(0.05)
            while time.monotonic() - started < DEADLINE_S:
                try:
                    client.send(b"G")
                    if not client.recv(1):
                        break
                except TimeoutError:
                    continue
                except ConnectionError:
                    break
        return time.monotonic() - started

    async with served(FakeDaemon()) as address:
        assert await asyncio.to_thread(drip, address) < 5


async def test_a_taken_address_is_a_warning_and_tried_again(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        server = Endpoints(f"127.0.0.1:{port}", FakeDaemon(), Measurements(), bind_retry_s=0.02)
        server.start()
        await until(lambda: "cannot listen" in caplog.text)
    try:
        address = await bound(server)
        assert (await get(address, "/healthz"))[0] == 200
    finally:
        await server.close()
    assert caplog.text.count("cannot listen") == 1
    assert f"cannot listen on 127.0.0.1:{port} for metrics: Address already in use" in caplog.text


async def test_no_server_starts_without_a_listen_address() -> None:
    server = Endpoints("", FakeDaemon(), Measurements())
    server.start()
    assert server.bound is None
    await server.close()


@pytest.mark.parametrize(
    "text, address",
    [
        ("", None),
        ("127.0.0.1:10112", ("127.0.0.1", 10112)),
        ("[::1]:0", ("::1", 0)),
        ("localhost:80", ("localhost", 80)),
        ("0.0.0.0:1", ("0.0.0.0", 1)),
        (":10112", ("", 10112)),
        ("::1:10112", ("::1", 10112)),
    ],
)
def test_listen_addresses_are_parsed(text: str, address: tuple[str, int] | None) -> None:
    assert parse_address(text) == address
    assert read_document({"metrics_address": text}, load_key=lambda _path: b"").metrics_address == text


@pytest.mark.parametrize(
    "text", ["10112", "127.0.0.1", "127.0.0.1:", "127.0.0.1:http", "127.0.0.1:70000", "fd00::1", "x:-1", "a b:1"]
)
def test_bad_addresses_are_problems_of_the_configuration(text: str) -> None:
    with pytest.raises(ConfigError) as raised:
        Endpoints(text, FakeDaemon(), Measurements())
    [problem] = raised.value.problems
    assert problem.place == "metrics_address"
    assert text in problem.message
    with pytest.raises(
        ConfigError, match="metrics_address"
    ):  # or a reload would break off in the middle of what is new
        read_document({"metrics_address": text}, load_key=lambda _path: b"")


@pytest.mark.slow
def test_everything_is_loaded_before_the_first_election() -> None:
    """An import takes the GIL from the event loop. That once made a new master with adverts every 10 ms step down."""
    libraries = ("waitress.server", "prometheus_client")
    script = (
        f"import sys, carp_sidecar.daemon.process; print([name for name in {libraries} if name not in sys.modules])"
    )
    done = subprocess.run(
        [sys.executable, "-c", script],
        capture_output=True,
        text=True,
        timeout=60,
        check=True,
        env={"PYTHONPATH": ":".join(sys.path)},
    )
    assert done.stdout == "[]\n"
