"""Joins names for a message."""

from collections.abc import Iterable


def join_names(
    names: Iterable[str], limit: int | None = None, *, last: str = " and ", rest: str = "{} more"
) -> str:
    """Return "a, b and c", or "a, b and 3 more" if there are more than ``limit`` names.

    ``last`` separates the last two names of a complete list. ``rest`` is the format for the number
    of names that are left out.
    """
    items = list(names)
    if limit is not None and len(items) > limit:
        return f"{', '.join(items[:limit])} and {rest.format(len(items) - limit)}"
    return last.join(filter(None, (", ".join(items[:-1]), *items[-1:])))
