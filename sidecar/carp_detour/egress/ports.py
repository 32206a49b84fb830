"""Decides which source ports a node gives to new connections, and how many it needs. No IO.

A NAT rule has one range of ports, and drops a packet for which that range has no free port. So a
node with several ranges chooses one at random for each connection, and prefers the emptier ones::

    weight of a range ≈ size * (1 - fullness) ** _STEEPNESS

No range then fills up before all do, even if the first was half full when the others came. Adjacent
blocks stay separate ranges, because the older one could fill up unnoticed.
"""

import math
from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterable
from typing import NamedTuple

from carp_detour.egress.plan import Ports

_HEADROOM = 2
"""A node asks for this many times the ports that it uses, so more arrive before it needs them."""
_SMALLEST_BLOCK = 256
_STEP_PORTS = 1024
_STEP_PERCENT = 10
"""Reports are rounded to these steps, because each change costs a request to the API server."""
_NEARLY_EMPTY = 0.3
_STEEPNESS = 4
"""The exponent with which the weight of a port range falls as the range fills.

Linux tries only some ports, so the weight has to fall well before the range is full.
"""
_TOLERANCE = 0.1
"""The weights are recomputed only when the fullness of a range has changed by this much.

Each new set of weights rewrites the nftables rules.
"""


class Share(NamedTuple):
    """A range of source ports, and its weight in the random choice for a new connection."""

    ports: Ports
    weight: int = 1


class Usage:
    """The source ports that are in use at one egress address, for each destination.

    A port can have one connection to each destination, so only the busiest destination matters.
    """

    def __init__(self, by_destination: Iterable[Iterable[int]] = ()) -> None:
        self._taken = sorted(map(sorted, by_destination), key=len, reverse=True)

    def busiest(self, ranges: Collection[Ports]) -> int:
        """Return how many ports of these ranges the busiest destination takes."""
        most = 0
        for taken in self._taken:
            if len(taken) <= most:
                break
            counts = (
                bisect_right(taken, last) - bisect_left(taken, first) for first, last in ranges
            )
            most = max(most, sum(counts))
        return most


class Shares:
    """Divides the new connections of one Service among this node's ranges of source ports."""

    def __init__(self) -> None:
        self._fullness: dict[Ports, float] = {}

    def update(self, usable: Iterable[Ports], usage: Usage) -> tuple[Share, ...]:
        """Return each port range with its weight.

        The weights change only if the usage has, by much.
        """
        ranges = sorted(usable)
        if len(ranges) < 2:
            return tuple(map(Share, ranges))
        now = {one: min(1, max(_NEARLY_EMPTY, usage.busiest([one]) / one.size)) for one in ranges}
        before = self._fullness
        if now.keys() != before.keys() or any(
            abs(now[one] - before[one]) >= max(_TOLERANCE, _random_variation(one) / one.size)
            for one in now
        ):
            self._fullness = now
        return tuple(
            Share(ports, math.ceil(ports.size * (1 - fullness) ** _STEEPNESS) + 1)
            for ports, fullness in self._fullness.items()
        )


class Peak:
    """Tracks the recent maximum of a value.

    It falls only after ``hold_s`` without being reached.
    """

    def __init__(self, hold_s: float) -> None:
        self._hold_s = hold_s
        self._value = 0
        self._until = 0.0

    def update(self, value: int, now: float) -> int:
        """Record the current value, and return the peak."""
        if value >= self._value or now >= self._until:
            self._value = value
            self._until = now + self._hold_s
        return self._value


def desired_ports(taken: int) -> int:
    """Return how many source ports to request while the busiest destination uses ``taken``."""
    desired = max(1, _HEADROOM * taken)
    step = _STEP_PORTS if desired > _STEP_PORTS else _SMALLEST_BLOCK
    return math.ceil(desired / step) * step


def has_changed(usable: Iterable[Ports], before: Usage, now: Usage) -> bool:
    """Return whether a port range's usage differs between two counts by more than random noise."""
    return any(
        abs(now.busiest([ports]) - before.busiest([ports])) > _random_variation(ports)
        for ports in usable
    )


def percent_of(ranges: Collection[Ports], usage: Usage) -> int:
    """Return the percentage of these ports that the busiest destination uses, in steps of 10."""
    percent = min(100, 100 * usage.busiest(ranges) // max(1, sum(one.size for one in ranges)))
    return percent - percent % _STEP_PERCENT


def _random_variation(ports: Ports) -> float:
    """Return by how many ports the usage of a range can vary through the random choice alone."""
    return 3.5 * math.sqrt(ports.size)
