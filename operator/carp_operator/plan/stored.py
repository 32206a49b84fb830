"""What the API server has stored otherwise than it was sent. An old CustomResourceDefinition drops new fields without a word."""

__all__ = ["AlteredWrite", "compare"]

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class AlteredWrite:
    """Part of an object as it was sent, and as it came back."""

    sent: Mapping[str, Any]
    stored: Mapping[str, Any]
    again: bool = False
    """Time has passed: the definition may be another one by now."""

    def explains(self, wanted: object, held: object) -> bool:
        """Sending ``wanted`` again would only lead to ``held`` again."""
        return not self.again and self.sent == wanted and self.stored == (held or {})

    @property
    def fields(self) -> tuple[str, ...]:
        """What differs."""
        return tuple(sorted(_differences(self.sent, self.stored, "")))


def compare(sent: Mapping[str, Any], stored: Mapping[str, Any] | None) -> AlteredWrite | None:
    """None if everything was stored as it was sent."""
    return None if sent == stored else AlteredWrite(sent, stored or {})


def _differences(sent: object, stored: object, path: str) -> Iterator[str]:
    if isinstance(sent, Mapping) and isinstance(stored, Mapping):
        for key in sent.keys() | stored.keys():
            yield from _differences(
                sent.get(key), stored.get(key), f"{path}.{key}" if path else key
            )
    elif sent != stored:
        yield path
