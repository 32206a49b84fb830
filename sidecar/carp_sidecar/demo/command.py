"""The command: it chooses a stage, plays the scenes while the user watches, and prints what they cost the client."""

__all__ = ["demo"]

import contextlib
import os
import platform
import signal
import sys
import threading
from collections.abc import Iterator
from types import FrameType

from carp_sidecar.console.tables import format_table
from carp_sidecar.demo.frame import paint
from carp_sidecar.demo.scenes import SCENES, Stage, Unavailable
from carp_sidecar.demo.screen import Display, choose_display, wants_colour
from carp_sidecar.demo.simulated.stage import SimulatedStage
from carp_sidecar.demo.story import DEMO_SOURCE, Story

EVENTS_SHOWN = 16
"""After a step that failed."""
TICK_S = 0.1
"""The client's figures are new ten times a second."""
REAL = "kubecarp: This demo runs real sidecars on three hosts, which are network namespaces on this machine."
SIMULATED = "kubecarp: The hosts, the network and all times in this demo are SIMULATED."
PREEMPTION = "The demo turns preemption on, so the preferred host takes the address back when it returns. By default it is off."


class Interrupted(Exception):
    """A signal asks the demo to end."""


class Interrupts:
    """Signals end the demo only while it plays, so that the hosts are always built and removed completely."""

    def __init__(self) -> None:
        self.number = 0
        self._playing = False
        for number in signal.Signals:
            if number.name in (
                "SIGINT",
                "SIGTERM",
                "SIGHUP",
                "SIGQUIT",
            ):  # Windows has only the first two.
                signal.signal(number, self._caught)

    def _caught(self, number: int, _: FrameType | None) -> None:
        self.number = self.number or number
        self._raise()

    def _raise(self) -> None:
        if self.number and self._playing:
            self._playing = False
            raise Interrupted

    @contextlib.contextmanager
    def allowed(self) -> Iterator[None]:
        """Inside this block, and only there, a signal becomes an exception."""
        self._playing = True
        self._raise()
        try:
            yield
        finally:
            self._playing = False


class Show:
    """The thread that draws the story ten times a second while the scenes play in the main thread."""

    def __init__(self, story: Story, watcher: Display) -> None:
        self._story = story
        self._watcher = watcher
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._run, name="show", daemon=True)

    def __enter__(self) -> None:
        self._thread.start()

    def __exit__(self, *_: object) -> None:
        self._over.set()
        self._thread.join()
        with contextlib.suppress(OSError):
            self._watcher.close()

    def _run(self) -> None:
        try:
            while not self._over.wait(TICK_S / 2):
                self._watcher.show(self._story)
            self._watcher.show(self._story)
        except OSError:
            os.kill(os.getpid(), signal.SIGTERM)  # the reader is gone, so clean up and end


def play(stage: Stage, interrupts: Interrupts) -> None:
    """Play the scenes until one fails."""
    story = stage.story
    for number, scene in enumerate(SCENES, 1):
        story.step = number
        story.tell(DEMO_SOURCE, f"step {number} of {len(SCENES)}: {scene.title}")
        try:
            with interrupts.allowed():
                outcome = stage.play(scene)
        except Interrupted:
            return
        story.outcomes.append(outcome)
        cost = (
            f"outage {outcome.outage_ms:.0f} ms, {outcome.lost} probes lost"
            if outcome.lost
            else "no probe lost"
        )
        story.tell(
            DEMO_SOURCE,
            f"step {number} {'failed' if outcome.remark else 'passed'}: {outcome.remark or cost}",
        )
        if outcome.remark:
            return


def table(story: Story, *, colour: bool) -> list[str]:
    """What each step cost the client, what it should cost at most, and the result."""

    def painted(header: str, cell: str) -> str:
        style = {"ok": "good", "slow": "warn"}.get(cell, "bad") if header == "RESULT" else ""
        return paint([(cell, style)], len(cell), colour=colour)

    rows = []
    for number, scene in enumerate(SCENES, 1):
        cost, result = ("", ""), "not run"
        if number <= len(story.outcomes):
            outcome = story.outcomes[number - 1]
            result = "FAILED"
            if not outcome.remark:
                result = "slow" if outcome.outage_ms > scene.goal_ms else "ok"
                cost = f"{outcome.outage_ms:4.0f} ms", f"{outcome.lost:4}"
        rows.append(
            (
                f"{number} {scene.title}",
                " ".join(scene.masters),
                *cost,
                f"{scene.goal_ms:4.0f} ms",
                result,
            )
        )
    outage = "SIMULATED OUTAGE" if story.simulated else "OUTAGE"
    return format_table(("STEP", "MASTER", outage, "LOST", "GOAL", "RESULT"), rows, paint=painted)


def closing(story: Story, *, colour: bool) -> list[str]:
    """The last lines of the demo."""
    lines = [*table(story, colour=colour), ""]
    if remark := story.outcomes[-1].remark:
        events = [
            f"  {event.at_s:5.1f} s  {event.who:<6}  {event.what}"
            for event in story.events[-EVENTS_SHOWN:]
        ]
        lines += [
            f"Step {len(story.outcomes)} failed: {remark}. The last events were:",
            *events,
            "",
        ]
    lines.append(
        "OUTAGE is how long the address did not respond. LOST is the number of probes without a reply."
    )
    if any(
        outcome.outage_ms > scene.goal_ms
        for outcome, scene in zip(story.outcomes, SCENES, strict=False)
    ):
        lines.append(
            "A slow step ended with the right master, but missed its goal. If this machine is busy, try again when it is idle."
        )
    if story.simulated:
        lines.append("These figures come from a simulation. They were not measured on real hosts.")
    return [
        *lines,
        "To install kubecarp on your own hosts or in your cluster, continue with its README.",
    ]


def choose(cleanup: contextlib.ExitStack, *, simulate: bool) -> tuple[Stage, str]:
    """The stage that this machine allows, and the words that introduce it."""
    if simulate:
        why = "To see real sidecars, leave out --simulate."
    elif platform.system() != "Linux":
        why = "Real sidecars need Linux. On a Linux machine, this command runs them."
    else:
        try:
            from carp_sidecar.demo.real.stage import real_stage

            return cleanup.enter_context(real_stage()), REAL
        except ImportError as error:
            why = f"Real sidecars need the module {error.name}, which this Python lacks."
        except Unavailable as error:
            why = str(error)
    return SimulatedStage(), f"{SIMULATED}\n{why}"


def demo(*, simulate: bool) -> int:
    """0 if every step passed, 1 if one failed, 128 + signal if interrupted."""
    interrupts = Interrupts()
    with contextlib.ExitStack() as cleanup:
        stage, introduction = choose(cleanup, simulate=simulate)
        if not interrupts.number:  # Ctrl-C also ends the commands that build the hosts, and that is no fault of this machine.
            sys.stdout.write(f"{introduction}\n{PREEMPTION}\n")
            with Show(stage.story, choose_display(sys.stdout)):
                play(stage, interrupts)
    if interrupts.number:
        sys.stderr.write(
            "kubecarp: The demo was interrupted and has removed everything it had started.\n"
        )
        return 128 + interrupts.number
    sys.stdout.write("\n".join(closing(stage.story, colour=wants_colour(sys.stdout))) + "\n")
    return 1 if any(outcome.remark for outcome in stage.story.outcomes) else 0
