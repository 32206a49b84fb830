"""Reads the scripts that a command runs, as far as their names appear in it or in one another.

This is a search for words and no shell parser. It misses a name that a script computes.
"""

import re
import shutil
import stat
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from carp_sidecar.runtime.sandbox import SHIPPED

WORD = re.compile(r"[\w./@+-]+")
_COMMENT = re.compile(r"""^\s*#.*|\s#[^#"']*$""")
_FOLDER_VARIABLE = re.compile(r"\$\w+/")
_INTERPRETER = re.compile(r"(?:.*/)?(?:(?:ba|da|k|z)?sh|python[\d.]*|perl|source|\.)")
_REDIRECTION = re.compile(r">> *[^\s;&|`(]+")
_DATE = re.compile(r"\$\(date\b[^()`;&|]*\)|`date\b[^()`;&|]*`")
_MESSAGE = re.compile(
    r"""\b(?:echo|logger|printf) (?:"[^"`(]*"|'[^']*'|[^"'`(;&|])*(?=$|[;&]|\|\|)"""
)
"""Matches a command that only prints, without a pipe or a command substitution."""
_SUFFIXES = (".sh", ".bash", ".py", ".pl")
_LOCAL_PROGRAMS = ("/usr/local/sbin", "/usr/local/bin")
_MAX_BYTES = 256 * 1024
_MAX_FILES = 32


class ScriptLine(NamedTuple):
    """A line without its comment. Never print ``text``, which may contain a password."""

    place: str
    text: str


@dataclass
class Scripts:
    """The lines of a command and of its scripts."""

    lines: list[ScriptLine]
    unread: list[Path] = field(default_factory=list)
    """The scripts that exceed the limits of size or number."""


def command_lines(command: Sequence[str]) -> list[ScriptLine]:
    """Return the lines of the command itself, without reading any file."""
    return [ScriptLine("the command", text) for text in " ".join(command).split("\n")]


def read_scripts(command: Sequence[str], search_path: str = SHIPPED.search_path) -> Scripts:
    """Return the lines of ``command`` and its scripts. Missing and binary files are left out."""
    scripts = Scripts(command_lines(command))
    texts = [line.text for line in scripts.lines]
    program = shutil.which(command[0], path=search_path) or command[0]
    # An argument may be a path with spaces, which the search for words would split.
    waiting = deque((Path("/", word), False) for word in (program, *command[1:]))
    waiting.extend(_named_files(texts, Path("/")))
    found: set[Path] = set()
    while waiting:
        path, is_interpreted = waiting.popleft()
        # The init script of keepalived is not the user's to change.
        if path in found or path.name == "keepalived":
            continue
        content = _read_script(path, is_interpreted=is_interpreted)
        if not content:
            continue
        found.add(path)
        if len(content) > _MAX_BYTES or len(found) > _MAX_FILES:
            scripts.unread.append(path)
            continue
        texts = [_COMMENT.sub("", text) for text in content.decode(errors="replace").split("\n")]
        scripts.lines += [ScriptLine(f"{path}:{at}", text) for at, text in enumerate(texts, 1)]
        waiting.extend(dict.fromkeys(_named_files(texts, path.parent)))
    return scripts


def without_messages(text: str) -> str:
    """Return a line without the messages that it prints, and the log to which it appends."""
    return _REDIRECTION.sub("", _MESSAGE.sub("", _DATE.sub("", text)))


def _named_files(texts: Sequence[str], folder: Path) -> Iterator[tuple[Path, bool]]:
    """Yield each file that a word could mean, and whether an interpreter precedes the word.

    A path may also be meant below the script's ``folder``, as in ``$DIR/common.sh``.
    """
    for text in texts:
        without_variables = _FOLDER_VARIABLE.sub("/", text)
        words = [word for word in WORD.findall(without_variables) if not word.startswith("-")]
        for previous, word in pairwise(["", *words]):
            is_interpreted = bool(_INTERPRETER.fullmatch(previous))
            if "/" in word or is_interpreted:
                yield Path("/", word), is_interpreted
                yield folder / word.lstrip("/"), is_interpreted
            else:
                yield from ((Path(local, word), False) for local in _LOCAL_PROGRAMS)


def _read_script(path: Path, *, is_interpreted: bool) -> bytes:
    """Return the beginning of a script, or nothing for another file, such as a log."""
    try:
        status = path.stat()
        may_run = is_interpreted or status.st_mode & 0o111 or path.suffix in _SUFFIXES
        # Reading a FIFO or a file of /proc, whose size is 0, could block.
        if not (may_run and stat.S_ISREG(status.st_mode) and status.st_size):
            return b""
        with path.open("rb") as file:
            content = file.read(_MAX_BYTES + 1)
    except (OSError, ValueError):
        return b""
    is_binary = b"\0" in content and not content.startswith(b"#!")
    return b"" if is_binary else content
