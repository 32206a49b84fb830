"""One line per event. A thread writes the lines, so that no election and no other work waits for the reader."""

__all__ = ["LEVELS", "BackgroundLogHandler", "JsonFormatter", "Log", "log_event"]

import logging
import threading
from queue import Empty, Full, Queue
from typing import Any, TextIO

from carp_common.output import json_text
from carp_common.times import write_time

LEVELS = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warning": logging.WARNING,
    "error": logging.ERROR,
}

_QUEUED_LINES = 1000
"""Lines that wait for a slow reader. Further lines are dropped and counted."""
_FLUSH_S = 1.0
"""Seconds that ``flush`` and ``close`` wait for the last lines to be written."""
_MAX_SENTENCE_CHARS = 1000
"""A sentence of the agent may list the problems of all groups."""


def log_event(logger: logging.Logger, level: int, sentence: str, /, **fields: Any) -> None:
    """Log one event with its fields (``group``, ``vhid``, ``interface``, ``from_``, ``to``, ``reason``...); None is left out."""
    if logger.isEnabledFor(level):
        kept = {name.rstrip("_"): value for name, value in fields.items() if value is not None}
        logger.log(level, "%s", sentence, extra={"fields": kept})


class JsonFormatter(logging.Formatter):
    """One JSON object per line with stable keys."""

    def format(self, record: logging.LogRecord) -> str:
        fields = getattr(record, "fields", {})
        line: dict[str, Any] = {
            "time": fields.get("time")
            or write_time(record.created),  # A change is logged a moment after it happened.
            "level": record.levelname.lower(),
            "logger": record.name,
            "msg": record.getMessage(),
        }
        for name, value in fields.items():
            line.setdefault(name, value)
        if record.exc_info and record.exc_info[1] is not None:
            line["exception"] = self.formatException(record.exc_info)
        return json_text(line)


class BackgroundLogHandler(logging.Handler):
    """Formats lines at once, writes them in a thread, and drops them if the reader is too slow.

    The number of dropped lines follows as a warning of the logger ``program``, or without one as a bare sentence.
    """

    def __init__(self, stream: TextIO, *, program: str = "") -> None:
        super().__init__()
        self._stream = stream
        self._program = program
        self._lines: Queue[str | None] = Queue(_QUEUED_LINES)
        """None ends the thread."""
        self._dropped = 0
        self._queued = 0
        self._written = 0
        self._progress = threading.Condition()
        self._reader_hangs = False
        self._start_writer()

    def _start_writer(self) -> None:
        self._is_resting = False
        self._writer = threading.Thread(target=self._write, name="logs", daemon=True)
        self._writer.start()

    def rest(self) -> None:
        """Write the lines so far, and end the thread until the next line. It stays if the reader hangs."""
        assert self.lock is not None
        with self.lock:  # ``emit`` runs under this lock too.
            self.flush()
            if not self._is_resting and not self._reader_hangs:
                self._lines.put(None)
                self._writer.join(_FLUSH_S)
                self._is_resting = True

    def emit(self, record: logging.LogRecord) -> None:
        if self._is_resting:
            self._start_writer()
        try:
            line = self.format(record)
        except (TypeError, ValueError) as error:
            line = f"a log line could not be written: {error}"
        try:
            self._lines.put_nowait(line)
        except Full:
            self._dropped += 1
        else:
            self._queued += 1

    def flush(self) -> None:
        """Wait until the lines so far are written. A reader that hangs costs a second, and that only once."""
        wanted = self._queued
        with self._progress:
            if self._writer.is_alive() and not self._reader_hangs:
                self._reader_hangs = not self._progress.wait_for(
                    lambda: self._written >= wanted, _FLUSH_S
                )

    def close(self) -> None:
        """Write what waits, for at most a second, and stop."""
        logging.getLogger().removeHandler(self)
        try:
            self._lines.put(None, timeout=_FLUSH_S)
        except Full:
            pass  # The reader hangs, and the process must end all the same.
        else:
            self._writer.join(_FLUSH_S)
        super().close()

    def _write(self) -> None:
        while True:
            waiting = self._take_all()
            lines = [line for line in waiting if line is not None]
            text = "".join(f"{line}\n" for line in lines) + self._report_of_loss()
            try:
                if text:
                    self._stream.write(text)
                    self._stream.flush()
            except (OSError, ValueError):
                pass  # The reader has gone, and the work goes on.
            with self._progress:
                self._written += len(lines)
                self._reader_hangs = False
                self._progress.notify_all()
            if None in waiting:
                return

    def _take_all(self) -> list[str | None]:
        """Waits for the first line."""
        waiting = [self._lines.get()]
        try:
            while True:
                waiting.append(self._lines.get_nowait())
        except Empty:
            return waiting

    def _report_of_loss(self) -> str:
        """A whole line, or nothing if no line was dropped since the last call."""
        dropped = self._dropped
        if not dropped:
            return ""
        self._dropped -= dropped  # Another thread may have dropped one more meanwhile.
        sentence = f"{dropped} log lines were dropped because the reader was too slow"
        if self._program:
            sentence = self.format(
                logging.LogRecord(self._program, logging.WARNING, "", 0, sentence, None, None)
            )
        return f"{sentence}\n"


class Log:
    """The JSON log of the agent or the detour, whose lines all have one ``logger``. Every thread may call its methods."""

    def __init__(self, level: str = "info", *, fd: int = 1, name: str = "carp_agent") -> None:
        stream = open(fd, "w", encoding="utf-8", closefd=False)  # noqa: SIM115 - it lasts as long as the process
        self._handler = BackgroundLogHandler(stream, program=name)
        self._handler.setFormatter(JsonFormatter())
        self._logger = logging.Logger(name, LEVELS[level])  # noqa: LOG001 - getLogger would let two logs share their level and file
        self._logger.addHandler(self._handler)

    def debug(self, sentence: str, **fields: Any) -> None:
        self._log(logging.DEBUG, sentence, fields)

    def info(self, sentence: str, **fields: Any) -> None:
        self._log(logging.INFO, sentence, fields)

    def warning(self, sentence: str, **fields: Any) -> None:
        self._log(logging.WARNING, sentence, fields)

    def error(self, sentence: str, **fields: Any) -> None:
        self._log(logging.ERROR, sentence, fields)

    def crash(self, what: str, error: BaseException) -> None:
        """An unexpected exception: a defect, with its traceback."""
        self._logger.error(
            "%s failed because of an internal error; please report it", what, exc_info=error
        )

    def flush(self) -> None:
        """Wait until the lines so far are written, unless the reader hangs. Python does this when the process ends."""
        self._handler.flush()

    def _log(self, level: int, sentence: str, fields: dict[str, Any]) -> None:
        log_event(self._logger, level, sentence[:_MAX_SENTENCE_CHARS], **fields)
