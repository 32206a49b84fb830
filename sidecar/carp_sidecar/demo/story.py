"""What has happened in the demo so far: hosts, the client's probes, steps, events. Knows neither the network nor the terminal.

Several threads add to the story, and one draws it ten times a second.
"""

__all__ = [
    "DEMO_SOURCE",
    "LOST",
    "PROBE_EVERY_S",
    "SOME_LOST",
    "Event",
    "HostStatus",
    "Outcome",
    "Story",
]

import time
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

LOST, SOME_LOST = "·", "~"
DEMO_SOURCE = "demo"
"""The source of events about the steps."""
PROBE_EVERY_S = 0.001
CELL_S = 0.1
"""The time that one letter of the strip stands for."""
STRIP_CELLS = 400
"""Tenths of a second to keep. The widest terminal shows fewer."""


@dataclass(slots=True)
class HostStatus:
    """A host with the state that its sidecar reports, and what is wrong with it."""

    name: str
    address: str
    state: str = ""
    trouble: str = ""


@dataclass(frozen=True, slots=True)
class Event:
    """Something that happened, in seconds after the beginning."""

    at_s: float
    who: str
    what: str


@dataclass(frozen=True, slots=True)
class Outcome:
    """A step that is over. ``remark`` says what went wrong, and is empty if nothing did."""

    outage_ms: float
    lost: int
    remark: str = ""


@dataclass(slots=True)
class Story:
    """Everything there is to show."""

    target: str
    titles: Sequence[str]
    hosts: dict[str, HostStatus]
    simulated: bool = False
    """Whether the hosts, the network and all times are simulated. The picture and the table have to say so."""
    clock: Callable[[], float] = time.monotonic
    began_s: float = field(init=False)
    step: int = 0
    """Number of the running step, or 0 before the first one."""
    answering: str = ""
    """The host that replies to the client, or empty."""
    outcomes: list[Outcome] = field(default_factory=list)
    events: list[Event] = field(default_factory=list)
    strip: deque[str] = field(default_factory=lambda: deque(maxlen=STRIP_CELLS))
    """For each of the last tenths of a second, the host that replied to the client, LOST or SOME_LOST."""
    probes: list[tuple[float, str]] = field(default_factory=list)
    """When the client sent each probe, and the host that replied, or empty."""
    _cell_from: int = 0
    """The first probe that is not in the strip yet."""

    def __post_init__(self) -> None:
        self.began_s = self.clock()

    @property
    def now_s(self) -> float:
        """Seconds since the beginning."""
        return self.clock() - self.began_s

    def tell(self, who: str, what: str) -> None:
        """Add an event."""
        self.events.append(Event(self.now_s, who, what))

    def probed(self, sent_s: float, answerer: str) -> None:
        """Add the result of the next probe. ``answerer`` is empty if it was lost."""
        self.probes.append((sent_s, answerer))
        if sent_s - self.probes[self._cell_from][0] < CELL_S:
            return
        answerers = [name for _, name in self.probes[self._cell_from :]]
        self._cell_from = len(self.probes)
        if all(answerers):
            self.strip.append(answerer)
        else:
            self.strip.append(SOME_LOST if any(answerers) else LOST)
        if answerer != self.answering:
            self.answering = answerer
            self.tell("client", f"gets replies from {answerer}" if answerer else "gets no reply")

    def outcome_since(self, since_s: float) -> Outcome:
        """The longest outage and the lost probes since then. An outage lasts from a lost probe to the next one with a reply."""
        longest_s, lost = 0.0, 0
        silent_from_s = None
        for sent_s, answerer in self.probes:
            if silent_from_s is not None:
                longest_s = max(longest_s, sent_s - silent_from_s)
            if answerer:
                silent_from_s = None
            elif sent_s >= since_s:
                lost += 1
                if silent_from_s is None:
                    silent_from_s = sent_s
        return Outcome(longest_s * 1000, lost)
