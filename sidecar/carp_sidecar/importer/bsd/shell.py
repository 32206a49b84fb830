"""Extracts the variables and commands of a shell script without running it.

``carp-sidecar import`` needs this for rc.conf and for scripts that start ucarp. The module handles
quoting, assignments and simple expansions. A value that only a real shell could compute, such as
the output of a command, is replaced with the placeholder ``UNKNOWN``.
"""

import re
from collections.abc import Callable, Iterator
from typing import NamedTuple

from carp_sidecar.importer.bsd.host import UNKNOWN, UnreadableFile
from carp_sidecar.importer.lines import Line

_MAX_EXPANDED = 1024 * 1024
"""The maximum number of characters that variable expansion may add to one file.

Without a limit, each line of a script could double the size of a value.
"""

# In these patterns, the alternative (?!) never matches. It works around a bug in the possessive
# repetition of Python 3.11.2.
_EXPANSION = (
    r"\$\{[^}\n]*+\}?"  # ${...}
    r"|\$\((?:[^()]++|\((?:[^()]++|\([^()]*+\)|(?!))*+\)|(?!))*+\)?"  # $(...), also nested
    r"|`[^`]*+`?"  # `...`
    r"|\$(?:[A-Za-z_]\w*+|[0-9@*#?$!-])"  # $NAME and the special parameters
)
_PART = (
    r"\\[\s\S]"  # an escaped character
    r"|'[^']*+'"  # single quotes
    rf'|"(?:{_EXPANSION}|\\[\s\S]|[^"\\]|(?!))*+"'  # double quotes
    rf"|{_EXPANSION}"
    r"""|[^ \t\n'"\\;&|()<>$`]++|\$"""  # plain text
)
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
_VARIABLE_REFERENCE = re.compile(
    r"\$(?P<brace>\{)?(?P<name>[A-Za-z_]\w*)"
    r"(?(brace)(?:(?P<operator>:?[-=])(?P<default>[^$`'\\]*))?\})",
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
"""How each keyword changes the nesting depth of conditions and loops."""
_LEADING_KEYWORDS = {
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
    """The last value that a script assigns to a variable."""

    line: Line
    value: str
    is_conditional: bool = False
    """Whether the assignment is inside a condition or a loop, so that it may not take place."""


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
    """Yield the commands of a script.

    Raises UnreadableFile.

    Assignments update ``variables``, which may already hold the variables of other files. Whenever
    an assignment overrides an earlier one, ``replaced`` is called with the old and the new
    variable.
    """
    expander = _Expander(variables)
    # The nesting depth of conditions and loops. We do not run them, so we cannot know whether an
    # assignment inside one takes place.
    depth = 0
    for line, words, after_and_or in _statements(file, text):
        # Keywords and assignments are recognized only before the first ordinary word.
        before_command = []
        for word in words:
            if word in _LEADING_KEYWORDS:
                depth = max(0, depth + _DEPTH_STEPS.get(word, 0))
            elif assignment := _ASSIGNMENT.fullmatch(word):
                name, appends, raw_value = assignment.groups()
                if appends:  # NAME+=TEXT means NAME=${NAME}TEXT.
                    raw_value = f"${{{name}}}{raw_value}"
                value = "".join(piece for piece, _ in expander.pieces(raw_value, line))
                variable = Variable(line, value, is_conditional=depth > 0 or after_and_or)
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
            for name in _set_by_shell(before_command, arguments):
                variables[name] = Variable(line, UNKNOWN)
            yield Command(line, arguments)


def _set_by_shell(keywords: list[str], arguments: list[str]) -> list[str]:
    """Return the variables that ``read`` or ``for`` sets, whose values we cannot know."""
    if arguments[0] == "read":
        return arguments[1:]
    return arguments[:1] if "for" in keywords else []


def split(line: Line, text: str) -> list[str]:
    """Split the arguments of one command into words, as ``eval`` would.

    The result ends with ``UNKNOWN`` if the text has a second command or an unclosed quote.
    """
    try:
        statements = [words for _, words, _ in _statements(line.file, text)]
    except UnreadableFile:
        # Two placeholders, because an option such as ``pass`` may consume the first one as its
        # value.
        return [*re.split("['\"]", text, maxsplit=1)[0].split(), UNKNOWN, UNKNOWN]
    expander = _Expander({})
    fields = [
        field for words in statements[:1] for word in words for field in expander.fields(word, line)
    ]
    return [*fields, UNKNOWN] if statements[1:] else fields


def _statements(file: str, text: str) -> Iterator[tuple[Line, list[str], bool]]:
    """Yield the first line and the unexpanded words of each simple command.

    The third item says whether the command follows ``&&`` or ``||``, so that it may not run.
    """
    words: list[str] = []
    position = 0
    line_number = first_line = 1
    after_and_or = False
    # The word after < or > names a file, and is not an argument.
    is_redirected = False
    # After <<WORD, a here-document starts on the next line and ends at WORD.
    here_delimiter = ""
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
                yield Line(file, first_line, ""), words, after_and_or
            # A line break or a parenthesis may come between && and its command.
            still_after_and_or = after_and_or and not words
            after_and_or = token["end"] in ("&&", "||") or still_after_and_or
            words = []
        # Skip the here-document. Its lines are data, and may contain unbalanced quotes.
        if here_delimiter and token["end"] == "\n":
            delimiter_line = re.compile(rf"^\t*+{here_delimiter}$", re.MULTILINE).search(text, end)
            end = delimiter_line.end() if delimiter_line else len(text)
            here_delimiter = ""
        here_delimiter = token["here"] or here_delimiter
        is_redirected = bool(token["redirection"] or (is_redirected and token["blank"]))
        line_number += text.count("\n", position, end)
        position = end
    if words:  # A backslash at the very end has swallowed the last line break.
        yield Line(file, first_line, ""), words, after_and_or


class _Expander:
    """Removes the quotes of words and expands their variables, within a size limit."""

    def __init__(self, variables: dict[str, Variable]) -> None:
        self._variables = variables
        self._expanded = 0

    def fields(self, word: str, line: Line) -> list[str]:
        """Return the arguments that a word expands to. Unquoted variables are split at spaces."""
        fields: list[list[str]] = [[]]
        for piece, is_split in self.pieces(word, line):
            for index, part in enumerate(re.split(r"[ \t\n]+", piece) if is_split else [piece]):
                if index:
                    fields.append([])
                if part or not is_split:
                    fields[-1].append(part)
        return ["".join(parts) for parts in fields if parts]

    def pieces(self, word: str, line: Line) -> Iterator[tuple[str, bool]]:
        """Yield the text of each part of a word, and whether it is an unquoted expansion."""
        for part in _PARTS.findall(word):
            if part[0] == "'":
                yield part[1:-1], False
            elif part[0] == '"':
                yield _IN_QUOTES.sub(lambda match: self._replace(match[0], line), part[1:-1]), False
            elif part[0] in "\\$`" and part != "$":
                yield self._replace(part, line), part[0] != "\\"
            else:
                yield part, False

    def _replace(self, part: str, line: Line) -> str:
        """Return the text that a backslash escape or an expansion stands for."""
        if part[0] == "\\":
            # Before a line break, a backslash only continues the line.
            return part[1].replace("\n", "")
        reference = _VARIABLE_REFERENCE.fullmatch(part)
        # Anything else is a command substitution, an argument of the script, or a form of ${...}
        # that we do not evaluate.
        if not reference:
            return UNKNOWN
        variable = self._variables.get(reference["name"])
        # ${NAME-TEXT} gives TEXT if NAME is unset, and ${NAME:-TEXT} also if it is empty. With "="
        # in place of "-", it also assigns TEXT to NAME.
        if reference["operator"] and (
            variable is None or (not variable.value and ":" in reference["operator"])
        ):
            variable = Variable(line, reference["default"].replace('"', ""))
            if "=" in reference["operator"]:
                self._variables[reference["name"]] = variable
        if variable is None or variable.is_conditional:
            return UNKNOWN
        self._expanded += len(variable.value)
        if self._expanded > _MAX_EXPANDED:
            raise UnreadableFile(
                line.place,
                "the variables expand to more than 1 MB; look for one that repeats itself",
            )
        return variable.value
