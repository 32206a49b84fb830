"""Computes how fast each resource grew during a soak test, with bounds, from the samples."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from statistics import NormalDist, mean
from typing import Any

from bench import results
from bench.soak_samples import KERNEL, PROCESS

WARM_UP = 0.2
"""The part of a run in which caches fill, pools of threads and the state of peers are built: it is not evaluated."""
CONFIDENCE = 0.95
GROWS_BY_NATURE = ("log_bytes",)
"""A log always grows."""
DIGESTS = ("sysctls",)
FEWEST_SAMPLES = 4
"""With fewer, there is no confidence interval, and so no slope."""

Document = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Slope:
    """One figure of one member after the warm-up; ``per_hour`` and ``bound`` make the confidence interval."""

    member: str
    figure: str
    values: tuple[float, ...]
    per_hour: float
    bound: float

    @property
    def constant(self) -> bool:
        return len(set(self.values)) == 1

    @property
    def flat(self) -> bool:
        """Whether growth cannot be told from none. A digest has no slope: it is equal or not."""
        if self.constant or self.figure in GROWS_BY_NATURE:
            return True
        return self.figure not in DIGESTS and self.per_hour - self.bound <= 0


def slope_of(hours: Sequence[float], values: Sequence[float]) -> tuple[float, float]:
    """Least squares per hour, and half the width of the confidence interval.

    Neighbouring samples of memory are alike, so they count as fewer: as many as an autoregressive process of first
    order leaves.
    """
    if len(values) < FEWEST_SAMPLES or len(set(values)) == 1:
        return 0.0, 0.0
    middle, level = mean(hours), mean(values)
    spread = sum((at - middle) ** 2 for at in hours)
    slope = sum((at - middle) * (value - level) for at, value in zip(hours, values, strict=True)) / spread
    rest = [value - level - slope * (at - middle) for at, value in zip(hours, values, strict=True)]
    squares = sum(one * one for one in rest)
    alike = sum(one * other for one, other in pairwise(rest)) / squares if squares else 0.0
    alike = max(alike, 0.0)
    freedom = max(2.0, len(values) * (1 - alike) / (1 + alike) - 2)
    error = math.sqrt(squares / freedom / spread)
    return slope, error * _t(freedom)


def _t(freedom: float) -> float:
    """Student's quantile (Abramowitz and Stegun 26.7.5)."""
    z = NormalDist().inv_cdf((1 + CONFIDENCE) / 2)
    return z + (z**3 + z) / (4 * freedom) + (5 * z**5 + 16 * z**3 + 3 * z) / (96 * freedom**2)


def slopes(document: Document) -> list[Slope]:
    """Every figure of every member that lived from the beginning to the end."""
    return [
        Slope(
            member,
            figure,
            tuple(one[figure] for one in evaluated),
            *slope_of(hours, [one[figure] for one in evaluated]),
        )
        for member, samples in document.get("samples", {}).items()
        if (evaluated := [one for one in samples if one["at_s"] >= WARM_UP * samples[-1]["at_s"]])
        for hours in [[one["at_s"] / 3600 for one in evaluated]]
        for figure in (*PROCESS, *KERNEL)
    ]


def table(document: Document) -> str:
    """Each resource of each host after the warm-up."""
    rows = []
    for one in slopes(document):
        name = (PROCESS | KERNEL)[one.figure]
        rate = f"{one.per_hour:+.1f} ± {one.bound:.1f}"
        rows.append([one.member, name, f"{one.values[0]:g}", f"{one.values[-1]:g}", rate, _outcome(one)])
    return results.markdown(["host", "resource", "first", "last", "change per hour", "result"], rows)


def _outcome(one: Slope) -> str:
    if one.constant:
        return "constant"
    if one.figure in GROWS_BY_NATURE:
        return "always grows"
    return "no growth" if one.flat else "**grew**"
