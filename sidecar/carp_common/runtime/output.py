"""Escapes untrusted text before it is printed.

Text from users and from other hosts could otherwise inject control sequences into a terminal, lines
into a log, or commands into a shell. All kubecarp programs print through these functions.
"""

import codecs
import io
import os
import sys
from typing import TextIO


def printable(text: object) -> str:
    """Return ``text`` on one line, with control and invisible characters escaped (``\\x1b``)."""
    line = str(text)
    if line.isprintable():
        return line
    return "".join(
        character if character.isprintable() else ascii(character)[1:-1] for character in line
    )


def shell_quote(text: object) -> str:
    """Quote ``text`` as one argument of a command that the user may paste into a shell."""
    import shlex

    argument = str(text)
    if argument.isprintable():
        return shlex.quote(argument)
    # ANSI-C quoting, as in $'a\nb', can express any byte.
    escaped = os.fsencode(argument).decode("latin-1").encode("unicode_escape").decode()
    return "$'" + escaped.replace("'", r"\'") + "'"


def json_text(document: object, *, indent: int | None = None) -> str:
    """Return JSON in which non-ASCII letters stay readable, and that is safe to print.

    With ``ensure_ascii=False``, ``json.dumps`` lets some control characters through, such as
    U+009B. If the result contains such a character, we fall back to pure ASCII.
    """
    import json  # Every command imports this module, and not all need JSON.

    text = json.dumps(document, indent=indent, ensure_ascii=False, default=str)
    if text.replace("\n", "").isprintable():
        return text
    return json.dumps(document, indent=indent, default=str)


def escape_unencodable(*streams: TextIO) -> None:
    """Make the streams write an escape such as ``\\u00e9`` for a character that their locale lacks.

    This is the escape syntax of JSON, so JSON output stays valid.
    """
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
    """Print a TOML, YAML or HTML document in UTF-8, whatever the locale is.

    The program that reads the document later expects that encoding.
    """
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(encoding="utf-8", errors="backslashreplace")
    sys.stdout.write(text)
    sys.stdout.flush()
