"""Keeps the text of users and of other hosts from acting on a terminal, a log or a shell. All programs print through these."""

__all__ = ["escape_unencodable", "json_text", "printable", "shell_quote", "write_document"]

import codecs
import io
import os
import sys
from typing import TextIO


def printable(text: object) -> str:
    """``text`` on one line, with an escape such as ``\\x1b`` for each control character and invisible character."""
    line = str(text)
    if line.isprintable():
        return line
    return "".join(
        character if character.isprintable() else ascii(character)[1:-1] for character in line
    )


def shell_quote(text: object) -> str:
    """``text`` as one argument of a command that the user may paste into a shell."""
    import shlex

    word = str(text)
    if word.isprintable():
        return shlex.quote(word)
    return (
        "$'"
        + os.fsencode(word).decode("latin-1").encode("unicode_escape").decode().replace("'", r"\'")
        + "'"
    )


def json_text(document: object, *, indent: int | None = None) -> str:
    """JSON that keeps every script readable. ``json.dumps`` alone lets some control characters through then, such as U+009B."""
    import json  # Every command imports this module, and not all need JSON.

    text = json.dumps(document, indent=indent, ensure_ascii=False, default=str)
    if text.replace("\n", "").isprintable():
        return text
    return json.dumps(document, indent=indent, default=str)


def escape_unencodable(*streams: TextIO) -> None:
    """Let the streams write ``\\u00e9`` for a letter that their locale lacks. That is the escape of JSON, so JSON stays valid."""
    codecs.register_error("kubecarp-escape", _escape)
    for stream in streams:
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="kubecarp-escape")


def _escape(error: UnicodeError) -> tuple[str, int]:
    import json

    if not isinstance(error, UnicodeEncodeError):
        raise error
    return json.dumps(error.object[error.start : error.end])[1:-1], error.end


def write_document(text: str) -> None:
    """Print TOML, YAML or HTML. A program will read it as UTF-8, whatever the locale of this terminal is."""
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(encoding="utf-8", errors="backslashreplace")
    sys.stdout.write(text)
    sys.stdout.flush()
