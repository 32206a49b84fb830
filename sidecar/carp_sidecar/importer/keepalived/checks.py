"""Converts keepalived's ``vrrp_script`` and ``vrrp_track_process`` blocks to health checks.

A ``track_script`` without a weight gets ``demotion = "Exclude"``. Of those with a weight, the
largest becomes ``critical``, unless the instance has ``notify`` or ``notify_master``. Such a script
may start the service, so the check could fail on every healthy backup.

``lookups.py`` says which scripts become a ``dns`` check. A tracked process is checked with
``pgrep`` once a second, so its ``delay`` can last a second longer.
"""

import math
from dataclasses import dataclass
from typing import Any

from carp_protocol.settings.durations import parse_duration_s
from carp_sidecar.importer.keepalived import scripts, values
from carp_sidecar.importer.keepalived.lookups import lookup
from carp_sidecar.importer.keepalived.report import Report
from carp_sidecar.importer.keepalived.statements import Statement

_MAX_DURATION_S = 86_400
_MAX_THRESHOLD = 1000
"""The highest success or failure threshold that kubecarp accepts."""


@dataclass
class Check:
    """A health check that a ``vrrp_instance`` can use ("track")."""

    document: dict[str, Any]
    """The settings of the check, as they appear in kubecarp's configuration."""
    weight: list[str]
    """The words of its ``weight`` statement. An instance can override the weight."""
    is_tracked: bool = False


def read_script(block: list[Statement], report: Report) -> Check | None:
    """Convert a ``vrrp_script``. Returns None if it specifies no program that kubecarp can run."""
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
                    words = scripts.command(statement, report)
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
                    scripts.check_user(statement.value)
                case _:
                    report.unknown(statement)
        except ValueError as error:
            report.leave(statement.line, statement.keyword, str(error))
    settings["failure_threshold"] = threshold
    report.failure_thresholds |= {statement.line: threshold for statement in block}
    # Without a timeout, keepalived gives the script a whole interval.
    if not settings["timeout"]:
        settings["timeout"] = settings["period"]
    if words and (translated := lookup(words)):  # The command may give up earlier.
        own_timeout = f"{translated.timeout_s}s"
        settings["timeout"] = min(str(settings["timeout"]), own_timeout, key=parse_duration_s)
    return Check(action | _without_defaults(settings), weight) if action else None


def read_process(block: list[Statement], report: Report) -> Check | None:
    """Convert a ``vrrp_track_process``. Returns None if it specifies no process."""
    action: dict[str, Any] = {}
    settings = {"period": "1s", "timeout": "1s", "success_threshold": 1, "failure_threshold": 1}
    weight: list[str] = []
    for statement in block:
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
    """Drop the settings that equal kubecarp's defaults."""
    defaults = {"period": "10s", "timeout": "1s", "success_threshold": 1, "failure_threshold": 3}
    return {name: value for name, value in settings.items() if value != defaults[name]}
