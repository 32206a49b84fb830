"""``carp-sidecar check --try``, which runs each health check of a configuration once.

A command runs in a copy of the installed unit. The other kinds of check need no right that the
shipped unit lacks, and run in this process.
"""

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import replace
from enum import StrEnum
from typing import NamedTuple

from carp_protocol.settings.config import OTHER_ROLE_EXIT_CODE, Exec, GroupConfig, HealthCheck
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
from carp_sidecar.health_checks.monitor import Attempt, run_attempt
from carp_sidecar.health_checks.roles import RoleFailure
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


class _Trial(NamedTuple):
    result: Result
    message: str
    needs_attention: bool = True


_PASSED = _Trial(Result.PASSED, "passes", needs_attention=False)


class TriedCheck(NamedTuple):
    """The result of one health check. ``message`` is worded to follow its name."""

    group: str
    check: str
    result: Result
    message: str
    needs_attention: bool
    """Whether the result makes the command fail."""


def try_checks(groups: Sequence[GroupConfig], unit: Unit | None) -> list[TriedCheck]:
    """Run the health checks. One that several groups share runs once. Raises CannotTry."""
    results: dict[HealthCheck, _Trial] = {}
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


def _try_check(check: HealthCheck, unit: Unit | None) -> _Trial:
    if isinstance(check.action, Exec):
        sandbox = unit.sandbox if unit else SHIPPED
        scripts = read_scripts(check.action.command, sandbox.search_path)
        if place := stopping_place(scripts.lines):
            message = f"was not run, because {place} may stop keepalived"
            return _Trial(Result.STOPS_KEEPALIVED, message)
        if scripts.unread:
            reason = f"{scripts.unread[0]} is too much to search for a stop of keepalived"
            return _Trial(Result.SKIPPED, f"was not run, because {reason}", needs_attention=False)
        if unit:
            return _try_command(check, check.action, unit)
    attempt = asyncio.run(run_attempt(check, read_links() or Links()))
    return _PASSED if attempt.passed else _failure(check, attempt, "fails")


def _try_command(check: HealthCheck, action: Exec, unit: Unit) -> _Trial:
    if problem := user_problem(action.user, unit.sandbox):
        return _Trial(Result.FAILED, f"fails: {problem}")
    account = find_account(action.user) if action.user else None
    command = as_user(account, action.command) if account else action.command
    settings = installed_settings()
    inside = run_in_unit(settings, command, check.timeout_s)
    if not inside.problem:
        return _PASSED
    outside = run_in_unit(without_restrictions(settings), command, check.timeout_s)
    # A check of a role fails on a standby in any case, but only without the sandbox may it get as
    # far as the server.
    finds_role = check.role and outside.exit_code == OTHER_ROLE_EXIT_CODE != inside.exit_code
    if finds_role or not outside.problem:
        message = f"fails only in the sandbox of the systemd unit: {inside.failure}"
        return _Trial(Result.SANDBOX, message)
    attempt = Attempt(False, outside.failure, exit_code=outside.exit_code)
    return _failure(check, attempt, "fails, also without the sandbox")


def _failure(check: HealthCheck, attempt: Attempt, verb: str) -> _Trial:
    """Describe a failed attempt. As in the status, a server in another role is no fault."""
    role_failure = attempt.role_failure(check)
    if role_failure in (RoleFailure.OTHER_ROLE, RoleFailure.DECLINED):
        verb = "finds the server in another role"
    is_expected = role_failure not in (None, RoleFailure.DOWN)
    return _Trial(Result.FAILED, f"{verb}: {attempt.message}", needs_attention=not is_expected)
