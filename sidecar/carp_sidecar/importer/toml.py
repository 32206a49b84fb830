"""Formats the CARP groups that ``carp-sidecar import`` produces as TOML.

The standard library cannot write TOML, and users will edit the result. So this module adds
comments, and chooses the most readable form of each list and string. It does no IO.
"""

import json
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

_WIDTH = 120


@dataclass
class Group:
    """The settings of one ``[[group]]`` table, and the comments to put above them."""

    document: dict[str, Any]
    comments: list[str] = field(default_factory=list)


def write_groups(groups: Iterable[Group]) -> str:
    """Return the TOML text with one ``[[group]]`` table for each group."""
    return "\n".join("".join(f"{line}\n" for line in _format_group(group)) for group in groups)


def _format_group(group: Group) -> list[str]:
    comments = [f"# {comment}" for comment in group.comments]
    return [
        "[[group]]",
        *comments,
        *(f"{key} = {_format_value(value)}" for key, value in group.document.items()),
    ]


def _format_value(value: Any) -> str:
    match value:
        case dict():
            entries = ", ".join(f"{key} = {_format_value(item)}" for key, item in value.items())
            return f"{{ {entries} }}"
        case list():
            return _format_list(value)
        case str():
            return _format_string(value)
        case _:
            # Numbers and booleans look the same in TOML and JSON.
            return json.dumps(value, ensure_ascii=False)


def _format_list(values: list[Any]) -> str:
    """Format an array, with one line for each item if it is long or contains tables.

    An array with a multi-line string stays as it is, because it has line breaks already.
    """
    items = [_format_value(value) for value in values]
    joined = f"[{', '.join(items)}]"
    has_tables = any(isinstance(item, dict) for item in values)
    if "\n" in joined or (len(joined) <= _WIDTH and not has_tables):
        return joined
    lines = "".join(f"  {item},\n" for item in items)
    return f"[\n{lines}]"


def _format_string(text: str) -> str:
    """Choose the most readable TOML string.

    Text in single quotes is literal. It needs no escapes, but it cannot contain any either.
    """
    as_in_json = json.dumps(text, ensure_ascii=False)
    # JSON escapes only some of the invisible characters, so we escape the rest.
    if not text.replace("\n", "").isprintable():
        return "".join(char if char.isprintable() else f"\\U{ord(char):08x}" for char in as_in_json)
    if "\n" in text:
        fits_in_single_quotes = "'''" not in text and not text.endswith("'")
        # TOML ignores a line break directly after the opening quotes.
        return f"'''\n{text}'''" if fits_in_single_quotes else as_in_json
    needs_escapes = '"' in text or "\\" in text
    return f"'{text}'" if needs_escapes and "'" not in text else as_in_json
