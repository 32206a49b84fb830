"""Converts keepalived's ``vrrp_script`` and ``vrrp_track_process`` blocks to health checks.

A ``track_script`` without a weight gets ``demotion = "Exclude"``. Of those with a weight, the
largest becomes ``critical``, unless the instance has ``notify`` or ``notify_master``. Such a script
may start the service, so the check could fail on every healthy backup.

``lookups.py`` says which scripts become a ``dns`` check, and ``patroni.py`` which become an
``http_get``. A tracked process is checked with ``pgrep`` once a second, so its ``delay`` can last a
second longer.
"""

import math
import posixpath
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

from carp_protocol.settings.durations import parse_duration_s
from carp_sidecar.check.script_files import ScriptLine
from carp_sidecar.importer.keepalived import patroni, scripts, values
from carp_sidecar.importer.keepalived.lookups import lookup
from carp_sidecar.importer.keepalived.report import Report
from carp_sidecar.importer.keepalived.roles import RoleGuess, guess_role
from carp_sidecar.importer.keepalived.statements import Statement
from carp_sidecar.runtime.sandbox import USER_DROP_IN

_MAX_DURATION_S = 86_400
_MAX_THRESHOLD = 1000
"""The highest success or failure threshold that kubecarp accepts."""

ReadLines = Callable[[Sequence[str]], list[ScriptLine]]
"""Returns the lines of a command, and of those of its scripts that can be read."""


@dataclass
class Check:
    """A health check that a ``vrrp_instance`` can use ("track")."""

    document: dict[str, Any]
    """The settings of the check, as they appear in kubecarp's configuration."""
    weight: list[str]
    """The words of its ``weight`` statement. An instance can override the weight."""
    guess: RoleGuess = field(default_factory=RoleGuess)
    is_tracked: bool = False


def read_script(
    script: Statement, report: Report, *, script_user: Statement | None, read_lines: ReadLines
) -> Check | None:
    """Convert a ``vrrp_script``. Returns None if it specifies no program that kubecarp can run.

    ``script_user`` is the valid statement of ``global_defs`` that names the default user.
    """
    block = script.block
    user, user_source = (script_user.value if script_user else "root"), script_user
    switch: tuple[str, Statement] | None = None
    words: list[str] = []
    action: dict[str, Any] = {}
    # These are keepalived's defaults.
    threshold = 1
    settings = {"period": "1s", "timeout": "", "success_threshold": 1}
    weight: list[str] = []
    for statement in block:
        try:
            match statement.keyword:
                case "script":
                    target, words = scripts.split_user(scripts.command(statement, report))
                    switch = (target, statement) if target else None
                    action = scripts.action(words)
                case "interval":
                    settings["period"] = values.seconds(statement.value, 0.01, _MAX_DURATION_S)
                case "timeout":
                    settings["timeout"] = values.seconds(statement.value, 0.01, _MAX_DURATION_S)
                case "rise":
                    settings["success_threshold"] = values.integer(
                        statement.value, 1, _MAX_THRESHOLD
                    )
                case "fall":
                    threshold = values.integer(statement.value, 1, _MAX_THRESHOLD)
                case "weight":
                    # The weight is parsed later, because an instance may override it.
                    weight = statement.words
                case "user":
                    user, user_source = scripts.user_name(statement), statement
                case _:
                    report.unknown(statement)
        except ValueError as error:
            report.leave(statement.line, statement.keyword, str(error))
    settings["failure_threshold"] = threshold
    report.failure_thresholds |= {statement.line: threshold for statement in block}
    # Without a timeout, keepalived gives the script a whole interval.
    if not settings["timeout"]:
        settings["timeout"] = settings["period"]
    if not action:
        return None
    translated = lookup(words) or patroni.request(words)
    if translated and translated.timeout_s:  # The command may give up earlier.
        own_timeout = f"{translated.timeout_s}s"
        settings["timeout"] = min(str(settings["timeout"]), own_timeout, key=parse_duration_s)
    user, user_source = switch or (user, user_source)
    # Any user can see all processes, so pgrep is not worth more rights for the service.
    if user_source and user != "root" and "exec" in action and not _is_pgrep(action):
        action["exec"]["user"] = user
        _report_user(user, user_source, report)
    guess = guess_role(script.value, words, read_lines(words))
    return Check(action | _without_defaults(settings), weight, guess)


def _is_pgrep(action: dict[str, Any]) -> bool:
    program: str = action["exec"]["command"][0]
    return posixpath.basename(program) == "pgrep"


def _report_user(user: str, source: Statement, report: Report) -> None:
    message = (
        f"A check runs as {user}, and fails until the service has the rights for that. "
        f"Install {USER_DROP_IN} as its first lines say"
    )
    report.leave(source.line, source.keyword, message)
    if source.keyword != "script" and source.words[2:] not in ([], [user]):
        message = f"The check gets the groups of {user}. Add the user to the group that it needs"
        report.leave(source.line, source.keyword, message)


def read_process(process: Statement, report: Report) -> Check | None:
    """Convert a ``vrrp_track_process``. Returns None if it specifies no process."""
    action: dict[str, Any] = {}
    settings = {"period": "1s", "timeout": "1s", "success_threshold": 1, "failure_threshold": 1}
    weight: list[str] = []
    for statement in process.block:
        try:
            match statement.keyword:
                case "process" if len(statement.words) == 2:
                    action = scripts.process_runs(statement.value)
                case "quorum" if statement.value == "1":
                    pass  # The check passes with one process anyway.
                case "delay" | "fork_delay" | "terminate_delay":
                    # keepalived waits this many seconds after the process starts or exits. Our
                    # check runs once a second, so N + 1 failures in a row span N seconds.
                    delay_s = values.number(statement.value, 0, _MAX_THRESHOLD)
                    if statement.keyword in ("delay", "fork_delay"):
                        settings["success_threshold"] = max(1, round(delay_s))
                    if statement.keyword in ("delay", "terminate_delay"):
                        settings["failure_threshold"] = min(math.ceil(delay_s) + 1, _MAX_THRESHOLD)
                case "weight":
                    # keepalived ignores a second weight of a process.
                    weight = weight or statement.words
                case _:
                    report.leave(
                        statement.line,
                        statement.keyword,
                        "Write a health check with exec and pgrep that counts the processes",
                    )
        except ValueError as error:
            report.leave(statement.line, statement.keyword, str(error))
    return Check(action | _without_defaults(settings), weight) if action else None


def _without_defaults(settings: dict[str, Any]) -> dict[str, Any]:
    """Drop the settings that equal kubecarp's defaults.

    The period stays, because its default depends on the action and the role, which a user may edit.
    """
    defaults = {"timeout": "1s", "success_threshold": 1, "failure_threshold": 3}
    return {name: value for name, value in settings.items() if value != defaults.get(name)}
