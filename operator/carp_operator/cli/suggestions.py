"""Adds the user's options to the commands that a message suggests.

A user who has typed ``--context`` expects a pasted command to reach the same cluster. Many messages
come from the operator, which cannot know the options, so we add them when a message is printed.
"""

import re
from typing import Protocol

import click

from carp_common.runtime.output import printable, shell_quote

_COMMAND = re.compile(r"`(kubectl carp|kubectl(?! carp)) (?!exec`|static-pod|render)([^`]*)`")


class Session(Protocol):
    """The part of ``access.session.Session`` that knows the user's arguments."""

    @property
    def options(self) -> list[str]: ...
    @property
    def plugin_options(self) -> list[str]: ...


def with_options(text: str, session: Session | None = None) -> str:
    """Return ``text`` with the options in each kubectl command between backticks."""
    if session is None and (context := click.get_current_context(silent=True)):
        session = context.obj
    if session is None:
        return text

    def complete(match: re.Match[str]) -> str:
        program, rest = match.groups()
        options = session.plugin_options if program == "kubectl carp" else session.options
        present = {word.partition("=")[0] for word in rest.split()}
        missing = [one for one in options if one.partition("=")[0] not in present]
        return f"`{' '.join([program, *map(shell_quote, missing), rest])}`"

    return _COMMAND.sub(complete, text)


def for_user(text: object) -> str:
    """Return ``text`` as the user gets to see it: printable, and with the options."""
    return printable(with_options(str(text)))


def in_document(value: object) -> object:
    """Return a copy of a JSON value with the options in all its strings."""
    if isinstance(value, dict):
        return {key: in_document(one) for key, one in value.items()}
    if isinstance(value, list | tuple):
        return [in_document(one) for one in value]
    return with_options(value) if isinstance(value, str) and "`" in value else value
