"""Durations that the event loop measures. ``console/metrics`` has their format for Prometheus."""

__all__ = ["Histogram", "Measurements", "Step"]

from bisect import bisect_left
from dataclasses import dataclass, field
from typing import Literal, get_args

Step = Literal["decision", "addresses", "announcement"]
"""The steps of a takeover, after its cause was noticed: decide, add the addresses to the kernel, send the first announcements."""

_LATENESS_BUCKETS_S = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5)
"""Around the intervals in use: 10 ms is the shortest. A master that is 30 ms late steps down there."""
_TAKEOVER_BUCKETS_S = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0)
"""One netlink request takes about 1 ms, and hundreds of groups that take over together wait for each other."""


class Histogram:
    """Counts of observations per upper bound, in seconds."""

    def __init__(self, bounds: tuple[float, ...]) -> None:
        self._bounds = bounds
        self._counts = [0] * (len(bounds) + 1)
        self.total = 0.0

    def observe(self, seconds: float) -> None:
        """Count one measurement."""
        self._counts[bisect_left(self._bounds, seconds)] += 1
        self.total += seconds

    def cumulative(self) -> list[tuple[str, float]]:
        """(upper bound, observations up to it), the last bound being ``+Inf``."""
        rows, sum_so_far = [], 0
        for bound, count in zip([*map(str, self._bounds), "+Inf"], self._counts, strict=True):
            sum_so_far += count
            rows.append((bound, float(sum_so_far)))
        return rows

    def copy(self) -> "Histogram":
        """A snapshot that another thread may read."""
        other = Histogram(self._bounds)
        other._counts = self._counts[:]
        other.total = self.total
        return other


@dataclass(slots=True)
class Measurements:
    """What the daemon observes and the metrics page shows; used by the event loop only, except for copies."""

    loop_lateness: Histogram = field(default_factory=lambda: Histogram(_LATENESS_BUCKETS_S))
    takeover: dict[str, Histogram] = field(default_factory=dict)
    """By group."""
    steps: dict[str, Histogram] = field(
        default_factory=lambda: {step: Histogram(_TAKEOVER_BUCKETS_S) for step in get_args(Step)}
    )
    """Of the takeovers of all groups."""

    def observe_lateness(self, seconds: float) -> None:
        """The loop woke this much after its deadline."""
        self.loop_lateness.observe(seconds)

    def observe_takeover(self, group: str, seconds: float) -> None:
        """From the decision to take over until the kernel had the addresses."""
        if group not in self.takeover:
            self.takeover[group] = Histogram(_TAKEOVER_BUCKETS_S)
        self.takeover[group].observe(seconds)

    def observe_step(self, step: Step, seconds: float) -> None:
        """One step of a takeover has ended."""
        self.steps[step].observe(seconds)

    def forget(self, group: str) -> None:
        """The group is gone from the configuration."""
        self.takeover.pop(group, None)

    def copy(self) -> "Measurements":
        """A snapshot that another thread may read."""
        takeover = {group: histogram.copy() for group, histogram in self.takeover.items()}
        steps = {step: histogram.copy() for step, histogram in self.steps.items()}
        return Measurements(self.loop_lateness.copy(), takeover, steps)
