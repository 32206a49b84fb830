"""The YAML of users: manifests, lists of nodes and kubeconfigs. It is measured before anything is built from it."""

__all__ = ["read_yaml"]

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

import yaml

from carp_common.user_files import MB, read_text
from carp_protocol.errors import ConfigError, Problem
from carp_protocol.user_text import MAX_DEPTH, odd_characters

_MAX_BYTES = 16 * MB
"""Of a file, and of what its aliases add to it. A thousand groups are below 1 MB."""
_VALUE_BYTES = 32
"""What a value counts beside its text, so that empty values have a limit too."""
_FAST_LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


def read_yaml(
    path: str, loader: type[yaml.SafeLoader] = yaml.SafeLoader
) -> tuple[list[Any], list[Problem]]:
    """The documents in a file or ``-``, and the lines with characters that were probably not meant. Raises ConfigError."""
    text = read_text(path, _MAX_BYTES, stdin=True)
    oddities = [
        Problem(path, f"line {number} {sentence}") for number, sentence in odd_characters(text)
    ]
    try:
        try:
            _measure(yaml.parse(text, _FAST_LOADER))
        except yaml.YAMLError:  # The parser in C is much faster, but it rejects a few files that the one in Python accepts.
            _measure(yaml.parse(text, loader))
        return [
            document for document in yaml.load_all(text, loader) if document is not None
        ], oddities
    except _BeyondLimit as error:
        sentence = str(error)
    except yaml.MarkedYAMLError as error:
        where = f"line {error.problem_mark.line + 1}: " if error.problem_mark else ""
        sentence = f"{where}{error.problem or 'not valid YAML'}"
    except (
        yaml.YAMLError,
        ValueError,
        LookupError,
        AttributeError,
    ) as error:  # The last two come from a wrong tag, as in !!bool maybe.
        sentence = f"is not valid YAML: {' '.join(str(error).split())}"
    raise ConfigError([*oddities, Problem(path, sentence)])


class _BeyondLimit(Exception):
    """The message says which limit."""


@dataclass(slots=True)
class _Value:
    """How large and how deep a value is, with its aliases written out."""

    size: int = _VALUE_BYTES
    depth: int = 0
    complete: bool = True


def _measure(events: Iterable[Any]) -> None:
    """Raises _BeyondLimit. Nine lines that each name the line before ten times stand for a billion values."""

    def line(event: Any) -> str:
        return f"line {event.start_mark.line + 1}"

    unfinished = [_Value()]
    anchors: dict[str | None, _Value] = {}
    added = 0
    for event in events:
        if isinstance(event, yaml.ScalarEvent):
            value = anchors[event.anchor] = _Value(_VALUE_BYTES + len(event.value))
        elif isinstance(event, yaml.CollectionStartEvent):
            value = anchors[event.anchor] = _Value(depth=1, complete=False)
        elif isinstance(event, yaml.CollectionEndEvent):
            value = unfinished.pop()
            value.complete = True
        elif isinstance(event, yaml.AliasEvent):
            value = anchors.get(event.anchor, _Value())  # The loader reports an unknown one.
            added += value.size
            if not value.complete:
                raise _BeyondLimit(
                    f"{line(event)}: the alias *{event.anchor} is inside of what it names; remove it"
                )
            if added > _MAX_BYTES:
                raise _BeyondLimit(
                    f"{line(event)}: aliases expand to more than {_MAX_BYTES // MB} MB; use fewer of them"
                )
        else:
            continue
        if len(unfinished) - 1 + value.depth > MAX_DEPTH:
            raise _BeyondLimit(
                f"{line(event)}: is nested more than {MAX_DEPTH} levels deep; look for brackets that are not closed"
            )
        if value.complete:
            parent = unfinished[-1]
            parent.size += value.size
            parent.depth = max(parent.depth, value.depth + 1)
        else:
            unfinished.append(value)
