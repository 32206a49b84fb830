"""The types of the fields in a status, and how their values are written.

The API server rejects a whole status if one value exceeds its limit, so ``write`` truncates texts
and lists, and caps numbers. A value of the wrong type raises one of ``PARSE_ERRORS``.
"""

import re
from collections.abc import Iterable, Mapping
from itertools import islice
from typing import Any

PARSE_ERRORS = (KeyError, TypeError, ValueError, AttributeError, OverflowError)
"""The exceptions that a JSON value with an unexpected structure can cause."""
ONLY_FOR_BACKUPS = "No longer written. kubectl would refuse an old backup without this field."
MAX_CIDR_LENGTH = 49
"""The maximum length of an IPv6 address with its prefix length, in characters."""
MAX_JSON_INTEGER = 2**53
"""The largest integer that every JSON parser represents exactly."""


class Field:
    """The base of all types. ``kubectl explain`` shows the description.

    A false or empty value is written only with ``keep_empty``, because a node may have a thousand
    groups. ``schema`` has further OpenAPI keywords, such as ``enum``.
    """

    def __init__(self, description: str, *, keep_empty: bool = False, **schema: Any) -> None:
        self.description = description
        self.keep_empty = keep_empty
        self.schema = schema

    def write(self, value: Any) -> Any:
        """Return the value as the status stores it."""
        return value


class Time(Field):
    """A time in RFC 3339 format."""


class Flag(Field):
    """A boolean."""

    def write(self, value: object) -> bool:
        return bool(value)


class Text(Field):
    """A string with at most ``longest`` characters."""

    def __init__(self, description: str, *, longest: int = 253, **more: Any) -> None:
        super().__init__(description, **more)
        self.longest = longest

    def write(self, value: object) -> str:
        text = str(value)
        return text if len(text) <= self.longest else text[: self.longest]


class Number(Field):
    """An integer from ``lowest`` to ``highest``. It is written even if it is 0."""

    def __init__(self, description: str, lowest: int = 0, highest: int = MAX_JSON_INTEGER) -> None:
        super().__init__(description, keep_empty=True)
        self.lowest = lowest
        self.highest = highest

    def write(self, value: Any) -> int:
        if value > self.highest:
            return self.highest
        return value if type(value) is int else int(value)  # The test is faster than the call.


class ListOf(Field):
    """A list with at most ``most`` items.

    The API server tracks one owner for an ``atomic`` list, and one for each item of a list with
    ``keys``.
    """

    def __init__(
        self,
        description: str,
        item: Field,
        *,
        most: int,
        atomic: bool = False,
        keys: tuple[str, ...] = (),
        keep_empty: bool = False,
    ) -> None:
        super().__init__(description, keep_empty=keep_empty)
        self.item = item
        self.most = most
        self.atomic = atomic
        self.keys = keys

    def write(self, value: Iterable[Any]) -> list[Any]:
        return list(map(self.item.write, islice(value, self.most)))


class Record(Field):
    """An object with these fields. Those that are ``required`` are written even if empty."""

    def __init__(
        self, description: str, *, required: tuple[str, ...] = (), **fields: Field
    ) -> None:
        super().__init__(description)
        self.fields = fields
        self.required = required
        self.json_names = {re.sub("(?=[A-Z])", "_", name).lower(): name for name in fields}
        """The name of each field by its Python name: ``interfaceMac`` for ``interface_mac``."""
        self._writers = {
            key: (name, fields[name].write, fields[name].keep_empty or name in required)
            for python_name, name in self.json_names.items()
            for key in (python_name, name)
        }

    def write(self, value: Mapping[str, Any]) -> dict[str, Any]:
        """Build the object from a mapping by JSON names or by Python names.

        Unknown names are left out, and so is the value None.
        """
        writers = self._writers
        entry = {}
        for key, given in value.items():
            if given is not None and key in writers:
                name, write, keep_empty = writers[key]
                if given or keep_empty:
                    entry[name] = write(given)
        for name in self.required:
            if name not in entry:
                raise KeyError(name)
        return entry


def old_field(new: str) -> str:
    """Return the description of a deprecated field whose replacement is ``new``."""
    return f"Old spelling, which still works. Use {new} instead."


ADDRESS = Text("An address.", longest=MAX_CIDR_LENGTH)
MESSAGE = Text("A human-readable message.", longest=1024)
