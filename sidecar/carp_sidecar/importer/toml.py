"""Writes groups as TOML, as a person would. No IO."""

__all__ = ["Group", "write_groups"]

import json
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

_WIDTH = 120


@dataclass
class Group:
    """A ``[[group]]`` of the new configuration, and comments for its reader."""

    document: dict[str, Any]
    comments: list[str] = field(default_factory=list)


def write_groups(groups: Iterable[Group]) -> str:
    """The ``[[group]]`` sections, each after its comments."""
    return "\n".join("".join(f"{line}\n" for line in _section(group)) for group in groups)


def _section(group: Group) -> list[str]:
    comments = [f"# {comment}" for comment in group.comments]
    return [
        "[[group]]",
        *comments,
        *(f"{key} = {_value(value)}" for key, value in group.document.items()),
    ]


def _value(value: Any) -> str:
    match value:
        case dict():
            entries = ", ".join(f"{key} = {_value(one)}" for key, one in value.items())
            return f"{{ {entries} }}"
        case list():
            return _list(value)
        case str():
            return _text(value)
        case _:
            return json.dumps(
                value, ensure_ascii=False
            )  # TOML writes numbers, true and false as JSON does.


def _list(values: list[Any]) -> str:
    """A long list and a list of tables get a line for each item. One with a text of several lines has line breaks already."""
    items = [_value(one) for one in values]
    joined = f"[{', '.join(items)}]"
    has_tables = any(isinstance(one, dict) for one in values)
    if "\n" in joined or (len(joined) <= _WIDTH and not has_tables):
        return joined
    lines = "".join(f"  {item},\n" for item in items)
    return f"[\n{lines}]"


def _text(text: str) -> str:
    """The kind of string that a person reads best. Single quotes need no escapes, but they allow none either."""
    as_in_json = json.dumps(text, ensure_ascii=False)
    if not text.replace(
        "\n", ""
    ).isprintable():  # JSON escapes only some of the invisible characters.
        return "".join(char if char.isprintable() else f"\\U{ord(char):08x}" for char in as_in_json)
    if "\n" in text:
        fits_in_single_quotes = "'''" not in text and not text.endswith("'")
        return (
            f"'''\n{text}'''" if fits_in_single_quotes else as_in_json
        )  # TOML drops the first line break.
    needs_escapes = '"' in text or "\\" in text
    return f"'{text}'" if needs_escapes and "'" not in text else as_in_json
