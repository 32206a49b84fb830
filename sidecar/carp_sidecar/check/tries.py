"""``carp-sidecar check --try``, which runs each health check of a configuration once.

A command runs in a copy of the installed unit. The other kinds of check need no right that the
shipped unit lacks, and run in this process.
"""

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import replace
from enum import StrEnum
from typing import NamedTuple

from carp_common.status.sidecar import PRIMARY_CHECK
from carp_protocol.settings.config import Exec, GroupConfig, HealthCheck
from carp_sidecar.check.addresses import read_links
from carp_sidecar.check.keepalived_calls import stopping_place
from carp_sidecar.check.programs import user_problem
from carp_sidecar.check.script_files import read_scripts
from carp_sidecar.check.unit import Unit
from carp_sidecar.check.unit_copy import (
    as_user,
    installed_settings,
    run_in_unit,
    without_restrictions,
)
from carp_sidecar.health_checks.monitor import run_once
from carp_sidecar.kernel.links import Links
from carp_sidecar.runtime.sandbox import LIFT_SANDBOX, SHIPPED
from carp_sidecar.runtime.users import find_account


class Result(StrEnum):
    """How a health check has ended."""

    PASSED = "Passed"
    FAILED = "Failed"
    SANDBOX = "FailedInSandbox"
    STOPS_KEEPALIVED = "StopsKeepalived"
    SKIPPED = "Skipped"


class TriedCheck(NamedTuple):
    """The result of one health check. ``message`` is worded to follow its name."""

    group: str
    check: str
    result: Result
    message: str

    @property
    def needs_attention(self) -> bool:
        """Whether the result makes the command fail."""
        if self.result is Result.FAILED:
            return self.check != PRIMARY_CHECK
        return self.result in (Result.SANDBOX, Result.STOPS_KEEPALIVED)


def try_checks(groups: Sequence[GroupConfig], unit: Unit | None) -> list[TriedCheck]:
    """Run the health checks. One that several groups share runs once. Raises CannotTry."""
    results: dict[HealthCheck, tuple[Result, str]] = {}
    tried = []
    for group in groups:
        for check in group.health_checks:
            unnamed = replace(check, name="")
            if unnamed not in results:
                results[unnamed] = _try_check(check, unit)
            tried.append(TriedCheck(group.name, check.name, *results[unnamed]))
    return tried


def describe(tried: Sequence[TriedCheck], unit: Unit | None) -> Iterator[str]:
    """Yield the lines of the report, with the failures first."""
    for one in sorted(tried, key=lambda one: not one.needs_attention):
        yield f"{one.group}: health check {one.check} {one.message}"
    if not tried:
        yield "There is no health check to try."
    elif not unit:
        yield "The systemd unit is not installed, so the checks ran without its sandbox."
    if any(one.result is Result.SANDBOX for one in tried):
        yield "Change what fails in the sandbox, or give all scripts the rights of root:"
        yield from LIFT_SANDBOX


def _try_check(check: HealthCheck, unit: Unit | None) -> tuple[Result, str]:
    if isinstance(check.action, Exec):
        sandbox = unit.sandbox if unit else SHIPPED
        scripts = read_scripts(check.action.command, sandbox.search_path)
        if place := stopping_place(scripts.lines):
            return Result.STOPS_KEEPALIVED, f"was not run, because {place} may stop keepalived"
        if scripts.unread:
            reason = f"{scripts.unread[0]} is too much to search for a stop of keepalived"
            return Result.SKIPPED, f"was not run, because {reason}"
        if unit:
            return _try_command(check.action, check.timeout_s, unit)
    passed, message = asyncio.run(run_once(check, read_links() or Links()))
    return (Result.PASSED, "passes") if passed else (Result.FAILED, f"fails: {message}")


def _try_command(action: Exec, timeout_s: float, unit: Unit) -> tuple[Result, str]:
    if problem := user_problem(action.user, unit.sandbox):
        return Result.FAILED, f"fails: {problem}"
    account = find_account(action.user) if action.user else None
    command = as_user(account, action.command) if account else action.command
    settings = installed_settings()
    inside = run_in_unit(settings, command, timeout_s)
    if not inside.problem:
        return Result.PASSED, "passes"
    outside = run_in_unit(without_restrictions(settings), command, timeout_s)
    if outside.problem:
        return Result.FAILED, f"fails, also without the sandbox: {outside.failure}"
    return Result.SANDBOX, f"fails only in the sandbox of the systemd unit: {inside.failure}"
