"""Keeps the warnings that a program has logged, so that its status can show them.

Few users read the log of every node. So every warning reaches the status, unless it is logged with
the field ``event`` or ``in_status``, which says that the status has a field of its own for it.

A warning normally describes a single event. A warning with the field ``condition`` describes a
state. That state lasts until a line below the level WARNING names the same condition, or until the
program ends.
"""

import logging
import re
from typing import Any, TypedDict

from carp_common.runtime.times import write_time

_MAX_WARNINGS = 8
_REPEAT_S = 600.0
"""The timestamp of a recurring warning is updated only this often.

Each change of the status costs a request to the API server.
"""
_DETAILS = ("reason", "source")
_NUMBERS = re.compile(r"\d+")


class WarningStatus(TypedDict):
    """A warning from the log, as the status of a program shows it."""

    message: str
    time: str
    group: str
    lasting: bool
    condition: str


class LoggedWarnings(logging.Handler):
    """A logging handler that keeps the latest warnings and errors, and deduplicates them."""

    def __init__(self) -> None:
        super().__init__(logging.INFO)
        self._kept: dict[str, tuple[float, WarningStatus]] = {}
        """The time and the entry of each warning, the oldest first.

        The dict is replaced and never changed in place, so other threads can read it.
        """

    def entries(self) -> list[WarningStatus]:
        """Return the warnings, the oldest first. Any thread may call this."""
        return [entry for _, entry in self._kept.values()]

    def emit(self, record: logging.LogRecord) -> None:
        fields = getattr(record, "fields", {})
        condition = fields.get("condition", "")
        if record.levelno < logging.WARNING:
            if condition in self._kept:
                self._kept = {key: kept for key, kept in self._kept.items() if key != condition}
        elif "event" not in fields and not fields.get("in_status"):
            self._keep(record, fields, condition)

    def _keep(self, record: logging.LogRecord, fields: dict[str, Any], condition: str) -> None:
        try:
            message = record.getMessage()
        except (TypeError, ValueError):  # The handler that writes the log reports this.
            return
        if details := [f"{name} {fields[name]}" for name in _DETAILS if name in fields]:
            message += f" ({', '.join(details)})"
        # Messages that differ only in a count or a duration are the same warning.
        key = condition or _NUMBERS.sub("", message)
        if key in self._kept and abs(record.created - self._kept[key][0]) < _REPEAT_S:
            return
        entry: WarningStatus = {
            "message": message,
            "time": write_time(record.created),
            "group": fields.get("group", ""),
            "lasting": bool(condition),
            "condition": condition,
        }
        kept = {other: value for other, value in self._kept.items() if other != key}
        if len(kept) >= _MAX_WARNINGS:
            # Evict the oldest warning. One about a lasting state is evicted only if there is no
            # other kind.
            del kept[min(kept, key=lambda other: kept[other][1]["lasting"])]
        self._kept = kept | {key: (record.created, entry)}
