"""The steps of ``carp-sidecar demo``, and the interface to the hosts that run them.

A ``Scene`` injects a fault, and specifies the hosts that must be master afterwards and the outage
to expect. A ``Stage`` provides three hosts, ``a``, ``b`` and ``c``, each with a sidecar. A handover
is a planned change of master.
"""

import random
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass

from carp_sidecar.demo.story import HostStatus, Outcome, Story

GROUP = "web"
ADDRESS = "10.0.0.100"
ADVSKEWS = {"a": 0, "b": 50, "c": 100}
"""The advskew of each host. The host with the lowest one is the preferred master."""
INTERVAL_S = 0.2
"""The time between two adverts (the periodic packets of a master). It is kubecarp's default."""
_SETTLE_S = 1.0
"""The wait before and after a fault.

A backup detects a dead master quickly by probing it. For that, it first needs one advert interval
to learn which kinds of probe the master answers while healthy.
"""
TIMEOUT_S = 60.0
"""The timeout of each wait within a step.

An idle machine needs about a second. The timeout is much longer, so that the demo does not fail on
a busy machine.
"""
POLL_S = 0.01


class SceneFailed(Exception):
    """A step did not end as it should. The message says what was wrong."""


class Unavailable(Exception):
    """This machine cannot run real sidecars. The message says why, and what to do."""


@dataclass(frozen=True, slots=True)
class Scene:
    """One step of the demo.

    It passes when exactly the hosts in ``masters`` (one letter each) are master, and the last of
    them replies to the client.

    An outage above ``goal_ms`` is marked as slow. It is not a failure, because it depends on the
    load of the machine.
    """

    title: str
    act: Callable[["Stage"], None]
    goal_ms: float
    masters: str
    restart: str = ""
    """The hosts whose sidecar the previous step has stopped. They start again before ``act``."""


class Stage(ABC):
    """Three hosts with a sidecar each, and a client that pings their address every millisecond.

    Everything that happens is recorded in ``story``.
    """

    errors: tuple[type[Exception], ...] = (SceneFailed,)
    """The exceptions that fail a step. Any other one is a bug in the demo."""

    def __init__(self, story: Story) -> None:
        self.story = story
        self.interruptible: Callable[[], AbstractContextManager[None]] = nullcontext
        """Surrounds each pause, which is the only place where a signal may end a step."""

    def play(self, scene: Scene) -> Outcome:
        """Run one step, and return its outcome for the client."""
        try:
            return self._play(scene)
        except self.errors as error:
            return Outcome(0, 0, " ".join(str(error).split()))

    def _play(self, scene: Scene) -> Outcome:
        began_s = self.story.now_s
        if self.story.outcomes:
            self.start(*scene.restart)
            # A real fault can come at any moment between two adverts.
            self._rest(_SETTLE_S + random.random() * INTERVAL_S)  # noqa: S311 - not a secret
        scene.act(self)
        self.wait_masters(scene.masters)
        self._rest(_SETTLE_S)
        return self.story.outcome_since(began_s)

    def _rest(self, seconds: float) -> None:
        with self.interruptible():
            self.sleep(seconds)

    def wait_masters(self, names: str, nudge: Callable[[], None] = lambda: None) -> None:
        """Wait until exactly these hosts are master, and the last of them replies to the client.

        Meanwhile, ``nudge`` is called once a second. Raises SceneFailed after ``TIMEOUT_S``.
        """
        hosts = self.story.hosts.values()
        deadline_s = self.story.now_s + TIMEOUT_S
        nudge_at_s = 0.0
        while not self._has_masters(names):
            if self.story.now_s >= deadline_s:
                states = ", ".join(
                    f"{host.name} is {host.state or 'not running'}" for host in hosts
                )
                expected = " and ".join(names)
                responder = self.story.answering or "nobody"
                raise SceneFailed(
                    f"only {expected} should be master, but {states}, and {responder} replies"
                )
            if self.story.now_s >= nudge_at_s:
                nudge()
                nudge_at_s = self.story.now_s + _SETTLE_S
            self._rest(POLL_S)

    def _has_masters(self, names: str) -> bool:
        masters = {host.name for host in self.story.hosts.values() if host.state == "MASTER"}
        return masters == set(names) and self.story.answering == names[-1]

    def hurt(self, name: str, fault: str, event: str) -> None:
        """Record an event, and label the host with ``fault``, which may be empty."""
        self.story.hosts[name].fault = fault
        self.story.tell(name, event)

    def start(self, *names: str) -> None:
        """Start the sidecars of these hosts."""
        for name in names:
            self.hurt(name, "", "starts carp-sidecar")
            self.start_sidecar(name)

    @abstractmethod
    def sleep(self, seconds: float) -> None:
        """Wait, in real or in simulated time."""

    @abstractmethod
    def start_sidecar(self, name: str) -> None:
        """Start a sidecar, and return when it runs."""

    @abstractmethod
    def cut_power(self, name: str) -> None:
        """Stop the host at once, without any cleanup."""

    @abstractmethod
    def return_power(self, name: str) -> None:
        """Boot the host again, without starting its sidecar."""

    @abstractmethod
    def hand_over(self, name: str) -> None:
        """Ask the sidecar to give the address to another host."""

    @abstractmethod
    def terminate(self, name: str) -> None:
        """Send SIGTERM to the sidecar, and wait for it to exit."""

    @abstractmethod
    def kill(self, name: str) -> None:
        """Send SIGKILL to the sidecar."""

    @abstractmethod
    def cut_off(self, name: str) -> None:
        """Drop all traffic to and from the host, while its link stays up."""

    @abstractmethod
    def reconnect(self, name: str) -> None:
        """Undo ``cut_off()``."""


def new_story(clock: Callable[[], float] = time.monotonic, *, simulated: bool = False) -> Story:
    """Return the record of a demo that has not started yet."""
    hosts = {name: HostStatus(name, f"10.0.0.{number}") for number, name in enumerate(ADVSKEWS, 1)}
    return Story(ADDRESS, [scene.title for scene in SCENES], hosts, simulated, clock)


def _start(stage: Stage) -> None:
    stage.start("a")
    stage.wait_masters("a")
    stage.start("b", "c")


def _power_cut(stage: Stage) -> None:
    stage.wait_masters("a")
    stage.hurt("a", "no power", "loses power")
    stage.cut_power("a")


def _return(stage: Stage) -> None:
    stage.return_power("a")
    stage.start("a")


def _hand_over(stage: Stage) -> None:
    def ask_master() -> None:
        for name in "ac":
            if stage.story.hosts[name].state == "MASTER":
                stage.story.tell(name, f"carp-sidecar handover {GROUP}")
                stage.hand_over(name)

    # A master keeps the address if its successor is late, which can happen on a busy machine. So we
    # repeat the request.
    stage.wait_masters("b", nudge=ask_master)


def _terminate(stage: Stage) -> None:
    stage.hurt("b", "stopped", "SIGTERM to carp-sidecar")
    stage.terminate("b")


def _kill(stage: Stage) -> None:
    stage.wait_masters("a")
    stage.hurt("a", "killed", "SIGKILL to carp-sidecar, whose guardian process bows out")
    stage.kill("a")


def _split(stage: Stage) -> None:
    stage.wait_masters("a")
    stage.hurt("a", "cut off", "is cut off from the other hosts and the client")
    stage.cut_off("a")


def _heal(stage: Stage) -> None:
    stage.hurt("a", "", "is connected again")
    stage.reconnect("a")


SCENES = (
    Scene("Three hosts start", _start, 3000, "a"),
    Scene("The master loses power", _power_cut, 1000, "b"),
    Scene("The host returns", _return, 0, "a"),
    Scene("Handover by command", _hand_over, 0, "b"),
    Scene("SIGTERM to the master", _terminate, 0, "a"),
    Scene("SIGKILL to the master", _kill, 500, "b", restart="b"),
    Scene("The network splits", _split, 1000, "ab", restart="a"),
    Scene("The network heals", _heal, 0, "a"),
)
"""The steps in their order.

Each ``goal_ms`` is several times the outage on an idle machine. The first goal includes Python's
startup.
"""
