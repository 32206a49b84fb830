"""``vrrp_script`` and ``vrrp_track_process`` of keepalived as health checks. No IO."""

__all__ = ["Check", "read_process", "read_script"]

from dataclasses import dataclass
from typing import Any

from carp_sidecar.keepalived import scripts, values
from carp_sidecar.keepalived.report import Report
from carp_sidecar.keepalived.statements import Statement

_LONGEST_S = 86_400
_MOST = 1000
"""Of results in a row, as in the configuration of kubecarp."""


@dataclass
class Check:
    """A check that groups may use. ``weight`` is its own one, which a group may replace."""

    document: dict[str, Any]
    weight: list[str]
    is_tracked: bool = False


def read_script(block: list[Statement], report: Report) -> Check | None:
    """None if it names no program that kubecarp can run; the report says why."""
    action: dict[str, Any] = {}
    settings = {
        "period": "1s",
        "timeout": "",
        "success_threshold": 1,
        "failure_threshold": 1,
    }  # These are keepalived's defaults.
    weight: list[str] = []
    for statement in block:
        try:
            match statement.keyword:
                case "script":
                    action = scripts.action(scripts.command(statement, report))
                case "interval":
                    settings["period"] = values.seconds(statement.value, 0.01, _LONGEST_S)
                case "timeout":
                    settings["timeout"] = values.seconds(statement.value, 0.01, _LONGEST_S)
                case "rise" | "fall":
                    name = (
                        "success_threshold" if statement.keyword == "rise" else "failure_threshold"
                    )
                    settings[name] = values.integer(statement.value, 1, _MOST)
                case "weight":
                    weight = statement.words  # It is read later, because an instance that tracks the script may replace it.
                case "user":
                    scripts.check_user(statement.value)
                case _:
                    report.unknown(statement)
        except ValueError as error:
            report.leave(statement.line, statement.keyword, str(error))
    if not settings["timeout"]:  # Then keepalived gives the script a whole interval.
        settings["timeout"] = settings["period"]
    return Check(action | _differing(settings), weight) if action else None


def read_process(block: list[Statement], report: Report) -> Check | None:
    """None if it names no process; the report says why."""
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
                    # keepalived waits so many seconds after the process has started or ended. Our check has one result each second.
                    results = max(1, round(values.number(statement.value, 0, _MOST)))
                    if statement.keyword in ("delay", "fork_delay"):
                        settings["success_threshold"] = results
                    if statement.keyword in ("delay", "terminate_delay"):
                        settings["failure_threshold"] = results
                case "weight":
                    weight = (
                        weight or statement.words
                    )  # keepalived ignores a second weight of a process.
                case _:
                    report.leave(
                        statement.line,
                        statement.keyword,
                        "Write a health check with exec and pgrep that counts the processes",
                    )
        except ValueError as error:
            report.leave(statement.line, statement.keyword, str(error))
    return Check(action | _differing(settings), weight) if action else None


def _differing(settings: dict[str, Any]) -> dict[str, Any]:
    """Without what is the default of kubecarp."""
    defaults = {"period": "10s", "timeout": "1s", "success_threshold": 1, "failure_threshold": 3}
    return {name: value for name, value in settings.items() if value != defaults[name]}
