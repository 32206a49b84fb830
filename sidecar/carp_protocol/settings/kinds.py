"""The classes with which ``table.py`` describes each setting: its type, limits and scope."""

from collections.abc import Callable, Iterable
from dataclasses import KW_ONLY, MISSING, dataclass
from enum import Enum, IntEnum
from functools import cached_property
from typing import Any

from carp_protocol.settings.config import GroupConfig, SidecarConfig
from carp_protocol.settings.key_case import camel_key


class Scope(IntEnum):
    """Where a setting can be written: in a file, or also in these Kubernetes resources.

    Each scope includes those before it. A setting with the scope ``CARP_GROUP``, for example, also
    exists in a CarpNode and in a file.
    """

    FILE = 1
    CARP_NODE = 2
    CARP_GROUP = 3
    CARP_POOL = 4


class Flag:
    """The type of a setting that is true or false."""


@dataclass
class Duration:
    """The type of a duration such as "500ms". Its attribute holds seconds and ends in ``_s``."""

    endless: str = ""
    """The word for an infinite duration. It is empty if the setting allows none."""


@dataclass
class Number:
    """The type of an integer within a range."""

    lowest: int
    highest: int


@dataclass
class Text:
    """The type of a string.

    Kubernetes always enforces the lengths and the pattern. In a file they are enforced only if
    ``pattern_error`` is set.
    """

    longest: int = 253
    """The maximum number of characters."""
    pattern: str = ""
    pattern_error: str = ""
    """The error message for an invalid value in a file. It is appended to the value."""
    shortest: int = 0


class Choice:
    """The type of a setting that is one member of an enumeration, or one of a few strings."""

    def __init__(self, values: Iterable[Enum | str]) -> None:
        self.by_word: dict[str, Enum | str] = {
            str(getattr(value, "value", value)): value for value in values
        }


@dataclass
class ListOf:
    """The type of a list. Only Kubernetes enforces the maximum and minimum length."""

    item: "Text | Number | Table"
    most: int = 32
    """The maximum number of items."""
    least: int = 0
    """The minimum number of items."""


class Table:
    """The type of a nested table.

    ``shape`` is the dataclass in ``config.py`` that has its defaults.
    """

    def __init__(self, shape: type, *settings: "Setting") -> None:
        self.shape = shape
        self.settings = settings

    def default(self, setting: "Setting") -> Any:
        """Return the default of a setting, or ``dataclasses.MISSING`` if it has none."""
        return getattr(self.shape, setting.attribute, MISSING)

    def requires(self, setting: "Setting") -> bool:
        """Return whether a document has to contain the setting."""
        return self.default(setting) is MISSING and not setting.part_of

    def within(self, scope: Scope) -> "list[Setting]":
        """Return the settings that can be written in the scope ``scope``."""
        return [setting for setting in self.settings if setting.scope >= scope]


Kind = Flag | Duration | Number | Text | Choice | ListOf | Table


@dataclass
class OldSpelling:
    """How an earlier release spelled a setting."""

    field: str
    """The old name in a CarpGroup."""
    kind: Flag | Number
    translate: Callable[[Any], str]
    """Converts an old value to the new one."""
    key: str = ""
    """The old name in a file. It is empty if files and CarpNodes never had this spelling."""


@dataclass
class Usage:
    """The value that a configuration gives to a setting, with everything around it."""

    value: Any
    table: Any
    """The object of which the value is an attribute, such as a ``HealthCheck``."""
    group: GroupConfig
    sidecar: SidecarConfig


@dataclass
class Caveat:
    """A circumstance in which a valid setting does not do what it says."""

    message: str
    """What is wrong. It is worded to follow the name of the setting."""
    advice: str
    applies: Callable[[Usage], bool]
    """It is called only for a setting that the user has set, and that is not empty."""


@dataclass
class Setting:
    """One key of a file, and the field of the same name in Kubernetes."""

    key: str
    kind: Kind
    meaning: str
    """The description for users.

    The manual for hosts shows its first sentence, and ``kubectl explain`` all of it.
    """
    scope: Scope = Scope.CARP_GROUP
    """The widest scope in which the setting can be written."""
    _: KW_ONLY
    left_out: str = ""
    """A description of the default, if the default value does not explain itself."""
    left_out_in_file: str = ""
    """Replaces ``left_out`` for files, if keys that Kubernetes lacks change the default."""
    filled_in: bool = False
    """Whether the API server stores the default in the object.

    Never combine this with ``old``, because the stored default would override the old field.
    """
    dispensable: bool = False
    """Whether a new group starts without this setting if the operator sends an unreadable value.

    Set this only if the members still agree on the master without the setting.
    """
    part_of: str = ""
    """The attribute that is built from this key and others, if the key has none of its own."""
    old: OldSpelling | None = None
    """How an earlier release spelled the setting, if it has been renamed."""
    caveats: tuple[Caveat, ...] = ()
    """When the setting gets a note. Only the first caveat that applies is reported."""

    @cached_property
    def field(self) -> str:
        """The name of the setting in Kubernetes."""
        return camel_key(self.key)

    @cached_property
    def attribute(self) -> str:
        """The name of the attribute in the dataclass."""
        if isinstance(self.kind, Duration):
            return f"{self.key}_s"
        return self.part_of or self.key
