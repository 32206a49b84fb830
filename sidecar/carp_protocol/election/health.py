"""Decides when a health check counts as passing, and how much failing checks demote the member.

This module only evaluates results, and does not run the checks.

A check that fails again soon after it has recovered is *flapping*. It then has to pass for a
*probation* time before it counts as passing, and that time doubles with each further failure.
Without this, a check of something that all members share would fail on one host after another, and
the virtual address would follow it. Each move breaks connections. If the checks of all members are
equally bad, the master keeps the address. ``damping.py`` handles a check that times out only on the
current master, as under an overload that follows the address.
"""

import math
from collections.abc import Collection, Mapping
from enum import Enum

from carp_protocol.fitness import FAILING_DEMOTION, Fitness, fitness_of_checks
from carp_protocol.settings.config import HealthCheck

_FLAP_WINDOW_S = 600.0
"""A check that fails more than this long after its recovery is not flapping."""
_MIN_PROBATION_S = 1.0
"""The first probation time.

It is short because the check may be failing on all other hosts in the meantime, for example when
the only pod of a Service moves back and forth.
"""
_MIN_TIMEOUT_PROBATION_S = 30.0
"""The first probation time after a timeout. An overloaded server passes as soon as it is idle."""
_MAX_PROBATION_S = 300.0


class HealthStatus(Enum):
    """The status of one health check."""

    PASSING = "passing"
    FAILING = "failing"
    """The check fails, or it has not passed since the group started."""
    TIMING_OUT = "timing-out"
    """The check fails, and its last failed attempt was a timeout."""
    STANDBY = "standby"
    """The check tests a role and fails, but nothing shows that the server is down."""
    RECOVERING = "recovering"
    """The check passes again after flapping, but its probation time is not over yet."""
    UNKNOWN = "unknown"
    """The check was added by a reload, and has no result yet."""


class Thresholds:
    """Debounces the results of one health check with its success and failure thresholds."""

    def __init__(
        self, success_threshold: int, failure_threshold: int, *, has_probation: bool = True
    ) -> None:
        self._has_probation = has_probation
        self._needed = {True: success_threshold, False: failure_threshold}
        self._last_result: bool | None = None
        self._since = 0.0
        """When the current run of equal results began."""
        self._flapping_until = 0.0
        """Until this time, a failure counts as flapping."""
        self.passing: bool | None = None
        """None until one of the two thresholds has been reached for the first time."""
        self._is_up: bool | None = None
        """What ``passing`` would be without probation."""
        self.timed_out = False
        """Whether the last failed result was a timeout."""
        self.consecutive = 0
        """How many equal results there have been in a row."""
        self.probation_s = 0.0
        """For how long a failing check has to pass until it counts as passing."""

    @property
    def last_passed(self) -> bool | None:
        """Whether the most recent result was a pass, or None before the first result."""
        return self._last_result

    @property
    def is_recovering(self) -> bool:
        """Whether the check has reached its success threshold, but is still on probation."""
        return self.passing is False and self._is_up is True

    @property
    def recovered_at(self) -> float:
        """When a recovering check counts as passing. Each failed result restarts the probation."""
        return self._since + self.probation_s if self._last_result else math.inf

    def observe(self, passed: bool, now: float, *, timed_out: bool = False) -> bool:
        """Record one result, and return whether ``passing`` has changed. ``now`` is in seconds."""
        if passed is not self._last_result:
            self._last_result = passed
            self._since = now
            self.consecutive = 0
        self.consecutive += 1
        if not passed:
            self.timed_out = timed_out
        before = self.passing
        if passed is not self._is_up and self.consecutive >= self._needed[passed]:
            if not passed:
                self._fail(now)
            self._is_up = passed
        if self._is_up and not self.passing and now >= self.recovered_at:
            if self.passing is False:
                self._flapping_until = now + _FLAP_WINDOW_S
            self.passing = True
        return self.passing is not before

    def _fail(self, now: float) -> None:
        is_flapping = self.is_recovering or now < self._flapping_until
        shortest_s = _MIN_TIMEOUT_PROBATION_S if self.timed_out else _MIN_PROBATION_S
        longer_s = min(_MAX_PROBATION_S, max(shortest_s, 2 * self.probation_s))
        self.probation_s = longer_s if is_flapping and self._has_probation else 0.0
        self.passing = False


def health_demotions(
    standings: Collection[tuple[HealthCheck, HealthStatus]], required: int, *, demoted: bool
) -> dict[str, int | None]:
    """Return the demotion that each check causes, by the name of the check.

    0 means no demotion, and None takes the member out of the election. ``standings`` has the status
    of each check. If at least ``required`` checks pass, no check causes a demotion. A ``required``
    of 0 means all checks. No other check makes up for one that tests a role.

    A check without a result changes nothing: it neither demotes a healthy member, nor makes up for
    a failing check. So it counts as passing unless ``demoted`` says that the checks already demote
    the member.
    """
    counts_as_passing = (
        {HealthStatus.PASSING} if demoted else {HealthStatus.PASSING, HealthStatus.UNKNOWN}
    )
    # There may be fewer checks than required, because a node may leave out those that run programs.
    needed = min(required or len(standings), len(standings))
    if sum(status in counts_as_passing for _, status in standings) >= needed:
        return {
            check.name: _demotion(check, status) if check.role else 0 for check, status in standings
        }
    return {check.name: _demotion(check, status) for check, status in standings}


def health_fitness(
    standings: Collection[tuple[HealthCheck, HealthStatus]], demotions: Mapping[str, int | None]
) -> Fitness:
    """Return the fitness that follows from a member's health checks.

    ``standings`` has the status of each check, and ``demotions`` comes from ``health_demotions``.
    A standby is out of the election, but fit.
    """
    sums = dict.fromkeys(HealthStatus, 0)
    for check, status in standings:
        amount = demotions[check.name]
        is_decisive = amount is None or (check.critical and amount > 0)
        sums[status] += FAILING_DEMOTION if is_decisive else amount or 0
    return fitness_of_checks(
        sums[HealthStatus.FAILING], sums[HealthStatus.RECOVERING], sums[HealthStatus.TIMING_OUT]
    )


def _demotion(check: HealthCheck, status: HealthStatus) -> int | None:
    """Return the demotion that one check causes.

    A recovering check never takes the member out of the election. If all other members are out too,
    no host would have the address for minutes.
    """
    if status in (HealthStatus.PASSING, HealthStatus.UNKNOWN):
        return 0
    if status is HealthStatus.RECOVERING and check.demotion is None:
        return HealthCheck.demotion
    return check.demotion
