"""Parses and formats RFC 3339 timestamps."""

__all__ = ["read_time", "write_time"]

from datetime import UTC, datetime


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
