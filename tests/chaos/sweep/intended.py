"""Lists where clients fare worse than with an earlier release on purpose."""

from typing import NamedTuple

from chaos.connections.plan import SETUPS
from chaos.sweep.cells import SHORT_S
from chaos.sweep.costs import Costs


class Price(NamedTuple):
    """By how much the costs of some faults of the master may be higher. Anything more is still reported."""

    faults: tuple[str, ...]
    allowance: Costs
    needs: tuple[str, ...] = ()
    """The words of ``_properties`` that a cell must have."""
    varies: bool = False
    """Whether the cost is within the noise in some runs, which then do not need the price."""
    buys_survival: bool = False
    """Whether clients wait so that they can continue. The price then covers no play that loses an older connection."""


class Difference(NamedTuple):
    """One decision, the releases that did better without it, and what it costs."""

    reason: str
    releases: tuple[str, ...]
    prices: list[Price]


INTENDED: tuple[Difference, ...] = ()


def prices(cell, release):
    """Return the prices of the intended differences from a release that apply to a cell."""
    if cell.step.victim != "master":
        return []
    return [one for one in prices_of(release) if cell.step.fault in one.faults and _properties(cell) >= set(one.needs)]


def prices_of(release):
    """Return the prices of all intended differences from a release."""
    return [price for one in INTENDED if release in one.releases for price in one.prices]


def _properties(cell):
    """Return the traits of a cell, and further words that describe it."""
    words = set(cell.traits)
    words.add("brief" if 0 < cell.step.lasts_s <= SHORT_S else "long")
    if cell.traits & {"hook", "imported"}:
        words.add("dead-time")
    if SETUPS[cell.setup].gateway:
        words.add("gateway")
    if cell.step.service:
        words.add("broken-service")
    return words
