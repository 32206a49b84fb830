"""Reads the words and variables of a shell script without running it. What only a shell could know becomes ``UNKNOWN``. No IO."""

__all__ = ["Command", "Variable", "read_script", "split"]

import re
from collections.abc import Callable, Iterator
from typing import NamedTuple

from carp_sidecar.bsd.host import UNKNOWN, UnreadableFile
from carp_sidecar.importer.lines import Line

_MAX_EXPANDED = 1024 * 1024
"""Characters that the variables of one file may add. Each line could double the text."""

_EXPANSION = r"\$\{[^}\n]*+\}?|\$\((?:[^()]++|\((?:[^()]++|\([^()]*+\)|(?!))*+\)|(?!))*+\)?|`[^`]*+`?|\$(?:[A-Za-z_]\w*+|[0-9@*#?$!-])"
_PART = rf"""\\[\s\S]|'[^']*+'|"(?:{_EXPANSION}|\\[\s\S]|[^"\\]|(?!))*+"|{_EXPANSION}|[^ \t\n'"\\;&|()<>$`]++|\$"""
_TOKEN = re.compile(
    r"(?P<blank>[ \t]++|\\\n|\\\Z|#.*)"
    r"""|<<-?[ \t]*+['"\\]?(?P<here>\w++)['"]?"""
    r"|(?P<redirection>[0-9]?[<>]++&?)"
    r"|(?P<end>&&|\|\||[\n;&|()])"
    rf"|(?P<word>(?:{_PART}|(?!))++)"
    r"""|(?P<open_quote>['"])""",
    re.ASCII,
)
_PARTS = re.compile(_PART, re.ASCII)
_IN_QUOTES = re.compile(rf'\\[$`"\\\n]|{_EXPANSION}', re.ASCII)
_USE = re.compile(
    r"\$(?P<brace>\{)?(?P<name>[A-Za-z_]\w*)(?(brace)(?:(?P<operator>:?[-=])(?P<default>[^$`'\\]*))?\})",
    re.ASCII,
)
_ASSIGNMENT = re.compile(r"([A-Za-z_]\w*)(\+?)=(.*)", re.ASCII | re.DOTALL)
_DEPTH_STEPS = {
    "if": 1,
    "case": 1,
    "for": 1,
    "while": 1,
    "until": 1,
    "fi": -1,
    "esac": -1,
    "done": -1,
}
_PREFIXES = {
    *_DEPTH_STEPS,
    "then",
    "else",
    "elif",
    "do",
    "{",
    "}",
    "!",
    "export",
    "readonly",
    "local",
}


class Variable(NamedTuple):
    """The last value that a script assigns."""

    line: Line
    value: str
    is_conditional: bool = False


class Command(NamedTuple):
    """A program and its arguments."""

    line: Line
    words: list[str]


def read_script(
    file: str,
    text: str,
    variables: dict[str, Variable],
    replaced: Callable[[Variable, Variable], None],
) -> Iterator[Command]:
    """The commands of a script. Raises Unreadable.

    Its assignments go into ``variables``, which may have those of other files. ``replaced`` gets the old and the new one of a name.
    """
    expander = _Expander(variables)
    depth = 0  # of conditions and loops. We do not run them, so we cannot know whether an assignment in one takes place.
    for line, words, follows_test in _statements(file, text):
        before_command = []  # Keywords and assignments count only until the first other word.
        for word in words:
            if word in _PREFIXES:
                depth = max(0, depth + _DEPTH_STEPS.get(word, 0))
            elif assignment := _ASSIGNMENT.fullmatch(word):
                name, appends, written = assignment.groups()
                if appends:  # NAME+=TEXT means NAME=${NAME}TEXT.
                    written = f"${{{name}}}{written}"
                value = "".join(piece for piece, _ in expander.pieces(written, line))
                variable = Variable(line, value, is_conditional=depth > 0 or follows_test)
                if old := variables.get(name):
                    replaced(old, variable)
                variables[name] = variable
            else:
                break
            before_command.append(word)
        arguments = [
            field for word in words[len(before_command) :] for field in expander.fields(word, line)
        ]
        if arguments:
            variables.update(
                dict.fromkeys(_set_by_shell(before_command, arguments), Variable(line, UNKNOWN))
            )
            yield Command(line, arguments)


def _set_by_shell(keywords: list[str], arguments: list[str]) -> list[str]:
    """``read`` and ``for`` give their variables values that only a shell could know, so a former value must not count."""
    if arguments[0] == "read":
        return arguments[1:]
    return arguments[:1] if "for" in keywords else []


def split(line: Line, text: str) -> list[str]:
    """The words that ``eval`` makes of the arguments of one command. They end in ``UNKNOWN`` if the shell would find more than that."""
    try:
        statements = [words for _, words, _ in _statements(line.file, text)]
    except UnreadableFile:
        return [*re.split("['\"]", text, maxsplit=1)[0].split(), UNKNOWN, UNKNOWN]
    expander = _Expander({})
    fields = [
        field for words in statements[:1] for word in words for field in expander.fields(word, line)
    ]
    return [*fields, UNKNOWN] if statements[1:] else fields


def _statements(file: str, text: str) -> Iterator[tuple[Line, list[str], bool]]:
    """The first line and the unexpanded words of each simple command, and whether it runs only after ``&&`` or ``||``."""
    words: list[str] = []
    position = 0
    line_number = first_line = 1
    follows_test = False
    is_redirected = False  # The word after < or > names a file, and is no argument.
    here_end = ""  # After <<WORD, a here-document begins with the next line, and ends at that word.
    text += "\n"
    while token := _TOKEN.match(text, position):
        end = token.end()
        if token["open_quote"]:
            raise UnreadableFile(
                f"{file}:{line_number}",
                "has a quote that is never closed; close it, here or in a line above",
            )
        if token["word"] and not is_redirected:
            if not words:
                first_line = line_number
            words.append(token["word"])
        elif token["end"]:
            if words:
                yield Line(file, first_line, ""), words, follows_test
            still_follows_test = (
                follows_test and not words
            )  # A line break or a parenthesis may come between && and its command.
            follows_test = token["end"] in ("&&", "||") or still_follows_test
            words = []
        if (
            here_end and token["end"] == "\n"
        ):  # The lines of a here-document are data, and may have single quotes.
            last = re.compile(rf"^\t*+{here_end}$", re.MULTILINE).search(text, end)
            end = last.end() if last else len(text)
            here_end = ""
        here_end = token["here"] or here_end
        is_redirected = bool(token["redirection"] or (is_redirected and token["blank"]))
        line_number += text.count("\n", position, end)
        position = end
    if words:  # A backslash at the very end has swallowed the last line break.
        yield Line(file, first_line, ""), words, follows_test


class _Expander:
    def __init__(self, variables: dict[str, Variable]) -> None:
        self._variables = variables
        self._expanded = 0

    def fields(self, word: str, line: Line) -> list[str]:
        """The arguments that a word becomes. The value of a variable outside of quotes is split at its spaces."""
        fields: list[list[str]] = [[]]
        for piece, is_split in self.pieces(word, line):
            for index, part in enumerate(re.split(r"[ \t\n]+", piece) if is_split else [piece]):
                if index:
                    fields.append([])
                if part or not is_split:
                    fields[-1].append(part)
        return ["".join(parts) for parts in fields if parts]

    def pieces(self, word: str, line: Line) -> Iterator[tuple[str, bool]]:
        """The text of each part of a word, and whether it came from an expansion outside of quotes."""
        for part in _PARTS.findall(word):
            if part[0] == "'":
                yield part[1:-1], False
            elif part[0] == '"':
                yield _IN_QUOTES.sub(lambda found: self._replace(found[0], line), part[1:-1]), False
            elif part[0] in "\\$`" and part != "$":
                yield self._replace(part, line), part[0] != "\\"
            else:
                yield part, False

    def _replace(self, part: str, line: Line) -> str:
        """What an escape or an expansion stands for."""
        if part[0] == "\\":
            return part[1].replace(
                "\n", ""
            )  # Before a line break, a backslash only continues the line.
        use = _USE.fullmatch(part)
        if not use:  # It is a command, an argument of the script, or a form of ${...} that we do not compute.
            return UNKNOWN
        variable = self._variables.get(use["name"])
        # ${NAME-TEXT} gives TEXT if NAME is not set. With a colon, it does so for an empty value too. With = for -, it also sets NAME.
        if use["operator"] and (
            variable is None or (not variable.value and ":" in use["operator"])
        ):
            variable = Variable(line, use["default"].replace('"', ""))
            if "=" in use["operator"]:
                self._variables[use["name"]] = variable
        if variable is None or variable.is_conditional:
            return UNKNOWN
        self._expanded += len(variable.value)
        if self._expanded > _MAX_EXPANDED:
            raise UnreadableFile(
                line.place,
                "the variables expand to more than 1 MB; look for one that repeats itself",
            )
        return variable.value
