"""The agent's client for the control socket, against the real server."""

import json
import socket
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from carp_agent.errors import BadResponse, SidecarGone, SidecarRefused
from carp_agent.sidecar import client as sidecar
from carp_agent.sidecar.client import SidecarConnection, StatusFollower
from unit.agent.fake_sidecar import FakeSidecar
from unit.agent.tls_server import DEADLINE_S, wait_for


class Listener:
    """A follower in its own thread, and what it has reported."""

    def __init__(self, path: Path, **options: float) -> None:
        self.updates: list[dict[str, Any] | None] = []
        self.warnings: list[str] = []
        self.follower = StatusFollower(str(path), self.updates.append, self.warnings.append, **options)
        self.thread = threading.Thread(target=self.follower.run, daemon=True)

    def start(self) -> None:
        self.thread.start()
        wait_for(lambda: self.updates, "the first status")

    @property
    def states(self) -> list[str | None]:
        return [update["groups"][0]["state"] if update else None for update in list(self.updates)]


@pytest.fixture
def fake(tmp_path: Path) -> Iterator[FakeSidecar]:
    with FakeSidecar(tmp_path) as made:
        made.config.write_text(
            json.dumps({"generation": 1, "group": [{"name": "intranet", "version": "v1", "vhid": 1}]})
        )
        made.start()
        yield made


@pytest.fixture
def listener(fake: FakeSidecar) -> Iterator[Listener]:
    made = Listener(fake.socket_path)
    yield made
    made.follower.end()
    if fake._thread:
        fake.stop()
    if made.thread.ident:
        made.thread.join(DEADLINE_S)


def test_reload_and_handover_reach_the_sidecar_and_report_refusals(fake: FakeSidecar) -> None:
    sidecar.reload(str(fake.socket_path))
    sidecar.handover(str(fake.socket_path), "intranet", "10.77.0.2")
    sidecar.handover(str(fake.socket_path), "intranet", "")
    assert fake.daemon.calls == [("reload",), ("handover", "intranet", "10.77.0.2"), ("handover", "intranet", None)]
    fake.daemon.problems = ["one", "two"]
    with pytest.raises(SidecarRefused) as refused:
        sidecar.reload(str(fake.socket_path))
    assert refused.value.problems == ["one", "two"]
    with pytest.raises(SidecarRefused, match="there is no group"):
        sidecar.handover(str(fake.socket_path), "intranett", None)


def test_a_missing_control_socket_raises_sidecar_gone(tmp_path: Path) -> None:
    with pytest.raises(SidecarGone, match=r"^$"):
        sidecar.reload(str(tmp_path / "none"))
    with pytest.raises(SidecarGone, match="AF_UNIX path too long"):
        sidecar.reload("/" + "x" * 200)


def test_a_change_is_reported_without_a_periodic_poll(
    fake: FakeSidecar, listener: Listener, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("carp_agent.sidecar.poll_schedule._POLL_S", 600)
    monkeypatch.setattr("carp_agent.sidecar.poll_schedule._LONGEST_POLL_S", 600)
    listener.start()
    fake.become(state="MASTER")
    wait_for(lambda: listener.states[-1] == "MASTER")
    wait_for(lambda: len(listener.updates) >= 3, "a second look, for what a change does not tell")


def test_many_changes_give_few_updates_and_the_last_one_is_reported(fake: FakeSidecar, listener: Listener) -> None:
    listener.start()
    began = time.monotonic()
    for number in range(200):
        fake.become(state="MASTER" if number % 2 else "BACKUP", vhid=number)
        time.sleep(0.001)

    def last() -> Any:
        document = listener.updates[-1]
        return document and document["groups"][0]["vhid"] == 199

    wait_for(last)
    took_s = time.monotonic() - began
    assert len(listener.updates) <= 1 + 3 + 1 + took_s, (
        "three at once, then one a second, however long the machine takes"
    )


def test_a_restart_is_reported_but_a_broken_connection_is_not(fake: FakeSidecar, listener: Listener) -> None:
    listener.start()
    fake.hang_up()
    wait_for(lambda: len(listener.updates) == 2)
    assert None not in listener.states
    fake.stop()
    wait_for(lambda: listener.states[-1] is None)
    fake.start()
    wait_for(lambda: listener.states[-1] == "BACKUP")
    assert listener.states.count(None) == 1
    assert not listener.warnings


def test_absence_at_the_start_is_reported_after_a_grace_period(tmp_path: Path) -> None:
    began = time.monotonic()
    listener = Listener(tmp_path / "none", start_grace_s=0.1)
    listener.start()
    assert time.monotonic() - began >= 0.1
    assert (listener.states, listener.warnings) == ([None], [])
    listener.follower.end()
    listener.thread.join(DEADLINE_S)


@pytest.mark.parametrize(
    "said, words",
    [
        (b"hello\n", "not JSON"),
        (b"[]\n", "not an object"),
        (b'{"ok":false,"error":"32 clients are connected already"}\n', "32 clients"),
        (b'{"ok":true,"result":7}\n', "refused to report its status"),
        pytest.param(b"x" * (16 * 1024 * 1024 + 1), "too long", id="too long"),
    ],
)
def test_malformed_responses_of_the_sidecar_are_rejected(tmp_path: Path, said: bytes, words: str) -> None:
    path = tmp_path / "socket"
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(path))
        listening.listen()

        def serve() -> None:
            for _ in range(2):
                client, _ = listening.accept()
                with client:
                    client.recv(1000)
                    client.sendall(said)

        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        updates: list[dict[str, Any] | None] = []
        warnings: list[str] = []
        follower = StatusFollower(str(path), updates.append, warnings.append, start_grace_s=0.0)
        follower.once()
        follower.once()
        thread.join(DEADLINE_S)
    assert updates == [None]
    assert len(warnings) == 1
    assert words in warnings[0]


def test_a_request_to_a_sidecar_that_hangs_times_out(tmp_path: Path) -> None:
    path = tmp_path / "socket"
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(path))
        listening.listen()
        with pytest.raises(SidecarGone, match="did not answer within"):
            sidecar.reload(str(path), timeout_s=0.1)
        warnings: list[str] = []
        StatusFollower(str(path), lambda _update: None, warnings.append, timeout_s=0.1).once()
    assert warnings == ["the sidecar did not answer within 0.1 s"]


def test_a_response_that_arrives_in_pieces_is_joined(tmp_path: Path) -> None:
    path = tmp_path / "socket"
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(path))
        listening.listen()
        with SidecarConnection(str(path)) as control:
            server, _ = listening.accept()
            with server:
                server.sendall(b'{"a":1}\n{"b"')
                assert control.read(DEADLINE_S) == {"a": 1}
                assert control.read(0.01) is None
                server.sendall(b":2}\n")
                assert control.read(DEADLINE_S) == {"b": 2}
                server.sendall(b"\xff\n")
                with pytest.raises(BadResponse):
                    control.read(DEADLINE_S)
            with pytest.raises(SidecarGone):
                control.read(DEADLINE_S)
