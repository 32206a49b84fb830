"""Configures the operator's log: one JSON object or one line of text for each record.

The JSON keys are the same as in the other programs of kubecarp.
"""

import logging
import sys

from carp_common.runtime.logs import BackgroundLogHandler, JsonFormatter
from carp_common.runtime.output import escape_unencodable, printable

_LIBRARY_LEVELS = {
    "kopf": logging.CRITICAL,
    "urllib3": logging.WARNING,
    "aiohttp": logging.WARNING,
    "asyncio": logging.WARNING,
}
"""The lowest level that is logged for libraries whose messages repeat ours.

For example, kopf logs a traceback when a watch fails, and we log the cause.
"""


class _TextFormatter(logging.Formatter):
    """Escapes control characters, so that text from an object cannot forge a log line."""

    def format(self, record: logging.LogRecord) -> str:
        line = f"{self.formatTime(record)} {record.levelname:<7} {record.getMessage()}"
        traceback = self.formatException(record.exc_info).split("\n") if record.exc_info else []
        return "\n  ".join(map(printable, [line, *traceback]))


def configure(style: str, level: str) -> None:
    """Log to stdout. ``style`` is json, text, or auto, which means text only on a terminal."""
    escape_unencodable(sys.stdout)
    handler = BackgroundLogHandler(sys.stdout, program="carp_operator")
    as_text = style == "text" or (style == "auto" and sys.stdout.isatty())
    handler.setFormatter(_TextFormatter() if as_text else JsonFormatter())
    logging.basicConfig(level=level.upper(), handlers=[handler], force=True)
    for name, lowest in _LIBRARY_LEVELS.items():
        logging.getLogger(name).setLevel(max(lowest, logging.getLevelName(level.upper())))
