"""Histograms of the durations that the daemon measures: timer lateness and takeovers.

``console/metrics.py`` exports them to Prometheus.
"""

from bisect import bisect_left
from dataclasses import dataclass, field
from typing import Literal, get_args

Step = Literal["decision", "addresses", "announcement"]
"""The steps of a takeover after its cause was noticed: the decision, adding the addresses to the
kernel, and sending the first gratuitous ARP.
"""

_LATENESS_BUCKETS_S = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5)
"""The bucket bounds for timer lateness, which span the usual advertisement intervals.

At the shortest interval, 10 ms, a master steps down if it is 30 ms late.
"""
_TAKEOVER_BUCKETS_S = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0)
"""The bucket bounds for the duration of takeovers.

The lowest buckets cover a single netlink request, which takes about 1 ms. The highest cover
hundreds of groups that take over together and wait for each other.
"""


class Histogram:
    """Counts durations in buckets. ``bounds`` are the upper bounds of the buckets, in seconds."""

    def __init__(self, bounds: tuple[float, ...]) -> None:
        self._bounds = bounds
        self._counts = [0] * (len(bounds) + 1)
        self.total = 0.0

    def observe(self, seconds: float) -> None:
        """Count one measurement."""
        self._counts[bisect_left(self._bounds, seconds)] += 1
        self.total += seconds

    def cumulative(self) -> list[tuple[str, float]]:
        """Return each upper bound with the count of observations up to it. The last is ``+Inf``."""
        rows = []
        sum_so_far = 0
        for bound, count in zip([*map(str, self._bounds), "+Inf"], self._counts, strict=True):
            sum_so_far += count
            rows.append((bound, float(sum_so_far)))
        return rows

    def copy(self) -> "Histogram":
        """Return a snapshot that another thread may read."""
        other = Histogram(self._bounds)
        other._counts = self._counts[:]
        other.total = self.total
        return other


@dataclass(slots=True)
class Measurements:
    """All histograms of the daemon. Threads other than the event loop's must use a ``copy()``."""

    loop_lateness: Histogram = field(default_factory=lambda: Histogram(_LATENESS_BUCKETS_S))
    takeover: dict[str, Histogram] = field(default_factory=dict)
    """The duration of takeovers, by group name."""
    steps: dict[str, Histogram] = field(
        default_factory=lambda: {step: Histogram(_TAKEOVER_BUCKETS_S) for step in get_args(Step)}
    )
    """The duration of each ``Step``, over the takeovers of all groups."""

    def observe_lateness(self, seconds: float) -> None:
        """Record how long after its deadline a timer ran."""
        self.loop_lateness.observe(seconds)

    def observe_takeover(self, group: str, seconds: float) -> None:
        """Record the time from the decision to take over until the kernel had the addresses."""
        if group not in self.takeover:
            self.takeover[group] = Histogram(_TAKEOVER_BUCKETS_S)
        self.takeover[group].observe(seconds)

    def observe_step(self, step: Step, seconds: float) -> None:
        """Record the duration of one step of a takeover."""
        self.steps[step].observe(seconds)

    def forget(self, group: str) -> None:
        """Drop the histogram of a group that was removed from the configuration."""
        self.takeover.pop(group, None)

    def copy(self) -> "Measurements":
        """Return a snapshot that another thread may read."""
        takeover = {group: histogram.copy() for group, histogram in self.takeover.items()}
        steps = {step: histogram.copy() for step, histogram in self.steps.items()}
        return Measurements(self.loop_lateness.copy(), takeover, steps)
