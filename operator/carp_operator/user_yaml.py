"""Reads the YAML files that users provide: manifests, lists of nodes and kubeconfigs.

A small YAML file can expand to a huge or very deep value. So its size and depth are checked on the
parser's events, before any Python object is built.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

import yaml

from carp_common.runtime.user_files import MB, read_text
from carp_protocol.errors import ConfigError, Problem
from carp_protocol.settings.user_text import MAX_DEPTH, odd_characters

_MAX_BYTES = 16 * MB
"""The limit for a file, and for what its aliases add. A thousand groups need less than 1 MB."""
_VALUE_BYTES = 32
"""The bytes charged for each value in addition to its text, so that empty values add up too."""
_FAST_LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


def read_yaml(
    path: str, loader: type[yaml.SafeLoader] = yaml.SafeLoader
) -> tuple[list[Any], list[Problem]]:
    """Read a YAML file, or stdin for ``-``. Raises ConfigError.

    Returns the documents, and a warning for each line with a character that is probably a mistake.
    """
    text = read_text(path, _MAX_BYTES, stdin=True)
    warnings = [
        Problem(path, f"line {number} {message}") for number, message in odd_characters(text)
    ]
    try:
        try:
            _check_limits(yaml.parse(text, _FAST_LOADER))
            nodes = list(yaml.compose_all(text, _FAST_LOADER))
        except yaml.YAMLError:
            # The parser in C is much faster, but rejects a few files that the one in Python
            # accepts.
            _check_limits(yaml.parse(text, loader))
            nodes = list(yaml.compose_all(text, loader))
        documents = map(loader("").construct_document, nodes)
        return [document for document in documents if document is not None], warnings
    except _LimitExceeded as error:
        message = str(error)
    except yaml.MarkedYAMLError as error:
        where = f"line {error.problem_mark.line + 1}: " if error.problem_mark else ""
        message = f"{where}{error.problem or 'not valid YAML'}"
    except (yaml.YAMLError, ValueError, LookupError, AttributeError) as error:
        # LookupError and AttributeError come from a value that does not fit its tag, as in "!!bool
        # maybe".
        message = f"is not valid YAML: {' '.join(str(error).split())}"
    raise ConfigError([*warnings, Problem(path, message)])


class _LimitExceeded(Exception):
    """The YAML is too large or too deep. The message says which, and where."""


@dataclass(slots=True)
class _Extent:
    """The size and the depth that a value has once its aliases are expanded."""

    size: int = _VALUE_BYTES
    depth: int = 0
    complete: bool = True
    """False for a list or mapping whose end the parser has not reached yet."""


def _check_limits(events: Iterable[Any]) -> None:
    """Raise _LimitExceeded if the parser's events describe too large or too deep a value.

    If each of nine lines has ten aliases of the previous line, they expand to a billion values. So
    we remember the extent of each anchor, and add it up for each alias instead of expanding it.
    """

    def line(event: Any) -> str:
        return f"line {event.start_mark.line + 1}"

    open_collections = [_Extent()]
    anchors: dict[str | None, _Extent] = {}
    aliased_bytes = 0
    for event in events:
        if isinstance(event, yaml.ScalarEvent):
            value = anchors[event.anchor] = _Extent(_VALUE_BYTES + len(event.value))
        elif isinstance(event, yaml.CollectionStartEvent):
            value = anchors[event.anchor] = _Extent(depth=1, complete=False)
        elif isinstance(event, yaml.CollectionEndEvent):
            value = open_collections.pop()
            value.complete = True
        elif isinstance(event, yaml.AliasEvent):
            value = anchors.get(event.anchor, _Extent())  # The loader reports an unknown one.
            aliased_bytes += value.size
            if not value.complete:
                raise _LimitExceeded(
                    f"{line(event)}: the alias *{event.anchor} is inside the value "
                    "that it refers to; remove it"
                )
            if aliased_bytes > _MAX_BYTES:
                raise _LimitExceeded(
                    f"{line(event)}: aliases expand to more than {_MAX_BYTES // MB} MB; "
                    "use fewer of them"
                )
        else:
            continue
        if len(open_collections) - 1 + value.depth > MAX_DEPTH:
            raise _LimitExceeded(
                f"{line(event)}: is nested more than {MAX_DEPTH} levels deep; "
                "look for brackets that are not closed"
            )
        if value.complete:
            parent = open_collections[-1]
            parent.size += value.size
            parent.depth = max(parent.depth, value.depth + 1)
        else:
            open_collections.append(value)
