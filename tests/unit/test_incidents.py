"""Faults that users of other failover programs have reported, and that depend on a clock."""

import json
from pathlib import Path

import pytest

from carp_sidecar.host.state_file import StateDir
from carp_sidecar.packets.announce import Announcer


class Timeline:
    """Loop and alarms whose time jumps from one deadline to the next."""

    def __init__(self) -> None:
        self.now = 100.0
        self.due: float | None = None

    def time(self) -> float:
        return self.now

    def set(self, _owner: object, when: float | None, _urgency=None) -> None:
        self.due = when


def test_a_master_announces_in_a_burst_and_then_once_a_minute() -> None:
    """Announcements are fast while the old master may still answer, and never end.

    A switch forgets a MAC after five minutes, and a router after twenty.
    """
    timeline, sent = Timeline(), list[tuple[float, bytes]]()

    def send(frame: bytes) -> bool:
        sent.append((timeline.now - 100.0, frame))
        return True

    announcer = Announcer(timeline, timeline, send)  # type: ignore[arg-type]
    announcer.start({"10.0.0.1": [b"request", b"reply"]}, {"10.0.0.1"})
    while len(sent) < 2 * 15:
        assert timeline.due is not None
        timeline.now = timeline.due
        announcer.on_timer(timeline.now)
    times = [round(when, 3) for when, frame in sent if frame == b"request"]
    assert times == [0.0, 0.001, 0.003, 0.007, 0.015, 0.031, 0.063, 1.0, 2.0, 4.0, 64.0, 124.0, 184.0, 244.0, 304.0]
    assert [round(when, 3) for when, frame in sent if frame == b"reply"] == times
    announcer.stop()
    assert timeline.due is None


def test_an_address_that_joins_others_is_announced_alone() -> None:
    """Or a thousand Services, created one after the other, would flood the network with what it knows."""
    timeline, sent = Timeline(), list[bytes]()
    announcer = Announcer(timeline, timeline, lambda frame: [sent.append(frame)] != [])

    def go_on(until: float) -> None:
        while timeline.due and timeline.due < until:
            timeline.now = timeline.due
            announcer.on_timer(timeline.now)

    announcer.start({"10.0.0.1": [b"first"]}, {"10.0.0.1"})
    go_on(130.0)
    sent.clear()
    both = {"10.0.0.1": [b"first"], "10.0.0.2": [b"second"]}
    announcer.start(both, {"10.0.0.2"})
    announcer.start(both | {"10.0.0.3": [b"third"]}, {"10.0.0.3"})
    assert sent == [b"second", b"second", b"third"], "a burst that runs goes on"
    go_on(165.0)
    assert sent.count(b"first") == 1, "all of them once a minute"
    assert sent.count(b"second") == 12


def test_a_clock_that_is_set_back_makes_no_epoch_smaller(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The date is asked for once, by a member that has no state; from then on it counts."""
    monkeypatch.setattr("carp_sidecar.host.state_file.time.time", lambda: 1_800_000_000.0)
    epochs = []
    for _ in range(3):
        folder = StateDir(str(tmp_path))
        loaded = folder.load()
        epochs.append(loaded.epoch)
        folder.save(loaded)
        folder.close()
        monkeypatch.setattr("carp_sidecar.host.state_file.time.time", lambda: 5.0)
    assert epochs == [1_800_000_000, 1_800_000_001, 1_800_000_002]
    assert json.loads((tmp_path / "state.json").read_text())["epoch"] == epochs[-1]
