"""One JSON line per event on standard output, in the format of the sidecar's log.

If the reader does not read, lines are dropped and counted. The ``logging`` module would wait for the reader.
"""

__all__ = ["LEVELS", "Log"]

import json
import os
import select
import threading
import time
from typing import Any

from carp_common.output import json_text

LEVELS = {"debug": 10, "info": 20, "warning": 30, "error": 40}
_MAX_LINE_BYTES = 4096
"""PIPE_BUF: a pipe that can be written at all takes this number of bytes at once, so a line never blocks."""
_MAX_VALUE_CHARS = 1000
_MAX_TRACEBACK_CHARS = 2500


class Log:
    """The log of the process; its methods may be called by every thread."""

    def __init__(self, level: str = "info", *, fd: int = 1, name: str = "carp_agent") -> None:
        self._name = name
        self._level = LEVELS[level]
        self._fd = fd
        self._lock = threading.Lock()
        self._dropped = 0

    def debug(self, sentence: str, **fields: Any) -> None:
        self._log("debug", sentence, fields)

    def info(self, sentence: str, **fields: Any) -> None:
        self._log("info", sentence, fields)

    def warning(self, sentence: str, **fields: Any) -> None:
        self._log("warning", sentence, fields)

    def error(self, sentence: str, **fields: Any) -> None:
        self._log("error", sentence, fields)

    def crash(self, what: str, error: BaseException) -> None:
        """An unexpected exception: a defect, with its traceback."""
        import traceback

        self._log("error", f"{what} failed because of an internal error; please report it", {}, "".join(traceback.format_exception(error)))

    def _log(self, level: str, sentence: str, fields: dict[str, Any], exception: str = "") -> None:
        if LEVELS[level] < self._level:
            return
        now = time.time()
        moment = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(now))
        line = {"time": f"{moment}.{int(now % 1 * 1000):03d}Z", "level": level, "logger": self._name, "msg": sentence[:_MAX_VALUE_CHARS]}
        line |= {name: value for name, value in fields.items() if value is not None and name not in line}
        if exception:
            line["exception"] = exception[-_MAX_TRACEBACK_CHARS:]
        self._write(_fitted(line))

    def _write(self, line: bytes) -> None:
        with self._lock:
            if self._dropped and self._put(_line_of_loss(self._dropped)):
                self._dropped = 0
            if not self._put(line):
                self._dropped += 1

    def _put(self, line: bytes) -> bool:
        """Write a line if that does not block."""
        try:
            if not select.select([], [self._fd], [], 0)[1]:
                return False
            os.write(self._fd, line + b"\n")
        except (OSError, ValueError):
            return False  # the reader has gone; the work goes on without being read
        return True


def _fitted(line: dict[str, Any]) -> bytes:
    """The line as JSON. Its longest value is halved until it fits, because a character can take 12 bytes."""
    while len(data := json_text(line).encode()) >= _MAX_LINE_BYTES:
        longest = max(line, key=lambda name: len(str(line[name])))
        text = str(line[longest])
        line[longest] = text[: len(text) // 2] + "..."
    return data


def _line_of_loss(count: int) -> bytes:
    return json.dumps(
        {"level": "warning", "logger": "carp_agent", "msg": f"{count} log lines were dropped because the reader was too slow"}
    ).encode()
