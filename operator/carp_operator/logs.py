"""Logs of the operator: one JSON object or one line of text per event, with the keys that the sidecar and the agent use."""

__all__ = ["configure"]

import logging
import sys

from carp_common.logs import BackgroundLogHandler, JsonFormatter
from carp_common.output import escape_unencodable, printable

_NOISY = {
    "kopf": logging.CRITICAL,
    "urllib3": logging.WARNING,
    "aiohttp": logging.WARNING,
    "asyncio": logging.WARNING,
}
"""Libraries whose logs repeat ours. kopf logs a traceback when a watch fails, and we log the cause."""


class _Text(logging.Formatter):
    """A name or a message of an object cannot begin a line or move the cursor."""

    def format(self, record: logging.LogRecord) -> str:
        line = f"{self.formatTime(record)} {record.levelname:<7} {record.getMessage()}"
        traceback = self.formatException(record.exc_info).split("\n") if record.exc_info else []
        return "\n  ".join(map(printable, [line, *traceback]))


def configure(style: str, level: str) -> None:
    """``style``: json, text, or auto: text on a terminal."""
    escape_unencodable(sys.stdout)
    handler = BackgroundLogHandler(sys.stdout, program="carp_operator")
    as_text = style == "text" or (style == "auto" and sys.stdout.isatty())
    handler.setFormatter(_Text() if as_text else JsonFormatter())
    logging.basicConfig(level=level.upper(), handlers=[handler], force=True)
    for name, lowest in _NOISY.items():
        logging.getLogger(name).setLevel(max(lowest, logging.getLevelName(level.upper())))
