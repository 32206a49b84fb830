"""Detects that the API server has stored something other than what the operator sent.

An outdated CustomResourceDefinition silently drops new fields. The operator has to notice that, or
it would repeat the same write forever.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class AlteredWrite:
    """A part of an object as it was sent, and as the API server stored it."""

    sent: Mapping[str, Any]
    stored: Mapping[str, Any]
    again: bool = False
    """True once it is time to retry the write, because the CustomResourceDefinition may have been
    updated meanwhile."""
    error: str = ""
    """The API server's reason, if it has refused this part instead of altering it silently."""

    def explains(self, desired: object, actual: object) -> bool:
        """Return whether this alteration explains why the ``actual`` value is not the ``desired``.

        If it does, another write would change nothing.
        """
        return not self.again and self.sent == desired and self.stored == (actual or {})

    @property
    def fields(self) -> tuple[str, ...]:
        """The paths of the fields that differ."""
        return tuple(sorted(_differences(self.sent, self.stored, "")))


def compare(sent: Mapping[str, Any], stored: Mapping[str, Any] | None) -> AlteredWrite | None:
    """Return how the API server altered a write, or None if it stored the write as it was sent."""
    return None if sent == stored else AlteredWrite(sent, stored or {})


def _differences(sent: object, stored: object, path: str) -> Iterator[str]:
    if isinstance(sent, Mapping) and isinstance(stored, Mapping):
        for key in sent.keys() | stored.keys():
            yield from _differences(
                sent.get(key), stored.get(key), f"{path}.{key}" if path else key
            )
    elif sent != stored:
        yield path
