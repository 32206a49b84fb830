"""Faults that users of other failover programs have reported, and that depend on a clock."""

import json
from pathlib import Path

import pytest

from carp_sidecar.host.state_file import StateDir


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
