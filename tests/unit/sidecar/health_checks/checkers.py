"""Builds health checks, and a monitor that records their changes."""

import asyncio
from collections.abc import Awaitable

from carp_protocol.settings.config import Action, HealthCheck
from carp_sidecar.health_checks.monitor import HealthChecker
from carp_sidecar.kernel.links import Links
from unit.fake_daemon import DEADLINE_S

Changes = asyncio.Queue[tuple[str, bool, str]]


def check(action: Action, **fields: float) -> HealthCheck:
    return HealthCheck(name="web", action=action, timeout_s=fields.pop("timeout_s", DEADLINE_S), **fields)


async def checker_with(changes: Changes, *checks: HealthCheck, links: Links | None = None) -> HealthChecker:
    checker = HealthChecker(
        links or Links(), lambda *change: changes.put_nowait(change), lambda: None, spread=lambda: 0.0
    )
    checker.update(checks)
    return checker


async def soon(awaitable: Awaitable[tuple[str, bool, str]]) -> tuple[str, bool, str]:
    return await asyncio.wait_for(awaitable, DEADLINE_S)
