"""The exceptions of ``carp_protocol``, for bad packets and for bad configurations."""

from dataclasses import dataclass

DUPLICATE = "duplicate"
"""The detail of a packet that has arrived twice, which is no fault."""
_GROUP_PREFIX = "group["


class CarpError(Exception):
    """The base class of all exceptions that this package raises on purpose."""


class BadPacket(CarpError):
    """A received packet is invalid or not meant for this group.

    ``reason`` is a code from a fixed set, such as ``bad-digest``, and becomes a metric label.
    ``detail`` is free text for the debug log, or ``DUPLICATE``.
    """

    def __init__(self, reason: str, detail: str = "") -> None:
        super().__init__(f"{reason}: {detail}" if detail else reason)
        self.reason = reason
        self.detail = detail


@dataclass(frozen=True, slots=True)
class Problem:
    """One error in a configuration: its place, such as ``group[0].vhid``, and a message."""

    place: str
    message: str

    @property
    def group(self) -> str | None:
        """The group in the place, or None if the problem concerns the whole configuration."""
        return group_in_place(self.place)

    def __str__(self) -> str:
        return f"{self.place}: {self.message}" if self.place else self.message


def group_place(name_or_index: object) -> str:
    """Return the place of a group. In the agent's configuration, groups go by their names."""
    return f"{_GROUP_PREFIX}{name_or_index}]"


def group_in_place(place: str) -> str | None:
    """Return the group with which a place begins, or None if it has none.

    A CarpNode stores each problem as ``place: message``, so other releases rely on this form.
    """
    if not place.startswith(_GROUP_PREFIX):
        return None
    return place.removeprefix(_GROUP_PREFIX).partition("]")[0]


class ConfigError(CarpError):
    """The configuration is invalid. ``problems`` lists all errors, not only the first."""

    def __init__(self, problems: list[Problem]) -> None:
        super().__init__("; ".join(map(str, problems)))
        self.problems = problems
