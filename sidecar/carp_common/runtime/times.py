"""Parses and formats RFC 3339 timestamps, and formats durations."""

from datetime import UTC, datetime

_UNITS = ((86_400, "d"), (3600, "h"), (60, "m"), (1, "s"))


def read_time(text: object) -> float | None:
    """Return a timestamp as seconds since the epoch, or None if it is invalid or has no zone."""
    try:
        parsed = datetime.fromisoformat(str(text))
    except ValueError:
        return None
    return parsed.timestamp() if parsed.tzinfo is not None else None


def write_time(at: float, precision: str = "milliseconds") -> str:
    """Format seconds since the epoch in UTC, such as ``2026-03-01T12:00:00.123Z``.

    ``precision`` may also be ``"seconds"`` or ``"microseconds"``.
    """
    return datetime.fromtimestamp(at, UTC).isoformat(timespec=precision).replace("+00:00", "Z")


def format_duration(seconds: float) -> str:
    """Format an age with at most two units, as kubectl does: ``4s``, ``3m12s`` or ``9d4h``."""
    rest = max(0, int(seconds))
    parts: list[str] = []
    for size, unit in _UNITS:
        if rest >= size or parts:
            parts.append(f"{rest // size}{unit}")
            rest %= size
        if len(parts) == 2:
            break
    return "".join(part for part in parts if not part.startswith("0")) or "0s"
