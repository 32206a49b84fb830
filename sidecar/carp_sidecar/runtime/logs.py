"""The log of the sidecar, as text for people or JSON for machines. ``carp_common.logs`` writes the lines."""

__all__ = ["RejectedPackets", "configure", "iso_time", "log_change"]

import json
import logging
import sys
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, TextIO

from carp_common.logs import BackgroundLogHandler, JsonFormatter, log_event
from carp_common.output import escape_unencodable, printable
from carp_common.times import write_time
from carp_sidecar.runtime.event_text import WARNING_EVENTS, describe_change

_SUMMARY_INTERVAL_S = 60.0
"""Seconds between two lines about rejected packets of one group and reason: a flood of forged packets fills no disk."""
_REJECTED_KEYS = 1024
"""How many pairs of group and reason are counted. This limits the memory that forged packets can use."""

_COLOURS = {
    logging.WARNING: "\x1b[33m",
    logging.ERROR: "\x1b[31m",
    logging.CRITICAL: "\x1b[31m",
    logging.DEBUG: "\x1b[2m",
}
_RESET = "\x1b[0m"
_QUOTED = frozenset(' "=')
"""Characters that make a value of the text format need quotes."""


def log_change(logger: logging.Logger, change: Mapping[str, Any]) -> None:
    """Log a change of the daemon (docs/reference/control-socket.md) in one line, as a warning if a person should look."""
    loud = (
        change["event"] in WARNING_EVENTS
        or change.get("passing") is False
        or bool(change.get("problems"))
        or change.get("state") in {"down", "missing"}
    )
    fields = {
        name: value
        for name, value in change.items()
        if name not in {"problems", "message", "interfaces"}
    }
    log_event(logger, logging.WARNING if loud else logging.INFO, describe_change(change), **fields)


def iso_time(at: float | None = None) -> str:
    """RFC 3339 in UTC with milliseconds, of a wall clock reading or of now."""
    return write_time(time.time() if at is None else at)


def _error(record: logging.LogRecord, *, full: bool) -> str:
    """The exception of a record: with its traceback if ``full``, else only what happened."""
    if not record.exc_info or record.exc_info[1] is None:
        return ""
    if full:
        return logging.Formatter().formatException(record.exc_info)
    return f"{record.exc_info[1].__class__.__name__}: {record.exc_info[1]}"


class _TextFormatter(logging.Formatter):
    """``12:00:00.123 INFO    intranet: sentence  key=value``, coloured on a terminal."""

    def __init__(self, *, colour: bool, tracebacks: bool) -> None:
        super().__init__()
        self._colour = colour
        self._tracebacks = tracebacks

    def format(self, record: logging.LogRecord) -> str:
        fields = dict(getattr(record, "fields", {}))
        group, _ = fields.pop("group", None), fields.pop("time", None)
        sentence = record.getMessage()
        if group is not None:
            sentence = f"{group}: {sentence}"
        if error := _error(record, full=False):
            fields["error"] = error
        pairs = " ".join(f"{name}={_value(value)}" for name, value in fields.items())
        when = (
            datetime.fromtimestamp(record.created, UTC)
            .astimezone()
            .isoformat(sep=" ", timespec="milliseconds")[:23]
        )
        line = printable(f"{when} {record.levelname:<7} {sentence}{'  ' if pairs else ''}{pairs}")
        if self._tracebacks and error:
            line += "".join(
                f"\n{printable(part)}" for part in _error(record, full=True).split("\n")
            )
        colour = _COLOURS.get(record.levelno) if self._colour else None
        return f"{colour}{line}{_RESET}" if colour else line


def _value(value: object) -> str:
    text = str(value)
    return (
        json.dumps(text, ensure_ascii=False) if not text or not _QUOTED.isdisjoint(text) else text
    )


def configure(log_format: str, level: str, *, stream: TextIO | None = None) -> BackgroundLogHandler:
    """Log everything to ``stream`` (standard output by default); ``close`` the result at the end. Replaces an earlier one."""
    stream = stream or sys.stdout
    escape_unencodable(stream)
    terminal = stream.isatty()
    root = logging.getLogger()
    for handler in list(root.handlers):
        if isinstance(handler, BackgroundLogHandler):
            handler.close()
    handler = BackgroundLogHandler(stream)
    if log_format == "text" or (log_format == "auto" and terminal):
        handler.setFormatter(_TextFormatter(colour=terminal, tracebacks=level == "debug"))
    else:
        handler.setFormatter(JsonFormatter())
    root.addHandler(handler)
    root.setLevel(level.upper())
    for chatty in ("asyncio", "pyroute2"):
        logging.getLogger(chatty).setLevel(logging.WARNING)
    return handler


_QUIET_REASONS = frozenset({"unverified", "echo", "vrrp"})
"""Rejections that belong to a healthy network: counted, but logged at debug level only."""


@dataclass(slots=True)
class _Rejected:
    since: float
    count: int = 0


class RejectedPackets:
    """Logs rejected packets without following a flood: the first at once, then a count once a minute."""

    def __init__(
        self, logger: logging.Logger, *, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._logger = logger
        self._clock = clock
        self._seen: dict[tuple[str, str], _Rejected] = {}

    def record(
        self,
        *,
        group: str,
        reason: str,
        source: str,
        detail: str = "",
        interface: str | None = None,
    ) -> None:
        """One packet was rejected."""
        if reason in _QUIET_REASONS:
            self._logger.debug("%s: packet of %s rejected: %s %s", group, source, reason, detail)
            return
        key = (group, reason)
        entry = self._seen.get(key)
        if entry is None and len(self._seen) >= _REJECTED_KEYS:
            key = ("", "other")
            entry = self._seen.get(key)
        if entry is None:
            self._seen[key] = _Rejected(self._clock())
            self._log(
                "packet rejected", *key, interface=interface, source=source, detail=detail or None
            )
            return
        entry.count += 1
        self._summarise(key, entry)

    def flush(self) -> None:
        """Log the counts that are due. Call this every minute, because there may be no further packet."""
        for key, entry in list(self._seen.items()):
            self._summarise(key, entry, forget=True)

    def _summarise(self, key: tuple[str, str], entry: _Rejected, *, forget: bool = False) -> None:
        now = self._clock()
        elapsed_s = now - entry.since
        if elapsed_s < _SUMMARY_INTERVAL_S:
            return
        if entry.count:
            self._log(
                f"{entry.count} more packets rejected in {elapsed_s:.0f} s", *key, count=entry.count
            )
            entry.since, entry.count = now, 0
        elif forget:
            del self._seen[key]

    def _log(self, sentence: str, group: str, reason: str, **fields: Any) -> None:
        log_event(
            self._logger, logging.WARNING, sentence, group=group or None, reason=reason, **fields
        )
