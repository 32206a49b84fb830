"""Tells the election of a group what its health checks have found."""

from carp_common.status.sidecar import HEALTH_DEMOTION
from carp_protocol.election.health import HealthStatus, health_demotions, health_fitness
from carp_protocol.fitness import Fitness
from carp_protocol.settings.config import Role
from carp_sidecar.group.state import GroupState
from carp_sidecar.health_checks.monitor import HealthChecker
from carp_sidecar.health_checks.roles import RoleFailure


def apply_health(group: GroupState, health: HealthChecker) -> None:
    """Set the demotions that the health checks call for, and lift the others."""
    _apply_role(group, health)
    engine = group.engine
    current = [name for name, _ in engine.demotions.items() if name.startswith(HEALTH_DEMOTION)]
    statuses = health.standings()
    amounts = health_demotions(statuses, group.config.required_checks, demoted=bool(current))
    fitness = health_fitness(statuses, amounts)
    new = {f"{HEALTH_DEMOTION}{name}": amount for name, amount in amounts.items()}
    for name, amount in (dict.fromkeys(current, 0) | new).items():
        engine.set_demotion(name, amount, group.now(), Fitness.ABLE if amount == 0 else fitness)


def _apply_role(group: GroupState, health: HealthChecker) -> None:
    checks = health.role_checks()
    all_pass = all(one.standing is HealthStatus.PASSING for one in checks)
    # A check that has its role from its name must fail as often as any other before it counts.
    names_role = all(one.names_role for one in group.config.health_checks if one.role)
    group.engine.set_primary(
        group.now(),
        is_primary=group.config.role is Role.PRIMARY and all_pass,
        is_witnessed={one.role_failure for one in checks} - {None} == {RoleFailure.OTHER_ROLE},
        is_denied=names_role and any(one.denies_role for one in checks),
    )
