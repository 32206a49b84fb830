"""Structured logging with one line per event, which never blocks the thread that logs.

A background thread writes the lines. So a slow consumer of the log, such as a full pipe, cannot
delay a CARP election or any other work.
"""

import contextlib
import logging
from logging.handlers import QueueHandler, QueueListener
from queue import Full, Queue
from typing import Any, TextIO

from carp_common.runtime.logged_warnings import LoggedWarnings
from carp_common.runtime.output import json_text
from carp_common.runtime.times import write_time

LEVELS = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warning": logging.WARNING,
    "error": logging.ERROR,
}

_MAX_QUEUED_LINES = 1000
"""How many lines may wait for a slow reader. Further lines are dropped and counted."""
_FLUSH_S = 1.0
"""Seconds that ``flush`` and ``close`` wait for the last lines to be written."""
_MAX_MESSAGE_CHARS = 1000
"""The length at which ``Log`` truncates a message.

A single message could otherwise list the problems of all CARP groups of a node.
"""


def log_event(logger: logging.Logger, level: int, message: str, /, **fields: Any) -> None:
    """Log ``message`` with structured fields, such as ``group`` or ``reason``.

    Fields whose value is None are omitted. A trailing underscore is removed from a name, so that
    you can write ``from_``.
    """
    if logger.isEnabledFor(level):
        kept = {name.rstrip("_"): value for name, value in fields.items() if value is not None}
        logger.log(level, "%s", message, extra={"fields": kept})


class JsonFormatter(logging.Formatter):
    """Formats each record as one line of JSON, with keys that stay the same between releases."""

    def format(self, record: logging.LogRecord) -> str:
        fields = getattr(record, "fields", {})
        line: dict[str, Any] = {
            # An event may carry its own time, because it is logged a moment after it happened.
            "time": fields.get("time") or write_time(record.created),
            "level": record.levelname.lower(),
            "logger": record.name,
            "msg": record.getMessage(),
        }
        for name, value in fields.items():
            line.setdefault(name, value)
        if record.exc_info and record.exc_info[1] is not None:
            line["exception"] = self.formatException(record.exc_info)
        return json_text(line)


class BackgroundLogHandler(QueueHandler):
    """A handler that formats records at once and writes them in a background thread.

    If the reader of the stream is too slow, lines are dropped, and a later line reports how many.
    That line is a warning of the logger named ``program``, or plain text if ``program`` is empty.
    """

    def __init__(self, stream: TextIO, *, program: str = "") -> None:
        self._lines: Queue[str | None] = Queue(_MAX_QUEUED_LINES)
        super().__init__(self._lines)
        self.stream = stream
        self._program = program
        self._dropped = 0
        self._reader_hangs = False
        self._writer = QueueListener(self._lines)
        # A StreamHandler would hold its lock while the reader hangs, and Python waits for the
        # locks of all handlers when it exits.
        self._writer.handle = self._write  # type: ignore[method-assign,assignment]
        self._writer.start()

    def prepare(self, record: logging.LogRecord) -> str:
        try:
            return self.format(record)
        except (TypeError, ValueError) as error:
            return f"a log line could not be written: {error}"

    def enqueue(self, record: Any) -> None:
        try:
            super().enqueue(record)
        except Full:
            self._dropped += 1

    def flush(self) -> None:
        """Wait until the queued lines are written.

        If the reader hangs, the first call gives up after a second, and later calls do not wait.
        """
        with self._lines.all_tasks_done:
            self._reader_hangs = self._reader_hangs or not self._lines.all_tasks_done.wait_for(
                lambda: not self._lines.unfinished_tasks, _FLUSH_S
            )

    def close(self) -> None:
        """Write the queued lines, waiting only briefly for a slow reader, and stop the thread."""
        logging.getLogger().removeHandler(self)
        self.flush()
        with contextlib.suppress(Full):  # The method ``stop`` would wait for a reader that hangs.
            self._writer.enqueue_sentinel()
        self._reader_hangs = True  # No line is written any more, so ``flush`` must not wait.
        super().close()

    def _write(self, line: str) -> None:
        if dropped := self._dropped:
            self._dropped -= dropped  # Another thread may have dropped one more meanwhile.
            message = f"{dropped} log lines were dropped because the reader was too slow"
            record = logging.LogRecord(self._program, logging.WARNING, "", 0, message, None, None)
            line += f"\n{self.format(record) if self._program else message}"
        with contextlib.suppress(OSError, ValueError):  # A closed stream must not stop the program.
            self.stream.write(f"{line}\n")
            if self._lines.empty():
                self.stream.flush()
        self._reader_hangs = False


class Log:
    """A thread-safe JSON logger for the programs ``carp-agent`` and ``carp-detour``.

    It writes to the file descriptor ``fd``. Every line has ``name`` as its ``logger`` field.
    Keyword arguments of the methods become JSON fields.
    """

    def __init__(self, level: str = "info", *, fd: int = 1, name: str = "carp_agent") -> None:
        # The stream lives as long as the process.
        stream = open(fd, "w", encoding="utf-8", closefd=False)  # noqa: SIM115
        self._handler = BackgroundLogHandler(stream, program=name)
        self._handler.setFormatter(JsonFormatter())
        # With getLogger, two instances of the same name would share their level and their file.
        self._logger = logging.Logger(name, LEVELS[level])  # noqa: LOG001
        self._logger.addHandler(self._handler)
        self.warnings = LoggedWarnings()
        self._logger.addHandler(self.warnings)

    def debug(self, message: str, /, **fields: Any) -> None:
        self._log(logging.DEBUG, message, fields)

    def info(self, message: str, /, **fields: Any) -> None:
        self._log(logging.INFO, message, fields)

    def warning(self, message: str, /, **fields: Any) -> None:
        self._log(logging.WARNING, message, fields)

    def error(self, message: str, /, **fields: Any) -> None:
        self._log(logging.ERROR, message, fields)

    def crash(self, what: str, error: BaseException) -> None:
        """Log an unexpected exception (a bug) with its traceback.

        ``what`` is the failed activity.
        """
        self._logger.error(
            "%s failed because of an internal error; please report it", what, exc_info=error
        )

    def flush(self) -> None:
        """Wait until the queued lines are written, unless the reader hangs.

        Python does the same when the process exits.
        """
        self._handler.flush()

    def _log(self, level: int, message: str, fields: dict[str, Any]) -> None:
        log_event(self._logger, level, message[:_MAX_MESSAGE_CHARS], **fields)
