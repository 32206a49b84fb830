"""What a row of ``config_table`` consists of."""

__all__ = [
    "Choice",
    "Duration",
    "Flag",
    "Kind",
    "ListOf",
    "Number",
    "OldSpelling",
    "Scope",
    "Setting",
    "Table",
    "Text",
]

from collections.abc import Callable, Iterable
from dataclasses import KW_ONLY, MISSING, dataclass
from enum import Enum, IntEnum
from functools import cached_property
from typing import Any

from .key_case import camel_key


class Scope(IntEnum):
    """Where a setting can be written. Each place includes those before it."""

    FILE = 1
    CARP_NODE = 2
    CARP_GROUP = 3
    CARP_POOL = 4


class Flag:
    """True or false."""


@dataclass
class Duration:
    """Text such as 500ms. The attribute holds seconds, and its name ends in ``_s``."""

    endless: str = ""
    """The word for an infinite duration, if the setting allows one."""


@dataclass
class Number:
    """A whole number."""

    lowest: int
    highest: int


@dataclass
class Text:
    """Kubernetes enforces the lengths and the pattern. A file has to keep them only if there is a ``complaint`` to show."""

    longest: int = 253
    pattern: str = ""
    complaint: str = ""
    shortest: int = 0


class Choice:
    """One member of an enumeration, or one of some words."""

    def __init__(self, values: Iterable[Enum | str]) -> None:
        self.by_word: dict[str, Enum | str] = {
            str(getattr(value, "value", value)): value for value in values
        }


@dataclass
class ListOf:
    """Only Kubernetes enforces ``most`` and ``least``."""

    item: "Text | Number | Table"
    most: int = 32
    least: int = 0


class Table:
    """The settings of one class of ``config``, which has their defaults."""

    def __init__(self, shape: type, *settings: "Setting") -> None:
        self.shape = shape
        self.settings = settings

    def default(self, setting: "Setting") -> Any:
        """MISSING if the class has none."""
        return getattr(self.shape, setting.attribute, MISSING)

    def requires(self, setting: "Setting") -> bool:
        return self.default(setting) is MISSING and not setting.part_of

    def within(self, reach: Scope) -> "list[Setting]":
        return [setting for setting in self.settings if setting.reach >= reach]


Kind = Flag | Duration | Number | Text | Choice | ListOf | Table


@dataclass
class OldSpelling:
    """How an earlier release spelled a setting."""

    field: str
    """In a CarpGroup."""
    kind: Flag | Number
    translate: Callable[[Any], str]
    """From an old value to the new one."""
    key: str = ""
    """In a file. Empty if files and CarpNodes never had this spelling."""


@dataclass
class Setting:
    """One key of a file, and the field of the same name in Kubernetes."""

    key: str
    kind: Kind
    meaning: str
    """For users. The manual of hosts shows the first sentence, and ``kubectl explain`` all of them."""
    reach: Scope = Scope.CARP_GROUP
    _: KW_ONLY
    left_out: str = ""
    """The default in words, if its value does not explain it."""
    filled_in: bool = False
    """The API server stores the default. Never with ``old``, because the default would overrule the old field."""
    dispensable: bool = False
    """If an agent sends a value that the sidecar cannot read, a new group starts without it. The members still agree on the master."""
    part_of: str = ""
    """The attribute that the reader makes from this key and others."""
    old: OldSpelling | None = None

    @cached_property
    def field(self) -> str:
        """Its name in Kubernetes."""
        return camel_key(self.key)

    @cached_property
    def attribute(self) -> str:
        """Its name in the class."""
        if isinstance(self.kind, Duration):
            return f"{self.key}_s"
        return self.part_of or self.key
