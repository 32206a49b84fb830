"""The simulated demo, played in a second by a wall clock that does not wait, and what the demo shows."""

import random
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from carp_sidecar.demo.command import Interrupts, closing, play
from carp_sidecar.demo.frame import ROWS, paint, render_frame
from carp_sidecar.demo.scenes import SCENES, Scene
from carp_sidecar.demo.simulated.stage import SimulatedStage
from carp_sidecar.demo.story import LOST, HostStatus, Outcome, Story

ROOT = Path(__file__).resolve().parents[2]
AS_ON_MACOS = f"""
import os, platform, select, signal, socket, sys
sys.path[:0] = ["{ROOT}/sidecar"]
sys.modules["ctypes"] = None  # Python may come without it
for module, name in (
    (os, "setns"), (os, "sched_setscheduler"), (select, "epoll"), (socket, "AF_PACKET"), (socket, "AF_NETLINK")
):
    vars(module).pop(name, None)
platform.system = lambda: "Darwin"
import random, time
random.seed(0)
time.sleep = lambda seconds: None
from carp_sidecar.cli import main
sys.exit(main(["demo"]))
"""


@pytest.fixture(autouse=True)
def same_faults() -> None:
    """The demo draws the moment of each fault."""
    random.seed(0)


class WallClock:
    """Moves only when the simulation pauses."""

    def __init__(self) -> None:
        self.now = 0.0

    def read(self) -> float:
        return self.now

    def pause(self, seconds: float) -> None:
        self.now += seconds


def test_every_step_passes_and_the_result_is_called_simulated() -> None:
    wall = WallClock()
    stage = SimulatedStage(wall.read, wall.pause)
    for scene in SCENES:
        stage.story.outcomes.append(stage.play(scene))
    assert [outcome.error for outcome in stage.story.outcomes] == [""] * len(SCENES)
    assert [number for number, outcome in enumerate(stage.story.outcomes, 1) if outcome.lost] == [1, 2, 7]
    assert stage.story.now_s == pytest.approx(wall.now, abs=0.1)
    assert wall.now < 50
    lines = closing(stage.story, colour=False)
    assert "SIMULATED OUTAGE" in lines[0]
    assert all(line.endswith(" ok") for line in lines[1 : 1 + len(SCENES)])
    assert "These figures come from a simulation. They were not measured on real hosts." in lines
    assert all(len(line) <= 80 for line in lines[: 1 + len(SCENES)])


@pytest.mark.slow
def test_a_step_that_costs_too_much_is_slow_and_one_with_the_wrong_master_fails() -> None:
    wall = WallClock()
    stage = SimulatedStage(wall.read, wall.pause)
    stage.story.outcomes.append(stage.play(SCENES[0]))
    stage.story.outcomes.append(stage.play(Scene("power cut", SCENES[1].act, goal_ms=1, masters="b")))
    assert stage.story.outcomes[-1].error == ""
    stage.story.outcomes[-1] = Outcome(SCENES[1].goal_ms + 1, 1000)
    assert closing(stage.story, colour=False)[2].endswith(" slow")
    assert stage.play(Scene("nothing", lambda _: None, goal_ms=0, masters="c")).error == (
        "only c should be master, but a is not running, b is MASTER, c is BACKUP, and b replies"
    )


def test_the_simulated_demo_needs_neither_linux_nor_a_third_party_package() -> None:
    done = subprocess.run(
        [sys.executable, "-I", "-S", "-c", AS_ON_MACOS], capture_output=True, text=True, timeout=100, check=False
    )
    assert done.stderr == ""
    assert done.returncode == 0
    what, why, preemption, *_ = done.stdout.splitlines()
    assert "SIMULATED" in what
    assert why.startswith("Real sidecars need Linux.")
    assert "turns preemption on" in preemption


def story() -> Story:
    """In the middle of the second step."""
    hosts = {
        name: HostStatus(name, f"10.77.0.{number}", state)
        for number, (name, state) in enumerate((("a", ""), ("b", "MASTER")), 1)
    }
    told = Story("10.77.0.100", ["one", "two", "three"], hosts, step=2, outcomes=[Outcome(412, 411)])
    for number, answerer in enumerate(["a"] * 3 + [""] * 4 + ["b"] * 5):  # Three probes make a letter.
        told.probed(number / 16, answerer)
    return told


def test_the_screen_fits_every_terminal() -> None:
    lines = [paint(line, 80, colour=False) for line in render_frame(story())]
    assert len(lines) <= ROWS
    assert all(len(line) <= 80 for line in lines)
    text = "\n".join(lines)
    assert "b   10.77.0.2   ● MASTER        replies for 10.77.0.100" in text
    assert f" a{LOST}~b\n" in text
    assert "1 ✓ one" in text
    assert "\x1b" not in text
    assert [len(paint(line, 20, colour=False)) <= 20 for line in render_frame(story(), 20)] == [True] * len(lines)


def test_the_screen_of_a_simulation_says_so() -> None:
    simulated = story()
    simulated.simulated = True
    assert "SIMULATED" in paint(render_frame(simulated)[0], 80, colour=False)


def test_the_client_reports_each_change_once() -> None:
    assert [(event.who, event.what) for event in story().events] == [
        ("client", "gets replies from a"),
        ("client", "gets no reply"),
        ("client", "gets replies from b"),
    ]


def test_an_outage_lasts_from_the_first_lost_probe_of_the_step_to_the_next_reply():
    assert story().outcome_since(0) == Outcome(250, 4)
    assert story().outcome_since(5 / 16) == Outcome(125, 2)
    assert story().outcome_since(7 / 16) == Outcome(0, 0)


def test_a_dumb_terminal_gets_no_escape_codes():
    on_a_terminal = "import sys; sys.stdout.isatty = lambda: True" + AS_ON_MACOS
    shown = subprocess.check_output(
        [sys.executable, "-I", "-S", "-c", on_a_terminal], env={"TERM": "dumb"}, text=True, timeout=100
    )
    assert "RESULT" in shown
    assert "\x1b" not in shown


def test_a_signal_ends_the_demo_at_the_next_pause_and_not_in_the_middle_of_an_action(monkeypatch):
    """An exception inside `subprocess` can lose a child or leave a lock held, and then the cleanup hangs."""
    handlers = {}
    monkeypatch.setattr(signal, "signal", handlers.__setitem__)
    started = []

    class Signalled(SimulatedStage):
        def start_sidecar(self, name):
            handlers[signal.SIGTERM](signal.SIGTERM, None)
            super().start_sidecar(name)
            started.append(name)

    stage = Signalled(pause=lambda _: None)
    play(stage, Interrupts())
    assert started == ["a"]
    assert stage.story.outcomes == []
