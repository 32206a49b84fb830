"""Generates the man pages that the Debian package and the RPM install.

``carp-sidecar`` and each of its commands have a page with the texts of ``--help``, which
argparse-manpage writes. The page of sidecar.toml comes from the table of settings.
"""

import argparse
import textwrap
from functools import partial

from argparse_manpage.manpage import Manpage

from carp_protocol.settings.kinds import Table
from carp_protocol.settings.table import GROUP, HEALTH_CHECK
from carp_sidecar import __version__
from carp_sidecar.cli import build_parser
from tools.example_config import example_line
from tools.settings import PROCESS, description, flattened

PROGRAM = "carp-sidecar"
SUMMARY = "move virtual IP addresses between Linux hosts"
SECTION = 8
CONFIG = "sidecar.toml"
_QUOTES = {"'": "\\(aq", "`": "\\(ga", "^": "\\(ha"}
_ESCAPES = {"\\": "\\e", "-": "\\-", **_QUOTES}
_NO_HYPHENATION = (".nh", ".ad l")
_HELP_OPTION = (".TP", r"\fB\-h\fR, \fB\-\-help\fR", "show the help and exit")
"""argparse-manpage leaves this option out."""
_CONFIG_DESCRIPTION = """\
carp-sidecar reads /etc/kubecarp/sidecar.toml. All members of a group need the same vhid,
addresses and key. A duration is a string with a unit, such as "500ms", "1s" or "2m".

After a change, run:

  carp-sidecar check && carp-sidecar reload

Each key below is shown with its default or an example. For a file to start from, copy
/usr/share/doc/kubecarp/examples/sidecar.toml."""
_CONFIG_SECTIONS = (
    ("THE PROCESS", "These keys come before the first group.", PROCESS),
    ("GROUPS", "Each group begins with the line [[group]].", GROUP),
    (
        "HEALTH CHECKS",
        (
            "Each check follows the keys of its group, and begins with [[group.health_checks]]. "
            "It has exactly one of the actions http_get, tcp_socket, dns, ping, link and exec."
        ),
        HEALTH_CHECK,
    ),
)


def man_pages(date: str) -> dict[str, str]:
    """Return the roff source of each page by its file name. ``date`` appears in the footer."""
    parser, commands = build_parser()
    summaries = command_summaries(parser)
    for one in (parser, *commands.values()):
        # argparse would wrap the text for the terminal of the build.
        one.formatter_class = partial(argparse.RawDescriptionHelpFormatter, width=1000)
    # argparse-manpage would reflow the tables of the epilog under the heading COMMENTS.
    epilog = _epilog_sections(parser.epilog or "")
    parser.epilog = None
    references = [_reference(f"{PROGRAM}-{command}") for command in commands]
    overview = [_command_page(PROGRAM, SUMMARY, parser, date), *epilog, ".SH SEE ALSO", *references]
    pages = {f"{PROGRAM}.{SECTION}": [*overview, f".BR {CONFIG} (5)"]}
    for command, command_parser in commands.items():
        name = f"{PROGRAM}-{command}"
        page = _command_page(name, summaries[command], command_parser, date)
        heading = [] if ".SH OPTIONS" in page else [".SH OPTIONS"]
        lines = [page, *heading, *_HELP_OPTION, ".SH SEE ALSO", _reference(PROGRAM)]
        pages[f"{name}.{SECTION}"] = lines
    pages[f"{CONFIG}.5"] = _config_page(date)
    return {name: "\n".join(lines) + "\n" for name, lines in pages.items()}


def _command_page(name: str, summary: str, parser: argparse.ArgumentParser, date: str) -> str:
    page = Manpage(parser, format="single-commands-section")
    page.prog = name
    page.description = summary
    page.section = SECTION
    page.date = date
    page.source = f"kubecarp {__version__}"
    page.manual = "System Administration"
    # A command that is copied from the page must have plain quotes, and no added hyphen.
    title, _, body = str(page).translate(str.maketrans(_QUOTES)).rstrip().partition("\n")
    return "\n".join([title, *_NO_HYPHENATION, body])


def _config_page(date: str) -> list[str]:
    lines = _header(CONFIG, 5, f"configuration of {PROGRAM}", date)
    lines += [".SH DESCRIPTION", *_paragraphs(_CONFIG_DESCRIPTION)]
    for heading, introduction, section in _CONFIG_SECTIONS:
        lines += [f".SH {heading}", _escape(introduction)]
        for key, table, setting in flattened(section):
            has_keys = isinstance(setting.kind, Table) or key == "health_checks"
            term = key if has_keys else example_line(key, table, setting)
            lines += [".TP", f"\\fB{_escape(term)}\\fR", _escape(description(table, setting))]
    return [*lines, ".SH SEE ALSO", _reference(PROGRAM)]


def _header(name: str, section: int, summary: str, date: str) -> list[str]:
    return [
        f'.TH {_escape(name.upper())} {section} {date} "kubecarp {__version__}"',
        *_NO_HYPHENATION,
        ".SH NAME",
        f"{_escape(name)} \\- {_escape(summary)}",
    ]


def actions(parser: argparse.ArgumentParser) -> list[argparse.Action]:
    """Return the arguments of a parser, for which argparse has no public interface."""
    return parser._actions  # noqa: SLF001


def command_summaries(parser: argparse.ArgumentParser) -> dict[str, str]:
    """Return the line that ``--help`` shows for each command."""
    (commands,) = (action for action in actions(parser) if action.dest == "command")
    return {choice.dest: choice.help for choice in commands._choices_actions}  # noqa: SLF001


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
    for character, escaped in _ESCAPES.items():
        text = text.replace(character, escaped)
    # roff would read a line that begins with a dot as a request.
    return "\n".join(f"\\&{line}" if line.startswith(".") else line for line in text.split("\n"))
