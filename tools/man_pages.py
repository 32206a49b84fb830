"""Generates the man pages of ``carp-sidecar`` from its argument parsers.

There is one page for the program and one for each command, with the texts of ``--help``. The
Debian package and the RPM install them.
"""

__all__ = ["man_pages"]

import argparse
import re
import textwrap

from carp_sidecar import __version__
from carp_sidecar.cli import build_parser

PROGRAM = "carp-sidecar"
SUMMARY = "move virtual IP addresses between Linux hosts"
SECTION = 8


def man_pages(date: str) -> dict[str, str]:
    """Return the roff source of each page by its file name. ``date`` appears in the footer."""
    parser, commands = build_parser()
    summaries = _command_summaries(parser)

    lines = _common_sections(PROGRAM, SUMMARY, parser, date)
    lines.append(".SH COMMANDS")
    for command, summary in summaries.items():
        lines += [".TP", _reference(f"{PROGRAM}-{command}"), _escape(summary)]
    lines += _epilog_sections(parser.epilog or "")
    pages = {PROGRAM: lines}

    for command, command_parser in commands.items():
        name = f"{PROGRAM}-{command}"
        lines = _common_sections(name, summaries[command], command_parser, date)
        pages[name] = [*lines, ".SH SEE ALSO", _reference(PROGRAM)]
    return {f"{name}.{SECTION}": "\n".join(lines) + "\n" for name, lines in pages.items()}


def _actions(parser: argparse.ArgumentParser) -> list[argparse.Action]:
    """Return the arguments of a parser, for which argparse has no public interface."""
    return parser._actions  # noqa: SLF001


def _command_summaries(parser: argparse.ArgumentParser) -> dict[str, str]:
    (commands,) = (action for action in _actions(parser) if action.dest == "command")
    return {choice.dest: choice.help for choice in commands._choices_actions}  # noqa: SLF001


def _common_sections(
    name: str, summary: str, parser: argparse.ArgumentParser, date: str
) -> list[str]:
    # argparse wraps the usage for the terminal of the build, and colors it from Python 3.14 on.
    uncolored = re.sub(r"\x1b\[[0-9;]*m", "", parser.format_usage())
    usage = " ".join(uncolored.split()[1:])
    lines = [
        f'.TH {_escape(name.upper())} {SECTION} {date} "kubecarp {__version__}"',
        ".nh",
        ".ad l",
        ".SH NAME",
        f"{_escape(name)} \\- {_escape(summary)}",
        ".SH SYNOPSIS",
        _escape(usage),
        ".SH DESCRIPTION",
        *_paragraphs(parser.description or ""),
        ".SH OPTIONS",
    ]
    for action in _actions(parser):
        if action.help and action.help != argparse.SUPPRESS:
            lines += [".TP", _argument_syntax(action), _escape(action.help)]
    return lines


def _argument_syntax(action: argparse.Action) -> str:
    options = ", ".join(f"\\fB{_escape(option)}\\fR" for option in action.option_strings)
    if action.nargs == 0:
        return options
    return f"{options} \\fI{_escape(str(action.metavar or action.dest))}\\fR".lstrip()


def _paragraphs(text: str) -> list[str]:
    """Convert a help text. An indented paragraph is a table or an example, and keeps its lines."""
    lines = []
    for paragraph in text.split("\n\n"):
        if paragraph.startswith(" "):
            lines += [".PP", ".nf", _escape(paragraph), ".fi"]
        else:
            lines += [".PP", _escape(paragraph)]
    return lines[1:]  # A section begins with a paragraph by itself.


def _epilog_sections(epilog: str) -> list[str]:
    """Turn each block with a heading, such as ``exit codes:``, into a section."""
    lines = []
    for block in epilog.split("\n\n"):
        heading, _, body = block.partition(":\n")
        if body:
            lines += [f".SH {heading.upper()}", ".nf", _escape(textwrap.dedent(body)), ".fi"]
    return lines


def _reference(name: str) -> str:
    return f".BR {_escape(name)} ({SECTION})"


def _escape(text: str) -> str:
    """Escape text for roff, so that a command can be copied from the page."""
    for character, escaped in (("\\", "\\e"), ("-", "\\-"), ("'", "\\(aq"), ("`", "\\(ga")):
        text = text.replace(character, escaped)
    # roff would read a line that begins with a dot as a request.
    return "\n".join(f"\\&{line}" if line.startswith(".") else line for line in text.split("\n"))
