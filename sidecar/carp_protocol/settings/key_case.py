"""Converts the keys of a document between snake_case (files) and camelCase (Kubernetes).

The node agent (``carp_agent``) imports this module and has to use little memory, so the module
avoids importing ``typing`` at run time.
"""

from __future__ import annotations

import re

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

_WORD_START = re.compile(r"(?<=[a-z0-9])[A-Z]+")


def camel(document: Any) -> Any:
    """Return a copy of the document with camelCase keys, such as ``macAddress``."""
    return _renamed(document, camel_key)


def snake(document: Any) -> Any:
    """Return a copy of the document with snake_case keys. This is the inverse of ``camel``."""
    return _renamed(document, _snake_key)


def _renamed(document: Any, rename: Callable[[str], str]) -> Any:
    if isinstance(document, dict):
        return {rename(key): _renamed(value, rename) for key, value in document.items()}
    if isinstance(document, list | tuple):
        return [_renamed(value, rename) for value in document]
    return document


def camel_key(key: str) -> str:
    """Convert one key from snake_case to camelCase."""
    first, *others = key.split("_")
    return first + "".join(word.capitalize() for word in others)


def _snake_key(key: str) -> str:
    return _WORD_START.sub(lambda capitals: f"_{capitals[0]}", key).lower()
