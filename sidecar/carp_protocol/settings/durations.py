"""Converts between seconds and durations as people write them, such as ``500ms`` and ``1m30s``."""

import itertools
import math
import re

_DURATION = re.compile(r"((?:\d+(?:\.\d+)?|\.\d+)(?:ms|s|m|h))+")
_DURATION_PART = re.compile(r"(\d+(?:\.\d+)?|\.\d+)(ms|s|m|h)")
_SECONDS_PER_UNIT = {"ms": (1, 1000), "s": (1, 1), "m": (60, 1), "h": (3600, 1)}
"""The seconds in each unit, as numerator and denominator.

A plain factor would be inexact, because in floating point 9 / 1000 is 0.009, but 9 * 0.001 is not.
"""


def parse_duration_s(text: str) -> float:
    """Return the seconds in a duration such as ``500ms`` or ``1m30s``, or raise ValueError."""
    if not _DURATION.fullmatch(text):
        raise ValueError(text)
    parts = (
        (float(number), *_SECONDS_PER_UNIT[unit]) for number, unit in _DURATION_PART.findall(text)
    )
    return math.fsum(number * numerator / denominator for number, numerator, denominator in parts)


def parse_limit_s(text: str) -> float:
    """Return the seconds in a duration, or infinity for ``Never``. Raises ValueError."""
    return math.inf if text == "Never" else parse_duration_s(text)


def format_duration_s(seconds: float) -> str:
    """Return a text such as ``500ms`` that ``parse_duration_s`` reads as exactly ``seconds``."""
    text = _with_units(seconds)
    if text and _DURATION.fullmatch(text) and parse_duration_s(text) == seconds:
        return text
    return f"{_decimal(seconds)}s"


def _with_units(seconds: float) -> str | None:
    """Format less than a second as ``500ms`` and whole seconds as ``1m30s``, else return None."""
    if seconds < 1:
        return f"{seconds * 1000:g}ms" if seconds else "0s"
    if seconds != int(seconds):
        return None
    minutes, rest = divmod(int(seconds), 60)
    hours, minutes = divmod(minutes, 60)
    parts = ((hours, "h"), (minutes, "m"), (rest, "s"))
    return "".join(f"{number}{unit}" for number, unit in parts if number)


def _decimal(number: float) -> str:
    """Return the shortest decimal notation, without an exponent, that is exactly this number."""
    return next(
        text for digits in itertools.count() if float(text := f"{number:.{digits}f}") == number
    )
