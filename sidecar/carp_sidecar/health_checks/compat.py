"""What the health checks had in earlier releases. Only old imports lead here."""

from carp_protocol.election.health import HealthStatus, health_demotions, health_fitness
from carp_sidecar.health_checks.monitor import HealthChecker


class OldHealthChecker(HealthChecker):
    """The methods that ``HealthChecker`` has lost."""

    def retry_failing(self) -> None:
        """Run the failing checks now, because the network that they may need is back."""
        for state in self._states.values():
            if state.thresholds.passing is False:
                state.wake.set()

    def has_recovered(self, required: int) -> bool:
        """Return whether enough checks have passed since ``recheck`` for this host to serve."""
        statuses = [
            (state.check, HealthStatus.FAILING if state.is_outdated else state.standing)
            for state in self._states.values()
        ]
        demotions = health_demotions(statuses, required, demoted=False)
        return not health_fitness(statuses, demotions).is_unable
