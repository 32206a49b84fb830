"""The entry point of ``carp-sidecar demo``."""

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
"""How many of the last events to print after a step has failed."""
TICK_S = 0.1
"""The interval at which the client's results change. The display polls twice as often."""
REAL = (
    "kubecarp: This demo runs real sidecars on three hosts, "
    "which are network namespaces on this machine."
)
SIMULATED = "kubecarp: The hosts, the network and all times in this demo are SIMULATED."
PREEMPTION = (
    "The demo turns preemption on, so the preferred host takes the address back when it returns. "
    "By default it is off."
)


class Interrupted(Exception):
    """A signal has asked the demo to stop."""


class Interrupts:
    """Defers signals until the demo pauses, so that nothing is left behind.

    An exception at an arbitrary point, such as inside ``subprocess``, can lose a child process or
    leave a lock held that the cleanup needs.
    """

    def __init__(self) -> None:
        self.number = 0
        """The first signal that was received, or 0."""
        self._is_interruptible = False
        for number in signal.Signals:
            # Compare by name, because Windows has only the first two.
            if number.name in ("SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"):
                signal.signal(number, self._handle_signal)

    def _handle_signal(self, number: int, _: FrameType | None) -> None:
        self.number = self.number or number
        self._raise_if_pending()

    def _raise_if_pending(self) -> None:
        if self.number and self._is_interruptible:
            self._is_interruptible = False
            raise Interrupted

    @contextlib.contextmanager
    def allowed(self) -> Iterator[None]:
        """Let a signal raise ``Interrupted`` inside this block."""
        self._is_interruptible = True
        self._raise_if_pending()
        try:
            yield
        finally:
            self._is_interruptible = False


class DisplayThread:
    """A context manager that updates the display while the main thread runs the steps."""

    def __init__(self, story: Story, display: Display) -> None:
        self._story = story
        self._display = display
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, name="show", daemon=True)

    def __enter__(self) -> None:
        self._thread.start()

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()
        with contextlib.suppress(OSError):
            self._display.close()

    def _run(self) -> None:
        try:
            while not self._stop.wait(TICK_S / 2):
                self._display.show(self._story)
            self._display.show(self._story)
        except OSError:
            # The output was closed, so make the main thread clean up and exit.
            os.kill(os.getpid(), signal.SIGTERM)


def play(stage: Stage, interrupts: Interrupts) -> None:
    """Run the steps until one fails or a signal arrives."""
    story = stage.story
    stage.interruptible = interrupts.allowed
    for number, scene in enumerate(SCENES, 1):
        story.step = number
        story.tell(DEMO_SOURCE, f"step {number} of {len(SCENES)}: {scene.title}")
        try:
            outcome = stage.play(scene)
        except Interrupted:
            return
        if interrupts.number:
            return  # Ctrl-C also kills the step's commands, which is not a failure of the step.
        story.outcomes.append(outcome)
        if outcome.error:
            story.tell(DEMO_SOURCE, f"step {number} failed: {outcome.error}")
            return
        outage = "no probe lost"
        if outcome.lost:
            outage = f"outage {outcome.outage_ms:.0f} ms, {outcome.lost} probes lost"
        story.tell(DEMO_SOURCE, f"step {number} passed: {outage}")


def table(story: Story, *, colour: bool) -> list[str]:
    """Return the lines of a table with the outage, the goal and the result of each step."""

    def painted(header: str, cell: str) -> str:
        style = {"ok": "good", "slow": "warn"}.get(cell, "bad") if header == "RESULT" else ""
        return paint([(cell, style)], len(cell), colour=colour)

    rows = []
    for number, scene in enumerate(SCENES, 1):
        measurements = ("", "")
        result = "not run"
        if number <= len(story.outcomes):
            outcome = story.outcomes[number - 1]
            result = "FAILED"
            if not outcome.error:
                result = "slow" if outcome.outage_ms > scene.goal_ms else "ok"
                measurements = f"{outcome.outage_ms:4.0f} ms", f"{outcome.lost:4}"
        rows.append(
            (
                f"{number} {scene.title}",
                " ".join(scene.masters),
                *measurements,
                f"{scene.goal_ms:4.0f} ms",
                result,
            )
        )
    outage = "SIMULATED OUTAGE" if story.simulated else "OUTAGE"
    return format_table(("STEP", "MASTER", outage, "LOST", "GOAL", "RESULT"), rows, paint=painted)


def closing(story: Story, *, colour: bool) -> list[str]:
    """Return the summary that is printed at the end of the demo."""
    lines = [*table(story, colour=colour), ""]
    if error := story.outcomes[-1].error:
        events = [
            f"  {event.at_s:5.1f} s  {event.who:<6}  {event.what}"
            for event in story.events[-EVENTS_SHOWN:]
        ]
        lines += [f"Step {len(story.outcomes)} failed: {error}. The last events were:", *events, ""]
    lines.append(
        "OUTAGE is how long the address did not respond. "
        "LOST is the number of probes without a reply."
    )
    if any(
        outcome.outage_ms > scene.goal_ms
        for outcome, scene in zip(story.outcomes, SCENES, strict=False)
    ):
        lines.append(
            "A slow step ended with the right master, but missed its goal. "
            "If this machine is busy, try again when it is idle."
        )
    if story.simulated:
        lines.append("These figures come from a simulation. They were not measured on real hosts.")
    return [
        *lines,
        "To install kubecarp on your own hosts or in your cluster, continue with its README.",
    ]


def choose(cleanup: contextlib.ExitStack, *, simulate: bool) -> tuple[Stage, str]:
    """Set up real hosts if this machine allows it, and simulated ones otherwise.

    Returns the hosts with an introduction that tells the user which kind they are, and why.
    """
    if simulate:
        reason = "To see real sidecars, leave out --simulate."
    elif platform.system() != "Linux":
        reason = "Real sidecars need Linux. On a Linux machine, this command runs them."
    else:
        try:
            from carp_sidecar.demo.real.stage import real_stage

            return cleanup.enter_context(real_stage()), REAL
        except ImportError as error:
            reason = f"Real sidecars need the module {error.name}, which this Python lacks."
        except Unavailable as error:
            reason = str(error)
    return SimulatedStage(), f"{SIMULATED}\n{reason}"


def demo(*, simulate: bool) -> int:
    """Run the demo, and return the exit code.

    The exit code is 0 if every step passed, 1 if one failed, and 128 plus the signal number after
    an interruption.
    """
    interrupts = Interrupts()
    with contextlib.ExitStack() as cleanup:
        stage, introduction = choose(cleanup, simulate=simulate)
        # Ctrl-C also kills the commands that build the hosts. We then skip the introduction, which
        # would wrongly say that this machine cannot run real hosts.
        if not interrupts.number:
            sys.stdout.write(f"{introduction}\n{PREEMPTION}\n")
            with DisplayThread(stage.story, choose_display(sys.stdout)):
                play(stage, interrupts)
    if interrupts.number:
        sys.stderr.write(
            "kubecarp: The demo was interrupted and has removed everything it had started.\n"
        )
        return 128 + interrupts.number
    sys.stdout.write("\n".join(closing(stage.story, colour=wants_colour(sys.stdout))) + "\n")
    return 1 if any(outcome.error for outcome in stage.story.outcomes) else 0
