"""A short run of ``make chaos``: the checker finds no violation in the product, and finds each injected bug."""

from pathlib import Path

import pytest

from chaos.plan import FAULTS, Round, Scenery, Strike
from chaos.scene import Result, Scene

pytestmark = pytest.mark.needs("netns", "nft")


def play(keep: Path, bug: str, *strikes: Strike) -> tuple[Result, tuple[str, ...]]:
    scenery = Scenery(number=0, hosts=3, virtual_mac=True, mode="Strict", interval_s=0.2, preemption=False)
    with Scene(scenery, keep, bug) as scene:
        result = scene.play(Round(0, strikes), bug, print)
        return result, scene.end()


STOP = Strike("stop", (0,), 0.3, 2.5, 0.5)
LONG_STOP = Strike("stop", (0,), 0.3, 5.0, 0.5)
"""Longer than the hold, within which a master may return."""
PARTITION = Strike("partition", (0,), 0.3, 3.0, 0.5)


@pytest.mark.parametrize("stop", [STOP, LONG_STOP], ids=["within the hold", "past the hold"])
def test_random_faults_violate_no_invariant(tmp_path: Path, stop: Strike) -> None:
    partition = Strike("partition", (1,), stop.lasts_s + 1.5, 2.0, 0.5)
    result, ends = play(tmp_path, "none", stop, partition, Strike("kill", (2,), stop.lasts_s + 2.5, 1.0, 0.5))
    assert [one.message for one in result.violations] == []
    assert result.errors == ()
    assert ends == ()


def test_a_fault_may_end_while_another_has_stopped_the_sidecar(tmp_path: Path) -> None:
    scenery = Scenery(number=0, hosts=3, virtual_mac=True, mode="Strict", interval_s=0.2, preemption=True)
    strikes = Strike("refuse", (0,), 0.1, 1.5, 0.5), Strike("stop", (0,), 1.2, 1.0, 0.5)
    with Scene(scenery, tmp_path) as scene:
        result = scene.play(Round(0, strikes), "stopped", print)
    assert [one.message for one in result.violations] == []
    assert result.errors == ()


@pytest.mark.parametrize("word", FAULTS)
def test_a_fault_of_the_master_takes_effect(tmp_path: Path, word: str) -> None:
    # An interface that has a device with a virtual MAC cannot join a bridge.
    scenery = Scenery(number=0, hosts=2, virtual_mac=word != "bridge", mode="Strict", interval_s=0.2, preemption=False)
    with Scene(scenery, tmp_path) as scene:
        result = scene.play(Round(0, (Strike(word, (0,), 0.1, 0.6, 0.8),)), word, print)
    assert result.effective == (word,)


@pytest.mark.parametrize(
    "bug, strike, invariant",
    [
        ("no fence", STOP, "two answer"),
        ("no stall check", LONG_STOP, "an unhurt master fell silent"),
        ("deaf to better masters", PARTITION, "not healed"),
    ],
)
def test_the_chaos_run_detects_a_planted_bug(tmp_path: Path, bug: str, strike: Strike, invariant: str) -> None:
    result, _ = play(tmp_path, bug, strike)
    assert invariant in {one.invariant for one in result.violations}
    assert list(tmp_path.glob("*.pcap"))
