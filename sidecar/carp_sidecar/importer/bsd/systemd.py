"""Finds the commands that a systemd unit starts, by the rules of systemd.

``carp-sidecar import`` needs this for units that start ucarp.

A unit looks like a shell script, but no shell reads it. ``&``, ``|`` and ``#`` are ordinary
characters, backslashes work as in C even between single quotes, ``%`` begins a specifier, and all
variables apply to all commands wherever they are set. See systemd.syntax(7) and systemd.service(5).
A value that the files do not determine becomes the placeholder ``UNKNOWN``.
"""

import re
from collections.abc import Iterator, Mapping
from itertools import takewhile
from pathlib import PurePath
from typing import NamedTuple

from carp_sidecar.importer.bsd import shell
from carp_sidecar.importer.bsd.host import UNKNOWN, BsdHost, UnreadableFile
from carp_sidecar.importer.bsd.shell import Command, Variable
from carp_sidecar.importer.lines import Line

_START_KEYS = ("ExecStartPre", "ExecStart", "ExecStartPost")
_NAMESPACE_KEYS = ("NetworkNamespacePath", "JoinsNamespaceOf")
_SHELLS = ("sh", "bash", "dash")
_MAX_COMMANDS = 300
_MAX_EXPANDED = 1024 * 1024
"""The maximum number of characters that variable expansion may add to one unit's commands."""

_QUOTED = r"""'(?:\\.|[^'\\]|(?!))*+'|"(?:\\.|[^"\\]|(?!))*+\""""
_WORD = re.compile(rf"""(?:{_QUOTED}|\\.?|[^ \t\n'"\\]|(?!))++|(?P<open_quote>['"])""", re.DOTALL)
_ESCAPE = re.compile(
    r"""\\(?:x[0-9a-fA-F]{2}|[0-3][0-7]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|.)""", re.DOTALL
)
_ESCAPED_LETTERS = dict(zip("abfnrtvs\\\"'", "\a\b\f\n\r\t\v \\\"'", strict=True))
_NAME = r"[A-Za-z_][A-Za-z0-9_]*+"
_ASSIGNMENT = re.compile(
    rf"""^[ \t]*+(?P<name>{_NAME})[ \t]*+=[ \t]*+
    (?P<quoted>(?:(?:'[^']*+'|"(?:\\.|[^"\\]|(?!))*+")[ \t]*+|(?!))*+)
    (?P<rest>(?:\\.|[^\n\\]|(?!))*+)""",
    re.MULTILINE | re.DOTALL | re.VERBOSE,
)


class _Setting(NamedTuple):
    line: Line
    value: str


class Unit:
    """The ``[Service]`` section of a unit and its drop-ins."""

    def __init__(self) -> None:
        self._settings: dict[str, list[_Setting]] = {}
        self._ignored: list[Line] = []
        self._expanded = 0

    def read(self, file: str, text: str) -> None:
        """Add the settings of the unit file or of a drop-in. An empty value resets a setting."""
        section = ""
        for line, content in _logical_lines(file, text):
            key, has_value, value = (part.strip(" \t") for part in content.partition("="))
            if content.startswith("["):
                section = content
            elif section != "[Service]":
                continue
            elif not has_value or not key.isidentifier():
                self._ignored.append(line)
            elif value:
                self._settings.setdefault(key, []).append(_Setting(line, value))
            else:
                self._settings.pop(key, None)

    @property
    def environment_files(self) -> dict[str, Line]:
        """The base name and the line of each ``EnvironmentFile``, in the order of the unit."""
        return {
            PurePath(value).name: line for line, value in self._settings.get("EnvironmentFile", ())
        }

    def commands(self, from_files: Mapping[str, Variable]) -> Iterator[Command]:
        """Yield the commands that start the service. Raises UnreadableFile.

        ``from_files`` holds the variables of the environment files, which override ``Environment``.
        """
        variables = {**self._environment(), **from_files}
        raw_commands = [
            command
            for key in _START_KEYS
            for setting in self._settings.get(key, ())
            for command in _split_commands(setting)
        ]
        if len(raw_commands) > _MAX_COMMANDS:
            raise UnreadableFile(
                raw_commands[-1].line.place,
                f"the unit has more than {_MAX_COMMANDS} commands; import it in parts",
            )
        for line, (first, *words) in raw_commands:
            program = first.lstrip("-@:+!")
            prefixes = first.removesuffix(program)
            # With the prefix "@", the next word is only the name of the process.
            arguments = words[1:] if "@" in prefixes else words
            # The prefix ":" turns the expansion of variables off.
            if ":" not in prefixes:
                arguments = [
                    field for word in arguments for field in self._expand(word, line, variables)
                ]
            yield from _through_shell(Command(line, [program, *arguments]), variables)

    def report(self, host: BsdHost) -> None:
        """Warn about lines that systemd ignores, and about settings that are not translated.

        ``host.leave()`` adds a warning to the report for the user.
        """
        for line in self._ignored:
            host.leave(
                line,
                "line",
                "systemd ignores it. "
                "If it should continue the line above, let that end in a backslash",
            )
        for key in _NAMESPACE_KEYS:
            for line, _ in self._settings.get(key, ()):
                host.leave(line, key, "Write it into a drop-in of carp-sidecar.service")

    def _environment(self) -> dict[str, Variable]:
        variables = {}
        for line, value in self._settings.get("Environment", ()):
            for word in _split_words(line, value):
                name, _, content = _resolve_specifiers(_unquote(word)).partition("=")
                variables[name] = Variable(line, content)
        return variables

    def _expand(self, word: str, line: Line, variables: Mapping[str, Variable]) -> list[str]:
        """Expand the variables in a word.

        ``$NAME`` is expanded only as a whole word, and its value is split at spaces. ``${NAME}`` is
        expanded anywhere, and is not split.
        """

        def value_of(name: str) -> str:
            # systemd would use an empty string, but the variable may be set in a file that we were
            # not given.
            value = variables[name].value if name in variables else UNKNOWN
            self._expanded += len(value)
            if self._expanded > _MAX_EXPANDED:
                raise UnreadableFile(
                    line.place,
                    "the variables expand to more than 1 MB; look for one that is used very often",
                )
            return value

        if re.match(r"\$[^${]", word):
            return [_unquote(field) for field in _split_words(line, value_of(word[1:]))]

        def substitute(reference: re.Match[str]) -> str:
            return "$" if reference[0] == "$$" else value_of(reference[1])

        return [re.sub(r"\$\$|\$\{([^${}]*+)\}", substitute, word)]


def read_environment_file(file: str, text: str) -> dict[str, Variable]:
    """Parse an ``EnvironmentFile``, which has no expansions and no comments after a value."""
    variables = {}
    number = 1
    position = 0
    for match in _ASSIGNMENT.finditer(text):
        number += text.count("\n", position, match.start())
        position = match.start()
        pieces = re.findall(
            r"""'([^']*+)'|"((?:\\.|[^"\\]|(?!))*+)\"""", match["quoted"], re.DOTALL
        )
        quoted = "".join(
            single + re.sub(r'\\(?:\n|([$`"\\]))', r"\1", double) for single, double in pieces
        )
        rest = re.sub(r"\\(?:\n|(.))", r"\1", match["rest"].rstrip(" \t"))
        variables[match["name"]] = Variable(Line(file, number, ""), quoted + rest)
    return variables


def _logical_lines(file: str, text: str) -> Iterator[tuple[Line, str]]:
    """Yield the lines with continuations joined.

    A comment between two continued lines does not end the logical line.
    """
    parts: list[str] = []
    first = 1
    for number, line in enumerate([*text.split("\n"), ""], 1):
        if line.lstrip(" \t").startswith(("#", ";")):
            continue
        if not parts:
            first = number
        backslashes = len(line) - len(line.rstrip("\\"))
        if backslashes % 2:
            parts.append(line[:-1])
            continue
        if content := " ".join([*parts, line]).strip(" \t"):
            yield Line(file, first, ""), content
        parts = []


def _split_commands(setting: _Setting) -> list[Command]:
    """Split a setting into its commands, which are separated by ";" as a word of its own."""
    commands = [Command(setting.line, [])]
    for word in _split_words(setting.line, setting.value):
        if word == ";":
            commands.append(Command(setting.line, []))
        else:
            commands[-1].words.append(";" if word == "\\;" else _resolve_specifiers(_unquote(word)))
    return [command for command in commands if command.words]


def _split_words(line: Line, text: str) -> Iterator[str]:
    for match in _WORD.finditer(text):
        if match["open_quote"]:
            raise UnreadableFile(line.place, "has a quote that is never closed; close it")
        yield match[0]


def _unquote(word: str) -> str:
    without_quotes = re.sub(
        rf"\\.|({_QUOTED})",
        lambda part: part[0][1:-1] if part[1] else part[0],
        word,
        flags=re.DOTALL,
    )
    return _ESCAPE.sub(_unescape, without_quotes)


def _unescape(escape: re.Match[str]) -> str:
    """Decode a backslash escape. Like systemd, keep an unknown escape unchanged."""
    code = escape[0][1:]
    if len(code) == 1:
        return _ESCAPED_LETTERS.get(code, escape[0])
    number = int(code, 8) if code[0].isdigit() else int(code[1:], 16)
    # A larger number may stand for a single byte, which is not valid text.
    return chr(number) if number < 128 else UNKNOWN


def _resolve_specifiers(word: str) -> str:
    """Replace specifiers such as ``%i`` with ``UNKNOWN``, because only the host knows them."""
    return re.sub(r"%[%A-Za-z0-9]", lambda match: "%" if match[0] == "%%" else UNKNOWN, word)


def _through_shell(command: Command, variables: Mapping[str, Variable]) -> Iterator[Command]:
    """Yield the commands of the script in ``sh -c SCRIPT``, or else the command itself."""
    line, (program, *arguments) = command
    options = list(takewhile(lambda word: re.fullmatch(r"-[a-z]+", word), arguments))
    has_script = any("c" in option for option in options) and len(arguments) > len(options)
    if PurePath(program).name in _SHELLS and has_script:
        script = arguments[len(options)]
        inner_commands = shell.read_script(
            line.file, script, dict(variables), replaced=lambda _old, _new: None
        )
        for inner in inner_commands:
            yield Command(line, inner.words)
    else:
        yield command
