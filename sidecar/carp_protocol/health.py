"""Decides when a health check counts as passing, and how much the checks of a group demote the member.

A check that fails again soon after it had recovered has to pass for longer before it counts as passing, and each time for twice as long.
Otherwise a check of something that all members share fails now on one host and now on another, and the address follows it. Each move
cuts connections. A member whose checks are all equally bad keeps the address.
"""

__all__ = ["HealthStatus", "Thresholds", "health_demotions", "health_fitness"]

from collections.abc import Collection, Mapping
from enum import Enum

from .config import HealthCheck
from .fitness import FAILING_DEMOTION, Fitness, fitness_of_checks

_QUIET_S = 600.0
"""A check that fails this long after it has recovered is not flapping."""
_SHORTEST_PROBATION_S = 1.0
"""Short, because no other host may pass its check meanwhile, as with a Service whose only pod moves back and forth."""
_LONGEST_PROBATION_S = 300.0


class HealthStatus(Enum):
    """What a check says about the member."""

    PASSING = "passing"
    FAILING = "failing"
    """It fails, or it has not passed since the group started."""
    RECOVERING = "recovering"
    """It passes again, but not for long enough yet."""
    UNKNOWN = "unknown"
    """A reload has added it, and it has no result yet."""


class Thresholds:
    """Turns single results into passing or failing; pending (None) until one of the thresholds is first reached."""

    def __init__(self, success_threshold: int, failure_threshold: int) -> None:
        self._needed = {True: success_threshold, False: failure_threshold}
        self._last: bool | None = None
        self._since = 0.0
        """When the first of the ``consecutive`` results came."""
        self._flapping_until = 0.0
        """Until then, a failure counts as one that comes soon after a recovery."""
        self.passing: bool | None = None
        self.consecutive = 0
        self.probation_s = 0.0
        """For how long a failing check has to pass until it counts as passing."""

    @property
    def is_recovering(self) -> bool:
        """Whether it would count as passing if it had not failed so often."""
        return (
            self.passing is False and self._last is True and self.consecutive >= self._needed[True]
        )

    @property
    def recovered_at(self) -> float:
        """When it counts as passing, if ``is_recovering`` and it does not fail before."""
        return self._since + self.probation_s

    def observe(self, passed: bool, now: float) -> bool:
        """Count one result at ``now``, in seconds; true if ``passing`` changed by it."""
        if passed is not self._last:
            self._last, self._since, self.consecutive = passed, now, 0
        self.consecutive += 1
        if passed is self.passing or self.consecutive < self._needed[passed]:
            return False
        if passed and now < self.recovered_at:
            return False
        if passed and self.passing is False:
            self._flapping_until = now + _QUIET_S
        if not passed:
            longer = min(_LONGEST_PROBATION_S, max(_SHORTEST_PROBATION_S, 2 * self.probation_s))
            self.probation_s = longer if now < self._flapping_until else 0.0
        self.passing = passed
        return True


def health_demotions(
    standings: Collection[tuple[HealthCheck, HealthStatus]], required: int, *, demoted: bool
) -> dict[str, int | None]:
    """How much each check demotes the member, by its name: 0 for not at all, None for out of the election.

    ``required``: how many have to pass, so that the others do not count; 0 for all. ``demoted``: whether checks demote the member now.
    A check without a result changes nothing: it neither demotes a member nor makes up for a check that fails.
    """
    good = {HealthStatus.PASSING} if demoted else {HealthStatus.PASSING, HealthStatus.UNKNOWN}
    enough = min(
        required or len(standings), len(standings)
    )  # a node may leave out checks that run programs
    if sum(standing in good for _, standing in standings) >= enough:
        return {check.name: 0 for check, _ in standings}
    return {check.name: _demotion(check, standing) for check, standing in standings}


def health_fitness(
    standings: Collection[tuple[HealthCheck, HealthStatus]], demotions: Mapping[str, int | None]
) -> Fitness:
    """What the checks mean for the member. ``demotions``: the result of ``health_demotions``."""
    sums = dict.fromkeys(HealthStatus, 0)
    for check, standing in standings:
        amount = demotions[check.name]
        sums[standing] += FAILING_DEMOTION if amount is None else amount
    return fitness_of_checks(sums[HealthStatus.FAILING], sums[HealthStatus.RECOVERING])


def _demotion(check: HealthCheck, standing: HealthStatus) -> int | None:
    """A member that recovers may have the address if all others are out of the election. Otherwise no host would have it for minutes."""
    if standing in (HealthStatus.PASSING, HealthStatus.UNKNOWN):
        return 0
    return (
        HealthCheck.demotion
        if check.demotion is None and standing is HealthStatus.RECOVERING
        else check.demotion
    )
