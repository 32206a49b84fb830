"""Fuzz targets for input on the host: the control socket, the HTTP endpoints and the state file."""

import asyncio
import atexit
import contextlib
import json
import logging
import socket
import tempfile
from functools import cache
from pathlib import Path
from typing import Any

from carp_common.runtime.webserver import HttpResponse, WebServer, _Connection
from carp_sidecar.console.control import ControlSocket
from carp_sidecar.host.state_file import State, StateDir
from unit.fake_daemon import FakeDaemon, group_status

TIMEOUT_S = 20.0

# ---- control socket -------------------------------------------------------------------------------------------


def control_seeds() -> list[bytes]:
    commands = ("status", "watch", "reload", "handover", "demote", "undemote", "resign", "wake")
    requests: list[dict[str, Any]] = [{"command": command, "group": "a"} for command in commands]
    requests += [
        {"command": "demote", "amount": 5},
        {"command": "demote", "exclude": True},
        {"command": "handover", "to": "10.0.0.2"},
    ]
    lines = [json.dumps(one).encode() + b"\n" for one in requests]
    return [*lines, b"".join(lines), b"[" * 3000 + b"\n", b'{"command":"status","group":"\\ud800"}\n', b"\n\n{}"]


class _Daemon(FakeDaemon):
    """Its error message quotes the request, as that of the real daemon does."""

    async def handover(self, group: str | None, to: str | None, *, force: bool = False) -> str | None:
        return f"group {group} knows no member {to}" if to else None


@cache
def _loop() -> asyncio.AbstractEventLoop:
    loop = asyncio.new_event_loop()
    atexit.register(loop.close)
    return loop


def control(data: bytes) -> None:
    answers = _loop().run_until_complete(asyncio.wait_for(_converse(data), TIMEOUT_S))
    lines = answers.split(b"\n")
    assert lines.pop() == b"", "the last answer is no whole line"
    for line in lines:
        answer = json.loads(line)
        assert isinstance(answer, dict)
        assert answer.get("ok") is True or (answer["ok"] is False and answer["error"])
    asked = data.split(b"\n")[:-1] + ([data.rpartition(b"\n")[2]] if not data.endswith(b"\n") and data else [])
    if all(len(line) < 60_000 for line in asked):
        assert len(lines) == len(asked), "one answer to each line"


async def _converse(data: bytes) -> bytes:
    """Send all input at once and close, then read the responses until the server disconnects."""
    ours, theirs = socket.socketpair()
    server = ControlSocket("unused", _Daemon(group_status("a"), group_status("b")))
    reader, writer = await asyncio.open_connection(sock=theirs, limit=65_536)
    serving = asyncio.create_task(server._serve(reader, writer))
    own_reader, own_writer = await asyncio.open_connection(sock=ours)
    try:
        own_writer.write(data)
        own_writer.write_eof()
        return await own_reader.read()
    finally:
        await serving
        own_writer.close()


# ---- HTTP endpoint --------------------------------------------------------------------------------------------


def _page(path: str, accept: str) -> HttpResponse:
    return HttpResponse(200 if path == "/metrics" else 404, f"{len(path)} {len(accept)}\n".encode())


def http_seeds() -> list[bytes]:
    heads = [
        b"GET /metrics HTTP/1.1\r\nAccept: text/plain\r\n\r\n",
        b"HEAD /healthz HTTP/1.0\r\n\r\n",
        b"GET /\r\n",
        b"POST / HTTP/1.1\r\n\r\n",
    ]
    return [*heads, b"GET /readyz?x HTTP/1.1\r\nHost: [::1\r\nConnection: keep-alive\r\n\r\nGET / HTTP/1.1\r\n\r\n"]


@cache
def _listener():
    """A listener whose requests are served by the caller, in place of its threads."""
    server = WebServer(_page)
    server.listen("127.0.0.1", 0)
    atexit.register(server.close)
    (listener,) = server._listeners
    listener.add_task = lambda _connection: None
    return listener


def http(data: bytes) -> None:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        ours.settimeout(TIMEOUT_S)
        connection = _Connection(_listener(), theirs, ("", 0), _listener().adj, map={})
        connection.received(data)
        if connection.requests:
            connection.service()
        connection.handle_close()
        answer = b""
        with contextlib.suppress(OSError):
            while more := ours.recv(65_536):
                answer += more
    assert not answer or (answer.startswith(b"HTTP/1.") and answer[9:12] != b"500"), answer[:80]


# ---- state file -----------------------------------------------------------------------------------------------


@cache
def _folder() -> Path:
    folder = tempfile.TemporaryDirectory(prefix="kubecarp-fuzz-")
    atexit.register(folder.cleanup)
    logging.getLogger("carp_sidecar").setLevel(logging.CRITICAL)
    return Path(folder.name)


def state_seeds() -> list[bytes]:
    whole = {"sender_id": 2**64 - 1, "epoch": 7, "demotions": {"web": 5, "old": None}}
    return [json.dumps(whole).encode(), b"", b"null", b"[]", json.dumps(whole | {"epoch": 2**32 - 1}).encode()]


def state(data: bytes) -> None:
    """A member starts whatever the file holds. The next start finds what it has saved, one epoch further."""
    (_folder() / "state.json").write_bytes(data)
    directory = StateDir(str(_folder()))
    try:
        loaded = directory.load()
        assert isinstance(loaded, State)
        assert 0 < loaded.sender_id < 2**64
        assert 0 <= loaded.epoch < 2**32
        directory.save(loaded)
        again = directory.load()
        assert (again.sender_id, again.demotions) == (loaded.sender_id, loaded.demotions)
        assert again.epoch == min(loaded.epoch + 1, 2**32 - 1)
    finally:
        directory.close()
