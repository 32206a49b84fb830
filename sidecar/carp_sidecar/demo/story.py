"""The ``Story``: the record of everything that has happened in ``carp-sidecar demo``.

It holds the state of the hosts, the result of each probe, the outcome of each step, and a list of
events. Several threads add to it, and the display reads it. This module does no IO.
"""

import time
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

LOST = "·"
SOME_LOST = "~"
"""The symbols for a tenth of a second in which all probes, or some of them, were lost."""
DEMO_SOURCE = "demo"
"""The ``who`` of the events that announce the start and the result of a step."""
PROBE_EVERY_S = 0.001
CELL_S = 0.1
"""The time that one character of the timeline (``Story.strip``) stands for."""
STRIP_CELLS = 400
"""The length of the timeline. Even a wide terminal shows fewer characters."""


@dataclass(slots=True)
class HostStatus:
    """What the display shows about one host."""

    name: str
    address: str
    state: str = ""
    """The CARP state that its daemon reports. Empty while the daemon is not running."""
    fault: str = ""
    """The fault that the demo has injected, such as "no power". Empty if there is none."""


@dataclass(frozen=True, slots=True)
class Event:
    """A line of the event log: the seconds since the start, the source and the message."""

    at_s: float
    who: str
    what: str


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of a finished step: the longest outage, and the number of lost probes."""

    outage_ms: float
    lost: int
    error: str = ""
    """The error message if the step failed, and empty if it passed."""


@dataclass(slots=True)
class Story:
    """Everything that the display shows.

    ``target`` is the virtual IP, and ``titles`` are the titles of all steps.
    """

    target: str
    titles: Sequence[str]
    hosts: dict[str, HostStatus]
    simulated: bool = False
    """Whether the hosts, the network and all times are simulated. The output must say so."""
    clock: Callable[[], float] = time.monotonic
    began_s: float = field(init=False)
    step: int = 0
    """The number of the current step, or 0 before the first one."""
    answering: str = ""
    """The host that currently replies to the client. Empty if none does."""
    outcomes: list[Outcome] = field(default_factory=list)
    events: list[Event] = field(default_factory=list)
    strip: deque[str] = field(default_factory=lambda: deque(maxlen=STRIP_CELLS))
    """The timeline: for each recent tenth of a second, the replying host or a loss symbol."""
    probes: list[tuple[float, str]] = field(default_factory=list)
    """The time of each probe, and the host that replied. The host is empty for a lost probe."""
    _cell_from: int = 0
    """The index of the first probe that is not in the timeline yet."""

    def __post_init__(self) -> None:
        self.began_s = self.clock()

    @property
    def now_s(self) -> float:
        """The seconds since the demo started."""
        return self.clock() - self.began_s

    def tell(self, who: str, what: str) -> None:
        """Record an event."""
        self.events.append(Event(self.now_s, who, what))

    def probed(self, sent_s: float, answerer: str) -> None:
        """Record the next probe. ``answerer`` is the host that replied, or empty if none did."""
        self.probes.append((sent_s, answerer))
        if sent_s - self.probes[self._cell_from][0] < CELL_S:
            return
        responders = [name for _, name in self.probes[self._cell_from :]]
        self._cell_from = len(self.probes)
        if all(responders):
            self.strip.append(answerer)
        else:
            self.strip.append(SOME_LOST if any(responders) else LOST)
        if answerer != self.answering:
            self.answering = answerer
            self.tell("client", f"gets replies from {answerer}" if answerer else "gets no reply")

    def outcome_since(self, since_s: float) -> Outcome:
        """Return the longest outage and the number of lost probes since ``since_s``.

        An outage lasts from a lost probe to the next probe that gets a reply.
        """
        longest_s = 0.0
        lost = 0
        outage_from_s = None
        for sent_s, responder in self.probes:
            if outage_from_s is not None:
                longest_s = max(longest_s, sent_s - outage_from_s)
            if responder:
                outage_from_s = None
            elif sent_s >= since_s:
                lost += 1
                if outage_from_s is None:
                    outage_from_s = sent_s
        return Outcome(longest_s * 1000, lost)
