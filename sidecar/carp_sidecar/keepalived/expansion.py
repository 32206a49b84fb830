"""What keepalived does with the text of a configuration before it reads statements: comments, definitions, conditions, lists, includes.

It follows ``read_line`` in keepalived's lib/parser.c. No IO: other files come through ``ReadFiles``.
"""

__all__ = ["MAX_CHARACTERS", "Line", "NotKeepalived", "ReadFiles", "expand"]

import glob
import posixpath
import re
from collections.abc import Callable, Iterable, Iterator
from itertools import zip_longest

from carp_protocol.errors import ConfigError, Problem
from carp_sidecar.importer.lines import Line

ReadFiles = Callable[[str], Iterable[tuple[str, str]]]
"""Gives path and text of each file that a pattern names, such as ``/etc/keepalived/conf.d/*.conf``. OSError: its folder is unreadable."""

MAX_CHARACTERS = 8 * 1024 * 1024
_MAX_DEPTH = 20
"""Of blocks, and of definitions and includes inside one another. One that contains itself has no end."""
_MAX_LINE = 4096
_LIMITS = {
    "characters": MAX_CHARACTERS,
    "lines": 100_000,
    "braces": 100_000,
    "replacements": 40_000,
    "includes": 2000,
}
"""Of all files together, with everything that they expand to. A router with 255 instances has about 5000 lines."""
_CONTROL = re.compile(r"[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]")
_TEMPLATE = re.compile(r"\{\{|\{%|<%|\$\{\w+:?-")
_QUOTED = re.compile(r'"(?:\\.|[^"\\])*"?')
_COMMENT = re.compile(rf"({_QUOTED.pattern})|\\([#!])|(\\.)|[#!].*")
_DEFINITION = re.compile(r"\$([A-Za-z_]\w*)=[ \t]*(.*)", re.ASCII)
_USE = re.compile(
    r"\$(?:\{(?P<braced>[A-Za-z_]\w*)(?P<words>(?:[ \t]+\w+)*)\}|(?P<plain>[A-Za-z_]\w*)(?=[ \t,)]|$))",
    re.ASCII,
)
_CONDITION = re.compile(r"@(\^?)(\S*)(?:[ \t]+(.*)|$)")
_SEQUENCE = re.compile(r"~SEQ(x?)[ \t]*\([ \t]*(\w+)[ \t]*,([^)]*)\)[ \t]*(.*)", re.ASCII)
_LIST = re.compile(r"~LST[ \t]*\([ \t]*(\{[^}]*\}|\w+)[ \t]*,([^)]*)\)[ \t]*(.*)", re.ASCII)
_INCLUDE = re.compile(r"include[rmwba]?[ \t]+(.*)")


class NotKeepalived(ConfigError):
    """A text from which no configuration can be made."""

    def __init__(self, place: str, message: str) -> None:
        super().__init__([Problem(place, message)])


def expand(
    file: str, text: str, *, host: str, read_files: ReadFiles, unread: list[tuple[Line, str]]
) -> Iterator[Line]:
    """The lines that keepalived sees on ``host`` (its option ``--config-id``). Raises NotKeepalived.

    Each include whose folder cannot be read is added to ``unread``, with a sentence. keepalived may well find files there.
    """
    return _Expansion(host, read_files, unread).file(file, text, 0)


class _Expansion:
    def __init__(self, host: str, read_files: ReadFiles, unread: list[tuple[Line, str]]) -> None:
        self._host = host
        self._read_files = read_files
        self._unread = unread
        self._definitions = {"_INSTANCE": [host], "_HASH": ["#"], "_BANG": ["!"]}
        self._left = dict(_LIMITS)
        self._open_blocks = 0

    def file(self, file: str, text: str, depth: int) -> Iterator[Line]:
        """All lines of one file, and of those that it includes."""
        self._definitions["_PWD"] = [posixpath.abspath(posixpath.dirname(file))]
        unfinished: list[str] | None = None
        self._spend(Line(file, 1, ""), "characters", len(text))
        self._spend(Line(file, 1, ""), "lines", text.count("\n"))
        for number, raw in enumerate(text.split("\n"), 1):
            line = Line(file, number, _without_comment(raw.rstrip("\r")))
            if not raw.isprintable() and _CONTROL.search(raw):
                raise NotKeepalived(
                    line.place,
                    "has control characters, so this is not a configuration of keepalived",
                )
            if unfinished is not None:  # the next line of a definition
                unfinished.append(line.text.rstrip("\\").rstrip())
                unfinished = unfinished if line.text.endswith("\\") else None
                continue
            yield from self._line(line, depth)
            if line.text.endswith("\\") and (found := _DEFINITION.fullmatch(self._condition(line))):
                unfinished = self._definitions[found[1]]

    def _line(self, line: Line, depth: int) -> Iterator[Line]:
        """What one line becomes."""
        if depth > _MAX_DEPTH:
            raise NotKeepalived(
                line.place,
                f"definitions and includes nest more than {_MAX_DEPTH} deep; look for one that contains itself",
            )
        if len(line.text) > _MAX_LINE:
            raise NotKeepalived(
                line.place,
                f"the line has more than {_MAX_LINE} characters; move long commands into a script",
            )
        if "$" not in line.text and not line.text.startswith(
            ("@", "~", "include")
        ):  # Most lines stay as they are.
            if line.text:
                yield self._checked(line)
            return

        # Each call takes one step. Its result passes through here again, because it may contain further conditions, uses or includes.
        text = self._condition(line)
        if definition := _DEFINITION.fullmatch(text):
            self._define(definition[1], definition[2])
        elif text.startswith("~"):
            for rest in self._repeat(line.with_text(text)):
                self._replace(line, rest)
                yield from self._line(line.with_text(rest), depth + 1)
        elif (substituted := self._substituted(line, text)) != text:
            yield from self._line(line.with_text(_without_comment(substituted)), depth + 1)
        elif (use := _USE.search(text)) and (value := self._value(use)) is not None:
            # Definitions of one line are replaced by now, so this one has several lines, or none. The text after it becomes a line, too.
            first, *others = value or [""]
            for part in (text[: use.start()] + first, *others, text[use.end() :]):
                self._spend(line, "lines")
                self._spend(line, "characters", len(part))
                yield from self._line(line.with_text(_without_comment(part)), depth + 1)
        elif include := _INCLUDE.fullmatch(text):
            yield from self._include(line, include[1].strip('"'), depth)
        elif text:
            yield self._checked(line.with_text(text))

    def _define(self, name: str, value: str) -> None:
        """``$NAME=VALUE``. After a backslash at its end, ``file`` adds the following lines."""
        first = value.rstrip("\\").rstrip()
        begins_on_next_line = not first and value.endswith("\\")
        self._definitions[name] = [] if begins_on_next_line else [first]

    def _checked(self, line: Line) -> Line:
        """A line that needs no more expansion."""
        if "{" in line.text or "}" in line.text or "%" in line.text:
            self._spend(line, "braces", line.text.count("{") + line.text.count("}"))
            bare = _QUOTED.sub("", line.text)
            if _TEMPLATE.search(bare):
                raise NotKeepalived(
                    line.place,
                    "this is a template; import the file that is made from it, which keepalived reads",
                )
            self._open_blocks += bare.count("{") - bare.count("}")
            if self._open_blocks > _MAX_DEPTH:
                raise NotKeepalived(
                    line.place, f"more than {_MAX_DEPTH} blocks are open; close each with }}"
                )
        return line

    def _spend(self, line: Line, unit: str, amount: int = 1) -> None:
        self._left[unit] -= amount
        if self._left[unit] < 0:
            advice = "look for a definition that contains itself, or import it in parts"
            raise NotKeepalived(
                line.place,
                f"the configuration has or expands to more than {_LIMITS[unit]} {unit}; {advice}",
            )

    def _replace(self, line: Line, text: str) -> None:
        """Count one use of $, @ or ~, which results in ``text``."""
        self._spend(line, "replacements")
        self._spend(line, "characters", len(text))

    def _condition(self, line: Line) -> str:
        """``@host statement``: the statement on this host, nothing on others."""
        text = line.text
        while found := _CONDITION.fullmatch(text):
            self._replace(line, text)
            text = (found[3] or "") if (found[2] == self._host) is not bool(found[1]) else ""
        return text

    def _value(self, use: re.Match[str]) -> list[str] | None:
        """The lines of a definition; None if there is none. Then the text stays, because a script may contain variables of the shell."""
        return None if use["words"] else self._definitions.get(use["braced"] or use["plain"])

    def _repeat(self, line: Line) -> Iterator[str]:
        """The rest of the line, once for each value of a ``~SEQ`` or ``~LST``."""
        if found := _SEQUENCE.fullmatch(line.text):
            for number in _numbers(line, self._substituted(line, found[3])):
                self._definitions[found[2]] = [f"{number:x}" if found[1] else str(number)]
                yield found[4]
        elif found := _LIST.fullmatch(line.text):
            names = re.findall(r"\w+", found[1])
            for braced, single in re.findall(r"\{([^}]*)\}|([^,{}]+)", found[2]):
                values = [value.strip() for value in (braced.split(",") if braced else [single])]
                if any(values):
                    self._definitions |= {
                        name: [value]
                        for name, value in zip_longest(names, values[: len(names)], fillvalue="")
                    }
                    yield found[3]
        else:
            raise NotKeepalived(
                line.place, "write ~SEQ(NAME, FIRST, LAST) or ~LST(NAME, VALUE, VALUE)"
            )

    def _substituted(self, line: Line, text: str) -> str:
        """The text with the values of all definitions that have one line."""
        position = 0
        while use := _USE.search(text, position):
            if (value := self._value(use)) is not None and len(value) == 1:
                text = text[: use.start()] + value[0] + text[use.end() :]
                position = use.start()
            else:
                position = use.end()
            self._replace(line, text)
        return text

    def _include(self, line: Line, pattern: str, depth: int) -> Iterator[Line]:
        folder = posixpath.dirname(line.file)
        if "{" in pattern:
            raise NotKeepalived(
                line.place,
                "the import cannot expand braces in a pattern; write one include for each alternative",
            )
        try:
            files = self._read_files(posixpath.join(glob.escape(folder), pattern))
        except OSError as error:
            files = []
            advice = "If keepalived finds files there, run the import as root on its host"
            self._unread.append(
                (line, f"{error.filename} cannot be read: {error.strerror}. {advice}")
            )
        has_files = False
        for file, text in files:
            has_files = True
            self._spend(line, "includes")
            yield from self.file(file, text, depth + 1)
        if not has_files:
            self._spend(line, "includes")
            if not glob.has_magic(pattern):
                raise NotKeepalived(
                    line.place,
                    f"{pattern} cannot be read; copy it to the same place beside this file",
                )
        self._definitions["_PWD"] = [posixpath.abspath(folder)]


def _without_comment(text: str) -> str:
    """Comments begin with # or !, except in quotes and after a backslash."""
    text = text.strip(" \t")
    if text.startswith(("#", "!")):
        return ""
    if '"' not in text and "\\" not in text:
        return text.partition("#")[0].partition("!")[0].rstrip(" \t")
    if len(text) > _MAX_LINE or (
        "#" not in text and "!" not in text
    ):  # The caller refuses a line that is too long.
        return text
    return _COMMENT.sub(lambda found: found[1] or found[2] or found[3] or "", text).strip(" \t")


def _numbers(line: Line, text: str) -> range:
    """``LAST``, ``FIRST, LAST`` or ``FIRST, STEP, LAST``."""
    try:
        *first, last = (int(word, 0) for word in text.split(",", 2))
        start = first[0] if first else (-1 if last < 0 else 1)
        step = first[1] if len(first) == 2 else (1 if start <= last else -1)
        return range(start, last + (1 if step > 0 else -1), step)
    except ValueError:
        raise NotKeepalived(
            line.place, "~SEQ needs one to three numbers, and a step that is not 0"
        ) from None
