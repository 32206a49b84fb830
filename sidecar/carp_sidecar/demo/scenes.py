"""The scenes of the demo, written once: what happens to the hosts, who has to be master afterwards, and what it should cost the client.

A stage plays them, with real sidecars or with simulated ones. This module knows neither.
"""

__all__ = [
    "ADDRESS",
    "ADVSKEWS",
    "GROUP",
    "INTERVAL_S",
    "SCENES",
    "TIMEOUT_S",
    "Scene",
    "SceneFailed",
    "Stage",
    "Unavailable",
    "new_story",
]

import random
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass

from carp_sidecar.demo.story import HostStatus, Outcome, Story

GROUP, ADDRESS = "web", "10.0.0.100"
ADVSKEWS = {"a": 0, "b": 50, "c": 100}
"""advskew of each host. The lowest one is preferred."""
INTERVAL_S = 0.2
"""Between two adverts: the default."""
CALM_S = 1.0
"""Before and after a fault. A backup needs one interval to learn which questions a healthy master answers."""
TIMEOUT_S = 60.0
"""A step fails if it waits this long for something. An idle machine needs about a second, but a busy one should not fail."""
POLL_S = 0.01


class SceneFailed(Exception):
    """A scene did not end as it should. The message says what was wrong."""


class Unavailable(Exception):
    """This machine cannot run real sidecars. The message says why, and what to do."""


@dataclass(frozen=True, slots=True)
class Scene:
    """One step. It passes when ``masters`` are master and the last of them replies to the client.

    An outage above ``goal_ms`` is pointed out. It is no failure, because it depends on what else the machine has to do.
    """

    title: str
    act: Callable[["Stage"], None]
    goal_ms: float
    masters: str
    restart: str = ""
    """Hosts whose sidecar the previous scene has ended. They start again some time before the act."""


class Stage(ABC):
    """Three hosts with a sidecar each, a client that probes the address every millisecond, and the story they tell."""

    errors: tuple[type[Exception], ...] = (SceneFailed,)
    """What may go wrong in a scene. Anything else is a defect of the demo."""

    def __init__(self, story: Story) -> None:
        self.story = story

    def play(self, scene: Scene) -> Outcome:
        """Play one scene while the client probes, and judge it."""
        try:
            return self._play(scene)
        except self.errors as error:
            return Outcome(0, 0, " ".join(str(error).split()))

    def _play(self, scene: Scene) -> Outcome:
        began_s = self.story.now_s
        if self.story.outcomes:
            self.start(*scene.restart)
            self.sleep(CALM_S + random.random() * INTERVAL_S)  # noqa: S311 - a fault comes at any moment between two adverts
        scene.act(self)
        self.wait_masters(scene.masters)
        self.sleep(CALM_S)
        return self.story.outcome_since(began_s)

    def wait_masters(self, names: str, nudge: Callable[[], None] = lambda: None) -> None:
        """Wait until exactly these hosts are master, and the last of them replies. ``nudge`` is called once a second meanwhile."""
        hosts = self.story.hosts.values()
        deadline_s = self.story.now_s + TIMEOUT_S
        nudge_at_s = 0.0
        while {host.name for host in hosts if host.state == "MASTER"} != set(
            names
        ) or self.story.answering != names[-1]:
            if self.story.now_s >= deadline_s:
                states = ", ".join(
                    f"{host.name} is {host.state or 'not running'}" for host in hosts
                )
                raise SceneFailed(
                    f"only {' and '.join(names)} should be master, but {states}, and {self.story.answering or 'nobody'} replies"
                )
            if self.story.now_s >= nudge_at_s:
                nudge()
                nudge_at_s = self.story.now_s + CALM_S
            self.sleep(POLL_S)

    def hurt(self, name: str, trouble: str, event: str) -> None:
        """Show what happens to a host: a word beside it, and the event."""
        self.story.hosts[name].trouble = trouble
        self.story.tell(name, event)

    def start(self, *names: str) -> None:
        """Start the sidecars of these hosts."""
        for name in names:
            self.hurt(name, "", "starts carp-sidecar")
            self.start_sidecar(name)

    @abstractmethod
    def sleep(self, seconds: float) -> None:
        """Let time pass."""

    @abstractmethod
    def start_sidecar(self, name: str) -> None:
        """Start a sidecar, and return when it runs."""

    @abstractmethod
    def cut_power(self, name: str) -> None:
        """The host is gone at once."""

    @abstractmethod
    def return_power(self, name: str) -> None:
        """The host runs again, without a sidecar."""

    @abstractmethod
    def hand_over(self, name: str) -> None:
        """Ask the sidecar to give the address to another host."""

    @abstractmethod
    def terminate(self, name: str) -> None:
        """SIGTERM for the sidecar, and wait for its end."""

    @abstractmethod
    def kill(self, name: str) -> None:
        """SIGKILL for the sidecar."""

    @abstractmethod
    def cut_off(self, name: str) -> None:
        """Nothing passes between the host and everybody else. The host does not notice."""

    @abstractmethod
    def reconnect(self, name: str) -> None:
        """End ``cut_off``."""


def new_story(clock: Callable[[], float] = time.monotonic, *, simulated: bool = False) -> Story:
    """The story before the first scene."""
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

    # A master keeps the address if its successor is late, as it can be on a busy machine. We ask again then.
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
"""The goals are several times what an idle machine needs, and the first one includes the start of Python."""
